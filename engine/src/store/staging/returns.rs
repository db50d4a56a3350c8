//! What an undo leaves of a change, and whether it gives nodes anything that is not proven.

use std::{collections::BTreeSet, sync::Arc};

use super::{StagedChange, change::Unit, difference::is_context, record::Recorder};
use crate::model::{
    id::{Name, Revision, Uid},
    inherit,
    object::Object,
    resource,
};

impl Recorder<'_> {
    /// What is left of an undone change, if other writes give its paths to the same nodes. Its
    /// failures then stand.
    pub(super) fn remainder(&self, undone: &StagedChange) -> Option<StagedChange> {
        let (store, mut units) = (&*self.store, BTreeSet::new());
        let mut still_waits = |uid: &&Uid| {
            let both = store.staging.held.get(*uid).zip(store.object(**uid));
            let mut pending = both.map_or_default(|(old, new)| store.units(old, new));
            pending.retain(|it| undone.has_path(&it.0) && !is_context(&it.0));
            // A tombstone repeats the identity of what the undo takes back.
            if let Some(node) = both.filter(|_| !pending.is_empty()).map(|it| store.effective(it.1))
            {
                pending.retain(|it| !is_undo_mark(&node, it));
            }
            units.extend(pending.iter().cloned());
            !pending.is_empty()
                && !undone.exposed.contains_key(*uid)
                && !undone.returned.contains(*uid)
        };
        let waiting: imbl::OrdSet<Uid> =
            undone.waiting.iter().filter(&mut still_waits).copied().collect();
        let has_no_removal_left = undone.removes > 0 && units.iter().all(|it| it.2);
        let mut rest = StagedChange { waiting, units: Arc::new(units), ..undone.clone() };
        if has_no_removal_left {
            (rest.removes, rest.progress) = <_>::default();
        }
        (rest.is_staged() && !rest.waiting.is_empty()).then_some(rest)
    }

    /// Whether an undo uncovers other values on a node that never had what it takes back.
    pub(super) fn uncovers(&self, change: &StagedChange, ended: &[StagedChange]) -> bool {
        let never_had = |node: &Uid| {
            let has_had =
                |it: &StagedChange| it.exposed.contains_key(node) || it.returned.contains(node);
            let is_taken_back = |it: &StagedChange| {
                it.trials.contains_key(node) && change.units.iter().all(|unit| it.has_path(&unit.0))
            };
            ended.iter().any(|it| it.waiting.contains(node) && !has_had(it))
                && !ended.iter().any(is_taken_back)
        };
        let node =
            change.waiting.iter().find(|it| never_had(it)).and_then(|it| self.store.object(*it));
        let node = node.map(|it| self.store.effective(it));
        node.is_some_and(|node| !change.units.iter().all(|it| is_undo_mark(&node, it)))
    }

    /// Whether an undo brings nodes back to a profile that was edited after the undone write.
    pub(super) fn is_newer(&self, change: &StagedChange, undone: Revision) -> bool {
        let gained = change.units.iter().filter(|it| it.2 && !is_context(&it.0));
        let sources: BTreeSet<&Name> = gained.flat_map(|it| &it.1).collect();
        let node = change.waiting.iter().next().and_then(|it| self.store.object(*it));
        let mut edited = self.store.of_kind(inherit::PROFILE_KIND).filter(|it| {
            it.revision > undone
                && sources.contains(&it.key.name)
                && !self.profiles.contains_key(&it.key.name)
        });
        edited
            .next()
            .and(node)
            .map(|it| self.store.effective(it))
            .is_some_and(|node| !change.units.iter().all(|it| is_undo_mark(&node, it)))
    }
}

/// Whether a unit only tells a node what to restore.
fn is_undo_mark(node: &Object, unit: &Unit) -> bool {
    let path = unit.0.as_str();
    resource::is_undo_path(path)
        || resource::split(path).is_some_and(|it| resource::is_restored(&node.cfg, it.0))
}
