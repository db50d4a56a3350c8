//! The units that systemd stops when a file system is unmounted.

use std::path::Path;

use kraken_actors::module::resource::Result;
use xxhash_rust::xxh3::xxh3_128;

use super::{Entry, MountPoints, mount, unmount};
use crate::{
    runtime::tool,
    system::units::{BoundUnit, StoppedUnits, bound_to},
};

/// This folder exists if systemd runs the machine.
const SYSTEMD: &str = "/run/systemd/system";

/// The running ones.
#[derive(Default)]
pub(super) struct BoundUnits(Vec<BoundUnit>);

impl BoundUnits {
    pub(super) async fn of(mount_point: &str) -> Result<Self> {
        if !Path::new(SYSTEMD).is_dir() {
            return Ok(Self::default());
        }
        let found = bound_to(mount_point).await;
        Ok(Self(found.map_err(|it| format!("cannot find the units that stop with it: {it}"))?))
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.0.iter().map(|it| &it.name)
    }

    /// What a plan says of them, when their mount is replaced or removed.
    pub(super) fn describe(&self, is_replaced: bool) -> Vec<String> {
        let list = |is_transient: bool| {
            let units = self.0.iter().filter(|it| it.is_transient == is_transient);
            let names = units.map(|it| it.name.as_str()).collect::<Vec<_>>().join(", ");
            Some(names).filter(|it| !it.is_empty())
        };
        let effect = if is_replaced { "replacing it restarts" } else { "unmounting stops" };
        let lasting = list(false).map(|it| format!("{effect} {it}"));
        let transient =
            list(true).map(|it| format!("it stops {it} (transient, so not started again)"));
        lasting.into_iter().chain(transient).collect()
    }

    /// Restarts them on a new mount. A restart reaches those that depend on a unit and still run.
    /// It does not wait: the step checks them once it has written the table.
    async fn restart(&self) {
        for BoundUnit { name: unit, is_direct, .. } in &self.0 {
            let command = if *is_direct { "restart" } else { "start" };
            if let Err(error) = tool::run(&["systemctl", command, "--no-block", "--", unit]).await {
                tracing::warn!(%unit, %error, "a unit of a replaced mount was not restarted");
            }
        }
    }
}

impl MountPoints {
    /// The units that have been stopped by unmounting a path.
    pub(super) fn stopped(&self, path: &str) -> StoppedUnits<'_> {
        let name = format!("{:032x}.dependents", xxh3_128(path.as_bytes()));
        StoppedUnits { path: self.data.join(name), boot: &self.boot }
    }

    /// Unmounts a path, and notes the units that stop with it.
    pub(super) async fn remove(&self, path: &str) -> Result<BoundUnits> {
        let (units, note) = (BoundUnits::of(path).await?, self.stopped(path));
        let earlier = note.read();
        note.write(earlier.iter().chain(units.names()).cloned().collect())?;
        match unmount(path).await {
            Ok(()) => Ok(units),
            Err(error) => note.write(earlier).and(Err(error)),
        }
    }

    /// Mounts `new` in place of `old`, or else `old` again, and restarts the units bound to it.
    pub(super) async fn replace(&self, path: &str, old: &Entry, new: &Entry) -> Result {
        let units = self.remove(path).await?;
        let mounted = mount(path, new).await;
        if mounted.is_err() {
            mount(path, old).await?;
        }
        units.restart().await;
        mounted
    }
}
