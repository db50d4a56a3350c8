//! The simulated module `file` of a light leaf. It writes nothing, but sends the reports, events
//! and calls that an agent sends for the same Cfg.

use std::{collections::BTreeSet, iter, rc::Rc, sync::Arc, time::Duration};

use futures_util::{FutureExt as _, future::LocalBoxFuture};
use kraken_actors::{module::reporter::Stamps, upstream::Upstream};
use kraken_engine::model::{
    dsc::{Dsc, Observed, Sighting},
    event::{Event, EventId, EventKind, Happening, summary::StepSummary},
    id::{AttemptId, Name, Revision},
    mutation::Lane,
    object::Object,
    path::{Path, Pattern},
    reach::{Request, Response},
    resource::{
        self,
        inspection::{Comparison, Inspected},
    },
    schema::digest_of,
    state::State,
    status::{PhaseName, Status},
    time::Millis,
    value::Value,
};
use kraken_template::Job;
use tokio::{
    sync::Mutex,
    task::{spawn_local, yield_now},
    time::sleep,
};

/// The file whose template lists all nodes.
pub(super) const HOSTS: &str = "hosts";
/// How often an agent polls its files.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How long it takes to write a change.
const WRITE_TIME: Duration = Duration::from_millis(50);
/// The settings of the fleet's files that are part of `spec`.
const SPEC_INPUTS: [&str; 4] = ["content", "context", "mode", "template"];
/// The modules of an agent.
const MODULES: &str = "boot exec file host kernelModules kubernetes machines metrics mounts \
    packages power scheduler service sysctl tasks thermal units userGroups users";

/// The digest and the number of lines of the hosts file, if a member has sent new ones.
pub(super) type Polled = Option<(u64, usize)>;

thread_local! {
    static TURN: Rc<Mutex<()>> = Rc::default();
}

/// Lets the leaves of a thread work one after the other, with the heartbeats of all in between.
/// Real agents have a processor each, so the work of one never delays the heartbeat of another.
async fn wait_for_turn() {
    let turn = TURN.with(Rc::clone);
    // In a task of its own, so that a leaf without a connection does not hold up the others.
    let wait = spawn_local(async move {
        let _held = turn.lock().await;
        yield_now().await;
    });
    drop(wait.await);
}

pub(super) struct Files {
    upstream: Upstream,
    stamps: Stamps,
    node: Option<Arc<Object>>,
    /// A Cfg that has arrived since the last poll.
    next: Option<Arc<Object>>,
    dsc: Dsc,
    /// The files that are not yet as declared.
    pending: BTreeSet<String>,
    hosts: Option<u64>,
    failures: u32,
    poll: LocalBoxFuture<'static, Polled>,
    boot: u64,
    /// Count its attempts and its events.
    attempts: u64,
    sequence: u64,
    summary: StepSummary,
    reports: Vec<Sighting>,
    events: Vec<Event>,
}

/// What an agent reports apart from its resources.
fn facts(node: &Name) -> Vec<(String, Value)> {
    let texts = [
        ("arch", "x86_64"),
        ("bootId", &format!("51b89439-17ad-454c-94b4-{node}")),
        ("cpu/model", "Intel(R) Xeon(R) Processor @ 2.00GHz"),
        ("interfaces/eth0/state", "UP"),
        ("interfaces/lo/state", "UP"),
        ("kernel", "6.1.0-40-amd64"),
        ("name", node.as_str()),
        ("os", "Debian GNU/Linux 12 (bookworm)"),
    ];
    let counts = ["bootedMs", "cpu/count", "memory/availableBytes", "memory/totalBytes"];
    let host = texts.map(|(path, text)| (path, Value::from(text))).into_iter();
    let host = host.chain(counts.map(|path| (path, Value::Int(64))));
    let modules = MODULES.split_whitespace().flat_map(|name| {
        [("state", "RUN".into()), ("restarts", Value::Int(0))]
            .map(|(key, value)| (format!("/modules/{name}/{key}"), value))
    });
    host.map(|(path, value)| (format!("/host/{path}"), value)).chain(modules).collect()
}

impl Files {
    pub(super) fn new(upstream: Upstream, stamps: Stamps) -> Self {
        let (node, next, dsc, pending, hosts, summary, reports, events) = <_>::default();
        let (boot, poll) = (stamps.next().ms, std::future::pending().boxed_local());
        let (failures, attempts, sequence) = (0, 0, 0);
        Self {
            upstream,
            stamps,
            node,
            next,
            dsc,
            pending,
            hosts,
            failures,
            poll,
            boot,
            attempts,
            sequence,
            summary,
            reports,
            events,
        }
    }

    /// All that it has reported.
    pub(super) fn all_seen(&self) -> Vec<Sighting> {
        self.dsc.iter().map(|(path, seen)| (path.clone(), seen.clone())).collect()
    }

    /// All that it has reported.
    pub(super) fn dsc(&self) -> &Dsc {
        &self.dsc
    }

    /// The reports and events since the last call.
    pub(super) fn take(&mut self) -> (Vec<Sighting>, Vec<Event>) {
        (std::mem::take(&mut self.reports), std::mem::take(&mut self.events))
    }

    /// Repeats that it is converged, as an agent does in each new session.
    pub(super) fn renew_status(&mut self) {
        let path = Path::constant("/engine/self/phase");
        let last = self.dsc.get(path.as_str()).filter(|_| self.pending.is_empty()).cloned();
        if let Some(last) = last {
            self.dsc.merge(path, Observed { stamp: self.stamps.next(), ..last });
        }
    }

    /// Takes the node's new Cfg, which the next poll reads.
    pub(super) fn set(&mut self, node: &Arc<Object>) {
        self.next = Some(node.clone());
        self.poll = wait_for_turn().map(|()| None).boxed_local();
    }

    /// Begins to write the files that a Cfg changes.
    fn begin(&mut self, node: &Arc<Object>) {
        let old = self.node.replace(node.clone());
        if old.is_none() {
            for (path, value) in facts(&node.key.name) {
                self.report(&path, Some(value));
            }
        }
        let is_new = |(path, value): &(&Path, &Value)| {
            old.as_ref().is_none_or(|it| it.cfg.get(path.as_str()) != Some(*value))
        };
        let changed = node.cfg.starting_with("/files/").filter(is_new);
        let names = changed.filter_map(|(path, _)| path.segments().nth(1));
        for name in names.collect::<BTreeSet<_>>() {
            if self.dsc.get(&format!("/files/{name}/state")).is_none() {
                let at = format!("/var/lib/kraken/{}/modules/file/files/{name}", node.key.name);
                self.report(&format!("/files/{name}/at"), Some(at.into()));
                self.report(&format!("/files/{name}/spec"), None);
                self.report(&format!("/files/{name}/state"), Some("ABSENT".into()));
                self.step(&format!("Look({name})"), None);
            }
            self.pending.insert(name.to_owned());
        }
        self.failures = 0;
        self.publish();
        self.poll_after(WRITE_TIME);
    }

    /// The preview of a plan: all lines of each file are replaced.
    pub(super) fn compare(&self, prefixes: &[String], proposed: &State) -> Option<Inspected> {
        let present = &self.node.as_ref()?.cfg;
        let compare = |prefix: &String| {
            let lines = |cfg: &State, sign: char| -> Vec<String> {
                let content = cfg.text(&format!("{prefix}content")).unwrap_or_default();
                content.lines().map(|line| format!("{sign}{line}")).collect()
            };
            let comparison = Comparison {
                state: Some("PRESENT".to_owned()),
                differences: vec!["content differs".to_owned()],
                diff: [lines(present, '-'), lines(proposed, '+')].concat(),
                ..Comparison::default()
            };
            (prefix.clone(), comparison)
        };
        Some(Inspected::Compared(prefixes.iter().map(compare).collect()))
    }

    /// Waits for the next poll. Cancel safe.
    pub(super) async fn polled(&mut self) -> Polled {
        (&mut self.poll).await
    }

    /// Ends a poll: writes what it can. A file fails if its check is `false`.
    pub(super) fn write(&mut self, polled: Polled) {
        if let Some(node) = self.next.take() {
            return self.begin(&node);
        }
        self.poll_after(POLL_INTERVAL);
        let Some(node) = self.node.clone() else { return };
        if let Some((digest, _)) = polled {
            self.hosts = Some(digest);
            self.pending.insert(HOSTS.to_owned());
            self.report(&format!("/files/{HOSTS}/spec"), None);
        }
        if self.pending.is_empty() {
            return;
        }
        let inputs = SPEC_INPUTS.map(|it| Pattern::new(format!("/files/*/{it}")));
        let inputs: Vec<Pattern> = inputs.into_iter().flatten().collect();
        for name in std::mem::take(&mut self.pending) {
            let (prefix, step) = (format!("/files/{name}/"), format!("Update({name})"));
            if node.cfg.texts(&format!("{prefix}check")).next() == Some("false") {
                self.failures += 1;
                self.step(&step, Some("false failed (exit status: 1)"));
                self.pending.insert(name);
            } else if name == HOSTS && self.hosts.is_none() {
                self.pending.insert(name);
            } else if resource::exists(&node.cfg, &prefix) {
                let spec = digest_of(&node.cfg, &inputs, &vec![name.into()]);
                self.report(&format!("{prefix}spec"), Some(spec));
                self.report(&format!("{prefix}state"), Some("PRESENT".into()));
                self.step(&step, None);
            }
        }
        self.publish();
    }

    fn poll_after(&mut self, pause: Duration) {
        let job = |it: &Arc<Object>| Job::new(&it.key.name, &it.cfg, HOSTS, iter::empty());
        let template = self.node.as_ref().and_then(job).map(|it| it.digest());
        let (upstream, known) = (self.upstream.clone(), self.hosts);
        let poll = async move {
            sleep(pause).await;
            let request = Request::Nodes { file: HOSTS.to_owned(), template: template?, known };
            let polled = match upstream.ask(&Name::constant("file"), request).await {
                Ok(Response::Rendered(digest, text)) => Some((digest, text.lines().count())),
                _ => None,
            };
            wait_for_turn().await;
            polled
        };
        self.poll = poll.boxed_local();
    }

    fn report(&mut self, path: &str, value: Option<Value>) {
        if self.dsc.get(path).is_none_or(|it| it.value != value) {
            let seen = Observed { value, stamp: self.stamps.next(), seen_at: Millis::new(1) };
            self.dsc.merge(Path::constant(path), seen.clone());
            self.reports.push((Path::constant(path), seen));
        }
    }

    fn publish(&mut self) {
        let revision = self.node.as_ref().map_or_else(Revision::default, |it| it.revision);
        let step = self.pending.first().map(|it| format!("file/Update({it})"));
        let phase = match step {
            None => PhaseName::Converged,
            Some(_) if self.failures > 0 => PhaseName::BackingOff,
            Some(_) => PhaseName::InFlight,
        };
        let error = (phase == PhaseName::BackingOff).then(|| "false failed".to_owned());
        let status = Status {
            phase,
            revision,
            step,
            reason: error.clone(),
            reason_code: None,
            waits_for: None,
            since: Millis::new(self.stamps.next().ms),
            attempts: if error.is_some() { self.failures } else { 0 },
            last_error: error,
            next_retry: None,
        };
        for (path, value) in status.to_values(Lane::Itself) {
            self.report(path.as_str(), value);
        }
        if phase == PhaseName::Converged {
            self.record(EventKind::Converged, format!("converged at revision {revision}"));
        }
    }

    fn step(&mut self, step: &str, error: Option<&str>) {
        self.attempts += 1;
        self.record(EventKind::AttemptStarted, format!("file/{step} started"));
        match error {
            None => self.record(EventKind::StepDone, format!("file/{step} done in 20 ms")),
            Some(why) => self.record(EventKind::AttemptFailed, format!("file/{step}: {why}")),
        }
    }

    fn record(&mut self, kind: EventKind, text: String) {
        let Some(node) = &self.node else { return };
        let (name, boot, time) = (&node.key.name, self.boot, Millis::new(self.stamps.next().ms));
        let attempt =
            (kind != EventKind::Converged).then(|| AttemptId::derive(name, boot, self.attempts));
        let (uid, revision, mut all) = (Some(node.uid), Some(node.revision), Vec::new());
        self.summary.take(Happening { kind, uid, revision, attempt, text }, time, &mut all);
        for Happening { kind, uid, revision, attempt, text } in all {
            self.sequence += 1;
            let id = EventId { node: name.clone(), boot, sequence: self.sequence };
            let object = Some(node.key.clone());
            self.events.push(Event { id, time, kind, uid, object, revision, attempt, text });
        }
    }
}
