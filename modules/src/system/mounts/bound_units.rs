//! The units that depend on a file system which is unmounted.

use std::collections::BTreeSet;

use kraken_actors::module::resource::Result;
use xxhash_rust::xxh3::xxh3_128;

use super::{Entry, MountPoints, mount, unmount};
use crate::{
    runtime::tool,
    system::units::{BoundUnit, StoppedUnits, bound_to, requiring, runs_systemd, with_restarted},
};

/// The running ones.
#[derive(Default)]
pub(super) struct BoundUnits {
    /// Those that systemd stops.
    bound: Vec<BoundUnit>,
    /// The services that require it, and keep running.
    requiring: Vec<String>,
    /// Those, and the services that are restarted with them.
    restarted: BTreeSet<String>,
}

impl BoundUnits {
    pub(super) async fn of(mount_point: &str) -> Result<Self> {
        if !runs_systemd() {
            return Ok(Self::default());
        }
        let explain = |error| format!("cannot find the units that stop with it: {error}");
        let bound = bound_to(mount_point).await.map_err(explain)?;
        let mut requiring = requiring(mount_point).await.map_err(explain)?;
        requiring.retain(|name| bound.iter().all(|it| it.name != *name));
        let restarted = with_restarted(&requiring).await.map_err(explain)?;
        Ok(Self { bound, requiring, restarted })
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.bound.iter().map(|it| &it.name)
    }

    /// What a plan says of them, when their mount is replaced or removed.
    pub(super) fn describe(&self, is_replaced: bool) -> Vec<String> {
        let list = |is_transient: bool| {
            let units = self.bound.iter().filter(|it| it.is_transient == is_transient);
            let names = units.map(|it| it.name.as_str()).collect::<Vec<_>>().join(", ");
            Some(names).filter(|it| !it.is_empty())
        };
        let effect = if is_replaced { "replacing it restarts" } else { "unmounting stops" };
        let lasting = list(false).map(|it| format!("{effect} {it}"));
        let transient =
            list(true).map(|it| format!("it stops {it} (transient, so not started again)"));
        let names = if is_replaced {
            Vec::from_iter(self.restarted.clone())
        } else {
            self.requiring.clone()
        };
        let names = Some(names.join(", ")).filter(|it| !it.is_empty());
        let requiring = names.map(|it| {
            if is_replaced {
                format!("{effect} {it}")
            } else {
                format!("it is required by {it}, which Kraken does not stop")
            }
        });
        lasting.into_iter().chain(transient).chain(requiring).collect()
    }

    /// Restarts them on a new mount. A restart reaches those that depend on a unit and still run.
    /// It does not wait: the step checks them once it has written the table.
    async fn restart(&self) {
        let bound =
            self.bound.iter().map(|it| (&it.name, if it.is_direct { "restart" } else { "start" }));
        for (unit, command) in bound.chain(self.requiring.iter().map(|it| (it, "try-restart"))) {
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
        let earlier = note.read()?;
        note.add(units.names().cloned())?;
        note.add_down().await?;
        let Err(error) = unmount(path).await else { return Ok(units) };
        let is_busy = error.to_string().contains("is busy");
        if is_busy && self.unmount_stopped(path, &units).await? {
            return Ok(units);
        }
        note.write(earlier)?;
        let users = units.requiring.join(", ");
        Err(if is_busy && !users.is_empty() {
            format!("{error}; it is required by {users}").into()
        } else {
            error
        })
    }

    /// Stops the units bound to a busy mount, and returns whether it can then be unmounted. If not,
    /// something else uses it: they are started again, and later attempts leave them running.
    async fn unmount_stopped(&self, path: &str, units: &BoundUnits) -> Result<bool> {
        if units.bound.is_empty() || self.busy.borrow().contains(path) {
            return Ok(false);
        }
        let names: Vec<&str> = units.names().map(String::as_str).collect();
        let stopped = tool::run(&[&["systemctl", "stop", "--"], &names[..]].concat()).await;
        if stopped.is_ok() && unmount(path).await.is_ok() {
            return Ok(true);
        }
        self.busy.borrow_mut().insert(path.to_owned());
        for unit in units.bound.iter().filter(|it| !it.is_transient) {
            tool::run(&["systemctl", "start", "--", &unit.name]).await?;
        }
        Ok(false)
    }

    /// Mounts `new` in place of `old`, or else `old` again, and restarts the units bound to it.
    pub(super) async fn replace(&self, path: &str, old: &Entry, new: &Entry) -> Result {
        let units = self.remove(path).await?;
        let mounted = mount(path, new).await;
        if mounted.is_err() {
            mount(path, old).await?;
        }
        units.restart().await;
        mounted.and(self.stopped(path).add(units.restarted))
    }
}
