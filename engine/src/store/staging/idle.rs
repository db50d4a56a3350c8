//! Finds the failures that a node no longer shows, because it does not run what has failed.

use std::collections::BTreeSet;

use super::{StagedChange, Trial};
use crate::{
    model::{
        expression, id::Uid, inherit, path::Path, program, resource, schema::Schema, state::State,
    },
    store::Store,
};

/// Whether a node only observes a resource or a module, or keeps it stopped.
pub(crate) fn is_idle(schema: &Schema, cfg: &State, prefix: &str) -> bool {
    resource::is_observed(cfg, prefix)
        || program::is_stopped(cfg, prefix)
        || schema.resource_type(prefix).is_some_and(|it| it.process && it.is_absent(cfg, prefix))
}

impl Store {
    /// Whether another write has made a canary stop or only observe the resource that has failed.
    pub(crate) fn has_idle_culprit(
        &self,
        change: &StagedChange,
        (uid, trial): (Uid, &Trial),
    ) -> bool {
        trial.verdict.failure.is_some()
            && self.object(uid).is_some_and(|it| self.idles(&self.enforced(it).cfg, change, trial))
    }

    /// The failed canaries whose culprit neither they nor any waiting node would run. A retry of
    /// them would pass without a trial of what has failed.
    pub(super) fn untestable_failures(&self, change: &StagedChange) -> BTreeSet<Uid> {
        if !change.is_staged() || change.waiting.is_empty() {
            return BTreeSet::new();
        }
        let idle = change.trials.iter().filter(|it| self.has_idle_culprit(change, (*it.0, it.1)));
        let mut idle: Vec<_> = idle.collect();
        for node in change.waiting.iter().filter_map(|it| self.object(*it)) {
            if idle.is_empty() {
                break;
            }
            let node = self.effective(node);
            idle.retain(|it| self.idles(&node.cfg, change, it.1));
        }
        idle.into_iter().map(|it| *it.0).collect()
    }

    /// Whether a Cfg stops or only observes the culprit of a trial, and not because of its change.
    fn idles(&self, cfg: &State, change: &StagedChange, trial: &Trial) -> bool {
        let Some((culprit, schema)) =
            trial.verdict.culprit.as_ref().zip(self.catalog.node_schema())
        else {
            return false;
        };
        let prefix = format!("/{}/", expression::prototype_of(cfg, culprit).unwrap_or(culprit));
        let is_set = |path: &str| Path::new(path).is_ok_and(|it| change.has_path(&it));
        let stops = is_set(&format!("{prefix}state")) && !resource::is_observed(cfg, &prefix);
        !stops
            && !is_set(inherit::MODE)
            && !resource::is_leaving(cfg, &prefix)
            && is_idle(schema, cfg, &prefix)
    }
}
