//! One distinct change: values that a write gives to the same nodes.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::{
    RECORDS_MAX,
    difference::{reference_of, resource_of},
};
use crate::model::{
    id::{Name, Revision, Uid},
    object::Object,
    path::Path,
    staging::{RolloutProgress, Verdict},
    time::Millis,
};

/// A path of a node's effective Cfg; the profile that sets it, or `None` for the node itself; and
/// whether it gets a value, or loses it.
pub(super) type Unit = (Path, Option<Name>, bool);

/// How much a change has to prove.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    /// It passes the stages of its policy.
    #[default]
    Candidate,
    /// The same for all changes of a write together, if none of them has all of its nodes.
    Whole,
    /// It has passed them, but some nodes were frozen or disconnected.
    Proven,
    /// It returns nodes to an earlier state, whatever stages, pauses and windows say.
    Undo,
    /// It was written with `--now`, and so ignores `maxInFlight` too.
    Urgent,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct StagedChange {
    /// The revision of its write. A correction has that of the write which it corrects.
    pub(crate) write: Revision,
    pub(crate) kind: Kind,
    pub(super) units: Arc<BTreeSet<Unit>>,
    /// For each profile that it changes: the version from before, if there was one.
    pub(super) proven: BTreeMap<Name, Option<String>>,
    /// If it changes the results of `nodes()`: the revision of the list from before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) proven_list: Option<Revision>,
    /// The held nodes that have yet to get it.
    pub(crate) waiting: OrdSet<Uid>,
    /// The nodes that have it.
    pub(crate) trials: OrdMap<Uid, Trial>,
    /// The waiting nodes that run a version which it replaces, each with its
    /// [`previous`](Trial::previous) state.
    pub(crate) exposed: OrdMap<Uid, Option<Arc<Object>>>,
    pub(crate) progress: RolloutProgress,
    /// The errors for which its nodes have returned to their previous state, by node.
    pub(crate) reverted: BTreeMap<Name, String>,
    /// Once it is reverted: the other writes that may have caused its failure.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) suspects: BTreeSet<Revision>,
    /// Once it is reverted: whether the failure named one of its resources, or what they restart.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_implicated: bool,
    /// The latest of the other writes that have given it to more nodes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) extended_by: BTreeSet<Revision>,
    /// The nodes that a revert has taken it from. One that is disconnected may still have it.
    pub(crate) returned: OrdSet<Uid>,
    /// The waiting nodes that have had an earlier version of it, until a resume.
    #[serde(default, skip_serializing_if = "OrdSet::is_empty")]
    pub(crate) former_canaries: OrdSet<Uid>,
    /// The waiting nodes that have failed on an earlier version of it.
    #[serde(default, skip_serializing_if = "OrdSet::is_empty")]
    pub(crate) failed_before: OrdSet<Uid>,
    /// The canaries that a write has taken it from, each with its release, until they have that.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub(crate) leaving: OrdMap<Uid, Revision>,
    /// While `maxRemoved` holds it: from how many nodes its write takes resources.
    pub(crate) removes: usize,
    /// Whether it takes back a write with `--now`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) undoes_urgent: bool,
}

/// A node that has a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Trial {
    /// The revision at which it was released.
    pub(crate) revision: Revision,
    pub(crate) name: Name,
    pub(crate) verdict: Verdict,
    /// Whether it has failed and no longer has the change, so that it cannot recover.
    pub(crate) is_final: bool,
    /// Whether it had already failed on another change.
    pub(crate) had_failed: bool,
    /// Whether its batch scheduler could not use it before, which is then no fault of the change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) was_unusable: bool,
    /// Whether it was failing on its proven state, and so needs time to recover on the change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) was_failing: bool,
    /// Whether it has failed, and has then got a write that the waiting nodes do not get.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_local_fix: bool,
    /// If it is to prove the change: since when it was converged before, by its own clock. That
    /// time stays if the change alters nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) converged_at: Option<Millis>,
    /// Whether it loses the change when it is next released.
    pub(super) loss: Option<Loss>,
    /// With `onFailure: revert`: what it enforced before.
    pub(crate) previous: Option<Arc<Object>>,
    /// The other resources that writes with `--now` have changed since, each with the revision.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) overtaken: BTreeMap<String, Revision>,
}

/// What links a change to a failure, weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Evidence {
    /// The failed node has it.
    Node,
    /// It changes a resource that restarts or reloads the failed one.
    Source,
    /// It changes the failed resource.
    Resource,
}

/// Why a node will no longer have a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Loss {
    /// A value of its own is corrected.
    Corrected,
    /// Its labels or other values take away what other nodes are to get.
    Hidden,
}

/// The older of two versions of a profile. `None` is the time before it existed.
pub(super) fn older<'a>(one: Option<&'a str>, other: Option<&'a str>) -> Option<&'a str> {
    std::cmp::min_by_key(one, other, |id| (*id)?.rsplit('@').next()?.parse::<u64>().ok())
}

impl Trial {
    pub(super) fn new(revision: Revision, name: Name) -> Self {
        let (verdict, is_final, had_failed, was_unusable, was_failing, loss, previous) =
            <_>::default();
        Self {
            revision,
            name,
            verdict,
            is_final,
            had_failed,
            was_unusable,
            was_failing,
            has_local_fix: false,
            converged_at: None,
            loss,
            previous,
            overtaken: BTreeMap::new(),
        }
    }

    /// Those of them that its failure names, or that restart or reload what it names.
    pub(super) fn urgent_causes(&self) -> impl Iterator<Item = (&str, Revision)> {
        let named = self.verdict.culprit.iter().chain(&self.verdict.sources);
        named.filter_map(|key| Some((key.as_str(), *self.overtaken.get(key)?)))
    }

    /// Whether its failure names a resource that a write with `--now` has changed.
    pub(super) fn has_urgent_culprit(&self) -> bool {
        self.verdict.culprit.as_ref().is_some_and(|it| self.overtaken.contains_key(it))
    }
}

impl StagedChange {
    /// Whether it passes the stages of its policy.
    pub(crate) fn is_staged(&self) -> bool {
        matches!(self.kind, Kind::Candidate | Kind::Whole)
    }

    /// Whether it passes stages, pauses and windows.
    pub(crate) fn is_exempt(&self) -> bool {
        matches!(self.kind, Kind::Undo | Kind::Urgent)
    }

    pub(crate) fn is_urgent(&self) -> bool {
        self.kind == Kind::Urgent
    }

    /// Whether no node has it or waits for it. A profile's failure stands for nodes that join.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
            && (self.reverted.is_empty() && self.returned.is_empty() || self.proven.is_empty())
            && self.trials.values().all(|it| it.is_final && self.proven.is_empty())
    }

    /// How likely it has broken a node: the evidence, and the revision at which the latest such
    /// node got it.
    pub(crate) fn blame(&self) -> Option<(Evidence, Revision)> {
        let keys = LazyCell::new(|| {
            self.units.iter().map(|it| reference_of(&it.0)).collect::<BTreeSet<&str>>()
        });
        let blame = |trial @ Trial { verdict, had_failed, revision, .. }: &Trial| {
            let has = |key: &String| keys.contains(key.as_str());
            let evidence = match () {
                () if verdict.culprit.iter().any(has) => Evidence::Resource,
                () if *had_failed => return None,
                () if verdict.sources.iter().any(has) => Evidence::Source,
                () if trial.has_urgent_culprit() => return None,
                () => Evidence::Node,
            };
            Some((evidence, *revision))
        };
        self.trials.values().filter(|it| it.verdict.failure.is_some()).filter_map(blame).max()
    }

    /// Whether a node was failing before it got the change, and fails on a resource of another.
    pub(crate) fn has_foreign_failure(&self, trial: &Trial) -> bool {
        trial.had_failed && trial.verdict.culprit.as_deref().is_some_and(|it| !self.has_key(it))
    }

    /// The same, if nothing that it changes restarts or reloads that resource either.
    pub(super) fn has_unrelated_failure(&self, trial: &Trial) -> bool {
        self.has_foreign_failure(trial) && !trial.verdict.sources.iter().any(|it| self.has_key(it))
    }

    /// Whether it changes a resource, given as `TYPE/NAME`.
    pub(super) fn has_key(&self, key: &str) -> bool {
        self.units.iter().any(|it| reference_of(&it.0) == key)
    }

    /// The prefixes of the resources that it changes, and its other paths.
    pub(crate) fn resources(&self) -> BTreeSet<&str> {
        self.units.iter().map(|it| resource_of(&it.0)).collect()
    }

    /// The paths at which it gives nodes values of their own.
    pub(crate) fn own_paths(&self) -> BTreeSet<&str> {
        self.units.iter().filter(|it| it.1.is_none() && it.2).map(|it| it.0.as_str()).collect()
    }

    /// The nodes that have it or a version that it replaces, each with the state to return to.
    pub(crate) fn revertible(&self) -> impl Iterator<Item = (Uid, &Arc<Object>)> {
        let tried = self.trials.iter().filter(|it| !it.1.is_final).map(|it| (it.0, &it.1.previous));
        tried.chain(&self.exposed).filter_map(|(uid, previous)| Some((*uid, previous.as_ref()?)))
    }

    pub(super) fn previous_nodes(&self) -> impl Iterator<Item = &Arc<Object>> {
        let tried = self.trials.values().map(|it| &it.previous);
        tried.chain(self.exposed.values()).flatten()
    }

    /// How many of its values from profiles a node hides with values of its own.
    pub(crate) fn hidden_by(&self, node: &Object) -> usize {
        let is_inherited = |path: &Path| {
            let units = self.units.range((path.clone(), None, false)..);
            units.take_while(|it| it.0 == *path).any(|it| it.1.is_some() && it.2)
        };
        let own = node.cfg.iter().take_while(|_| self.kind == Kind::Candidate);
        own.filter(|it| is_inherited(it.0)).count()
    }

    pub(crate) fn has_path(&self, path: &Path) -> bool {
        self.units.range((path.clone(), None, false)..).next().is_some_and(|it| it.0 == *path)
    }

    /// Whether a write has made it, or given it to more nodes.
    pub(super) fn is_of(&self, write: Revision) -> bool {
        self.write == write || self.extended_by.contains(&write)
    }

    /// Has the nodes of a later write wait for it. While none did, it has passed its pauses without
    /// stopping.
    pub(super) fn add_waiting(&mut self, write: Revision, nodes: &[Uid]) {
        self.extended_by.insert(write);
        if self.extended_by.len() > RECORDS_MAX {
            self.extended_by.pop_first();
        }
        if self.waiting.is_empty() {
            self.progress.stage = 0;
        }
        self.waiting.extend(nodes.iter().copied());
    }

    /// Moves its waiting nodes to a change of their own, which begins at the first stage.
    pub(super) fn split_off_waiting(&mut self) -> Self {
        let (trials, progress) = <_>::default();
        let rest = Self { trials, progress, ..self.clone() };
        (self.waiting, self.exposed) = <_>::default();
        rest
    }

    /// Has it pass all stages again.
    pub(super) fn restart(&mut self) {
        self.progress = RolloutProgress { awaits_resume: self.removes > 0, ..<_>::default() };
    }

    /// Takes over from a change that it corrects. It goes first to the nodes that have that, and
    /// reverts to before that. Unless it `is_new`, as when a selector is corrected, a canary that
    /// has disconnected may still have this very version.
    pub(super) fn follow_on(&mut self, old: &Self, is_new: bool) {
        let tried = old.trials.iter().map(|(uid, it)| (*uid, it.previous.clone()));
        for (uid, previous) in tried.chain(old.exposed.clone()) {
            if self.waiting.contains(&uid) {
                self.exposed.entry(uid).or_insert(previous);
            }
        }
        let had = self.exposed.keys().chain(&old.returned).chain(&old.former_canaries);
        let had: Vec<Uid> = had.filter(|it| self.waiting.contains(*it)).copied().collect();
        self.former_canaries.extend(had);
        let failed = old.trials.iter().filter(|it| it.1.verdict.failure.is_some()).map(|it| it.0);
        let failed = failed.chain(&old.failed_before).filter(|it| self.waiting.contains(*it));
        self.failed_before.extend(failed.copied());
        let lost = old.trials.iter().filter(|it| it.1.verdict.lost_since.is_some());
        let lost = lost.map(|(uid, it)| (*uid, it.revision)).chain(old.leaving.clone());
        self.leaving.extend(lost.filter(|it| !is_new && self.waiting.contains(&it.0)));
        self.inherit_proven(old);
    }

    /// Keeps a joining node and a revert from bringing back a change that has ended. The versions
    /// from before this one may have that.
    pub(super) fn outlive(&mut self, ended: &Self) {
        self.inherit_proven(ended);
        for (uid, earlier) in ended.revertible() {
            let tried = self.trials.get_mut(&uid).map(|it| &mut it.previous);
            for previous in tried.into_iter().chain(self.exposed.get_mut(&uid)).flatten() {
                if earlier.revision < previous.revision {
                    *previous = earlier.clone();
                }
            }
        }
    }

    pub(super) fn stop_waiting(&mut self, node: Uid) {
        self.waiting.remove(&node);
        self.former_canaries.remove(&node);
        self.failed_before.remove(&node);
        self.exposed.remove(&node);
    }

    /// A node that has lost the change proves nothing any more, but its failure stands.
    pub(super) fn withdraw(&mut self, node: Uid) {
        match self.trials.get_mut(&node) {
            Some(trial) if trial.verdict.failure.is_some() => trial.is_final = true,
            Some(trial) if trial.verdict.lost_since.is_some() => {
                trial.verdict.failure = Some("it disconnected after the change".to_owned());
                trial.is_final = true;
            }
            _ => drop(self.trials.remove(&node)),
        }
    }

    /// Takes the proven versions of its profiles from another change, where those are older.
    pub(super) fn inherit_proven(&mut self, earlier: &Self) {
        for (profile, version) in &mut self.proven {
            if let Some(other) = earlier.proven.get(profile) {
                *version = older(version.as_deref(), other.as_deref()).map(str::to_owned);
            }
        }
    }

    /// Goes on without the nodes that have failed.
    pub(super) fn forget_failures(&mut self) {
        let healthy = self.trials.iter().filter(|it| it.1.verdict.failure.is_none());
        self.trials = healthy.map(|(uid, it)| (*uid, it.clone())).collect();
        self.returned.clear();
        self.former_canaries.clear();
        self.leaving.clear();
    }

    /// Judges the failed nodes anew from a revision on, and returns them. Other canaries take the
    /// place of those that no longer have it. The failures of the nodes in `kept` stand.
    pub(super) fn retry(&mut self, revision: Revision, kept: &BTreeSet<Uid>) -> Vec<Uid> {
        let kept: Vec<_> = kept.iter().filter_map(|it| self.trials.remove_with_key(it)).collect();
        let failed =
            self.trials.iter().filter(|it| it.1.verdict.failure.is_some() && !it.1.is_final);
        let failed: Vec<Uid> = failed.map(|it| *it.0).collect();
        for node in &failed {
            if let Some(trial) = self.trials.get_mut(node) {
                (trial.revision, trial.verdict, trial.had_failed) =
                    (revision, <_>::default(), false);
            }
        }
        // One that a revert has not reached yet still has it.
        let returned = self.returned.clone();
        self.forget_failures();
        self.trials.extend(kept);
        (self.returned, self.reverted) = (returned, BTreeMap::new());
        failed
    }

    /// Takes in the nodes of another change, which are then proven anew.
    pub(super) fn absorb(&mut self, other: Self) {
        Arc::make_mut(&mut self.units).extend(other.units.iter().cloned());
        self.waiting.extend(other.waiting);
        self.reverted.extend(other.reverted);
        for (profile, version) in other.proven {
            self.proven.entry(profile).or_insert(version);
        }
        self.proven_list = self.proven_list.into_iter().chain(other.proven_list).min();
        self.trials.extend(other.trials);
        for node in self.trials.keys().copied().collect::<Vec<_>>() {
            self.withdraw(node);
        }
        self.removes = self.removes.max(other.removes);
        self.kind = Kind::default();
        self.restart();
    }
}
