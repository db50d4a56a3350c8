//! Tells the steps of the change that a policy rolls out from those of later writes, which wait
//! for their own rollout. So no unrelated write passes a pause or a failure.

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

impl Gate {
    pub(super) fn waiters_of(&self, policy: Uid) -> impl Iterator<Item = (Uid, &Waiter)> + Clone {
        let all = self.waiters.iter().map(|(key, waiter)| (key.1, waiter));
        all.filter(move |it| it.1.under.iter().any(|cover| cover.policy == policy))
    }

    /// A position with the digests of the plans that wait for its change.
    pub(super) fn with_changes(&self, policy: Uid, mut position: Position) -> Position {
        let own = self.waiters_of(policy).filter(|it| it.1.revision <= position.base);
        let own = own.filter(|it| !self.rules.ledger().has_begun(policy, position.base, it.0));
        for change in own.filter_map(|it| it.1.change).collect::<BTreeSet<u64>>() {
            position.changes.extend((position.changes.len() < CHANGES_MAX).then(|| text(change)));
        }
        position
    }

    /// `None` if the rollout does not know its change.
    pub(super) fn kin(
        &self,
        policy: &Policy,
        (uid, waiter): (Uid, &Waiter),
        now: Millis,
    ) -> Option<Kin> {
        let position = policy.position.as_ref().filter(|_| !policy.limits.canary.is_empty())?;
        let has_begun = self.rules.ledger().has_begun(policy.uid, position.base, uid);
        let is_known = waiter.revision <= position.through;
        if position.outcome == Some(Outcome::Undone) {
            return Some(if has_begun && is_known { Kin::Own } else { Kin::Other });
        }
        position.changes.first()?;
        let is_old = waiter.revision <= position.base;
        // A canary that has failed, or is halfway, gets each write at once.
        let ails = || {
            self.ailing.contains_key(&uid) || self.recent.get(&uid).is_some_and(|it| it.holds(now))
        };
        let is_same = || waiter.change.is_some_and(|it| position.changes.contains(&text(it)));
        Some(match () {
            () if has_begun && (is_old || ails()) => Kin::Continued,
            () if has_begun || !is_old && !is_same() => Kin::Other,
            () if is_known => Kin::Own,
            () => Kin::Repeated,
        })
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
                    "its change waits for the rollout of an earlier one; see `kraken rollout status`",
                )
            };
            let held = self
                .waiters_of(policy.uid)
                .filter(|it| restarts || self.kin(policy, *it, now) == Some(Kin::Other));
            all.extend(held.map(|it| (it.0, Hold::new(policy.name.as_str(), on, why))));
        }
        all
    }
}
