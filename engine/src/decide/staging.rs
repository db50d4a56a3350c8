//! Decides which held nodes get their new desired state next.
//!
//! | a held node | is released |
//! |---|---|
//! | that no policy selects any more | at once |
//! | that is frozen, or disconnected without a desired power state | later |
//! | that is powered off | once its changes are proven, or it is to be on |
//! | that waits for a reverted change | after `retry` or a new version |
//! | that is failing on a change under way or its earlier version | at once, within `maxRemoved` |
//! | whose failing disruptive step has stopped the steps of other nodes | the same |
//! | that waits only for a write with `--now` | at once |
//! | that waits only for an undo | when `maxInFlight` allows |
//! | any other | when the stages of its changes, `maxInFlight`, `maxFailed` and `windows` allow |

mod check;
mod coverage;
mod guard;
mod overview;
mod results;
mod standing;
mod survey;
mod trial;
mod variants;

use std::{
    cell::LazyCell,
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub(super) use self::guard::{may_unguard, repeated_by, unguarded_by};
pub use self::{
    check::{Checked, DueCheck},
    overview::Overview,
    results::urgent_suspect,
    survey::{RolloutState, Survey},
    trial::Facts,
};
use crate::{
    model::{
        batch,
        confirmation::Confirmation,
        id::{Revision, Uid},
        inherit,
        manifest::NODE_KIND,
        mutation::Lane,
        object::Object,
        share::Share,
        staging::{Advance, Step},
        status::{PhaseName, Status},
    },
    store::{
        Store,
        policy::{Cover, Policy, Position},
        staging::{Governor, StagedChange},
    },
};

/// Counts the releases of one decision against a policy.
struct Budget<'a> {
    survey: Survey<'a>,
    is_running: bool,
    /// Whether an undo may go on.
    is_undoing: bool,
    /// Nodes in flight, by the version of the policy and the values of the labels in its `per`.
    in_flight: BTreeMap<(usize, Vec<String>), u32>,
}

impl<'a> Budget<'a> {
    fn new(survey: Survey<'a>) -> Self {
        let (store, nodes) = (survey.facts.store, survey.in_flight.clone());
        let mut budget = Self {
            is_running: !survey.stops(|_| true) && !survey.is_paused && survey.is_window_open(),
            is_undoing: !survey.stops(|it| it.change.is_exempt()),
            survey,
            in_flight: BTreeMap::new(),
        };
        nodes.iter().filter_map(|it| store.object(*it)).for_each(|it| budget.count(it));
        budget
    }

    fn count(&mut self, node: &Object) {
        for (version, policy) in self.survey.policy.versions.iter().enumerate() {
            *self.in_flight.entry((version, policy.class_of(node))).or_default() += 1;
        }
    }

    fn has_room(&self, node: &Object) -> bool {
        let has_room = |(version, policy): (usize, &Policy)| {
            let (rules, class) = (self.survey.facts.store.rules(), policy.class_of(node));
            let used = self.in_flight.get(&(version, class.clone())).copied().unwrap_or_default();
            let total = match class.as_slice() {
                [] => self.survey.total,
                _ => rules.of_class(&Cover { policy: policy.uid, class }),
            };
            policy.limits.max_in_flight.is_none_or(|most: Share| used < most.at_most(total.max(1)))
        };
        self.survey.in_flight.contains(&node.uid)
            || self.survey.policy.versions.iter().enumerate().all(has_room)
    }

    fn admits(&self, node: &Object) -> bool {
        let changes = || self.survey.changes_of(node.uid);
        changes().all(|it| it.change.is_urgent())
            || (self.is_running || self.is_undoing && changes().all(|it| it.change.is_exempt()))
                && changes().all(|it| it.admits(&self.survey.facts, node.uid))
                && self.has_room(node)
    }

    /// Whether a node has a change under way, or an earlier version of one. A write with `--now`
    /// and its undo do not count, because no stage has limited their nodes.
    fn has_exposed(&self, node: Uid) -> bool {
        let mut changes = self
            .survey
            .changes
            .iter()
            .map(|it| &it.change)
            .filter(|it| !it.is_urgent() && !it.undoes_urgent);
        changes.any(|it| {
            it.exposed.contains_key(&node)
                || it.trials.contains_key(&node)
                || it.is_exempt() && it.waiting.contains(&node)
        })
    }

    /// The steps of the rollout. The healthy nodes of a reverted change return as `maxInFlight`
    /// allows, and the others at once.
    fn steps(&mut self) -> Vec<Step> {
        let (mut steps, facts) = (self.survey.steps(), self.survey.facts);
        for index in 0..self.survey.changes.len() {
            let (change, step) = (
                self.survey.changes[index].change.clone(),
                steps.iter().position(|it| it.change == index),
            );
            if change.reverted.is_empty() && step.is_none_or(|it| !steps[it].reverts) {
                continue;
            }
            let mut returns = Vec::new();
            for node in change.revertible().filter_map(|it| facts.store.object(it.0)) {
                if self.survey.failed.contains_key(&node.key.name) || facts.reach(node).is_none() {
                    returns.push(node.uid);
                } else if self.has_room(node) {
                    returns.push(node.uid);
                    self.take_place(node);
                }
            }
            returns.sort();
            returns.dedup();
            match step {
                Some(step) => steps[step].returns = returns,
                None if returns.is_empty() => {}
                None => steps.push(Step {
                    policy: self.survey.policy.uid,
                    change: index,
                    progress: change.progress,
                    verdicts: Vec::new(),
                    reverts: false,
                    returns,
                    left: Vec::new(),
                    leaves_variant: false,
                }),
            }
        }
        steps
    }

    fn take_place(&mut self, node: &Object) {
        if !self.survey.in_flight.contains(&node.uid) {
            self.count(node);
        }
    }

    fn spend(&mut self, node: &Object) {
        for standing in &mut self.survey.changes {
            standing.note_release(node.uid);
        }
        self.take_place(node);
    }
}

/// Whether [`decide`] can have a result before the next write.
pub fn is_pending(store: &Store) -> bool {
    store.staging().is_under_way()
        || store.has_profiles() && cleaning(store).next().is_some()
        || confirming(store).next().is_some()
}

/// The nodes that return to their previous Cfg if they cannot connect.
fn confirming(store: &Store) -> impl Iterator<Item = &Arc<Object>> {
    let nodes = store.of_kind(NODE_KIND).take_while(|_| !store.staging().is_unused());
    nodes.filter(|it| it.cfg.get(inherit::CONFIRM).is_some())
}

/// Those of them whose changes are proven, and that have no reason to return.
fn confirmed(facts: Facts<'_>, governors: &[Governor]) -> Vec<(Uid, Revision)> {
    let is_confirmed = |node: &&Arc<Object>| {
        facts.store.confirm_within_ms(node.uid, governors).is_none()
            && facts.status(node).is_some_and(|it| it.is_converged_at(node.revision))
    };
    confirming(facts.store).filter(is_confirmed).map(|it| (it.uid, it.revision)).collect()
}

/// The nodes that are removing or restoring resources.
fn cleaning(store: &Store) -> impl Iterator<Item = &Arc<Object>> {
    let is_held = |node: &Object| store.staging().held.contains_key(&node.uid);
    let has_work = |node: &Object| {
        [inherit::FORMER, inherit::DEPARTURES].iter().any(|it| node.cfg.get(it).is_some())
    };
    store.objects().filter(move |it| has_work(it) && !is_held(it))
}

/// Ends the clean-up of the nodes that have converged. One that has lost its batch scheduler keeps
/// those settings while it may have a disruptive step before it, or jobs. One that may still be
/// reverted, or return by itself, keeps its undo marks for a retry.
fn cleanups(facts: Facts<'_>) -> Advance {
    let (store, mut advance) = (facts.store, Advance::default());
    let revertible = LazyCell::new(|| {
        let staged = store.staging().changes().filter(|it| it.is_staged());
        staged.flat_map(StagedChange::revertible).map(|it| it.0).collect::<BTreeSet<_>>()
    });
    let may_return =
        |node: &Object| node.cfg.get(inherit::CONFIRM).is_some() || revertible.contains(&node.uid);
    for node in cleaning(store) {
        let Some(dsc) = facts.seen.get(&node.uid) else { continue };
        let is_done = |it: Option<Status>| it.is_some_and(|it| it.is_converged_at(node.revision));
        if !is_done(Status::of_lane(dsc, Lane::Itself))
            || store.has_plain_undo(node) && may_return(node)
        {
            continue;
        }
        if dsc.value(batch::CONTACT).is_some() && batch::is_leaving(&store.effective(node).cfg) {
            let is_scheduled = batch::is_scheduled(dsc);
            if !is_done(Status::of(dsc))
                || is_scheduled && store.scheduler_departures(node).is_none()
            {
                continue;
            }
            advance.scheduled.extend(is_scheduled.then_some(node.uid));
        }
        advance.cleaned.push((node.uid, node.revision));
    }
    advance
}

/// What the leader is to write next. It shows each rollout to `observe` first.
pub fn decide(facts: Facts<'_>, observe: impl FnMut(&Survey<'_>)) -> Option<Advance> {
    let (store, governors) = (facts.store, facts.store.governors());
    let mut budgets: Vec<_> =
        governors.iter().map(|it| Budget::new(Survey::of(facts, it))).collect();
    budgets.iter().map(|it| &it.survey).for_each(observe);
    let mut advance = Advance {
        sequence: store.staging().sequence,
        steps: budgets.iter_mut().flat_map(Budget::steps).collect(),
        confirmed: confirmed(facts, &governors),
        ..cleanups(facts)
    };
    if !store.staging().is_migrated {
        let is_news = |it: &Step| {
            let survey =
                budgets.iter().map(|it| &it.survey).find(|survey| survey.policy.uid == it.policy);
            let changes = survey.map_or(&[][..], |it| &it.changes);
            it.change == 0
                && changes[0].change.progress != it.progress
                && (!it.progress.is_done || survey.is_some_and(|it| it.in_flight.is_empty()))
        };
        let steps = std::mem::take(&mut advance.steps).into_iter().filter(is_news);
        advance.progress = steps.map(|it| (it.policy, it.progress)).collect();
    }
    if !advance.steps.iter().any(Step::is_final) {
        let canaries;
        (advance.release, canaries) = releases(&facts, budgets);
        let nodes = advance.release.iter().filter_map(|it| store.object(*it));
        let mut nodes: Vec<_> = nodes.filter(|_| store.staging().is_migrated).collect();
        nodes.sort_by_key(|it| it.uid);
        for node in nodes {
            // One that is in a crash loop may be in the middle of its next attempt.
            let is_failing = facts
                .status(node)
                .is_some_and(|it| it.phase == PhaseName::InFlight || trial::is_failing(&it));
            advance.failing.extend(is_failing.then_some(node.uid));
            let is_unusable = facts.scheduler_obstacle(node).is_some()
                || batch::is_parked(&facts.store.effective(node).cfg);
            advance.unusable.extend(is_unusable.then_some(node.uid));
            let dsc = facts.seen.get(&node.uid).filter(|_| canaries.contains(&node.uid));
            let own = dsc.and_then(|it| Status::of_lane(it, Lane::Itself));
            let own = own.filter(|it| it.phase == PhaseName::Converged);
            advance.converged.extend(own.map(|it| (node.uid, it.since)));
        }
    }
    (advance != Advance { sequence: advance.sequence, ..Advance::default() }).then_some(advance)
}

/// Whether a disruptive step of a node keeps failing, and has stopped the rollout of such steps. No
/// canary of a held change could then take its own step, so the node would wait forever.
fn stops_steps(facts: &Facts<'_>, node: &Object) -> bool {
    let rules = facts.store.rules();
    let of_leader = || Status::of_lane(facts.seen.get(&node.uid)?, Lane::Quorum);
    let has_stopped = |policy: &Policy| {
        let position = Position::of(policy, facts.now);
        position.is_stopped() && rules.ledger().has_begun(policy.uid, position.base, node.uid)
    };
    rules.policies().any(has_stopped) && of_leader().is_some_and(|it| trial::is_failing(&it))
}

/// The nodes to release, and those of them that are to prove a change.
fn releases(facts: &Facts<'_>, mut budgets: Vec<Budget<'_>>) -> (Vec<Uid>, BTreeSet<Uid>) {
    let (mut held, mut released, mut canaries) = (Vec::new(), Vec::new(), BTreeSet::new());
    for node in facts.store.staging().held.keys().filter_map(|it| facts.store.object(*it)) {
        let covers =
            |it: &Survey<'_>| it.waiting.contains(&node.uid) || it.skipped.contains(&node.uid);
        let policies: Vec<usize> =
            (0..budgets.len()).filter(|it| covers(&budgets[*it].survey)).collect();
        let changes = || policies.iter().flat_map(|it| budgets[*it].survey.changes_of(node.uid));
        if changes().next().is_none() {
            released.push(node.uid);
        } else if let Some(is_connected) = facts.reach(node)
            && changes().all(|it| it.change.reverted.is_empty() && !it.skips(node.uid))
        {
            let is_exposed = policies.iter().any(|it| budgets[*it].has_exposed(node.uid))
                || stops_steps(facts, node);
            let status = is_exposed.then(|| facts.status(node)).flatten();
            let confirmation =
                facts.seen.get(&node.uid).and_then(|it| Confirmation::of(&node.cfg, it));
            // One that has returned by itself works, and a failing one still has something to lose.
            let is_urgent = status.as_ref().is_some_and(trial::is_failing)
                && confirmation != Some(Confirmation::Returned)
                && changes().all(|it| it.change.removes == 0);
            let is_troubled = status.is_some_and(|it| it.phase != PhaseName::Converged)
                || is_exposed && changes().any(|it| it.change.failed_before.contains(&node.uid));
            let is_usable = is_exposed
                || !facts.seen.get(&node.uid).is_some_and(|it| batch::is_unusable(it))
                    && !facts.status(node).as_ref().is_some_and(trial::is_failing);
            let runs_all = is_exposed || changes().all(|it| !it.poor_canaries.contains(&node.uid));
            // A machine that is off, broken or out of service proves little; one with more
            // changes, more.
            let worth =
                (is_connected, is_usable, runs_all, is_troubled, is_exposed, changes().count());
            let is_idle = !facts.seen.get(&node.uid).is_some_and(|it| batch::has_jobs(it));
            let rank = (is_urgent, worth, is_idle, changes().map(|it| it.lot(node)).max());
            held.push((Reverse(rank), node, policies));
        }
    }
    held.sort_by_key(|(rank, node, _)| (*rank, &node.key.name));
    for (Reverse((is_urgent, ..)), node, policies) in held {
        if is_urgent || policies.iter().all(|it| budgets[*it].admits(node)) {
            released.push(node.uid);
            for index in policies {
                if budgets[index].survey.changes_of(node.uid).any(|it| it.needs_canary(node.uid)) {
                    canaries.insert(node.uid);
                }
                budgets[index].spend(node);
            }
        }
    }
    (released, canaries)
}
