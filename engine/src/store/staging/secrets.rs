//! Gives nodes the new version of a secret as a change of their Cfg, which a policy may stage.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{Rollout, StagedChange, advance::rewritten, change::Unit};
use crate::{
    model::{
        id::{Name, Revision, Uid},
        inherit,
        manifest::NODE_KIND,
        object::Object,
        path::Path,
        schema::Schema,
        security::{Pin, Secret},
        state::State,
        template,
    },
    store::{Change, Store, policy::STAGE_INPUTS_PATH},
};

/// The start of the units that stand for secrets. No Cfg has such a path.
pub(super) const UNIT_PREFIX: &str = "/secret/";

/// The unit that stands for the version of a secret.
pub(super) fn unit(name: &str) -> Option<Unit> {
    Some((Path::new(format!("{UNIT_PREFIX}{name}")).ok()?, None, true))
}

impl Store {
    /// The policies that stage inputs, also as they were before a write changed them. One that is
    /// rolling an input out does so until that is done.
    fn input_policies(&self) -> impl Iterator<Item = &Arc<Object>> {
        let is_under_way = |rollout: &Rollout| {
            rollout.changes.iter().any(|it| {
                it.is_staged() && (rollout.secrets.contains_key(&it.write) || it.has_list())
            })
        };
        self.governing_objects().filter(move |it| {
            it.cfg.is_true(STAGE_INPUTS_PATH)
                || self.staging.rollouts.get(&it.uid).is_some_and(is_under_way)
        })
    }

    pub(in crate::store) fn stages_any_inputs(&self) -> bool {
        self.input_policies().next().is_some()
    }

    /// Whether a node keeps the inputs of its templates while it is held. The labels on which it is
    /// held count too.
    pub(super) fn stages_inputs(&self, node: &Object) -> bool {
        let held = self.staging.held.get(&node.uid);
        self.input_policies().any(|it| {
            let live = self.rules.policy(it.uid).filter(|live| live.revision == it.revision);
            live.is_none_or(|it| it.covers(node) || held.is_some_and(|held| it.covers(held)))
        })
    }

    /// Tests whether the files or templates of a node have a secret. It reads each profile once.
    fn secret_use<'a>(
        &'a self,
        schema: &'a Schema,
        name: &'a Name,
    ) -> impl FnMut(&'a Object) -> bool {
        let has_it =
            move |cfg: &State| template::secrets_of(schema, cfg).iter().any(|it| it.1 == *name);
        let mut profiles = BTreeMap::new();
        move |node| {
            let mut inherits = |id| {
                *profiles.entry(id).or_insert_with(|| {
                    self.profiles.version(id).is_some_and(|it| has_it(&it.values))
                })
            };
            has_it(&node.cfg) || node.cfg.texts(inherit::PROFILES).any(&mut inherits)
        }
    }

    /// Whether a deleted secret is still in use, so that setting it again is a change to stage.
    fn is_missed(&self, name: &Name) -> bool {
        self.catalog.node_schema().filter(|_| self.stages_any_inputs()).is_some_and(|schema| {
            let mut uses = self.secret_use(schema, name);
            self.of_kind(NODE_KIND).any(|it| uses(it))
        })
    }

    /// The nodes whose files or templates have a secret, each with whether a new version is staged.
    pub fn nodes_with_secret<'a>(&'a self, name: &'a Name) -> Vec<(&'a Arc<Object>, bool)> {
        let Some(schema) = self.catalog.node_schema() else { return Vec::new() };
        let mut uses = self.secret_use(schema, name);
        let nodes = self.of_kind(NODE_KIND).filter(|it| !it.deleting && uses(it));
        nodes.map(|it| (it, self.stages_inputs(it))).collect()
    }

    /// Records the current version of a secret on the nodes whose files or templates have it.
    pub(in crate::store) fn pin_secret(&mut self, index: Revision, name: &Name) -> Vec<Change> {
        let schema = self
            .catalog
            .node_schema()
            .filter(|it| it.rule_at(&Path::constant(inherit::SECRETS)).is_some());
        let Some((schema, secret)) = schema.zip(self.security.secrets.get(name)) else {
            return Vec::new();
        };
        let (mut uses, mut touched) = (self.secret_use(schema, name), BTreeMap::new());
        for node in self.of_kind(NODE_KIND).filter(|it| !it.deleting) {
            let held = self.staging.held.get(&node.uid);
            let is_user = uses(node);
            let new = Pin { name: name.as_str(), version: secret.version, since: index };
            // After an undo, a node that never got the other version has nothing to do.
            let kept = held.map(|it| Pin::of(&it.cfg, name.as_str()));
            let is_restored = secret.version + 1 < self.security.next_version(name);
            let kept =
                kept.filter(|it| is_restored && it.is_none_or(|it| it.version == new.version));
            let mut cfg = node.cfg.clone();
            Pin::put(&mut cfg, name.as_str(), kept.unwrap_or(Some(new)).filter(|_| is_user));
            if cfg != node.cfg {
                touched.insert(node.uid, Some(rewritten(node, index, cfg)));
            }
        }
        drop(uses);
        self.lay(touched)
    }

    /// The version of a secret that a node is to be given. One that is held, or that has only just
    /// begun to use it, gets the proven one.
    pub fn secret_for(&self, node: &Name, name: &Name) -> Option<&Arc<Secret>> {
        let current = self.security.secrets.get(name)?;
        let Some(node) = self.node(node).filter(|it| self.stages_inputs(it)) else {
            return Some(current);
        };
        let pin = Pin::of(&self.staging.held.get(&node.uid).unwrap_or(node).cfg, name.as_str());
        let proven = || {
            let unit = unit(name.as_str())?;
            self.staging.rollouts.values().find_map(|rollout| {
                let has_it = |it: &&StagedChange| it.is_staged() && it.units.contains(&unit);
                let (secret, version) =
                    rollout.secrets.get(&rollout.changes.iter().find(has_it)?.write)?;
                (secret == name).then_some(*version)
            })
        };
        match pin.map(|it| it.version).or_else(proven) {
            Some(version) => self.security.secret_version(name, version),
            None => Some(current),
        }
    }

    /// The secret that the undo of a policy's rollout restores, with its version.
    pub fn undone_secret(&self, policy: Uid, write: Revision) -> Option<(Revision, Name, u64)> {
        let rollout = self.staging.rollouts.get(&policy)?;
        rollout.secrets.get(&write).map(|it| (write, it.0.clone(), it.1))
    }

    /// Drops the versions of secrets that no node has, and that no undo restores.
    pub(in crate::store) fn retain_used_secrets(&mut self) {
        if self.security.other_versions.is_empty() {
            return;
        }
        let pins = self.staging.earlier_nodes().flat_map(|it| Pin::all(&it.cfg));
        let undone = self.staging.rollouts.values().flat_map(|it| it.secrets.values());
        let used: BTreeSet<(&str, u64)> = pins
            .map(|it| (it.name, it.version))
            .chain(undone.map(|it| (it.0.as_str(), it.1)))
            .collect();
        let security = &self.security;
        let is_used = |name: &Name, version: u64| {
            used.contains(&(name.as_str(), version))
                || match security.secrets.get(name) {
                    Some(current) => current.version < version,
                    None => security.deleted_version(name) == Some(version) && self.is_missed(name),
                }
        };
        if !security.other_versions.keys().all(|it| is_used(&it.0, it.1)) {
            let mut next = (**security).clone();
            next.retain_other_versions(is_used);
            self.security = Arc::new(next);
        }
    }
}
