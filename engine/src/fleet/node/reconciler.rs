//! What a node decides, and where that is carried out: its own lane for the objects that it hosts
//! and, while it leads, the quorum's lane for the fleet.
//!
//! Each step reads the fleet as it is and returns [`Action`]s. The driver knows which objects have
//! changed, and has the queues, the timers and the way to the quorum.

mod leader;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use self::leader::Leader;
use super::Values;
use crate::{
    decide::{decider::Decider, machine::Effect},
    fleet::{
        Fleet,
        order::{Answer, Holds, Order, left::Ended, router::Input},
        route::Standing,
    },
    model::{
        attempt::{Attempted, Dispatch},
        command::{Command, Intent, Outcome},
        dsc::Dsc,
        event::Happening,
        id::{AttemptId, Name, Term, Uid},
        members::Member,
        mutation::Lane,
        object::Object,
        path::Path,
        predicate::On,
        status::{PhaseName, Status},
        time::{Millis, Moment},
        value::Value,
        workload::METRIC,
    },
    plan::{
        singleton::Lease,
        view::{Related, Subject},
    },
    store::policy::Rules,
};

/// How often a leader is to [sweep](Reconciler::sweep), in milliseconds.
pub const SWEEP_MS: u64 = 1_000;

/// What a step goes by.
pub struct Situation<'a, S> {
    /// What the node knows.
    pub fleet: &'a Fleet,
    /// Who could carry something out.
    pub standing: S,
    /// Now.
    pub now: Moment,
    /// The reading of the node's hybrid clock.
    pub hybrid_ms: u64,
}

/// What is to be done.
#[derive(Debug, PartialEq)]
pub enum Action {
    /// An attempt of a lane was decided, and goes this way.
    Dispatch(Lane, Dispatch, Way),
    /// Have this node's host give an attempt up.
    Cancel(AttemptId),
    /// Have this node's modules look at an object.
    Look(Uid),
    /// Hand this to the router of orders; it may be lost.
    Route(Input),
    /// Say where an object stands in a lane.
    Publish(Lane, Uid, Box<Status>),
    /// Say what is presumed of an object.
    Presume(Uid, Values),
    /// Put something on the record.
    Happened(Lane, Happening),
    /// Propose a command; nobody waits for its outcome.
    Propose(Box<Command>),
    /// Propose these intents of a term, and report each as [`opened`] says.
    OpenIntents(Term, Vec<Intent>),
    /// Report this to [`Reconciler::attempted`] once all else is done.
    Report(AttemptId, Attempted),
    /// Look at an object again.
    Revisit(Uid),
}

/// Where an attempt goes.
#[derive(Debug, PartialEq)]
pub enum Way {
    /// To the modules of this node.
    Here,
    /// As an order to another node, by way of this one.
    Order(Box<Order>, Name),
    /// Nobody can be reached who could carry it out.
    Nowhere,
}

/// News of orders.
#[derive(Debug)]
pub enum OrderUpdate {
    /// What became of an attempt.
    Answer(Answer),
    /// What a node has in hand.
    Holds(Holds),
    /// An attempt of this node's own lane moves on.
    Progress(AttemptId, String),
}

/// The deciders of a node.
pub struct Reconciler {
    node: Name,
    own: Decider,
    leader: Option<Leader>,
    is_released: bool,
}

impl Reconciler {
    /// One that starts now, and does not lead.
    pub fn new(node: Name, now: Millis) -> Self {
        let own = Decider::new(Lane::Itself, node.clone(), now);
        Self { node, own, leader: None, is_released: false }
    }

    /// The deciders of the lanes that are decided here.
    pub fn deciders(&self) -> impl Iterator<Item = &Decider> {
        [&self.own].into_iter().chain(self.leader.as_ref().map(|leader| &leader.decider))
    }

    /// The term in which this member leads.
    pub fn term(&self) -> Option<Term> {
        self.leader.as_ref().map(|leader| leader.term)
    }

    /// Whether the node's object was removed.
    pub fn is_released(&self) -> bool {
        self.is_released
    }

    /// The object of an attempt that is in flight.
    pub fn object_of(&self, attempt: &AttemptId) -> Option<Uid> {
        self.deciders().find_map(|decider| decider.object_of(attempt))
    }

    /// When [`Self::due`] has something next.
    pub fn wake_at(&self) -> Millis {
        self.deciders().map(Decider::wake_at).min().unwrap_or(Millis::NEVER)
    }

    /// The node's object was removed: nothing is decided for it any more, and what runs is left.
    pub fn release(&mut self, now: Millis) {
        self.is_released = true;
        self.own = Decider::new(Lane::Itself, self.node.clone(), now);
    }

    /// The node has an object of its own, also after an earlier one was removed.
    pub fn resume(&mut self) {
        self.is_released = false;
    }

    /// Objects may have changed, or their timers have fired.
    pub fn look(
        &mut self,
        uids: impl IntoIterator<Item = Uid>,
        at: &Situation<'_, impl Standing>,
    ) -> Vec<Action> {
        let (mut step, now) = (self.begin(at), at.now.steady);
        for uid in uids {
            let object = at.fleet.object(uid);
            if let Some(leader) = &mut self.leader {
                leader.see_to(uid, at, &mut step.actions);
            }
            let own = at.fleet.acted_on(uid);
            match own.filter(|object| !self.is_released && object.is_hosted_by(&self.node)) {
                Some(object) => {
                    self.decide((Lane::Itself, object), at, &mut step, |own, subject| {
                        own.look(subject, now)
                    });
                }
                None => step.take(Lane::Itself, self.own.forget(uid)),
            }
            match (object, &mut self.leader) {
                (Some(object), Some(_)) if concerns_quorum(at.fleet, object) => {
                    self.decide((Lane::Quorum, object), at, &mut step, |led, subject| {
                        led.look(subject, now)
                    });
                }
                (None, Some(leader)) => step.take(Lane::Quorum, leader.decider.forget(uid)),
                (Some(_), Some(_)) | (_, None) => {}
            }
        }
        self.end(step, at)
    }

    /// Something happened to attempts. Those that are nobody's any more are not listened to, but an
    /// intent that was opened for one is closed.
    pub fn attempted(
        &mut self,
        reports: Vec<(AttemptId, Attempted)>,
        at: &Situation<'_, impl Standing>,
    ) -> Vec<Action> {
        let mut step = self.begin(at);
        for (attempt, what) in reports {
            self.take_report(attempt, what, at, &mut step);
        }
        self.end(step, at)
    }

    /// News of orders has come.
    pub fn update(
        &mut self,
        updates: Vec<OrderUpdate>,
        at: &Situation<'_, impl Standing>,
    ) -> Vec<Action> {
        let mut step = self.begin(at);
        for update in updates {
            let report = match (update, &mut self.leader) {
                (OrderUpdate::Progress(attempt, text), _) => {
                    Some((attempt, Attempted::Progressed(text)))
                }
                (OrderUpdate::Answer(answer), Some(leader)) => {
                    if let Some(ended) = leader.left.heard(&answer) {
                        step.settle(leader, ended, at.now.steady);
                    }
                    leader.sent.heard(answer)
                }
                (OrderUpdate::Holds(holds), Some(leader)) => {
                    let missing = leader.sent.missing(&holds).into_iter();
                    let ask = |attempt| leader.ask(holds.node.clone(), attempt, &at.standing);
                    step.actions.extend(missing.filter_map(ask));
                    None
                }
                (OrderUpdate::Answer(_) | OrderUpdate::Holds(_), None) => None,
            };
            if let Some((attempt, what)) = report {
                self.take_report(attempt, what, at, &mut step);
            }
        }
        self.end(step, at)
    }

    /// The objects whose timers have fired, and what follows of the time alone.
    pub fn due(&mut self, at: &Situation<'_, impl Standing>) -> (Vec<Uid>, Vec<Action>) {
        let step = self.begin(at);
        let mut due = self.own.due(at.now.steady);
        due.extend(self.leader.iter_mut().flat_map(|leader| leader.decider.due(at.now.steady)));
        (due, self.end(step, at))
    }

    /// This member leads in a term, or no longer. What it had in flight is given up.
    pub fn lead(&mut self, term: Option<Term>, at: &Situation<'_, impl Standing>) -> Vec<Action> {
        if term == self.term() {
            return Vec::new();
        }
        let next = term.map(|term| Leader::new(self.node.clone(), term, at.now.steady));
        let mut actions = Vec::new();
        if let Some(former) = std::mem::replace(&mut self.leader, next) {
            let flights = former.decider.attempts().cloned();
            actions.extend(flights.map(|attempt| former.cancel(attempt, &at.standing)));
        }
        actions.extend(at.fleet.objects().map(|object| Action::Revisit(object.uid)));
        actions
    }

    /// Whether a leader has yet to take these policies.
    pub fn lacks(&self, rules: &Arc<Rules>) -> bool {
        self.leader.as_ref().is_some_and(|leader| !Arc::ptr_eq(leader.decider.rules(), rules))
    }

    /// These are the policies, and what is counted under them.
    pub fn govern(&mut self, rules: Arc<Rules>, at: &Situation<'_, impl Standing>) -> Vec<Action> {
        let step = self.begin(at);
        if let Some(leader) = &mut self.leader {
            leader.decider.govern(rules, leader.term);
        }
        self.end(step, at)
    }

    /// A leader closes the open intents whose time is over, asks for those of earlier leaders, and
    /// looks again at objects for which a proposal may have been lost, and at held members.
    pub fn sweep(
        &mut self,
        open: Vec<Intent>,
        members: &[Member],
        at: &Situation<'_, impl Standing>,
    ) -> Vec<Action> {
        let (mut step, now) = (self.begin(at), at.now.steady);
        let Some(leader) = &mut self.leader else { return Vec::new() };
        step.actions.extend(leader.sweep(now).into_iter().map(Action::Revisit));
        step.actions
            .extend(leader.guard_quorum(members, &open, at).into_iter().map(Action::Revisit));
        let mut left = Vec::new();
        for intent in open {
            if intent.is_over(at.now.ahead.day(now)) {
                step.settle(leader, Ended { uid: intent.uid, attempt: intent.attempt }, now);
            } else if leader.decider.object_of(&intent.attempt).is_none() {
                left.push(intent);
            }
        }
        for (to, attempt) in leader.left.ask(&left, now) {
            step.actions.extend(leader.ask(to, attempt, &at.standing));
        }
        self.end(step, at)
    }

    /// Shows an object as a lane's decider sees it.
    pub fn with_subject<R>(
        &self,
        (lane, object): (Lane, &Object),
        (fleet, now): (&Fleet, Millis),
        show: impl FnOnce(Subject<'_>) -> R,
    ) -> R {
        with_subject(self.since(lane), object, (fleet, now), show)
    }

    /// Since when this member leads, for the quorum's lane.
    fn since(&self, lane: Lane) -> Option<Millis> {
        self.leader.as_ref().filter(|_| lane == Lane::Quorum).map(|leader| leader.since)
    }

    fn take_report<S>(
        &mut self,
        attempt: AttemptId,
        what: Attempted,
        at: &Situation<'_, S>,
        step: &mut Step,
    ) {
        let flight = self.deciders().find_map(|it| Some((it.lane(), it.object_of(&attempt)?)));
        let Some((lane, uid)) = flight else {
            return step.closed.extend((what == Attempted::IntentOpened).then_some(attempt));
        };
        let object =
            if lane == Lane::Itself { at.fleet.acted_on(uid) } else { at.fleet.object(uid) };
        if let Some(object) = object {
            self.decide((lane, object), at, step, |decider, subject| {
                decider.attempted(&attempt, what, subject, at.now.steady)
            });
        }
    }

    fn decide<S>(
        &mut self,
        (lane, object): (Lane, &Object),
        at: &Situation<'_, S>,
        step: &mut Step,
        decide: impl FnOnce(&mut Decider, Subject<'_>) -> Vec<Effect>,
    ) {
        let since = self.since(lane);
        let decider = match &mut self.leader {
            Some(leader) if lane == Lane::Quorum => &mut leader.decider,
            Some(_) | None => &mut self.own,
        };
        let known = (at.fleet, at.now.steady);
        step.take(lane, with_subject(since, object, known, |subject| decide(decider, subject)));
    }

    fn begin<S>(&mut self, at: &Situation<'_, S>) -> Step {
        self.own.set_ahead(at.now.ahead);
        if let Some(leader) = &mut self.leader {
            leader.decider.set_ahead(at.now.ahead);
        }
        Step::default()
    }

    /// Finds the way of all that was decided. Intents go together, in one proposal.
    fn end(&mut self, mut step: Step, at: &Situation<'_, impl Standing>) -> Vec<Action> {
        if let Some(leader) = &mut self.leader {
            step.take(Lane::Quorum, leader.decider.steer());
        }
        let (Step { effects, mut actions, mut closed }, mut opened) = (step, Vec::new());
        for (lane, effect) in effects {
            match (effect, &mut self.leader) {
                (Effect::Dispatch(dispatch), Some(leader)) if lane == Lane::Quorum => {
                    leader.dispatch(dispatch, at, &mut actions);
                }
                (Effect::Dispatch(it), _) => actions.push(Action::Dispatch(lane, it, Way::Here)),
                (Effect::Cancel(it), Some(leader)) => actions.push(leader.cancel(it, &at.standing)),
                (Effect::Cancel(attempt), None) => actions.push(Action::Cancel(attempt)),
                (Effect::OpenIntent(intent), Some(leader)) => {
                    opened.extend(leader.assign(intent, at, &mut actions));
                }
                (Effect::OpenIntent(_), None) => {}
                (Effect::CloseIntent(attempt), _) => closed.push(attempt),
                (Effect::Publish(uid, status), _) => {
                    // A decider's own words do not wake it, but a removal waits for this one.
                    let is_deleted = at.fleet.object(uid).is_some_and(|object| object.deleting);
                    let is_absent = is_deleted && status.phase == PhaseName::Converged;
                    actions.push(Action::Publish(lane, uid, status));
                    actions.extend(is_absent.then_some(Action::Revisit(uid)));
                }
                (Effect::Presume(uid, values), _) => actions.push(Action::Presume(uid, values)),
                (Effect::Happened(what), _) => actions.push(Action::Happened(lane, what)),
                (Effect::Look(uid), leader) => {
                    actions.push(Action::Look(uid));
                    actions.extend(leader.iter().flat_map(|_| leader::looks(uid, at)));
                }
                (Effect::Propose(command), _) => actions.push(Action::Propose(command)),
            }
        }
        if !closed.is_empty() {
            actions.push(Action::Propose(Box::new(Command::CloseIntents { attempts: closed })));
        }
        let term = self.term().filter(|_| !opened.is_empty());
        actions.extend(term.map(|term| Action::OpenIntents(term, opened)));
        actions
    }
}

/// What comes together in one step.
#[derive(Default)]
struct Step {
    effects: Vec<(Lane, Effect)>,
    actions: Vec<Action>,
    /// Attempts whose intents are to be closed.
    closed: Vec<AttemptId>,
}

impl Step {
    fn take(&mut self, lane: Lane, effects: Vec<Effect>) {
        self.effects.extend(effects.into_iter().map(|effect| (lane, effect)));
    }

    /// An attempt of an earlier leader has ended: what is decided from now on rests on what is
    /// seen after that.
    fn settle(&mut self, leader: &mut Leader, ended: Ended, now: Millis) {
        leader.decider.settle(ended.uid, now);
        self.closed.push(ended.attempt);
    }
}

/// What the outcome of [`Action::OpenIntents`] means for one of them.
pub fn opened(outcome: &Outcome, attempt: &AttemptId) -> Attempted {
    match outcome {
        Outcome::Applied { refused_intents, .. } => {
            let refused = refused_intents.iter().find(|(of, _)| of == attempt);
            refused
                .map_or(Attempted::IntentOpened, |(_, why)| Attempted::IntentRefused(why.clone()))
        }
        Outcome::Refused(refusal) => Attempted::IntentRefused(refusal.to_string()),
    }
}

/// Whether the quorum's lane has, or had, something to decide for an object.
pub fn concerns_quorum(fleet: &Fleet, object: &Object) -> bool {
    let Some(kind) = fleet.catalog().kind(&object.key.kind) else { return false };
    let concerns = object.cfg.has_path(
        |head| kind.schema.has_rule_below(head, |rule| rule.concerns_quorum),
        |path| kind.schema.rule_at(path).is_some_and(|rule| rule.concerns_quorum),
    );
    let is_of_steward = kind.schema.is_workload() && object.key.kind.as_str() != METRIC;
    let had = || fleet.seen(object.uid).and_then(|dsc| dsc.value("/engine/quorum/phase")).is_some();
    concerns || !is_of_steward && had()
}

/// Shows an object as a leader sees it that leads since a moment, or else as its host does.
fn with_subject<R>(
    leads_since: Option<Millis>,
    object: &Object,
    (fleet, now): (&Fleet, Millis),
    show: impl FnOnce(Subject<'_>) -> R,
) -> R {
    show(Subject {
        object,
        dsc: &fleet.dsc(object.uid),
        catalog: fleet.catalog(),
        related: &Known { fleet, now },
        not_before: leads_since.unwrap_or(Millis::ZERO),
        lease: leads_since.map_or_else(|| fleet.lease_of(object, now), |_| Lease::Unbound),
    })
}

/// What is known of other objects, or was told of them and still holds.
struct Known<'a> {
    fleet: &'a Fleet,
    now: Millis,
}

impl Related for Known<'_> {
    fn value(&self, object: &Object, on: &On, path: &Path) -> Option<Value> {
        self.fleet.related_value(object, on, path, self.now)
    }

    fn node(&self, name: &Name) -> Option<(Arc<Object>, Arc<Dsc>)> {
        self.fleet.node(name).map(|node| (node.clone(), self.fleet.dsc(node.uid)))
    }

    fn owner(&self, object: &Object) -> Option<&Object> {
        self.fleet.related(object, &On::Owner).map(Arc::as_ref)
    }
}
