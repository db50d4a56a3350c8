//! The decider of a lane: all its machines, with their timers and attempts. One runs on every node
//! for its own objects, one on the leader for everybody's.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    decide::{
        machine::{AttemptIds, Effect, Machine, Scope},
        quorum_guard::QuorumGuard,
    },
    model::{
        attempt::Attempted,
        event::{EventKind, Happening},
        id::{AttemptId, Name, Term, Uid},
        mutation::Lane,
        status::{PhaseName, Status},
        time::{Ahead, Millis},
    },
    plan::{
        planner::Planner,
        view::{Presumed, Subject},
    },
    store::policy::{Gate, Rules, Standing},
};

/// The machines of one lane.
pub struct Decider {
    lane: Lane,
    planner: Planner,
    ids: AttemptIds,
    /// In boxes: a tree of what is this large would be half empty.
    machines: BTreeMap<Uid, Box<Machine>>,
    attempts: BTreeMap<AttemptId, Uid>,
    /// Of each machine that wakes, when it does, unless that has come.
    timers: BTreeSet<(Millis, Uid)>,
    /// Those that wake before their machines ask for it, as their leases are over.
    leases: BTreeMap<Uid, Millis>,
    gate: Gate,
    quorum: QuorumGuard,
    /// To be looked at at once.
    anew: BTreeSet<Uid>,
}

impl Decider {
    /// A decider that starts now on `node`.
    pub fn new(lane: Lane, node: Name, now: Millis) -> Self {
        Self {
            lane,
            planner: Planner::new(),
            ids: AttemptIds::new(node, lane, now),
            machines: BTreeMap::new(),
            attempts: BTreeMap::new(),
            timers: BTreeSet::new(),
            leases: BTreeMap::new(),
            gate: Gate::default(),
            quorum: QuorumGuard::new(now),
            anew: BTreeSet::new(),
        }
    }

    /// The lane that it decides.
    pub fn lane(&self) -> Lane {
        self.lane
    }

    /// How many objects it decides for.
    pub fn objects(&self) -> usize {
        self.machines.len()
    }

    /// Whether it decides for an object.
    pub fn decides(&self, uid: Uid) -> bool {
        self.machines.contains_key(&uid)
    }

    /// The attempts in flight, or waiting for their intents.
    pub fn attempts(&self) -> impl Iterator<Item = &AttemptId> {
        self.attempts.keys()
    }

    /// The object of an attempt that is in flight.
    pub fn object_of(&self, attempt: &AttemptId) -> Option<Uid> {
        self.attempts.get(attempt).copied()
    }

    /// What is presumed of an object.
    pub fn presumed(&self, uid: Uid) -> Option<&Presumed> {
        self.machines.get(&uid).map(|machine| machine.presumed())
    }

    /// When the next timer fires.
    pub fn wake_at(&self) -> Millis {
        if !self.anew.is_empty() {
            return Millis::ZERO;
        }
        let timer = self.timers.first().map_or(Millis::NEVER, |(at, _)| *at);
        timer.min(self.gate.wake_at())
    }

    /// The guard of the members that the quorum needs.
    pub fn quorum_guard(&mut self) -> &mut QuorumGuard {
        &mut self.quorum
    }

    /// The policies that this decider goes by, and what they count.
    pub fn rules(&self) -> &Arc<Rules> {
        self.gate.rules()
    }

    /// How far the time of day is ahead of the time that it is told. Where the clock was set,
    /// everything is looked at, and told with the right times.
    pub fn set_ahead(&mut self, ahead: Ahead) {
        if self.gate.set_ahead(ahead) {
            self.anew.extend(self.machines.keys().copied());
        }
    }

    /// Takes the policies as the store has them now, and what is counted under them; `term` is
    /// that in which this decider leads. Cheap where they are those that it has.
    pub fn govern(&mut self, rules: Arc<Rules>, term: Term) {
        if Arc::ptr_eq(&rules, self.gate.rules()) {
            return;
        }
        if self.gate.govern(rules, term) {
            self.anew.extend(self.machines.keys().copied());
        }
    }

    /// What is to be decided about policies themselves: how far their rollouts are, and what is
    /// frozen because too much has failed.
    pub fn steer(&mut self) -> Vec<Effect> {
        let mut effects = Vec::new();
        for decision in self.gate.decisions() {
            effects.push(Effect::Propose(Box::new(decision.command)));
            if decision.text.is_empty() {
                continue;
            }
            effects.push(Effect::Happened(Happening {
                kind: EventKind::Rollout,
                uid: Some(decision.uid),
                revision: None,
                attempt: None,
                text: decision.text,
            }));
        }
        effects
    }

    /// The objects whose timers have fired, or whose turn has come: look at each.
    pub fn due(&mut self, now: Millis) -> Vec<Uid> {
        let mut due = Vec::new();
        while let Some((at, uid)) = self.timers.first().copied().filter(|(at, _)| *at <= now) {
            self.timers.remove(&(at, uid));
            due.push(uid);
        }
        due.extend(self.gate.round(now));
        due.extend(std::mem::take(&mut self.anew));
        due
    }

    /// An object may have changed.
    pub fn look(&mut self, subject: Subject<'_>, now: Millis) -> Vec<Effect> {
        self.with(subject, now, |machine, scope| machine.look(subject, scope))
    }

    /// Something happened to an attempt of an object. An attempt that is nobody's any more is not
    /// listened to; an intent that opens for it is closed.
    pub fn attempted(
        &mut self,
        attempt: &AttemptId,
        what: Attempted,
        subject: Subject<'_>,
        now: Millis,
    ) -> Vec<Effect> {
        if self.object_of(attempt) == Some(subject.object.uid) {
            return self.with(subject, now, |machine, scope| {
                machine.attempted(attempt, what, subject, scope);
            });
        }
        match what {
            Attempted::IntentOpened => vec![Effect::CloseIntent(attempt.clone())],
            Attempted::Handed(_)
            | Attempted::Acknowledged
            | Attempted::Progressed(_)
            | Attempted::Moved(_)
            | Attempted::Lost
            | Attempted::Busy
            | Attempted::NoService(_)
            | Attempted::Succeeded
            | Attempted::FoundDone
            | Attempted::Failed { .. }
            | Attempted::Abandoned
            | Attempted::IntentRefused(_) => Vec::new(),
        }
    }

    /// An attempt that an earlier leader began on an object has ended, or must have: what a
    /// disruptive step relies on must be seen again. Looked at at once.
    pub fn settle(&mut self, uid: Uid, now: Millis) {
        self.machines.entry(uid).or_insert_with(|| Box::new(Machine::new(uid))).note_end(now);
        self.anew.insert(uid);
    }

    /// An object is no longer this decider's; what is in flight for it is given up.
    pub fn forget(&mut self, uid: Uid) -> Vec<Effect> {
        self.gate.forget(uid);
        self.anew.remove(&uid);
        let Some(machine) = self.machines.remove(&uid) else { return Vec::new() };
        let set_to = self.leases.remove(&uid).unwrap_or(machine.wake_at());
        self.timers.remove(&(set_to, uid));
        let cancel = |attempt: &AttemptId| {
            self.attempts.remove(attempt);
            Effect::Cancel(attempt.clone())
        };
        machine.attempts().map(cancel).collect()
    }

    fn with(
        &mut self,
        subject: Subject<'_>,
        now: Millis,
        act: impl FnOnce(&mut Machine, &mut Scope<'_>),
    ) -> Vec<Effect> {
        let uid = subject.object.uid;
        let mut effects = Vec::new();
        let machine = self.machines.entry(uid).or_insert_with(|| Box::new(Machine::new(uid)));
        let set_to = self.leases.remove(&uid).unwrap_or(machine.wake_at());
        let before = machine.flight().map(|flight| flight.attempt.clone());
        let (planner, ids, gate) = (&mut self.planner, &mut self.ids, &mut self.gate);
        gate.enter(subject.object, subject.dsc);
        let (lane, quorum) = (self.lane, &mut self.quorum);
        let mut scope = Scope { lane, now, planner, ids, gate, quorum, effects: &mut effects };
        act(machine, &mut scope);
        let flies = machine.flight().is_some_and(|flight| flight.instance.mutation.disruptive);
        if flies {
            self.quorum.note_disruption(subject.object, now);
        }
        let mut standing = machine.standing();
        let fails = self.gate.counts(uid) && is_failing(subject);
        if standing == Standing::UnderWay && fails {
            standing = Standing::Failed;
        }
        let is_rejected = self.gate.is_rejected(subject.object, subject.dsc);
        let is_settled = standing == Standing::Settled && self.gate.counts(uid);
        // After its disruptive steps, the first failure of any other step ends its bake.
        let has_relapsed = (is_settled || self.gate.has_converged(uid))
            && own_status(subject).is_some_and(|it| it.attempts > 0);
        let fails = fails || has_relapsed || is_rejected && is_settled;
        self.gate.leave(subject.object, standing, (flies, fails));
        let after = machine.flight().map(|flight| flight.attempt.clone());
        // Once its lease is over its goal is another.
        let wake_at = machine.wake_at().min(subject.lease.over_at());
        if wake_at < machine.wake_at() {
            self.leases.insert(uid, wake_at);
        }
        for (ended, begun) in machine.take_resource_attempts() {
            ended.map(|attempt| self.attempts.remove(&attempt));
            begun.map(|attempt| self.attempts.insert(attempt, uid));
        }
        if before != after {
            before.map(|attempt| self.attempts.remove(&attempt));
            after.map(|attempt| self.attempts.insert(attempt, uid));
        }
        if set_to != wake_at {
            self.timers.remove(&(set_to, uid));
        }
        if wake_at < Millis::NEVER {
            self.timers.insert((wake_at, uid));
        }
        effects
    }
}

/// What the node that hosts an object says of its present revision.
fn own_status(subject: Subject<'_>) -> Option<Status> {
    Status::of_lane(subject.dsc, Lane::Itself).filter(|it| it.revision >= subject.object.revision)
}

/// Whether the node that hosts an object has failed with it: somebody must act, or it has tried in
/// vain so often that more than luck is missing, and goes on trying.
fn is_failing(subject: Subject<'_>) -> bool {
    own_status(subject).is_some_and(|said| match said.phase {
        PhaseName::Quarantined | PhaseName::Stuck => true,
        PhaseName::BackingOff | PhaseName::InFlight => {
            let kind = subject.catalog.kind(&subject.object.key.kind);
            let step = said.step.as_deref().and_then(|step| kind?.mutation_of(step));
            step.is_some_and(|mutation| said.attempts >= mutation.retry.attempts_max)
        }
        PhaseName::Converged | PhaseName::Waiting | PhaseName::Frozen => false,
    })
}
