//! What an operator does to a rollout without a write: pause, resume and retry.

use std::collections::BTreeSet;

use super::StagedChange;
use crate::{
    model::{
        command::{Refusal, Targets},
        id::{Name, Revision, Uid},
        object::Object,
        security::{Verb, View},
        time::Millis,
    },
    store::{Applied, Store, access::forbidden},
};

/// Refuses a caller who may not resume the rollout of a policy.
pub(super) fn permit_resume(view: &View, policy: &Object, what: &str) -> Result<(), Refusal> {
    let grant = view.on(Verb::Update, (&policy.key, &policy.labels), Some("/resume"));
    grant.map(drop).ok_or_else(|| forbidden(view, &format!("{what} {}", policy.key)))
}

impl Store {
    /// The policy of a name, if the caller may steer its rollout.
    fn steered(&self, name: &Name, what: &str) -> Result<Uid, Refusal> {
        let policy = self.staging_policy(name)?;
        self.view.iter().try_for_each(|view| permit_resume(view, policy, what))?;
        Ok(policy.uid)
    }

    pub(in crate::store) fn pause(
        &mut self,
        (index, at): (Revision, Millis),
        name: &Name,
        is_paused: bool,
    ) -> Result<Applied, Refusal> {
        self.steered(name, "pause or resume")?;
        let named = self.governing_objects().filter(|it| it.key.name == *name);
        for uid in named.map(|it| it.uid).collect::<BTreeSet<_>>() {
            self.set_paused(uid, is_paused);
        }
        // The earlier version of a policy may hold its nodes, and the present one their steps.
        let stepping = self.step_policies().find(|it| it.name == *name).cloned();
        let changes = stepping.map_or_default(|it| self.pause_steps((index, at), &it, is_paused));
        Ok(self.applied_if_changed(index, changes))
    }

    /// Resuming a rollout that is not paused ends its failures, except those that lead to a revert.
    /// The end of an operator's pause releases no mass removal, which may be somebody else's.
    pub(super) fn set_paused(&mut self, policy: Uid, is_paused: bool) {
        self.staging.sequence += 1;
        let rollout = self.staging.rollouts.entry(policy).or_default();
        let was_paused = std::mem::replace(&mut rollout.is_paused, is_paused);
        rollout.progress.awaits_resume &= is_paused;
        let awaits = rollout.changes.iter().any(|it| it.progress.awaits_resume);
        if !(is_paused || was_paused || awaits) {
            rollout.resumed_at = Some(self.revision);
        }
        let is_resumed = |it: &&mut StagedChange| !(is_paused || was_paused && it.removes > 0);
        for change in rollout.changes.iter_mut().filter(is_resumed) {
            (change.progress.awaits_resume, change.removes) = (false, 0);
            let is_reverting = change.blame().is_some() && change.revertible().next().is_some();
            if !was_paused && !awaits && change.reverted.is_empty() && !is_reverting {
                change.forget_failures();
            }
        }
    }

    /// Has failed nodes try their changes again, and starts reverted changes at the first stage.
    pub(in crate::store) fn retry_rollout(
        &mut self,
        index: Revision,
        name: &Name,
    ) -> Result<Applied, Refusal> {
        let (policy, mut failed) = (self.steered(name, "retry the rollout of")?, Vec::new());
        self.staging.sequence += 1;
        let changes = self.staging.rollouts.get(&policy).into_iter().flat_map(|it| &it.changes);
        let untestable: Vec<_> = changes.map(|it| self.untestable_failures(it)).collect();
        if let Some(rollout) = self.staging.rollouts.get_mut(&policy) {
            for (change, kept) in rollout.changes.iter_mut().zip(&untestable) {
                rollout.history.reopen(change.write);
                failed.extend(change.retry(index, kept));
            }
        }
        let names =
            failed.iter().filter_map(|it| self.objects.get(it)).map(|it| it.key.name.clone());
        let names = names.collect::<Vec<_>>();
        let changes =
            if names.is_empty() { Vec::new() } else { self.retry(index, &Targets::Names(names))? };
        Ok(self.applied_if_changed(index, changes))
    }
}
