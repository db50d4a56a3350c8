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
    is_declared, is_to_run,
    systemd::{STEADY_SECONDS, Unit, is_of_type, show_all, show_one, start},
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

/// The units that have crashed or quit, and those that systemd has stopped with them.
async fn down_among(units: &[(String, Unit)]) -> BTreeSet<String> {
    let mut quit = BTreeSet::new();
    for (_, unit) in units {
        quit.extend(unit.has_quit().await.then(|| unit.get("Id")));
    }
    with_stopped(units, |it| it.has_crashed() || quit.contains(it.get("Id")))
}

/// The units for which `is_first` holds, and the stopped ones that need one of those.
fn with_stopped(units: &[(String, Unit)], is_first: impl Fn(&Unit) -> bool) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    // Such an exit does not stop the units that only require it, so a person has stopped those.
    let has_exited = |name: &str| {
        units.iter().any(|it| it.0 == name && is_first(&it.1) && it.1.has_ended_once())
    };
    let is_next = |(name, unit): &(String, Unit), found: &BTreeSet<String>| {
        let required = unit.get("Requires").split(' ').filter(|it| !has_exited(it));
        let mut needed = unit.get("BindsTo").split(' ').chain(required);
        !found.contains(name)
            && (is_first(unit) || unit.is_stopped() && needed.any(|it| found.contains(it)))
    };
    while let Some((name, _)) = units.iter().find(|it| is_next(it, &found)) {
        found.insert(name.clone());
    }
    found
}

impl StoppedUnits<'_> {
    pub(in crate::system) fn read(&self) -> Result<BTreeSet<String>> {
        let text = config_file::text(&self.path)?;
        Ok(text.strip_prefix(self.boot).unwrap_or_default().lines().map(str::to_owned).collect())
    }

    pub(in crate::system) fn write(&self, units: BTreeSet<String>) -> Result {
        let lines = Some(Vec::from_iter(units).join("\n")).filter(|it| !it.is_empty());
        Ok(config_file::write(&self.path, lines.map(|it| [self.boot, &it].concat()))?)
    }

    fn extend(&self, units: impl IntoIterator<Item = String>) -> Result {
        self.write(self.read()?.into_iter().chain(units).collect())
    }

    /// Notes units that are about to stop. That must not look as if a person had stopped them.
    pub(in crate::system) fn add(&self, units: impl IntoIterator<Item = String>) -> Result {
        let units = BTreeSet::from_iter(units);
        self.watched().write(&self.watched().read()? - &units)?;
        self.extend(units)
    }

    /// Adds those of some units that no longer run. A job that has run to its end is left out.
    pub(in crate::system) async fn add_stopped(&self, units: BTreeSet<String>) -> Result {
        let all = show_all(units).await?.into_iter();
        self.add(all.filter(|(_, it)| !it.is_active() && !it.is_job()).map(|it| it.0))
    }

    fn sibling(&self, extension: &str) -> Self {
        Self { path: self.path.with_added_extension(extension), boot: self.boot }
    }

    /// The units that Kraken has restarted, and that have not run for [`WATCH_SECONDS`] since.
    fn watched(&self) -> Self {
        self.sibling("watched")
    }

    /// Watches units that have just been restarted. A job is not expected to keep running.
    pub(in crate::system) async fn watch(&self, units: BTreeSet<String>) -> Result {
        let all = show_all(units).await?.into_iter();
        let services = all.filter(|(name, it)| is_of_type(name, "service") && !it.is_job());
        self.watched().extend(services.map(|it| it.0))
    }

    /// Forgets the watched units that have run for long enough, or that somebody has stopped, reset
    /// or declared `STOP`. Returns those that are [down](Self::down).
    async fn update_watched(&self, beside: &Instance) -> Result<BTreeSet<String>> {
        let (all, last) = (show_all(self.watched().read()?).await?, self.sibling("crashed"));
        let (mut down, before) = (down_among(&all).await, last.read()?);
        down.retain(|it| is_to_run(beside, it) != Some(false));
        let (recovered, rest): (Vec<_>, Vec<_>) = all
            .into_iter()
            .filter(|it| !down.contains(&it.0))
            .partition(|it| before.contains(&it.0));
        // Somebody has repaired a unit, and not started those that it took with it.
        let due = with_stopped(&recovered, Unit::is_active);
        let is_settled = |unit: &Unit| {
            unit.is_stopped() && !unit.is_queued()
                || unit.is_active() && unit.seconds_up() >= WATCH_SECONDS
        };
        let settled = recovered.into_iter().chain(rest).filter(|it| is_settled(&it.1));
        // A step may have noted some since they were shown.
        let settled = &settled.map(|it| it.0).collect::<BTreeSet<_>>() & &self.watched().read()?;
        if !settled.is_empty() {
            self.write(&(&self.read()? - &settled) | &(&due & &settled))?;
            self.watched().write(&self.watched().read()? - &settled)?;
        }
        if down != before {
            last.write(down.clone())?;
        }
        Ok(down)
    }

    /// The watched units that have crashed or quit, and those that have stopped with them.
    pub(in crate::system) async fn down(&self) -> Result<BTreeSet<String>> {
        Ok(down_among(&show_all(self.watched().read()?).await?).await)
    }

    /// Adds the units that are [down](Self::down), because the next change may be their remedy.
    pub(in crate::system) async fn add_down(&self) -> Result {
        self.add(self.down().await?)
    }

    /// Says so if some have yet to be started, or have crashed since. Those that the node of an
    /// instance declares are left out: they follow their declaration.
    pub(in crate::system) async fn drift(&self, beside: &Instance) -> Result<Option<String>> {
        let list = |units| Some(undeclared(units, beside).join(", ")).filter(|it| !it.is_empty());
        let down = if beside.is_enforced {
            self.update_watched(beside).await?
        } else {
            self.down().await?
        };
        if let Some(units) = list(self.read()?) {
            return Ok(Some(format!("Kraken has yet to start {units} again")));
        }
        Ok(list(down).map(|units| {
            format!(
                "{units} failed after Kraken's restart; undo the change, or repair and start it, \
                 or declare it STOP"
            )
        }))
    }

    /// Those that can be started. One may have been masked or removed since, or be transient.
    /// `with_down` is for a change that has yet to [add](Self::add_down) those.
    pub(in crate::system) async fn startable(
        &self,
        beside: &Instance,
        with_down: bool,
    ) -> Result<Vec<String>> {
        let down = if with_down { self.down().await? } else { BTreeSet::new() };
        let all = show_all(undeclared(&self.read()? | &down, beside)).await?.into_iter();
        Ok(all.filter(|(_, it)| it.get("CanStart") == "yes").map(|it| it.0).collect())
    }

    /// Starts them. Those that fail, or exit before they are steady, stay in the note. A `oneshot`
    /// unit is only watched then, because its work may not bear repeating.
    pub(in crate::system) async fn start(&self, beside: &Instance) -> Result {
        let (mut errors, mut started) = (BTreeMap::new(), BTreeMap::new());
        for name in self.startable(beside, false).await? {
            let unit = show_one(&name).await?;
            // Only a restart ends the delay of a crash loop, and resets its count.
            let command = if unit.has_crashed() { "restart" } else { "start" };
            match start(command, &unit, &name).await {
                Ok(()) if unit.is_job() => {}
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
        let failed = show_all(errors.keys().cloned().collect::<Vec<_>>()).await?;
        let is_retried = |it: &Unit| it.get("Type") != "oneshot" || !it.has_crashed();
        self.write(failed.iter().filter(|it| is_retried(&it.1)).map(|it| it.0.clone()).collect())?;
        let crashed = failed.into_iter().filter(|it| it.1.has_crashed()).map(|it| it.0);
        self.watch(started.into_keys().chain(crashed).collect()).await?;
        errors.pop_first().map_or(Ok(()), |(name, error)| {
            let remedy = "repair it, declare it, or run `systemctl reset-failed`";
            Err(format!("{name} does not start again; {remedy}: {error}").into())
        })
    }
}

/// Those of some units that the node of an instance does not declare.
fn undeclared(units: BTreeSet<String>, beside: &Instance) -> Vec<String> {
    units.into_iter().filter(|it| !is_declared(beside, it)).collect()
}
