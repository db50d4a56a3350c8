//! Staged rollouts: a policy with `scope: all` holds changed nodes on their previous Cfg until the
//! leader releases them. Agents are only ever sent what they are to enforce.
//!
//! A write consists of distinct changes, each with its own nodes and progress. A node
//! is released only when all of its changes allow that.

mod advance;
mod change;
mod difference;
mod governor;
mod history;
mod hold;
mod idle;
mod level3;
mod losses;
mod node_lists;
mod obstacle;
mod patches;
mod proofs;
mod readers;
mod record;
mod removals;
mod returns;
mod secrets;
mod sources;
mod steer;
mod steps;
mod suspects;
mod undo;
mod urgent;
mod write;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

pub(super) use self::write::Write;
pub(crate) use self::{
    change::{Evidence, StagedChange, Trial},
    hold::changes_only_policies,
    idle::is_idle,
};
pub use self::{
    governor::Governor,
    history::{Ending, RECORDS_MAX, Record},
    node_lists::Entries,
    undo::Unundoable,
};
use self::{history::History, node_lists::NodeLists, undo::Edits};
use crate::{
    model::{
        command::Refusal,
        id::{Name, Revision, Uid},
        object::{Object, ObjectRef},
        staging::RolloutProgress,
        time::whole_ms,
    },
    store::{
        Change, Store,
        policy::{Policy, Position, Rules},
    },
};

/// The feature level from which rollouts keep their changes apart. Only older logs are below it.
const ROLLOUT_LEVEL: u32 = 4;

/// All held nodes and rollouts.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Staging {
    /// Counts changes of the rest, so that an outdated decision is ignored.
    pub(crate) sequence: u64,
    /// The held nodes, with the labels and own Cfg that are still enforced.
    pub(crate) held: OrdMap<Uid, Arc<Object>>,
    /// By policy.
    pub(crate) rollouts: BTreeMap<Uid, Rollout>,
    /// What the waiting nodes are given in place of the latest results of `nodes()`.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    node_lists: NodeLists,
    /// Whether the rollouts have the form of feature level 4.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_migrated: bool,
}

/// What is under way under one policy.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Rollout {
    /// The revision of its latest change.
    pub(crate) revision: Revision,
    /// Level 3: the profiles and nodes that were written, as they were before.
    before: OrdMap<ObjectRef, Option<Arc<Object>>>,
    /// Level 3: the nodes that have the change, and the revision at which they got it.
    released: OrdMap<Uid, Revision>,
    /// The nodes that got the changes which are done. At level 3, also an earlier change.
    pub(crate) exposed: OrdSet<Uid>,
    /// Level 3: how far it is.
    progress: RolloutProgress,
    /// Whether an operator has paused it.
    pub(crate) is_paused: bool,
    /// The changes that are not done, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) changes: Vec<StagedChange>,
    /// What an undo takes back, by [write](StagedChange::write): for those changes, and for the
    /// latest write that is done.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    edits: BTreeMap<Revision, Edits>,
    /// The errors of the nodes that had failed when their change was done, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) tolerated: BTreeMap<Name, String>,
    /// The policy as it was before a write changed it together with something else.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    guard: Option<Arc<Object>>,
    /// For those of these writes that have set a secret: its name, and its version before.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    secrets: BTreeMap<Revision, (Name, u64)>,
    /// The revision at which an operator last chose to go on without the nodes that had failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) resumed_at: Option<Revision>,
    /// The revision of the latest undo.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    undone_at: Option<Revision>,
    /// Those of these writes that have taken an unproven input from nodes. Their undo is staged.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    hides_inputs: BTreeSet<Revision>,
    #[serde(default, skip_serializing_if = "History::is_empty")]
    history: History,
    /// With the default scope: the writes for which no rollout has begun, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pending: Vec<(Record, Edits)>,
    /// With the default scope: the edits of the latest writes that no canary has got.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    unreached: BTreeMap<Revision, Edits>,
}

impl Staging {
    pub(crate) fn is_unused(&self) -> bool {
        self.sequence == 0
    }

    pub(crate) fn changes(&self) -> impl Iterator<Item = &StagedChange> {
        self.rollouts.values().flat_map(|it| &it.changes)
    }

    /// Whether a node is held, or a change is not done.
    pub(crate) fn is_under_way(&self) -> bool {
        !self.held.is_empty()
            || self.changes().next().is_some()
            || !self.is_migrated && self.rollouts.values().any(|it| !it.progress.is_done)
    }

    /// The earlier versions of nodes that are enforced, or may be enforced again.
    pub(super) fn earlier_nodes(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.held.values().chain(self.changes().flat_map(StagedChange::previous_nodes))
    }

    /// The versions of an object that an undo would restore.
    pub(super) fn restorable(&self, key: &ObjectRef) -> Vec<Arc<Object>> {
        let edits = self.rollouts.values().flat_map(|it| {
            it.edits.values().chain(it.unreached.values()).chain(it.pending.iter().map(|it| &it.1))
        });
        edits.filter_map(|it| it.get(key)?.before.clone()).collect()
    }

    /// The earlier versions of profiles that a joining node gets.
    pub(super) fn proven_profiles(&self) -> impl Iterator<Item = &str> {
        self.changes().flat_map(|it| it.proven.values().flatten()).map(String::as_str)
    }

    /// Drops what only changes that are done needed.
    fn tidy(&mut self, rules: &Rules) {
        self.rollouts.retain(|policy, rollout| {
            let limits = rules.policy(*policy).map(|it| &it.limits);
            let has_steps = limits.is_some_and(|it| !it.canary.is_empty());
            let stepping: Vec<_> = rollout.history.open_writes().filter(|_| has_steps).collect();
            let mut closed = rollout.edited_writes();
            let Rollout { changes, edits, guard, history, secrets, hides_inputs, .. } = rollout;
            changes.retain(|it| !it.is_empty());
            let is_open = |write: &Revision| {
                stepping.contains(write) || changes.iter().any(|it| it.is_of(*write))
            };
            history.end_others(is_open);
            closed.retain(|it| !is_open(it));
            let latest = closed.last().copied();
            // The undo of a later write leaves this one to be undone.
            let kept =
                closed.into_iter().rfind(|it| edits.get(it).is_some_and(|it| !it.is_empty()));
            let kept = kept.filter(|_| latest.is_some_and(|it| !secrets.contains_key(&it)));
            edits.retain(|write, _| is_open(write) || [latest, kept].contains(&Some(*write)));
            secrets.retain(|write, _| edits.contains_key(write));
            hides_inputs.retain(|write| edits.contains_key(write));
            guard.take_if(|_| changes.is_empty());
            guard.is_some() || has_steps || limits.is_some_and(|it| it.staged.is_some())
        });
    }
}

impl Store {
    pub(crate) fn staging(&self) -> &Staging {
        &self.staging
    }

    /// Whether some nodes have a staged change for which others wait.
    pub fn has_canaries(&self) -> bool {
        let mut changes = self.staging().changes();
        changes.any(|it| it.is_staged() && !it.trials.is_empty() && !it.waiting.is_empty())
    }

    /// The policies with `scope: all`.
    pub fn staging_policies(&self) -> impl Iterator<Item = &Policy> {
        self.rules.policies().filter(|policy| policy.limits.staged.is_some())
    }

    /// How long a node may be unable to connect, in milliseconds, if it has an unproven change.
    pub(crate) fn confirm_within_ms(&self, node: Uid, governors: &[Governor]) -> Option<u64> {
        let within = |policy: &Governor| {
            let (within, rollout) =
                (policy.confirm_within()?, self.staging.rollouts.get(&policy.uid)?);
            let mut changes = rollout.changes.iter().filter(|it| it.trials.contains_key(&node));
            changes.any(|it| policy.is_unproven(it)).then(|| whole_ms(within))
        };
        governors.iter().filter_map(within).min()
    }

    /// The latest writes that a policy has rolled out or has yet to, newest first.
    pub fn rollout_history(&self, policy: Uid) -> impl Iterator<Item = &Record> {
        let rollout = self.staging.rollouts.get(&policy).into_iter();
        let all =
            rollout.flat_map(|it| it.history.0.iter().chain(it.pending.iter().map(|it| &it.0)));
        let mut all: Vec<&Record> = all.collect();
        all.sort_by_key(|it| Reverse(it.revision));
        all.into_iter().take(RECORDS_MAX)
    }

    /// The write whose steps a policy with the default scope rolls out, or did last.
    pub(crate) fn stepping_record(&self, policy: Uid) -> Option<&Record> {
        let history = &self.staging.rollouts.get(&policy)?.history;
        let position = self.rules.policy(policy).and_then(|it| it.position.as_ref());
        let failed = history.failed_record().filter(|_| position.is_some_and(Position::is_stopped));
        failed.or(history.open_record()).or(history.0.last())
    }

    fn tidy_rollouts(&mut self) {
        let rules = self.rules.clone();
        self.staging.tidy(&rules);
    }

    /// The earlier versions of policies that still govern a rollout, then those with `scope: all`.
    fn governing_objects(&self) -> impl Iterator<Item = &Arc<Object>> {
        let guards = self.staging.rollouts.values().filter_map(|it| it.guard.as_ref());
        guards.chain(self.staging_policies().filter_map(|it| self.objects.get(&it.uid)))
    }

    /// Adds new versions of objects to what a write has changed.
    fn amend(&mut self, changes: &mut Vec<Change>, objects: Vec<Object>) {
        let places: BTreeMap<Uid, usize> = changes
            .iter()
            .map(|it| it.object().uid)
            .zip(0..)
            .take_while(|_| !objects.is_empty())
            .collect();
        for new in objects.into_iter().map(Arc::new) {
            let before = self.objects.insert(new.uid, new.clone());
            match places.get(&new.uid).map(|it| &mut changes[*it]) {
                Some(Change::Put { object, .. }) => *object = new,
                _ => changes.push(Change::Put { object: new, before }),
            }
        }
        changes.sort_by_key(|it| it.object().uid);
    }

    /// The policy of a name, which must have `scope: all` or stages. A deleted one counts while its
    /// rollout is under way.
    pub fn staging_policy(&self, name: &Name) -> Result<&Arc<Object>, Refusal> {
        let missing = || Refusal::NoSuchThing(format!("policy {name} with a canary or scope all"));
        let stepping = self.step_policies().filter_map(|it| self.objects.get(&it.uid));
        self.governing_objects().chain(stepping).find(|it| it.key.name == *name).ok_or_else(missing)
    }
}
