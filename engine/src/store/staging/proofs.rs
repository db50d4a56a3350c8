//! Keeps a change that is done on the nodes that an earlier change may yet revert.

use std::sync::Arc;

use super::{StagedChange, Trial};
use crate::{
    model::{id::Uid, object::Object},
    store::Store,
};

impl Store {
    /// Adds a change that is done to the states to which its nodes return if an earlier change
    /// fails. A change of the same resource is left out, because it may depend on the earlier one.
    pub(super) fn keep_through_reverts(&mut self, done: &StagedChange) {
        let resources = done.resources();
        for (uid, trial) in done.trials.iter().filter(|it| it.1.verdict.failure.is_none()) {
            let Some(before) = &trial.previous else { continue };
            let is_earlier = |change: &StagedChange| {
                change.trials.get(uid).is_some_and(|it| it.revision <= before.revision)
                    && change.resources().is_disjoint(&resources)
            };
            let is_needed = trial.loss.is_none() && self.staging.changes().any(is_earlier);
            let Some(after) = is_needed.then(|| self.state_after(*uid, trial)).flatten() else {
                continue;
            };
            let mut rollouts = std::mem::take(&mut self.staging.rollouts);
            let changes = rollouts.values_mut().flat_map(|it| &mut it.changes);
            for change in changes.filter(|it| is_earlier(it)) {
                if let Some(Trial { previous: Some(previous), .. }) = change.trials.get_mut(uid) {
                    *previous = Arc::new(self.rebased(previous, before, &after));
                }
            }
            self.staging.rollouts = rollouts;
        }
    }

    /// What a node has enforced since the release of a trial, without later changes. `None` if it
    /// got a change with that release which is not done.
    fn state_after(&self, node: Uid, done: &Trial) -> Option<Arc<Object>> {
        let others = self.staging.changes().filter_map(|it| it.trials.get(&node));
        let later = others.filter(|it| it.revision >= done.revision);
        let enforced = self.staging.held.get(&node).or_else(|| self.object(node));
        let states = later.map(|it| it.previous.as_ref()).chain([enforced]);
        let oldest = states.min_by_key(|it| it.map(|it| it.revision))??;
        (oldest.revision >= done.revision).then(|| oldest.clone())
    }
}
