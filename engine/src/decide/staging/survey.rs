//! How far the rollout of one policy is.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    DueCheck,
    standing::Standing,
    trial::{Facts, is_failing},
};
use crate::{
    model::{
        id::{Name, Revision, Uid},
        nodeset,
        staging::Step,
    },
    store::staging::{Evidence, Governor},
};

/// The state of a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RolloutState {
    /// Nodes are being changed.
    Running,
    /// The nodes of a stage are healthy, but not yet for long enough.
    Baking,
    /// It waits for `resume`.
    Paused,
    /// It waits for a window.
    Scheduled,
    /// Too many nodes have failed, or a change was reverted.
    Stopped,
    /// All connected nodes have the change.
    Done,
}

impl RolloutState {
    /// All states.
    pub const ALL: [Self; 6] =
        [Self::Running, Self::Baking, Self::Paused, Self::Scheduled, Self::Stopped, Self::Done];
}

/// The nodes of one policy's rollout.
pub struct Survey<'a> {
    pub(super) facts: Facts<'a>,
    /// The policy.
    pub policy: &'a Governor,
    pub(super) total: u32,
    pub(super) changes: Vec<Standing>,
    pub(super) is_paused: bool,
    /// The revision of the latest change.
    pub revision: Revision,
    /// Released and converged.
    pub updated: BTreeSet<Uid>,
    /// Released, and neither converged nor failed.
    pub in_flight: BTreeSet<Uid>,
    /// The error of each node that has failed. It may have been deleted since.
    pub failed: BTreeMap<Name, String>,
    /// Held.
    pub waiting: BTreeSet<Uid>,
    /// Held, and frozen or disconnected, or off while a change is not proven.
    pub skipped: BTreeSet<Uid>,
}

impl<'a> Survey<'a> {
    /// Sorts the nodes of a rollout by how far they are.
    pub fn of(facts: Facts<'a>, policy: &'a Governor) -> Self {
        let (store, total) = (facts.store, policy.total(facts.store));
        let held = store.staging().held.iter().filter_map(|(uid, held)| {
            let node = store.object(*uid).filter(|it| policy.covers(held) || policy.covers(it))?;
            Some((*uid, facts.reach(node).is_some()))
        });
        let reachable: BTreeMap<Uid, bool> = held.collect();
        let changes = store.changes_under(policy);
        let cut_off = if changes.is_empty() { Vec::new() } else { facts.cut_off(policy) };
        let changes: Vec<Standing> = changes
            .iter()
            .map(|it| Standing::of(&facts, it, (policy, total), &reachable, &cut_off))
            .collect();
        let rollout = store.staging().rollouts.get(&policy.uid);
        let mut failed = rollout.map_or_default(|it| it.tolerated.clone());
        failed.extend(changes.iter().flat_map(|it| it.failed.clone()));
        let has_failed =
            |uid: &Uid| store.object(*uid).is_none_or(|it| failed.contains_key(&it.key.name));
        let mut in_flight: BTreeSet<Uid> =
            changes.iter().flat_map(|it| &it.in_flight).copied().collect();
        in_flight.retain(|it| !has_failed(it));
        let done = rollout.into_iter().flat_map(|it| &it.exposed);
        let updated = changes.iter().flat_map(|it| &it.healthy).chain(done).copied();
        let updated = updated
            .filter(|it| !has_failed(it) && !in_flight.contains(it) && !reachable.contains_key(it));
        let (waiting, skipped) = reachable.keys().partition(|uid| {
            let skips = |it: &Standing| it.change.waiting.contains(*uid) && it.skips(**uid);
            reachable[*uid] && !changes.iter().any(skips)
        });
        Self {
            facts,
            policy,
            total,
            is_paused: rollout.is_some_and(|it| it.is_paused),
            revision: rollout.map_or_default(|it| it.revision),
            updated: updated.collect(),
            changes,
            in_flight,
            failed,
            waiting,
            skipped,
        }
    }

    /// Whether a node has failed, and the leader has yet to commit that.
    pub fn has_unrecorded_failure(&self) -> bool {
        self.changes.iter().any(|standing| {
            standing.verdicts.iter().any(|(uid, verdict)| {
                let recorded = standing.change.trials.get(uid).map(|it| &it.verdict);
                verdict.failure.is_some() && recorded.is_some_and(|it| it.failure.is_none())
            })
        })
    }

    /// Whether the nodes of a failed change have returned to their previous state.
    fn is_reverted(&self) -> bool {
        self.changes.iter().any(|it| !it.change.reverted.is_empty())
    }

    /// How many nodes may fail.
    pub(super) fn max_failed(&self) -> usize {
        let limits = self.policy.versions.iter().map(|it| it.limits.max_failed);
        let least = limits.map(|it| it.map_or(0, |share| share.at_most(self.total))).min();
        least.unwrap_or_default() as usize
    }

    /// Whether too many nodes have failed among those of some changes.
    pub(super) fn stops(&self, counts: impl Fn(&Standing) -> bool) -> bool {
        let changes = || self.changes.iter().filter(|it| counts(it));
        let failed: BTreeSet<&Name> = changes().flat_map(|it| it.failed.keys()).collect();
        failed.len() > self.max_failed() || changes().any(Standing::has_failed)
    }

    /// Whether all nodes on which a change has failed get a correction of its write or an undo, and
    /// have not failed on that.
    fn is_being_corrected(&self, failed: &Standing) -> bool {
        let corrects = |other: &Standing, uid: &Uid, since: Revision| {
            let is_failing = || {
                let status = self.facts.store.object(*uid).and_then(|it| self.facts.status(it));
                status.as_ref().is_some_and(is_failing)
            };
            match other.change.trials.get(uid) {
                Some(it) => it.revision > since && !other.failed.contains_key(&it.name),
                None => {
                    (other.change.exposed.contains_key(uid)
                        || other.change.is_exempt() && other.change.waiting.contains(uid))
                        && self.waiting.contains(uid)
                        && self.changes_of(*uid).all(|it| it.change.removes == 0)
                        && is_failing()
                }
            }
        };
        let is_corrected = |name: &Name| {
            let trial = failed.change.trials.iter().find(|it| it.1.name == *name && !it.1.is_final);
            // No bake ends the failure of a node whose convergence proves nothing.
            let trial = trial.filter(|it| !failed.is_inconclusive(&self.facts, (*it.0, it.1)));
            // If the node had failed before, it is another change that has to be corrected.
            let had_failed = trial.is_some_and(|it| it.1.had_failed);
            let mut others = self.changes.iter().filter(|it| {
                it.change.write == failed.change.write
                    || (it.change.is_exempt() || had_failed) && !it.change.is_urgent()
            });
            trial.is_some_and(|(uid, it)| others.any(|other| corrects(other, uid, it.revision)))
        };
        !self.is_reverted() && failed.failed.keys().all(is_corrected)
    }

    pub(super) fn is_window_open(&self) -> bool {
        let mut lists = self.policy.versions.iter().map(|it| &it.limits.windows);
        lists.all(|all| all.is_empty() || all.iter().any(|it| it.is_open(self.facts.now)))
    }

    /// The changes that a node waits for.
    pub(super) fn changes_of(&self, node: Uid) -> impl Iterator<Item = &Standing> {
        self.changes.iter().filter(move |it| it.change.waiting.contains(&node))
    }

    /// Why the rollout does not release nodes, if it does not. It is done only once that is
    /// committed.
    pub fn state(&self) -> RolloutState {
        let is_admitted =
            |node: &Uid| self.changes_of(*node).all(|it| it.admits(&self.facts, *node));
        let is_moving = |it: &Standing| it.next_progress() != it.change.progress;
        let is_undone = |node: &Uid| self.changes_of(*node).all(|it| it.change.is_exempt());
        // After an election, no node may be known to be connected for a moment.
        let is_paused_unseen =
            |it: &Standing| it.change.progress.awaits_resume && it.healthy.is_empty();
        if self.stops(|it| !self.is_being_corrected(it)) {
            RolloutState::Stopped
        } else if self.stops(|_| true) {
            RolloutState::Running
        } else if self.is_paused {
            RolloutState::Paused
        } else if self.waiting.iter().any(is_admitted) {
            let is_open = self.is_window_open() || self.waiting.iter().any(is_undone);
            if is_open { RolloutState::Running } else { RolloutState::Scheduled }
        } else if self.changes.iter().any(|it| {
            is_moving(it) || !it.in_flight.is_empty() && !it.change.progress.awaits_resume
        }) {
            RolloutState::Running
        } else if self.changes.iter().any(|it| it.is_baking) {
            RolloutState::Baking
        } else if !self.waiting.is_empty() || self.changes.iter().any(is_paused_unseen) {
            RolloutState::Paused
        } else {
            RolloutState::Done
        }
    }

    /// The checks that are due. A node may have several changes, and so be listed more than once.
    pub fn checks(&self) -> impl Iterator<Item = &DueCheck> {
        self.changes.iter().flat_map(|it| &it.checks)
    }

    /// Why it waits for an operator, if it does.
    pub(super) fn obstacle(&self) -> Option<String> {
        let waits = matches!(self.state(), RolloutState::Stopped | RolloutState::Paused);
        let mut obstacle = self.facts.store.rollout_obstacle(self.policy.uid, |_| waits);
        let is_early = |it: &Standing| it.owes_pause && it.change.progress.awaits_resume;
        if let Some(text) = obstacle.as_mut().filter(|_| self.changes.iter().any(is_early)) {
            *text +=
                "; a change has altered no canary, and pauses again at the first node it alters";
        }
        obstacle.or_else(|| {
            let nodes = self.in_flight.iter().filter_map(|it| self.facts.store.object(*it));
            let (frozen, paused): (Vec<_>, Vec<_>) =
                nodes.filter(|it| self.facts.is_frozen(it)).partition(|it| it.frozen.is_some());
            match [frozen, paused]
                .map(|all| nodeset::fold(all.iter().map(|it| it.key.name.as_str())))
            {
                [frozen, _] if !frozen.is_empty() => {
                    Some(format!("a frozen node holds up its stage; run `kraken thaw {frozen}`"))
                }
                [_, paused] if !paused.is_empty() => Some(format!(
                    "a paused node holds up its stage; run `kraken agent resume` on {paused}"
                )),
                _ => None,
            }
        })
    }

    /// The text of an event about its state, and the error that explains it.
    pub fn summary(&self) -> (String, Option<String>) {
        let (name, state) = (&self.policy.name, self.state());
        let mut text = format!("the rollout of policy {name} is {state:?}");
        if !self.failed.is_empty() {
            let nodes = nodeset::fold(self.failed.keys().map(Name::as_str));
            let verb =
                if self.is_reverted() { "was reverted after it failed" } else { "has failed" };
            text = format!("{text}; the change {verb} on {nodes}");
        }
        (text, self.failed.values().next().map(|it| it.trim_start_matches("reverted: ").to_owned()))
    }

    /// What is to be committed about its changes.
    pub(super) fn steps(&self) -> Vec<Step> {
        let is_stopped = self.stops(|_| true);
        // The verdicts that name it are committed first.
        let reverted_on: BTreeSet<&Name> =
            self.changes.iter().flat_map(|it| it.change.reverted.keys()).collect();
        let blamed = self.changes.iter().enumerate().filter_map(|(index, it)| {
            let can_revert =
                it.change.trials.values().any(|it| it.previous.is_some() && !it.is_final);
            // A revert explains the failures of its nodes, but not those of others.
            let can_revert = can_revert
                && it.change.reverted.is_empty()
                && (reverted_on.is_empty() || it.failed.keys().any(|it| !reverted_on.contains(it)));
            // A write that an undo cannot take back, such as a new node, is blamed last.
            let ((evidence, revision), write) = (it.change.blame()?, it.change.write);
            let (store, policy) = (self.facts.store, self.policy.uid);
            let is_named = evidence == Evidence::Resource;
            let rank = (
                is_named,
                store.can_undo(policy, write),
                evidence,
                revision,
                store.revision_of(policy, write),
            );
            (it.change.is_staged() && can_revert).then_some((rank, usize::MAX - index))
        });
        let reverted = blamed.max().filter(|_| is_stopped && self.policy.reverts());
        let step = |(index, it): (usize, &Standing)| {
            let is_free =
                !is_stopped && !self.is_paused || it.change.is_exempt() && it.failed.is_empty();
            let progress = if is_free { it.next_progress() } else { it.change.progress };
            let reverts =
                reverted.is_some_and(|it| it.1 == usize::MAX - index) && !it.failed.is_empty();
            let has_news = !it.verdicts.is_empty() || !it.left.is_empty();
            (reverts || progress != it.change.progress || has_news).then(|| Step {
                policy: self.policy.uid,
                change: index,
                progress,
                verdicts: it.verdicts.clone(),
                reverts,
                returns: Vec::new(),
                left: it.left.clone(),
                leaves_variant: progress.is_done && it.leaves_variant(),
            })
        };
        self.changes.iter().enumerate().filter_map(step).collect()
    }
}
