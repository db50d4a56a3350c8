//! How far one change is.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{
    check::{self, DueCheck},
    trial::{CutOff, Facts, Health, is_failing},
};
use crate::{
    model::{
        batch,
        confirmation::notice_ms,
        id::{Name, Uid},
        path::Path,
        staging::{RolloutProgress, Verdict},
        time::whole_ms,
    },
    store::{
        policy::{Stage, Then},
        staging::{Governor, StagedChange, Trial},
    },
};

/// A change, with its nodes as they are now.
#[derive(Debug)]
pub(super) struct Standing {
    pub(super) change: StagedChange,
    /// The stage that it has yet to pass, and how many nodes that allows.
    stage: Option<(Then, usize)>,
    /// The verdicts that differ from the committed ones.
    pub(super) verdicts: Vec<(Uid, Verdict)>,
    /// The former canaries that are now known to be without it.
    pub(super) left: Vec<Uid>,
    pub(super) checks: Vec<DueCheck>,
    pub(super) healthy: Vec<Uid>,
    pub(super) in_flight: Vec<Uid>,
    pub(super) failed: BTreeMap<Name, String>,
    /// Whether a healthy node has not been so for the whole bake.
    pub(super) is_baking: bool,
    /// Whether it waits for a node that can get it.
    pub(super) has_waiting: bool,
    /// Whether nodes that are frozen or disconnected will get it, or it may be reverted.
    needs_proof: bool,
    /// How many nodes have it, with those that the present decision releases.
    pub(super) begun: usize,
}

/// Whether another write has drained a canary or powered it off. It converges then, but that
/// neither proves the change nor ends a failure.
fn is_parked_since(facts: &Facts<'_>, change: &StagedChange, (uid, trial): (Uid, &Trial)) -> bool {
    change.is_staged()
        && !trial.was_unusable
        && (trial.verdict.failure.is_some() || !change.waiting.is_empty())
        && facts.is_parked(uid)
        && !batch::PARKING.iter().any(|it| change.has_path(&Path::constant(it)))
        && matches!(facts.health(uid, trial), Health::Converged(_))
}

impl Standing {
    /// `reachable` says of each held node of the policy whether it can get a change.
    pub(super) fn of(
        facts: &Facts<'_>,
        change: &StagedChange,
        (policy, total): (&Governor, u32),
        reachable: &BTreeMap<Uid, bool>,
        cut_off: &[CutOff<'_>],
    ) -> Self {
        let stages = if change.is_staged() { policy.stages(total) } else { Vec::new() };
        let stage = stages.get(change.progress.stage);
        let bake = |it: &Stage| if let Then::Bake(time) = it.then { Some(time) } else { None };
        let last = stages.iter().take(change.progress.stage + 1).rev().find_map(bake);
        let (bake, is_due) = (last.unwrap_or_default(), stage.and_then(bake).is_some());
        // It lasts until a node would have reported a cut in its last moment.
        let within = policy.confirm_within().filter(|_| !bake.is_zero());
        let bake = bake + Duration::from_millis(within.map_or(0, |it| notice_ms(whole_ms(it))));
        let waiting = || change.waiting.iter().filter_map(|it| reachable.get(it));
        let (verdicts, left, checks, healthy, in_flight) = <_>::default();
        let mut this = Self {
            change: change.clone(),
            stage: stage.map(|it| (it.then, it.most.at_least(total).max(1) as usize)),
            verdicts,
            left,
            checks,
            healthy,
            in_flight,
            failed: change
                .reverted
                .iter()
                .map(|(node, why)| (node.clone(), format!("reverted: {why}")))
                .collect(),
            is_baking: facts.now < change.progress.bakes_until,
            has_waiting: waiting().any(|it| *it),
            needs_proof: waiting().any(|it| !*it) || policy.always_bakes(),
            begun: change.trials.len(),
        };
        for (uid, trial) in &change.trials {
            if !is_parked_since(facts, change, (*uid, trial)) {
                this.judge(facts, (*uid, trial), policy, (bake, is_due));
            } else if let Some(why) = &trial.verdict.failure {
                this.failed.insert(trial.name.clone(), why.clone());
            } else if this.has_waiting && stage.is_some() {
                // Another canary takes its place.
                this.begun -= 1;
            }
        }
        this.count_returned(facts);
        this.count_leaving(facts);
        this.count_cut_off(facts, cut_off);
        this.is_baking &= this.has_waiting || this.needs_proof;
        this
    }

    /// Judges a node that has the change. `is_due` says whether its stage bakes.
    fn judge(
        &mut self,
        facts: &Facts<'_>,
        (uid, trial): (Uid, &Trial),
        policy: &Governor,
        (bake, is_due): (Duration, bool),
    ) {
        let (old, key, is_migrated) =
            (&trial.verdict, (policy.uid, uid), facts.store.staging().is_migrated);
        let (mut health, mut check) = (facts.health(uid, trial), None);
        let converged = if let Health::Converged(it) = health { Some(it.revision) } else { None };
        let commands = if self.change.is_staged() { policy.checks() } else { <_>::default() };
        if !commands.is_empty() {
            (health, check) = facts.with_check(key, health, old);
        }
        health = facts.with_comparison(key, health, old, bake);
        let verdict = facts.judge(old, &health, (bake, is_due), policy.deadline());
        let has_recovered = old.has_recovered || trial.was_failing && converged.is_some();
        let mut verdict = Verdict { check, has_recovered, ..verdict };
        // The attempts between its failures do not prolong the time that it has to recover.
        if trial.was_failing && matches!(health, Health::Pending(_)) {
            verdict.lost_since = old.lost_since;
        }
        // A later write has mended what another change broke. This one still has its bake to pass.
        if matches!(health, Health::Converged(it) if it.revision > trial.revision)
            && self.change.has_foreign_failure(trial)
        {
            (verdict.failure, verdict.culprit) = (None, None);
        }
        verdict.sources = match &verdict.culprit {
            Some(key) if old.culprit.is_none() => facts.sources(uid, key),
            Some(_) => old.sources.clone(),
            None => Vec::new(),
        };
        // Level 3 commits no verdicts.
        let steady = verdict.steady.filter(|_| is_migrated);
        if let Some(revision) = converged {
            let comparison = steady.and_then(|it| facts.due_comparison(uid, &it, bake));
            let is_first = old.check.is_none();
            let runs = !commands.is_empty() && (is_first || is_due || old.failure.is_some());
            self.checks.extend((runs || comparison.is_some()).then(|| DueCheck {
                key,
                node: trial.name.clone(),
                revision,
                commands: commands.into_iter().map(Vec::from).collect(),
                interval: check::interval(bake, comparison.is_some()),
                is_first,
                comparison,
            }));
        }
        match (&verdict.failure, health) {
            (Some(why), _) => drop(self.failed.insert(trial.name.clone(), why.clone())),
            (None, Health::Converged(now)) => {
                let by_own_clock = || facts.watched_ms(now.converged_at) >= whole_ms(bake);
                self.is_baking |=
                    is_due && !steady.map_or_else(by_own_clock, |it| facts.has_baked(&it, bake));
                self.healthy.push(uid);
            }
            // After the last stage, a frozen node holds up nothing.
            (None, Health::Unknown) if self.stage.is_none() || self.change.waiting.is_empty() => {}
            (None, _) => self.in_flight.push(uid),
        }
        self.verdicts.extend((verdict != trial.verdict).then_some((uid, verdict)));
    }

    /// Counts the nodes that a revert has taken it from, while they may still have it.
    fn count_returned(&mut self, facts: &Facts<'_>) {
        for node in self.change.returned.clone().iter().filter_map(|it| facts.store.object(*it)) {
            let has_arrived =
                || facts.status(node).is_some_and(|it| it.is_converged_at(node.revision));
            if facts.reach(node).is_none() {
                self.count_unreached(&node.key.name);
            } else if !self.change.reverted.is_empty() && !has_arrived() {
                self.in_flight.push(node.uid);
            }
        }
    }

    /// Counts the canaries that a write has taken it from, until they have acted on that write.
    fn count_leaving(&mut self, facts: &Facts<'_>) {
        for (uid, release) in self.change.leaving.clone() {
            let Some(node) = facts.store.object(uid) else { continue };
            let has_left = facts.status(node).is_some_and(|it| {
                it.is_converged_at(release) || it.revision >= release && is_failing(&it)
            });
            if has_left || self.stage.is_none() {
                self.left.push(uid);
            } else if facts.reach(node).is_none() {
                self.count_unreached(&node.key.name);
            } else {
                self.begun += 1;
                self.in_flight.push(uid);
            }
        }
    }

    /// Counts the nodes that earlier changes may have cut off, until a resume. One that may yet
    /// return by itself counts as a canary. The others stop it if they are more than a stage has.
    fn count_cut_off(&mut self, facts: &Facts<'_>, cut_off: &[CutOff<'_>]) {
        let (Some((_, size)), store) = (self.stage, facts.store) else { return };
        let former = self.change.former_canaries.iter().filter_map(|it| store.object(*it));
        let former = former.filter(|it| it.frozen.is_none() && facts.reach(it).is_none());
        let mut lost: BTreeSet<&Name> = former.map(|it| &it.key.name).collect();
        for (node, is_overdue) in cut_off {
            if self.change.trials.contains_key(&node.uid)
                || self.failed.contains_key(&node.key.name)
            {
                continue;
            }
            if !is_overdue {
                self.begun += 1;
                self.in_flight.push(node.uid);
            } else if facts.reach(node).is_none() {
                lost.insert(&node.key.name);
            }
        }
        for name in lost.iter().filter(|_| lost.len() > size) {
            self.begun += 1;
            let why = "it disconnected on an earlier change; resume to try another node";
            self.failed.insert((*name).clone(), why.to_owned());
        }
    }

    fn count_unreached(&mut self, node: &Name) {
        self.begun += 1;
        let why = "it may still have the change, as it is frozen or disconnected";
        let failure =
            self.failed.get(node).map_or_else(|| why.to_owned(), |it| format!("{it}; {why}"));
        self.failed.insert(node.clone(), failure);
    }

    fn is_full(&self) -> bool {
        self.stage.is_some_and(|it| self.begun >= it.1)
    }

    /// Whether it has failed, however many failures the policy tolerates.
    pub(super) fn has_failed(&self) -> bool {
        !self.change.reverted.is_empty()
            || self.is_full()
                && self.healthy.is_empty()
                && self.in_flight.is_empty()
                && !self.failed.is_empty()
    }

    /// Whether one more node may get it.
    pub(super) fn admits(&self, facts: &Facts<'_>) -> bool {
        let progress = self.change.progress;
        !self.is_full()
            && !progress.awaits_resume
            && facts.now >= progress.bakes_until
            && self.change.reverted.is_empty()
    }

    /// Its progress, if the rollout is neither stopped nor paused.
    pub(super) fn next_progress(&self) -> RolloutProgress {
        let mut next = self.change.progress;
        let has_skipped = self.needs_proof && !self.change.waiting.is_empty();
        if !self.in_flight.is_empty() || self.is_baking && (self.is_full() || !self.has_waiting) {
            return next;
        }
        match self.stage {
            _ if next.awaits_resume => next.is_done = !self.has_waiting && !has_skipped,
            Some((then, _)) if self.has_waiting || self.needs_proof => {
                if !self.healthy.is_empty() && (self.is_full() || !self.has_waiting) {
                    next.stage += 1;
                    next.awaits_resume = then == Then::Pause && !self.change.waiting.is_empty();
                } else {
                    next.is_done = self.change.waiting.is_empty();
                }
            }
            // What only waits for skipped nodes is as done as it can be.
            _ => next.is_done = !self.has_waiting && (self.change.is_staged() || self.begun > 0),
        }
        next
    }
}
