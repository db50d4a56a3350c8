//! Observes a resource again after a change of one in its `after`.
//!
//! What was observed before that change may be wrong now, as when a package brings a file that is
//! to be absent. Such a resource is stale: its machine sees none of its actual state until a step
//! has observed it. Then those after it are stale in turn.

use std::mem;

use super::{Attempted, Resource, Resources};
use crate::model::{dsc::Dsc, resource, time::Millis};

impl Resource {
    /// The actual state for its machine, if that must not see the real one.
    pub(super) fn without_stale(&self, prefix: &str, dsc: &Dsc) -> Option<Dsc> {
        (self.is_stale && self.is_reached(dsc)).then(|| {
            let mut rest = dsc.clone();
            rest.retain(|path, _| !path.as_str().starts_with(prefix));
            rest
        })
    }
}

impl Resources {
    /// Takes the answer to an attempt of a resource. One that has failed may have done its work.
    pub(super) fn note_answer(&mut self, prefix: &str, what: &Attempted) {
        let Some(own) = self.all.get_mut(prefix) else { return };
        own.has_acted |=
            matches!(what, Attempted::Succeeded | Attempted::Failed { .. } | Attempted::Abandoned);
        if matches!(what, Attempted::Succeeded | Attempted::FoundDone) {
            own.has_acted |= mem::take(&mut own.is_stale);
        }
    }

    /// Makes the successors of a resource stale, once it has converged after a change.
    pub(super) fn outdate_successors(&mut self, prefix: &str, dsc: &Dsc) {
        let own = self.all.get_mut(prefix).filter(|it| it.has_acted && it.is_converged(dsc));
        let Some(own) = own else { return };
        own.has_acted = false;
        let mut open = vec![prefix];
        let mut passed = Vec::new();
        while let Some(earlier) = open.pop() {
            for later in self.successors.get(earlier).into_iter().flatten() {
                // A service is watched all the time, and a tombstone needs a step anyway.
                let is_polled = |it: &&mut Resource| {
                    !later.starts_with("/services/") && resource::is_enforced(&it.cfg, later)
                };
                if let Some(it) = self.all.get_mut(later.as_str()).filter(is_polled) {
                    // Its last step has not relapsed if it is needed again.
                    let is_idle = it.status().is_none();
                    it.machine.take_if(|_| is_idle);
                    it.outdate_attempt();
                    (it.is_stale, it.inputs) = (true, 0);
                    (self.has_waiting, self.wake) = (true, Millis::ZERO);
                } else if !passed.contains(&later) {
                    passed.push(later);
                    open.push(later);
                }
            }
        }
    }
}
