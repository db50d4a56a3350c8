//! A node gets its changes together. If its error names no resource, any of them may be the cause.

use std::{collections::BTreeSet, sync::Arc};

use super::{Rollout, StagedChange, Staging, Trial, change::Evidence};
use crate::{
    model::{
        id::{Revision, Uid},
        object::Object,
    },
    store::Store,
};

impl Staging {
    /// The state to which a node returns, under all of its policies: from before the changes with
    /// which it has failed, and before the unproven versions that its later changes have replaced.
    pub(super) fn before_failures(&self, node: Uid, previous: Arc<Object>) -> Arc<Object> {
        let trials =
            self.changes().filter(|it| it.is_staged()).filter_map(|it| it.trials.get(&node));
        let lost = trials.filter(|it| {
            !it.is_final && (it.verdict.failure.is_some() || it.revision > previous.revision)
        });
        let all = lost.filter_map(|it| it.previous.as_ref());
        all.filter(|it| it.revision < previous.revision)
            .min_by_key(|it| it.revision)
            .cloned()
            .unwrap_or(previous)
    }
}

impl Rollout {
    /// Starts the changes again that were reverted for a failure which an undo or a correction
    /// attributes to another write. A correction does not outweigh what the failure names.
    pub(super) fn acquit(&mut self, guilty: Revision, is_undo: bool) {
        for change in &mut self.changes {
            if (is_undo || !change.is_implicated) && change.suspects.remove(&guilty) {
                change.reverted.clear();
                self.history.reopen(change.write);
            }
        }
    }

    /// The other writes that may have caused the failure of a change.
    pub(super) fn suspects(&self, failed: &StagedChange) -> BTreeSet<Revision> {
        let is_unexplained = |it: &StagedChange| {
            it.reverted.is_empty() && it.blame().is_some_and(|it| it.0 < Evidence::Resource)
        };
        let has_failed = |change: &StagedChange, node: &Uid| {
            change.trials.get(node).is_some_and(|it| it.verdict.failure.is_some())
        };
        let is_suspect = |it: &&StagedChange| {
            if !failed.reverted.is_empty() {
                return failed.suspects.contains(&it.write);
            }
            is_unexplained(failed)
                && is_unexplained(it)
                && it.trials.keys().any(|node| has_failed(it, node) && has_failed(failed, node))
        };
        let others = self.changes.iter().filter(|it| it.is_staged() && it.write != failed.write);
        let urgent = failed.trials.values().flat_map(Trial::urgent_causes).map(|it| it.1);
        // Once it is reverted, its trials are gone.
        let noted = failed
            .suspects
            .iter()
            .copied()
            .filter(|it| !failed.reverted.is_empty() && self.history.is_urgent(*it));
        others.filter(is_suspect).map(|it| it.write).chain(urgent).chain(noted).collect()
    }
}

impl Store {
    /// The revisions of the other writes that may have caused the failure of one.
    pub fn suspects_beside(&self, policy: Uid, write: Revision) -> BTreeSet<Revision> {
        let Some(rollout) = self.staging.rollouts.get(&policy) else { return BTreeSet::new() };
        let own = rollout.changes.iter().filter(|it| it.write == write);
        own.flat_map(|it| rollout.suspects(it)).map(|it| rollout.history.revision_of(it)).collect()
    }

    /// The revision of a write, or of its latest correction.
    pub(crate) fn revision_of(&self, policy: Uid, write: Revision) -> Revision {
        self.staging.rollouts.get(&policy).map_or(write, |it| it.history.revision_of(write))
    }

    /// Whether an undo has anything to restore of a write.
    pub(crate) fn can_undo(&self, policy: Uid, write: Revision) -> bool {
        self.staging.rollouts.get(&policy).is_some_and(|it| it.is_restorable(write))
    }
}
