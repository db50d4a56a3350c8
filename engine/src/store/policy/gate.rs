//! The gate: through which the leader lets disruptive steps, in a fair order, before it asks for
//! their intents. It counts what the ledger holds, and beside that only what it has let through
//! and what is not committed yet; a new leader counts the same from the ledger.
//!
//! Those who ask wait until the next round ([`Gate::round`]), so that who is first in the order
//! goes first, and not who asked first. Idle nodes in service come first. Otherwise the
//! order is drawn from the seed of the policy, and stays the same for a rollout.

mod decisions;
mod kinship;
pub(super) mod moves;
mod parking;
mod places;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    hold::{Hold, On, Verdict},
    ledger::Cover,
    lost::Lost,
    pace::Pace,
    recent::{Claim, Recent},
    rules::{Candidate, Rules},
};
use crate::model::{
    batch::{self, Occupancy},
    command::Command,
    dsc::Dsc,
    id::{Name, Revision, Term, Uid},
    object::Object,
    time::{Ahead, Millis},
};

/// How long a decision that was asked for is waited for before it is asked for again, in
/// milliseconds.
const ASK_AGAIN_MS: u64 = 5_000;

/// Where an object stands, as policies see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// It has arrived.
    Settled,
    /// Somebody must act for it.
    Failed,
    /// It waits for another object, or is frozen, and gives back its place.
    Parted,
    /// It is under way, or about to be.
    UnderWay,
}

/// A disruptive step that would go.
#[derive(Clone)]
pub struct Ask<'a> {
    /// The object.
    pub object: &'a Object,
    /// The module of the mutation.
    pub module: &'a Name,
    /// Whether something that is seen of it is not what is asked.
    pub differs: bool,
    /// How its batch scheduler uses it.
    pub occupancy: Occupancy,
    /// The digests of its disruptive steps, by which a rollout knows its own change. From
    /// feature level 4.
    pub changes: BTreeSet<u64>,
    /// Now.
    pub now: Millis,
}

/// Lets disruptive steps through, or holds them.
#[derive(Debug)]
pub struct Gate {
    rules: Arc<Rules>,
    term: Term,
    waiters: BTreeMap<(u64, Uid), Waiter>,
    ranks: BTreeMap<Uid, u64>,
    /// Let through; no longer once its attempt has ended, or it was not used.
    granted: BTreeMap<Uid, Grant>,
    /// Objects under policies that are not healthy, whatever else.
    ailing: BTreeMap<Uid, Vec<Cover>>,
    /// Those that are disconnected and are not to be switched off, or fail in another way.
    troubled: BTreeSet<Uid>,
    /// Those of them that had converged after their last intent, and now fail.
    relapsed: BTreeSet<Uid>,
    /// The nodes that their batch scheduler could not use before they were disrupted.
    out_before: BTreeSet<Uid>,
    /// The objects that differ at one of the [unproven paths](super::Position::unproven).
    unproven: BTreeSet<Uid>,
    /// The nodes with intents that have a batch scheduler.
    scheduled: BTreeSet<Uid>,
    /// The last intent of each object in the ledger.
    recent: BTreeMap<Uid, Recent>,
    lost: Lost,
    pub(super) pace: Pace,
    /// Objects that wait because too many were lost; looked at when fewer are.
    stranded: BTreeSet<Uid>,
    /// Objects of which an intent came to be known after they had been looked at last.
    unjudged: BTreeSet<Uid>,
    /// Something has changed since the last round.
    dirty: bool,
    wake: Millis,
    /// Whether the object that is being looked at has asked.
    asked: bool,
    /// Its step that something else holds back.
    parked: Option<Waiter>,
    /// Whether its link is down.
    down: bool,
    /// Decisions that were asked for, by policy: which revision it had then, and when.
    proposed: BTreeMap<Uid, (Revision, Millis)>,
    /// By policy: the base of its rollout, and the steps that this leader has given its canaries.
    tried: BTreeMap<Uid, (Revision, BTreeSet<(Uid, u64)>)>,
    decisions: Vec<Decision>,
    /// What is written, and what policies say of days, goes by the time of day.
    ahead: Ahead,
    /// The time of this leader's first round.
    watched_since: Option<Millis>,
}

/// What a leader decides about a policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// The policy's object.
    pub uid: Uid,
    /// What is to be committed.
    pub command: Command,
    /// In words; empty if it is no news.
    pub text: String,
}

#[derive(Debug, PartialEq, Eq)]
struct Waiter {
    module: Name,
    under: Vec<Cover>,
    revision: Revision,
    /// See [`Ask::changes`].
    changes: BTreeSet<u64>,
    hold: Option<Hold>,
    /// Whether something other than a policy holds it back.
    is_parked: bool,
    occupancy: Occupancy,
}

#[derive(Debug)]
struct Grant {
    module: Name,
    under: Vec<Cover>,
    /// Whether its intent was asked for.
    used: bool,
}

impl Default for Gate {
    fn default() -> Self {
        Self {
            rules: Arc::default(),
            term: Term::default(),
            waiters: BTreeMap::new(),
            ranks: BTreeMap::new(),
            granted: BTreeMap::new(),
            ailing: BTreeMap::new(),
            troubled: BTreeSet::new(),
            relapsed: BTreeSet::new(),
            out_before: BTreeSet::new(),
            unproven: BTreeSet::new(),
            scheduled: BTreeSet::new(),
            recent: BTreeMap::new(),
            lost: Lost::default(),
            pace: Pace::default(),
            stranded: BTreeSet::new(),
            unjudged: BTreeSet::new(),
            dirty: false,
            wake: Millis::NEVER,
            asked: false,
            parked: None,
            down: false,
            proposed: BTreeMap::new(),
            tried: BTreeMap::new(),
            decisions: Vec::new(),
            ahead: Ahead::default(),
            watched_since: None,
        }
    }
}

impl Gate {
    /// The policies and what they count.
    pub fn rules(&self) -> &Arc<Rules> {
        &self.rules
    }

    /// Takes the rules as the store has them now. True where they limit other than before, so that
    /// every object must be looked at.
    pub fn govern(&mut self, rules: Arc<Rules>, term: Term) -> bool {
        let is_new_leader = std::mem::replace(&mut self.term, term) != term;
        let alike = self.rules.is_alike(&rules);
        let mut recent: BTreeMap<Uid, Recent> = BTreeMap::new();
        for opened in rules.ledger().opened() {
            let held = self.recent.get(&opened.uid);
            if held.is_none() && !recent.contains_key(&opened.uid) {
                // It may have arrived already, and would hold its place for long.
                self.unjudged.insert(opened.uid);
            }
            let standing = held.and_then(|held| held.standing);
            let is_out_of_service = held.is_some_and(|held| held.is_out_of_service);
            let claim = match held.filter(|held| held.opened.attempt == opened.attempt) {
                Some(held) => held.claim,
                None if is_new_leader && opened.closed => Claim::Presumed,
                None => Claim::Held,
            };
            recent.insert(
                opened.uid,
                Recent { opened: opened.clone(), standing, is_out_of_service, claim },
            );
        }
        for (uid, held) in
            std::mem::take(&mut self.recent).into_iter().filter(|(_, it)| it.is_out_of_service)
        {
            let under = held.opened.under.clone();
            recent
                .entry(uid)
                .or_insert_with(|| Recent { opened: Recent::expired(uid, under).opened, ..held });
        }
        self.recent = recent;
        self.rules = rules;
        self.dirty = true;
        let ranks: Vec<((u64, Uid), Waiter)> =
            std::mem::take(&mut self.waiters).into_iter().collect();
        self.ranks.clear();
        for ((_, uid), waiter) in ranks {
            let rank = self.rules.rank(uid, &waiter.under, waiter.occupancy);
            self.ranks.insert(uid, rank);
            self.waiters.insert((rank, uid), waiter);
        }
        !alike
    }

    /// How far the time of day is ahead of the time that it is told.
    pub fn ahead(&self) -> Ahead {
        self.ahead
    }

    /// The clocks differ by this now; true where the machine's was set. Then what was let wait
    /// until a time of day may go now, or waits for longer.
    pub fn set_ahead(&mut self, ahead: Ahead) -> bool {
        let is_set = ahead.is_step_from(self.ahead);
        if is_set {
            (self.ahead, self.dirty) = (ahead, true);
        }
        is_set
    }

    /// When the next round is due.
    pub fn wake_at(&self) -> Millis {
        if self.dirty || !self.decisions.is_empty() { Millis::ZERO } else { self.wake }
    }

    /// Whether intents of an object are counted.
    pub fn counts(&self, uid: Uid) -> bool {
        self.recent.contains_key(&uid)
    }

    /// Whether an object has converged since its last intent.
    pub(crate) fn has_converged(&self, uid: Uid) -> bool {
        let recent = self.recent.get(&uid);
        recent
            .is_some_and(|it| it.claim == Claim::Released || it.standing == Some(Standing::Settled))
    }

    /// An object is about to be looked at.
    pub fn enter(&mut self, object: &Object, dsc: &Dsc) {
        (self.asked, self.parked) = (false, None);
        self.note_unproven(object, dsc);
        let was = self.lost.is_down(object.uid);
        self.down = self.lost.note(object, dsc, &self.rules.covering(object));
        self.dirty |= was && !self.down && !self.stranded.is_empty();
        let is_out = batch::is_out_of_service(object, dsc)
            && !self.recent.get(&object.uid).is_some_and(|it| it.has_left_scheduler(object));
        if is_out && !self.recent.contains_key(&object.uid) {
            self.recent
                .insert(object.uid, Recent::expired(object.uid, self.rules.covering(object)));
        }
        if let Some(recent) = self.recent.get_mut(&object.uid) {
            self.scheduled.extend(batch::has_driver(&object.cfg).then_some(object.uid));
            self.dirty |= std::mem::replace(&mut recent.is_out_of_service, is_out) != is_out;
        }
    }

    /// Whether the batch scheduler rejects a node after its step. Call it before `leave`.
    pub fn is_rejected(&mut self, object: &Object, dsc: &Dsc) -> bool {
        let is_out = batch::obstacle(&object.cfg, dsc).is_some();
        let is_halfway = self.recent.get(&object.uid).is_some_and(|it| {
            it.is_out_of_service
                || it.claim != Claim::Released && it.standing != Some(Standing::Settled)
        });
        // If a change has taken it out of service, the correction has to bring it back.
        if self.asked && !is_halfway && !(is_out && self.rules.is_exposed(object.uid)) {
            self.out_before.remove(&object.uid);
            self.out_before.extend(is_out.then_some(object.uid));
        }
        is_out && !self.out_before.contains(&object.uid)
    }

    /// It was looked at. `flies` says whether a disruptive attempt of it is under way or asked for,
    /// and `fails` whether its node fails on a step of its own, or its scheduler rejects it.
    pub fn leave(&mut self, object: &Object, standing: Standing, (flies, fails): (bool, bool)) {
        let uid = object.uid;
        if !self.asked {
            self.wait_parked(uid);
        }
        if flies {
            self.granted.entry(uid).and_modify(|grant| grant.used = true);
        } else if !self.asked {
            self.dirty |= self.granted.remove(&uid).is_some();
        }
        if let Some(recent) = self.recent.get_mut(&uid)
            && recent.standing != Some(standing)
        {
            if recent.standing.replace(standing) == Some(Standing::Settled) {
                recent.claim = Claim::Released;
            }
            recent.is_out_of_service &= !recent.has_left_scheduler(object);
            self.dirty = true;
        }
        let ails = self.down || standing == Standing::Failed;
        let under = if ails { self.rules.covering(object) } else { Vec::new() };
        self.dirty |= self.ailing.contains_key(&uid) == under.is_empty();
        let is_silent =
            self.down && !under.is_empty() && object.cfg.text("/physState") != Some("POWER_OFF");
        self.dirty |=
            if is_silent || fails { self.troubled.insert(uid) } else { self.troubled.remove(&uid) };
        let has_relapsed = fails && self.has_converged(uid);
        self.dirty |=
            if has_relapsed { self.relapsed.insert(uid) } else { self.relapsed.remove(&uid) };
        if under.is_empty() {
            self.ailing.remove(&uid);
        } else {
            self.ailing.insert(uid, under);
        }
    }

    /// An object is no longer decided for.
    pub fn forget(&mut self, uid: Uid) {
        self.withdraw(uid);
        self.lost.forget(uid);
        self.dirty |= self.granted.remove(&uid).is_some() || self.ailing.remove(&uid).is_some();
        self.recent.remove(&uid);
        self.troubled.remove(&uid);
        self.relapsed.remove(&uid);
        self.out_before.remove(&uid);
        self.unproven.remove(&uid);
        self.scheduled.remove(&uid);
        self.tried.remove(&uid);
    }

    fn withdraw(&mut self, uid: Uid) {
        if let Some(rank) = self.ranks.remove(&uid) {
            self.waiters.remove(&(rank, uid));
            self.dirty = true;
        }
    }

    /// May this step go?
    pub fn ask(&mut self, ask: Ask<'_>) -> Verdict {
        let Ask { object, module, differs, occupancy, changes, now } = ask;
        if let Some(hold) = self.lost.hold(&self.rules, object, differs, now) {
            if hold.on == On::MaxLost {
                self.stranded.insert(object.uid);
            }
            return Verdict::Wait(hold.told_by(self.ahead));
        }
        let under = self.rules.covering(object);
        if under.is_empty() {
            return Verdict::Go;
        }
        let turn = || Hold::new("", On::Turn, "the next object is about to be chosen");
        if std::mem::replace(&mut self.asked, true) {
            // One step of an object at a time.
            return Verdict::Wait(turn());
        }
        match self.granted.get(&object.uid) {
            Some(grant) if !grant.used => return Verdict::Go,
            // The step before this one has ended.
            Some(_) => drop(self.granted.remove(&object.uid)),
            None => {}
        }
        let rank = self.rules.rank(object.uid, &under, occupancy);
        if self.ranks.get(&object.uid) != Some(&rank) {
            self.withdraw(object.uid);
        }
        self.ranks.insert(object.uid, rank);
        let held = self.waiters.get(&(rank, object.uid));
        let same = held.filter(|held| {
            (&held.module, &held.under, held.revision, &held.changes)
                == (module, &under, object.revision, &changes)
                && !held.is_parked
        });
        let hold = same.and_then(|held| held.hold.clone());
        if same.is_none() {
            self.dirty = true;
            let (module, revision) = (module.clone(), object.revision);
            let waiter = Waiter {
                module,
                under,
                revision,
                changes,
                hold: None,
                is_parked: false,
                occupancy,
            };
            self.waiters.insert((rank, object.uid), waiter);
        }
        Verdict::Wait(hold.unwrap_or_else(turn))
    }

    /// Lets through whom it can at `now`, in order, and returns the objects to be looked at: those
    /// let through, and those of whom something else is to be said.
    pub fn round(&mut self, now: Millis) -> Vec<Uid> {
        if !self.dirty && now < self.wake {
            return Vec::new();
        }
        self.dirty = false;
        self.wake = Millis::NEVER;
        self.watched_since.get_or_insert(now);
        let (rules, now) = (self.rules.clone(), self.ahead.day(now));
        let braked = self.decide(now);
        let mut tally = self.tally(now);
        tally.brake(braked);
        self.release_presumed(&mut tally, now);
        let mut news: Vec<Uid> = std::mem::take(&mut self.stranded).into_iter().collect();
        news.extend(std::mem::take(&mut self.unjudged));
        let (mut granted, mut deferred) = (Vec::new(), self.deferred(now));
        deferred.extend(self.behind_parked(now));
        for ((rank, uid), waiter) in self.waiters.iter_mut().filter(|it| !it.1.is_parked) {
            let candidate = Candidate {
                uid: *uid,
                revision: waiter.revision,
                module: &waiter.module,
                under: &waiter.under,
                holds: self.recent.get(uid).is_some_and(|recent| recent.holds(now)),
                ails: self.ailing.contains_key(uid)
                    || self.recent.get(uid).is_some_and(|recent| recent.holds(now)),
            };
            match deferred.remove(uid).map_or_else(|| tally.admits(&rules, &candidate, now), Err) {
                Ok(()) => {
                    tally.add(&rules, &candidate, now);
                    granted.push((*rank, *uid));
                }
                Err(hold) => {
                    let hold = hold.by_day(self.ahead);
                    self.wake = self.wake.min(hold.until.unwrap_or(Millis::NEVER));
                    if waiter.hold.as_ref() != Some(&hold) {
                        let (was, is) = (waiter.hold.as_ref().map(|h| h.on), hold.on);
                        if was != Some(is) {
                            news.push(*uid);
                        }
                        waiter.hold = Some(hold);
                    }
                }
            }
        }
        for key in granted {
            let Some(waiter) = self.waiters.remove(&key) else { continue };
            self.ranks.remove(&key.1);
            self.note_canary(key.1, &waiter);
            let grant = Grant { module: waiter.module, under: waiter.under, used: false };
            self.granted.insert(key.1, grant);
            news.push(key.1);
        }
        news
    }
}
