//! Why a rollout waits for an operator, as far as the store knows it.

use super::{Rollout, StagedChange, Trial};
use crate::{
    model::{
        id::{Name, Uid},
        nodeset, resource,
    },
    store::Store,
};

impl StagedChange {
    fn obstacle(&self, rollout: &Rollout) -> Option<String> {
        let suspects: Vec<_> = rollout
            .suspects(self)
            .iter()
            .map(|it| rollout.history.revision_of(*it).to_string())
            .collect();
        let beside = match &*suspects {
            [] => String::new(),
            all => format!(", which also had the change of revision {}", all.join(" and ")),
        };
        let has_failed =
            |it: &&Trial| it.verdict.failure.is_some() && !self.has_unrelated_failure(it);
        let failed = self.trials.values().filter(has_failed);
        let failed = nodeset::fold(failed.map(|it| it.name.as_str()));
        let what = if !self.reverted.is_empty() {
            let nodes = nodeset::fold(self.reverted.keys().map(Name::as_str));
            let is_undo = self.units.iter().any(|it| resource::is_undo_path(it.0.as_str()));
            let kept = if is_undo {
                ", where undeclared resources stay restored"
            } else if rollout.history.is_corrected(self.write) {
                ", except for any resources that a correction has taken away"
            } else {
                ""
            };
            format!(
                "was reverted after it failed on {nodes}{beside}{kept}; correct, undo or retry it"
            )
        } else if self.removes > 0 {
            let count = self.removes;
            format!("takes resources from {count} nodes, more than maxRemoved; resume or undo it")
        } else if self.progress.awaits_resume && failed.is_empty() {
            "has reached a pause; resume or undo it".to_owned()
        } else if self.progress.awaits_resume {
            format!("has reached a pause, and has failed on {failed}{beside}; resume or undo it")
        } else if !failed.is_empty() {
            format!("has failed on {failed}{beside}; correct, undo or retry it")
        } else {
            return None;
        };
        Some(format!("the change of revision {} {what}", rollout.history.revision_of(self.write)))
    }
}

impl Store {
    /// Why a change that a policy still rolls out has failed on a node.
    pub fn rollout_failure(&self, policy: Uid, node: Uid) -> Option<&str> {
        let mut changes = self.staging.rollouts.get(&policy)?.changes.iter();
        changes.find_map(|it| it.trials.get(&node)?.verdict.failure.as_deref())
    }

    /// Why the nodes of a policy wait for an operator, if they do. `is_meant` chooses among them.
    pub fn rollout_obstacle(&self, policy: Uid, is_meant: impl Fn(Uid) -> bool) -> Option<String> {
        let rollout = self.staging.rollouts.get(&policy)?;
        let open = || rollout.changes.iter().filter(|it| !it.is_exempt());
        let awaited = || open().filter(|it| it.waiting.iter().any(|it| is_meant(*it)));
        awaited().next()?;
        let paused =
            || rollout.is_paused.then(|| "an operator has paused it; resume it".to_owned());
        // It names the write that an undo would take back, if that is in the way.
        let undone = self.undone_write(policy);
        let first = awaited().filter(|it| Some(it.write) == undone);
        let unstaged = rollout.changes.iter().filter(|it| it.is_exempt());
        first.chain(awaited()).chain(unstaged).find_map(|it| it.obstacle(rollout)).or_else(paused)
    }
}
