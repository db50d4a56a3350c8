//! Keeps a write with `--now` from taking the steps of other writes past their stages.

use std::collections::BTreeSet;

use super::Disruption;
use crate::{
    model::time::Millis,
    store::{
        Change, Store,
        policy::{Policy, Position},
        staging::{Ending, Record},
    },
};

/// The most time that the gate takes to begin the rollout of a write, in milliseconds.
const BEGIN_MS: u64 = 60_000;

impl Store {
    /// Whether a write replaces all those that may have steps, and no rollout yet.
    pub(super) fn is_only_change(
        &self,
        policy: &Policy,
        disruption: &Disruption,
        (changes, at): (&[Change], Millis),
    ) -> bool {
        let own = self.step_edits(disruption, changes);
        let Some(rollout) = self.staging.rollouts.get(&policy.uid) else { return true };
        let Position { base, through, .. } = Position::of(policy, at);
        let correction = rollout.history.open_record().filter(|it| it.revision > base);
        let correction = correction.and_then(|it| Some((it, rollout.edits.get(&it.write)?)));
        let pending = rollout.pending.iter().map(|it| (&it.0, &it.1)).chain(correction);
        let may_have_steps = |it: &Record| it.revision <= through || at <= it.at.after_ms(BEGIN_MS);
        pending.filter(|it| may_have_steps(it.0)).all(|(record, edits)| {
            record.is_within(&disruption.units) && edits.keys().all(|it| own.contains_key(it))
        })
    }

    /// The value of [`Position::unproven`] after a write with `--now`.
    pub(super) fn unproven_paths(&self, policy: &Policy, own: &Disruption) -> BTreeSet<String> {
        let rollout = self.staging.rollouts.get(&policy.uid);
        let is_unreached = |record: &Record| {
            record.ending == Ending::Done
                && rollout.is_some_and(|it| it.unreached.contains_key(&record.write))
        };
        let open = self
            .rollout_history(policy.uid)
            .filter(|it| (it.ending == Ending::Open || is_unreached(it)) && !it.is_urgent);
        let known = policy.position.iter().flat_map(|it| &it.unproven).cloned();
        let all = open.flat_map(|it| &it.paths).map(|it| format!("/{it}")).chain(known);
        all.filter(|path| own.units.iter().all(|it| it.0.as_str() != path)).collect()
    }
}
