//! Finds the nodes that have only a part of a change. A node proves only what it runs, so the other
//! part becomes a change of its own.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};

use super::{
    StagedChange, Trial,
    change::{Kind, Loss, Unit},
    difference::{Difference, is_context, paths, resource_of},
    hold::Moved,
    readers::is_input,
    record::Nodes,
};
use crate::{
    model::{
        id::{Revision, Uid},
        object::Object,
    },
    store::Store,
};

/// The nodes of a write by what it does to them.
pub(super) fn groups<'a>(nodes: &Nodes<'a>) -> Vec<(&'a Difference, Vec<Uid>)> {
    let (mut all, mut places) = (Vec::<(&Difference, Vec<Uid>)>::new(), BTreeMap::new());
    for (uid, (_, difference)) in nodes {
        let place = *places.entry(Rc::as_ptr(difference)).or_insert(all.len());
        all.extend((place == all.len()).then(|| (&***difference, Vec::new())));
        all[place].1.push(*uid);
    }
    all
}

impl StagedChange {
    /// Its units of the resources that `touched` changes, and the others. What a template reads
    /// counts only if the template is removed.
    fn divide<'a>(
        &self,
        touched: impl IntoIterator<Item = &'a Unit>,
    ) -> (BTreeSet<Unit>, BTreeSet<Unit>) {
        let is_lost = |it: &&Unit| self.has_path(&it.0) && !(is_context(&it.0) && it.2);
        let lost: BTreeSet<&str> =
            touched.into_iter().filter(is_lost).map(|it| resource_of(&it.0)).collect();
        self.units.iter().cloned().partition(|it| lost.contains(resource_of(&it.0)))
    }

    /// Keeps some of its units, and returns a change with the rest, if there is any.
    fn split(&mut self, (kept, rest): (BTreeSet<Unit>, BTreeSet<Unit>)) -> Option<Self> {
        self.units = Arc::new(kept);
        (!rest.is_empty()).then(|| Self { units: Arc::new(rest), ..self.clone() })
    }
}

/// Has nodes no longer wait for the part of a change that a write hides from them.
pub(super) fn drop_hidden(changes: &mut Vec<StagedChange>, nodes: &Nodes<'_>) {
    for (difference, uids) in groups(nodes) {
        for index in 0..changes.len() {
            let change = &mut changes[index];
            if change.kind != Kind::Candidate || !uids.iter().any(|it| change.waiting.contains(it))
            {
                continue;
            }
            let awaited: BTreeSet<&str> = (change.units.intersection(&difference.pending))
                .map(|it| resource_of(&it.0))
                .collect();
            let hidden =
                difference.touched.iter().filter(|it| !awaited.contains(resource_of(&it.0)));
            let parts = change.divide(hidden);
            // Until it is released, it is given the proven inputs only while it waits for them.
            if !parts.0.is_empty() && !change.units.iter().any(is_input) {
                let rest = change.split(parts);
                for uid in &uids {
                    change.stop_waiting(*uid);
                }
                changes.extend(rest);
            }
        }
    }
}

/// Gives a correction the units of its resources that the corrected change has lost, and that nodes
/// still wait for. They would otherwise count as part of the next write.
pub(super) fn take_over<'a>(
    new: &mut [StagedChange],
    lost: impl Iterator<Item = &'a Unit>,
    nodes: &Nodes<'_>,
) {
    let groups = groups(nodes);
    for unit in lost {
        let waiting = groups.iter().filter(|it| it.0.pending.contains(unit)).map(|it| it.1[0]);
        let waiting: Vec<Uid> = waiting.collect();
        let is_sibling = |it: &Unit| it.1 == unit.1 && resource_of(&it.0) == resource_of(&unit.0);
        for change in &mut *new {
            if waiting.iter().any(|it| change.waiting.contains(it))
                && change.units.iter().any(is_sibling)
            {
                Arc::make_mut(&mut change.units).insert(unit.clone());
            }
        }
    }
}

/// Marks the failed nodes on which a write changes something that a waiting node does not get.
/// If they recover, that says nothing about the waiting ones.
pub(super) fn mark_local_fixes(changes: &mut [StagedChange], nodes: &Nodes<'_>) {
    for change in changes.iter_mut().filter(|it| it.is_staged()) {
        let is_local = |uid: &&Uid| {
            let Some((_, own)) = nodes.get(*uid) else { return false };
            // The inputs of a template count only if nothing else has changed.
            let (inputs, values): (Vec<_>, Vec<_>) =
                own.touched.iter().partition(|it| is_context(&it.0));
            let written = if values.is_empty() { inputs } else { values };
            let gets_all = |other: &Rc<Difference>| {
                Rc::ptr_eq(own, other) || written.iter().all(|it| other.touched.contains(*it))
            };
            !change.waiting.iter().all(|it| nodes.get(it).is_some_and(|it| gets_all(it.1)))
        };
        let failed = change.trials.iter().filter(|it| it.1.verdict.failure.is_some());
        for uid in failed.map(|it| it.0).filter(is_local).copied().collect::<Vec<_>>() {
            if let Some(trial) = change.trials.get_mut(&uid) {
                trial.has_local_fix = true;
            }
        }
    }
}

/// Counts the nodes that still enforce what a correction brings back as its canaries. They may have
/// got it in a rollout that never passed its stages.
pub(super) fn adopt_canaries(new: &mut Vec<StagedChange>, nodes: &Nodes<'_>, revision: Revision) {
    for (difference, uids) in groups(nodes) {
        let kept: Vec<&Unit> = difference.touched.difference(&difference.pending).collect();
        for index in (0..new.len()).filter(|_| !kept.is_empty()) {
            let change = &mut new[index];
            let has_any = kept.iter().any(|it| change.units.contains(*it));
            let is_return = change.waiting.iter().all(|it| change.exposed.contains_key(it));
            if !change.is_staged() || !has_any || is_return || change.waiting.contains(&uids[0]) {
                continue;
            }
            let parts = change.divide(kept.iter().copied().filter(|it| change.units.contains(*it)));
            let is_part = change.kind == Kind::Candidate && !parts.0.is_empty();
            let rest = is_part.then(|| change.split(parts)).flatten();
            for uid in &uids {
                change
                    .trials
                    .insert(*uid, Trial::new(revision, nodes[uid].0.after.key.name.clone()));
            }
            new.extend(rest);
        }
    }
}

/// The oldest state that a revert would give to each of these nodes.
pub(super) fn revert_states(
    changes: &[StagedChange],
    nodes: &Nodes<'_>,
) -> BTreeMap<Uid, Arc<Object>> {
    let mut all: Vec<_> = changes.iter().flat_map(StagedChange::revertible).collect();
    all.retain(|it| nodes.contains_key(&it.0));
    all.sort_by_key(|it| Reverse(it.1.revision));
    all.into_iter().map(|(uid, it)| (uid, it.clone())).collect()
}

/// Gives those states to the canaries that the write of a revision has adopted.
pub(super) fn keep_revertible(
    changes: &mut [StagedChange],
    states: &BTreeMap<Uid, Arc<Object>>,
    revision: Revision,
) {
    for change in changes {
        let adopted = change.trials.iter().filter(|it| it.1.revision == revision);
        for uid in adopted.map(|it| *it.0).collect::<Vec<_>>() {
            if let Some(trial) = change.trials.get_mut(&uid) {
                trial.previous = states.get(&uid).cloned();
            }
        }
    }
}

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
                let (gone, rest) = old.divide(&difference.touched);
                if gone.is_empty() {
                    continue;
                }
                // A value that only this node had says nothing about the others.
                let is_shared = |(path, source, _): &Unit| {
                    let mut others = old.waiting.iter().filter_map(|it| self.object(*it));
                    source.is_some()
                        || others
                            .any(|it| it.cfg.get(path.as_str()) == before.cfg.get(path.as_str()))
                };
                let touched = paths(&difference.touched);
                let is_hidden = gone.iter().filter(|it| touched.contains(&it.0)).any(is_shared);
                let other = old.split((gone, rest));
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
