//! Lets a write with `--now` pass the changes that its nodes wait for, without taking those along.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    Ending, Record, StagedChange, Write,
    change::Unit,
    difference::{Difference, differing, paths, reference_of, resource_of},
    losses::groups,
    record::Nodes,
    steer::permit_resume,
    undo::{Edit, carry},
};
use crate::{
    model::{
        command::{Op, Refusal, Target, Txn},
        id::{Name, Revision, Uid},
        inherit,
        object::{Object, ObjectRef},
        path::Path,
        resource,
        schema::Schema,
        security::{Pin, View},
        state::State,
        value::Value,
    },
    store::{Change, Store},
};

/// The ids of a node's profiles, by name.
fn profiles_of(node: &Object) -> BTreeMap<&str, &str> {
    node.cfg.texts(inherit::PROFILES).map(|id| (id.split('@').next().unwrap_or(id), id)).collect()
}

/// Writes to `earlier` the values that differ between `before` and `after`. A resource is taken
/// whole if the write corrects an unproven change of it, because its settings depend on each other.
/// That includes the key which it had before such a change renamed it.
fn carry_values(schema: Option<&Schema>, [earlier, before, after]: [&State; 3]) -> State {
    let written: BTreeSet<&Path> = differing(before, after).collect();
    let unproven: BTreeSet<&Path> = differing(before, earlier).collect();
    let is_whole = |path: &&&Path| {
        unproven.contains(**path)
            || [earlier, before, after].iter().any(|it| !resource::exists(it, resource_of(path)))
    };
    let mut whole: BTreeSet<&str> =
        written.iter().filter(is_whole).map(|it| resource_of(it)).collect();
    let identity = |cfg: &State, prefix: &str| {
        let of = schema?.resource_type(prefix).filter(|_| resource::exists(cfg, prefix))?;
        Some((&of.name, of.identity(cfg, prefix)))
    };
    let things: BTreeSet<_> = whole.iter().filter_map(|it| identity(before, it)).collect();
    whole.extend(unproven.iter().map(|it| resource_of(it)).filter(|it| {
        !resource::exists(before, it)
            && identity(earlier, it).is_some_and(|it| things.contains(&it))
    }));
    let rest = unproven.iter().filter(|it| whole.contains(resource_of(it)));
    let mut paths: Vec<&str> = written.iter().chain(rest).map(|it| it.as_str()).collect();
    // Removals come first, as a value may take the place of a subtree.
    paths.sort_by_key(|it| after.get(it).is_some());
    let mut next = earlier.clone();
    for path in paths {
        next.put(path, after.get(path).cloned());
    }
    next
}

/// What held nodes still wait for, although they have got what a write with `--now` changes in
/// the same resources.
pub(super) fn passed_units<'a>(nodes: &Nodes<'a>) -> BTreeSet<&'a Unit> {
    let mut passed = BTreeSet::new();
    for (Difference { touched, pending, .. }, _) in groups(nodes) {
        let written = paths(touched);
        let missing = pending.iter().filter(|it| written.contains(&it.0));
        let missing: BTreeSet<&str> = missing.map(|it| resource_of(&it.0)).collect();
        passed.extend(pending.iter().filter(|it| !missing.contains(resource_of(&it.0))));
    }
    passed
}

/// Notes on the trials of staged changes which resources a write with `--now`, or its undo, changes
/// beside them. A failure on what an earlier such write has broken is judged anew.
pub(super) fn note_overtaking(changes: &mut [StagedChange], nodes: &Nodes<'_>, revision: Revision) {
    for (difference, uids) in groups(nodes) {
        let keys: BTreeSet<&str> =
            difference.touched.iter().map(|it| reference_of(&it.0)).collect();
        for change in changes.iter_mut().filter(|it| it.is_staged()) {
            let foreign: Vec<&str> =
                keys.iter().copied().filter(|it| !change.has_key(it)).collect();
            for uid in &uids {
                let Some(trial) = change.trials.get_mut(uid).filter(|it| !it.is_final) else {
                    continue;
                };
                if trial.urgent_causes().any(|it| foreign.contains(&it.0)) {
                    (trial.revision, trial.verdict, trial.was_failing) =
                        (revision, <_>::default(), true);
                }
                if trial.verdict.failure.is_none() {
                    trial.overtaken.extend(foreign.iter().map(|it| ((*it).to_owned(), revision)));
                }
            }
        }
    }
}

/// Whether an operation writes a value again that an edit has written.
fn repeats(op: &Op, key: &ObjectRef, Edit { before, after }: &Edit) -> bool {
    let is_meant = |target: &Target| match target {
        Target::One(it) => it == key,
        Target::Matching { kind, selector } => {
            *kind == key.kind && after.as_ref().is_some_and(|it| selector.matches(&it.labels))
        }
    };
    let empty = State::new();
    let [old, new] = [before, after].map(|it| it.as_ref().map_or(&empty, |it| &it.cfg));
    let sets = |set: &State, path: &Path| set.get(path.as_str()) == new.get(path.as_str());
    let [old_labels, new_labels] = [before, after].map(|it| it.as_ref().map(|it| &it.labels));
    match op {
        Op::Put { object, cfg, labels, .. } if object == key => {
            differing(old, new).any(|it| sets(cfg, it))
                || old_labels != new_labels && labels.as_ref() == new_labels
        }
        Op::Merge { target, set, unset } if is_meant(target) => differing(old, new).any(|path| {
            let is_unset = || unset.iter().any(|it| path.as_str().starts_with(it.as_str()));
            sets(set, path) && (set.get(path.as_str()).is_some() || is_unset())
        }),
        Op::Label { target, set, unset } if is_meant(target) => {
            let is_edited = |name: &Name, value: Option<&String>| {
                let [old, new] = [old_labels, new_labels].map(|it| it.and_then(|it| it.get(name)));
                old != new && new == value
            };
            set.iter().any(|(name, value)| is_edited(name, Some(value)))
                || unset.iter().any(|name| is_edited(name, None))
        }
        _ => false,
    }
}

impl Store {
    /// The staged writes under way of which a transaction repeats a value, each with its policy.
    pub fn repeated_writes<'a>(&'a self, txn: &'a Txn) -> impl Iterator<Item = (Uid, Revision)> {
        self.staging.rollouts.iter().flat_map(move |(policy, rollout)| {
            let is_repeated = move |it: &&Record| {
                let mut edits = rollout.edits_of(it.write).into_iter().flatten();
                matches!(it.ending, Ending::Open | Ending::Reverted)
                    && !it.is_urgent
                    && edits.any(|(key, edit)| txn.ops.iter().any(|op| repeats(op, key, edit)))
            };
            self.rollout_history(*policy).filter(is_repeated).map(|it| (*policy, it.revision))
        })
    }

    /// Refuses a caller who may not resume all rollouts.
    pub(in crate::store) fn permit_urgency(&self, view: &View) -> Result<(), Refusal> {
        let stepping = self.step_policies().filter_map(|it| self.objects.get(&it.uid));
        let mut all = self.governing_objects().chain(stepping);
        all.try_for_each(|it| permit_resume(view, it, "skip the stages of"))
    }

    /// Does a write with `--now`, or its undo, to what held nodes enforce, to what a revert gives
    /// them, and to what joining nodes get.
    pub(super) fn overtake(&mut self, changes: &[Change], write: &Write<'_>) {
        let is_undo = write.proposal.command.undo().is_some();
        if !write.is_urgent && !write.undoes_urgent {
            return;
        }
        let mut edited = BTreeMap::new();
        for change in changes {
            let Change::Put { object: after, before: Some(before) } = change else { continue };
            let [old, new] = [before, after].map(|it| profiles_of(it));
            // An undo must not give a node a profile that has been changed since.
            let is_plain = || new.keys().all(|it| old.contains_key(it));
            if after.key.is_node() && (write.is_urgent || is_plain()) {
                self.overtake_node(before, after, is_undo);
                edited.extend(old.iter().filter_map(|(name, id)| {
                    Some((*name, (*id, *new.get(name).filter(|it| *it != id)?)))
                }));
            }
        }
        let mut rollouts = std::mem::take(&mut self.staging.rollouts);
        let changes = rollouts.values_mut().flat_map(|it| &mut it.changes);
        for (name, proven) in changes.flat_map(|it| &mut it.proven) {
            if let Some((id, edit)) = proven.as_mut().zip(edited.get(name.as_str())) {
                *id = self.patch_profile(id, *edit, carry_values);
            }
        }
        self.staging.rollouts = rollouts;
    }

    fn overtake_node(&mut self, before: &Arc<Object>, after: &Arc<Object>, is_undo: bool) {
        let uid = after.uid;
        if let Some(held) = self.staging.held.get(&uid).cloned() {
            let next = self.rebased(&held, before, after);
            let cfg = self.with_departures(self.revision, &held, &next.cfg, is_undo);
            self.share_profiles(&cfg);
            let generation = if cfg == held.cfg { held.generation } else { after.generation };
            self.staging.held.insert(uid, Arc::new(Object { generation, ..next.with_cfg(cfg) }));
        }
        let mut rollouts = std::mem::take(&mut self.staging.rollouts);
        for change in rollouts.values_mut().flat_map(|it| &mut it.changes) {
            let tried = change.trials.get_mut(&uid).map(|it| &mut it.previous);
            for previous in tried.into_iter().chain(change.exposed.get_mut(&uid)).flatten() {
                *previous = Arc::new(self.rebased(previous, before, after));
            }
        }
        self.staging.rollouts = rollouts;
    }

    /// An earlier version of a node with what a write has changed, also in its earlier versions of
    /// profiles.
    pub(super) fn rebased(
        &mut self,
        earlier: &Arc<Object>,
        before: &Arc<Object>,
        after: &Arc<Object>,
    ) -> Object {
        let [from, to, onto] = [before, after, earlier].map(|it| Some(it.clone()));
        let carried = carry(&from, &to, &onto).0;
        let cfg =
            carry_values(self.catalog.node_schema(), [earlier, before, after].map(|it| &it.cfg));
        let mut next = carried.as_ref().unwrap_or(earlier).with_cfg(cfg);
        let [old, new, kept] = [before, after, earlier].map(|it| profiles_of(it));
        let names: BTreeSet<&str> = kept.keys().chain(new.keys()).copied().collect();
        let mut ids = Vec::new();
        for name in names {
            let [old, new, kept] = [&old, &new, &kept].map(|it| it.get(name).copied());
            ids.extend(match (kept, old, new) {
                _ if old == new => kept.map(str::to_owned),
                (Some(kept), Some(old), Some(new)) => {
                    Some(self.patch_profile(kept, (old, new), carry_values))
                }
                // A change that is not proven gives it this profile.
                (None, Some(_), _) => None,
                _ => new.map(str::to_owned),
            });
        }
        ids.sort_by_key(|id| self.profiles.version(id).map(|it| it.priority));
        let ids = (!ids.is_empty()).then(|| ids.iter().map(|it| Value::from(&**it)).collect());
        next.cfg.put(inherit::PROFILES, ids);
        for name in Pin::changed(&before.cfg, &after.cfg) {
            Pin::put(&mut next.cfg, name, Pin::of(&after.cfg, name));
        }
        next
    }
}
