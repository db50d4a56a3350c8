//! What the leader writes to the log about staged rollouts.

use serde::{Deserialize, Serialize};

use crate::model::{
    id::{Revision, Uid},
    time::Millis,
};

/// The next step of all staged rollouts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advance {
    /// The sequence number of the rollouts when this was decided. It is ignored if that has moved.
    pub sequence: u64,
    /// Nodes that now get their new desired state.
    pub release: Vec<Uid>,
    /// Those of them that their batch scheduler already cannot use.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unusable: Vec<Uid>,
    /// Those of them that are already failing, or repairing something.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failing: Vec<Uid>,
    /// Since when those of them are converged that are to prove a change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub converged: Vec<(Uid, Millis)>,
    /// Nodes that have removed the resources of former profiles, as of a revision.
    pub cleaned: Vec<(Uid, Revision)>,
    /// Those of them that keep the settings of their former batch scheduler.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scheduled: Vec<Uid>,
    /// In old logs only: the new progress of rollouts, by policy.
    pub progress: Vec<(Uid, RolloutProgress)>,
    /// What has become of each change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<Step>,
    /// Nodes that no longer have to confirm their Cfg, as of a revision.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub confirmed: Vec<(Uid, Revision)>,
}

/// What has become of one change under one policy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The policy.
    pub policy: Uid,
    /// The index of the change in the policy's rollout.
    pub change: usize,
    /// Its new progress. A change that is done is dropped.
    pub progress: RolloutProgress,
    /// The verdicts that have changed, by node.
    pub verdicts: Vec<(Uid, Verdict)>,
    /// Whether it has failed for good, so that its nodes are to return to their previous state.
    pub reverts: bool,
    /// The nodes that return now.
    pub returns: Vec<Uid>,
    /// The former canaries that have given it up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left: Vec<Uid>,
    /// Whether it is done, but its skipped nodes have a variant that no node has proven.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leaves_variant: bool,
}

impl Step {
    /// Whether it changes what nodes wait for, so that none can be released by the same decision.
    pub(crate) fn is_final(&self) -> bool {
        self.reverts || self.progress.is_done || !self.returns.is_empty()
    }
}

/// What the leader has found of a node that has a change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Verdict {
    /// While a bake runs: how long the node has been healthy.
    pub steady: Option<Steady>,
    /// How often it has stopped being healthy during that bake, without a failed step.
    pub interruptions: u8,
    /// Since when it is disconnected without a reason, or its batch scheduler cannot use it.
    pub lost_since: Option<Millis>,
    /// Under a deadline: since when it has not converged.
    pub pending_since: Option<Millis>,
    /// The latest result of the policy's check.
    pub check: Option<Result<(), String>>,
    /// Why it has failed. That stands until it has been healthy for a whole bake.
    pub failure: Option<String>,
    /// Whether it was failing before the change, and has converged since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_recovered: bool,
    /// Whether it has been healthy for the time of the first stage. It is set only for a change
    /// that differs between nodes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_passed: bool,
    /// Whether it has converged on the change without changing anything on its machine.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unchanged: bool,
    /// The resource whose step has failed, as `TYPE/NAME`.
    pub culprit: Option<String>,
    /// The resources whose changes restart or reload that one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<String>,
}

/// An unbroken time in which a node is connected and converged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Steady {
    /// When the leader first saw that.
    pub since: Millis,
    /// When the node last converged, by its own clock. It reveals a crash between two decisions.
    pub converged_at: Millis,
    /// The number of the node's session.
    pub session: u64,
    /// The revision that its status is about.
    pub revision: Revision,
    /// When its resources were last compared with the machine for a rollout, and did not differ.
    pub compared_at: Millis,
    /// When the leader began to ask for that.
    #[serde(default)]
    pub asked_at: Millis,
    /// Whether it began with the restarts for a template's new inputs, which are no repair.
    #[serde(default)]
    pub is_rendered: bool,
}

/// How far a rollout is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutProgress {
    /// How many canary stages have passed.
    pub stage: usize,
    /// No node starts before this time. Only old logs have it.
    pub bakes_until: Millis,
    /// Whether the last stage has ended with `pause`.
    pub awaits_resume: bool,
    /// Whether all connected nodes have the change.
    pub is_done: bool,
}
