//! The rollouts of both scopes, as operators see them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{Facts, RolloutState, Survey, trial::is_failing};
use crate::{
    model::{
        deferral::CLOCK_AHEAD,
        id::{Name, Revision, Uid},
        link::{LINK_PATH, Link},
        manifest::NODE_KIND,
        mutation::Lane,
        nodeset,
        object::Object,
        status::{PhaseName, Status},
    },
    store::policy::{Outcome, Policy, Position, Stand},
};

/// How long after a correction its canary may still fail on the earlier version, in milliseconds.
/// The gate holds all steps meanwhile, but the correction is not shown as failed.
const CORRECTION_MS: u64 = 10_000;

/// How far the rollout of one policy is.
#[derive(Debug, Clone)]
pub struct Overview {
    /// The name of the policy.
    pub policy: Name,
    /// Whether it holds whole nodes, as with `scope: all`, or only their disruptive steps.
    pub holds_nodes: bool,
    /// Its state.
    pub state: RolloutState,
    /// The revision of the latest change.
    pub revision: Revision,
    /// The objects that have converged on the change.
    pub updated: BTreeSet<Uid>,
    /// Those that are applying it.
    pub in_flight: BTreeSet<Uid>,
    /// Those that wait for it.
    pub waiting: BTreeSet<Uid>,
    /// Those that wait for it, and are frozen or disconnected.
    pub skipped: BTreeSet<Uid>,
    /// The error of each one that has failed.
    pub failed: BTreeMap<Name, String>,
    /// Why it needs an operator, if it does.
    pub reason: Option<String>,
}

impl Overview {
    /// Those of all policies with stages or `scope: all`.
    pub fn all(facts: Facts<'_>) -> Vec<Self> {
        let governors = facts.store.governors();
        let staged = governors.iter().map(|it| Self::of_survey(Survey::of(facts, it)));
        let mut all: Vec<Self> = Vec::new();
        for next in staged.chain(facts.store.step_policies().map(|it| Self::of_steps(facts, it))) {
            // An earlier version of a policy may still govern, and wait for the present one.
            match all.iter_mut().find(|it| it.policy == next.policy) {
                Some(first) if first.state == RolloutState::Done && next.holds_nodes => {
                    *first = next;
                }
                Some(first) if first.reason.is_none() && next.reason.is_some() => {
                    (first.state, first.reason) = (next.state, next.reason);
                }
                Some(_) => {}
                None => all.push(next),
            }
        }
        for overview in &mut all {
            overview.name_deferred(facts);
        }
        all
    }

    /// Names the nodes whose reports the rollout waits for in vain, before any other reason.
    fn name_deferred(&mut self, facts: Facts<'_>) {
        let nodes = self.in_flight.iter().filter_map(|it| facts.store.object(*it));
        let deferred = nodes.filter(|it| facts.status(it).is_some_and(|it| it.is_deferred()));
        let names = nodeset::fold(deferred.map(|it| it.key.name.as_str()));
        if !names.is_empty() {
            let rest = self.reason.as_ref().map_or_default(|it| format!(", and {it}"));
            self.reason = Some(format!("{names}: {CLOCK_AHEAD}{rest}"));
        }
    }

    fn of_survey(survey: Survey<'_>) -> Self {
        let (policy, state, mut reason) =
            (survey.policy.name.clone(), survey.state(), survey.obstacle());
        let (uid, max_failed, mut late) = (survey.policy.uid, survey.max_failed(), Vec::new());
        let Survey {
            facts, revision, mut updated, in_flight, waiting, skipped, mut failed, ..
        } = survey;
        // A node may fail after its change is done.
        let rollout = facts.store.staging().rollouts.get(&uid);
        let held = rollout.into_iter().flat_map(|it| &it.exposed).filter(|it| waiting.contains(it));
        let changed: Vec<Uid> = updated.iter().chain(held).copied().collect();
        for node in changed.into_iter().filter_map(|it| facts.store.object(it)) {
            if let Some(status) = facts.status(node).filter(is_failing) {
                let error = status.last_error.or(status.reason).unwrap_or_default();
                failed.entry(node.key.name.clone()).or_insert(error);
                late.push(node.key.name.as_str());
                updated.remove(&node.uid);
            }
        }
        let is_broken = failed.len() > max_failed || updated.is_empty();
        if state == RolloutState::Done && is_broken && !late.is_empty() {
            let nodes = nodeset::fold(late);
            reason = Some(format!("{nodes} failed after the rollout; see `kraken why`"));
        }
        Self {
            policy,
            holds_nodes: true,
            state,
            revision,
            updated,
            in_flight,
            waiting,
            skipped,
            failed,
            reason,
        }
    }

    /// That of a policy with the default scope.
    pub fn of_steps(facts: Facts<'_>, policy: &Policy) -> Self {
        let (store, position) = (facts.store, Position::of(policy, facts.now));
        let (updated, in_flight, waiting, skipped, failed, reason) = <_>::default();
        let mut this = Self {
            policy: policy.name.clone(),
            holds_nodes: false,
            state: RolloutState::Done,
            revision: store.stepping_record(policy.uid).map_or(position.base, |it| it.revision),
            updated,
            in_flight,
            waiting,
            skipped,
            failed,
            reason,
        };
        let kind = policy.limits.kind.as_ref().map_or(NODE_KIND, Name::as_str);
        for object in store.of_kind(kind).filter(|it| policy.covers(it)) {
            if store.rules().ledger().has_begun(policy.uid, position.base, object.uid) {
                this.add_canary(facts, object, position.is_stopped());
            } else if waits(facts, object, store.pending_write(policy.uid)) {
                if facts.is_frozen(object) { &mut this.skipped } else { &mut this.waiting }
                    .insert(object.uid);
            }
        }
        // The replacement of a group's member is a step of the group, which its status shows.
        let is_of_groups = store.of_kind(kind).next().is_some_and(|it| it.owner.is_some());
        this.judge_steps(facts, policy, &position, is_of_groups && position.stand != Stand::Open);
        this
    }

    fn add_canary(&mut self, facts: Facts<'_>, object: &Arc<Object>, is_stopped: bool) {
        let is_lost = facts.seen.get(&object.uid).is_some_and(|it| {
            it.value(LINK_PATH) == Some(&Link::Down.as_str().into())
                && Status::starting(it).is_none()
        }) && facts.store.intents().values().all(|it| it.uid != object.uid);
        let status = facts.status(object);
        let is_held = status
            .as_ref()
            .and_then(|it| it.waits_for.as_deref())
            .is_some_and(|it| it.starts_with("policy "));
        let rejection = facts.scheduler_obstacle(object).filter(|_| is_stopped);
        let is_converged = status.as_ref().is_some_and(|it| it.is_converged_at(object.revision));
        let error =
            status.filter(is_failing).map(|it| it.last_error.or(it.reason).unwrap_or_default());
        let error =
            error.or_else(|| is_lost.then(|| "it disconnected after the change".to_owned()));
        if let Some(why) = rejection.filter(|_| is_converged) {
            self.failed.insert(object.key.name.clone(), why);
        } else if is_converged {
            self.updated.insert(object.uid);
        } else if let Some(error) = error {
            self.failed.insert(object.key.name.clone(), error);
        } else if facts.is_frozen(object) {
            self.skipped.insert(object.uid);
        } else if is_held {
            self.waiting.insert(object.uid);
        } else {
            self.in_flight.insert(object.uid);
        }
    }

    /// `may_wait` says whether steps may wait that the sets do not show.
    fn judge_steps(
        &mut self,
        facts: Facts<'_>,
        policy: &Policy,
        position: &Position,
        may_wait: bool,
    ) {
        let has_waiting = may_wait || !self.waiting.is_empty();
        let is_closed = !policy.limits.windows.is_empty()
            && !policy.limits.windows.iter().any(|it| it.is_open(facts.now));
        let change = |what: &str| Some(format!("the change of revision {} {what}", self.revision));
        let is_corrected = facts.now < position.since.after_ms(CORRECTION_MS)
            && match position.outcome {
                Some(Outcome::Failed) => position.follows.is_some() && position.stage == 1,
                Some(Outcome::Abandoned) => self.revision == position.through,
                _ => false,
            };
        (self.state, self.reason) = match (position.outcome, position.stand) {
            _ if position.failed > 0 && !self.skipped.is_empty() && !has_waiting => (
                RolloutState::Stopped,
                change("has failed more often than maxFailed; correct it, and run `kraken thaw`"),
            ),
            _ if is_corrected && !position.is_held => (RolloutState::Running, None),
            (Some(Outcome::Failed), _) => {
                (RolloutState::Stopped, change("has failed; correct, undo or retry it"))
            }
            (Some(Outcome::Abandoned), _) if has_waiting => (
                RolloutState::Stopped,
                change(
                    "has failed on a canary that no longer has it, or is out of service; correct, \
                     undo or resume it",
                ),
            ),
            _ if position.is_held => {
                (RolloutState::Paused, Some("an operator has paused it; resume it".to_owned()))
            }
            _ if !self.in_flight.is_empty() => (RolloutState::Running, None),
            _ if !has_waiting && self.failed.is_empty() => (RolloutState::Done, None),
            _ if !has_waiting => {
                (RolloutState::Stopped, change("has failed; correct, undo or retry it"))
            }
            (_, Stand::Paused) if !is_newer(facts, &self.waiting, position) => {
                (RolloutState::Paused, change("has reached a pause; resume or undo it"))
            }
            (_, Stand::Baking) => (RolloutState::Baking, None),
            _ if is_closed => (RolloutState::Scheduled, None),
            _ => (RolloutState::Running, None),
        };
    }
}

/// Whether the gate has yet to look at the latest write to these objects.
fn is_newer(facts: Facts<'_>, objects: &BTreeSet<Uid>, position: &Position) -> bool {
    objects.iter().filter_map(|it| facts.store.object(*it)).any(|it| it.revision > position.through)
}

/// Whether an object has a disruptive step before it, or may get one from a write since `pending`.
fn waits(facts: Facts<'_>, object: &Arc<Object>, pending: Option<Revision>) -> bool {
    let kind = facts.store.catalog().kind(&object.key.kind);
    let of_leader = facts.seen.get(&object.uid).and_then(|it| Status::of_lane(it, Lane::Quorum));
    let has_step = of_leader.is_some_and(|it| {
        let step = it.step.as_deref().and_then(|step| kind?.mutation_of(step));
        it.phase == PhaseName::Frozen
            || it.phase == PhaseName::Waiting && step.is_some_and(|it| it.disruptive)
    });
    let is_unplanned =
        |it: Status| it.revision < object.revision || it.phase == PhaseName::InFlight;
    has_step
        || pending.is_some_and(|it| it <= object.revision)
            && facts.reach(object).is_some()
            && facts.status(object).is_some_and(is_unplanned)
}
