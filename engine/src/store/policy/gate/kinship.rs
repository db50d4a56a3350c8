//! Tells the steps of the change that a policy rolls out from those of later writes, which wait
//! for their own rollout. So no unrelated write passes a pause or a failure, and each distinct
//! change has a canary.

use std::collections::{BTreeMap, BTreeSet};

use super::{Gate, Waiter};
use crate::{
    model::{id::Uid, time::Millis},
    store::policy::{Hold, On, Outcome, Policy, Position, rollout::advance},
};

/// Most plans by which a rollout knows its change.
const CHANGES_MAX: usize = 64;

/// How a step that waits is related to a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kin {
    /// It is part of the change.
    Own,
    /// It is another step of an object that the rollout has begun with.
    Continued,
    /// It looks like the change, but its object was written since the rollout last looked.
    Repeated,
    /// It is part of another change.
    Other,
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

    /// A position with the digests of the plans that wait for its change, and that its canaries have.
    pub(super) fn with_changes(&self, policy: Uid, mut position: Position) -> Position {
        let (base, ledger) = (position.base, self.rules.ledger());
        let own = self
            .waiters_of(policy)
            .filter(|it| it.1.revision <= base && !ledger.has_begun(policy, base, it.0));
        add(&mut position.changes, own.filter_map(|it| it.1.change));
        let canaries = self
            .granted
            .iter()
            .filter(|it| position.stage == 1 && ledger.has_begun(policy, base, *it.0));
        add(&mut position.tried, canaries.filter_map(|it| it.1.change));
        position
    }

    /// After the first stage: the plans that several objects wait with, and that no canary has got.
    fn untried(&self, policy: Uid, position: &Position) -> BTreeSet<u64> {
        if position.stage == 1 || position.tried.is_empty() {
            return BTreeSet::new();
        }
        let (all, mut seen) =
            (self.waiters_of(policy).filter_map(|it| it.1.change), BTreeSet::new());
        let mut shared: BTreeSet<u64> = all.filter(|it| !seen.insert(*it)).collect();
        shared.retain(|it| !position.tried.contains(&text(*it)));
        shared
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
            // A canary that has failed, or is halfway, gets each write at once.
            let ails = || {
                self.ailing.contains_key(&uid)
                    || self.recent.get(&uid).is_some_and(|it| it.holds(now))
            };
            let is_same = || waiter.change.is_some_and(|it| position.changes.contains(&text(it)));
            match () {
                () if position.outcome == Some(Outcome::Undone) => {
                    if has_begun && is_known {
                        Kin::Own
                    } else {
                        Kin::Other
                    }
                }
                () if has_begun && (is_old || ails()) => Kin::Continued,
                () if has_begun || !is_old && !is_same() => Kin::Other,
                () if waiter.change.is_some_and(|it| untried.contains(&it)) => Kin::Other,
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
                self.kins(policy, now).into_iter().filter(|it| restarts || it.1 == Kin::Other);
            all.extend(held.map(|it| (it.0, Hold::new(policy.name.as_str(), on, why))));
        }
        all
    }
}
