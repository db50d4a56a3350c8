//! The units that systemd stops when a file system is unmounted.

use std::path::Path;

use kraken_actors::module::resource::Result;
use xxhash_rust::xxh3::xxh3_128;

use super::{Entry, MountPoints, mount, unmount};
use crate::{runtime::tool, system::units::StoppedUnits};

/// The properties that list the units which stop together with a unit.
const STOPPED_WITH: &str = "BoundBy,RequiredBy,RequisiteOf,ConsistsOf";
/// This folder exists if systemd runs the machine.
const SYSTEMD: &str = "/run/systemd/system";

/// The active ones.
#[derive(Default)]
pub(super) struct BoundUnits {
    /// First those that are bound to the mount, then those that stop with them.
    pub(super) names: Vec<String>,
    /// How many are bound to the mount itself.
    direct: usize,
}

async fn property(unit: &str, names: &str) -> Result<String> {
    let shown =
        tool::query(&["systemctl", "show", "--value", "--property", names, "--", unit]).await;
    Ok(shown.map_err(|it| format!("cannot find the units that stop with it: {it}"))?)
}

/// The active units that these properties of a unit list.
async fn active_in(unit: &str, properties: &str) -> Result<Vec<String>> {
    let mut active = Vec::new();
    for name in property(unit, properties).await?.split_whitespace() {
        if matches!(property(name, "ActiveState").await?.trim(), "active" | "reloading") {
            active.push(name.to_owned());
        }
    }
    Ok(active)
}

impl BoundUnits {
    pub(super) async fn of(mount_point: &str) -> Result<Self> {
        if !Path::new(SYSTEMD).is_dir() {
            return Ok(Self::default());
        }
        let mut names = active_in(mount_point, "BoundBy").await?;
        let (direct, mut next) = (names.len(), 0);
        while let Some(unit) = names.get(next) {
            for name in active_in(unit, STOPPED_WITH).await? {
                if !names.contains(&name) {
                    names.push(name);
                }
            }
            next += 1;
        }
        Ok(Self { names, direct })
    }

    /// What a plan says of them, when their mount is replaced or removed.
    pub(super) async fn describe(&self, is_replaced: bool) -> Result<Vec<String>> {
        let (mut lasting, mut transient) = (Vec::new(), Vec::new());
        for name in &self.names {
            let is_transient = property(name, "Transient").await?.trim() == "yes";
            if is_transient { &mut transient } else { &mut lasting }.push(name.as_str());
        }
        let effect = if is_replaced { "replacing it restarts" } else { "unmounting stops" };
        let all = [(effect, lasting), ("it ends for good the transient", transient)];
        let named = all.into_iter().filter(|it| !it.1.is_empty());
        Ok(named.map(|(effect, units)| format!("{effect} {}", units.join(", "))).collect())
    }

    /// Restarts them on a new mount. A restart reaches those that depend on a unit and still run.
    /// It does not wait: the step checks them once it has written the table.
    async fn restart(&self) {
        for (index, unit) in self.names.iter().enumerate() {
            let command = if index < self.direct { "restart" } else { "start" };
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
        note.write(earlier.iter().chain(&units.names).cloned().collect())?;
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
