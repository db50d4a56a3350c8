//! Keeps the steps in view that something other than a policy holds back for a while, such as the
//! quorum guard. Otherwise their rollout would seem to be over, and a later write would pass its
//! bake or its pause.

use super::{Ask, Gate, Waiter};
use crate::model::id::Uid;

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
