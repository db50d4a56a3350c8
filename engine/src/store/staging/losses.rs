//! Finds the canaries from which a write takes an earlier change.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    StagedChange,
    change::{Kind, Loss, Unit},
    difference::{is_context, paths, resource_of},
    hold::Moved,
    record::Nodes,
};
use crate::store::Store;

impl Store {
    /// Marks the nodes from which the write takes an earlier change. If one loses only some of its
    /// resources, those become a change of their own, which needs another canary.
    pub(super) fn mark_losses(&self, changes: &mut Vec<StagedChange>, nodes: &Nodes<'_>) {
        for (uid, (Moved { before, .. }, difference)) in nodes {
            let is_tried =
                |it: &StagedChange| it.kind == Kind::Candidate && it.trials.contains_key(uid);
            let indexes = (0..changes.len()).filter(|it| is_tried(&changes[*it]));
            for index in indexes.collect::<Vec<_>>() {
                let old = &mut changes[index];
                // Without its template, it proves nothing about a secret or a list of nodes.
                let is_lost = |it: &&Unit| old.has_path(&it.0) && !(is_context(&it.0) && it.2);
                let lost = difference.touched.iter().filter(is_lost);
                let lost: BTreeSet<&str> = lost.map(|it| resource_of(&it.0)).collect();
                if lost.is_empty() {
                    continue;
                }
                let (gone, rest): (BTreeSet<Unit>, BTreeSet<Unit>) =
                    old.units.iter().cloned().partition(|it| lost.contains(resource_of(&it.0)));
                let other = (!rest.is_empty())
                    .then(|| StagedChange { units: Arc::new(rest), ..old.clone() });
                // A value that only this node had says nothing about the others.
                let is_shared = |(path, source, _): &Unit| {
                    let mut others = old.waiting.iter().filter_map(|it| self.object(*it));
                    source.is_some()
                        || others
                            .any(|it| it.cfg.get(path.as_str()) == before.cfg.get(path.as_str()))
                };
                let touched = paths(&difference.touched);
                let is_hidden = gone.iter().filter(|it| touched.contains(&it.0)).any(is_shared);
                old.units = Arc::new(gone);
                // If it returns to what it enforces, it keeps the change.
                let loses = difference.pending.iter().any(|it| old.has_path(&it.0));
                if let Some(trial) = old.trials.get_mut(uid) {
                    trial.loss =
                        loses.then_some(if is_hidden { Loss::Hidden } else { Loss::Corrected });
                }
                changes.extend(other);
            }
        }
    }
}
