//! The limits that govern a rollout: those of its policy, and those that the policy had before a
//! write changed or deleted it together with something else.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use super::StagedChange;
use crate::{
    model::{
        id::{Name, Uid},
        manifest::NODE_KIND,
        object::Object,
    },
    store::{
        Store,
        policy::{Limits, Policy, Rules, Stage},
    },
};

/// One or two versions of a policy. A rollout obeys each of them.
#[derive(Debug)]
pub struct Governor {
    /// The policy.
    pub uid: Uid,
    /// Its name.
    pub name: Name,
    pub(crate) versions: Vec<Policy>,
}

impl Governor {
    /// Whether it selects a node.
    pub fn covers(&self, node: &Object) -> bool {
        self.versions.iter().any(|it| it.covers(node))
    }

    pub(crate) fn reverts(&self) -> bool {
        self.versions.iter().any(|it| it.limits.reverts)
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.versions.iter().filter_map(|it| it.limits.deadline).min()
    }

    /// Whether a change bakes even if no further node waits for it, as its nodes may go back.
    pub(crate) fn always_bakes(&self) -> bool {
        self.reverts() || self.confirm_within().is_some()
    }

    pub(crate) fn confirm_within(&self) -> Option<Duration> {
        self.versions.iter().filter_map(|it| it.limits.confirm_within).min()
    }

    /// Whether a change has stages to pass. Without any, it is proven once it is done.
    pub(super) fn is_unproven(&self, change: &StagedChange) -> bool {
        let stages = self.stages(1).len();
        change.is_staged() && (stages == 0 || change.progress.stage < stages)
    }

    /// The commands that test a node which has a change.
    pub(crate) fn checks(&self) -> BTreeSet<&[String]> {
        self.versions.iter().map(|it| &*it.limits.check).filter(|it| !it.is_empty()).collect()
    }

    /// From how many nodes one write may take resources without a resume.
    pub(super) fn max_removed(&self, store: &Store) -> Option<usize> {
        let limits = self.versions.iter().filter_map(|it| it.limits.max_removed);
        limits.map(|it| it.at_most(self.total(store)) as usize).min()
    }

    /// How many nodes it selects.
    pub(crate) fn total(&self, store: &Store) -> u32 {
        if self.versions.len() == 1 && store.rules.policy(self.uid) == self.versions.first() {
            return store.rules.total(self.uid);
        }
        let count = store.of_kind(NODE_KIND).filter(|it| self.covers(it)).count();
        count.try_into().unwrap_or(u32::MAX)
    }

    /// The stages of all versions, smallest first.
    pub(crate) fn stages(&self, total: u32) -> Vec<Stage> {
        let mut lists = self.versions.iter().filter_map(|it| it.limits.staged.as_ref());
        let mut all = lists.next().cloned().unwrap_or_default();
        for stage in lists.flatten() {
            if !all.contains(stage) {
                let size = stage.most.at_least(total);
                let place = all.iter().position(|it| it.most.at_least(total) > size);
                all.insert(place.unwrap_or(all.len()), *stage);
            }
        }
        all
    }
}

impl Store {
    /// The rules for a forecast of the latest write. The stages that hold its nodes count as stages
    /// of their disruptive steps.
    pub(crate) fn rules_with_stages(&self) -> Arc<Rules> {
        let mut rules = self.rules.clone();
        for governor in self.governors() {
            let is_staged = self.staging.rollouts.get(&governor.uid).is_some_and(|it| {
                it.revision == self.revision
                    && it.changes.last().is_some_and(StagedChange::is_staged)
            });
            let Some(policy) = governor.versions.last().filter(|_| is_staged) else { continue };
            let total = governor.total(self).max(1);
            let limits = Limits { canary: governor.stages(total), ..policy.limits.clone() };
            let policy = Policy { limits, position: None, ..policy.clone() };
            Arc::make_mut(&mut rules).assume(policy, total);
        }
        rules
    }

    /// The policies with `scope: all`, and the deleted ones whose rollout is under way.
    pub fn governors(&self) -> Vec<Governor> {
        let guards = self.staging.rollouts.values().filter_map(|it| it.guard.as_deref());
        let mut all: Vec<Governor> = Vec::new();
        for policy in self.staging_policies().cloned().chain(guards.flat_map(Policy::read)) {
            match all.iter_mut().find(|it| it.uid == policy.uid) {
                Some(known) => known.versions.push(policy),
                None => all.push(Governor {
                    uid: policy.uid,
                    name: policy.name.clone(),
                    versions: vec![policy],
                }),
            }
        }
        all
    }
}
