//! Follows the writes under policies with the default scope. Their stages hold disruptive steps
//! and not nodes, so the leader's gate advances them. History, undo and guards are those of all
//! rollouts.
//!
//! A write that may disrupt objects of such a policy is one of these:
//!
//! * It also changes that policy, or labels objects out of it. The earlier limits then stage it as
//!   with `scope: all`.
//! * It changes the same paths of a canary while the rollout is stopped, paused or baking. It is
//!   then a correction, and is undone with what it corrects.
//! * Any other is recorded once the gate begins a rollout for it.

mod blame;
mod urgency;

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};

use super::{
    Ending, Record, Rollout, Write,
    advance::rewritten,
    change::Unit,
    hold::Moved,
    undo::{self, Edit, Edits},
};
use crate::{
    model::{
        batch,
        command::Command,
        id::{Revision, Uid},
        inherit,
        object::Object,
        time::Millis,
    },
    store::{
        Change, Store,
        policy::{Limits, Outcome, Policy, Position, Stand},
        staging::ROLLOUT_LEVEL,
    },
};

/// Most writes that are kept while no rollout has begun for them.
const PENDING_MAX: usize = 8;

/// The part of a write that may disrupt objects of one policy.
#[derive(Default)]
struct Disruption {
    objects: BTreeSet<Uid>,
    units: BTreeSet<Unit>,
    /// Whether it also takes one of them out of the policy.
    has_leavers: bool,
}

/// Whether a policy with these limits may let through what it held with those.
fn loosens(old: &Limits, new: Option<&Limits>) -> bool {
    new.is_none_or(|new| {
        (&old.kind, &old.selector, &old.canary) != (&new.kind, &new.selector, &new.canary)
            || old.max_in_flight.is_some() && old.max_in_flight != new.max_in_flight
            || !old.windows.is_empty() && old.windows != new.windows
    })
}

impl Rollout {
    /// Makes the writes up to the base of a new position the latest ones. `earlier` is what has
    /// become of those before them; `None` if they are rolled out again.
    fn begin_steps(&mut self, base: Revision, earlier: Option<Ending>) {
        let begun: Vec<_> = self.pending.extract_if(.., |it| it.0.revision <= base).collect();
        earlier.filter(|_| !begun.is_empty()).inspect(|it| self.history.end_all(*it));
        for (record, edits) in begun {
            self.edits.insert(record.write, edits);
            self.add_step_record(record);
        }
    }

    /// Ends the writes of which those up to a new base change the same paths.
    fn end_replaced(&mut self, base: Revision) {
        let later = || self.pending.iter().map(|it| &it.0).filter(|it| it.revision <= base);
        let replaced = self.history.0.iter().filter(|old| later().any(|it| it.overlaps(old)));
        for write in replaced.map(|it| it.write).collect::<Vec<_>>() {
            self.history.end(write, Ending::Replaced);
        }
    }

    fn add_step_record(&mut self, record: Record) {
        self.revision = record.revision;
        self.history.add(record);
    }

    /// Notes the undo of a write. Returns whether the position is that of its rollout.
    fn undo_steps(&mut self, write: Revision) -> bool {
        let Some(index) = self.pending.iter().position(|it| it.0.write == write) else {
            return self.history.open_write().is_none_or(|it| it == write);
        };
        self.history.add(Record { ending: Ending::Undone, ..self.pending.remove(index).0 });
        false
    }
}

impl Store {
    /// The policies whose stages apply to disruptive steps.
    pub fn step_policies(&self) -> impl Iterator<Item = &Policy> {
        self.rules
            .policies()
            .filter(|it| self.level >= ROLLOUT_LEVEL && !it.limits.canary.is_empty())
    }

    /// Runs before the rules know of the write, so that the earlier policies govern it.
    pub(in crate::store) fn follow_steps(&mut self, changes: &mut Vec<Change>, write: &Write<'_>) {
        let (rules, command) = (self.rules.clone(), &write.proposal.command);
        let is_decision = matches!(command, Command::Decide { .. });
        let is_write = command.txn().is_some() || matches!(command, Command::Install(_));
        if matches!(command, Command::Advance(_)) {
            return self.follow_releases(changes, write.proposal.at);
        }
        if self.level < ROLLOUT_LEVEL || !is_write && !is_decision {
            return;
        }
        for policy in rules.policies().filter(|it| it.limits.slows_steps()) {
            let own = changes.iter().find(|it| it.object().uid == policy.uid);
            let after = self.objects.get(&policy.uid).filter(|it| !it.deleting);
            let after = own.and(after).and_then(|it| Policy::read(it).ok());
            if is_decision {
                after.inspect(|it| self.follow_position(policy, it));
                continue;
            }
            let is_loosened =
                own.is_some() && loosens(&policy.limits, after.as_ref().map(|it| &it.limits));
            let is_leaving = |it: &Change| {
                it.before().is_some_and(|old| policy.covers(old) && !policy.covers(it.object()))
            };
            if policy.limits.canary.is_empty() && !is_loosened && !changes.iter().any(is_leaving) {
                continue;
            }
            let before = own.and_then(Change::before).or(self.objects.get(&policy.uid)).cloned();
            let disruption = self.disruption(policy, changes, write.is_urgent);
            let needs_guard =
                disruption.has_leavers || is_loosened && !disruption.objects.is_empty();
            if before.filter(|_| needs_guard).is_some_and(|it| self.guard_steps(&it)) {
                // Not all that such a node loses is held.
                self.withdraw_canaries(policy, write.proposal.at, changes, is_leaving);
                continue;
            }
            if !policy.limits.canary.is_empty() {
                self.follow_write(policy, &disruption, changes, write);
            }
        }
    }

    /// Keeps a failure whose canary gets a write that an earlier version of its policy has held.
    fn follow_releases(&mut self, changes: &mut Vec<Change>, at: Millis) {
        let is_held = |it: &Object| it.cfg.get(inherit::HELD_BY).is_some();
        let is_released =
            |it: &Change| it.before().is_some_and(|old| is_held(old) && !is_held(it.object()));
        for policy in self.rules.clone().policies() {
            let guard = self.staging.rollouts.get(&policy.uid).and_then(|it| it.guard.as_ref());
            if guard.and(policy.position.as_ref()).is_some_and(Position::is_stopped) {
                self.withdraw_canaries(policy, at, changes, is_released);
            }
        }
    }

    /// Tells the position if a canary is among the objects that lose the change.
    fn withdraw_canaries(
        &mut self,
        policy: &Policy,
        at: Millis,
        changes: &mut Vec<Change>,
        loses: impl Fn(&Change) -> bool,
    ) {
        let (old, ledger) = (Position::of(policy, at), self.rules.ledger());
        let is_lost =
            |it: &Change| loses(it) && ledger.has_begun(policy.uid, old.base, it.object().uid);
        if old.is_staging(policy) && changes.iter().any(is_lost) {
            let new = old.without_canary(self.revision, at);
            self.put_position(self.revision, policy.uid, &new, changes);
        }
    }

    /// A mere drain counts only with `--now`, so that it can skip the stages.
    fn disruption(&self, policy: &Policy, changes: &[Change], is_urgent: bool) -> Disruption {
        let moved = changes.iter().filter_map(|change| {
            let (before, after) = (change.before()?.clone(), change.object().clone());
            let is_meant =
                before.cfg != after.cfg && (policy.covers(&before) || policy.covers(&after));
            is_meant.then(|| Moved {
                previous: before.clone(),
                before,
                after,
                policies: Vec::new(),
            })
        });
        let (moved, mut found, mut known) =
            (moved.collect::<Vec<_>>(), Disruption::default(), BTreeMap::new());
        let differences = self.differences(&moved, false);
        for (Moved { after, .. }, difference) in moved.iter().zip(&differences) {
            let kind = self.catalog.kind(&after.key.kind);
            let add = || {
                let units = difference.touched.iter().filter(|it| {
                    kind.is_some_and(|kind| kind.may_disrupt(&it.0))
                        || is_urgent && it.0.as_str() == batch::DRAIN_STATE
                });
                units.map(|it| found.units.insert(it.clone())).count() > 0
            };
            if *known.entry(Rc::as_ptr(difference)).or_insert_with(add) {
                found.objects.insert(after.uid);
                found.has_leavers |= !policy.covers(after);
            }
        }
        found
    }

    /// Has an earlier version of a policy hold the nodes of this write. Returns whether it can.
    fn guard_steps(&mut self, before: &Object) -> bool {
        let mut guard = before.clone();
        guard.cfg.put("/scope", Some("all".into()));
        let can_guard = Policy::read(&guard).is_ok();
        if can_guard {
            self.migrate_rollouts();
            self.staging.sequence += 1;
            self.staging
                .rollouts
                .entry(before.uid)
                .or_default()
                .guard
                .get_or_insert(Arc::new(guard));
        }
        can_guard
    }

    fn follow_position(&mut self, before: &Policy, after: &Policy) {
        let is_recorded =
            self.staging.rollouts.get(&after.uid).is_some_and(|it| it.guard.is_none());
        let Some(new) = after.position.as_ref().filter(|_| is_recorded) else { return };
        self.keep_unreached(after.uid, before.position.as_ref().unwrap_or(new).base);
        if new.outcome == Some(Outcome::Failed)
            || new.outcome.is_none() && new.stand == Stand::Paused
        {
            self.blame_reached(after.uid, new.base);
        }
        let Some(rollout) = self.staging.rollouts.get_mut(&after.uid) else { return };
        if before.position.as_ref().is_none_or(|it| it.base != new.base) {
            let old = before.position.clone().unwrap_or_default();
            let begun = self.rules.ledger().begun(before.uid, old.base);
            let is_shared = !old.changes.is_disjoint(&new.changes);
            let earlier = match old.outcome {
                // Its remaining steps wait for the stages of the later write.
                None if is_shared && rollout.history.continue_latest(begun) => None,
                Some(Outcome::Undone) => None,
                None if begun > 0 => Some(Ending::Done),
                None | Some(Outcome::Outdated) => {
                    rollout.end_replaced(new.base);
                    None
                }
                _ => Some(Ending::Replaced),
            };
            rollout.begin_steps(new.base, earlier);
        }
        match rollout.history.open_write() {
            Some(_) if new.stage > after.limits.canary.len() => {
                rollout.history.end_all(Ending::Done);
            }
            Some(write) if new.outcome == Some(Outcome::Failed) => {
                rollout.history.note_failure(write, || format!("it failed in stage {}", new.stage));
            }
            _ => {}
        }
        self.staging.sequence += 1;
    }

    /// The position after the undo of its write, which makes these changes.
    fn undone_position(
        &self,
        policy: &Policy,
        (undone, at): (Revision, Millis),
        changes: &[Change],
    ) -> Position {
        let old = Position::of(policy, at);
        // A canary that a later write has changed gets that too, and so becomes its canary.
        let is_mixed = self.pending_write(policy.uid).is_some_and(|pending| {
            changes.iter().filter_map(Change::before).any(|it| {
                it.revision >= pending
                    && self.rules.ledger().has_begun(policy.uid, old.base, it.uid)
            })
        });
        // Objects return at once to what an earlier rollout has proven. A single one also does if
        // that rollout has changed something else.
        let record = self.rollout_history(policy.uid).find(|it| it.write == undone);
        let is_single = self.rules.ledger().begun(policy.uid, old.base) <= 1;
        let mut records = self.rollout_history(policy.uid);
        let earlier = records.find(|it| it.write < undone && it.ending != Ending::Undone);
        let is_safe = earlier.is_none_or(|earlier| {
            earlier.ending == Ending::Done
                || is_single && record.is_none_or(|it| !it.overlaps(earlier))
        });
        let is_safe = is_safe && !is_mixed && old.outcome != Some(Outcome::Undone);
        let outcome = Some(if is_safe { Outcome::Undone } else { Outcome::Outdated });
        let (through, stand) = (self.revision, Stand::Open);
        Position { through, stand, since: at, is_held: false, urgent: None, outcome, ..old }
    }

    /// Whether a write drains a node or powers it off.
    fn parks(&self, change: &Change) -> bool {
        let is_parked = |it| batch::is_parked(&self.effective(it).cfg);
        change.before().is_some_and(|old| is_parked(change.object()) && !is_parked(old))
    }

    /// Whether a write replaces what the canaries of a position have. If they bake several writes
    /// and it replaces only some, it waits: another canary would get the rest too.
    fn replaces_steps(&self, policy: Uid, position: &Position, disruption: &Disruption) -> bool {
        let is_touched = |it: &Record| it.has_any(&disruption.units);
        let open = self.rollout_history(policy);
        let (touched, others): (Vec<_>, Vec<_>) = open
            .filter(|it| it.ending == Ending::Open && it.revision <= position.base)
            .partition(|it| is_touched(it));
        // After an undo, the steps that are left belong to the write before.
        let stepping = self.stepping_record(policy);
        let before_undo = stepping.filter(|it| it.ending == Ending::Undone).and_then(|undone| {
            let mut all = self.rollout_history(policy);
            all.find(|it| it.revision < undone.revision && it.ending != Ending::Undone)
        });
        (!touched.is_empty()
            || stepping.is_none_or(is_touched)
            || before_undo.is_some_and(is_touched))
            && (others.is_empty() || position.stand != Stand::Baking)
    }

    /// Records a write, and tells the position what it does to the canaries.
    fn follow_write(
        &mut self,
        policy: &Policy,
        disruption: &Disruption,
        changes: &mut Vec<Change>,
        write: &Write<'_>,
    ) {
        let (at, revision) = (write.proposal.at, self.revision);
        let undone = write.undone.filter(|it| it.0 == policy.uid).map(|it| it.1);
        let is_urgent = write.is_urgent && self.is_only_change(policy, disruption, (changes, at));
        let mut rollout = self.staging.rollouts.get_mut(&policy.uid);
        if let Some(rollout) = rollout.as_mut().filter(|_| undone.is_some()) {
            rollout.undone_at = Some(revision);
        }
        if let Some(undone) = undone.filter(|it| rollout.is_none_or(|all| all.undo_steps(*it))) {
            let new = self.undone_position(policy, (undone, at), changes);
            return self.put_position(revision, policy.uid, &new, changes);
        }
        let old = Position::of(policy, at);
        let is_replaced = self.replaces_steps(policy.uid, &old, disruption);
        let is_withdrawn = |change: &&Change| {
            let object = change.object();
            let has_left =
                matches!(change, Change::Removed(_)) || object.deleting || !policy.covers(object);
            has_left || is_replaced && disruption.objects.contains(&object.uid)
        };
        let has_begun =
            |it: &Change| self.rules.ledger().has_begun(policy.uid, old.base, it.object().uid);
        let takes_canary =
            old.is_staging(policy) && changes.iter().filter(is_withdrawn).any(has_begun);
        // Such a canary converges, but that neither proves the change nor ends a failure.
        let parks_canary = old.is_staging(policy)
            && (old.is_stopped() || old.stage == 1)
            && changes.iter().any(|it| has_begun(it) && self.parks(it));
        let (has_failed, mut new) = (old.is_stopped(), old.clone());
        if !disruption.objects.is_empty() {
            new.urgent = is_urgent.then_some(revision).or(old.skipped_for());
            new.unproven =
                if is_urgent { self.unproven_paths(policy, disruption) } else { new.unproven };
        }
        if !disruption.objects.is_empty() && undone.is_none() {
            let corrects = takes_canary && (has_failed || old.stand != Stand::Open);
            self.record_steps(policy.uid, (disruption, corrects), changes, write);
        }
        if takes_canary || parks_canary {
            new = new.without_canary(revision, at);
        }
        if new != old {
            self.put_position(revision, policy.uid, &new, changes);
        }
    }

    fn record_steps(
        &mut self,
        policy: Uid,
        (disruption, corrects): (&Disruption, bool),
        changes: &[Change],
        write: &Write<'_>,
    ) {
        let (revision, edits) = (self.revision, self.step_edits(disruption, changes));
        self.migrate_rollouts();
        self.staging.sequence += 1;
        let rollout = self.staging.rollouts.entry(policy).or_default();
        let corrected = rollout.history.open_write().filter(|_| corrects);
        let (revisions, count) =
            ((revision, corrected.unwrap_or(revision)), disruption.objects.len());
        let record = Record::new(revisions, write.proposal, disruption.units.iter(), count)
            .on(disruption.objects.iter());
        if let Some(earlier) = corrected {
            undo::append(rollout.edits.entry(earlier).or_default(), edits);
            rollout.history.end(earlier, Ending::Replaced);
            rollout.add_step_record(record);
        } else {
            rollout.pending.drain(..rollout.pending.len().saturating_sub(PENDING_MAX - 1));
            rollout.pending.push((record, edits));
        }
    }

    /// The disrupted objects, their profiles, and the programs that a write chooses.
    fn step_edits(&self, disruption: &Disruption, changes: &[Change]) -> Edits {
        let disrupted = changes.iter().filter(|it| disruption.objects.contains(&it.object().uid));
        let versions = disrupted.flat_map(|it| it.before().into_iter().chain([it.object()]));
        let profiles: BTreeSet<&str> = versions
            .flat_map(|it| it.cfg.texts(inherit::PROFILES))
            .filter_map(|it| it.split('@').next())
            .collect();
        let is_part = |change: &&Change| {
            let Object { uid, key, .. } = &**change.object();
            disruption.objects.contains(uid)
                || self.is_program(key) && change.before().is_some()
                || self.catalog.is_profile(&key.kind) && profiles.contains(key.name.as_str())
        };
        let edits =
            changes.iter().filter(is_part).map(|it| (it.object().key.clone(), Edit::of(it)));
        edits.filter(|it| !it.1.is_empty()).collect()
    }

    fn put_position(
        &mut self,
        index: Revision,
        policy: Uid,
        position: &Position,
        changes: &mut Vec<Change>,
    ) {
        let Some(object) = self.objects.get(&policy) else { return };
        let mut cfg = object.cfg.clone();
        for (path, value) in position.values() {
            cfg.put(path, value);
        }
        let changed = (cfg != object.cfg).then(|| rewritten(object, index, cfg));
        self.amend(changes, changed.into_iter().collect());
    }

    /// Pauses or resumes the rollout of a policy with the default scope. A resume ends one thing:
    /// the operator's pause, or else a failure, or else the pause of a stage.
    pub(super) fn pause_steps(
        &mut self,
        (index, at): (Revision, Millis),
        policy: &Policy,
        is_paused: bool,
    ) -> Vec<Change> {
        let old = Position::of(policy, at);
        let new = match () {
            () if is_paused || old.is_held => Position { is_held: is_paused, ..old },
            () if old.is_stopped() => {
                Position { stand: Stand::Open, outcome: Some(Outcome::Outdated), ..old }
            }
            () if old.stand == Stand::Paused => old.next_stage(at),
            () => return Vec::new(),
        };
        let mut changes = Vec::new();
        self.put_position(index, policy.uid, &new, &mut changes);
        changes
    }

    /// The policies with the default scope under which a write may disrupt objects, each with
    /// whether its rollout waits for an operator.
    pub fn stepping_for(&self, write: Revision) -> impl Iterator<Item = (&Policy, bool)> {
        self.step_policies().filter_map(move |policy| {
            self.staging
                .rollouts
                .get(&policy.uid)?
                .pending
                .last()
                .filter(|it| it.0.revision == write)?;
            Some((policy, policy.position.as_ref().is_some_and(Position::awaits_operator)))
        })
    }

    /// The revision of the oldest write for which a policy has yet to begin a rollout.
    pub(crate) fn pending_write(&self, policy: Uid) -> Option<Revision> {
        Some(self.staging.rollouts.get(&policy)?.pending.first()?.0.revision)
    }
}
