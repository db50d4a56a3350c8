//! Reports when a rollout with the default scope goes on or ends. The gate reports its stages and
//! its failures.

use std::collections::BTreeMap;

use kraken_engine::{
    decide::staging::{Facts, Overview, RolloutState},
    model::{
        event::{EventKind, Happening},
        id::{Revision, Uid},
    },
    store::{Store, policy::Policy},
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
        let transition = |policy: &Policy| {
            let Overview { state, revision, .. } = Overview::of_steps(facts, policy);
            let new = Observation { policy: policy.revision, write: revision, state };
            let old = self.0.insert(policy.uid, new)?;
            let goes_on = rests(old.state) && old.state != RolloutState::Done && !rests(state);
            let ends = state == RolloutState::Done && (old.state, old.write) != (state, revision);
            (goes_on || ends).then(|| Happening {
                kind: EventKind::Rollout,
                uid: Some(policy.uid),
                revision: Some(revision),
                attempt: None,
                text: format!("the rollout of policy {} is {state:?}", policy.name),
            })
        };
        due.into_iter().filter_map(transition).collect()
    }
}
