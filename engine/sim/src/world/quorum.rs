//! The quorum: one log that all members apply, each at its own pace, and one leader at a time that
//! may append to it. Consensus itself is not simulated; what it promises is, and so is the time in
//! which a leader that was deposed does not know it yet.

use super::{Event, Place, World, recorder};
use crate::invariants::What;
use kraken_engine::{
    decide::admission::{self, Observations},
    fleet::{node::reconciler::opened, update::CfgUpdate},
    model::{
        attempt::Attempted,
        command::{Command, Outcome, Proposal},
        id::{AttemptId, Revision, Term},
        security::{By, Proof},
        time::Millis,
    },
    store::{
        Applied, Change, Effect, Prepared, Store, digest_of, digest_of_changes, policy::usage::used,
    },
};

/// How often the members look whether they have a leader, in milliseconds: at most and at least.
const ELECTION_MS: (u64, u64) = (300, 1_500);
/// The longest for which a leader that was deposed may go on without knowing it, in milliseconds.
const DEPOSED_MS: u64 = 2_500;

/// What the members have agreed on.
#[derive(Default)]
pub(super) struct Quorum {
    pub(super) term: Term,
    pub(super) leader: Option<Place>,
    log: Vec<(Term, Effect)>,
    /// Cfg with the whole log applied.
    pub(super) store: Store,
}

/// Something to be appended to the log.
#[derive(Debug, Clone)]
pub(super) struct PendingProposal {
    /// The leader that asks, and in which term it believes to lead; `None`: a person.
    pub(super) by: Option<(Place, Term)>,
    pub(super) command: Command,
}

impl Quorum {
    /// The term of an entry, counted from 1; of none the first.
    pub(super) fn term_of(&self, entries: usize) -> Term {
        let entry = entries.checked_sub(1).and_then(|index| self.log.get(index));
        entry.map_or_else(Term::default, |(term, _)| *term)
    }
}

impl World {
    /// Appends to the log what its present leader may append.
    pub(super) fn append(&mut self, pending: PendingProposal) {
        let PendingProposal { by, command } = pending;
        let waiting: Vec<(Place, AttemptId)> = match (&command, by) {
            (Command::OpenIntents { intents, .. }, Some((place, _))) => {
                intents.iter().map(|intent| (place, intent.attempt.clone())).collect()
            }
            _ => Vec::new(),
        };
        let leader = self.quorum.leader.filter(|leader| {
            let same = by.is_none_or(|by| by == (*leader, self.quorum.term));
            same && self.has_majority(*leader)
        });
        let Some(leader) = leader else {
            for (place, attempt) in waiting {
                let why = Attempted::IntentRefused("no majority answers".to_owned());
                let after = self.while_ms(200);
                self.later(after, place, Event::Reported(attempt, why));
            }
            return;
        };
        let outcome = self.commit(command, by.is_none()).outcome;
        let after = self.chance.between(0, 10);
        let upto = self.quorum.log.len();
        self.later(after, leader, Event::Apply { upto });
        for place in (0..self.members).filter(|place| *place != leader) {
            let after = self.while_ms(80);
            self.later(after, place, Event::Apply { upto });
        }
        for (place, attempt) in waiting {
            let after = after + self.while_ms(20);
            let what = opened(&outcome, &attempt);
            self.later(after, place, Event::Reported(attempt, what));
        }
    }

    /// Appends an entry: it is on a majority of disks now.
    pub(super) fn commit(&mut self, command: Command, acknowledge: bool) -> Applied {
        let (at, term) = (Millis::new(self.now), self.quorum.term);
        // Guards judge only the writes of people.
        let by = acknowledge.then(|| By::new("ann", Proof::Owner));
        let proposal = Proposal { request: None, by, author: "ann".to_owned(), at, command };
        let next = index(self.quorum.log.len() + 1);
        let leader =
            self.quorum.leader.filter(|_| admission::is_guarded(&self.quorum.store, &proposal));
        let seen = leader.map_or_default(|it| self.sites[it].node.fleet.all_dsc());
        let observed = Observations { seen, ..Observations::default() };
        let admit = |store: &mut Store| admission::admit(store, &observed, (next, term), &proposal);
        let Prepared { effect, applied, .. } =
            self.quorum.store.prepare_with(next, term, &proposal, admit);
        self.quorum.log.push((term, effect));
        let revision = self.quorum.store.revision();
        for change in &applied.changes {
            let object = change.object();
            let of = object.key.name.clone();
            let is_there = matches!(change, Change::Put { .. });
            if is_there {
                self.reality.add(object);
                self.hosts.extend(object.host().map(|host| (object.uid, host)));
            }
            let digest = is_there.then(|| digest_of(&self.quorum.store.enforced(object)));
            self.trace.record(at, of.clone(), What::Written { revision, of, digest });
            if object.key.is_node() {
                self.record_desired(object);
            }
        }
        let leader = self.quorum.leader.unwrap_or_default();
        if matches!(proposal.command, Command::Pause { .. } | Command::RetryRollout { .. }) {
            self.record(leader, What::Retried);
        }
        if let Command::OpenIntents { intents, .. } = &proposal.command {
            let opened = intents.iter().map(|intent| &intent.attempt);
            for usage in used(&self.quorum.store, &opened.collect()) {
                self.record(leader, What::Used(usage));
            }
        }
        if acknowledge && matches!(applied.outcome, Outcome::Applied { .. }) {
            self.record(leader, What::Acknowledged(revision));
        }
        self.record(leader, What::Read(revision));
        applied
    }

    /// A member applies the log up to an entry. Who has applied one of a later term than its own
    /// knows that it does not lead any more.
    pub(super) fn apply(&mut self, place: Place, upto: usize) {
        while self.holders[place].applied < upto {
            let holder = &mut self.holders[place];
            let Some((term, effect)) = self.quorum.log.get(holder.applied) else { break };
            holder.applied += 1;
            // A member that cannot apply an entry differs from the others, which is an invariant.
            let commit = holder.store.apply(*term, effect).ok().flatten();
            let changes = commit.map_or_default(|it| it.changes);
            holder.counted ^= digest_of_changes(&changes);
            let revision = holder.store.revision();
            self.learn(place, revision, changes);
        }
        let held = self.holders[place].term(&self.quorum);
        if let Some(over) = self.sites[place].term().filter(|term| *term < held) {
            self.deposed(place, over);
        }
        self.govern(place);
        self.look(place);
    }

    /// A member takes what an entry has changed, and tells the children that it concerns.
    fn learn(&mut self, place: Place, revision: Revision, changes: Vec<Change>) {
        let mut update = CfgUpdate { reached: Some(revision), ..CfgUpdate::default() };
        for change in changes {
            let object = change.object();
            match change {
                Change::Put { .. } => update.set.push(self.holders[place].store.enforced(object)),
                Change::Removed(_) => update.gone.push(object.uid),
            }
        }
        self.sites[place].update(update, self.now);
        self.offer_marked(place);
    }

    /// A member holds what is on its disk.
    pub(super) fn recover(&mut self, place: Place) {
        let holder = &mut self.holders[place];
        holder.store = self.quorum.store.clone();
        holder.applied = self.quorum.log.len();
        holder.counted = holder.store.digest_of_objects();
        let set = holder.store.objects().map(|it| holder.store.enforced(it)).collect();
        let reached = Some(self.quorum.store.revision());
        let update = CfgUpdate { set, reached, ..CfgUpdate::default() };
        self.sites[place].update(update, self.now);
    }

    pub(super) fn is_well(&self, place: Place) -> bool {
        self.sites[place].is_up && self.sites[place].paused_until <= self.now
    }

    /// Whether a member and enough others hear each other.
    pub(super) fn has_majority(&self, place: Place) -> bool {
        let hears = |other: &Place| {
            *other == place || (self.is_well(*other) && self.network.joins(place, *other))
        };
        self.is_well(place) && (0..self.members).filter(hears).count() * 2 > self.members
    }

    /// The members elect a leader where they have none that is heard; now and then another.
    pub(super) fn elect(&mut self) {
        let well = self.quorum.leader.filter(|leader| self.has_majority(*leader));
        let moves = self.is_chaos() && self.chance.percent(4);
        if well.is_none() || moves {
            let electable = (0..self.members).filter(|place| self.has_majority(*place));
            let electable: Vec<Place> = electable.collect();
            let elected = self.chance.pick(&electable).copied();
            if elected.is_some() || well.is_none() {
                self.enthrone(elected);
            }
        }
        let next = self.chance.between(ELECTION_MS.0, ELECTION_MS.1);
        self.later(next, 0, Event::Elect);
    }

    fn enthrone(&mut self, elected: Option<Place>) {
        let term = self.quorum.term;
        if let Some(old) = self.quorum.leader.take() {
            let after = self.chance.between(0, DEPOSED_MS);
            self.later(after, old, Event::Deposed(term));
        }
        let Some(leader) = elected else { return };
        let term = Term::new(term.get() + 1);
        (self.quorum.term, self.quorum.leader) = (term, Some(leader));
        self.append(PendingProposal { by: Some((leader, term)), command: Command::Mark });
        let after = self.while_ms(50) + 10;
        self.later(after, leader, Event::Reigns { term, from: self.quorum.log.len() });
    }

    /// A member has applied the first entry of its term: from now on it decides.
    pub(super) fn reigns(&mut self, place: Place, term: Term, from: usize) {
        let is_leader = (self.quorum.leader, self.quorum.term) == (Some(place), term);
        if !is_leader {
            return;
        }
        let wall = self.sites[place].wall(self.now);
        // Attempt ids rest on when their decider began.
        if self.holders[place].applied < from || !self.births.insert((place, wall.get())) {
            return self.later(1, place, Event::Reigns { term, from });
        }
        self.reconcile(place, |reconciler, at| reconciler.lead(Some(term), at));
        self.govern(place);
        self.look(place);
    }

    /// A member has learned that its term is over.
    pub(super) fn deposed(&mut self, place: Place, term: Term) {
        if self.sites[place].term() == Some(term) {
            self.reconcile(place, |reconciler, at| reconciler.lead(None, at));
        }
    }

    pub(super) fn propose(&mut self, pending: PendingProposal) {
        let after = self.chance.between(5, 60);
        self.later(after, 0, Event::Append(Box::new(pending)));
    }

    /// Writes down what each member holds of the log.
    pub(super) fn record_logs(&mut self) {
        for place in 0..self.members {
            let holder = &self.holders[place];
            // Who counts wrong differs from everybody, each in its own way.
            let miscounted = holder.counted ^ holder.store.digest_of_objects();
            let miscounted = miscounted.wrapping_mul(place as u64 + 1);
            let digest = recorder::digest_of_store(&holder.store) ^ miscounted;
            let entries = holder.applied as u64;
            self.record(place, What::Applied { entries, digest });
        }
    }
}

fn index(entries: usize) -> Revision {
    Revision::new(entries as u64)
}
