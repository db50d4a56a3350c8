//! Asks and commands systemd.

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    time::{Duration, SystemTime},
};

use kraken_actors::module::resource::{Instance, Result};
use kraken_engine::model::resource;
use rustix::time::{ClockId, clock_gettime};

use super::{boot::has_unwanted_runtime_links, links::Links};
use crate::{
    runtime::tool,
    system::{config_file, name},
};

/// How long systemd may take for one job.
const JOB_TIMEOUT: Duration = Duration::from_mins(5);
const PROPERTIES: &str = "--property=Id,LoadState,ActiveState,SubState,UnitFileState,\
    NeedDaemonReload,InvocationID,NRestarts,ActiveEnterTimestampMonotonic,TriggeredBy,Triggers,\
    Type,WantedBy,RequiredBy,BoundBy,UpheldBy,BusName,ConsistsOf,Conflicts,ConflictedBy,\
    Requires,BindsTo,DropInPaths,CanStart,Job,RequisiteOf,Transient,RemainAfterExit,Result,\
    CanReload,Wants,PropagatesStopTo,PropagatesReloadTo,SourcePath,StateChangeTimestampMonotonic,\
    ActiveExitTimestampMonotonic,InactiveExitTimestampMonotonic,ExecMainExitTimestampMonotonic";
/// The journal entries in which systemd says that it has started or stopped a unit, or that the
/// unit has failed.
const STARTED: &str = "MESSAGE_ID=39f53479d3a045ac8e11786248231fbf";
const STOPPED: &str = "MESSAGE_ID=9d1aaa27d60140bd96365438aad20286";
const FAILED: &str = "MESSAGE_ID=d9b373ed55a64feb8242e02dbe79a49c";
/// How long a unit must run to count as steady: after one automatic restart, and after several.
pub(super) const STEADY_SECONDS: [i64; 2] = [10, 60];

/// The properties of a unit, as `systemctl show` prints them.
pub(super) struct Unit(String);

impl Unit {
    pub(super) fn get(&self, property: &str) -> &str {
        self.0
            .lines()
            .find_map(|it| it.strip_prefix(property)?.strip_prefix('='))
            .unwrap_or_default()
    }

    /// The units that a property lists. systemd quotes a name that has a backslash.
    pub(super) fn names(&self, property: &str) -> impl Iterator<Item = String> {
        self.get(property).split_whitespace().map(|it| it.trim_matches('"').replace(r"\\", r"\"))
    }

    pub(super) fn is_active(&self) -> bool {
        matches!(self.get("ActiveState"), "active" | "reloading")
    }

    /// Whether it has been active without interruption since an earlier poll.
    pub(super) fn has_stayed_up(&self, earlier: &Self) -> bool {
        self.is_active() && self.get("InvocationID") == earlier.get("InvocationID")
    }

    /// Whether it only groups processes. Such a unit takes its drop-ins without a restart.
    pub(super) fn is_group(&self) -> bool {
        ["slice", "scope"].iter().any(|it| is_of_type(self.get("Id"), it))
    }

    /// Whether it ends by itself, and is then inactive.
    pub(super) fn is_job(&self) -> bool {
        (self.get("Type"), self.get("RemainAfterExit")) == ("oneshot", "no")
    }

    pub(super) fn is_stopped(&self) -> bool {
        matches!(self.get("ActiveState"), "inactive" | "failed")
    }

    /// When something last happened to it, in microseconds since the boot; 0 for never.
    fn moment(&self, event: &str) -> i64 {
        self.get(&format!("{event}TimestampMonotonic")).parse().unwrap_or(0)
    }

    /// When its last start began.
    pub(super) fn started_at(&self) -> SystemTime {
        let now = clock_gettime(ClockId::Monotonic);
        let age = now.tv_sec * 1_000_000 + now.tv_nsec / 1_000 - self.moment("InactiveExit");
        SystemTime::now() - Duration::from_micros(age.try_into().unwrap_or_default())
    }

    /// Whether it has been reloaded since an earlier poll.
    pub(super) fn has_reloaded(&self, earlier: &Self) -> bool {
        self.has_stayed_up(earlier) && self.moment("StateChange") != earlier.moment("StateChange")
    }

    /// The SysV script from which systemd has generated it.
    pub(super) fn script(&self) -> Option<&str> {
        Some(self.get("SourcePath")).filter(|it| it.contains("/init.d/"))
    }

    /// Whether a daemon has exited with status 0 although nobody has stopped it, and nothing starts
    /// it on demand. systemd forgets how a unit ended unless it is enabled, so the journal is
    /// asked. Without any sign of a stop, it has quit.
    pub(super) async fn has_quit(&self) -> bool {
        let is_daemon = self.get("Type") != "oneshot"
            && ["TriggeredBy", "BusName"].iter().all(|it| self.get(it).is_empty());
        let is_down = (self.get("LoadState"), self.get("ActiveState")) == ("loaded", "inactive");
        if !is_daemon || !is_down || self.is_queued() {
            return false;
        }
        let unit = format!("UNIT={}", self.get("Id"));
        let query = ["journalctl", "--quiet", "--boot", "--lines=1", "--output=export", "_PID=1"];
        let words = [&query[..], &[&unit, STARTED, STOPPED, FAILED]].concat();
        match tool::query(&words).await {
            Ok(last) if !last.trim().is_empty() => last.lines().any(|it| it == STARTED),
            _ => self.moment("ExecMainExit") <= self.moment("ActiveExit"),
        }
    }

    /// Whether it has failed, or is in a crash loop. Some daemons also fail when they are stopped,
    /// as with status 143: the main process then exits only after the unit has ceased to be active.
    pub(super) fn has_crashed(&self) -> bool {
        let moments =
            ["InactiveExit", "ActiveEnter", "ActiveExit", "ExecMainExit"].map(|it| self.moment(it));
        let was_stopped = moments.is_sorted()
            && moments[2] < moments[3]
            && matches!(self.get("Result"), "exit-code" | "signal" | "timeout");
        self.get("ActiveState") == "failed" && !was_stopped
            || self.get("SubState") == "auto-restart"
            || self.crash_loop(0).is_some()
    }

    /// Whether it has ended after its start, and systemd has not tried to restart it.
    pub(super) fn has_ended_once(&self) -> bool {
        self.is_stopped()
            && self.get("NRestarts") == "0"
            && self.moment("InactiveExit") <= self.moment("ActiveEnter")
    }

    /// Whether systemd is going to start it once the units before it are done, as during a boot.
    pub(super) fn is_queued(&self) -> bool {
        self.is_stopped() && !self.get("Job").is_empty()
    }

    pub(super) fn is_masked(&self) -> bool {
        self.get("UnitFileState").starts_with("masked") || self.get("LoadState") == "masked"
    }

    /// Whether its mask ends with the next boot.
    pub(super) fn has_runtime_mask(&self) -> bool {
        self.get("UnitFileState") == "masked-runtime"
    }

    /// For how long it has been active.
    pub(super) fn seconds_up(&self) -> i64 {
        uptime() - self.moment("ActiveEnter") / 1_000_000
    }

    /// The service of a socket, if that is running. systemd starts no such socket.
    pub(super) async fn blocking_service(&self) -> Result<Option<&str>> {
        let service = self.get("Triggers");
        let is_socket = is_of_type(self.get("Id"), "socket") && !service.is_empty();
        Ok((is_socket && show_one(service).await?.is_active()).then_some(service))
    }

    /// Says so if it has been restarted after an exit, and has not run steadily since. `own` counts
    /// such restarts by this module.
    pub(super) fn crash_loop(&self, own: i64) -> Option<String> {
        let number = |property| self.get(property).parse::<i64>().ok();
        let restarts = Some(number("NRestarts").unwrap_or_default() + own)
            .filter(|it| *it > 0 && !self.is_stopped())?;
        let seconds = self.seconds_up();
        let who = if own > 0 { "Kraken" } else { "systemd" };
        let needed = STEADY_SECONDS[usize::from(restarts > 1)];
        (seconds < needed)
            .then(|| format!("it exited and {who} restarted it, less than {needed} s ago"))
    }

    /// Whether it is a `oneshot` job that is at work, and has a running timer.
    pub(super) async fn is_timed_job(&self) -> Result<bool> {
        let mut timers: Vec<&str> = self.get("TriggeredBy").split(' ').collect();
        timers.retain(|it| is_of_type(it, "timer"));
        let is_at_work = (self.get("Type"), self.get("ActiveState")) == ("oneshot", "activating");
        Ok(is_at_work && !timers.is_empty() && show(&timers).await?.iter().any(Self::is_active))
    }

    /// A listening socket that would start it again, unless `is_declared` says so of its name.
    pub(super) async fn open_socket(
        &self,
        is_declared: impl Fn(&str) -> bool,
    ) -> Result<Option<String>> {
        let mut sockets: Vec<&str> = self.get("TriggeredBy").split(' ').collect();
        sockets.retain(|it| is_of_type(it, "socket") && !is_declared(it));
        if sockets.is_empty() || self.is_masked() {
            return Ok(None);
        }
        Ok(show(&sockets).await?.iter().find(|it| it.is_active()).map(|it| it.get("Id").to_owned()))
    }

    /// Whether it starts at boot; `None` if that cannot be changed.
    pub(super) async fn is_enabled(&self) -> Result<Option<bool>> {
        let id = self.get("Id");
        match self.get("UnitFileState") {
            "static" | "alias" => Ok(None),
            // For a SysV script this asks update-rc.d, and fails if it is disabled.
            "generated" => Ok(tool::query(&["systemctl", "is-enabled", "--", id])
                .await
                .map_or(Some(false), |it| (it.trim() == "enabled").then_some(true))),
            "indirect" => {
                let files = tool::query(&["systemctl", "cat", "--", id]).await?;
                let also = files.lines().filter_map(|it| it.trim().strip_prefix("Also="));
                let also: Vec<&str> =
                    also.flat_map(str::split_whitespace).filter(|it| !it.contains('%')).collect();
                let units = if also.is_empty() { Vec::new() } else { show(&also).await? };
                let states = units
                    .iter()
                    .map(|it| it.get("UnitFileState"))
                    .filter(|it| matches!(*it, "enabled" | "disabled"));
                Ok(states.map(|it| it == "enabled").max())
            }
            state => Ok(Some(state == "enabled")),
        }
    }

    /// The `systemctl` commands that give its unit file the desired state.
    pub(super) async fn file_commands(&self, desired: &Instance) -> Result<Vec<&'static str>> {
        let (enabled, masked) = (desired.flag("enabled"), desired.flag("masked"));
        // A mask hides whether it is enabled.
        let unmasks = self.is_masked() && masked == Some(false);
        let differs =
            enabled.is_some() && (unmasks || self.is_enabled().await?.or(enabled) != enabled);
        let (id, disables) = (self.get("Id"), differs && enabled == Some(false));
        if disables && desired.is_present && Links::of(id).has_alias(name(desired)) {
            return Err(format!("disabling {id} would remove this alias; set name: {id}").into());
        }
        let commands = [
            ("unmask", unmasks),
            ("unmask --runtime", unmasks),
            ("enable", differs && enabled == Some(true)),
            ("disable", disables),
            ("disable --runtime", has_unwanted_runtime_links(desired, self)),
            ("mask", (!self.is_masked() || self.has_runtime_mask()) && masked == Some(true)),
        ];
        Ok(commands.into_iter().filter(|it| it.1).map(|it| it.0).collect())
    }

    /// Runs one of those commands. A unit file that is linked from elsewhere stays linked.
    pub(super) async fn change_file(&self, command: &str) -> Result {
        let linked = Links::of(self.get("Id")).into_unit_file();
        let result = systemctl(command, &linked.id).await;
        linked.create().await.and(result)
    }

    fn directory(&self) -> String {
        format!("/etc/systemd/system/{}.d", self.get("Id"))
    }

    /// The drop-ins that this module has written, by name.
    pub(super) fn drop_ins(&self) -> Result<BTreeMap<String, String>> {
        let ours = config_file::list(self.directory())?.into_iter().filter_map(|path| {
            let name =
                path.file_name()?.to_str()?.strip_prefix("kraken-")?.strip_suffix(".conf")?;
            Some((name.to_owned(), path.clone()))
        });
        ours.map(|(name, path)| Ok((name, config_file::text(path)?))).collect()
    }
}

/// Whether systemd runs the machine.
pub(in crate::system) fn runs_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// The seconds since the machine booted.
pub(super) fn uptime() -> i64 {
    clock_gettime(ClockId::Monotonic).tv_sec
}

/// The declared drop-ins by name, with those of other resources for the same unit.
pub(super) fn drop_ins(desired: &Instance) -> BTreeMap<String, String> {
    let cfg = &desired.node.cfg;
    let others = cfg.below("/units/").filter_map(|(path, value)| {
        let (key, name) = path.split_once("/dropIns/").filter(|it| it.0 != desired.name)?;
        let prefix = format!("/units/{key}/");
        let unit = cfg.text(&format!("{prefix}name")).unwrap_or(key);
        let is_same = unit.strip_suffix(".service").unwrap_or(unit) == desired.identity;
        (is_same && resource::is_enforced(cfg, &prefix)).then_some((name, value))
    });
    let own = desired.settings.iter().filter_map(|it| Some((it.0.strip_prefix("dropIns/")?, it.1)));
    others.chain(own).map(|(name, it)| (name.to_owned(), it.to_string())).collect()
}

pub(super) async fn show(names: &[&str]) -> Result<Vec<Unit>> {
    let output = tool::query(&[&["systemctl", "show", PROPERTIES, "--"], names].concat()).await?;
    let units: Vec<Unit> = output.split("\n\n").map(|it| Unit(it.to_owned())).collect();
    let is_complete = units.len() == names.len() && units.iter().all(|it| !it.get("Id").is_empty());
    if is_complete { Ok(units) } else { Err("systemd does not report its units".into()) }
}

/// Some units, each with its name. There may be none.
pub(super) async fn show_all(
    names: impl IntoIterator<Item = String>,
) -> Result<Vec<(String, Unit)>> {
    let names = Vec::from_iter(names);
    let words: Vec<&str> = names.iter().map(String::as_str).collect();
    let units = if words.is_empty() { Vec::new() } else { show(&words).await? };
    Ok(names.into_iter().zip(units).collect())
}

pub(super) async fn show_one(name: &str) -> Result<Unit> {
    Ok(show(&[name]).await?.swap_remove(0))
}

pub(super) async fn systemctl(command: &str, name: &str) -> Result {
    let words = ["systemctl", "--no-ask-password"].into_iter().chain(command.split(' '));
    Ok(tool::run_within(&words.chain(["--", name]).collect::<Vec<_>>(), JOB_TIMEOUT).await?)
}

/// Starts, restarts or reloads a unit.
pub(super) async fn start(command: &str, unit: &Unit, name: &str) -> Result {
    if unit.is_group() && unit.is_active() {
        return Ok(());
    }
    if unit.get("ActiveState") == "failed" || command == "restart" && unit.crash_loop(0).is_some() {
        // The start limit would refuse a corrected unit.
        systemctl("reset-failed", name).await?;
    }
    if command == "restart"
        && let Some(service) = unit.blocking_service().await?
    {
        systemctl("stop", service).await?;
        let restarted = systemctl(command, name).await;
        return restarted.and(systemctl("start", service).await);
    }
    systemctl(command, name).await
}

pub(super) fn is_of_type(name: &str, ending: &str) -> bool {
    name.rsplit('.').next() == Some(ending)
}

/// Has systemd read all unit files again, if a unit may follow a change of one of them.
/// systemd does not notice a new folder of drop-ins, nor a file that hides that of a package.
pub(super) async fn reread(desired: &Instance) -> Result {
    let mut paths = desired.node.cfg.below("/files/").filter(|it| it.0.ends_with("/path"));
    let has_unit_files =
        paths.any(|it| it.1.as_str().is_some_and(|it| it.contains("/systemd/system")));
    if has_unit_files && !desired.refreshes.is_empty() {
        tool::run(&["systemctl", "daemon-reload"]).await?;
    }
    Ok(())
}

/// Writes the drop-ins of a unit, and has systemd read what has changed.
pub(super) async fn load(name: &str, new: &BTreeMap<String, String>) -> Result<Unit> {
    let unit = show_one(name).await?;
    let old = unit.drop_ins()?;
    if old == *new && unit.get("NeedDaemonReload") != "yes" && unit.get("LoadState") != "not-found"
    {
        return Ok(unit);
    }
    for name in old.keys().chain(new.keys()) {
        config_file::write(format!("{}/kraken-{name}.conf", unit.directory()), new.get(name))?;
    }
    if !old.is_empty() {
        // It stays unless it is empty.
        drop(fs::remove_dir(unit.directory()));
    }
    tool::run(&["systemctl", "daemon-reload"]).await?;
    show_one(name).await
}
