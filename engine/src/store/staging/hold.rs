//! Holds the nodes that a write changes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{Governor, Rollout, Write, change::older, record::Recorder};
use crate::{
    model::{
        id::{Revision, Uid},
        inherit,
        object::Object,
        program::module_at,
        schema::Schema,
        value::Value,
    },
    store::{Change, Store, policy::Policy, staging::ROLLOUT_LEVEL},
};

/// A node whose desired state a write has changed, each time with its own Cfg.
pub(super) struct Moved {
    /// What it enforces.
    pub(super) previous: Arc<Object>,
    /// What it was to get before the write.
    pub(super) before: Arc<Object>,
    /// What it is to get now.
    pub(super) after: Arc<Object>,
    /// The policies that select it.
    pub(super) policies: Vec<Uid>,
}

/// Whether a change of a policy with `scope: all` alters its limits.
fn alters_guard(change: &Change) -> bool {
    let limits = |it: &Arc<Object>| Some(Policy::read(it).ok()?.limits);
    let old = change.before().filter(|it| Policy::is(it)).and_then(limits);
    old.is_some_and(|old| {
        old.staged.is_some()
            && (matches!(change, Change::Removed(_)) || limits(change.object()) != Some(old))
    })
}

/// Whether a write does nothing but change or delete policies.
pub(crate) fn changes_only_policies(changes: &[Change]) -> bool {
    changes.iter().all(|it| Policy::is(it.object()) && it.before().is_some())
}

impl Store {
    /// Holds the nodes whose effective Cfg a write has changed, and starts their rollouts.
    pub(in crate::store) fn hold_changes(&mut self, changes: &mut Vec<Change>, write: &Write<'_>) {
        let is_idle = self.staging.is_unused() && self.staging_policies().next().is_none();
        let is_current = self.level >= ROLLOUT_LEVEL;
        if is_idle && !(is_current && changes.iter().any(alters_guard)) {
            return;
        }
        if is_current {
            self.migrate_rollouts();
            self.keep_guards(changes);
            self.pin_node_lists(changes, write);
        }
        self.overtake(changes, write);
        let (governors, mut moved, mut joined) = (self.governors(), Vec::new(), Vec::new());
        for change in changes.iter_mut() {
            let uid = change.object().uid;
            let is_known =
                self.staging.held.contains_key(&uid) || self.staging.rollouts.contains_key(&uid);
            match change {
                Change::Put { object, before: Some(before) } if object.key.is_node() => {
                    moved.extend(self.hold(before, object, &governors));
                }
                Change::Put { object, before: None } if object.key.is_node() && is_current => {
                    let proven = self.with_proven_profiles(object, &governors);
                    joined.extend(proven.and_then(|it| self.hold(&it, object, &governors)));
                }
                Change::Put { object, before: Some(before) } if is_known => {
                    let resume = object.cfg.get("/resume");
                    if resume.is_some() && resume != before.cfg.get("/resume") {
                        self.set_paused(uid, false);
                    }
                }
                Change::Removed(object) if is_current && object.key.is_node() => self.forget(uid),
                Change::Removed(_) if is_known && !is_current => {
                    self.staging.held.remove(&uid);
                    self.staging.rollouts.remove(&uid);
                }
                Change::Put { .. } | Change::Removed(_) => {}
            }
            if is_known {
                self.staging.sequence += 1;
            }
        }
        if is_current {
            let list = self.proven_lists().min();
            Recorder::new(self, changes, write).record(&moved, &joined, &governors);
            self.follow_sources(changes);
            list.inspect(|it| self.keep_proven_list(*it));
            if write.is_urgent {
                self.record_urgent_lists(changes, write);
            }
            self.hand_over(&governors);
            self.tidy_rollouts();
        } else {
            self.start_level_3(&moved, changes);
        }
    }

    /// A write cannot remove its own guard: a policy that changes together with something else goes
    /// on governing as it was. One that changes in a write of its own does not.
    fn keep_guards(&mut self, changes: &[Change]) {
        let is_alone = changes_only_policies(changes);
        for before in changes.iter().filter(|it| alters_guard(it)).filter_map(Change::before) {
            self.staging.sequence += 1;
            let guard = &mut self.staging.rollouts.entry(before.uid).or_default().guard;
            *guard = (!is_alone).then(|| guard.take().unwrap_or_else(|| before.clone()));
        }
    }

    /// Gives the changes of a policy that is gone to the others that select their waiting nodes.
    fn hand_over(&mut self, governors: &[Governor]) {
        let is_gone = |(uid, rollout): &(&Uid, &Rollout)| {
            !rollout.changes.is_empty() && governors.iter().all(|it| it.uid != **uid)
        };
        for uid in self.staging.rollouts.iter().filter(is_gone).map(|it| *it.0).collect::<Vec<_>>()
        {
            let Some(gone) = self.staging.rollouts.remove(&uid) else { continue };
            for policy in governors {
                let mut heir = self.staging.rollouts.remove(&policy.uid).unwrap_or_default();
                let known: BTreeSet<Revision> = heir.changes.iter().map(|it| it.write).collect();
                for mut change in
                    gone.changes.iter().filter(|it| !known.contains(&it.write)).cloned()
                {
                    let covers =
                        |uid: &&Uid| self.object(**uid).is_some_and(|it| policy.covers(it));
                    change.waiting = change.waiting.iter().filter(covers).copied().collect();
                    change.progress.stage = 0;
                    if !change.waiting.is_empty() {
                        heir.edits.extend(
                            gone.edits.get(&change.write).map(|it| (change.write, it.clone())),
                        );
                        heir.revision = heir.revision.max(gone.revision);
                        heir.changes.push(change);
                    }
                }
                self.staging.rollouts.insert(policy.uid, heir);
            }
        }
    }

    fn forget(&mut self, node: Uid) {
        if self.staging.is_under_way() {
            self.staging.sequence += 1;
            self.staging.held.remove(&node);
            for change in self.staging.rollouts.values_mut().flat_map(|it| &mut it.changes) {
                change.stop_waiting(node);
                change.withdraw(node);
                change.leaving.remove(&node);
            }
        }
    }

    /// A new node with the proven versions of its profiles, if some of those are being changed.
    fn with_proven_profiles(&self, node: &Object, governors: &[Governor]) -> Option<Arc<Object>> {
        let mut proven = BTreeMap::new();
        let covering = governors.iter().filter(|it| it.covers(node));
        let rollouts = covering.filter_map(|it| self.staging.rollouts.get(&it.uid));
        for (name, id) in rollouts.flat_map(|it| &it.changes).flat_map(|it| &it.proven) {
            let known = proven.entry(name.as_str()).or_insert(id.as_deref());
            *known = older(*known, id.as_deref());
        }
        let selects =
            |id: &&str| self.profiles.version(id).is_some_and(|it| it.selects(&node.labels));
        let ids = node.cfg.texts(inherit::PROFILES).filter_map(|id| {
            let name = id.split('@').next().unwrap_or_default();
            proven.get(name).map_or(Some(id), |it| it.filter(selects))
        });
        let list = Some(ids.map(Value::from).collect::<Value>());
        let mut cfg = node.cfg.clone();
        cfg.put(inherit::PROFILES, list.filter(|it| it.texts().next().is_some()));
        (cfg != node.cfg).then(|| Arc::new(node.with_cfg(cfg)))
    }

    /// Keeps a node under a policy that selects it by labels which it has got while it was held,
    /// and now loses.
    fn keep_selected(&mut self, before: &Object, after: &Object, governors: &[Governor]) {
        for policy in governors.iter().filter(|it| it.covers(before) && !it.covers(after)) {
            let Some(held) = self.staging.held.get_mut(&after.uid) else { return };
            let labels = before.labels.keys().chain(after.labels.keys());
            for label in labels.filter(|it| before.labels.get(*it) != after.labels.get(*it)) {
                if !policy.covers(held) {
                    let labels = &mut Arc::make_mut(held).labels;
                    labels.remove(label);
                    labels.extend(before.labels.get(label).map(|it| (label.clone(), it.clone())));
                }
            }
        }
    }

    /// Holds a changed node, or ends its hold. `None` if its desired state is the same as before.
    fn hold(
        &mut self,
        before: &Arc<Object>,
        node: &mut Arc<Object>,
        governors: &[Governor],
    ) -> Option<Moved> {
        self.keep_selected(before, node, governors);
        let held = self.staging.held.get(&node.uid);
        let covers = |it: &&Governor| it.covers(held.unwrap_or(before)) || it.covers(node);
        let policies: Vec<&Governor> = governors.iter().filter(covers).collect();
        if held.is_none() && policies.is_empty()
            || (&before.cfg, &before.labels) == (&node.cfg, &node.labels)
        {
            return None;
        }
        let mut previous = self.with_decisions(held.unwrap_or(before), node);
        if self.staging.is_migrated && !Arc::ptr_eq(&previous, held.unwrap_or(before)) {
            Arc::make_mut(&mut previous).generation = node.generation;
        }
        let before =
            if held.is_some() { self.with_decisions(before, node) } else { previous.clone() };
        let wanted = self.effective(node);
        let differs =
            |other: &Arc<Object>| !self.effective(other).own_values().eq(wanted.own_values());
        let is_held = !policies.is_empty() && differs(&previous);
        let is_new = if held.is_some() { differs(&before) } else { is_held };
        let names: Vec<&str> = policies.iter().map(|it| it.name.as_str()).collect();
        if self.catalog.node_schema().is_some_and(Schema::inherits) {
            Arc::make_mut(node).cfg.put(inherit::HELD_BY, is_held.then(|| names.join(", ").into()));
        }
        self.objects.insert(node.uid, node.clone());
        if is_held {
            self.staging.held.insert(node.uid, previous.clone());
        } else {
            self.staging.held.remove(&node.uid);
        }
        let policies = policies.iter().map(|it| it.uid).collect();
        is_new.then(|| Moved { previous, before, after: node.clone(), policies })
    }

    /// An earlier version of a node with what is never held: the present decisions of modules, a
    /// switch to observe mode, and the inputs of templates unless they are staged. Of a program,
    /// only the change from one release to another is held.
    pub(super) fn with_decisions(&self, earlier: &Arc<Object>, node: &Object) -> Arc<Object> {
        let (mut updated, schema) = (earlier.clone(), self.catalog.node_schema());
        for (path, _) in earlier.own_values().chain(node.own_values()) {
            let [old, value] = [&**earlier, node].map(|it| it.cfg.get(path.as_str()));
            let replaces_program = || {
                self.level >= ROLLOUT_LEVEL
                    && module_at(path, "program").is_some()
                    && old.and(value).is_some()
            };
            if value != old && schema.is_some_and(|it| it.is_decision(path)) && !replaces_program()
            {
                Arc::make_mut(&mut updated).cfg.put(path.as_str(), value.cloned());
            }
        }
        for path in [inherit::SECRETS, inherit::NODES] {
            if node.cfg.get(path) != earlier.cfg.get(path) && !self.stages_inputs(node) {
                Arc::make_mut(&mut updated).cfg.put(path, node.cfg.get(path).cloned());
            }
        }
        if schema.is_some_and(|it| it.is_observing(&node.cfg) && !it.is_observing(&earlier.cfg)) {
            Arc::make_mut(&mut updated).cfg.put(inherit::MODE, Some(inherit::OBSERVE.into()));
        }
        updated
    }
}
