//! Decides when the leader tests a node, and what the result means. It runs the `check` of a
//! policy. At the end of a bake it also has the node compare its resources with the machine,
//! because the node's status is only as recent as its last polls.

use std::time::Duration;

use super::trial::{Facts, Health};
use crate::model::{
    expression::is_prototype,
    id::{Name, Revision, Uid},
    resource,
    staging::{Steady, Verdict},
    time::{Millis, whole_ms},
};

/// The least and the most time between two runs on one node.
const INTERVALS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
/// How often it runs during one bake, within those limits.
const RUNS_OF_BAKE: u32 = 10;
/// For how long after a bake a node is asked to compare its resources, in milliseconds. If it does
/// not answer, its status counts. If one of them still differs, it has failed.
const COMPARISON_MS_MAX: u64 = 30_000;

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
    /// At the end of a bake: the present time, and the prefixes of the resources to compare.
    pub comparison: Option<(Millis, Vec<String>)>,
}

/// The result of a check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checked {
    /// That of its [`DueCheck`].
    pub revision: Revision,
    /// Why it has failed, if it has.
    pub result: Result<(), String>,
    /// The time of its [`DueCheck::comparison`], and the first resource that differs.
    pub comparison: Option<(Millis, Option<String>)>,
}

pub(super) fn interval(bake: Duration, is_over: bool) -> Duration {
    if is_over { INTERVALS.0 } else { (bake / RUNS_OF_BAKE).clamp(INTERVALS.0, INTERVALS.1) }
}

impl Facts<'_> {
    fn end_of_bake(&self, steady: &Steady, bake: Duration) -> Millis {
        steady.since.max(self.watched_since).after_ms(whole_ms(bake))
    }

    /// Whether a node has had its time to compare its resources after a bake.
    fn is_comparison_over(&self, steady: &Steady, bake: Duration) -> bool {
        steady.asked_at >= self.end_of_bake(steady, bake)
            && self.now >= steady.asked_at.after_ms(COMPARISON_MS_MAX)
    }

    /// Whether a node has been healthy for a whole bake, up to its end.
    pub(super) fn has_baked(&self, steady: &Steady, bake: Duration) -> bool {
        bake.is_zero()
            || steady.compared_at >= self.end_of_bake(steady, bake)
            || self.is_comparison_over(steady, bake)
    }

    /// Starts the time for the comparison once the bake is over, also if it was shortened.
    pub(super) fn with_question(&self, steady: Steady, bake: Duration) -> Steady {
        let end = self.end_of_bake(&steady, bake);
        let is_first = self.now >= end && steady.asked_at.max(steady.compared_at) < end;
        if is_first { Steady { asked_at: self.now, ..steady } } else { steady }
    }

    /// What a node is to compare, if only that is missing from its bake.
    pub(super) fn due_comparison(
        &self,
        node: Uid,
        steady: &Steady,
        bake: Duration,
    ) -> Option<(Millis, Vec<String>)> {
        let is_due = self.now >= self.end_of_bake(steady, bake) && !self.has_baked(steady, bake);
        let node = self.store.enforced(self.store.object(node).filter(|_| is_due)?);
        let schema = self.store.catalog().node_schema()?;
        // Without a state, a resource has no effect.
        let prefixes = resource::prefixes(&node.cfg).into_iter().filter(|it| {
            let is_prototype = is_prototype(&node.cfg, it) && !resource::is_observed(&node.cfg, it);
            schema.resource_type(it).is_some()
                && (is_prototype || resource::is_enforced(&node.cfg, it))
        });
        let prefixes = prefixes.filter(|it| node.cfg.get(&format!("{it}state")).is_some());
        Some((self.now, prefixes.map(str::to_owned).collect()))
    }

    /// The health of a node with the result of its comparison. A difference only holds the bake up
    /// at first, as the node's next poll should report it.
    pub(super) fn with_comparison(
        &self,
        key: (Uid, Uid),
        health: Health,
        old: &Verdict,
        bake: Duration,
    ) -> Health {
        let (Health::Converged(now), Some(steady)) = (&health, &old.steady) else { return health };
        let end = self.end_of_bake(steady, bake);
        match self.checks.get(&key).and_then(|it| it.comparison.as_ref()).filter(|it| it.0 >= end) {
            Some((at, None)) => Health::Converged(Steady { compared_at: *at, ..*now }),
            Some((_, Some(resource))) if self.is_comparison_over(steady, bake) => Health::Failing(
                format!("{resource} differs after the bake; see `kraken drift`"),
                None,
            ),
            _ => health,
        }
    }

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
