//! Keeps the steps in view that something other than a policy holds back for a while, such as the
//! quorum guard. Otherwise their rollout would seem to be over, and a later write would pass its
//! bake or its pause.

use super::{Ask, Gate, Waiter};
use crate::{
    model::{id::Uid, time::Millis},
    store::policy::{Hold, On, Rules},
};

/// How long a new rollout waits for its best canary, in milliseconds.
const CANARY_WAIT_MS: u64 = 10_000;

impl Gate {
    /// Notes a step of the object that is being looked at. It is not let through.
    pub(crate) fn park(&mut self, Ask { object, module, occupancy, changes, .. }: Ask<'_>) {
        let under = self.rules.covering(object);
        if self.parked.is_none() && !under.is_empty() && !changes.is_empty() {
            let (module, revision) = (module.clone(), object.revision);
            self.parked = Some(Waiter {
                module,
                under,
                revision,
                changes,
                hold: None,
                is_parked: true,
                occupancy,
            });
        }
    }

    /// The steps that let a better canary go first, each with its hold. A former canary is parked
    /// until it has been polled again.
    pub(super) fn behind_parked(&self, now: Millis) -> Vec<(Uid, Hold)> {
        let suitability = |uid: Uid| self.ranks.get(&uid).copied().map(Rules::suitability);
        let mut all = Vec::new();
        for policy in self.rules.policies().filter(|it| !it.limits.canary.is_empty()) {
            let unused = policy
                .position
                .as_ref()
                .filter(|it| it.stage == 1 && self.rules.ledger().begun(policy.uid, it.base) == 0);
            let until = unused.map(|it| it.since.after_ms(CANARY_WAIT_MS));
            let Some(until) = until.filter(|it| now < *it) else { continue };
            let mut waiters = self.waiters_of(policy.uid);
            let Some((first, _)) = waiters.next().filter(|it| it.1.is_parked) else { continue };
            let why = "the next object is about to be chosen";
            let hold = Hold::new(policy.name.as_str(), On::Turn, why).until(until);
            let worse = waiters.filter(|it| suitability(it.0) > suitability(first));
            all.extend(worse.map(|it| (it.0, hold.clone())));
        }
        all
    }

    /// Replaces the waiting step of an object that has not asked by its parked one, if it has one.
    pub(super) fn wait_parked(&mut self, uid: Uid) {
        let Some(waiter) = self.parked.take() else { return self.withdraw(uid) };
        let rank = self.rules.rank(uid, &waiter.under, waiter.occupancy);
        if self.waiters.get(&(rank, uid)) != Some(&waiter) {
            self.withdraw(uid);
            self.ranks.insert(uid, rank);
            self.waiters.insert((rank, uid), waiter);
            self.dirty = true;
        }
    }
}
