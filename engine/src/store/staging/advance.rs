//! Applies the leader's decisions about rollouts.

use std::{collections::BTreeMap, mem, sync::Arc};

use super::{
    Ending, Governor, Rollout, StagedChange, Trial,
    change::{Evidence, Kind, Loss},
};
use crate::{
    model::{
        confirmation::Mark,
        id::{Revision, Uid},
        inherit,
        object::Object,
        staging::{Advance, Step},
        state::State,
        time::Millis,
    },
    store::{Applied, Store},
};

type Touched = BTreeMap<Uid, Option<Object>>;

/// How the leader has found a node that it releases.
#[derive(Clone, Copy)]
struct Condition {
    is_unusable: bool,
    is_failing: bool,
    converged_at: Option<Millis>,
}

impl Condition {
    fn of(advance: &Advance, node: Uid) -> Self {
        let is_in = |all: &[Uid]| all.binary_search(&node).is_ok();
        let converged = advance.converged.binary_search_by_key(&node, |it| it.0).ok();
        Self {
            is_unusable: is_in(&advance.unusable),
            is_failing: is_in(&advance.failing),
            converged_at: converged.map(|it| advance.converged[it].1),
        }
    }
}

pub(super) fn rewritten(node: &Object, index: Revision, cfg: State) -> Object {
    Object { revision: index, generation: node.generation + 1, ..node.with_cfg(cfg) }
}

impl Rollout {
    /// Ends a change. Its nodes that are still held get it later, without stages.
    fn finish(&mut self, index: usize) {
        let done = mem::take(&mut self.changes[index]);
        for write in done.extended_by.iter().chain([&done.write]).copied() {
            let is_open = |it: &StagedChange| it.is_of(write) && it.is_staged() && !it.is_empty();
            if !self.changes.iter().any(is_open) {
                self.history.end(write, Ending::Done);
            }
        }
        let kind = if done.is_exempt() { done.kind } else { Kind::Proven };
        for (uid, Trial { name, verdict, loss, previous, .. }) in done.trials {
            // A node that is about to lose it has proven nothing, and has it until then.
            if loss.is_some() && done.progress.stage == 0 {
                for change in self.changes.iter_mut().filter(|it| it.waiting.contains(&uid)) {
                    change.exposed.entry(uid).or_insert_with(|| previous.clone());
                }
            }
            match verdict.failure {
                Some(why) => drop(self.tolerated.insert(name, why)),
                None => drop(self.exposed.insert(uid)),
            }
        }
        let is_rest = |it: &StagedChange| it.kind == kind && it.trials.is_empty() && !it.is_empty();
        let place = self.changes.iter().position(is_rest).unwrap_or(index);
        let rest = &mut self.changes[place];
        (rest.write, rest.kind) = (rest.write.max(done.write), kind);
        rest.undoes_urgent |= done.undoes_urgent;
        rest.waiting.extend(done.waiting);
        rest.exposed.extend(done.exposed);
        Arc::make_mut(&mut rest.units).extend(done.units.iter().cloned());
    }

    /// Starts the trials of a node, for each change that it waits for.
    fn release(
        &mut self,
        index: Revision,
        held: &Arc<Object>,
        policy: &Governor,
        Condition { is_unusable, is_failing, converged_at }: Condition,
    ) {
        let uid = held.uid;
        let trials = || self.changes.iter().filter_map(|it| it.trials.get(&uid));
        let had_failed = trials().any(|it| it.verdict.failure.is_some());
        // If a change has taken it out of service, a correction has to bring it back.
        let was_unusable = is_unusable
            && trials().all(|it| it.was_unusable)
            && self
                .changes
                .iter()
                .all(|it| !it.exposed.contains_key(&uid) && !it.returned.contains(&uid));
        let is_exposed = self.changes.iter().any(|it| it.exposed.contains_key(&uid));
        let was_failing = is_failing && !had_failed && !is_exposed;
        self.tolerated.remove(&held.key.name);
        // A revert must not bring back an unproven change that it loses now.
        let lost = self
            .changes
            .iter()
            .filter_map(|it| it.trials.get(&uid))
            .filter(|it| it.loss.is_some() && !it.is_final);
        let held =
            &lost.flat_map(|it| &it.previous).min_by_key(|it| it.revision).unwrap_or(held).clone();
        for change in &mut self.changes {
            match change.trials.get(&uid).and_then(|it| it.loss) {
                Some(Loss::Hidden) => {
                    change.withdraw(uid);
                    change
                        .leaving
                        .extend((!change.trials.contains_key(&uid)).then_some((uid, index)));
                }
                Some(Loss::Corrected) => drop(change.trials.remove(&uid)),
                None => {}
            }
        }
        for change in self.changes.iter_mut().filter(|it| it.waiting.contains(&uid)) {
            // A correction or an undo finds its node in the back-off of the earlier failure.
            let was_failing = was_failing
                || is_failing && (change.is_exempt() || change.exposed.contains_key(&uid));
            // What has made it fail may still be there, so it bakes even if it stays as it is.
            let has_failed_before = change.failed_before.contains(&uid);
            let converged_at = converged_at.filter(|_| !has_failed_before);
            let previous = change.exposed.get(&uid).cloned().flatten();
            let previous = policy.reverts().then(|| previous.unwrap_or_else(|| held.clone()));
            change.stop_waiting(uid);
            change.returned.remove(&uid);
            change.leaving.remove(&uid);
            let trial = Trial {
                had_failed,
                was_unusable,
                was_failing,
                converged_at,
                previous,
                ..Trial::new(index, held.key.name.clone())
            };
            // A failure that cannot recover stands.
            if !change.trials.get(&uid).is_some_and(|it| it.is_final) {
                change.trials.insert(uid, trial);
            }
        }
    }
}

impl Store {
    pub(in crate::store) fn advance(&mut self, index: Revision, advance: &Advance) -> Applied {
        if advance.sequence != self.staging.sequence {
            return self.applied(self.revision, Vec::new());
        }
        self.staging.sequence += 1;
        self.progress_level_3(advance);
        let (governors, mut touched) = (self.governors(), Touched::new());
        self.drop_paths(
            index,
            &advance.cleaned,
            &[inherit::FORMER, inherit::DEPARTURES],
            &mut touched,
        );
        for uid in &advance.scheduled {
            if let Some(Some(node)) = touched.get_mut(uid) {
                self.keep_scheduler(*uid, &mut node.cfg);
            }
        }
        for uid in self.drop_paths(index, &advance.confirmed, &[inherit::CONFIRM], &mut touched) {
            if let Some(held) = self.staging.held.get_mut(&uid) {
                Arc::make_mut(held).cfg.put(inherit::CONFIRM, None);
            }
        }
        for step in &advance.steps {
            self.step(step);
        }
        for uid in &advance.release {
            let held = self.staging.held.remove(uid);
            let Some((held, node)) = held.zip(self.objects.get(uid).cloned()) else { continue };
            let mut cfg = node.cfg.filtered(|it| it.as_str() != inherit::HELD_BY);
            self.leave_unread_inputs(&node, &mut cfg);
            self.release_node(index, (&held, &node), &governors, Condition::of(advance, *uid));
            Mark::renew(&mut cfg, index, self.confirm_within_ms(*uid, &governors));
            touched.insert(*uid, Some(rewritten(&node, index, cfg)));
        }
        for step in advance.steps.iter().filter(|it| it.reverts || !it.returns.is_empty()) {
            self.revert(index, step, &governors, &mut touched);
        }
        if self.staging.is_migrated {
            self.tidy_rollouts();
        }
        let changes = self.lay(touched);
        self.applied_if_changed(index, changes)
    }

    /// Takes recorded paths from those nodes that are still at their revision, and returns them.
    fn drop_paths(
        &self,
        index: Revision,
        nodes: &[(Uid, Revision)],
        paths: &[&str],
        touched: &mut Touched,
    ) -> Vec<Uid> {
        let current = nodes
            .iter()
            .filter_map(|it| self.objects.get(&it.0).filter(|node| node.revision == it.1));
        let drop_from = |node: &Arc<Object>| {
            let cfg =
                touched.get(&node.uid).and_then(Option::as_ref).map_or(&node.cfg, |it| &it.cfg);
            let cfg = cfg.filtered(|it| !paths.contains(&it.as_str()));
            touched.insert(node.uid, Some(rewritten(node, index, cfg)));
            node.uid
        };
        current.map(drop_from).collect()
    }

    fn step(&mut self, step: &Step) {
        let Some(rollout) = self.staging.rollouts.get_mut(&step.policy) else { return };
        let Some(change) = rollout.changes.get_mut(step.change) else { return };
        change.progress = step.progress;
        for uid in &step.left {
            change.leaving.remove(uid);
        }
        for (uid, verdict) in &step.verdicts {
            let Some(trial) = change.trials.get_mut(uid) else { continue };
            trial.verdict = verdict.clone();
            let trial = &change.trials[uid];
            let is_own = !change.has_unrelated_failure(trial) && !trial.has_urgent_culprit();
            if let Some(why) = verdict.failure.as_ref().filter(|_| is_own) {
                rollout.history.note_failure(change.write, || format!("{}: {why}", trial.name));
            }
        }
        if step.progress.is_done {
            let done = change.clone();
            if step.leaves_variant {
                let rest = change.split_off_waiting();
                rollout.changes.push(rest);
            }
            rollout.finish(step.change);
            // A write with `--now` is in those states already.
            if !done.is_urgent() && !done.undoes_urgent {
                self.keep_through_reverts(&done);
            }
        }
    }

    fn release_node(
        &mut self,
        index: Revision,
        (held, node): (&Arc<Object>, &Object),
        governors: &[Governor],
        condition: Condition,
    ) {
        for policy in governors {
            let covers = policy.covers(held) || policy.covers(node);
            if !self.staging.is_migrated {
                if covers {
                    self.release_level_3(index, policy.uid, node.uid);
                }
            } else if let Some(rollout) = self.staging.rollouts.get_mut(&policy.uid) {
                for change in rollout.changes.iter_mut().filter(|_| !covers) {
                    change.stop_waiting(node.uid);
                }
                rollout.release(index, held, policy, condition);
            }
        }
    }

    /// Holds nodes of a failed change on their previous state again. Cfg keeps the change.
    fn revert(
        &mut self,
        index: Revision,
        step: &Step,
        governors: &[Governor],
        touched: &mut Touched,
    ) {
        let Some(policy) = governors.iter().find(|it| it.uid == step.policy) else { return };
        let Some(rollout) = self.staging.rollouts.get_mut(&step.policy) else { return };
        let suspects = rollout.changes.get(step.change).map(|it| rollout.suspects(it));
        let Some(change) = rollout.changes.get_mut(step.change) else { return };
        if step.reverts {
            change.suspects = suspects.unwrap_or_default();
            change.is_implicated = change.blame().is_some_and(|it| it.0 > Evidence::Node);
            rollout.history.end(change.write, Ending::Reverted);
            let trials = change.trials.values();
            let failures =
                trials.filter_map(|it| Some((it.name.clone(), it.verdict.failure.clone()?)));
            (change.reverted, change.progress) = (failures.collect(), <_>::default());
        }
        let returning = change.revertible().filter(|it| step.returns.binary_search(&it.0).is_ok());
        let returning: Vec<_> = returning.map(|it| (it.0, it.1.clone())).collect();
        let before_suspects = |(uid, previous)| (uid, self.staging.before_failures(uid, previous));
        for (uid, previous) in returning.into_iter().map(before_suspects).collect::<Vec<_>>() {
            let Some(node) = self.objects.get(&uid).cloned() else { continue };
            // It also loses the other changes that it has got since.
            let is_later = |it: &Trial| it.revision > previous.revision && !it.is_final;
            let has_urgent = self.staging.changes().any(StagedChange::is_urgent);
            let lost = if has_urgent { self.units(&previous, &node) } else { <_>::default() };
            for change in self.staging.rollouts.values_mut().flat_map(|it| &mut it.changes) {
                if change.is_urgent() && !lost.iter().any(|it| change.has_path(&it.0)) {
                    // It keeps a write with `--now`, and is judged anew on that.
                    if let Some(trial) = change.trials.get_mut(&uid) {
                        *trial =
                            Trial { was_failing: true, ..Trial::new(index, trial.name.clone()) };
                    }
                } else if let Some(trial) = change.trials.get(&uid).filter(|it| is_later(it)) {
                    // It may be the cause, whichever change is blamed.
                    if trial.verdict.failure.is_some() {
                        change.restart();
                    }
                    change.trials.remove(&uid);
                    change.waiting.insert(uid);
                    change.returned.insert(uid);
                }
                change.exposed.remove(&uid);
            }
            let enforced = self.staging.held.get(&uid).unwrap_or(&node).clone();
            let previous = self.with_decisions(&previous, &node);
            let mut held =
                previous.with_cfg(self.with_departures(index, &enforced, &previous.cfg, true));
            let mut cfg = self.for_retry(&previous, &node);
            cfg.put(inherit::HELD_BY, Some(policy.name.as_str().into()));
            Mark::renew(&mut cfg, index, None);
            held.cfg.put(inherit::CONFIRM, cfg.get(inherit::CONFIRM).cloned());
            let node = rewritten(&node, index, cfg);
            self.staging.held.insert(uid, Arc::new(Object { generation: node.generation, ..held }));
            touched.insert(uid, Some(node));
        }
    }
}
