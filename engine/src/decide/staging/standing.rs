//! How far one change is.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use xxhash_rust::xxh3::xxh3_64;

use super::{
    check::{self, DueCheck},
    coverage::poor_canaries,
    trial::{CutOff, Facts, Health, is_failing},
    variants::{Proof, Variants},
};
use crate::{
    model::{
        batch,
        confirmation::notice_ms,
        id::{Name, Uid},
        object::Object,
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
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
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
    /// While it needs canaries: the nodes that run less of it than a waiting node would.
    pub(super) poor_canaries: BTreeSet<Uid>,
    variants: Variants,
    /// While it needs canaries: its nodes that are powered off.
    asleep: BTreeSet<Uid>,
    /// How long the canary of a variant must be healthy.
    first_bake: Duration,
    /// Whether its first stage ends with a pause, and it has altered no node of that stage.
    pub(super) owes_pause: bool,
}

/// Whether another write has drained a canary or powered it off.
fn is_parked_since(facts: &Facts<'_>, change: &StagedChange, (uid, trial): (Uid, &Trial)) -> bool {
    change.is_staged()
        && !trial.was_unusable
        && (trial.verdict.failure.is_some() || !change.waiting.is_empty())
        && facts.is_parked(uid)
        && !batch::PARKING.iter().any(|it| change.has_path(&Path::constant(it)))
}

/// Whether the first nodes of a change have stayed as they were, and no other has proven it.
fn has_altered_no_canary(change: &StagedChange) -> bool {
    let all = || change.trials.values();
    let Some(first) = all().map(|it| it.revision).min() else { return false };
    all().all(|it| !it.verdict.has_passed && (it.revision > first || it.verdict.is_unchanged))
}

/// The nodes of a change that are powered off, unless that is what it changes.
fn asleep(facts: &Facts<'_>, change: &StagedChange) -> BTreeSet<Uid> {
    let switches = change.has_path(&Path::constant("/physState"));
    let nodes = change.waiting.iter().chain(change.trials.keys()).copied();
    nodes.filter(|it| !switches && facts.is_asleep(*it)).collect()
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
        // Level 3 commits no verdicts.
        let has_variants = !stages.is_empty() && facts.store.staging().is_migrated;
        let variants = if has_variants { Variants::of(facts, change) } else { <_>::default() };
        let needs_canaries = stage.is_some() || !variants.is_empty();
        let bake = |it: &Stage| if let Then::Bake(time) = it.then { Some(time) } else { None };
        let first_bake = stages.iter().find_map(bake).unwrap_or_default();
        let last = stages.iter().take(change.progress.stage + 1).rev().find_map(bake);
        let (bake, is_due) = (last.unwrap_or_default(), stage.and_then(bake).is_some());
        // It lasts until a node would have reported a cut in its last moment.
        let [bake, first_bake] = [bake, first_bake].map(|bake| {
            let within = policy.confirm_within().filter(|_| !bake.is_zero());
            bake + Duration::from_millis(within.map_or(0, |it| notice_ms(whole_ms(it))))
        });
        let asleep = if needs_canaries { asleep(facts, change) } else { BTreeSet::new() };
        let stage = stage.map(|it| (it.then, it.most.at_least(total).max(1) as usize));
        let poor =
            needs_canaries.then(|| poor_canaries(facts.store, change, stage.map_or(1, |it| it.1)));
        let (verdicts, left, checks, healthy, in_flight) = <_>::default();
        let mut this = Self {
            change: change.clone(),
            stage,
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
            has_waiting: false,
            needs_proof: false,
            begun: change.trials.len(),
            poor_canaries: poor.unwrap_or_default(),
            variants,
            first_bake,
            asleep,
            owes_pause: stages.first().is_some_and(|it| it.then == Then::Pause)
                && has_altered_no_canary(change),
        };
        this.count_waiting(policy, reachable);
        for (uid, trial) in &change.trials {
            if this.is_inconclusive(facts, (*uid, trial)) {
                this.set_aside(facts, (*uid, trial));
            } else {
                this.judge(facts, (*uid, trial), policy, (bake, is_due));
            }
        }
        // The canaries of variants may have cleared the way for nodes that are off.
        this.count_waiting(policy, reachable);
        this.count_returned(facts);
        this.count_leaving(facts);
        this.count_cut_off(facts, cut_off);
        this.is_baking |= this.awaits_variant(Proof::Pending);
        this.is_baking &= this.has_waiting || this.needs_proof;
        this
    }

    /// Whether a node that is off must not get it yet. It would wake on an unproven change.
    pub(super) fn skips(&self, node: Uid) -> bool {
        self.asleep.contains(&node)
            && (self.stage.is_some() || self.variants.proof(node) != Proof::Passed)
    }

    fn count_waiting(&mut self, policy: &Governor, reachable: &BTreeMap<Uid, bool>) {
        let can_start = |uid: &Uid| Some(*reachable.get(uid)? && !self.skips(*uid));
        let all: BTreeSet<bool> = self.change.waiting.iter().filter_map(can_start).collect();
        self.has_waiting = all.contains(&true);
        self.needs_proof = all.contains(&false) || policy.always_bakes();
    }

    /// Whether a node has converged under conditions that the others do not have. That neither
    /// proves the change nor ends a failure.
    pub(super) fn is_inconclusive(&self, facts: &Facts<'_>, (uid, trial): (Uid, &Trial)) -> bool {
        let has_local_fix = trial.has_local_fix
            && !self.change.waiting.is_empty()
            && (self.stage.is_some() || trial.verdict.failure.is_some());
        let differs = has_local_fix
            || self.stage.is_some()
                && (self.poor_canaries.contains(&uid)
                    || self.asleep.contains(&uid) && !self.change.waiting.is_empty())
            || is_parked_since(facts, &self.change, (uid, trial))
            || self.hides_failure(facts, (uid, trial));
        differs && matches!(facts.health(uid, trial), Health::Converged(_))
    }

    /// Whether a failed node no longer runs what has failed, while others wait for the change.
    fn hides_failure(&self, facts: &Facts<'_>, node: (Uid, &Trial)) -> bool {
        self.change.is_staged()
            && !self.change.waiting.is_empty()
            && facts.store.has_idle_culprit(&self.change, node)
    }

    /// Counts such a node as failed if it has failed. Otherwise another canary takes its place.
    fn set_aside(&mut self, facts: &Facts<'_>, node @ (_, trial): (Uid, &Trial)) {
        if let Some(why) = &trial.verdict.failure {
            let since = if trial.has_local_fix {
                "; it has converged since, but after a write that other nodes do not get"
            } else if self.hides_failure(facts, node) {
                "; it has converged since, but no longer runs what has failed"
            } else {
                ""
            };
            self.failed.insert(trial.name.clone(), format!("{why}{since}"));
        } else if self.has_waiting && self.stage.is_some() {
            self.begun -= 1;
        }
    }

    /// Judges a node that has the change. `is_due` says whether its stage bakes.
    fn judge(
        &mut self,
        facts: &Facts<'_>,
        (uid, trial): (Uid, &Trial),
        policy: &Governor,
        of_stage: (Duration, bool),
    ) {
        let (old, key, is_migrated) =
            (&trial.verdict, (policy.uid, uid), facts.store.staging().is_migrated);
        let (mut health, mut check) = (facts.health(uid, trial), None);
        let converged = if let Health::Converged(it) = health { Some(it.revision) } else { None };
        let is_unchanged = facts.is_unchanged(uid, trial);
        let is_proving = !is_unchanged && !self.variants.is_proven(uid);
        let (bake, is_due) = self.bake_of(is_proving, of_stage);
        let commands = if self.change.is_staged() { policy.checks() } else { <_>::default() };
        if !commands.is_empty() {
            (health, check) = facts.with_check(key, health, old);
        }
        health = facts.with_comparison(key, health, old, bake);
        let verdict = facts.judge(old, &health, (bake, is_due), policy.deadline());
        let has_recovered = old.has_recovered || trial.was_failing && converged.is_some();
        let mut verdict = Verdict { check, has_recovered, is_unchanged, ..verdict };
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
        verdict.has_passed = self.judge_variant(facts, (uid, trial), &verdict, &health);
        match (&verdict.failure, health) {
            (Some(why), _) => drop(self.failed.insert(trial.name.clone(), why.clone())),
            (None, Health::Converged(now)) => {
                let (bake, is_due) = of_stage;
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

    /// How long a node has to be healthy, and whether that is due. The canary of a variant has the
    /// first bake before that of its stage.
    fn bake_of(&self, is_proving: bool, (bake, is_due): (Duration, bool)) -> (Duration, bool) {
        let is_first = is_proving && !self.first_bake.is_zero();
        if is_first && (!is_due || self.first_bake < bake) {
            (self.first_bake, true)
        } else {
            (bake, is_due)
        }
    }

    /// Notes what a node shows of its variant. Returns whether it has proven that.
    fn judge_variant(
        &mut self,
        facts: &Facts<'_>,
        (uid, trial): (Uid, &Trial),
        verdict: &Verdict,
        health: &Health,
    ) -> bool {
        let proves_nothing = [&self.poor_canaries, &self.asleep].iter().any(|it| it.contains(&uid));
        let proves_nothing = (proves_nothing || trial.has_local_fix) && !trial.verdict.has_passed;
        if self.variants.is_empty() || proves_nothing {
            return trial.verdict.has_passed;
        }
        if verdict.is_unchanged {
            let awaits_check = matches!(health, Health::Pending(_)) && verdict.check.is_none();
            self.variants.note(uid, if awaits_check { Proof::Pending } else { Proof::Untried });
            self.variants.note_unchanged(uid);
            return false;
        }
        let has_baked = self.first_bake.is_zero()
            || verdict.steady.is_some_and(|it| facts.has_baked(&it, self.first_bake));
        let proof = match health {
            _ if verdict.failure.is_some() => Proof::Failed,
            _ if trial.verdict.has_passed => Proof::Passed,
            Health::Converged(_) if has_baked => Proof::Passed,
            Health::Unknown => Proof::Untried,
            _ => Proof::Pending,
        };
        self.variants.note(uid, proof);
        proof == Proof::Passed
    }

    /// Whether, after the first stage, a node waits for a variant that is this far.
    fn awaits_variant(&self, proof: Proof) -> bool {
        self.change.progress.stage > 0
            && !self.variants.is_empty()
            && self.change.waiting.iter().any(|it| self.variants.proof(*it) == proof)
    }

    /// Counts a node that the present decision releases.
    pub(super) fn note_release(&mut self, node: Uid) {
        if self.change.waiting.contains(&node) {
            self.begun += 1;
            self.variants.note_release(node);
        }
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
        let former = former.filter(|it| !facts.is_frozen(it) && facts.reach(it).is_none());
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

    /// Whether the first node that it has altered has just proven it, and is to have the pause.
    fn pauses_again(&self) -> bool {
        self.owes_pause && self.has_waiting && self.verdicts.iter().any(|it| it.1.has_passed)
    }

    fn is_full(&self) -> bool {
        self.stage.is_some_and(|it| self.begun >= it.1)
    }

    /// Whether it has failed, however many failures the policy tolerates.
    pub(super) fn has_failed(&self) -> bool {
        !self.change.reverted.is_empty()
            || self.awaits_variant(Proof::Failed)
            || self.is_full()
                && self.healthy.is_empty()
                && self.in_flight.is_empty()
                && !self.failed.is_empty()
    }

    /// Whether a node may get it. After the first stage, an unproven variant goes to one node.
    pub(super) fn admits(&self, facts: &Facts<'_>, node: Uid) -> bool {
        let progress = self.change.progress;
        !self.is_full()
            && (progress.stage == 0 || self.variants.admits(node))
            && !progress.awaits_resume
            && !self.pauses_again()
            && facts.now >= progress.bakes_until
            && self.change.reverted.is_empty()
    }

    /// Whether a node that gets it now is to prove it, or its variant.
    pub(super) fn needs_canary(&self, node: Uid) -> bool {
        self.stage.is_some() && self.change.progress.stage == 0
            || self.variants.proof(node) != Proof::Passed
    }

    /// Orders the nodes of a variant that is tried on several at a time. Neighbours by name are
    /// often alike, and must not get it together.
    pub(super) fn lot(&self, node: &Object) -> u64 {
        let is_drawn = self.variants.tries_several(node.uid);
        if is_drawn { xxh3_64(node.key.name.as_str().as_bytes()) } else { 0 }
    }

    /// Whether the nodes that it has skipped have to prove a variant among themselves.
    pub(super) fn leaves_variant(&self) -> bool {
        self.stage.is_none() && self.variants.lacks_canary(&self.change.waiting)
    }

    /// Its progress, if the rollout is neither stopped nor paused.
    pub(super) fn next_progress(&self) -> RolloutProgress {
        let mut next = self.change.progress;
        if next.stage > 0 && self.pauses_again() {
            return RolloutProgress { awaits_resume: true, ..next };
        }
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
