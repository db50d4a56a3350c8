//! The module `units`: systemd units, and their restart after a change of their files.

mod boot;
mod bystanders;
mod declared;
mod directives;
mod drop_in;
mod health;
mod links;
mod overrides;
mod record;
mod stopped;
mod systemd;

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use futures_util::future::join_all;
use kraken_actors::module::{
    Resource,
    resource::{
        Actual, Instance, Refresh, ResourceType, Result, Saved, Setting, Values, roster::names,
    },
};
use kraken_engine::model::{
    manifest::Type,
    resource::{self, PROCESSES_MAX},
};

pub(super) use self::{
    bystanders::{BoundUnit, bound_to, requiring, running_among, with_restarted},
    stopped::{StoppedUnits, boot_id},
    systemd::runs_systemd,
};
use self::{
    bystanders::{declared_victim, note_leaving, restarted_with, stopped_by},
    declared::{contradiction, is_declared, is_to_run},
    directives::Directives,
    health::{
        CHECK, MIN_UPTIME, await_check, check_stays_up, failed_check, lost_daemon, too_young,
    },
    links::Links,
    record::{Inputs, Record, Records},
    systemd::{Unit, drop_ins, load, reread, show, show_one, start, systemctl},
};
use super::{config_file, name, observe_alone, validate, values};

pub(super) struct Units {
    records: Records,
    directives: Directives,
}

fn command(how: Refresh) -> &'static str {
    match how {
        Refresh::Reload => "reload-or-restart",
        Refresh::Restart => "restart",
    }
}

fn with_hint(why: &str, desired: &Instance) -> Result {
    Err(format!("{why}; see `kraken logs {} {}`", desired.node.key.name, name(desired)).into())
}

/// What a plan says of a unit besides its differences.
fn remark(desired: &Instance, unit: &Unit, has_drop_ins: bool) -> Option<&'static str> {
    let (cfg, prefix) = (&desired.node.cfg, desired.prefix());
    if resource::is_leaving(cfg, prefix) {
        let text = if unit.is_active() && !is_declared(desired, unit.get("Id")) {
            "its drop-ins are removed, without a restart"
        } else {
            "its drop-ins are removed"
        };
        (has_drop_ins && !resource::is_restored(cfg, prefix)).then_some(text)
    } else {
        (!desired.is_present && unit.get("LoadState") == "not-found")
            .then_some("no such unit is installed; check its name")
    }
}

/// Why a unit that is to run is not healthy, or does not run on its present files.
async fn running_drift(
    desired: &Instance,
    unit: &Unit,
    record: &Record,
    lag: Option<Refresh>,
) -> Result<Option<String>> {
    let fault = unit.crash_loop(record.crashes()).or(lost_daemon(record, unit).await);
    let Some(lag) = lag.filter(|_| fault.is_none()) else { return Ok(fault) };
    if lag == Refresh::Reload && unit.get("CanReload") != "no" {
        return Ok(Some("it was started with older files, and needs a reload".to_owned()));
    }
    let others = if desired.is_enforced { None } else { restarted_with(unit).await? };
    let others = others.map_or_default(|it| format!("; {it}"));
    Ok(Some(format!("it was started with older files, and needs a restart{others}")))
}

/// Adds what a plan says of a restart or a reload of a unit.
async fn note_refresh(desired: &Instance, unit: &Unit, mut actual: Actual) -> Result<Actual> {
    actual.skips_refresh = unit.is_group();
    actual.cannot_reload = unit.is_active() && unit.get("CanReload") == "no";
    // This takes several queries, so polls leave it out.
    if !desired.is_enforced && resource::is_enforced(&desired.node.cfg, desired.prefix()) {
        actual.restart_remark = restarted_with(unit).await?;
    }
    Ok(actual)
}

/// Whether a unit differs from `STOP`. A timer's job may run to its end.
async fn needs_stop(unit: &Unit) -> Result<bool> {
    Ok(!unit.is_stopped() && !unit.is_timed_job().await?)
}

/// Stops a unit that is to be stopped, and then writes its drop-ins. It is stopped with those that
/// it was started with.
async fn stop_and_load(desired: &Instance) -> Result<Unit> {
    if !desired.is_present && needs_stop(&show_one(name(desired)).await?).await? {
        systemctl("stop", name(desired)).await?;
    }
    reread(desired).await?;
    load(name(desired), &drop_ins(desired)).await
}

impl Units {
    /// `data` is the module's directory.
    pub(super) fn new(data: PathBuf) -> Self {
        Self { records: Records::new(data), directives: Directives::default() }
    }

    pub(super) fn declaration() -> ResourceType {
        let name = Setting::text("The unit; the resource's name by default.");
        let flag = |doc| Setting::new(Type::Bool, doc);
        let check = Setting::new(Type::Texts, "A command that succeeds while the unit works.");
        let min_uptime = Setting::new(
            Type::Int { min: 1_000, max: 60_000 },
            "How long it must stay up after a start or a reload; 1000 by default.",
        );
        ResourceType::new("units")
            .process()
            .refresh()
            .recover()
            .yields_to("files")
            .timeout(Duration::from_mins(7))
            .setting("name", name.identity().suffix(".service"))
            .setting("enabled", flag("Whether it starts at boot; unchanged by default."))
            .setting("masked", flag("Whether it is masked; unchanged by default."))
            .setting(
                "dropIns/*",
                Setting::text("The content of a drop-in. A change restarts the unit."),
            )
            .setting(CHECK, check.parameter())
            .setting(MIN_UPTIME, min_uptime.parameter())
    }

    /// See [`Records::note_boot`].
    pub(super) fn note_boot(&self, desired: &Instance) -> Result {
        self.records.note_boot(desired)
    }

    async fn compare(&self, desired: &Instance, unit: &Unit) -> Result<Actual> {
        let is_up = unit.is_active() || unit.is_queued();
        let exists = if desired.is_present { is_up } else { needs_stop(unit).await? };
        let inputs = self.records.inputs(desired);
        let record = self.records.follow(desired, unit, &inputs)?;
        if desired.is_enforced && desired.is_present {
            // A full disk must not keep it from being observed and started.
            drop(self.records.note_exit(desired, unit).await);
        }
        let enabled = match desired.flag("enabled") {
            Some(declared) => Some(unit.is_enabled().await?.unwrap_or(declared).into()),
            None => None,
        };
        let mut settings =
            values([("enabled", enabled), ("masked", Some(unit.is_masked().into()))]);
        let (found, declared) = (unit.drop_ins()?, drop_ins(desired));
        let drift = if desired.is_present && !exists && unit.get("LoadState") == "not-found" {
            Some("no such unit is installed yet".to_owned())
        } else if desired.is_present && unit.is_queued() {
            Some("systemd has yet to start it".to_owned())
        } else if exists != desired.is_present {
            let (state, detail) = (unit.get("ActiveState"), unit.get("SubState"));
            (!matches!(state, "active" | "inactive")).then(|| format!("it is {state} ({detail})"))
        } else if let Some(name) = found.keys().find(|it| !declared.contains_key(*it)) {
            Some(format!("it has the drop-in kraken-{name}.conf"))
        } else if let Some(name) = declared.keys().find(|it| !exists && !found.contains_key(*it)) {
            Some(format!("it lacks the drop-in {name}"))
        } else if let Some(why) = boot::drift(desired, unit).await? {
            Some(why.to_owned())
        } else if let Some(why) = self.directives.drift(unit.get("Id"), &declared).await {
            Some(why)
        } else if unit.has_runtime_mask() && desired.flag("masked") == Some(true) {
            Some("it is masked only until the next boot".to_owned())
        } else if unit.get("NeedDaemonReload") == "yes" && unit.get("LoadState") == "loaded" {
            Some("its unit file has changed".to_owned())
        } else if !desired.is_present {
            let socket = unit.open_socket(|it| is_declared(desired, it)).await?;
            socket.map(|it| format!("{it} starts it for each connection; declare that unit too"))
        } else {
            let lag = record.lag(&inputs).filter(|_| exists && found == declared);
            running_drift(desired, unit, &record, lag).await?
        };
        let has_drop_ins = !found.is_empty();
        settings.extend(found.into_iter().map(|(name, it)| (format!("dropIns/{name}"), it.into())));
        let has_ended = desired.is_present && unit.is_stopped() && self.records.has_run(&record);
        let mut actual = Actual::new(exists, settings).drift(drift).urgent(has_ended);
        actual.drift.extend(contradiction(desired, unit).or(overrides::drift(unit, &declared)));
        if exists == desired.is_present
            && !resource::is_observed(&desired.node.cfg, desired.prefix())
        {
            actual.drift.extend(self.records.stopped(unit, !exists).drift(desired).await?);
        }
        if has_drop_ins && !declared.is_empty() {
            actual.drift.extend(directives::refusal(unit).await);
        }
        if desired.is_present && exists && actual.drift.is_empty() {
            actual.drift.extend(too_young(desired, unit).or(failed_check(desired).await));
        }
        actual = remark(desired, unit, has_drop_ins).into_iter().fold(actual, Actual::remark);
        if !record.ran_before {
            actual = note_leaving(desired, unit, actual).await?;
        }
        let is_gone = unit.get("LoadState") == "not-found";
        actual = actual.keep(is_gone.then(|| "it is no longer installed".to_owned()));
        actual.was_created = !record.ran_before;
        note_refresh(desired, unit, actual).await
    }

    /// Restarts a unit that has left, unless an interrupted attempt has done so. The unit may be
    /// the agent's own.
    async fn restart_once(&self, desired: &Instance, command: &str, unit: &Unit) -> Result {
        let mark = resource::undo_mark(&desired.node.cfg, desired.prefix());
        let cause = format!("{mark:?} {:?} ", desired.refreshes);
        let (note, invocation) = (self.records.restart_note(desired), unit.get("InvocationID"));
        let is_done =
            config_file::text(&note)?.strip_prefix(&cause).is_some_and(|it| it != invocation);
        if !(is_done && unit.is_active()) {
            config_file::write(&note, Some(cause + invocation))?;
            desired.unless_outdated(start(command, unit, name(desired))).await?;
        }
        check_stays_up(desired).await?;
        Ok(config_file::write(note, None::<&str>)?)
    }

    async fn enforce(&self, desired: &Instance) -> Result {
        let (inputs, found) = (self.records.inputs(desired), show_one(name(desired)).await?);
        contradiction(desired, &found).map_or(Ok(()), Err)?;
        if let Some(other) = declared_victim(desired, &found, desired.is_present).await? {
            return Err(format!("that would stop {other}, which is declared RUN").into());
        }
        let mut record = self.records.follow(desired, &found, &inputs)?;
        if found.drop_ins()? != drop_ins(desired) {
            // It may have been restarted with a drop-in that somebody has edited.
            record.taken.remove(record::DROP_INS);
            self.records.write(desired, Some(&record))?;
        }
        let unit = stop_and_load(desired).await?;
        for command in unit.file_commands(desired).await? {
            record.was_enabled_here |= command == "enable" && !record.ran_before;
            self.records.write(desired, Some(&record))?;
            unit.change_file(command).await?;
        }
        if desired.is_present { self.run(desired, &unit, record, inputs).await } else { Ok(()) }
    }

    /// Says whether a change restarts a unit, and which others it stops or starts again.
    async fn side_effects(&self, desired: &Instance) -> Option<String> {
        let unit = show_one(name(desired)).await.ok()?;
        let stopped = stopped_by(&unit, desired.is_present).await.ok()?;
        let restarts = desired.is_present
            && unit.is_active()
            && !unit.is_group()
            && unit.drop_ins().ok()? != drop_ins(desired);
        let note = self.records.stopped(&unit, !desired.is_present);
        let started = note.startable(desired, restarts).await.ok()?;
        let all = [("stops", Vec::from_iter(stopped)), ("starts", started)]
            .into_iter()
            .filter(|it| !it.1.is_empty());
        let all = all.map(|(verb, units)| format!("it also {verb} {}", units.join(", ")));
        let others = restarted_with(&unit).await.ok()?;
        let restart = ["it is restarted".to_owned()].into_iter().chain(others);
        let all = restart.filter(|_| restarts).chain(all);
        Some(all.collect::<Vec<_>>().join("; ")).filter(|it| !it.is_empty())
    }

    /// Restores a unit that has left.
    async fn give_back(&self, desired: &Instance) -> Result {
        let unit = stop_and_load(desired).await?;
        for command in unit.file_commands(desired).await? {
            unit.change_file(command).await?;
        }
        let record = self.records.find(desired)?;
        let lags = record.as_ref().is_some_and(|it| it.has_other_drop_ins(desired));
        if desired.is_present
            && (!unit.is_active() || lags && !desired.refreshes.contains_key(&Refresh::Restart))
        {
            self.restart_once(desired, "restart", &unit).await?;
        }
        if record.is_some() { self.records.write(desired, None) } else { Ok(()) }
    }

    async fn run(
        &self,
        desired: &Instance,
        unit: &Unit,
        mut record: Record,
        inputs: Inputs,
    ) -> Result {
        let is_dead = lost_daemon(&record, unit).await.map(|_| Refresh::Restart);
        let command = match (record.lag(&inputs).max(is_dead), unit.crash_loop(record.crashes())) {
            _ if unit.is_stopped() => match unit.blocking_service().await? {
                None => "start",
                Some(service) if is_declared(desired, service) => "restart",
                Some(service) => {
                    let why = "systemd starts no socket whose service is running";
                    let remedy = "declare it too so that both are restarted";
                    return Err(format!("{why}; stop {service}, or {remedy}").into());
                }
            },
            (Some(how), _) => command(how),
            // Another start would only reset the count of restarts.
            (None, Some(why)) => return with_hint(&why, desired),
            (None, None) if too_young(desired, unit).is_some() => {
                return desired.unless_outdated(check_stays_up(desired)).await;
            }
            (None, None) if unit.is_active() => return Ok(()),
            (None, None) => "start",
        };
        record.has_crashed = false;
        let has_new_files = record.lag(&inputs).is_some();
        self.records.count_start(&mut record, unit, has_new_files);
        record.pending = Some((unit.get("InvocationID").to_owned(), inputs.digests.clone()));
        self.records.write(desired, Some(&record))?;
        desired.unless_outdated(start(command, unit, name(desired))).await?;
        (record.pending, record.taken) = (None, inputs.digests);
        self.records.write(desired, Some(&record))?;
        let result = desired.unless_outdated(async {
            let result = check_stays_up(desired).await;
            // With `Restart=always` it may look active, but it has not accepted its files.
            record.has_crashed = result.is_err();
            result
        });
        let result = result.await;
        self.records.write(desired, Some(&record)).and(result)?;
        if let Some(why) = lost_daemon(&record, &show_one(name(desired)).await?).await {
            return with_hint(&why, desired);
        }
        desired.unless_outdated(await_check(desired)).await
    }
}

impl Resource for Units {
    type Settings = Values;

    fn check(&self, desired: &Instance) -> Result {
        validate(desired)
    }

    async fn observe(&self, desired: &Instance) -> Result<Actual> {
        observe_alone(self, desired).await
    }

    async fn observe_all(&self, all: &[Instance]) -> Result<Vec<Result<Actual>>> {
        let (units, mut seen) =
            (show(&all.iter().map(name).collect::<Vec<_>>()).await?, Vec::new());
        for (desired, units) in all.chunks(PROCESSES_MAX).zip(units.chunks(PROCESSES_MAX)) {
            let compared = desired.iter().zip(units).map(|it| self.compare(it.0, it.1));
            seen.extend(join_all(compared).await);
        }
        Ok(seen)
    }

    async fn apply(&self, desired: &Instance) -> Result {
        let goal = (name(desired), desired.is_present);
        self.records.switch(desired, goal, self.enforce(desired)).await
    }

    async fn preview(&self, differing: &[Instance]) -> BTreeMap<String, String> {
        let mut remarks = BTreeMap::new();
        for desired in differing {
            remarks.extend(self.side_effects(desired).await.map(|it| (desired.name.clone(), it)));
        }
        remarks
    }

    /// Starts a unit again with the files that are there.
    async fn recover(&self, desired: &Instance) -> Result {
        let unit = show_one(name(desired)).await?;
        if let Ok(Some(mut record)) = self.records.find(desired) {
            self.records.count_start(&mut record, &unit, false);
            // A full disk must not keep it down.
            drop(self.records.write(desired, Some(&record)));
        }
        desired.unless_outdated(start("start", &unit, name(desired))).await?;
        check_stays_up(desired).await
    }

    async fn refresh(&self, desired: &Instance, how: Refresh) -> Result {
        // The record of an enforced unit has the ids of its refreshes, so `apply` has done this.
        if desired.is_enforced {
            return Ok(());
        }
        reread(desired).await?;
        let found = show_one(name(desired)).await?.drop_ins()?;
        let unit = load(name(desired), &found).await?;
        let restart = self.restart_once(desired, command(how), &unit);
        self.records.switch(desired, (name(desired), true), restart).await
    }

    async fn refresh_stopped(&self, desired: &Instance) -> Result {
        reread(desired).await
    }

    async fn save(&self, desired: &Instance) -> Result<Saved> {
        if desired.flag("enabled").is_none() {
            return Ok(Saved::new());
        }
        let links = Links::of(show_one(name(desired)).await?.get("Id"));
        Ok([("enabled".to_owned(), serde_json::to_string(&links)?)].into())
    }

    async fn restore(&self, desired: &Instance, saved: &Saved) -> Result {
        let links: Option<Links> =
            saved.get("enabled").map(|it| serde_json::from_str(it)).transpose()?;
        // The links come first, because the unit may be named by one of them.
        if let Some(links) = &links
            && links.create().await?
            && desired.flag("enabled") == Some(true)
        {
            // For the links of a SysV script. A masked unit is enabled below.
            drop(systemctl("enable", &links.id).await);
        }
        if desired.is_enforced {
            self.apply(desired).await
        } else {
            let goal = (name(desired), desired.is_present);
            self.records.switch(desired, goal, self.give_back(desired)).await
        }?;
        if let Some(links) = links { links.restore().await } else { Ok(()) }
    }

    /// Removes the drop-ins, and stops and disables a unit if Kraken was the one to start it. It
    /// keeps running if a declared one requires it.
    async fn leave(&self, desired: &Instance, was_created: bool) -> Result {
        let Some(record) = self.records.read(&desired.name)?.filter(|it| !it.name.is_empty())
        else {
            return Ok(());
        };
        // A tombstone in old data has no name, and a renamed unit has a tombstone too.
        let (cfg, of) = (&desired.node.cfg, Self::declaration());
        let is_bare = cfg.get(&[desired.prefix(), resource::LEAVING].concat()).is_none();
        let mut others =
            names(&desired.node, "units").into_iter().map(|it| format!("/units/{it}/"));
        if !others.any(|it| !resource::is_leaving(cfg, &it) && record.is_of(&of.identity(cfg, &it)))
        {
            let found = show_one(&record.name).await?;
            let had_drop_ins = !found.drop_ins()?.is_empty();
            if (was_created || is_bare && !record.ran_before)
                && !found.is_stopped()
                && declared_victim(desired, &found, false).await?.is_none()
            {
                let stop = systemctl("stop", &record.name);
                self.records.switch(desired, (&record.name, false), stop).await?;
            }
            let unit = load(&record.name, &BTreeMap::new()).await?;
            if record.was_enabled_here && unit.is_enabled().await? == Some(true) {
                unit.change_file("disable").await?;
            }
            // One of the drop-ins may be why it no longer runs as it did.
            if record.ran_before
                && self.records.has_run(&record)
                && found.get("ActiveState") == "failed"
                && had_drop_ins
            {
                let started = start("start", &unit, &record.name);
                if let Err(error) =
                    self.records.switch(desired, (&record.name, true), started).await
                {
                    tracing::warn!(unit = record.name, %error, "it fails without its drop-ins too");
                }
            }
        }
        self.records.write(desired, None)
    }
}
