//! Staged rollouts: a policy with `scope: all` holds changed nodes on their previous Cfg until the
//! leader releases them. Agents are only ever sent what they are to enforce.

use std::{collections::BTreeMap, mem, sync::Arc};

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::{
    Applied, Change,
    access::forbidden,
    history::{Past, Unrestorable, rollback},
};
use crate::{
    model::{
        command::{Refusal, Txn},
        id::{Name, Revision, Uid},
        inherit,
        object::{Object, ObjectRef},
        schema::Schema,
        security::Verb,
        staging::{Advance, RolloutProgress},
    },
    store::{Store, policy::Policy},
};

/// All held nodes and rollouts.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Staging {
    /// Counts changes of the rest, so that an outdated decision is ignored.
    pub(crate) sequence: u64,
    /// The held nodes, with the labels and own Cfg that are still enforced.
    pub(crate) held: OrdMap<Uid, Arc<Object>>,
    /// The latest rollout of each policy.
    pub(crate) rollouts: BTreeMap<Uid, Rollout>,
}

/// One rollout. Changes that are written before it is done become part of it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Rollout {
    /// The revision of its latest change.
    pub(crate) revision: Revision,
    /// The profiles and nodes that were written, as they were before.
    before: OrdMap<ObjectRef, Option<Arc<Object>>>,
    /// The nodes that have the change, and the revision at which they got it.
    pub(crate) released: OrdMap<Uid, Revision>,
    /// The nodes that got an earlier change of it, or all of it.
    pub(crate) exposed: OrdSet<Uid>,
    pub(crate) progress: RolloutProgress,
    /// Whether an operator has paused it.
    pub(crate) is_paused: bool,
}

impl Staging {
    pub(super) fn is_unused(&self) -> bool {
        self.sequence == 0
    }
}

impl Store {
    pub(crate) fn staging(&self) -> &Staging {
        &self.staging
    }

    /// The policies with `scope: all`.
    pub fn staging_policies(&self) -> impl Iterator<Item = &Policy> {
        self.rules.policies().filter(|policy| policy.limits.staged.is_some())
    }

    /// Those that select a node by its previous or its new labels.
    pub(crate) fn policies_of(&self, previous: &Object, node: &Object) -> Vec<&Policy> {
        self.staging_policies().filter(|it| it.covers(previous) || it.covers(node)).collect()
    }

    /// Holds the nodes whose effective Cfg a write has changed, and starts their rollouts.
    pub(super) fn hold_changes(&mut self, changes: &mut [Change]) {
        if self.staging.is_unused() && self.staging_policies().next().is_none() {
            return;
        }
        let mut started: BTreeMap<Uid, Vec<Uid>> = BTreeMap::new();
        for change in changes.iter_mut() {
            let uid = change.object().uid;
            let is_known =
                self.staging.held.contains_key(&uid) || self.staging.rollouts.contains_key(&uid);
            match change {
                Change::Put { object, before: Some(before) } if object.key.is_node() => {
                    for policy in self.hold(before, object) {
                        started.entry(policy).or_default().push(uid);
                    }
                }
                Change::Put { object, before: Some(before) } if is_known => {
                    let resume = object.cfg.get("/resume");
                    if resume.is_some() && resume != before.cfg.get("/resume") {
                        self.set_paused(uid, false);
                    }
                }
                Change::Removed(_) if is_known => {
                    self.staging.held.remove(&uid);
                    self.staging.rollouts.remove(&uid);
                }
                Change::Put { .. } | Change::Removed(_) => {}
            }
            if is_known {
                self.staging.sequence += 1;
            }
        }
        for (policy, nodes) in started {
            self.start_rollout(policy, &nodes, changes);
        }
    }

    /// Holds a changed node, or ends its hold. Returns the policies for which it has a new change.
    fn hold(&mut self, before: &Arc<Object>, node: &mut Arc<Object>) -> Vec<Uid> {
        let held = self.staging.held.get(&node.uid);
        let policies = self.policies_of(held.unwrap_or(before), node);
        if held.is_none() && policies.is_empty()
            || (&before.cfg, &before.labels) == (&node.cfg, &node.labels)
        {
            return Vec::new();
        }
        let previous = self.with_decisions(held.unwrap_or(before), node);
        let wanted = self.effective(node);
        let differs =
            |other: &Arc<Object>| !self.effective(other).own_values().eq(wanted.own_values());
        let is_held = !policies.is_empty() && differs(&previous);
        let is_new =
            if held.is_some() { differs(&self.with_decisions(before, node)) } else { is_held };
        let names: Vec<&str> = policies.iter().map(|it| it.name.as_str()).collect();
        if self.catalog.node_schema().is_some_and(Schema::inherits) {
            Arc::make_mut(node).cfg.put(inherit::HELD_BY, is_held.then(|| names.join(", ").into()));
        }
        let started = policies.iter().filter(|_| is_new).map(|it| it.uid).collect();
        self.objects.insert(node.uid, node.clone());
        if is_held {
            self.staging.held.insert(node.uid, previous);
        } else {
            self.staging.held.remove(&node.uid);
        }
        started
    }

    /// An earlier version of a node with what is never held: the present decisions of modules, and
    /// a switch to observe mode.
    fn with_decisions(&self, earlier: &Arc<Object>, node: &Object) -> Arc<Object> {
        let (mut updated, schema) = (earlier.clone(), self.catalog.node_schema());
        for (path, _) in earlier.own_values().chain(node.own_values()) {
            let value = node.cfg.get(path.as_str());
            if value != earlier.cfg.get(path.as_str())
                && schema.is_some_and(|it| it.is_decision(path))
            {
                Arc::make_mut(&mut updated).cfg.put(path.as_str(), value.cloned());
            }
        }
        if schema.is_some_and(|it| it.is_observing(&node.cfg) && !it.is_observing(&earlier.cfg)) {
            Arc::make_mut(&mut updated).cfg.put(inherit::MODE, Some(inherit::OBSERVE.into()));
        }
        updated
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

    pub(super) fn advance(&mut self, index: Revision, advance: &Advance) -> Applied {
        if advance.sequence != self.staging.sequence {
            return self.applied(self.revision, Vec::new());
        }
        self.staging.sequence += 1;
        for (policy, progress) in &advance.progress {
            let rollout = self.staging.rollouts.entry(*policy).or_default();
            rollout.progress = *progress;
            if progress.is_done {
                rollout.exposed.extend(mem::take(&mut rollout.released).keys().copied());
            }
        }
        let without = |node: &Object, paths: &[&str]| {
            let cfg = node.cfg.filtered(|it| !paths.contains(&it.as_str()));
            Some(Object { revision: index, generation: node.generation + 1, ..node.with_cfg(cfg) })
        };
        let mut touched = BTreeMap::new();
        for (uid, revision) in &advance.cleaned {
            let node = self.objects.get(uid).filter(|node| node.revision == *revision);
            touched.extend(
                node.map(|node| (*uid, without(node, &[inherit::FORMER, inherit::DEPARTURES]))),
            );
        }
        for uid in &advance.release {
            let Some((held, node)) = self.staging.held.remove(uid).zip(self.objects.get(uid))
            else {
                continue;
            };
            touched.insert(*uid, without(node, &[inherit::HELD_BY]));
            for policy in self.policies_of(&held, node).iter().map(|it| it.uid).collect::<Vec<_>>()
            {
                let rollout = self.staging.rollouts.entry(policy).or_default();
                rollout.released.insert(*uid, index);
                rollout.progress.is_done = false;
            }
        }
        let changes = self.lay(touched);
        self.applied(if changes.is_empty() { self.revision } else { index }, changes)
    }

    /// The policy of a name, which must have `scope: all`.
    pub fn staging_policy(&self, name: &Name) -> Result<&Arc<Object>, Refusal> {
        let policy = self.staging_policies().find(|policy| policy.name == *name);
        let missing = || Refusal::NoSuchThing(format!("policy {name} with scope all"));
        policy.and_then(|policy| self.object(policy.uid)).ok_or_else(missing)
    }

    pub(super) fn pause(&mut self, name: &Name, is_paused: bool) -> Result<Applied, Refusal> {
        let policy = self.staging_policy(name)?;
        if let Some(view) = &self.view {
            let grant = view.on(Verb::Update, (&policy.key, &policy.labels), Some("/resume"));
            grant.ok_or_else(|| forbidden(view, &format!("pause or resume {}", policy.key)))?;
        }
        self.set_paused(policy.uid, is_paused);
        Ok(self.applied(self.revision, Vec::new()))
    }

    fn set_paused(&mut self, policy: Uid, is_paused: bool) {
        self.staging.sequence += 1;
        let rollout = self.staging.rollouts.entry(policy).or_default();
        rollout.is_paused = is_paused;
        rollout.progress.awaits_resume &= is_paused;
    }

    /// The transaction that takes back the latest rollout of a policy. Deleted nodes stay deleted.
    pub fn undo_rollout(&self, policy: Uid) -> Result<Txn, Unrestorable> {
        let before =
            self.staging.rollouts.get(&policy).into_iter().flat_map(|it| it.before.clone());
        let is_restored =
            |it: &Object| self.shows(it) && (!it.key.is_node() || self.find(&it.key).is_some());
        rollback(&Past::of(before.collect()), self, Vec::new(), is_restored)
    }
}
