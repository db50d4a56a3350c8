//! The steward: decides for all groups and applications while a member leads, and finds hosts for
//! tasks that name none. It is told which objects may have changed, keeps what it needs of them,
//! and decides only for those that are concerned.

mod foresee;
mod noting;
mod sites;
mod vanished;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, LazyLock},
};

pub(super) use self::{
    sites::Sites,
    vanished::{Missing, ResourceState},
};
use super::{
    group::{Group, Member, Memory, Moves, Report, Scope},
    scheduler::{Ask, Load, Places, Search},
};
use crate::{
    model::{
        command::{Command, Outcome, Refusal},
        dsc::Dsc,
        event::{EventKind, Happening},
        id::{Name, Revision, Term, Uid},
        mutation::Lane,
        object::{HOST_PATH, Object, ObjectRef},
        path::Path,
        reason::ReasonCode,
        status::{PhaseName, Status},
        time::{Millis, Moment},
        value::Value,
        workload::{MACHINE, Steer},
    },
    store::{Store, policy::MoveGate},
};

/// Least time between two looks at everything that places and time bear on, in milliseconds.
const SWEEP_MS: u64 = 500;
/// How long a group waits after its moves were refused, unless it is written, in milliseconds.
const REFUSED_MS: u64 = 30_000;
/// Events of one command; the history has all its moves.
const EVENTS_MAX: usize = 16;

/// What is known at one moment.
pub struct World<'a> {
    /// Cfg.
    pub store: &'a Store,
    /// What was seen of each object.
    pub seen: &'a BTreeMap<Uid, Arc<Dsc>>,
    /// The members of the quorum, each with whether it is reached.
    pub members: &'a BTreeMap<Name, bool>,
    /// Now.
    pub now: Moment,
}

/// Values of Dsc.
pub type Words = Vec<(Path, Option<Value>)>;

/// What is to be done.
#[derive(Debug, Default)]
pub struct Effects {
    /// To be proposed; [`Steward::answered`] is told what became of each.
    pub commands: Vec<(Uid, Command)>,
    /// To be published.
    pub words: Vec<(Uid, Words)>,
    /// To be put on record.
    pub happened: Vec<Happening>,
}

/// A group with its members.
#[derive(Debug)]
struct Roster {
    group: Group,
    members: BTreeMap<Uid, Member>,
    memory: Memory,
    /// Members that come after this revision are known from their beginning.
    since: Revision,
    /// The version of the places against which its members were held.
    places: u64,
}

/// What is kept of an object, to take it back when that changes or goes.
#[derive(Debug, PartialEq, Eq)]
struct Noted {
    key: ObjectRef,
    owner: Option<Uid>,
    uses: Option<(ObjectRef, Load)>,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Steward {
    term: Term,
    rosters: BTreeMap<Uid, Roster>,
    known: BTreeMap<Uid, Noted>,
    /// What depends on each node, cluster and provider.
    guests: BTreeMap<ObjectRef, BTreeSet<Uid>>,
    sites: Sites,
    places: Places,
    /// Objects that change with time or through others: metrics, members, what has a `via`.
    volatile: BTreeSet<Uid>,
    /// Members that may not be settled, by group.
    unsettled: BTreeSet<(Uid, Uid)>,
    /// Vanished machines without a group whose pause was reported.
    held_machines: BTreeSet<Uid>,
    to_note: BTreeSet<Uid>,
    to_decide: BTreeSet<Uid>,
    /// Those of them whose turn it is: others wait for all of these.
    turn: BTreeSet<Uid>,
    wakes: BTreeMap<Uid, Millis>,
    timers: BTreeSet<(Millis, Uid)>,
    /// Commands that are not answered yet.
    flights: BTreeMap<Uid, Moves>,
    refusals: BTreeMap<Uid, (Revision, Millis, String)>,
    /// When the last sweep was, and the version of the places then.
    swept: (Millis, u64),
    effects: Effects,
}

impl<'a> World<'a> {
    pub(super) fn dsc(&self, uid: Uid) -> &'a Dsc {
        static NOTHING: LazyLock<Dsc> = LazyLock::new(Dsc::new);
        self.seen.get(&uid).map_or(&NOTHING, Arc::as_ref)
    }
}

impl Steward {
    /// The steward of a term, which has yet to look at all that a store holds.
    pub fn new(term: Term, store: &Store) -> Self {
        Self {
            term,
            to_note: store.objects().map(|object| object.uid).collect(),
            ..Self::default()
        }
    }

    /// Cfg or Dsc of these objects may have changed.
    pub fn mark(&mut self, uids: impl IntoIterator<Item = Uid>) {
        self.to_note.extend(uids);
    }

    /// Whether it is still taking note of what was marked. It decides nothing until it has.
    pub fn is_behind(&self) -> bool {
        !self.to_note.is_empty()
    }

    /// When [`step`](Self::step) has something to do, if nothing is marked.
    pub fn wake_at(&self) -> Millis {
        if self.is_behind() || !self.to_decide.is_empty() || !self.turn.is_empty() {
            return Millis::ZERO;
        }
        self.timers
            .first()
            .map_or(Millis::NEVER, |(at, _)| *at)
            .min(self.swept.0.after_ms(SWEEP_MS))
    }

    /// Does some of what is due: about as much as it takes to look at `budget` objects.
    pub fn step(&mut self, world: &World<'_>, mut budget: usize) -> Effects {
        self.sites.forget_losses();
        self.sweep(world);
        self.catch_up(world, &mut budget);
        while let Some((at, uid)) =
            self.timers.first().copied().filter(|(at, _)| *at <= world.now.steady)
        {
            self.timers.remove(&(at, uid));
            self.to_decide.insert(uid);
        }
        if self.turn.is_empty() {
            self.turn = std::mem::take(&mut self.to_decide);
        }
        let mut gate =
            (!self.is_behind() && !self.turn.is_empty()).then(|| self.gate(world)).flatten();
        while !self.is_behind()
            && let Some(uid) = self.turn.pop_first()
        {
            budget = budget.saturating_sub(self.decide(world, uid, gate.as_mut()));
            if budget == 0 {
                break;
            }
        }
        let decisions = gate.map_or_default(MoveGate::decisions);
        for decision in decisions
            .into_iter()
            .filter(|it| !self.flights.contains_key(&it.uid))
            .collect::<Vec<_>>()
        {
            self.flights.entry(decision.uid).or_default().told.insert(decision.text, 1);
            self.effects.commands.push((decision.uid, decision.command));
        }
        std::mem::take(&mut self.effects)
    }

    /// What became of a command; `None`: that is not known.
    pub fn answered(&mut self, world: &World<'_>, uid: Uid, outcome: Option<&Outcome>) {
        let Moves { reserved, told, .. } = self.flights.remove(&uid).unwrap_or_default();
        for (key, load) in reserved {
            self.places.release(&key, load);
        }
        self.to_note.insert(uid);
        self.to_decide.insert(uid);
        let (pause, why) = match outcome {
            Some(Outcome::Applied { revision, changed, .. }) => {
                self.mark(changed.iter().copied());
                let texts = told.into_iter().take(EVENTS_MAX).map(|(text, count)| {
                    if count > 1 { format!("{text}, {count} times") } else { text }
                });
                return self.effects.happened.extend(texts.map(|text| Happening {
                    kind: EventKind::Rollout,
                    uid: Some(uid),
                    revision: Some(*revision),
                    attempt: None,
                    text,
                }));
            }
            Some(Outcome::Refused(
                why @ (Refusal::Precondition { .. } | Refusal::NoSuchUid(_)),
            )) => (SWEEP_MS, why.to_string()),
            Some(Outcome::Refused(why)) => (REFUSED_MS, why.to_string()),
            None => (SWEEP_MS, "the quorum has not answered".to_owned()),
        };
        self.refusals.extend(
            world
                .store
                .object(uid)
                .map(|it| (uid, (it.revision, world.now.steady.after_ms(pause), why))),
        );
    }

    fn gate(&mut self, world: &World<'_>) -> Option<MoveGate> {
        let (rules, now, rosters) = (world.store.rules(), world.now.steady, &self.rosters);
        if rules.is_empty() {
            return None;
        }
        let standing = |(group, member): &(Uid, Uid)| {
            let roster = rosters.get(group)?;
            let member = roster.members.get(member)?;
            Some((&*member.object, member.standing(&roster.group.spec, now)?))
        };
        self.unsettled.retain(|it| standing(it).is_some());
        let mut gate = MoveGate::new(
            rules,
            self.term,
            self.unsettled.iter().filter_map(standing),
            world.now.ahead.day(now),
        );
        // Moves that are on their way are in no ledger yet.
        for (group, flight) in self
            .flights
            .iter()
            .filter_map(|(uid, flight)| Some((&rosters.get(uid)?.group.object, flight)))
        {
            flight
                .admitted
                .iter()
                .for_each(|(member, cause)| drop(gate.ask(group, member, *cause)));
        }
        Some(gate)
    }

    fn wake(&mut self, uid: Uid, at: Millis) {
        self.wakes.remove(&uid).map(|before| self.timers.remove(&(before, uid)));
        if at < Millis::NEVER {
            self.wakes.insert(uid, at);
            self.timers.insert((at, uid));
        }
    }

    /// Returns how much work that was.
    fn decide(&mut self, world: &World<'_>, uid: Uid, gate: Option<&mut MoveGate>) -> usize {
        let Some(object) = world.store.object(uid).filter(|_| !self.flights.contains_key(&uid))
        else {
            return 1;
        };
        if world.store.workload_kind(&object.key) == Some(MACHINE) {
            self.decide_machine(world, object);
            return 1;
        }
        if let Some((revision, until, why)) = self.refusals.remove(&uid)
            && revision == object.revision
            && world.now.steady < until
        {
            self.publish(
                world,
                object,
                Report::waiting(format!("its moves were not made: {why}"), until),
            );
            self.refusals.insert(uid, (revision, until, why));
            return 1;
        }
        self.refresh(world, object);
        self.to_decide.remove(&uid);
        let (work, (mut moves, report)) = match self.rosters.get_mut(&uid) {
            Some(Roster { group, members, memory, .. }) => (
                members.len() / 16,
                group.decide(
                    members,
                    memory,
                    Scope { world, sites: &self.sites, places: &mut self.places, gate },
                ),
            ),
            None if noting::is_homeless(world.store, object) => (0, self.house(world, object)),
            None => return 1,
        };
        if let Some(text) = moves.alert.take() {
            self.alert(object, text);
        }
        let work = work + 4 + if moves.moves.is_empty() { 0 } else { 32 };
        if moves.moves.is_empty() && moves.decisions.is_empty() {
            self.publish(world, object, report);
            return work;
        }
        let steer = Steer {
            term: self.term,
            uid,
            revision: object.revision,
            decisions: std::mem::take(&mut moves.decisions),
            moves: std::mem::take(&mut moves.moves),
        };
        self.effects.commands.push((uid, Command::Steer(Box::new(steer))));
        self.flights.insert(uid, moves);
        work
    }

    /// Finds a host for a task, or a provider for a cluster, once.
    fn house(&mut self, world: &World<'_>, task: &Object) -> (Moves, Report) {
        let (ask, mut moves) = (Ask::of(world.store, task), Moves::default());
        let search = Search { ask: &ask, uid: task.uid, needs: Load::needed_by(&task.cfg) };
        let (record, best) =
            (self.places.record(&search, None), self.places.best(&search, |_| true));
        if let Some((_, node)) = best {
            let path = if node.is_node() { HOST_PATH } else { "/provider" };
            moves.decisions.push((Path::constant(path), Some(node.name.as_str().into())));
            moves.told.insert(format!("chose {}; {record}", node.name), 1);
            self.places.reserve(&node, search.needs);
            moves.reserved.push((node, search.needs));
        }
        let wake = world.now.steady.after_ms(2 * SWEEP_MS);
        let report = Report::waiting(format!("no place fits; {record}"), wake);
        (moves, Report { reason_code: Some(ReasonCode::NoPlace), ..report })
    }

    /// Says what does not stand in Dsc yet.
    fn publish(&mut self, world: &World<'_>, object: &Object, report: Report) {
        let Report { phase, reason, reason_code, attempts, next_retry, facts, wake } = report;
        let (dsc, today) = (world.dsc(object.uid), world.now.ahead.day(world.now.steady));
        let held = Status::of_lane(dsc, Lane::Quorum);
        let since = held.as_ref().filter(|it| it.phase == phase).map_or(today, |it| it.since);
        let status = Status {
            phase,
            revision: object.revision,
            step: None,
            reason: Some(reason),
            reason_code,
            waits_for: None,
            since,
            attempts: attempts.try_into().unwrap_or(u32::MAX),
            last_error: None,
            next_retry,
        };
        if held.as_ref() != Some(&status)
            || facts.iter().any(|(path, value)| dsc.value(path) != value.as_ref())
        {
            let facts = facts.into_iter().map(|(path, value)| (Path::constant(path), value));
            self.effects
                .words
                .push((object.uid, facts.chain(status.to_values(Lane::Quorum)).collect()));
        }
        self.wake(object.uid, wake);
    }
}

impl Report {
    fn waiting(reason: String, wake: Millis) -> Self {
        Self {
            phase: PhaseName::Waiting,
            reason,
            reason_code: None,
            attempts: 0,
            next_retry: None,
            facts: Vec::new(),
            wake,
        }
    }
}
