//! Records with which files a unit was started, so that a change leads to exactly one restart,
//! also if the agent crashes in between.

use std::{collections::BTreeMap, fs, path::PathBuf};

use kraken_actors::module::resource::{Instance, Refresh, Result};
use kraken_engine::model::resource;
use serde::{Deserialize, Serialize};

use super::{
    stopped::{StoppedUnits, boot_id},
    systemd::{STEADY_SECONDS, Unit, drop_ins, uptime},
};
use crate::{
    node::file,
    runtime::spec_reader::followed_files,
    system::{config_file, name},
};

/// The entry of the drop-ins among the digests. No file has this name.
pub(super) const DROP_INS: &str = "/dropIns";

/// How often a unit may stop without a failure in quick succession, as when somebody stops it,
/// before that counts as crashing.
const CLEAN_STOPS_MAX: i64 = 2;

type Digests = BTreeMap<String, String>;

/// The files of a unit as they are now.
pub(super) struct Inputs {
    pub(super) digests: Digests,
    /// Those for which a reload is enough.
    reloadable: Vec<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Record {
    pub(super) name: String,
    /// Whether the unit was running or about to when it was first observed.
    pub(super) ran_before: bool,
    pub(super) was_enabled_here: bool,
    /// Whether it exited right after its last start.
    pub(super) has_crashed: bool,
    /// Whether it has a SysV script, and that has ever left a daemon running.
    pub(super) has_daemon: bool,
    /// The files with which it runs.
    pub(super) taken: Digests,
    /// A restart that has begun: the invocation before it, and the files.
    pub(super) pending: Option<(String, Digests)>,
    /// The id of the boot in which it last ran as it should.
    ran_in_boot: String,
    /// How often it has stopped in quick succession, and when it was last found so.
    stops: i64,
    stopped_at: i64,
}

fn digest_of_drop_ins(desired: &Instance) -> String {
    drop_ins(desired).into_values().collect()
}

impl Record {
    /// What a running unit needs in order to use its present files.
    pub(super) fn lag(&self, now: &Inputs) -> Option<Refresh> {
        let changed =
            now.digests.iter().filter(|(name, digest)| self.taken.get(*name) != Some(digest));
        let lags = changed.map(|(name, _)| {
            if now.reloadable.contains(name) { Refresh::Reload } else { Refresh::Restart }
        });
        lags.chain(self.has_crashed.then_some(Refresh::Restart)).max()
    }

    /// How often this module has restarted it after a crash.
    pub(super) fn crashes(&self) -> i64 {
        (self.stops - CLEAN_STOPS_MAX).max(0)
    }

    pub(super) fn is_of(&self, identity: &str) -> bool {
        self.name.strip_suffix(".service").unwrap_or(&self.name) == identity
    }

    pub(super) fn has_other_drop_ins(&self, desired: &Instance) -> bool {
        self.taken.get(DROP_INS) != Some(&digest_of_drop_ins(desired))
    }
}

/// The records of all units, each named after its key in Cfg.
pub(super) struct Records {
    directory: PathBuf,
    pub(super) boot: String,
}

impl Records {
    /// The file that notes a restart of a unit that has left.
    pub(super) fn restart_note(&self, desired: &Instance) -> PathBuf {
        self.directory.join(format!("{}.restarting", desired.name))
    }

    /// The file that lists the running units which are bound to one.
    pub(super) fn companions_file(&self, desired: &Instance) -> PathBuf {
        self.directory.join(format!("{}.companions", desired.name))
    }

    pub(super) fn new(directory: PathBuf) -> Self {
        Self { directory, boot: boot_id() }
    }

    /// The units that the last start, or stop, of a unit has stopped.
    pub(super) fn stopped(&self, unit: &Unit, starts: bool) -> StoppedUnits<'_> {
        let name = format!("{}.{}", unit.get("Id"), if starts { "rivals" } else { "dependents" });
        StoppedUnits { path: self.directory.join(name), boot: &self.boot }
    }

    /// Records that a unit will start with the files as they are now, so that it needs no restart
    /// for them. The record has no name until the unit is first observed.
    pub(super) fn note_boot(&self, desired: &Instance) -> Result {
        let mut taken = self.inputs(desired).digests;
        taken.insert(DROP_INS.to_owned(), String::new());
        self.write(desired, Some(&Record { taken, ..Record::default() }))
    }

    /// Whether a unit has run since the machine booted.
    pub(super) fn has_run(&self, record: &Record) -> bool {
        !self.boot.is_empty() && record.ran_in_boot == self.boot
    }

    /// Counts a start that is about to be made. New files begin the count anew.
    pub(super) fn count_start(&self, record: &mut Record, unit: &Unit, has_new_files: bool) {
        let has_lost_daemon = record.has_daemon && unit.get("SubState") == "exited";
        if has_new_files || !(unit.is_stopped() || has_lost_daemon) || !self.has_run(record) {
            record.stops = 0;
            return;
        }
        let is_recent = uptime() - record.stopped_at < 2 * STEADY_SECONDS[1];
        let least = if has_lost_daemon || unit.get("ActiveState") == "failed" {
            CLEAN_STOPS_MAX
        } else {
            0
        };
        record.stops = if is_recent { record.stops } else { 0 }.max(least) + 1;
        record.stopped_at = uptime();
    }

    fn path(&self, key: &str) -> PathBuf {
        self.directory.join(format!("{key}.json"))
    }

    pub(super) fn read(&self, key: &str) -> Result<Option<Record>> {
        Ok(config_file::json(self.path(key))?)
    }

    /// The record of a unit under its present key.
    pub(super) fn find(&self, desired: &Instance) -> Result<Option<Record>> {
        Ok(self.read(&desired.name)?.filter(|it| it.is_of(&desired.identity)))
    }

    /// Takes over the record of the same unit from a key that is gone.
    fn inherit(&self, desired: &Instance) -> Result<Option<Record>> {
        for file in config_file::list(&self.directory)? {
            let key = file.file_name().and_then(|it| it.to_str()?.strip_suffix(".json"));
            if let Some(key) = key
                && !resource::is_enforced(&desired.node.cfg, &format!("/units/{key}/"))
                && let Some(record) = self.read(key)?.filter(|it| it.is_of(&desired.identity))
            {
                if desired.is_enforced {
                    fs::rename(&file, self.path(&desired.name))?;
                }
                return Ok(Some(record));
            }
        }
        Ok(None)
    }

    pub(super) fn write(&self, desired: &Instance, record: Option<&Record>) -> Result {
        if record.is_none() {
            config_file::write(self.companions_file(desired), None::<&str>)?;
        }
        Ok(config_file::write(
            self.path(&desired.name),
            record.map(serde_json::to_vec).transpose()?,
        )?)
    }

    pub(super) fn inputs(&self, desired: &Instance) -> Inputs {
        let (cfg, data) = (&desired.node.cfg, self.directory.with_file_name("file"));
        let [restarting, mut reloadable] = followed_files(cfg, desired.prefix());
        let files = restarting.iter().chain(&reloadable);
        let mut digests: Digests =
            files.filter_map(|it| Some((it.clone(), file::digest_in_place(&data, it)?))).collect();
        digests.insert(DROP_INS.to_owned(), digest_of_drop_ins(desired));
        let entry = |how: &Refresh| format!("/{}", how.as_str());
        digests.extend(desired.refreshes.iter().map(|(how, id)| (entry(how), id.clone())));
        reloadable.push(entry(&Refresh::Reload));
        Inputs { digests, reloadable }
    }

    /// Brings the record of a unit up to date with what has happened without this module. It is
    /// written only if the unit is enforced.
    pub(super) fn follow(&self, desired: &Instance, unit: &Unit, now: &Inputs) -> Result<Record> {
        let at_boot = self.read(&desired.name)?.filter(|it| it.name.is_empty());
        let found = || {
            [(DROP_INS.to_owned(), unit.drop_ins().unwrap_or_default().into_values().collect())]
                .into()
        };
        let known = self.find(desired)?.map_or_else(|| self.inherit(desired), |it| Ok(Some(it)))?;
        let mut record = known.unwrap_or_else(|| Record {
            name: name(desired).to_owned(),
            ran_before: !unit.is_stopped() || unit.is_queued(),
            taken: at_boot.map_or_else(found, |it| it.taken),
            ..Record::default()
        });
        if let Some((_, digests)) =
            record.pending.take_if(|it| unit.is_active() && it.0 != unit.get("InvocationID"))
        {
            record.taken = digests;
        }
        // A file that it has started with, or that has only got another key, needs no restart.
        let data = self.directory.with_file_name("file");
        for (name, digest) in now.digests.iter().filter(|it| !it.0.starts_with('/')) {
            let is_renamed = || {
                record.taken.iter().any(|(old, it)| it == digest && !now.digests.contains_key(old))
            };
            if record.taken.get(name).is_none_or(String::is_empty)
                && (file::has_changed_since(&data, name, unit.started_at()) == Some(false)
                    || is_renamed())
            {
                record.taken.insert(name.clone(), digest.clone());
            }
        }
        record.has_daemon |= unit.script().is_some() && unit.get("SubState") == "running";
        if !desired.is_present {
            record.ran_in_boot.clear();
        } else if unit.is_active() {
            record.ran_in_boot.clone_from(&self.boot);
        }
        if desired.is_enforced {
            self.write(desired, Some(&record))?;
        }
        Ok(record)
    }
}
