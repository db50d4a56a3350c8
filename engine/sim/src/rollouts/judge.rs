//! The invariant of every second: a version reaches a second healthy machine only after one has run
//! it unharmed for a whole bake, and after a resume if the policy pauses.

use std::collections::{BTreeMap, BTreeSet};

use kraken_engine::model::id::Uid;

use super::{
    BAKE, Rules,
    machine::{Machine, NOTICE},
};

#[derive(Default)]
struct Version {
    /// The machines that run it and were healthy when they got it.
    canaries: BTreeSet<Uid>,
    /// Those that were already broken when they first got it.
    broken: BTreeSet<Uid>,
    /// Those that have reported its failure.
    failed: BTreeSet<Uid>,
    /// For each machine that runs it: since when it is connected and unharmed.
    healthy_since: BTreeMap<Uid, u64>,
    has_baked: bool,
    /// How often the operator has resumed since it was written.
    resumes: usize,
    /// How often the operator has had it tried on another canary.
    retries: usize,
    /// The newest machine when its rollout ended on one machine without a bake. Those up to it
    /// need a new canary, and those that join later get it like any finished change.
    completed_with: Option<Uid>,
    /// Whether the operator has put it beyond the policy.
    is_exempt: bool,
}

#[derive(Default)]
pub(super) struct Judge {
    versions: BTreeMap<String, Version>,
    /// The machines that ran a bad version in the last second.
    bad: BTreeSet<Uid>,
}

impl Judge {
    /// A new version of a behaviour.
    pub(super) fn version(&mut self, behaviour: &str) -> String {
        let name = format!("{} {behaviour}", self.versions.len());
        self.versions.insert(name.clone(), Version::default());
        name
    }

    /// Each resume allows one more canary, in the place of one that has failed.
    pub(super) fn resume(&mut self) {
        self.versions.values_mut().for_each(|it| it.resumes += 1);
        self.retry();
    }

    /// The same without ending a pause.
    pub(super) fn retry(&mut self) {
        self.versions.values_mut().for_each(|it| it.retries += 1);
    }

    /// Ends the checks of all versions so far.
    pub(super) fn exempt_all(&mut self) {
        self.versions.values_mut().for_each(|it| it.is_exempt = true);
    }

    /// Notes the versions that one machine runs, and that no other is to get.
    pub(super) fn note_complete(&mut self, awaited: &BTreeSet<String>, newest: Option<Uid>) {
        for (name, version) in &mut self.versions {
            let is_complete = version.canaries.len() == 1 && !awaited.contains(name);
            version.completed_with = version.completed_with.or(newest.filter(|_| is_complete));
        }
    }

    /// A version that keeps failing on a connected machine, and that no operator has let pass.
    pub(super) fn unreverted(&self, machines: &BTreeMap<Uid, Machine>) -> Option<&String> {
        let is_left = |(name, version): &(&String, &Version)| {
            let fails = |it: &Machine| {
                it.running.contains(*name) && it.reports_failure() && it.cut_since.is_none()
            };
            name.ends_with("fails")
                && !version.is_exempt
                && version.retries == 0
                && machines.values().any(fails)
        };
        self.versions.iter().find(is_left).map(|it| it.0)
    }

    pub(super) fn observe(
        &mut self,
        machines: &BTreeMap<Uid, Machine>,
        rules: Rules,
        now: u64,
    ) -> Result<(), String> {
        for (name, version) in self.versions.iter_mut().filter(|it| !it.1.is_exempt) {
            let runs = |uid: &Uid| machines.get(uid).is_some_and(|it| it.running.contains(name));
            // A failed canary counts even if it is deleted, or loses the version.
            version.canaries.retain(|it| runs(it) || version.failed.contains(it) && !rules.reverts);
            version.healthy_since.retain(|it, _| runs(it));
            for (uid, machine) in machines.iter().filter(|it| runs(it.0)) {
                // One that has returned by itself cannot tell which of its changes was bad, and so
                // tries the rest again after an undo.
                if !version.healthy_since.contains_key(uid) && !version.broken.contains(uid) {
                    let is_broken = self.bad.contains(uid);
                    if is_broken { &mut version.broken } else { &mut version.canaries }
                        .insert(*uid);
                }
                if name.ends_with("fails") && machine.reports_failure() {
                    version.failed.insert(*uid);
                }
                let since = version.healthy_since.entry(*uid).or_insert(now);
                if machine.is_harmed || machine.cut_since.is_some_and(|it| now >= it + NOTICE) {
                    *since = now;
                }
                version.has_baked |= now - *since >= BAKE - 1;
            }
            let is_proven = version.has_baked && (!rules.pauses || version.resumes > 0);
            let has_missed_a_write = |uid: &&Uid| {
                machines.get(uid).is_some_and(|it| it.is_behind && now < it.down_until)
            };
            let is_new = |uid: &&Uid| version.completed_with.is_some_and(|newest| **uid > newest);
            let count =
                version.canaries.iter().filter(|it| !has_missed_a_write(it) && !is_new(it)).count();
            if !is_proven
                && count > 1 + version.retries + usize::from(version.completed_with.is_some())
            {
                let what = if version.has_baked { "a pause" } else { "bounded exposure" };
                return Err(format!(
                    "{what}: {count} machines have got version {name} by second {now}"
                ));
            }
        }
        self.bad = machines.iter().filter(|it| it.1.is_bad()).map(|it| *it.0).collect();
        Ok(())
    }
}
