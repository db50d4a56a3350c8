//! The units that systemd stops because Kraken stops or starts another one. They are started again
//! when Kraken reverses that step.

use std::collections::BTreeSet;

use kraken_actors::module::resource::{Actual, Instance, Result};
use kraken_engine::model::resource;
use serde::{Deserialize, Serialize};

use super::{
    is_declared, is_to_run,
    record::Records,
    systemd::{Unit, is_of_type, show, show_all, show_one},
};
use crate::system::config_file;

/// The properties with the units that stop together with a unit, and when it starts.
const DEPENDENTS: [&str; 5] =
    ["RequiredBy", "BoundBy", "RequisiteOf", "ConsistsOf", "PropagatesStopTo"];
const RIVALS: [&str; 2] = ["Conflicts", "ConflictedBy"];
/// The properties with the units that start together with a unit.
const NEEDS: [&str; 3] = ["Requires", "BindsTo", "Wants"];

/// The units that are bound to one, and ran with it at its last poll.
#[derive(Serialize, Deserialize)]
struct Companions {
    boot: String,
    unit: String,
    invocation: String,
    names: BTreeSet<String>,
}

/// The running units that stop if one is started, or stopped.
pub(super) async fn stopped_by(unit: &Unit, starts: bool) -> Result<BTreeSet<String>> {
    follow(unit, starts, &DEPENDENTS).await
}

/// The running services among some unit files, and the other services that stop with those.
pub(in crate::system) async fn running_among(files: &[&str]) -> Result<[BTreeSet<String>; 2]> {
    let is_service =
        |it: &str| is_of_type(it, "service") && !it.contains('/') && !it.contains("@.");
    let services = files.iter().filter(|it| is_service(it)).map(|it| (*it).to_owned());
    let (mut own, mut others) = (BTreeSet::new(), BTreeSet::new());
    for (name, unit) in show_all(services).await? {
        own.extend((unit.get("SubState") == "running").then_some(name));
        others.extend(stopped_by(&unit, false).await?);
    }
    others.retain(|it| is_service(it) && !files.contains(&it.as_str()));
    Ok([own, others])
}

/// A unit that is declared RUN, and cannot run once another is started, or stopped.
pub(super) async fn declared_victim(
    beside: &Instance,
    unit: &Unit,
    starts: bool,
) -> Result<Option<String>> {
    let excluded = follow(unit, starts, &DEPENDENTS[..3]).await?;
    Ok(excluded.into_iter().find(|it| is_to_run(beside, it) == Some(true)))
}

/// The services that these properties of a unit list.
fn services<'a>(unit: &'a Unit, properties: &[&str]) -> BTreeSet<&'a str> {
    let names = properties.iter().flat_map(|it| unit.get(it).split_whitespace());
    names.filter(|it| is_of_type(it, "service")).collect()
}

/// Names the services that systemd restarts together with a unit.
pub(super) async fn restarted_with(unit: &Unit) -> Result<Option<String>> {
    let (running, mut all) = (stopped_by(unit, false).await?, services(unit, &DEPENDENTS));
    all.extend(running.iter().map(String::as_str).filter(|it| is_of_type(it, "service")));
    let names = Vec::from_iter(all).join(", ");
    Ok((!names.is_empty()).then(|| format!("that also restarts {names}, if running")))
}

/// Adds what becomes of a unit which Kraken has started, when that leaves its node. A restore has a
/// preview instead.
pub(super) async fn note_leaving(
    desired: &Instance,
    unit: &Unit,
    actual: Actual,
) -> Result<Actual> {
    let (cfg, prefix) = (&desired.node.cfg, desired.prefix());
    if !resource::is_leaving(cfg, prefix)
        || resource::is_restored(cfg, prefix)
        || is_declared(desired, unit.get("Id"))
    {
        return Ok(actual);
    }
    if let Some(other) = declared_victim(desired, unit, false).await? {
        let why = format!("{other}, which is declared RUN, requires it");
        return Ok(actual.remark(&format!("it keeps running, because {why}")).needed(Some(why)));
    }
    let units = Vec::from_iter(stopped_by(unit, false).await?).join(", ");
    Ok(if units.is_empty() { actual } else { actual.remark(&format!("it also stops {units}")) })
}

async fn follow(unit: &Unit, starts: bool, dependents: &[&str]) -> Result<BTreeSet<String>> {
    let first = match (starts, unit.is_active()) {
        (true, false) => running(rivals(unit).await?),
        (false, _) if !unit.is_stopped() => listed(unit, dependents).await?,
        _ => Vec::new(),
    };
    let all = running(with_dependents(first, dependents).await?);
    Ok(all.iter().map(|it| it.get("Id").to_owned()).filter(|it| it != unit.get("Id")).collect())
}

/// The units that these properties of a unit list.
async fn listed(unit: &Unit, properties: &[&str]) -> Result<Vec<Unit>> {
    let names: BTreeSet<String> = properties.iter().flat_map(|it| unit.names(it)).collect();
    Ok(show_all(names).await?.into_iter().map(|it| it.1).collect())
}

/// The units that conflict with a stopped one, or with another that its start would start.
async fn rivals(unit: &Unit) -> Result<Vec<Unit>> {
    let (mut all, mut open) = (listed(unit, &RIVALS).await?, listed(unit, &NEEDS).await?);
    let mut visited = BTreeSet::from([unit.get("Id").to_owned()]);
    while let Some(next) = open.pop() {
        let starts = next.is_stopped() && next.get("LoadState") == "loaded";
        if starts && visited.insert(next.get("Id").to_owned()) {
            all.extend(listed(&next, &RIVALS).await?);
            open.extend(listed(&next, &NEEDS).await?);
        }
    }
    Ok(all)
}

/// The units that start and stop with one, as the instances of PostgreSQL do with its wrapper.
fn parts(unit: &Unit) -> BTreeSet<String> {
    let [started, stopped] = [&NEEDS[..], &DEPENDENTS]
        .map(|properties| properties.iter().flat_map(|it| unit.names(it)).collect::<BTreeSet<_>>());
    &started & &stopped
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

/// The running units that stop whenever one does, the direct ones first.
async fn bound(unit: &Unit) -> Result<Vec<Unit>> {
    let mut first = listed(unit, &["BoundBy"]).await?;
    first.retain(|it| !it.is_stopped());
    Ok(running(with_dependents(first, &DEPENDENTS).await?))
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
    let describe = |unit: &Unit| BoundUnit {
        name: unit.get("Id").to_owned(),
        is_direct: mount.get("BoundBy").split_whitespace().any(|it| it == unit.get("Id")),
        is_transient: unit.get("Transient") == "yes",
    };
    Ok(bound(&mount).await?.iter().map(describe).collect())
}

/// The running services that require a mount point without being bound to it, as with
/// `RequiresMountsFor=`. systemd does not stop them when something else unmounts it.
pub(in crate::system) async fn requiring(mount_point: &str) -> Result<Vec<String>> {
    let mount = show_one(mount_point).await?;
    let names = &services(&mount, &["RequiredBy"]) - &services(&mount, &["BoundBy"]);
    let units = if names.is_empty() { Vec::new() } else { show(&Vec::from_iter(names)).await? };
    let daemons = units.iter().filter(|it| it.get("SubState") == "running");
    Ok(daemons.map(|it| it.get("Id").to_owned()).collect())
}

/// Some units, and the running services that are restarted with them.
pub(in crate::system) async fn with_restarted(names: &[String]) -> Result<BTreeSet<String>> {
    let first = show_all(names.to_vec()).await?.into_iter().map(|it| it.1).collect();
    let all = running(with_dependents(first, &DEPENDENTS).await?);
    let daemons = all.iter().filter(|it| it.get("SubState") == "running");
    Ok(daemons.map(|it| it.get("Id").to_owned()).filter(|it| is_of_type(it, "service")).collect())
}

impl Records {
    /// Notes the units that systemd has stopped because this one has exited since its last poll.
    pub(super) async fn note_exit(&self, desired: &Instance, unit: &Unit) -> Result {
        let (id, invocation) = (unit.get("Id"), unit.get("InvocationID"));
        let file = self.companions_file(desired);
        let before = serde_json::from_str::<Companions>(&config_file::text(&file)?).ok();
        let before = before.filter(|it| it.boot == self.boot && it.unit == id);
        let earlier = before.as_ref().map_or_default(|it| it.names.clone());
        match before {
            // They may still be stopping.
            Some(it) if !unit.is_active() => self.stopped(unit, false).add(it.names)?,
            Some(it) if it.invocation != invocation && unit.get("NRestarts") != "0" => {
                self.stopped(unit, false).add_stopped(it.names).await?;
            }
            _ => {}
        }
        let mut all = if unit.is_active() { bound(unit).await? } else { Vec::new() };
        all.retain(|it| !it.is_job() && it.get("Id") != id);
        let names: BTreeSet<String> = all.iter().map(|it| it.get("Id").to_owned()).collect();
        // It may have exited since it was shown. The next poll then needs the earlier list.
        if unit.is_active()
            && !earlier.is_subset(&names)
            && !show_one(id).await?.has_stayed_up(unit)
        {
            return Ok(());
        }
        let now = (!names.is_empty()).then(|| Companions {
            boot: self.boot.clone(),
            unit: id.to_owned(),
            invocation: invocation.to_owned(),
            names,
        });
        Ok(config_file::write(file, now.as_ref().map(serde_json::to_vec).transpose()?)?)
    }

    /// Does work that starts, restarts or stops a unit, and looks after the units that it affects.
    pub(super) async fn switch(
        &self,
        desired: &Instance,
        (name, starts): (&str, bool),
        work: impl Future<Output = Result>,
    ) -> Result {
        let unit = show_one(name).await?;
        if starts && unit.is_stopped() {
            // No poll may have seen its exit. A full disk must not keep it from being started.
            drop(self.note_exit(desired, &unit).await);
        }
        let (stopped, restarted) = (self.stopped(&unit, starts), self.stopped(&unit, !starts));
        stopped.add(stopped_by(&unit, starts).await?)?;
        stopped.add_down().await?;
        let dependents = if starts { stopped_by(&unit, false).await? } else { BTreeSet::new() };
        let reloaded = running(listed(&unit, &["PropagatesReloadTo"]).await?);
        if let Err(error) = Box::pin(work).await {
            // A restart has stopped them, and a failed one does not start them again.
            return self.stopped(&unit, false).add_stopped(dependents).await.and(Err(error));
        }
        let now = show_one(name).await?;
        if starts && !now.has_stayed_up(&unit) {
            restarted.add_down().await?;
            restarted.watch(&dependents | &parts(&now)).await?;
        } else if starts && now.has_reloaded(&unit) {
            restarted.add_down().await?;
            restarted.watch(reloaded.iter().map(|it| it.get("Id").to_owned()).collect()).await?;
        }
        let result = restarted.start(desired).await;
        if starts && desired.is_enforced {
            // It may exit again before its next poll.
            drop(self.note_exit(desired, &show_one(name).await?).await);
        }
        result
    }
}
