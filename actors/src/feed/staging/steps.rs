//! Reports when a rollout with the default scope goes on or ends. The gate reports its stages and
//! its failures.

use std::collections::BTreeMap;

use kraken_engine::{
    decide::staging::{Facts, Overview, RolloutState},
    model::{
        event::{EventKind, Happening},
        id::{Revision, Uid},
    },
    store::{Store, policy::Policy, staging::Ending},
};

/// The latest observation of each policy.
#[derive(Clone, Default)]
pub(super) struct Steps(BTreeMap<Uid, Observation>);

#[derive(Clone)]
struct Observation {
    /// The revision of the policy.
    policy: Revision,
    /// The revision of the write that it rolls out.
    write: Revision,
    state: RolloutState,
}

/// Whether a rollout stays in a state until its policy's position is written.
fn rests(state: RolloutState) -> bool {
    matches!(state, RolloutState::Done | RolloutState::Paused | RolloutState::Stopped)
}

impl Steps {
    fn may_have_moved(&self, policy: &Policy) -> bool {
        let known = self.0.get(&policy.uid);
        known.is_none_or(|it| it.policy != policy.revision || !rests(it.state))
    }

    /// Whether [`transitions`](Self::transitions) may have a result.
    pub(super) fn is_due(&self, store: &Store) -> bool {
        store.step_policies().any(|it| self.may_have_moved(it))
    }

    pub(super) fn transitions(&mut self, facts: Facts<'_>) -> Vec<Happening> {
        self.0.retain(|uid, _| facts.store.step_policies().any(|it| it.uid == *uid));
        let due: Vec<&Policy> =
            facts.store.step_policies().filter(|it| self.may_have_moved(it)).collect();
        let transitions = |policy: &Policy| {
            let Overview { state, revision, .. } = Overview::of_steps(facts, policy);
            let new = Observation { policy: policy.revision, write: revision, state };
            // A quick rollout may have ended before the first observation of its policy.
            let unseen = || {
                let mut records = facts.store.rollout_history(policy.uid);
                let is_watched = records.next().is_some_and(|it| it.at >= facts.watched_since);
                is_watched.then(|| Observation {
                    policy: Revision::default(),
                    write: Revision::default(),
                    state: RolloutState::Done,
                })
            };
            let Some(old) = self.0.insert(policy.uid, new).or_else(unseen) else {
                return [None, None];
            };
            let goes_on = rests(old.state) && old.state != RolloutState::Done && !rests(state);
            let ends = state == RolloutState::Done && (old.state, old.write) != (state, revision);
            // The next write may have begun since the last observation.
            let has_ended = old.state != RolloutState::Done
                && state != RolloutState::Done
                && old.write != revision
                && (facts.store.rollout_history(policy.uid))
                    .any(|it| (it.revision, it.ending) == (old.write, Ending::Done));
            let event = |state: RolloutState, write| Happening {
                kind: EventKind::Rollout,
                uid: Some(policy.uid),
                revision: Some(write),
                attempt: None,
                text: format!("the rollout of policy {} is {state:?}", policy.name),
            };
            [
                has_ended.then(|| event(RolloutState::Done, old.write)),
                (goes_on || ends).then(|| event(state, revision)),
            ]
        };
        due.into_iter().flat_map(transitions).flatten().collect()
    }
}
