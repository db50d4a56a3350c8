//! Holds a write that takes resources from too many nodes.

use std::collections::BTreeSet;

use super::{Rollout, StagedChange, difference::resource_of, record::Nodes};
use crate::model::id::{Revision, Uid};

impl Rollout {
    /// Has the changes that remove resources wait for a resume, if a write gives them to more than
    /// `limit` nodes. The changes of `write` are new.
    pub(super) fn hold_removals(&mut self, nodes: &Nodes<'_>, write: Revision, limit: usize) {
        let losers = |change: &StagedChange| -> Vec<Uid> {
            let resources: BTreeSet<&str> =
                change.units.iter().map(|it| resource_of(&it.0)).collect();
            let is_new = change.write == write && change.trials.is_empty();
            let losers = nodes.iter().filter(|(uid, (_, difference))| {
                let is_touched = |it: &&String| {
                    is_new || difference.touched.iter().any(|unit| resource_of(&unit.0) == *it)
                };
                change.is_staged()
                    && change.waiting.contains(*uid)
                    && difference
                        .removed
                        .iter()
                        .any(|it| resources.contains(it.as_str()) && is_touched(&it))
            });
            losers.map(|it| *it.0).collect()
        };
        let losers: Vec<Vec<Uid>> = self.changes.iter().map(losers).collect();
        let count = losers.iter().flatten().collect::<BTreeSet<_>>().len();
        for (change, losers) in self.changes.iter_mut().zip(losers) {
            if count > limit && !losers.is_empty() {
                (change.removes, change.progress.awaits_resume) = (count, true);
            }
        }
    }
}
