//! Decides which held nodes get their new desired state next.
//!
//! | a held node | is released |
//! |---|---|
//! | that no policy selects any more | at once |
//! | that got an earlier change of the rollout and has not converged | at once |
//! | that is frozen, or disconnected without a desired power state | later |
//! | any other | when the stage, `maxInFlight`, `maxFailed` and `windows` of its policies allow |

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    model::{
        dsc::Dsc,
        id::{Revision, Uid},
        inherit,
        link::{LINK_PATH, up_link},
        mutation::Lane,
        object::Object,
        share::Share,
        staging::{Advance, RolloutProgress},
        status::{PhaseName, Status},
        time::Millis,
    },
    store::{
        Store,
        policy::{Cover, Policy, Stage, Then},
        staging::Rollout,
    },
};

type Observations = BTreeMap<Uid, Arc<Dsc>>;

/// The state of a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RolloutState {
    /// Nodes are being changed.
    Running,
    /// A stage has passed, and its time has not.
    Baking,
    /// It waits for `resume`.
    Paused,
    /// It waits for a window.
    Scheduled,
    /// Too many nodes have failed.
    Stopped,
    /// All connected nodes have the change.
    Done,
}

/// The nodes of one policy's rollout.
#[derive(Debug)]
pub struct Survey<'a> {
    /// The policy.
    pub policy: &'a Policy,
    rollout: Rollout,
    total: u32,
    /// Nodes that were released since the latest change, and how many of those have converged.
    begun: usize,
    proven: usize,
    /// Released and converged.
    pub updated: Vec<&'a Object>,
    /// Released, and neither converged nor failed.
    pub in_flight: Vec<&'a Object>,
    /// Released and failing, each with its error.
    pub failed: Vec<(&'a Object, String)>,
    /// Held.
    pub waiting: Vec<&'a Object>,
    /// Held, and frozen or disconnected.
    pub skipped: Vec<&'a Object>,
}

fn is_connected(seen: &Observations, node: &Object) -> bool {
    // The only member of a quorum has no link.
    seen.get(&node.uid).is_some_and(|dsc| {
        up_link(dsc).is_some()
            || dsc.get(LINK_PATH).is_none() && Status::of_lane(dsc, Lane::Itself).is_some()
    })
}

fn status_of(store: &Store, seen: &Observations, node: &Arc<Object>) -> Option<Status> {
    let dsc = seen.get(&node.uid)?;
    // Only a machine that is off is judged by its Cfg.
    if up_link(dsc).is_some() {
        Status::of(dsc)
    } else {
        Status::of_enforced(&store.enforced(node), dsc)
    }
}

fn is_failing(status: &Status) -> bool {
    status.attempts > 0 || matches!(status.phase, PhaseName::Stuck | PhaseName::Quarantined)
}

impl<'a> Survey<'a> {
    /// Sorts the nodes of a rollout by how far they are.
    pub fn of(store: &'a Store, seen: &Observations, policy: &'a Policy) -> Self {
        let rollout = store.staging().rollouts.get(&policy.uid).cloned().unwrap_or_default();
        let (updated, in_flight, failed, waiting, skipped) = <_>::default();
        let total = store.rules().total(policy.uid);
        let mut survey = Self {
            policy,
            rollout: rollout.clone(),
            total,
            begun: 0,
            proven: 0,
            updated,
            in_flight,
            failed,
            waiting,
            skipped,
        };
        for (uid, revision) in &rollout.released {
            let Some(node) = store.object(*uid).filter(|it| it.frozen.is_none() && !it.deleting)
            else {
                continue;
            };
            let is_latest = usize::from(*revision > rollout.revision);
            survey.begun += is_latest;
            match status_of(store, seen, node).filter(|it| it.revision >= *revision) {
                Some(status) if status.phase == PhaseName::Converged => {
                    survey.proven += is_latest;
                    survey.updated.push(node);
                }
                Some(status) if is_failing(&status) => {
                    survey
                        .failed
                        .push((node, status.last_error.or(status.reason).unwrap_or_default()));
                }
                _ => survey.in_flight.push(node),
            }
        }
        if rollout.progress.is_done {
            survey
                .updated
                .extend(rollout.exposed.iter().filter_map(|it| store.object(*it)).map(Arc::as_ref));
        }
        for (uid, held) in &store.staging().held {
            let Some(node) =
                store.object(*uid).filter(|it| policy.covers(held) || policy.covers(it))
            else {
                continue;
            };
            let is_reachable =
                is_connected(seen, node) || store.effective(node).cfg.get("/physState").is_some();
            let can_start = is_reachable && node.frozen.is_none() && !node.deleting;
            if can_start { &mut survey.waiting } else { &mut survey.skipped }.push(node);
        }
        survey
    }

    /// The revision of the latest change.
    pub fn revision(&self) -> Revision {
        self.rollout.revision
    }

    fn stages(&self) -> &[Stage] {
        self.policy.limits.staged.as_deref().unwrap_or_default()
    }

    /// The current stage, if its nodes have all been released.
    fn full_stage(&self) -> Option<&Stage> {
        let stage = self.stages().get(self.rollout.progress.stage)?;
        (self.begun >= stage.most.at_least(self.total).max(1) as usize).then_some(stage)
    }

    /// Why the rollout does not release nodes, if it does not.
    pub fn state(&self, now: Millis) -> RolloutState {
        let (limits, progress) = (&self.policy.limits, self.rollout.progress);
        let tolerated = limits.max_failed.map_or(0, |share| share.at_most(self.total)) as usize;
        let all_canaries_failed =
            self.full_stage().is_some() && self.proven == 0 && self.in_flight.is_empty();
        if self.failed.len() > tolerated || all_canaries_failed {
            RolloutState::Stopped
        } else if self.rollout.is_paused {
            RolloutState::Paused
        } else if self.waiting.is_empty() {
            if self.in_flight.is_empty() { RolloutState::Done } else { RolloutState::Running }
        } else if progress.awaits_resume {
            RolloutState::Paused
        } else if now < progress.bakes_until {
            RolloutState::Baking
        } else if limits.windows.is_empty() || limits.windows.iter().any(|it| it.is_open(now)) {
            RolloutState::Running
        } else {
            RolloutState::Scheduled
        }
    }

    /// The state to show. A rollout is done only once that is committed: until then, another change
    /// would join it and be undone with it.
    pub fn committed_state(&self, now: Millis) -> RolloutState {
        match self.state(now) {
            RolloutState::Done if self.next_progress(now).is_some() => RolloutState::Running,
            state => state,
        }
    }

    fn next_progress(&self, now: Millis) -> Option<RolloutProgress> {
        let mut next = self.rollout.progress;
        match (self.state(now), self.full_stage()) {
            (RolloutState::Done, _) if self.revision() > Revision::default() => next.is_done = true,
            (RolloutState::Running, Some(stage)) if self.in_flight.is_empty() => {
                next.stage += 1;
                match stage.then {
                    Then::Bake(time) => next.bakes_until = now.after(time),
                    Then::Pause => next.awaits_resume = true,
                }
            }
            _ => {}
        }
        (next != self.rollout.progress).then_some(next)
    }
}

/// Counts the releases of one decision against a policy.
struct Budget<'a> {
    survey: Survey<'a>,
    is_running: bool,
    /// Nodes in flight, by the values of the labels in `per`.
    in_flight: BTreeMap<Vec<String>, u32>,
}

impl<'a> Budget<'a> {
    fn new(survey: Survey<'a>, now: Millis) -> Self {
        let mut in_flight = BTreeMap::new();
        for node in &survey.in_flight {
            *in_flight.entry(survey.policy.class_of(node)).or_default() += 1;
        }
        Self { is_running: survey.state(now) == RolloutState::Running, survey, in_flight }
    }

    fn admits(&self, store: &Store, node: &Object) -> bool {
        let policy = self.survey.policy;
        let has_room = |most: Share| {
            let class = policy.class_of(node);
            let used = self.in_flight.get(&class).copied().unwrap_or_default();
            used < most.at_most(store.rules().of_class(&Cover { policy: policy.uid, class }).max(1))
        };
        self.is_running
            && self.survey.full_stage().is_none()
            && policy.limits.max_in_flight.is_none_or(has_room)
    }

    fn spend(&mut self, node: &Object) {
        self.survey.begun += 1;
        *self.in_flight.entry(self.survey.policy.class_of(node)).or_default() += 1;
    }
}

/// Whether [`next_step`] can have a result before the next write.
pub fn is_pending(store: &Store) -> bool {
    let staging = store.staging();
    !staging.held.is_empty()
        || staging.rollouts.values().any(|it| !it.progress.is_done)
        || store.has_profiles() && cleaning(store).next().is_some()
}

/// The nodes that are removing or restoring resources.
fn cleaning(store: &Store) -> impl Iterator<Item = &Arc<Object>> {
    let is_held = |node: &Object| store.staging().held.contains_key(&node.uid);
    let has_work = |node: &Object| {
        [inherit::FORMER, inherit::DEPARTURES].iter().any(|it| node.cfg.get(it).is_some())
    };
    store.objects().filter(move |it| has_work(it) && !is_held(it))
}

/// What the leader is to write next. `now` is the time of day.
pub fn next_step(store: &Store, seen: &Observations, now: Millis) -> Option<Advance> {
    let surveys: Vec<_> = store.staging_policies().map(|it| Survey::of(store, seen, it)).collect();
    let progress: Vec<_> =
        surveys.iter().filter_map(|it| Some((it.policy.uid, it.next_progress(now)?))).collect();
    let is_clean = |node: &&Arc<Object>| {
        let status = seen.get(&node.uid).and_then(|dsc| Status::of_lane(dsc, Lane::Itself));
        status.is_some_and(|it| it.is_converged_at(node.revision))
    };
    let cleaned: Vec<_> =
        cleaning(store).filter(is_clean).map(|it| (it.uid, it.revision)).collect();
    let release = releases(store, seen, surveys, now);
    let is_empty = release.is_empty() && cleaned.is_empty() && progress.is_empty();
    (!is_empty).then_some(Advance {
        sequence: store.staging().sequence,
        release,
        cleaned,
        progress,
    })
}

fn releases(store: &Store, seen: &Observations, surveys: Vec<Survey<'_>>, now: Millis) -> Vec<Uid> {
    let waiting: BTreeSet<Uid> =
        surveys.iter().flat_map(|it| &it.waiting).map(|it| it.uid).collect();
    let mut budgets: BTreeMap<_, _> =
        surveys.into_iter().map(|it| (it.policy.uid, Budget::new(it, now))).collect();
    let mut held = Vec::new();
    for (uid, previous) in &store.staging().held {
        let Some(node) = store.object(*uid) else { continue };
        let policies = store.policies_of(previous, node);
        let is_urgent = policies.is_empty()
            || policies.iter().any(|it| budgets[&it.uid].survey.rollout.exposed.contains(uid))
                && status_of(store, seen, node).is_some_and(|it| it.phase != PhaseName::Converged);
        held.push((is_urgent, is_connected(seen, node), node, policies));
    }
    // A machine that is off proves nothing, so connected ones go first.
    held.sort_by_key(|&(is_urgent, is_connected, node, _)| {
        (!is_urgent, !is_connected, &node.key.name)
    });
    let mut released = Vec::new();
    for (is_urgent, _, node, policies) in held {
        if is_urgent
            || waiting.contains(&node.uid)
                && policies.iter().all(|it| budgets[&it.uid].admits(store, node))
        {
            released.push(node.uid);
            for policy in policies {
                budgets.entry(policy.uid).and_modify(|budget| budget.spend(node));
            }
        }
    }
    released
}
