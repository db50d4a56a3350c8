//! A note of the units that a step has stopped as a side effect. It stays until they run again.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    path::PathBuf,
    time::Duration,
};

use kraken_actors::module::resource::{Instance, Result};
use tokio::time::sleep;

use super::{
    is_declared,
    systemd::{STEADY_SECONDS, show_one, start},
};
use crate::system::config_file;

/// The id of this boot.
pub(in crate::system) fn boot_id() -> String {
    config_file::text("/proc/sys/kernel/random/boot_id").unwrap_or_default()
}

pub(in crate::system) struct StoppedUnits<'a> {
    pub(in crate::system) path: PathBuf,
    /// A note from another boot means nothing.
    pub(in crate::system) boot: &'a str,
}

impl StoppedUnits<'_> {
    pub(in crate::system) fn read(&self) -> BTreeSet<String> {
        let text = config_file::text(&self.path).unwrap_or_default();
        text.strip_prefix(self.boot).unwrap_or_default().lines().map(str::to_owned).collect()
    }

    pub(in crate::system) fn write(&self, units: BTreeSet<String>) -> Result {
        let lines = Some(Vec::from_iter(units).join("\n")).filter(|it| !it.is_empty());
        Ok(config_file::write(&self.path, lines.map(|it| [self.boot, &it].concat()))?)
    }

    pub(in crate::system) fn add(&self, units: impl IntoIterator<Item = String>) -> Result {
        self.write(self.read().into_iter().chain(units).collect())
    }

    /// Adds those of some units that no longer run. A job that has run to its end is left out.
    pub(in crate::system) async fn add_stopped(&self, units: BTreeSet<String>) -> Result {
        let mut stopped = Vec::new();
        for name in units {
            let unit = show_one(&name).await?;
            stopped.extend((!unit.is_active() && !unit.is_job()).then_some(name));
        }
        self.add(stopped)
    }

    /// Those that the node of an instance does not declare. The others follow their declaration.
    fn undeclared(&self, beside: &Instance) -> Vec<String> {
        self.read().into_iter().filter(|it| !is_declared(beside, it)).collect()
    }

    /// Says so if some have yet to be started.
    pub(in crate::system) fn drift(&self, beside: &Instance) -> Option<String> {
        let units = Some(self.undeclared(beside).join(", ")).filter(|it| !it.is_empty())?;
        Some(format!("Kraken has yet to start {units} again"))
    }

    /// Those that can be started. One may have been masked or removed since, or be transient.
    pub(in crate::system) async fn startable(&self, beside: &Instance) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for name in self.undeclared(beside) {
            names.extend((show_one(&name).await?.get("CanStart") == "yes").then_some(name));
        }
        Ok(names)
    }

    /// Starts them. Those that fail, or exit before they are steady, stay in the note.
    pub(in crate::system) async fn start(&self, beside: &Instance) -> Result {
        let (mut errors, mut started) = (BTreeMap::new(), Vec::new());
        for name in self.startable(beside).await? {
            match start("start", &show_one(&name).await?, &name).await {
                Ok(()) => started.push((show_one(&name).await?, name)),
                Err(error) => drop(errors.insert(name, error.to_string())),
            }
        }
        for seconds in 1..=STEADY_SECONDS[0] {
            if started.is_empty() {
                break;
            }
            sleep(Duration::from_secs(1)).await;
            for (before, name) in mem::take(&mut started) {
                let now = show_one(&name).await?;
                if now.is_active() && now.get("InvocationID") == before.get("InvocationID") {
                    started.push((before, name));
                } else {
                    errors.insert(name, format!("it has exited within {seconds} s"));
                }
            }
        }
        self.write(errors.keys().cloned().collect())?;
        errors.pop_first().map_or(Ok(()), |(name, error)| {
            Err(format!("{name} does not start again; repair it, mask it or declare it: {error}")
                .into())
        })
    }
}
