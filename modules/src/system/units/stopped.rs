//! A note of the units that a step has stopped as a side effect. It stays until they run again.
//! They are then watched for a while, because a daemon may take long to find that its data is gone.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use kraken_actors::module::resource::{Instance, Result};
use tokio::time::sleep;

use super::{
    is_declared,
    systemd::{STEADY_SECONDS, Unit, show_all, show_one, start},
};
use crate::system::config_file;

/// How long a restarted unit must run until its failure no longer counts against the step.
const WATCH_SECONDS: i64 = 3_600;

/// The id of this boot.
pub(in crate::system) fn boot_id() -> String {
    config_file::text("/proc/sys/kernel/random/boot_id").unwrap_or_default()
}

pub(in crate::system) struct StoppedUnits<'a> {
    pub(in crate::system) path: PathBuf,
    /// A note from another boot means nothing.
    pub(in crate::system) boot: &'a str,
}

fn has_crashed(unit: &Unit) -> bool {
    unit.get("ActiveState") == "failed"
        || unit.get("SubState") == "auto-restart"
        || unit.crash_loop(0).is_some()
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
        let all = show_all(units).await?.into_iter();
        self.add(all.filter(|(_, it)| !it.is_active() && !it.is_job()).map(|it| it.0))
    }

    /// The units that Kraken has restarted, and that have not run for [`WATCH_SECONDS`] since.
    pub(super) fn watched(&self) -> Self {
        Self { path: self.path.with_added_extension("watched"), boot: self.boot }
    }

    /// The watched units that have crashed, and those that systemd has stopped with them. One that
    /// has run for long enough, or that somebody has stopped, is no longer watched.
    pub(in crate::system) async fn crashed(&self) -> Result<BTreeSet<String>> {
        let watched = self.watched();
        let mut rest = show_all(watched.read()).await?;
        let mut crashed = BTreeSet::new();
        let is_down = |unit: &Unit, crashed: &BTreeSet<String>| {
            let mut needed =
                ["BindsTo", "Requires"].into_iter().flat_map(|it| unit.get(it).split(' '));
            has_crashed(unit) || unit.is_stopped() && needed.any(|it| crashed.contains(it))
        };
        while let Some(at) = rest.iter().position(|(_, it)| is_down(it, &crashed)) {
            crashed.insert(rest.swap_remove(at).0);
        }
        let is_settled = |unit: &Unit| {
            unit.is_stopped() && !unit.is_queued()
                || unit.is_active() && unit.seconds_up() >= Some(WATCH_SECONDS)
        };
        let settled: BTreeSet<String> =
            rest.into_iter().filter(|(_, it)| is_settled(it)).map(|it| it.0).collect();
        if !settled.is_empty() {
            watched.write(&watched.read() - &settled)?;
        }
        Ok(crashed)
    }

    /// Adds the [crashed](Self::crashed) units, because the next change may be their remedy.
    pub(in crate::system) async fn add_crashed(&self) -> Result {
        self.add(self.crashed().await?)
    }

    /// Says so if some have yet to be started, or have crashed since. Those that the node of an
    /// instance declares are left out: they follow their declaration.
    pub(in crate::system) async fn drift(&self, beside: &Instance) -> Result<Option<String>> {
        let list = |units| Some(undeclared(units, beside).join(", ")).filter(|it| !it.is_empty());
        if let Some(units) = list(self.read()) {
            return Ok(Some(format!("Kraken has yet to start {units} again")));
        }
        Ok(list(self.crashed().await?).map(|units| {
            format!(
                "{units} failed after Kraken's restart; undo the change, or repair that, or stop \
                 it and run `systemctl reset-failed`"
            )
        }))
    }

    /// Those that can be started. One may have been masked or removed since, or be transient.
    /// `with_crashed` is for a change that has yet to [add](Self::add_crashed) those.
    pub(in crate::system) async fn startable(
        &self,
        beside: &Instance,
        with_crashed: bool,
    ) -> Result<Vec<String>> {
        let crashed = if with_crashed { self.crashed().await? } else { BTreeSet::new() };
        let all = show_all(undeclared(&self.read() | &crashed, beside)).await?.into_iter();
        Ok(all.filter(|(_, it)| it.get("CanStart") == "yes").map(|it| it.0).collect())
    }

    /// Starts them. Those that fail, or exit before they are steady, stay in the note.
    pub(in crate::system) async fn start(&self, beside: &Instance) -> Result {
        let (mut errors, mut started) = (BTreeMap::new(), BTreeMap::new());
        for name in self.startable(beside, false).await? {
            let unit = show_one(&name).await?;
            // Only a restart ends the delay of a crash loop, and resets its count.
            let command = if has_crashed(&unit) { "restart" } else { "start" };
            match start(command, &unit, &name).await {
                Ok(()) => drop(started.insert(name.clone(), show_one(&name).await?)),
                Err(error) => drop(errors.insert(name, error.to_string())),
            }
        }
        for seconds in 1..=STEADY_SECONDS[0] {
            if started.is_empty() {
                break;
            }
            sleep(Duration::from_secs(1)).await;
            for (name, now) in show_all(started.keys().cloned().collect::<Vec<_>>()).await? {
                if !now.has_stayed_up(&started[&name]) {
                    started.remove(&name);
                    errors.insert(name, format!("it has exited within {seconds} s"));
                }
            }
        }
        self.watched().add(started.into_keys())?;
        self.write(errors.keys().cloned().collect())?;
        errors.pop_first().map_or(Ok(()), |(name, error)| {
            Err(format!("{name} does not start again; repair it, mask it or declare it: {error}")
                .into())
        })
    }
}

/// Those of some units that the node of an instance does not declare.
fn undeclared(units: BTreeSet<String>, beside: &Instance) -> Vec<String> {
    units.into_iter().filter(|it| !is_declared(beside, it)).collect()
}
