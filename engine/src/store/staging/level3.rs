//! Rollouts at feature level 3, where each policy has one, and all writes join it until it is done.
//! The migration needs them to find what the nodes of such a log enforce.

use std::{borrow::Cow, collections::BTreeMap, mem, sync::Arc};

use super::{
    Governor, Rollout, StagedChange, Trial,
    change::Kind,
    hold::Moved,
    undo::{Edit, Edits},
};
use crate::{
    model::{
        id::{Revision, Uid},
        object::{Object, ObjectRef},
        staging::{Advance, RolloutProgress},
        time::Millis,
    },
    store::{Change, Store, policy::Then},
};

impl Store {
    pub(super) fn start_level_3(&mut self, moved: &[Moved], changes: &[Change]) {
        let mut started: BTreeMap<Uid, Vec<Uid>> = BTreeMap::new();
        for node in moved {
            for policy in &node.policies {
                started.entry(*policy).or_default().push(node.after.uid);
            }
        }
        for (policy, nodes) in started {
            self.start_rollout(policy, &nodes, changes);
        }
    }

    /// `nodes` is sorted.
    fn start_rollout(&mut self, policy: Uid, nodes: &[Uid], changes: &[Change]) {
        let mut rollout = self.staging.rollouts.remove(&policy).unwrap_or_default();
        let is_restored =
            |(key, then): (&ObjectRef, &Option<Arc<Object>>)| match (self.find(key), then) {
                (Some(now), Some(then)) => now.has_same_own_values(then),
                (now, then) => now.is_none() && then.is_none(),
            };
        if !rollout.before.is_empty() && rollout.before.iter().all(is_restored) {
            // A rollback: there is nothing left to undo, and no reason to stay paused.
            rollout.before.clear();
            rollout.is_paused = false;
        } else {
            if rollout.progress.is_done {
                rollout = Rollout { is_paused: rollout.is_paused, ..Rollout::default() };
            }
            for (object, before) in changes.iter().map(|it| (it.object(), it.before())) {
                if self.catalog.is_profile(&object.key.kind)
                    || nodes.binary_search(&object.uid).is_ok()
                        && before.is_some_and(|it| !it.has_same_own_values(object))
                {
                    rollout.before.entry(object.key.clone()).or_insert_with(|| before.cloned());
                }
            }
        }
        for node in nodes {
            rollout.exposed.extend(rollout.released.remove(node).map(|_| *node));
        }
        (rollout.revision, rollout.progress) = (self.revision, RolloutProgress::default());
        self.staging.rollouts.insert(policy, rollout);
        self.staging.sequence += 1;
    }

    pub(super) fn progress_level_3(&mut self, advance: &Advance) {
        for (policy, progress) in &advance.progress {
            let rollout = self.staging.rollouts.entry(*policy).or_default();
            rollout.progress = *progress;
            if progress.is_done {
                rollout.exposed.extend(mem::take(&mut rollout.released).keys().copied());
            }
        }
    }

    pub(super) fn release_level_3(&mut self, index: Revision, policy: Uid, node: Uid) {
        let rollout = self.staging.rollouts.entry(policy).or_default();
        rollout.released.insert(node, index);
        rollout.progress.is_done = false;
    }

    /// The changes that are under way under a policy, at any feature level.
    pub(crate) fn changes_under(&self, policy: &Governor) -> Cow<'_, [StagedChange]> {
        let rollout = self.staging.rollouts.get(&policy.uid);
        if self.staging.is_migrated {
            return Cow::Borrowed(rollout.map_or(&[], |it| &it.changes));
        }
        let rollout = rollout.cloned().unwrap_or_default();
        let progress = rollout.progress;
        let mut latest = StagedChange { write: rollout.revision, progress, ..<_>::default() };
        let mut earlier = StagedChange { kind: Kind::Proven, ..latest.clone() };
        earlier.progress = RolloutProgress::default();
        for (uid, held) in &self.staging.held {
            if self.object(*uid).is_some_and(|it| policy.covers(held) || policy.covers(it)) {
                latest.waiting.insert(*uid);
                latest.exposed.extend(rollout.exposed.contains(uid).then_some((*uid, None)));
            }
        }
        for (uid, revision) in &rollout.released {
            let change = if *revision > rollout.revision { &mut latest } else { &mut earlier };
            let name = self.object(*uid).map(|it| it.key.name.clone());
            change.trials.extend(name.map(|it| (*uid, Trial::new(*revision, it))));
        }
        let is_open = !rollout.progress.is_done && rollout.revision > Revision::default();
        let latest = Some(latest).filter(|it| is_open || !it.is_empty());
        Cow::Owned(latest.into_iter().chain(Some(earlier).filter(|it| !it.is_empty())).collect())
    }

    /// What an undo takes back at level 3: all that has happened to the written objects.
    pub(super) fn edits_level_3(&self, rollout: &Rollout) -> Edits {
        let edit = |(key, before): (&ObjectRef, &Option<Arc<Object>>)| {
            (key.clone(), Edit { before: before.clone(), after: self.find(key).cloned() })
        };
        rollout.before.iter().map(edit).collect()
    }

    /// Gives all rollouts the form of level 4. A bake begins again, as nobody has watched it.
    pub(super) fn migrate_rollouts(&mut self) {
        if self.staging.is_migrated {
            return;
        }
        let mut rollouts = BTreeMap::new();
        for policy in self.governors() {
            let mut changes = self.changes_under(&policy).into_owned();
            let old = self.staging.rollouts.get(&policy.uid).cloned().unwrap_or_default();
            if let Some(change) = changes.first_mut() {
                let held = change.waiting.iter().filter_map(|it| self.staging.held.get(it));
                let pairs = held.filter_map(|it| Some((it, self.object(it.uid)?)));
                change.units =
                    Arc::new(pairs.flat_map(|(old, new)| self.units(old, new)).collect());
                let (stages, progress) = (policy.stages(policy.total(self)), &mut change.progress);
                let last = progress.stage.checked_sub(1).and_then(|it| stages.get(it));
                progress.stage -= usize::from(last.is_some_and(|it| it.then != Then::Pause));
                (progress.bakes_until, progress.is_done) = (Millis::ZERO, false);
            }
            let edits = [(old.revision, self.edits_level_3(&old))].into();
            let Rollout { revision, exposed, is_paused, .. } = old;
            let new = Rollout { revision, exposed, is_paused, changes, edits, ..<_>::default() };
            rollouts.insert(policy.uid, new);
        }
        // Snapshots leave out a staging that is unused, and would lose the flag.
        self.staging.sequence += 1;
        (self.staging.rollouts, self.staging.is_migrated) = (rollouts, true);
    }
}
