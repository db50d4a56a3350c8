//! Judges a node that has a change.
//!
//! | the node is | it has failed |
//! |---|---|
//! | failing a step, stuck or quarantined | at once |
//! | ... as it was before the change | after [`LOST_MS`] |
//! | disconnected, and not being powered or rebooted | after [`LOST_MS`] |
//! | converged, but its batch scheduler can no longer use it | after [`LOST_MS`] |
//! | not converged, and not waiting for jobs or a policy | after the policy's `deadline` |
//! | converged, and fails the policy's `check` | at once |
//! | converged, but a resource differs at the end of a bake | if that lasts |
//! | converged again after it was not, during a bake | the second time |
//!
//! A failure stands until the node has been connected and converged for a whole bake.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use super::Checked;
use crate::{
    model::{
        batch, confirmation,
        dsc::Dsc,
        expression,
        id::{Name, Revision, Uid},
        link::{LINK_PATH, is_outdated, up_link},
        manifest::NODE_KIND,
        mutation::Lane,
        object::Object,
        reason::ReasonCode,
        resource,
        staging::{Steady, Verdict},
        status::{PhaseName, Status},
        time::{Millis, whole_ms},
    },
    store::{
        Store,
        staging::{Governor, Trial},
    },
};

/// How long a node may be disconnected before it has failed, in milliseconds. An agent restarts, or
/// finds another member, in less.
const LOST_MS: u64 = 30_000;
/// How often a bake may begin again because its node has left the converged state.
const INTERRUPTIONS_MAX: u8 = 1;

/// What a decision reads.
#[derive(Clone, Copy)]
pub struct Facts<'a> {
    /// Cfg.
    pub store: &'a Store,
    /// Dsc.
    pub seen: &'a BTreeMap<Uid, Arc<Dsc>>,
    /// The latest results of checks, by policy and node. Only the leader has any.
    pub checks: &'a BTreeMap<(Uid, Uid), Checked>,
    /// The time of day.
    pub now: Millis,
    /// Since when the leader has been watching without a break. No earlier time counts.
    pub watched_since: Millis,
}

impl<'a> Facts<'a> {
    /// What a member knows without the leader's checks.
    pub fn of(store: &'a Store, seen: &'a BTreeMap<Uid, Arc<Dsc>>, now: Millis) -> Self {
        Self { store, seen, checks: const { &BTreeMap::new() }, now, watched_since: Millis::ZERO }
    }
}

/// How a node is right now.
pub(super) enum Health {
    Converged(Steady),
    /// The error, and the step that has it.
    Failing(String, Option<String>),
    /// It is disconnected, its batch scheduler cannot use it, or it still fails as it did before
    /// the change. The text and the failing step are for when that lasts.
    Lost(String, Option<String>),
    /// It is at work.
    Pending(Option<String>),
    /// It waits for something that is not its fault.
    Excused,
    /// It is frozen or being deleted, or its failure is final.
    Unknown,
}

/// A node that an unproven change may have cut off, and whether it has had its time to return.
pub(super) type CutOff<'a> = (&'a Arc<Object>, bool);

impl<'a> Facts<'a> {
    /// The nodes of a policy that have been cut off since its last resume.
    pub(super) fn cut_off(&self, policy: &Governor) -> Vec<CutOff<'a>> {
        let rollout = self.store.staging().rollouts.get(&policy.uid);
        let resumed_at = rollout.and_then(|it| it.resumed_at);
        let nodes = self.store.of_kind(NODE_KIND).take_while(|_| policy.confirm_within().is_some());
        let lost = nodes.filter_map(|it| Some((it, self.is_overdue(it, resumed_at)?)));
        lost.filter(|it| policy.covers(it.0)).collect()
    }

    fn is_connected(&self, node: &Object) -> bool {
        // The only member of a quorum has no link.
        self.seen.get(&node.uid).is_some_and(|dsc| {
            up_link(dsc).is_some()
                || dsc.get(LINK_PATH).is_none() && Status::of_lane(dsc, Lane::Itself).is_some()
        })
    }

    /// Whether a node has last reported that it is paused on its own machine.
    pub(super) fn is_paused(&self, node: &Object) -> bool {
        self.seen.get(&node.uid).is_some_and(|it| Status::is_paused_in(it))
    }

    /// Whether a node is frozen or paused.
    pub(super) fn is_frozen(&self, node: &Object) -> bool {
        node.frozen.is_some() || self.is_paused(node)
    }

    /// Whether a held node can get a change: `Some(true)` if it is connected, `Some(false)` if its
    /// power is managed.
    pub(super) fn reach(&self, node: &Arc<Object>) -> Option<bool> {
        // An outdated agent gets no change through its connection.
        let is_outdated = self.seen.get(&node.uid).is_some_and(|it| is_outdated(it));
        let is_connected = self.is_connected(node) && !is_outdated;
        let is_reachable =
            is_connected || self.store.effective(node).cfg.get("/physState").is_some();
        (is_reachable && !self.is_frozen(node) && !node.deleting).then_some(is_connected)
    }

    /// For a node that is disconnected with an unproven change which it has got after a revision:
    /// whether it has had its time to return.
    fn is_overdue(&self, node: &Object, after: Option<Revision>) -> Option<bool> {
        let mark = confirmation::Mark::of(&node.cfg).filter(|it| Some(it.release) > after)?;
        let link = self.seen.get(&node.uid).and_then(|it| it.get(LINK_PATH));
        let since = link.map_or(Millis::ZERO, |it| Millis::new(it.stamp.ms));
        (!self.is_frozen(node) && !self.is_connected(node))
            .then(|| self.watched_ms(since) >= mark.within_ms + LOST_MS)
    }

    pub(super) fn status(&self, node: &Arc<Object>) -> Option<Status> {
        let dsc = self.seen.get(&node.uid)?;
        // Only a machine that is off is judged by its Cfg.
        if up_link(dsc).is_some() {
            Some(confirmation::qualify(Status::of(dsc)?, &node.cfg, dsc))
        } else {
            Status::of_enforced(&self.store.enforced(node), dsc)
        }
    }

    /// Why the batch scheduler cannot use a node that is to be in service.
    pub(super) fn scheduler_obstacle(&self, node: &Arc<Object>) -> Option<String> {
        let dsc = self.seen.get(&node.uid).filter(|it| batch::is_unusable(it))?;
        batch::obstacle(&self.store.enforced(node).cfg, dsc)
    }

    /// Whether a node is drained or powered off because its Cfg says so.
    pub(super) fn is_parked(&self, uid: Uid) -> bool {
        let is_out = |it: &Arc<Dsc>| batch::is_unusable(it) || up_link(it).is_none();
        let node = self.store.object(uid).filter(|_| self.seen.get(&uid).is_some_and(is_out));
        node.is_some_and(|it| batch::is_parked(&self.store.enforced(it).cfg))
    }

    /// Whether a node is off, and is to stay so.
    pub(super) fn is_asleep(&self, uid: Uid) -> bool {
        let node = self.store.object(uid).filter(|it| !self.is_connected(it));
        node.is_some_and(|it| self.store.effective(it).cfg.text("/physState") == Some("POWER_OFF"))
    }

    pub(super) fn health(&self, uid: Uid, trial: &Trial) -> Health {
        let node = self.store.object(uid).filter(|it| !self.is_frozen(it) && !it.deleting);
        let Some(node) = node.filter(|_| !trial.is_final) else { return Health::Unknown };
        let (dsc, status) = (self.seen.get(&uid), self.status(node));
        let is_restarting = || {
            dsc.is_some_and(|it| Status::starting(it).is_some())
                || self.store.intents().values().any(|it| it.uid == uid)
        };
        match status.filter(|it| it.revision >= trial.revision) {
            // It may have died with its parent.
            Some(it) if it.phase == PhaseName::Converged && dsc.is_some_and(|it| is_silent(it)) => {
                Health::Excused
            }
            Some(it) if it.phase == PhaseName::Converged => {
                if let Some(why) = self.scheduler_obstacle(node).filter(|_| !trial.was_unusable) {
                    return Health::Lost(why, None);
                }
                let own = dsc.and_then(|it| Status::of_lane(it, Lane::Itself));
                let reason = own.as_ref().and_then(|it| it.reason.as_deref());
                Health::Converged(Steady {
                    is_rendered: reason == Some(resource::RENDERED),
                    since: self.now,
                    converged_at: own.map_or(it.since, |it| it.since),
                    session: dsc.and_then(|it| up_link(it)).map_or(0, |it| it.stamp.ms),
                    revision: it.revision,
                    compared_at: Millis::ZERO,
                    asked_at: Millis::ZERO,
                })
            }
            Some(it) if is_failing(&it) && is_recovering(trial) => {
                let why = it.last_error.or(it.reason).unwrap_or_default();
                Health::Lost(format!("{why}; the node was failing before this change too"), it.step)
            }
            Some(it) if is_failing(&it) => {
                Health::Failing(it.last_error.or(it.reason).unwrap_or_default(), it.step)
            }
            _ if !self.is_connected(node) && !is_restarting() => {
                Health::Lost("it disconnected after the change".to_owned(), None)
            }
            Some(it)
                if matches!(it.reason_code, Some(ReasonCode::Held | ReasonCode::Scheduled))
                    || dsc.is_some_and(|it| batch::has_jobs(it))
                        && it.phase == PhaseName::Waiting =>
            {
                Health::Excused
            }
            status => Health::Pending(status.and_then(|it| it.step.or(it.reason))),
        }
    }

    /// Whether a node has converged on a change that has altered nothing on its machine.
    pub(super) fn is_unchanged(&self, uid: Uid, trial: &Trial) -> bool {
        let has_stayed =
            |at| matches!(self.health(uid, trial), Health::Converged(it) if it.converged_at == at);
        trial.verdict.is_unchanged || trial.converged_at.is_some_and(has_stayed)
    }

    /// The resources whose changes restart or reload one on a node, and its prototype, all as
    /// `TYPE/NAME`.
    pub(super) fn sources(&self, node: Uid, reference: &str) -> Vec<String> {
        let Some(node) = self.store.object(node) else { return Vec::new() };
        let cfg = &self.store.enforced(node).cfg;
        let prototype = expression::prototype_of(cfg, reference);
        let is_meant = |prefix: &str| prefix.trim_matches('/') == prototype.unwrap_or(reference);
        let all = resource::followers(cfg, is_meant);
        all.keys().map(|it| it.trim_matches('/')).chain(prototype).map(str::to_owned).collect()
    }

    /// The error of a step, naming its resource, and that resource as `TYPE/NAME`. A file and a
    /// unit often have the same name.
    pub(super) fn explain(&self, why: &str, step: Option<&str>) -> (String, Option<String>) {
        let key = step.and_then(|it| it.split_once('(')?.1.strip_suffix(')'));
        let unnamed = step.filter(|_| key.is_some_and(|it| !why.contains(it)));
        let kind = self.store.catalog().kind(&Name::constant(NODE_KIND));
        let top =
            step.and_then(|it| kind?.mutation_of(it)?.changes.first()?.path.segments().next());
        let reference = top.zip(key).map(|(top, key)| format!("{top}/{key}"));
        (unnamed.map_or_else(|| why.to_owned(), |it| format!("{why} ({it})")), reference)
    }

    /// How long ago something began, as far as the leader has watched it.
    pub(super) fn watched_ms(&self, since: Millis) -> u64 {
        self.now.since_ms(since.max(self.watched_since))
    }

    /// The next verdict of a node. `bake` is how long it must be healthy to prove the change or to
    /// recover, and `is_baking` says whether the former is due.
    pub(super) fn judge(
        &self,
        old: &Verdict,
        health: &Health,
        (bake, is_baking): (Duration, bool),
        deadline: Option<Duration>,
    ) -> Verdict {
        let Verdict { interruptions, failure, culprit, .. } = old.clone();
        let mut next = Verdict { interruptions, failure, culprit, ..Verdict::default() };
        let is_broken = match health {
            Health::Converged(now) => {
                let same = old
                    .steady
                    .filter(|it| (it.converged_at, it.session) == (now.converged_at, now.session));
                let steady = same.map_or(Steady { compared_at: Millis::ZERO, ..*now }, |it| {
                    Steady { compared_at: it.compared_at.max(now.compared_at), ..it }
                });
                next.steady = Some(self.with_question(steady, bake));
                if self.has_baked(&steady, bake) {
                    (next.failure, next.culprit, next.interruptions) = (None, None, 0);
                }
                // Another write, session or input of a template is no fault of the change.
                same.is_none()
                    && !now.is_rendered
                    && old
                        .steady
                        .is_some_and(|it| (it.session, it.revision) == (now.session, now.revision))
            }
            Health::Failing(why, step) => {
                let (failure, culprit) = self.explain(why, step.as_deref());
                (next.failure, next.culprit) = (Some(failure), next.culprit.or(culprit));
                false
            }
            Health::Lost(why, step) => {
                let since = *next.lost_since.insert(old.lost_since.unwrap_or(self.now));
                if self.watched_ms(since) >= LOST_MS {
                    let (failure, culprit) = self.explain(why, step.as_deref());
                    (next.failure, next.culprit) = (Some(failure), next.culprit.or(culprit));
                }
                false
            }
            Health::Pending(step) => {
                next.pending_since = deadline.map(|_| old.pending_since.unwrap_or(self.now));
                if next
                    .pending_since
                    .zip(deadline)
                    .is_some_and(|it| self.watched_ms(it.0) >= whole_ms(it.1))
                {
                    let step = step.as_ref().map_or_default(|it| format!(": {it}"));
                    next.failure
                        .get_or_insert(format!("it has not converged by the deadline{step}"));
                }
                // The next convergence shows whether it was interrupted.
                next.steady = old.steady;
                false
            }
            Health::Excused => false,
            Health::Unknown => return Verdict { steady: None, ..old.clone() },
        };
        if is_broken && is_baking && !bake.is_zero() {
            next.interruptions = old.interruptions.saturating_add(1).min(INTERRUPTIONS_MAX + 1);
            if next.interruptions > INTERRUPTIONS_MAX {
                let why = "it did not stay converged during the bake; see `kraken events`";
                next.failure.get_or_insert_with(|| why.to_owned());
            }
        }
        if bake.is_zero() || !is_baking && next.failure.is_none() {
            next.steady = None;
        }
        next
    }
}

/// Whether a node has lost its parent, and is neither back nor known to be disconnected.
fn is_silent(dsc: &Dsc) -> bool {
    dsc.is_orphaned() && up_link(dsc).is_some()
}

/// Whether a node was failing before the change, and has neither converged nor failed on it yet.
fn is_recovering(Trial { was_failing, verdict, .. }: &Trial) -> bool {
    *was_failing && !verdict.has_recovered && verdict.failure.is_none()
}

pub(super) fn is_failing(status: &Status) -> bool {
    status.attempts > 0 || matches!(status.phase, PhaseName::Stuck | PhaseName::Quarantined)
}
