//! What is known of one service, and what is reported of it. No process and no file is touched
//! here.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use kraken_engine::model::{
    id::Name, path::Path, resource::inspection::Comparison, state::State, value::Value,
    workload::kinds::OTHER,
};
use tokio_util::sync::CancellationToken;

use super::{
    members::Members,
    process::Identity,
    record::Folder,
    spec::{DesiredSpec, LogRule, StopRule},
    taken::{Follows, Lag, Standing},
};
use crate::runtime::limits::Limits;

/// Most events of one service that wait to be told; the oldest goes first.
const NEWS_MAX: usize = 16;
/// A crash after a shorter run may be part of a crash loop.
const STEADY: Duration = Duration::from_secs(10);

/// One service of the node.
pub(super) struct Slot {
    /// Its name.
    pub(super) name: Name,
    /// Its folder.
    pub(super) folder: Folder,
    /// Held by whoever starts or stops it.
    pub(super) gate: tokio::sync::Mutex<()>,
    inner: Mutex<Inner>,
    is_task: bool,
}

struct Inner {
    desired: DesiredSpec,
    phase: Phase,
    /// While a start runs: the state to go on showing. An attempt shows what it leads to at its end
    /// and not each step on the way.
    shown: Option<&'static str>,
    restarts: u64,
    exit: Option<String>,
    /// How it stands to what it follows.
    standing: Standing,
    news: Vec<String>,
    /// What its present process is held to, once it is.
    held_to: Option<Limits>,
    /// Its limits were told, and are to be taken back when there are none.
    told_limits: bool,
    /// The spec and the length of its last run, if that crashed early.
    crash: Option<(String, Duration)>,
}

/// What a service does.
#[derive(Clone)]
pub(super) enum Phase {
    /// Nothing, and nothing is wrong with that.
    Stopped,
    /// It has a process.
    Up(Arc<Up>),
    /// It has ended by itself, or could not be started.
    Ended(Ended),
}

/// A service's process.
pub(super) struct Up {
    /// Who it is.
    pub(super) identity: Identity,
    /// Its run.
    pub(super) nonce: String,
    /// The mark that all of the run carry.
    pub(super) run: String,
    /// The digest of what it was started with.
    pub(super) spec: String,
    /// When, in milliseconds since the Unix epoch.
    pub(super) started_ms: u64,
    /// All that came of it.
    pub(super) members: Members,
    /// What writes its log, if it does not do so itself.
    pub(super) writer: Option<Identity>,
    /// The secrets that it was started with; for an adopted process, the first ones opened.
    pub(super) secrets: OnceLock<BTreeMap<String, String>>,
    /// Whether it has passed its probe.
    pub(super) ready: AtomicBool,
    /// Whether its end was asked for.
    pub(super) asked: AtomicBool,
    /// Cancelled once all that it wrote is in its log.
    pub(super) is_written: CancellationToken,
    /// Cancelled once it has ended and the slot says so.
    pub(super) gone: CancellationToken,
}

/// An end that nobody asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Ended {
    /// The digest of what it was started with.
    pub(super) spec: String,
    /// Whether all was well.
    pub(super) success: bool,
    /// Whether there was a process at all.
    pub(super) ran: bool,
    /// How, in words.
    pub(super) text: String,
}

impl Slot {
    /// A service of which nothing is known but its Cfg.
    pub(super) fn new(name: Name, folder: Folder, cfg: &State) -> Self {
        let inner = Inner {
            desired: DesiredSpec::read(&name, cfg),
            phase: Phase::Stopped,
            shown: None,
            restarts: 0,
            exit: None,
            standing: Standing::default(),
            news: Vec::new(),
            held_to: None,
            told_limits: false,
            crash: None,
        };
        Self {
            name,
            folder,
            gate: tokio::sync::Mutex::default(),
            inner: Mutex::new(inner),
            is_task: false,
        }
    }

    pub(super) fn of_task(self, is_task: bool) -> Self {
        Self { is_task, ..self }
    }

    /// Takes what Cfg asks of the service now.
    pub(super) fn take_desired(&self, cfg: &State) -> DesiredSpec {
        let desired = DesiredSpec::read(&self.name, cfg);
        self.lock().desired = desired.clone();
        desired
    }

    /// How it is stopped.
    pub(super) fn stop_rule(&self) -> StopRule {
        self.lock().desired.stop.clone()
    }

    /// What is kept of its output.
    pub(super) fn log_rule(&self) -> LogRule {
        self.lock().desired.log
    }

    /// What it is to follow.
    pub(super) fn follows(&self) -> Follows {
        self.lock().desired.follows.clone()
    }

    /// Takes how it stands to that.
    pub(super) fn take_standing(&self, standing: Standing) {
        self.lock().standing = standing;
    }

    /// Whether its process can take up what it lags behind while it runs.
    pub(super) fn is_to_reload(&self) -> bool {
        let inner = self.lock();
        inner.standing.lag == Lag::Reload && !inner.is_restart_asked()
    }

    /// Whether a process is of the present spec.
    pub(super) fn is_desired(&self, up: &Up) -> bool {
        up.spec == self.lock().desired.digest
    }

    /// The process, if it is of the present spec and of all that calls for a new one.
    pub(super) fn present(&self) -> Option<Arc<Up>> {
        let inner = self.lock();
        match &inner.phase {
            Phase::Up(up)
                if up.spec == inner.desired.digest
                    && inner.standing.lag != Lag::Restart
                    && !inner.is_restart_asked() =>
            {
                Some(up.clone())
            }
            Phase::Up(_) | Phase::Stopped | Phase::Ended(_) => None,
        }
    }

    /// What it may take of the machine, unless its process is held to that already.
    pub(super) fn limits_to_hold(&self) -> Option<Limits> {
        let inner = self.lock();
        (inner.held_to.as_ref() != Some(&inner.desired.limits))
            .then(|| inner.desired.limits.clone())
    }

    /// Its process is held to these limits.
    pub(super) fn held_to(&self, limits: Limits) {
        self.lock().held_to = Some(limits);
    }

    /// The process, if it has one.
    pub(super) fn up(&self) -> Option<Arc<Up>> {
        match &self.lock().phase {
            Phase::Up(up) => Some(up.clone()),
            Phase::Stopped | Phase::Ended(_) => None,
        }
    }

    /// How its last process ended.
    pub(super) fn exit(&self) -> Option<String> {
        self.lock().exit.clone()
    }

    /// Whether nothing is left to say of it once its Cfg is gone.
    pub(super) fn is_idle(&self) -> bool {
        !matches!(self.lock().phase, Phase::Up(_))
    }

    /// Whether the policy forbids to start it again: its last run was of the present spec, has
    /// ended, and is to be left.
    pub(super) fn is_held(&self) -> bool {
        self.lock().is_held()
    }

    /// A start begins: the present state is shown until [`Slot::settled`].
    pub(super) fn starting(&self) {
        let mut inner = self.lock();
        inner.shown = Some(inner.state());
    }

    /// A start has ended, well or not.
    pub(super) fn settled(&self) {
        self.lock().shown = None;
    }

    /// Takes a process that runs; one after an end that nobody asked for counts as a restart.
    pub(super) fn set_up(&self, up: Arc<Up>) -> u64 {
        let mut inner = self.lock();
        if matches!(&inner.phase, Phase::Ended(ended) if ended.ran) {
            inner.restarts = inner.restarts.saturating_add(1);
        }
        inner.phase = Phase::Up(up);
        inner.held_to = None;
        inner.restarts
    }

    /// Takes what a record says of the past.
    pub(super) fn remember(&self, phase: Phase, restarts: u64, exit: Option<String>) {
        let mut inner = self.lock();
        (inner.phase, inner.restarts, inner.exit) = (phase, restarts, exit);
    }

    /// How often it will have been restarted once the next process runs.
    pub(super) fn restarts_next(&self) -> u64 {
        let inner = self.lock();
        let again = matches!(&inner.phase, Phase::Ended(ended) if ended.ran);
        inner.restarts.saturating_add(u64::from(again))
    }

    /// It was stopped by asking: counts begin anew.
    pub(super) fn stopped(&self) {
        let mut inner = self.lock();
        (inner.phase, inner.restarts) = (Phase::Stopped, 0);
    }

    /// Records after what time a run crashed, if it did.
    pub(super) fn note_crash(&self, up: &Up, after: Option<Duration>) {
        self.lock().crash =
            after.filter(|it| *it < STEADY && !self.is_task).map(|it| (up.spec.clone(), it));
    }

    /// How long a run must last to be ready, so that a crash loop never counts as running.
    pub(super) fn probation(&self, up: &Up) -> Option<Duration> {
        self.lock().crash.as_ref().filter(|it| it.0 == up.spec).map(|it| STEADY.min(it.1 * 2))
    }

    /// Its process has ended.
    pub(super) fn ended(&self, up: &Arc<Up>, ended: Ended) {
        let mut inner = self.lock();
        inner.exit = Some(ended.text.clone());
        if up.asked.load(Ordering::Acquire) {
            inner.phase = Phase::Stopped;
        } else {
            inner.tell(format!("service {}: {}", self.name, ended.text));
            inner.phase = Phase::Ended(ended);
        }
    }

    /// It could not be started. That a process had ended by itself is kept, for the policy.
    pub(super) fn failed(&self, spec: String, text: String) {
        match &mut self.lock().phase {
            Phase::Ended(ended) => ended.text = text,
            // The process still runs, and must stay under supervision.
            Phase::Up(_) => {}
            phase @ Phase::Stopped => {
                *phase = Phase::Ended(Ended { spec, success: false, ran: false, text });
            }
        }
    }

    /// Puts something on the record of the node with the next report.
    pub(super) fn tell(&self, text: String) {
        self.lock().tell(text);
    }

    /// How it differs from a desired state.
    pub(super) fn compare(&self, should: &str, desired: &DesiredSpec) -> Comparison {
        let inner = self.lock();
        let is_restart_due =
            desired.follows.restart.is_some() && desired.follows.restart != inner.standing.restart;
        let has_limits = || inner.limits() == Some(desired.limits.digest.as_str().into());
        let (difference, refreshes) = match (inner.state(), &inner.phase) {
            (is, _) if is != should => (format!("state is {is}, should be {should}"), true),
            (_, Phase::Up(up)) if up.spec != desired.digest => {
                ("it runs with other settings".to_owned(), true)
            }
            (_, Phase::Up(_)) if is_restart_due => ("it needs a restart".to_owned(), true),
            (_, Phase::Up(_)) if !desired.limits.digest.is_empty() && !has_limits() => {
                ("it runs with other limits".to_owned(), false)
            }
            _ => return Comparison::default(),
        };
        Comparison { differences: vec![difference], refreshes, ..Comparison::default() }
    }

    /// What is seen of it now, and what has happened since this was asked last.
    pub(super) fn observe(&self) -> (Vec<(Path, Option<Value>)>, Vec<String>) {
        let mut inner = self.lock();
        let values = inner.values().into_iter().map(|(key, value)| (key, Some(value)));
        let limits = inner.limits();
        let had_limits = std::mem::replace(&mut inner.told_limits, limits.is_some());
        let limits = (had_limits || limits.is_some()).then_some(("limits", limits));
        let values =
            values.chain(limits).chain(self.is_task.then(|| ("specDigest", inner.whole())));
        let values = values.filter_map(|(key, value)| Some((self.path(key)?, value)));
        (values.collect(), std::mem::take(&mut inner.news))
    }

    /// That it runs.
    pub(super) fn running(&self) -> Option<(Path, Option<Value>)> {
        Some((self.path("state")?, Some("RUN".into())))
    }

    /// All its paths as unknown.
    pub(super) fn forgotten(&self) -> Vec<(Path, Option<Value>)> {
        let keys =
            ["state", "spec", "restarted", "pid", "sinceMs", "restarts", "held", "exit", "error"];
        keys.into_iter().filter_map(|key| Some((self.path(key)?, None))).collect()
    }

    fn path(&self, key: &str) -> Option<Path> {
        match key {
            _ if !self.is_task => Path::new(format!("/services/{}/{key}", self.name)).ok(),
            "spec" | "restarted" | "limits" => None,
            _ => Path::new(format!("/{key}")).ok(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    /// The digest of a task that runs.
    fn whole(&self) -> Option<Value> {
        let is_current = matches!(&self.phase, Phase::Up(up)
            if up.spec == self.desired.digest && up.ready.load(Ordering::Acquire))
            && !self.is_restart_asked()
            && self.held_to.as_ref() == Some(&self.desired.limits);
        matches!(self.state(), "RUN" | "INIT")
            .then_some(self.desired.whole.as_deref().filter(|_| is_current).unwrap_or(OTHER).into())
    }

    fn state(&self) -> &'static str {
        match (&self.phase, self.shown) {
            (Phase::Up(up), _) if up.ready.load(Ordering::Acquire) => match self.standing.lag {
                Lag::None => "RUN",
                Lag::Reload | Lag::Restart => "OUTDATED",
            },
            // Also between the old process and the new one.
            (Phase::Up(_) | Phase::Stopped, Some(shown)) => shown,
            (Phase::Up(_), None) => "INIT",
            (Phase::Ended(ended), _) if ended.success => "DONE",
            (Phase::Ended(_), _) => "FAILED",
            (Phase::Stopped, _) => "STOP",
        }
    }

    fn is_held(&self) -> bool {
        match &self.phase {
            Phase::Ended(ended) => {
                ended.ran
                    && ended.spec == self.desired.digest
                    && !self.is_restart_asked()
                    && self.desired.restart.leaves(ended.success)
            }
            Phase::Stopped | Phase::Up(_) => false,
        }
    }

    /// Whether a restart is asked for that its last run did not come of.
    fn is_restart_asked(&self) -> bool {
        let asked = &self.desired.follows.restart;
        asked.is_some() && *asked != self.standing.restart
    }

    /// The digest of the limits that are held, if any are asked.
    fn limits(&self) -> Option<Value> {
        let held = self.held_to.as_ref().filter(|limits| !limits.digest.is_empty());
        let is_up = matches!(self.state(), "RUN" | "INIT" | "OUTDATED");
        held.filter(|_| is_up).map(|limits| limits.digest.as_str().into())
    }

    fn values(&self) -> Vec<(&'static str, Value)> {
        let state = self.state();
        let mut values = vec![("state", state.into())];
        match &self.phase {
            // What is started is told once it is there, as its state is.
            Phase::Up(up) if self.shown.is_none() || up.ready.load(Ordering::Acquire) => {
                let restarted = self.standing.restart.as_deref();
                values.extend(restarted.map(|restarted| ("restarted", restarted.into())));
                values.push(("spec", up.spec.as_str().into()));
                values.push(("pid", i64::from(up.identity.pid).into()));
                values.push(("sinceMs", count(up.started_ms)));
            }
            Phase::Ended(ended) if !ended.success => {
                values.push(("error", ended.text.as_str().into()));
            }
            Phase::Stopped | Phase::Up(_) | Phase::Ended(_) => {}
        }
        values.push(("held", self.is_held().into()));
        values.push(("restarts", count(self.restarts)));
        values.extend(self.exit.as_deref().map(|exit| ("exit", exit.into())));
        values
    }

    fn tell(&mut self, text: String) {
        if self.news.len() == NEWS_MAX {
            self.news.remove(0);
        }
        self.news.push(text);
    }
}

fn count(number: u64) -> Value {
    i64::try_from(number).unwrap_or(i64::MAX).into()
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::{
        super::{record::Record, spawn::up_of},
        *,
    };

    fn slot(restart: Option<&str>) -> Slot {
        let mut cfg = State::new();
        cfg.set(Path::new("/services/web/command").unwrap(), "sh".into()).unwrap();
        if let Some(restart) = restart {
            cfg.set(Path::new("/services/web/restart").unwrap(), restart.into()).unwrap();
        }
        Slot::new(Name::new("web").unwrap(), Folder::at(PathBuf::from("/nowhere")), &cfg)
    }

    fn up(slot: &Slot, ready: bool) -> Arc<Up> {
        let golden = include_str!("record.golden.json");
        let record = Record { ready, ..serde_json::from_str(golden).unwrap() };
        let record = Record { spec: slot.lock().desired.digest.clone(), ..record };
        up_of(&slot.folder, &record, record.process.clone().unwrap())
    }

    fn ended(slot: &Slot, success: bool) -> Ended {
        let spec = slot.lock().desired.digest.clone();
        Ended { spec, success, ran: true, text: "process 7: gone".to_owned() }
    }

    fn seen(slot: &Slot, key: &str) -> Option<Value> {
        let path = slot.path(key).unwrap();
        slot.observe().0.into_iter().find(|(p, _)| *p == path).and_then(|(_, value)| value)
    }

    #[test]
    fn each_phase_shows_its_state() {
        let slot = slot(None);
        let check = |expected: &str, up: bool| {
            assert_eq!(seen(&slot, "state"), Some(expected.into()));
            assert_eq!(seen(&slot, "pid").is_some(), up, "{expected}");
            assert_eq!(seen(&slot, "spec").is_some(), up, "{expected}");
        };
        check("STOP", false);
        let process = up(&slot, false);
        slot.set_up(process.clone());
        check("INIT", true);
        process.ready.store(true, Ordering::Release);
        check("RUN", true);
        slot.ended(&process, ended(&slot, false));
        check("FAILED", false);
        assert_eq!(seen(&slot, "error"), Some("process 7: gone".into()));
        slot.remember(Phase::Ended(ended(&slot, true)), 0, None);
        check("DONE", false);
        assert_eq!(seen(&slot, "error"), None);
        slot.stopped();
        check("STOP", false);
    }

    #[test]
    fn limits_are_told_while_they_are_held_and_taken_back_once() {
        let slot = slot(None);
        let (mut cfg, path) = (State::new(), Path::new("/services/web/tasksMax").unwrap());
        cfg.set(path, 9.into()).unwrap();
        let limits = slot.take_desired(&cfg).limits;
        slot.set_up(up(&slot, true));
        assert_eq!(seen(&slot, "limits"), None);
        slot.held_to(slot.limits_to_hold().unwrap());
        assert_eq!(slot.limits_to_hold(), None);
        assert_eq!(seen(&slot, "limits"), Some(limits.digest.as_str().into()));
        slot.held_to(slot.take_desired(&State::new()).limits);
        let taken_back = |slot: &Slot| {
            let path = slot.path("limits").unwrap();
            slot.observe().0.contains(&(path, None))
        };
        assert!(taken_back(&slot));
        assert!(!taken_back(&slot));
        // Another process is held to nothing yet.
        slot.set_up(up(&slot, true));
        assert_eq!(slot.limits_to_hold(), Some(Limits::default()));
    }

    #[test]
    fn a_start_shows_the_state_before_it_until_it_has_ended() {
        let slot = slot(None);
        slot.starting();
        slot.set_up(up(&slot, false));
        assert_eq!(seen(&slot, "state"), Some("STOP".into()));
        assert_eq!(seen(&slot, "pid"), None);
        slot.settled();
        assert_eq!(seen(&slot, "state"), Some("INIT".into()));
    }

    #[test]
    fn an_end_that_was_asked_for_is_no_failure_and_no_news() {
        let slot = slot(Some("NEVER"));
        let process = up(&slot, true);
        slot.set_up(process.clone());
        process.asked.store(true, Ordering::Release);
        slot.ended(&process, ended(&slot, false));
        assert_eq!(seen(&slot, "state"), Some("STOP".into()));
        assert!(!slot.is_held());
        assert!(slot.observe().1.is_empty());
        assert_eq!(seen(&slot, "exit"), Some("process 7: gone".into()));
    }

    #[test]
    fn the_policy_holds_a_run_of_the_same_spec_only() {
        for (restart, success, held) in [
            (None, true, false),
            (None, false, false),
            (Some("ON_FAILURE"), true, true),
            (Some("ON_FAILURE"), false, false),
            (Some("NEVER"), true, true),
            (Some("NEVER"), false, true),
        ] {
            let slot = slot(restart);
            let process = up(&slot, true);
            slot.set_up(process.clone());
            slot.ended(&process, ended(&slot, success));
            assert_eq!(slot.is_held(), held, "{restart:?} {success}");
            slot.take_desired(&State::new());
            assert!(!slot.is_held(), "{restart:?} {success}");
        }
    }

    #[test]
    fn what_never_ran_is_not_held() {
        let slot = slot(Some("NEVER"));
        slot.failed(ended(&slot, false).spec, "command not found".to_owned());
        assert_eq!(seen(&slot, "state"), Some("FAILED".into()));
        assert!(!slot.is_held());
    }

    #[test]
    fn restarts_count_ends_that_nobody_asked_for() {
        let slot = slot(None);
        for expected in 0..3_u64 {
            assert_eq!(slot.restarts_next(), expected);
            let process = up(&slot, true);
            assert_eq!(slot.set_up(process.clone()), expected);
            slot.ended(&process, ended(&slot, false));
        }
        slot.stopped();
        assert_eq!(slot.set_up(up(&slot, true)), 0);
    }

    #[test]
    fn news_is_told_once_and_bounded() {
        let slot = slot(None);
        for index in 0..=NEWS_MAX {
            slot.tell(index.to_string());
        }
        let (_, news) = slot.observe();
        assert_eq!((news.len(), news[0].as_str()), (NEWS_MAX, "1"));
        assert!(slot.observe().1.is_empty());
    }
}
