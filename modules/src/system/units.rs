//! The module `units`: systemd units, and their restart after a change of their files.

mod record;

use std::{collections::BTreeMap, fs, path::PathBuf, time::Duration};

use kraken_engine::model::manifest::Type;
use tokio::time::sleep;

use self::record::{Inputs, Lag, Record, Records};
use super::{Actual, Desired, Manager, Observation, config_file};
use crate::runtime::tool;

/// How long systemd may take for one job.
const JOB_TIMEOUT: Duration = Duration::from_mins(5);
/// How long a unit must stay up. Starting one of `Type=simple` succeeds even if it exits at once.
const PROBATION: Duration = Duration::from_secs(1);
const PROPERTIES: &str =
    "--property=Id,LoadState,ActiveState,SubState,UnitFileState,NeedDaemonReload,InvocationID";
const DROP_IN_PREFIX: &str = "kraken-";

pub(super) struct Units {
    records: Records,
}

/// The properties of a unit, as `systemctl show` prints them.
struct Unit(String);

impl Unit {
    fn get(&self, property: &str) -> &str {
        self.0
            .lines()
            .find_map(|it| it.strip_prefix(property)?.strip_prefix('='))
            .unwrap_or_default()
    }

    fn is_active(&self) -> bool {
        matches!(self.get("ActiveState"), "active" | "reloading")
    }

    fn is_stopped(&self) -> bool {
        matches!(self.get("ActiveState"), "inactive" | "failed")
    }

    /// The `systemctl` commands that give its unit file the desired state.
    fn file_commands(&self, desired: &Desired) -> Vec<&'static str> {
        let state = self.get("UnitFileState");
        let (is_masked, masked) = (
            state.starts_with("masked") || self.get("LoadState") == "masked",
            desired.flag("masked"),
        );
        // Units in these other states cannot be enabled.
        let is_enabled = matches!(state, "enabled" | "static" | "generated" | "indirect" | "alias");
        let commands = [
            ("unmask", is_masked && masked == Some(false)),
            ("enable", !is_enabled && desired.flag("enabled") == Some(true)),
            ("disable", state == "enabled" && desired.flag("enabled") == Some(false)),
            ("mask", !is_masked && masked == Some(true)),
        ];
        commands.into_iter().filter(|it| it.1).map(|it| it.0).collect()
    }

    /// The paths of the drop-ins that differ, with their desired content.
    fn drop_in_changes(&self, desired: &Desired) -> Result<Vec<(String, Option<String>)>, String> {
        let directory = format!("/etc/systemd/system/{}.d", self.get("Id"));
        let entries = fs::read_dir(&directory).into_iter().flatten().flatten();
        let ours = entries
            .filter_map(|it| it.file_name().into_string().ok())
            .filter(|it| it.starts_with(DROP_IN_PREFIX));
        let mut all: BTreeMap<String, Option<&str>> = ours.map(|name| (name, None)).collect();
        let prefix = format!("{}dropIns/", desired.prefix);
        all.extend(
            desired
                .node
                .cfg
                .below(&prefix)
                .map(|(name, it)| (format!("{DROP_IN_PREFIX}{name}.conf"), it.as_str())),
        );
        let mut changes = Vec::new();
        for (name, content) in all {
            let path = format!("{directory}/{name}");
            changes.extend(
                config_file::drift(&path, content)?.map(|_| (path, content.map(str::to_owned))),
            );
        }
        Ok(changes)
    }
}

async fn show(names: &[&str]) -> Result<Vec<Unit>, String> {
    let output = tool::query(&[&["systemctl", "show", PROPERTIES, "--"], names].concat()).await?;
    let units: Vec<Unit> = output.split("\n\n").map(|it| Unit(it.to_owned())).collect();
    let is_complete = units.len() == names.len() && units.iter().all(|it| !it.get("Id").is_empty());
    if is_complete { Ok(units) } else { Err("systemd does not report its units".to_owned()) }
}

async fn show_one(name: &str) -> Result<Unit, String> {
    Ok(show(&[name]).await?.swap_remove(0))
}

async fn systemctl(command: &str, name: &str) -> Result<(), String> {
    tool::run_within(&["systemctl", "--no-ask-password", command, "--", name], JOB_TIMEOUT).await
}

/// Writes the drop-ins of a unit, and has systemd read what has changed.
async fn load(name: &str, desired: &Desired) -> Result<Unit, String> {
    let unit = show_one(name).await?;
    let changes = unit.drop_in_changes(desired)?;
    if changes.is_empty()
        && unit.get("NeedDaemonReload") != "yes"
        && unit.get("LoadState") != "not-found"
    {
        return Ok(unit);
    }
    changes.into_iter().try_for_each(|(path, content)| config_file::write(path, content))?;
    tool::run(&["systemctl", "daemon-reload"]).await?;
    show_one(name).await
}

fn is_released(desired: &Desired) -> bool {
    desired.flag("released") == Some(true)
}

impl Units {
    fn compare(&self, desired: &Desired, unit: &Unit) -> Observation {
        if is_released(desired) {
            return Ok(Actual { exists: self.records.read(desired).is_some(), drift: None });
        }
        let exists = if desired.is_wanted() { unit.is_active() } else { !unit.is_stopped() };
        let inputs = self.records.inputs(desired);
        let lag = self.records.follow(desired, unit, &inputs)?.lag(&inputs);
        let drift = if exists != desired.is_wanted() {
            Some(format!("it is {} ({})", unit.get("ActiveState"), unit.get("SubState")))
        } else if let Some(command) = unit.file_commands(desired).first() {
            Some(format!("it needs `systemctl {command}`"))
        } else if let Some((path, _)) = unit.drop_in_changes(desired)?.first() {
            Some(format!("{path} differs"))
        } else if unit.get("NeedDaemonReload") == "yes" && unit.get("LoadState") == "loaded" {
            Some("its unit file has changed".to_owned())
        } else {
            (exists && lag != Lag::None).then(|| "it was started with older files".to_owned())
        };
        Ok(Actual { exists, drift })
    }

    /// Stops a unit that has left the node's profiles, if this module was the one to start it.
    async fn release(&self, desired: &Desired) -> Result<(), String> {
        let Some(record) = self.records.read(desired) else { return Ok(()) };
        let others = crate::runtime::spec_reader::names(&desired.node.cfg, "/units").into_iter();
        let mut others = others.map(|key| Desired::new(Self::TOP, &key, &desired.node));
        let short = |name: &str| name.trim_end_matches(".service").to_owned();
        // The resource may only have been renamed.
        if !others.any(|it| !is_released(&it) && short(it.name()) == short(&record.name)) {
            let unit = load(&record.name, desired).await?;
            if !record.ran_before && !unit.is_stopped() {
                systemctl("stop", &record.name).await?;
            }
            if record.was_enabled_here && unit.get("UnitFileState") == "enabled" {
                systemctl("disable", &record.name).await?;
            }
        }
        self.records.write(desired, None)
    }

    async fn run(
        &self,
        desired: &Desired,
        unit: &Unit,
        mut record: Record,
        inputs: Inputs,
    ) -> Result<(), String> {
        let name = desired.name();
        let command = match record.lag(&inputs) {
            _ if unit.is_stopped() => "start",
            Lag::Restart => "restart",
            Lag::Reload => "reload-or-restart",
            Lag::None if unit.is_active() => return Ok(()),
            Lag::None => "start",
        };
        if unit.get("ActiveState") == "failed" {
            // The start limit would refuse a corrected unit.
            systemctl("reset-failed", name).await?;
        }
        record.has_crashed = false;
        record.pending = Some((unit.get("InvocationID").to_owned(), inputs.digests.clone()));
        self.records.write(desired, Some(&record))?;
        systemctl(command, name).await?;
        (record.pending, record.taken) = (None, inputs.digests);
        self.records.write(desired, Some(&record))?;
        let started = show_one(name).await?;
        sleep(PROBATION).await;
        let later = show_one(name).await?;
        if later.is_active() && later.get("InvocationID") == started.get("InvocationID") {
            return Ok(());
        }
        // With `Restart=always` it may look active, but it has not accepted its files.
        record.has_crashed = true;
        self.records.write(desired, Some(&record))?;
        Err(format!("it did not stay up; see `kraken logs {} {name}`", desired.node.key.name))
    }
}

impl Manager for Units {
    const TOP: &str = "units";
    const DOC: &str = "Keeps systemd units running, stopped, enabled or masked.";
    const STATES: [&str; 2] = ["RUN", "STOP"];
    const IS_BATCHED: bool = false;
    const TIMEOUT: Duration = Duration::from_mins(7);

    fn settings() -> Vec<(&'static str, Type, &'static str)> {
        vec![
            ("name", Type::Text, "The unit; the resource's name by default."),
            ("enabled", Type::Bool, "Whether it starts at boot; unchanged by default."),
            ("masked", Type::Bool, "Whether it is masked; unchanged by default."),
            ("dropIns/*", Type::Text, "The content of a drop-in. A change restarts the unit."),
            ("restartOn", Type::Texts, "Files whose change restarts it, such as files/chrony."),
            ("reloadOn", Type::Texts, "Files whose change reloads it."),
            ("released", Type::Bool, "Whether it has left the node's profiles."),
        ]
    }

    fn new(data: PathBuf) -> Self {
        Self { records: Records(data) }
    }

    async fn observe(&self, resources: &[Desired]) -> Result<Vec<Observation>, String> {
        // Where there is no systemd, taking the units out of the profile must end the error.
        if resources.iter().all(is_released) {
            return Ok(resources.iter().map(|it| self.compare(it, &Unit(String::new()))).collect());
        }
        let units = show(&resources.iter().map(Desired::name).collect::<Vec<_>>()).await?;
        Ok(resources
            .iter()
            .zip(units)
            .map(|(desired, unit)| self.compare(desired, &unit))
            .collect())
    }

    async fn prepare(&self, desired: &Desired) -> Result<(), String> {
        self.records.note_boot(desired)
    }

    async fn apply(&self, desired: &Desired) -> Result<(), String> {
        if is_released(desired) {
            return self.release(desired).await;
        }
        let (name, inputs) = (desired.name(), self.records.inputs(desired));
        let unit = load(name, desired).await?;
        let mut record = self.records.follow(desired, &unit, &inputs)?;
        if !desired.is_wanted() && !unit.is_stopped() {
            systemctl("stop", name).await?;
        }
        for command in unit.file_commands(desired) {
            record.was_enabled_here |= command == "enable" && !record.ran_before;
            self.records.write(desired, Some(&record))?;
            systemctl(command, name).await?;
        }
        if desired.is_wanted() { self.run(desired, &unit, record, inputs).await } else { Ok(()) }
    }
}
