//! How far the rollout of a policy with the default scope is. It is stored in the policy's Cfg,
//! below `/rollout`.

use std::collections::BTreeSet;

use super::Policy;
use crate::model::{id::Revision, path::Path, state::State, time::Millis, value::Value};

/// The path of [`Position::changes`]. It is declared from feature level 4.
pub(crate) const CHANGES_PATH: &str = "/rollout/changes";

/// How far a rollout is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Position {
    /// The revision of the change that it rolls out.
    pub base: Revision,
    /// What the order of its objects is drawn from.
    pub seed: u64,
    /// The stage, from 1; one more than there are, when all have passed.
    pub stage: usize,
    /// How the stage stands.
    pub stand: Stand,
    /// Since when.
    pub since: Millis,
    /// What stood at `/resume` when it paused.
    pub passed: Option<i64>,
    /// How many had failed when the selection was frozen.
    pub failed: u32,
    /// The latest write that has not restarted it; `base` at first.
    pub through: Revision,
    /// The digests of the steps that it rolls out. Without any, each later write restarts it.
    pub changes: BTreeSet<String>,
    /// Those of them that the canaries of its first stage have got.
    pub tried: BTreeSet<String>,
    /// The base of the rollout that it corrects. That one's canaries go first.
    pub follows: Option<Revision>,
    /// Whether an operator has paused it.
    pub is_held: bool,
    /// A write with `--now`. It waits for its rollout if it is after `base`.
    pub urgent: Option<Revision>,
    /// The paths of earlier writes that may have stages left. Their objects may be frozen or
    /// disconnected, and must not pass the stages together with the write with `--now`.
    pub unproven: BTreeSet<String>,
    /// What has happened to its canaries.
    pub outcome: Option<Outcome>,
}

/// How a stage stands.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Stand {
    /// Objects may be begun with.
    #[default]
    Open,
    /// Nothing is begun with until a time has passed.
    Baking,
    /// Nothing is begun with until a person says so.
    Paused,
}

/// What has happened to the canaries of a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// Too many have failed. They may recover.
    Failed,
    /// A failed one has got another change, so that it cannot recover on this one.
    Abandoned,
    /// A healthy one has got another change, and proves nothing any more.
    Outdated,
    /// The change was undone, and they return whatever the stages say.
    Undone,
}

const STANDS: [(Stand, &str); 3] =
    [(Stand::Open, "OPEN"), (Stand::Baking, "BAKING"), (Stand::Paused, "PAUSED")];
pub(super) const OUTCOMES: [(Outcome, &str); 4] = [
    (Outcome::Failed, "FAILED"),
    (Outcome::Abandoned, "ABANDONED"),
    (Outcome::Outdated, "OUTDATED"),
    (Outcome::Undone, "UNDONE"),
];

fn number(number: u64) -> Value {
    Value::Int(i64::try_from(number).unwrap_or(i64::MAX))
}

impl Stand {
    /// As it stands in Cfg.
    pub fn as_str(self) -> &'static str {
        STANDS.iter().find(|(stand, _)| *stand == self).map_or("", |(_, text)| text)
    }
}

impl Position {
    /// Reads a position; `None` where there is none.
    pub(crate) fn read(cfg: &State) -> Option<Self> {
        let (state, base) = (cfg.text("/rollout/state")?, cfg.count("/rollout/base")?);
        let outcome = OUTCOMES.iter().find(|it| Some(it.1) == cfg.text("/rollout/outcome"));
        Some(Self {
            base: Revision::new(base),
            seed: u64::from_str_radix(cfg.text("/rollout/seed")?, 16).ok()?,
            stage: usize::try_from(cfg.count("/rollout/stage")?).ok()?,
            stand: STANDS.iter().find(|(_, text)| *text == state)?.0,
            since: Millis::new(cfg.count("/rollout/since")?),
            passed: cfg.get("/rollout/passed").and_then(Value::as_int),
            failed: cfg.count("/rollout/failed").and_then(|it| it.try_into().ok()).unwrap_or(0),
            through: Revision::new(cfg.count("/rollout/through").unwrap_or(base)),
            changes: cfg.texts(CHANGES_PATH).map(str::to_owned).collect(),
            tried: cfg.texts("/rollout/tried").map(str::to_owned).collect(),
            follows: cfg.count("/rollout/follows").map(Revision::new),
            is_held: cfg.is_true("/rollout/held"),
            urgent: cfg.count("/rollout/urgent").map(Revision::new),
            unproven: cfg.texts("/rollout/unproven").map(str::to_owned).collect(),
            outcome: outcome.map(|it| it.0),
        })
    }

    /// Its paths with their values. Those of feature level 4 have none unless that is in use.
    pub(crate) fn values(&self) -> [(&'static str, Option<Value>); 15] {
        let list = |all: &BTreeSet<String>| {
            all.first().map(|_| all.iter().map(|it| Value::from(it.as_str())).collect())
        };
        let outcome = OUTCOMES.iter().find(|it| Some(it.0) == self.outcome);
        [
            ("/rollout/base", Some(number(self.base.get()))),
            ("/rollout/seed", Some(format!("{:016x}", self.seed).into())),
            ("/rollout/stage", Some(number(self.stage as u64))),
            ("/rollout/state", Some(self.stand.as_str().into())),
            ("/rollout/since", Some(number(self.since.get()))),
            ("/rollout/passed", self.passed.map(Value::Int)),
            ("/rollout/failed", Some(number(self.failed.into()))),
            ("/rollout/through", (self.through > self.base).then(|| number(self.through.get()))),
            (CHANGES_PATH, list(&self.changes)),
            ("/rollout/tried", list(&self.tried)),
            ("/rollout/follows", self.follows.map(|it| number(it.get()))),
            ("/rollout/held", self.is_held.then(|| true.into())),
            ("/rollout/urgent", self.urgent.map(|it| number(it.get()))),
            ("/rollout/unproven", list(&self.unproven)),
            ("/rollout/outcome", outcome.map(|it| it.1.into())),
        ]
    }

    /// What to set and to unset in order to get here from the stored position.
    pub(super) fn write(&self, stored: Option<&Self>) -> (State, Vec<Path>) {
        let (mut set, mut unset) = (State::new(), Vec::new());
        let stored = stored.cloned().unwrap_or_default().values();
        for ((path, value), (_, old)) in self.values().into_iter().zip(stored) {
            unset.extend((value.is_none() && old.is_some()).then(|| Path::constant(path)));
            set.put(path, value);
        }
        (set, unset)
    }

    /// The stored position of a policy, or that of one which has begun no rollout.
    pub(crate) fn of(policy: &Policy, now: Millis) -> Self {
        let none = || Self { seed: policy.seed(), stage: 1, since: now, ..Self::default() };
        policy.position.clone().unwrap_or_else(none)
    }

    /// The same rollout at another stand.
    pub(super) fn at(&self, stand: Stand, now: Millis) -> Self {
        Self { stand, since: now, ..self.clone() }
    }

    pub(crate) fn next_stage(&self, now: Millis) -> Self {
        Self { stage: self.stage + 1, ..self.at(Stand::Open, now) }
    }

    /// The same after a write has taken its change from a canary. A failure stands.
    pub(crate) fn without_canary(self, write: Revision, at: Millis) -> Self {
        if self.changes.is_empty() {
            return self;
        }
        let outcome = Some(if self.is_stopped() { Outcome::Abandoned } else { Outcome::Outdated });
        Self { since: at, through: write, outcome, ..self }
    }

    /// The write with `--now` for which it has skipped its stages. No earlier step is part of it.
    pub(crate) fn skipped_for(&self) -> Option<Revision> {
        self.urgent.filter(|it| *it <= self.base)
    }

    /// Whether a failure keeps it from beginning with further objects.
    pub(crate) fn is_stopped(&self) -> bool {
        matches!(self.outcome, Some(Outcome::Failed | Outcome::Abandoned))
    }

    /// Whether it goes on only after an operator has acted.
    pub(crate) fn awaits_operator(&self) -> bool {
        self.is_held || self.is_stopped() || self.stand == Stand::Paused
    }

    /// Whether it has stages left to pass, or a failure holds it after them.
    pub(crate) fn is_staging(&self, policy: &Policy) -> bool {
        self.stage <= policy.limits.canary.len() && self.outcome != Some(Outcome::Undone)
            || self.is_stopped()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_reads_as_it_was_written() {
        let base = Revision::new(5);
        let plain =
            Position { base, through: base, seed: 7, stage: 2, failed: 2, ..Position::default() };
        let full = Position {
            passed: Some(3),
            through: Revision::new(9),
            changes: ["a".to_owned()].into(),
            tried: ["a".to_owned()].into(),
            follows: Some(Revision::new(3)),
            is_held: true,
            urgent: Some(Revision::new(10)),
            unproven: ["/image".to_owned()].into(),
            outcome: Some(Outcome::Abandoned),
            ..plain.at(Stand::Baking, Millis::new(77))
        };
        for (position, stored, unset) in
            [(&plain, None, 0), (&full, Some(&plain), 0), (&plain, Some(&full), 9)]
        {
            let written = position.write(stored);
            assert_eq!(
                (Position::read(&written.0).as_ref(), written.1.len()),
                (Some(position), unset)
            );
        }
        assert_eq!(Position::read(&State::new()), None);
    }
}
