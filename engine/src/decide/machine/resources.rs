//! Decides for each independent resource of a node in a machine of its own.
//!
//! A resource is planned only while it differs from its goal, and from its own paths alone. Its
//! attempts run beside those of other resources, in the order that `after` gives. That order
//! holds back changes, but no recovery.

mod dependencies;
mod rechecks;

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    mem,
    sync::Arc,
};

use super::{
    Attempted, Flight, Machine, Phase, Scope, absences::Absences, expressions, jobs,
    rendering::Renderings, tombstones,
};
use crate::{
    model::{
        dsc::Dsc,
        expression,
        id::{AttemptId, Revision},
        inherit,
        mutation::{Instance, Lane},
        object::Object,
        path::Path,
        resource::{self, Order, ResourceType},
        schema::Goal,
        state::State,
        status::{PhaseName, Status},
        time::Millis,
        value::Value,
    },
    plan::{
        catalog::KindCatalog,
        view::{Subject, View},
    },
};

/// How long a resource lets the first attempts of others go ahead; see `ResourceType::yields_to`.
const HEAD_START_MS: u64 = 2_000;
/// The size of a goal from which the leader plans only some of the node's resources.
const GOAL_PATHS_MAX: usize = 32;

/// An attempt that has ended, and one that has begun.
type Succession = (Option<AttemptId>, Option<AttemptId>);

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct Resource {
    of: Arc<ResourceType>,
    cfg: State,
    goal: Vec<(Path, Value)>,
    /// Absent until the resource first differs from its goal.
    machine: Option<Box<Machine>>,
    /// A hash of what the machine last decided from.
    inputs: u64,
    /// Since when it has differed from its goal.
    pending_since: Option<Millis>,
    /// Whether it has converged on its present Cfg before.
    has_converged: bool,
    /// Whether its machine is doing only the urgent part of its work.
    is_recovering: bool,
    /// See [`rechecks`].
    is_stale: bool,
    /// Whether its successors become stale when it converges.
    has_acted: bool,
}

/// The resources of one node.
#[derive(Debug, Default)]
pub(super) struct Resources {
    /// The revision and the catalog from which the fields below were derived.
    basis: (Revision, u64),
    /// The node without its independent resources.
    rest: Option<Arc<Object>>,
    all: BTreeMap<Arc<str>, Resource>,
    dependencies: Order,
    /// For each resource, those that have it in their `after`.
    successors: BTreeMap<String, Vec<String>>,
    absences: Absences,
    /// The resources of `rest` that have dependencies.
    ordered_rest: Vec<String>,
    attempts: BTreeMap<AttemptId, Arc<str>>,
    successions: Vec<Succession>,
    /// By resource type.
    in_flight: BTreeMap<String, BTreeSet<Arc<str>>>,
    /// The resources that have not converged, in the order of [`rank`].
    unsettled: BTreeSet<(u8, Arc<str>)>,
    /// Whether a resource waits for the end of another's attempt.
    has_waiting: bool,
    pub(super) wake: Millis,
    pub(super) renderings: Renderings,
}

/// Which status is shown for the node: the lowest.
fn rank(status: &Status) -> u8 {
    match status.phase {
        PhaseName::InFlight => u8::from(status.attempts == 0),
        PhaseName::Frozen => 2,
        PhaseName::Quarantined => 3,
        PhaseName::Stuck => 4,
        PhaseName::BackingOff => 5,
        PhaseName::Waiting => 6 + u8::from(status.reason.is_none()),
        PhaseName::Converged => 8,
    }
}

fn is_reached((path, value): (&Path, &Value), dsc: &Dsc) -> bool {
    dsc.get(path.as_str()).is_some_and(|it| !it.is_remembered() && it.value.as_ref() == Some(value))
}

fn reports(dsc: &Dsc, prefix: &str, key: &str) -> bool {
    dsc.value(&[prefix, key].concat()) == Some(&true.into())
}

impl Resource {
    fn has_failed(&self) -> bool {
        self.status().is_some_and(Status::has_failed)
    }

    /// Whether it is a process that ran as declared and has ended.
    fn has_ended(&self, prefix: &str, dsc: &Dsc) -> bool {
        let state = dsc.value(&format!("{prefix}state")).and_then(Value::as_str);
        self.of.process
            && self.has_converged
            && state.is_some_and(|it| it != self.of.states[0] && it != "OUTDATED")
    }

    /// The Cfg from which its machine decides.
    fn task(&self, prefix: &str) -> State {
        if !self.is_recovering {
            return self.cfg.clone();
        }
        let mut cfg = State::new();
        cfg.put(&[prefix, resource::URGENT].concat(), Some(false.into()));
        cfg
    }

    fn attempt(&self) -> Option<&AttemptId> {
        Some(&self.machine.as_ref()?.flight()?.attempt)
    }

    /// After a change of Cfg, repeating the last step does not count as a failure of that step.
    fn outdate_attempt(&mut self) {
        let Some(machine) = &mut self.machine else { return };
        machine.counts.forget_successes(Millis::NEVER);
        if let Phase::InFlight(flight) = &mut machine.phase {
            flight.is_outdated = true;
        }
    }

    fn status(&self) -> Option<&Status> {
        self.machine.as_ref()?.published.as_ref().filter(|it| it.phase != PhaseName::Converged)
    }

    fn is_converged(&self, dsc: &Dsc) -> bool {
        self.attempt().is_none() && (!self.is_stale || self.goal.is_empty()) && self.is_reached(dsc)
    }

    fn is_reached(&self, dsc: &Dsc) -> bool {
        self.goal.iter().all(|(path, value)| is_reached((path, value), dsc))
    }
}

impl Resources {
    fn is_current(&self, subject: Subject<'_>) -> bool {
        // Resources change without a new revision when the node returns to its previous Cfg, and
        // when expressions get other results. So does a pause.
        let is_same = |rest: &Arc<Object>| {
            [inherit::CONFIRM, expression::EVALUATION]
                .iter()
                .all(|it| rest.cfg.get(it) == subject.object.cfg.get(it))
                && rest.frozen == subject.object.frozen
        };
        self.basis == (subject.object.revision, subject.catalog.digest())
            && self.rest.as_ref().is_some_and(is_same)
    }

    /// Divides a new Cfg among the resources.
    fn divide(&mut self, subject: Subject<'_>, kind: &KindCatalog) {
        let (node, mut before) = (subject.object, mem::take(&mut self.all));
        let keeps_goals = self.basis.1 == subject.catalog.digest() && !node.deleting;
        for prefix in resource::prefixes(&node.cfg) {
            let Some(of) = kind.independent(&node.cfg, prefix) else { continue };
            let new = || Resource {
                of: of.clone(),
                cfg: State::new(),
                goal: Vec::new(),
                machine: None,
                inputs: 0,
                pending_since: None,
                has_converged: false,
                is_recovering: false,
                is_stale: false,
                has_acted: false,
            };
            let (key, mut resource) =
                before.remove_entry(prefix).unwrap_or_else(|| (prefix.into(), new()));
            let cfg = node.cfg.section(prefix);
            if cfg != resource.cfg || !keeps_goals {
                resource.goal = kind.schema.goal(&cfg, node.deleting).into_iter().collect();
                resource.has_converged &= cfg == resource.cfg;
                // This is news even if the revision is the same.
                resource.inputs = 0;
                if cfg != resource.cfg {
                    resource.outdate_attempt();
                }
                (resource.of, resource.cfg, resource.pending_since) = (of.clone(), cfg, None);
            }
            self.all.insert(key, resource);
        }
        // A removed resource stays until its machine has come to rest.
        for (key, mut resource) in before.into_iter().filter(|(_, it)| it.status().is_some()) {
            resource.outdate_attempt();
            self.all.insert(key, Resource { cfg: State::new(), goal: Vec::new(), ..resource });
        }
        self.dependencies = if node.deleting {
            BTreeMap::new()
        } else {
            resource::order(&kind.schema, &node.cfg, |it| {
                reports(subject.dsc, it, resource::ADOPTED)
            })
        };
        self.successors = resource::successors(&self.dependencies);
        self.ordered_rest = self
            .dependencies
            .keys()
            .map(String::as_str)
            .chain(node.cfg.texts(expression::WITHHELD))
            .filter(|it| kind.independent(&node.cfg, it).is_none())
            .map(str::to_owned)
            .collect();
        let rest =
            resource::without(&node.cfg, |prefix| kind.independent(&node.cfg, prefix).is_some());
        self.rest = Some(Arc::new(node.with_cfg(rest)));
        self.absences = Absences::of(node);
        self.basis = (node.revision, subject.catalog.digest());
    }

    /// A resource in its first attempt that another lets go ahead, and until when.
    fn head_start(
        &self,
        prefix: &str,
        resource: &Resource,
        now: Millis,
    ) -> Option<(String, Millis)> {
        let until = resource.pending_since.unwrap_or(now).after_ms(HEAD_START_MS);
        let types = resource.of.yields_to.iter().filter(|_| now < until);
        let mut flying = types.filter_map(|top| self.in_flight.get(top)).flatten();
        let is_first = |other: &str| self.all[other].status().is_some_and(|it| it.attempts == 0);
        let other = flying.find(|other| &other[..] < prefix && is_first(other))?;
        Some((other.trim_matches('/').to_owned(), until))
    }

    /// Decides for each resource that differs from its goal. Those with the fewest attempts go
    /// first, so that failing ones do not keep the others of their type waiting.
    pub(super) fn look(&mut self, subject: Subject<'_>, scope: &mut Scope<'_>) {
        self.step_pending(subject, scope);
        // One that has found all slots taken, or has just become stale, has no status yet. The node
        // must not count as converged meanwhile.
        if self.has_waiting && self.unsettled.is_empty() {
            self.step_pending(subject, scope);
        }
    }

    fn step_pending(&mut self, subject: Subject<'_>, scope: &mut Scope<'_>) {
        (self.wake, self.has_waiting) = (Millis::NEVER, false);
        let pending = self.all.iter_mut().filter_map(|(prefix, it)| {
            let is_pending = it.status().is_some() || !it.is_converged(subject.dsc);
            if is_pending && tombstones::is_orphan(&it.of, &it.cfg, prefix, subject) {
                (it.cfg, it.goal, it.inputs) = (State::new(), Vec::new(), 0);
            }
            it.has_converged |= !is_pending && !it.goal.is_empty();
            is_pending.then(|| (it.status().map_or(0, |it| it.attempts), prefix.clone()))
        });
        let mut pending: Vec<_> = pending.collect();
        pending.sort_by_key(|it| it.0);
        for (_, prefix) in pending {
            self.step(&prefix, None, subject, scope);
        }
    }

    fn step(
        &mut self,
        prefix: &Arc<str>,
        answer: Option<Attempted>,
        subject: Subject<'_>,
        scope: &mut Scope<'_>,
    ) {
        let resource = &self.all[prefix];
        let flying = self.in_flight.get(&resource.of.name).map_or(0, BTreeSet::len);
        if resource.attempt().is_none() && flying >= resource.of.parallel {
            self.has_waiting = true;
            return;
        }
        let dependency =
            jobs::cleanup_hold(prefix, subject).or_else(|| self.unmet_dependency(prefix, subject));
        let dependency = dependency.map(|it| (it, Millis::NEVER));
        let recovers = dependency.is_some() && self.may_recover(prefix, resource, subject);
        let wait = dependency.or_else(|| self.head_start(prefix, resource, scope.now));
        let is_recovering = if resource.attempt().is_some() {
            resource.is_recovering
        } else {
            recovers && resource.of.recover
        };
        self.has_waiting |= wait.is_some() || is_recovering;
        let (blocker, until) = wait.filter(|_| !recovers).unzip();
        let mut hasher = DefaultHasher::new();
        (self.basis, &blocker, is_recovering, subject.object.frozen.is_some()).hash(&mut hasher);
        for (_, seen) in subject.dsc.section(prefix) {
            (&seen.value, seen.stamp.ms, seen.stamp.counter, seen.is_remembered())
                .hash(&mut hasher);
        }
        let Some(resource) = self.all.get_mut(prefix) else { return };
        let before = (resource.attempt().cloned(), resource.status().map(rank));
        let has_news = mem::replace(&mut resource.inputs, hasher.finish()) != hasher.finish();
        resource.is_recovering = is_recovering;
        let mut machine =
            resource.machine.take().unwrap_or_else(|| Box::new(Machine::new(subject.object.uid)));
        // A late answer may have come with the report, and used up the news without reading it.
        let awaits_report = machine.flight().is_some_and(Flight::has_ended);
        if has_news || answer.is_some() || awaits_report || machine.wake_at() <= scope.now {
            if resource.has_converged && before.0.is_none() {
                self.renderings.note(prefix, subject.dsc, scope.now);
            }
            machine.counts.forget_successes(self.renderings.at);
            machine.blocked = blocker.map(|it| (prefix.to_string(), it)).into_iter().collect();
            let object = &subject.object.with_cfg(resource.task(prefix));
            let hidden = resource.without_stale(prefix, subject.dsc);
            let own = Subject { object, dsc: hidden.as_ref().unwrap_or(subject.dsc), ..subject };
            match answer {
                Some(what) => machine.answered(what, own, scope),
                None => machine.advance(own, scope),
            }
            // No step can observe it.
            resource.is_stale &= !matches!(machine.phase, Phase::Stuck { .. });
            machine.published = Some(machine.status());
        }
        self.wake = self.wake.min(machine.wake_at()).min(until.unwrap_or(Millis::NEVER));
        resource.machine = Some(machine);
        resource.has_converged |= resource.is_converged(subject.dsc);
        let has_recovered = is_recovering && before.0.is_some() && resource.status().is_none();
        resource.pending_since =
            resource.status().map(|_| resource.pending_since.unwrap_or(scope.now));
        self.outdate_successors(prefix, subject.dsc);
        self.reindex(prefix, before, scope.now);
        if has_recovered {
            // The rest of its work is still to do, so it must not count as converged.
            self.step(prefix, None, subject, scope);
        }
    }

    /// Updates the indexes, given the attempt and the rank that a resource had.
    fn reindex(
        &mut self,
        prefix: &Arc<str>,
        (ended, old_rank): (Option<AttemptId>, Option<u8>),
        now: Millis,
    ) {
        let resource = &self.all[prefix];
        let (begun, new_rank) = (resource.attempt().cloned(), resource.status().map(rank));
        if old_rank != new_rank {
            old_rank.map(|rank| self.unsettled.remove(&(rank, prefix.clone())));
            self.unsettled.extend(new_rank.map(|rank| (rank, prefix.clone())));
        }
        if ended == begun {
            return;
        }
        if let Some(attempt) = &ended {
            self.attempts.remove(attempt);
            self.renderings.note_end(attempt);
        }
        let flying = self.in_flight.entry(resource.of.name.clone()).or_default();
        if let Some(attempt) = &begun {
            self.attempts.insert(attempt.clone(), prefix.clone());
            flying.insert(prefix.clone());
            self.renderings.note_step(prefix);
        } else {
            flying.remove(prefix);
            if self.has_waiting || !self.ordered_rest.is_empty() {
                self.wake = now;
            }
        }
        self.successions.push((ended, begun));
    }

    /// The status of the node, given that of its other paths.
    pub(super) fn summarize(&self, rest: Status) -> Status {
        let first = self.unsettled.first().filter(|(first, _)| *first < rank(&rest));
        let of_resource = first.and_then(|(_, prefix)| self.all[prefix].status());
        let status = match of_resource {
            Some(status) => Status { revision: rest.revision, since: rest.since, ..status.clone() },
            None => rest,
        };
        match &self.rest {
            Some(node) => expressions::qualify(status, &node.cfg, of_resource.is_some()),
            None => status,
        }
    }
}

impl Machine {
    /// The actual state of a node without its stale [`Absences`], if it has any.
    pub(super) fn without_stale_absences(&self, subject: Subject<'_>) -> Option<Dsc> {
        match self.resources.as_ref()? {
            it if it.is_current(subject) => it.absences.hide_stale(subject.dsc),
            _ => Absences::of(subject.object).hide_stale(subject.dsc),
        }
    }

    /// Has this machine act on the paths that belong to no independent resource.
    pub(super) fn with_resources(
        &mut self,
        subject: Subject<'_>,
        scope: &mut Scope<'_>,
        act: impl FnOnce(&mut Self, Subject<'_>, &mut Scope<'_>),
    ) {
        let is_own_node = scope.lane == Lane::Itself && subject.object.key.is_node();
        let kind = is_own_node.then(|| subject.catalog.kind(&subject.object.key.kind)).flatten();
        // An attempt from before resources were declared must end first: it may be for a resource.
        let is_divided = |kind: &&KindCatalog| {
            self.resources.is_some() || !kind.schema.site.is_empty() && self.flight().is_none()
        };
        let Some(kind) = kind.filter(is_divided) else { return act(self, subject, scope) };
        let resources = self.resources.get_or_insert_default();
        if !resources.is_current(subject) {
            resources.divide(subject, kind);
        }
        let blocked = |it: &String| Some((it.clone(), resources.unmet_dependency(it, subject)?));
        self.blocked = resources.ordered_rest.iter().filter_map(blocked).collect();
        let rest = resources.rest.clone();
        act(self, Subject { object: rest.as_deref().unwrap_or(subject.object), ..subject }, scope);
    }

    /// Passes news of an attempt to its resource. Returns whether one has that attempt.
    pub(super) fn resource_attempted(
        &mut self,
        attempt: &AttemptId,
        what: Attempted,
        subject: Subject<'_>,
        scope: &mut Scope<'_>,
    ) -> bool {
        if self.resources.as_ref().is_some_and(|it| !it.is_current(subject)) {
            self.look(subject, scope);
        }
        let Some(resources) = &mut self.resources else { return false };
        let Some(prefix) = resources.attempts.get(attempt).cloned() else { return false };
        if what == Attempted::FoundDone {
            resources.renderings.note_no_op(attempt);
        }
        resources.note_answer(&prefix, &what);
        resources.step(&prefix, Some(what), subject, scope);
        // The report that ended the last attempt may have outdated another resource.
        if resources.attempts.is_empty() {
            self.look(subject, scope);
        }
        true
    }

    /// The resource for which a step has to wait.
    pub(super) fn blocker(&self, instance: &Instance) -> Option<String> {
        if self.blocked.is_empty() {
            return None;
        }
        instance
            .changes()
            .find_map(|(path, _)| self.blocked.get(resource::split(path.as_str())?.0).cloned())
    }

    /// All attempts in flight.
    pub(crate) fn attempts(&self) -> impl Iterator<Item = &AttemptId> {
        let of_resources = self.resources.iter().flat_map(|it| it.attempts.keys());
        self.flight().map(|flight| &flight.attempt).into_iter().chain(of_resources)
    }

    /// The attempts of resources that have ended and begun since the last call.
    pub(crate) fn take_resource_attempts(&mut self) -> Vec<Succession> {
        self.resources.as_mut().map_or_default(|it| mem::take(&mut it.successions))
    }
}

/// Leaves one unconverged independent resource in a large goal. The leader takes no step for
/// them, and only needs to know whether the node is done.
pub(super) fn shorten(goal: &mut Goal, cfg: &State, view: View<'_>) {
    if goal.len() <= GOAL_PATHS_MAX {
        return;
    }
    let is_independent = |path: &Path| view.kind().independent(cfg, path.as_str()).is_some();
    let first =
        goal.iter().find(|(path, value)| is_independent(path) && view.seen(path) != Some(value));
    let kept = first.and_then(|(path, _)| resource::split(path.as_str())).map(|it| it.0.to_owned());
    goal.retain(|path, _| {
        !is_independent(path) || kept.as_ref().is_some_and(|it| path.as_str().starts_with(it))
    });
}
