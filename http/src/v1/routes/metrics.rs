//! Metrics in Prometheus's text form. What is a state and not a count is read when it is asked for.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use kraken_actors::{
    quorum::Consistency,
    state::{StateHandle, Stopped},
};
use kraken_engine::{
    decide::staging::Facts,
    decide::staging::RolloutState,
    explain,
    fleet::Fleet,
    model::{
        dsc::Dsc,
        id::{Name, Uid},
        inherit,
        installation::INSTALLATION_PATH,
        link::{LINK_PATH, Link},
        manifest::NODE_KIND,
        object::Object,
        program::{self, module_at},
        status::{PhaseName, Status},
        time::{Ahead, Millis, Moment},
        value::Value,
    },
    store::Store,
};
use prometheus::{Gauge, GaugeVec, Opts, Registry, TextEncoder};
use warp::reply::Response;

use super::handlers::Handlers;
use crate::{
    api::Api,
    problem::Problem,
    request::{
        call::Call,
        metrics::{self, register},
    },
    wire::{offload::offload, reply::typed},
};

/// Stands for the phase of an object of which no decider has spoken.
const NO_PHASE: &str = "None";
/// How far a node of a rollout may be.
const PROGRESS: [&str; 5] = ["updated", "inFlight", "waiting", "skipped", "failed"];
/// A leader counts as one if a majority has followed it within this time.
const FOLLOWED_WITHIN: Duration = Duration::from_secs(5);
/// A service keeps crashing if it has been restarted so often, last within this time.
const CRASHES_MIN: i64 = 3;
const CRASHED_WITHIN_MS: u64 = 300_000;
/// Objects that are counted at a time.
const PAGE: usize = 4_096;
/// The media type of the answer.
const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";
const OF_MODULES: &str =
    "# HELP kraken_module_metric What a module measures\n# TYPE kraken_module_metric gauge\n";

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("metrics", render);
}

async fn render(mut call: Call) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let api = &call.shared.api;
    let mut fleet = Counts::all(&api.state, api.clock.wall()).await?;
    let staged = |store: &Store| (!store.governors().is_empty()).then(|| store.clone());
    if let Ok(Some(store)) = call.read(Consistency::Stale, staged).await {
        let (seen, now) = (api.state.read(Fleet::all_dsc).await?, api.clock.wall());
        fleet = offload(move || fleet.with_rollouts(&store, &seen, now)).await?;
    }
    let text = gauges(api, &fleet).and_then(|gauges| {
        let mut families = metrics::counted();
        families.extend(gauges.gather());
        TextEncoder.encode_to_string(&families)
    });
    let text = text.map_err(|error| Problem::Internal(error.to_string()))?;
    let head = if fleet.of_modules.is_empty() { "" } else { OF_MODULES };
    Ok(typed((text + head + &fleet.of_modules).into_bytes(), TEXT))
}

/// How quorum and fleet stand now.
fn gauges(api: &Api, fleet: &Counts) -> prometheus::Result<Registry> {
    let (status, leadership) = (api.quorum.status(), *api.quorum.leadership().borrow());
    // A leader that has lost its majority does not step down.
    let leads = leadership.is_me && api.quorum.followed().is_some_and(|it| it <= FOLLOWED_WITHIN);
    let has_leader = if leadership.is_me { leads } else { leadership.leader.is_some() };
    let left = api.registrar.tls().keyring().seconds_left();
    let left = left.map(|left| {
        ("kraken_certificate_seconds_left", "Until this member's certificate expires", left)
    });
    let plain = [
        (
            "kraken_revision",
            "Revision of the last write that is applied here",
            status.revision.get(),
        ),
        ("kraken_raft_applied_index", "Last log index that is applied here", status.applied),
        ("kraken_raft_log_index", "Last log index that is held here", status.last_log),
        ("kraken_raft_term", "Term of the quorum", status.term.get()),
        ("kraken_raft_is_leader", "1 if this member is the leader", leads.into()),
        ("kraken_raft_has_leader", "1 if a leader is known", has_leader.into()),
        ("kraken_raft_members", "Members of the quorum", status.members.len() as u64),
        ("kraken_objects", "Objects in Cfg", fleet.objects),
        ("kraken_objects_failing", "Objects that fail, also during a retry", fleet.failing),
        ("kraken_services_crashing", "Services that keep crashing", fleet.crashing),
        ("kraken_nodes_attached", "Nodes whose link is up", fleet.attached),
        ("kraken_nodes_disconnected", "Nodes that are disconnected and not off", fleet.lost),
        ("kraken_events_arrived", "Events that have arrived here", *api.state.arrivals().borrow()),
    ];
    let all = Registry::new();
    for (name, help, value) in plain.into_iter().chain(left) {
        register(&all, Gauge::new(name, help)?)?.set(float(value));
    }
    let phases = Opts::new("kraken_objects_in_phase", "Objects by phase");
    let phases = register(&all, GaugeVec::new(phases, &["phase"])?)?;
    // Also those that nothing is in any more.
    for phase in PhaseName::all().map(PhaseName::as_str).chain([NO_PHASE]) {
        let count = fleet.phases.get(phase).copied().unwrap_or_default();
        phases.with_label_values(&[phase]).set(float(count));
    }
    let states = Opts::new("kraken_rollout_state", "1 for the state that a rollout is in");
    let states = register(&all, GaugeVec::new(states, &["policy", "state"])?)?;
    let nodes = Opts::new("kraken_rollout_nodes", "Nodes of a rollout by how far they are");
    let nodes = register(&all, GaugeVec::new(nodes, &["policy", "progress"])?)?;
    for (policy, current, counts) in &fleet.rollouts {
        for state in RolloutState::ALL {
            let labels = [policy.as_str(), &format!("{state:?}")];
            states.with_label_values(&labels).set(f64::from(u8::from(state == *current)));
        }
        for (progress, count) in PROGRESS.into_iter().zip(counts) {
            nodes.with_label_values(&[policy.as_str(), progress]).set(float(*count as u64));
        }
    }
    Ok(all)
}

#[expect(clippy::cast_precision_loss, reason = "a gauge is a float by its format")]
fn float(count: u64) -> f64 {
    count as f64
}

/// What there is in the fleet, counted.
#[derive(Default)]
struct Counts {
    objects: u64,
    attached: u64,
    lost: u64,
    failing: u64,
    crashing: u64,
    phases: BTreeMap<&'static str, u64>,
    /// Each policy with the state of its rollout, and its nodes by [`PROGRESS`].
    rollouts: Vec<(Name, RolloutState, [usize; 5])>,
    last: Option<Uid>,
    /// The metrics of modules, as lines. They are written out at once, as there may be many.
    of_modules: String,
}

impl Counts {
    /// Counts page by page, where everything stands: what is held apart would be copied by whoever
    /// writes meanwhile.
    async fn all(state: &StateHandle, now: Millis) -> Result<Self, Stopped> {
        let mut counts = Self::default();
        loop {
            let before = counts.last;
            counts = state.read(move |fleet| counts.and_page(fleet, now)).await?;
            if counts.last == before {
                return Ok(counts);
            }
        }
    }

    /// Adds the rollouts. A node that has converged on its previous state is waiting.
    fn with_rollouts(mut self, store: &Store, seen: &BTreeMap<Uid, Arc<Dsc>>, now: Millis) -> Self {
        self.rollouts = super::rollouts::overviews(Facts::of(store, seen, now))
            .map(|it| {
                let [a, b, c, d] =
                    [&it.updated, &it.in_flight, &it.waiting, &it.skipped].map(BTreeSet::len);
                (it.policy, it.state, [a, b, c, d, it.failed.len()])
            })
            .collect();
        let held = store.of_kind(NODE_KIND).filter(|it| it.cfg.get(inherit::HELD_BY).is_some());
        let phases = held.filter_map(|it| Status::phase_of(seen.get(&it.uid)?));
        let count = phases.filter(|it| *it == PhaseName::Converged).count() as u64;
        let converged = self.phases.entry(PhaseName::Converged.as_str()).or_default();
        *converged = converged.saturating_sub(count);
        *self.phases.entry(PhaseName::Waiting.as_str()).or_default() += count;
        self
    }

    fn and_page(mut self, fleet: &Fleet, now: Millis) -> Self {
        for object in fleet.objects_after(self.last).take(PAGE) {
            let dsc = fleet.seen(object.uid);
            let is_node = object.key.kind.as_str() == NODE_KIND;
            let link = dsc.filter(|_| is_node).and_then(|dsc| dsc.value(LINK_PATH)?.as_str());
            let phase =
                Status::phase_of(&fleet.shown_dsc(object)).map_or(NO_PHASE, PhaseName::as_str);
            self.objects += 1;
            if let Some(dsc) = dsc.filter(|_| link != Some(Link::Down.as_str()) && is_node) {
                self.of_modules.extend(of_modules(&object.key.name, dsc));
                self.crashing += crashing(dsc, now);
            }
            self.failing += u64::from(
                dsc.is_some_and(|dsc| is_failing(dsc) || lacks_module(object, dsc, fleet, now)),
            );
            self.attached += u64::from(link == Some(Link::Up.as_str()));
            let power = dsc.and_then(|dsc| dsc.value("/physState")?.as_str());
            // A restart of all members forgets links, but not that an agent has been there.
            let has_agent = dsc.is_some_and(|it| is_node && it.get(INSTALLATION_PATH).is_some());
            let is_down = link.map_or(has_agent, |it| it == Link::Down.as_str());
            self.lost += u64::from(is_down && power != Some("POWER_OFF"));
            *self.phases.entry(phase).or_default() += 1;
            self.last = Some(object.uid);
        }
        self
    }
}

/// A step that takes long to fail keeps its object in flight most of the time.
fn is_failing(dsc: &Dsc) -> bool {
    match Status::phase_of(dsc) {
        Some(PhaseName::BackingOff | PhaseName::Stuck | PhaseName::Quarantined) => true,
        Some(PhaseName::InFlight) => Status::of(dsc).is_some_and(|it| it.attempts > 0),
        Some(PhaseName::Converged | PhaseName::Waiting | PhaseName::Frozen) | None => false,
    }
}

/// Whether a node cannot converge because one of its modules has failed or is stopped.
fn lacks_module(node: &Object, dsc: &Dsc, fleet: &Fleet, now: Millis) -> bool {
    let now = Moment { steady: now, ahead: Ahead::default() };
    let waits_for = || explain::status(node, dsc, fleet.catalog(), now)?.waits_for;
    program::halted(dsc).next().is_some() && waits_for().is_some_and(|it| it.contains("module "))
}

/// The services of a node that keep crashing. One that runs for a while each time is converged.
fn crashing(dsc: &Dsc, now: Millis) -> u64 {
    let restarted = dsc.section("/services/").filter(|(_, seen)| {
        seen.value.as_ref().and_then(Value::as_int) >= Some(CRASHES_MIN) && !seen.is_remembered()
    });
    let services = restarted.filter_map(|(path, _)| path.as_str().strip_suffix("/restarts"));
    let is_crashing = |service: &&str| {
        let value = |key| dsc.value(&format!("{service}/{key}"));
        let since = value("sinceMs").and_then(|it| u64::try_from(it.as_int()?).ok());
        since.is_some_and(|it| now.since_ms(Millis::new(it)) < CRASHED_WITHIN_MS)
            && value("exit").and_then(Value::as_str) != Some("exited with code 0")
    };
    services.filter(is_crashing).count() as u64
}

/// Names and segments of paths have nothing that a label would have to escape.
fn of_modules(node: &Name, dsc: &Dsc) -> impl Iterator<Item = String> {
    let fresh = dsc.iter().filter(|(_, seen)| !seen.is_remembered());
    let lists = fresh.filter_map(|(path, seen)| {
        Some((module_at(path, "metrics")?, seen.value.as_ref()?.as_list()?))
    });
    let lines = lists.flat_map(|(module, lines)| lines.iter().map(move |line| (module, line)));
    lines.filter_map(move |(module, line)| {
        let (name, value) = line.as_str()?.split_once(' ')?;
        let (name, value) = (Name::new(name).ok()?, value.parse::<f64>().ok()?);
        let labels = format!(r#"node="{node}",module="{module}",name="{name}""#);
        Some(format!("kraken_module_metric{{{labels}}} {value}\n"))
    })
}
