//! Tells the steps of the change that a policy rolls out from those of later writes, which wait
//! for their own rollout. So no unrelated write passes a pause or a failure, and each distinct
//! change has a canary.

use std::collections::{BTreeMap, BTreeSet};

use super::{Gate, Waiter};
use crate::{
    model::{dsc::Dsc, id::Uid, object::Object, time::Millis},
    store::policy::{Hold, On, Outcome, Policy, Position, rollout::advance},
};

/// Most steps by which a rollout knows its change.
const CHANGES_MAX: usize = 64;

/// How a step that waits is related to a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kin {
    /// It is part of the change.
    Own,
    /// It is another step of an object that the rollout has begun with.
    Continued,
    /// It looks like the change, but its object was written since the rollout last looked.
    Repeated,
    /// Its object also waits with another change, which it must not take along.
    Mixed,
    /// It is part of another change.
    Other,
    /// The same, and its object holds a place that the steps of the rollout may need.
    Stranded,
    /// The same, and the rollout has begun with its object, and so waits for it.
    Interrupted,
}

fn text(change: u64) -> String {
    format!("{change:016x}")
}

fn add(all: &mut BTreeSet<String>, changes: impl Iterator<Item = u64>) {
    for change in changes.collect::<BTreeSet<u64>>() {
        all.extend((all.len() < CHANGES_MAX).then(|| text(change)));
    }
}

impl Gate {
    pub(super) fn waiters_of(&self, policy: Uid) -> impl Iterator<Item = (Uid, &Waiter)> + Clone {
        let all = self.waiters.iter().map(|(key, waiter)| (key.1, waiter));
        all.filter(move |it| it.1.under.iter().any(|cover| cover.policy == policy))
    }

    /// Adds to a position the digests of its steps that wait, and of those that its canaries have.
    pub(super) fn with_changes(&self, policy: Uid, mut position: Position) -> Position {
        let (base, ledger) = (position.base, self.rules.ledger());
        let first = position.skipped_for().unwrap_or_default();
        let own = self.waiters_of(policy).filter(|it| {
            (first..=base).contains(&it.1.revision) && !ledger.has_begun(policy, base, it.0)
        });
        add(&mut position.changes, own.flat_map(|it| &it.1.changes).copied());
        let stored = self.rules.policy(policy).and_then(|it| it.position.as_ref());
        let is_first = stored.is_some_and(|it| it.stage == 1);
        let granted = self.tried.get(&policy).filter(|it| it.0 == base && is_first);
        // Another object may have taken the place of one that was let through.
        let tried = granted.into_iter().flat_map(|it| &it.1);
        let tried = tried.filter(|it| ledger.has_begun(policy, base, it.0));
        add(&mut position.tried, tried.map(|it| it.1));
        position
    }

    /// Notes the steps of an object that is let through in a first stage.
    pub(super) fn note_canary(&mut self, uid: Uid, waiter: &Waiter) {
        for policy in waiter.under.iter().filter_map(|it| self.rules.policy(it.policy)) {
            let Some(position) = policy.position.as_ref().filter(|it| it.stage == 1) else {
                continue;
            };
            let (base, tried) = self.tried.entry(policy.uid).or_default();
            if std::mem::replace(base, position.base) != position.base {
                tried.clear();
            }
            tried.extend(waiter.changes.iter().map(|it| (uid, *it)));
        }
    }

    /// After the first stage: the steps that several objects wait with, and that no canary has got.
    fn untried(&self, policy: Uid, position: &Position) -> BTreeSet<u64> {
        if position.stage == 1 || position.tried.is_empty() {
            return BTreeSet::new();
        }
        let (all, mut seen) =
            (self.waiters_of(policy).flat_map(|it| &it.1.changes).copied(), BTreeSet::new());
        let mut shared: BTreeSet<u64> = all.filter(|it| !seen.insert(*it)).collect();
        shared.retain(|it| !position.tried.contains(&text(*it)));
        shared
    }

    /// Notes whether an object has yet to get a value at one of the unproven paths.
    pub(super) fn note_unproven(&mut self, object: &Object, dsc: &Dsc) {
        let differs = |path: &String| {
            object.cfg.get(path).zip(dsc.value(path)).is_some_and(|it| it.0 != it.1)
        };
        let is_unproven = self.rules.policies().any(|policy| {
            policy.position.iter().flat_map(|it| &it.unproven).any(differs) && policy.covers(object)
        });
        let uid = object.uid;
        self.dirty |=
            if is_unproven { self.unproven.insert(uid) } else { self.unproven.remove(&uid) };
    }

    /// Whether a step of a policy's rollout waits that none of its canaries has got.
    pub(super) fn has_untried(&self, policy: &Policy) -> bool {
        policy.position.as_ref().filter(|it| !it.tried.is_empty()).is_some_and(|position| {
            let untried = &position.changes - &position.tried;
            let mut waiting = self.waiters_of(policy.uid).flat_map(|it| &it.1.changes);
            !untried.is_empty() && waiting.any(|it| untried.contains(&text(*it)))
        })
    }

    /// The steps that wait for a policy, unless its rollout does not know its change.
    pub(super) fn kins(&self, policy: &Policy, now: Millis) -> Vec<(Uid, Kin)> {
        let Some(position) = policy.position.as_ref().filter(|it| !it.changes.is_empty()) else {
            return Vec::new();
        };
        let untried = self.untried(policy.uid, position);
        let kin = |uid: Uid, waiter: &Waiter| {
            let has_begun = self.rules.ledger().has_begun(policy.uid, position.base, uid);
            let (is_old, is_known) =
                (waiter.revision <= position.base, waiter.revision <= position.through);
            let holds = self.recent.get(&uid).is_some_and(|it| it.holds(now));
            let other = if holds { Kin::Stranded } else { Kin::Other };
            let known =
                waiter.changes.iter().filter(|it| position.changes.contains(&text(**it))).count();
            let is_same = known == waiter.changes.len();
            let is_tried = waiter.changes.is_disjoint(&untried);
            let has_tried = waiter.changes.iter().any(|it| position.tried.contains(&text(*it)));
            match () {
                () if position.outcome == Some(Outcome::Undone) => {
                    if has_begun && is_known {
                        Kin::Own
                    } else {
                        Kin::Other
                    }
                }
                () if position.skipped_for().is_some_and(|it| waiter.revision < it) => other,
                () if position.skipped_for().is_some()
                    && !has_begun
                    && self.unproven.contains(&uid) =>
                {
                    other
                }
                () if has_begun
                    && (is_old || holds && (is_same && is_tried || position.stage == 1)) =>
                {
                    Kin::Continued
                }
                // A canary that has failed gets each write at once.
                () if has_begun && self.ailing.contains_key(&uid) => Kin::Continued,
                () if !has_begun && !is_old && !is_same && known > 0 => Kin::Mixed,
                () if has_begun && holds => Kin::Interrupted,
                () if has_begun || !is_old && !is_same => other,
                () if !is_tried && !holds && has_tried => Kin::Mixed,
                () if !is_tried => other,
                () if is_known => Kin::Own,
                () => Kin::Repeated,
            }
        };
        self.waiters_of(policy.uid).map(|(uid, waiter)| (uid, kin(uid, waiter))).collect()
    }

    /// The steps that wait for another rollout than the present one, each with its hold.
    pub(super) fn deferred(&self, now: Millis) -> BTreeMap<Uid, Hold> {
        let mut all = BTreeMap::new();
        for policy in self.rules.policies().filter(|it| !it.limits.canary.is_empty()) {
            let Some(position) = policy.position.as_ref().filter(|it| !it.changes.is_empty())
            else {
                continue;
            };
            let restarts = advance(policy, &self.facts(policy, now))
                .is_some_and(|it| it.base != position.base);
            let (on, why) = if restarts {
                (On::Begin, "there is a newer change: its rollout is about to begin")
            } else {
                (
                    On::Earlier,
                    "its change waits for the rollout of another one; see `kraken rollout status`",
                )
            };
            let held =
                self.kins(policy, now).into_iter().filter(|it| restarts || it.1 >= Kin::Mixed);
            all.extend(held.map(|it| (it.0, Hold::new(policy.name.as_str(), on, why))));
        }
        all
    }
}
