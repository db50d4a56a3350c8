//! Marks the nodes whose parent is gone, so that their last status is not shown as current.
//!
//! Such a node keeps its link while it [looks for another parent](crate::fleet::sync::lost), but it
//! may have died with the old one. The mark is local to a member. A leader's rollouts do not count
//! a marked node as healthy.
//!
//! | a node is | when |
//! |---|---|
//! | marked | the session of its member begins or ends here, or that of its relay ends anywhere |
//! | marked | it attaches to another member that does not know its status, as after a restart |
//! | marked | it begins a session, and its last status is `Converged` |
//! | unmarked | it attaches here, or a parent passes on a status that is new enough |
//! | unmarked | it has had its time, and its link shows whether it is lost |
//!
//! A relay's new session may reach the other members after the statuses of its children. So the
//! member to which they are attached repeats those a moment later.
//!
//! Before level 4, an agent does not say that it has restarted, and a relay does not pass that on.
//! So a status from before a session counts only after [`FIRST_REPORT_MS`].

use std::collections::{BTreeMap, BTreeSet};

use super::Node;
use crate::{
    fleet::sync::{
        lost::{LOOK_MS, RE_ATTACH_MS},
        pace::Pace,
    },
    model::{
        dsc::{Observed, Sighting},
        id::{Name, Uid},
        link::{LINK_PATH, says_up},
        mutation::Lane,
        status::Status,
        time::Millis,
    },
};

/// How long a restarted agent may take from attaching to its first status.
pub(super) const FIRST_REPORT_MS: u64 = 5_000;

#[derive(Debug)]
struct Mark {
    until: Millis,
    /// Only a status whose stamp has a later time or counter removes it.
    stale_until: Option<(u64, u32)>,
}

#[derive(Debug, Default)]
pub(super) struct Marks {
    nodes: BTreeMap<Uid, Mark>,
    /// The nodes that have reported a link.
    parents: BTreeSet<Name>,
    /// When the statuses below each relay are repeated.
    repeats: BTreeMap<Name, Millis>,
}

/// How long a mark lasts. A node has its time once while its parent is away, and again after that.
fn lasts_ms(pace: Pace) -> u64 {
    2 * (pace.dead_after_ms() + RE_ATTACH_MS + LOOK_MS)
}

impl Node {
    /// Marks the nodes that were attached to a parent, directly or through relays.
    pub(super) fn mark_children(&mut self, parent: &Name, now: Millis) {
        if self.standing.is_some() {
            return;
        }
        let fleet = &self.fleet;
        let is_here = |node: &Name| fleet.is_authoritative_for_node(node) || fleet.has_met(node);
        for (uid, ..) in fleet.left_by(parent, is_here, &BTreeSet::new(), Pace::BULK) {
            self.mark(uid, now);
        }
    }

    fn mark(&mut self, uid: Uid, now: Millis) {
        let pace = self.fleet.object(uid).map_or_default(|it| Pace::of(&it.labels));
        self.set_mark(uid, Mark { until: now.after_ms(lasts_ms(pace)), stale_until: None });
    }

    /// Marks a node that has begun a session, as its `Converged` may be from an earlier process.
    /// That holds even for one that is later than the session: the node's clock may have gone back.
    pub(super) fn doubt_status(&mut self, uid: Uid, session_ms: u64, now: Millis) {
        let report = self.fleet.seen(uid).and_then(Status::converged_report);
        if let Some((_, Observed { stamp, .. })) = report.filter(|_| self.standing.is_none()) {
            let before_session = (session_ms.saturating_sub(1), u32::MAX);
            let stale_until = Some(before_session.max((stamp.ms, stamp.counter)));
            self.set_mark(uid, Mark { until: now.after_ms(FIRST_REPORT_MS), stale_until });
        }
    }

    fn set_mark(&mut self, uid: Uid, mark: Mark) {
        if self.marks.nodes.insert(uid, mark).is_none() {
            self.fleet.set_orphaned(uid, true);
            self.changes.published.push(uid);
        }
    }

    pub(super) fn unmark(&mut self, uid: Uid) {
        if self.marks.nodes.remove(&uid).is_some() {
            self.fleet.set_orphaned(uid, false);
            self.changes.published.push(uid);
        }
    }

    /// The link of a relay has changed, so other members mark its children.
    pub(super) fn repeat_statuses_soon(&mut self, relay: &Name, now: Millis) {
        if self.standing.is_none() {
            self.marks.repeats.insert(relay.clone(), now.after_ms(LOOK_MS / 2));
        }
    }

    /// Repeats the statuses that are due, and removes the marks that have expired.
    pub(super) fn tend_marks(&mut self, now: Millis) {
        let (fleet, phase) = (&self.fleet, Lane::Itself.phase_path());
        for (relay, _) in self.marks.repeats.extract_if(.., |_, at| *at <= now) {
            let below = fleet.left_by(&relay, |_| false, &BTreeSet::new(), Pace::BULK);
            let attached = below.into_iter().filter(|it| fleet.is_authoritative_for_node(&it.1));
            self.changes.outgoing.extend(attached.map(|it| (it.0, phase.clone())));
        }
        let expired = self.marks.nodes.iter().filter(|it| it.1.until <= now).map(|it| *it.0);
        for uid in expired.collect::<Vec<_>>() {
            self.unmark(uid);
        }
    }

    /// Updates the marks from reports that are about to be merged.
    pub(super) fn update_marks(&mut self, reports: &[(Uid, Vec<Sighting>)], now: Millis) {
        for (uid, sightings) in reports {
            if let Some((_, link)) = sightings.iter().find(|it| it.0.as_str() == LINK_PATH) {
                self.follow_link(*uid, link, status_time(sightings).is_some(), now);
            }
        }
        for (uid, sightings) in reports {
            let Some(mark) = self.marks.nodes.get(uid) else { continue };
            if status_time(sightings) > mark.stale_until {
                self.unmark(*uid);
            }
        }
    }

    fn follow_link(&mut self, uid: Uid, link: &Observed, has_status: bool, now: Millis) {
        let fleet = &self.fleet;
        self.marks.parents.insert(link.stamp.writer.clone());
        let held = fleet.seen(uid).and_then(|it| it.get(LINK_PATH));
        let Some(held) = held.filter(|it| it.stamp < link.stamp) else { return };
        let Some(name) = fleet.object(uid).map(|it| it.key.name.clone()) else { return };
        if fleet.has_met(&name) || name == *fleet.me() {
            return;
        }
        let was_relay = says_up(held) && self.marks.parents.contains(&name);
        let is_new = says_up(link) && link.stamp.ms > held.stamp.ms;
        if is_new && !has_status && fleet.has_met(&link.stamp.writer) {
            self.mark(uid, now);
        }
        if is_new {
            self.doubt_status(uid, link.stamp.ms, now);
        }
        if was_relay {
            self.mark_children(&name, now);
        }
        if self.marks.parents.contains(&name) {
            self.repeat_statuses_soon(&name, now);
        }
    }
}

/// The time and the counter of the status among some reports.
fn status_time(sightings: &[Sighting]) -> Option<(u64, u32)> {
    let (_, status) = sightings.iter().find(|it| it.0 == *Lane::Itself.phase_path())?;
    Some((status.stamp.ms, status.stamp.counter))
}
