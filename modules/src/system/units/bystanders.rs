//! The units that systemd stops because Kraken stops or starts another one. They are started again
//! when Kraken does the opposite.

use std::collections::BTreeSet;

use kraken_actors::module::resource::{Instance, Result};
use kraken_engine::model::resource;

use super::{
    is_declared,
    record::Records,
    systemd::{Unit, show, show_one},
};

/// The properties with the units that stop together with a unit, and when it starts.
const DEPENDENTS: [&str; 4] = ["RequiredBy", "BoundBy", "RequisiteOf", "ConsistsOf"];
const RIVALS: [&str; 2] = ["Conflicts", "ConflictedBy"];

/// The running units that stop if one is started, or stopped.
pub(super) async fn stopped_by(unit: &Unit, starts: bool) -> Result<BTreeSet<String>> {
    follow(unit, starts, &DEPENDENTS).await
}

/// Those of them that cannot be started again without taking that back.
pub(super) async fn excluded_by(unit: &Unit, starts: bool) -> Result<BTreeSet<String>> {
    follow(unit, starts, &DEPENDENTS[..3]).await
}

/// Names those that stop with a unit which Kraken has started, when that leaves its node. A
/// restore has a preview instead.
pub(super) async fn stopped_by_leaving(desired: &Instance, unit: &Unit) -> Result<Option<String>> {
    let (cfg, prefix) = (&desired.node.cfg, desired.prefix());
    if !resource::is_leaving(cfg, prefix)
        || resource::is_restored(cfg, prefix)
        || is_declared(desired, unit.get("Id"))
    {
        return Ok(None);
    }
    let units = Vec::from_iter(stopped_by(unit, false).await?).join(", ");
    Ok((!units.is_empty()).then(|| format!("it also stops {units}")))
}

async fn follow(unit: &Unit, starts: bool, dependents: &[&str]) -> Result<BTreeSet<String>> {
    let first = match (starts, unit.is_active()) {
        (true, false) => running(listed(unit, &RIVALS).await?),
        (false, _) if !unit.is_stopped() => listed(unit, dependents).await?,
        _ => Vec::new(),
    };
    let all = running(with_dependents(first, dependents).await?);
    Ok(all.iter().map(|it| it.get("Id").to_owned()).filter(|it| it != unit.get("Id")).collect())
}

/// The units that these properties of a unit list.
async fn listed(unit: &Unit, properties: &[&str]) -> Result<Vec<Unit>> {
    let names: Vec<_> = properties.iter().flat_map(|it| unit.get(it).split_whitespace()).collect();
    if names.is_empty() { Ok(Vec::new()) } else { show(&names).await }
}

/// Leaves out the units that are stopped, or that wait for a restart after a crash.
fn running(mut units: Vec<Unit>) -> Vec<Unit> {
    units.retain(|it| {
        it.is_active()
            || it.get("ActiveState") == "activating" && it.get("SubState") != "auto-restart"
    });
    units
}

/// Appends all that depend on some units. systemd also passes a stop on through a unit that does
/// not run.
async fn with_dependents(mut units: Vec<Unit>, dependents: &[&str]) -> Result<Vec<Unit>> {
    let mut next = 0;
    while let Some(unit) = units.get(next) {
        for other in listed(unit, dependents).await? {
            if units.iter().all(|it| it.get("Id") != other.get("Id")) {
                units.push(other);
            }
        }
        next += 1;
    }
    Ok(units)
}

/// A running unit that stops when a file system is unmounted.
pub(in crate::system) struct BoundUnit {
    pub(in crate::system) name: String,
    /// Whether it is bound to the mount itself.
    pub(in crate::system) is_direct: bool,
    /// Whether it has no unit file, and so cannot be started again.
    pub(in crate::system) is_transient: bool,
}

/// Those of a mount point, the direct ones first.
pub(in crate::system) async fn bound_to(mount_point: &str) -> Result<Vec<BoundUnit>> {
    let mount = show_one(mount_point).await?;
    let mut first = listed(&mount, &["BoundBy"]).await?;
    first.retain(|it| !it.is_stopped());
    let all = running(with_dependents(first, &DEPENDENTS).await?);
    let describe = |unit: &Unit| BoundUnit {
        name: unit.get("Id").to_owned(),
        is_direct: mount.get("BoundBy").split_whitespace().any(|it| it == unit.get("Id")),
        is_transient: unit.get("Transient") == "yes",
    };
    Ok(all.iter().map(describe).collect())
}

impl Records {
    /// Does work that gives a unit its desired state, and looks after the units that it affects.
    pub(super) async fn switch(
        &self,
        desired: &Instance,
        name: &str,
        work: impl Future<Output = Result>,
    ) -> Result {
        let (unit, starts) = (show_one(name).await?, desired.is_present);
        let (stopped, note) = (stopped_by(&unit, starts).await?, self.stopped(&unit, starts));
        note.write(note.read().into_iter().chain(stopped).collect())?;
        Box::pin(work).await?;
        self.stopped(&unit, !starts).start(desired).await
    }
}
