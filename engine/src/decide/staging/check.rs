//! Decides when the `check` of a policy runs on a node, and what its result means.

use std::time::Duration;

use super::trial::{Facts, Health};
use crate::model::{
    id::{Name, Revision, Uid},
    staging::Verdict,
};

/// The least and the most time between two runs on one node.
const INTERVALS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
/// How often it runs during one bake, within those limits.
const RUNS_OF_BAKE: u32 = 10;

/// A check that the leader is to run, and to repeat while it is due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DueCheck {
    /// The policy and the node.
    pub key: (Uid, Uid),
    /// The name of the node.
    pub node: Name,
    /// The revision on which the node has converged.
    pub revision: Revision,
    /// One command for each version of the policy.
    pub commands: Vec<Vec<String>>,
    /// The time between two runs.
    pub interval: Duration,
    /// Whether it has yet to pass on this change. The node's daemons may still be starting.
    pub is_first: bool,
}

/// The result of a check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checked {
    /// That of its [`DueCheck`].
    pub revision: Revision,
    /// Why it has failed, if it has.
    pub result: Result<(), String>,
}

pub(super) fn interval(bake: Duration) -> Duration {
    (bake / RUNS_OF_BAKE).clamp(INTERVALS.0, INTERVALS.1)
}

impl Facts<'_> {
    /// The health of a node under a policy that has a check, and the result to commit.
    pub(super) fn with_check(
        &self,
        key: (Uid, Uid),
        health: Health,
        old: &Verdict,
    ) -> (Health, Option<Result<(), String>>) {
        let Health::Converged(steady) = &health else { return (health, old.check.clone()) };
        let fresh = self.checks.get(&key).filter(|it| it.revision == steady.revision);
        let result = fresh.map(|it| it.result.clone()).or_else(|| old.check.clone());
        let health = match &result {
            None => Health::Pending(Some("the policy's check has no result yet".to_owned())),
            Some(Err(why)) => Health::Failing(format!("the policy's check {why}"), None),
            Some(Ok(())) => health,
        };
        (health, result)
    }
}
