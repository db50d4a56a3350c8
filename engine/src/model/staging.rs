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
    /// Nodes that have removed the resources of former profiles, as of a revision.
    pub cleaned: Vec<(Uid, Revision)>,
    /// The new progress of rollouts, by policy.
    pub progress: Vec<(Uid, RolloutProgress)>,
}

/// How far a rollout is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutProgress {
    /// How many canary stages have passed.
    pub stage: usize,
    /// No node starts before this time.
    pub bakes_until: Millis,
    /// Whether the last stage has ended with `pause`.
    pub awaits_resume: bool,
    /// Whether all connected nodes have the change.
    pub is_done: bool,
}
