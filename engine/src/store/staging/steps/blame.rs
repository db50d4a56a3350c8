//! Finds the write that a failed or paused canary has got. Writes begin their rollout together,
//! but the nodes of one may be frozen or disconnected until the others are done.

use super::PENDING_MAX;
use crate::{
    model::id::{Revision, Uid},
    store::{
        Store,
        staging::{Ending, Record},
    },
};

impl Store {
    /// Whether the rollout from `base` has begun with an object that a write may have changed.
    fn has_reached(&self, policy: Uid, base: Revision, record: &Record) -> bool {
        let begun = self.rules.ledger().begun_objects(policy, base);
        begun.filter_map(|it| self.objects.get(&it)).any(|it| record.may_concern(it))
    }

    /// Keeps what an undo needs of the open writes that the rollout from `base` has not reached.
    pub(super) fn keep_unreached(&mut self, policy: Uid, base: Revision) {
        let open = self.rollout_history(policy).filter(|it| it.ending == Ending::Open);
        let open: Vec<_> = open.map(|it| (it.write, self.has_reached(policy, base, it))).collect();
        let Some(rollout) = self.staging.rollouts.get_mut(&policy) else { return };
        for (write, is_reached) in open {
            match rollout.edits.get(&write).filter(|_| !is_reached) {
                Some(edits) => rollout.unreached.insert(write, edits.clone()),
                None => rollout.unreached.remove(&write),
            };
        }
        while rollout.unreached.len() > PENDING_MAX {
            rollout.unreached.pop_first();
        }
    }

    /// Makes the latest write to the canaries of the rollout from `base` the open one.
    pub(super) fn blame_reached(&mut self, policy: Uid, base: Revision) -> Option<()> {
        let rollout = self.staging.rollouts.get(&policy)?;
        let is_suspect = |it: &&Record| {
            it.ending == Ending::Open
                || it.ending == Ending::Done && rollout.unreached.contains_key(&it.write)
        };
        let record = rollout
            .history
            .0
            .iter()
            .rev()
            .filter(is_suspect)
            .find(|it| self.has_reached(policy, base, it))?
            .clone();
        let rollout = self.staging.rollouts.get_mut(&policy)?;
        if rollout.history.open_write() != Some(record.write) {
            if let Some(edits) = rollout.unreached.remove(&record.write) {
                rollout.edits.entry(record.write).or_insert(edits);
            }
            rollout.history.0.retain(|it| it.revision != record.revision);
            rollout.add_step_record(Record { ending: Ending::Open, ..record });
        }
        Some(())
    }
}
