//! The units that systemd stops because Kraken stops or starts another one. They are started again
//! when Kraken does the opposite.

use std::{collections::BTreeSet, path::PathBuf};

use kraken_actors::module::resource::Result;

use super::systemd::{Unit, show, show_one, systemctl};
use crate::system::config_file;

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

/// The module's directory, and the id of this boot. A note from another boot means nothing.
pub(super) struct Bystanders(pub(super) PathBuf, pub(super) String);

impl Bystanders {
    fn path(&self, unit: &Unit, starts: bool) -> PathBuf {
        self.0.join(format!("{}.{}", unit.get("Id"), if starts { "rivals" } else { "dependents" }))
    }

    /// Those that the last start, or stop, of a unit has stopped.
    pub(super) fn noted(&self, unit: &Unit, starts: bool) -> BTreeSet<String> {
        let text = config_file::text(self.path(unit, starts)).unwrap_or_default();
        text.strip_prefix(&self.1).unwrap_or_default().lines().map(str::to_owned).collect()
    }

    /// Does work that starts or stops a unit. `is_declared` says which units are not its business.
    pub(super) async fn switch(
        &self,
        (name, starts): (&str, bool),
        is_declared: impl Fn(&str) -> bool,
        work: impl Future<Output = Result>,
    ) -> Result {
        let unit = show_one(name).await?;
        let mut stopped = stopped_by(&unit, starts).await?;
        if !stopped.is_empty() {
            stopped.extend(self.noted(&unit, starts));
            let lines = Vec::from_iter(stopped).join("\n");
            config_file::write(self.path(&unit, starts), Some([&*self.1, &lines].concat()))?;
        }
        work.await?;
        for other in self.noted(&unit, !starts).iter().filter(|it| !is_declared(it)) {
            // It may have been masked or removed since.
            if let Err(error) = systemctl("start", other).await {
                tracing::warn!(unit = other, %error, "cannot start a unit again");
            }
        }
        Ok(config_file::write(self.path(&unit, !starts), None::<&str>)?)
    }
}
