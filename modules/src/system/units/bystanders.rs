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
const DEPENDENTS: [&str; 3] = ["RequiredBy", "BoundBy", "ConsistsOf"];
const RIVALS: [&str; 2] = ["Conflicts", "ConflictedBy"];

/// The running units that stop if one is started, or stopped.
pub(super) async fn stopped_by(unit: &Unit, starts: bool) -> Result<BTreeSet<String>> {
    follow(unit, starts, &DEPENDENTS).await
}

/// Those of them that cannot be started again without taking that back.
pub(super) async fn excluded_by(unit: &Unit, starts: bool) -> Result<BTreeSet<String>> {
    follow(unit, starts, &DEPENDENTS[..2]).await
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
    let named = |unit: &Unit, properties: &[&str]| -> Vec<String> {
        properties
            .iter()
            .flat_map(|it| unit.get(it).split_whitespace())
            .map(str::to_owned)
            .collect()
    };
    let mut found = BTreeSet::new();
    let mut next = named(unit, if starts { &RIVALS } else { dependents });
    while !next.is_empty() && unit.is_active() != starts {
        let units = show(&next.iter().map(String::as_str).collect::<Vec<_>>()).await?;
        next.clear();
        for other in units.iter().filter(|it| it.is_active() && it.get("Id") != unit.get("Id")) {
            if found.insert(other.get("Id").to_owned()) {
                next.extend(named(other, dependents));
            }
        }
    }
    Ok(found)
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
