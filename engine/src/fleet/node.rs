//! The core of a node: its fleet, and all that its sessions do to it. Actors and simulated worlds
//! drive the same code; they bring connections, queues and the time.
//!
//! A [`Node`] takes what modules see and what the quorum commits. [`uplink`] has it take what comes
//! from a parent, and a [`downlink::Downlink`] what comes from a child. After each step the driver
//! takes the [`Changes`] and wakes whom they concern, such as the [`reconciler`].

pub mod downlink;
mod orphaned;
pub mod reconciler;
#[cfg(test)]
mod tests;
pub mod uplink;

use std::{collections::BTreeSet, sync::Arc};

use self::{orphaned::Marks, uplink::Standing};
use super::{
    Fleet, Touched,
    journal::Remembered,
    sync::{
        frame::Hello,
        lost::{Cause, Orphans},
        reach::Reach,
    },
    update::CfgUpdate,
};
use crate::{
    model::{
        deferral,
        dsc::{Sighting, Stamp},
        event::{Event, EventKind, Happening},
        id::{Name, Revision, SessionEpoch, Uid},
        link::{Link, is_session_path, latest_ms},
        object::Object,
        path::{Path, Pattern},
        status::Status,
        time::Millis,
        value::Value,
    },
    plan::catalog::Catalog,
};

/// What is seen at paths; `None`: nothing any more.
pub type Values = Vec<(Path, Option<Value>)>;

/// The clocks of a node. Its modules take their stamps from the same hybrid clock.
pub trait Clock {
    /// The steady clock, which never goes back.
    fn now(&self) -> Millis;
    /// The later of that and the machine's clock.
    fn latest(&self) -> Millis;
    /// The next stamp; later than all before.
    fn stamp(&mut self) -> Stamp;
    /// Moves the hybrid clock beyond a stamp that was seen elsewhere.
    fn advance_to(&mut self, ms: u64);
    /// The highest time that the hybrid clock has given or was shown.
    fn hybrid_ms(&self) -> u64;
    /// If the machine's clock was set back, takes the hybrid clock back too, to no earlier than
    /// `floor_ms`. Returns whether it did.
    fn rewind(&mut self, _floor_ms: u64) -> bool {
        false
    }
}

/// What has changed at a node. The lists may name something twice.
#[derive(Debug, Default)]
pub struct Changes {
    /// Observations that are to be told to parents.
    pub outgoing: Vec<(Uid, Path)>,
    /// Objects that are to be decided about, and offered to children.
    pub objects: Vec<Uid>,
    /// Objects that are only to be offered: the node's own words give it nothing to decide.
    pub published: Vec<Uid>,
    /// What has happened to links.
    pub happened: Vec<Happening>,
    /// Events of nodes below.
    pub events: Vec<Event>,
}

/// A node.
#[derive(Debug)]
pub struct Node {
    /// What it knows.
    pub fleet: Fleet,
    changes: Changes,
    orphans: Orphans,
    marks: Marks,
    /// Of a relay.
    standing: Option<Standing>,
    /// How often it has attached, as a relay.
    sessions: u64,
    /// How often it has dropped reports of the nodes below it, because its clock was set back.
    resets: u64,
}

impl Node {
    /// A node that knows nothing.
    pub fn new(me: Name, catalog: Arc<Catalog>) -> Self {
        let (changes, orphans, marks) = <_>::default();
        Self {
            fleet: Fleet::new(me, catalog),
            changes,
            orphans,
            marks,
            standing: None,
            sessions: 0,
            resets: 0,
        }
    }

    /// What has changed since this was asked last.
    pub fn changes(&mut self) -> Changes {
        std::mem::take(&mut self.changes)
    }

    /// A module saw values in a look that began at `stamp`.
    pub fn observe(&mut self, uid: Uid, stamp: &Stamp, values: Values, now: Millis) {
        let touched = self.fleet.observe(uid, stamp, values, now);
        self.seen(touched);
    }

    /// A decider of this node says something about an object.
    pub fn publish(&mut self, uid: Uid, stamp: &Stamp, values: Values, now: Millis) {
        let touched = self.fleet.publish(uid, stamp, values, now);
        self.said(touched);
    }

    /// Takes what the node held of objects when its last life ended.
    pub fn recall(&mut self, remembered: Remembered, clock: &mut dyn Clock) {
        clock.advance_to(latest_ms(remembered.values().flatten()));
        for (uid, sightings) in remembered {
            let touched = self.fleet.recall(uid, sightings);
            self.changes.objects.extend(concerned(&self.fleet, &touched));
        }
    }

    /// Takes all that came of Cfg at once. Nothing is looked at in between.
    pub fn update(&mut self, update: CfgUpdate, clock: &mut dyn Clock) {
        clock.advance_to(update.floor_ms());
        let updated = self.fleet.update(update, &clock.stamp(), clock.now());
        self.seen(updated.touched);
        self.changes.objects.extend(updated.objects);
    }

    /// Takes the node's own object with its expressions evaluated.
    pub fn set_evaluated(&mut self, object: Arc<Object>) {
        self.changes.objects.push(object.uid);
        self.fleet.set_evaluated(object);
    }

    /// Root on this node pauses or resumes it.
    pub fn set_paused(&mut self, is_paused: bool) {
        self.changes.objects.extend(self.fleet.set_paused(is_paused));
    }

    /// What can be declared and done has changed.
    pub fn set_catalog(&mut self, catalog: Arc<Catalog>, clock: &mut dyn Clock) {
        self.fleet.set_catalog(catalog);
        let charges: Vec<Uid> = self.fleet.charges_of(self.fleet.me()).map(|it| it.uid).collect();
        let touched = self.fleet.see_nothing(charges, &clock.stamp(), clock.now());
        self.seen(touched);
        self.look_again();
    }

    /// These are the paths at which modules of this node look, as long as it lives.
    pub fn set_looks(&mut self, looks: Vec<Pattern>, clock: &mut dyn Clock) {
        self.fleet.set_looks(looks);
        let said = self.fleet.outgoing(None);
        let outlived = self.fleet.outlived(&said);
        self.take_back(outlived, clock);
    }

    /// Word of the quorum came: of the moment `at`, good once Cfg up to `revision` is held.
    pub fn note_contact(&mut self, at: Millis, revision: Revision, now: Millis) {
        let regained = self.fleet.note_contact(at, revision, now);
        self.changes.objects.extend(regained);
    }

    /// Marks nodes as lost whose parent is gone and that have not reattached in time. Call it every
    /// [`LOOK_MS`](super::sync::lost::LOOK_MS).
    pub fn lose_the_overdue<T>(&mut self, reach: &Reach<T>, members: &BTreeSet<Name>, now: Millis) {
        let me = self.fleet.me().clone();
        let is_here = |node: &Name| reach.has(node) || *node == me;
        for overdue in self.orphans.look(&self.fleet, is_here, now) {
            let left_by = |parent| self.fleet.left_by(parent, is_here, members, overdue.pace);
            let mut lost = left_by(&overdue.parent);
            if overdue.cause == Cause::Member {
                // Its own link may have been reported by a member that left before it.
                let orphans = members.iter().filter(|it| !is_here(it)).flat_map(left_by);
                lost.extend(orphans.filter(|it| it.1 == overdue.parent));
                self.set_lost(&overdue.parent, true);
            }
            for (uid, node, epoch) in lost {
                let text = format!("{node} lost: {}", overdue.cause.text());
                self.set_link((uid, epoch), Link::Down, text, now);
            }
        }
        // The last member has no sessions left.
        self.keep_up(reach.members().iter().chain(members.iter().eq([&me]).then_some(&me)), now);
        self.tend_marks(now);
    }

    /// Reports these members as UP again where the end of another session has made them DOWN.
    fn keep_up<'a>(&mut self, members: impl IntoIterator<Item = &'a Name>, now: Millis) {
        for member in members {
            let touched = self.fleet.keep_up(member, now);
            self.seen(touched);
        }
    }

    /// A node whose agent has restarted is not converged until the new process reports it.
    fn withdraw_status(&mut self, uid: Uid, hello: &Hello, clock: &mut dyn Clock) {
        let Some(first_at) = hello.first_at.filter(|_| hello.role.is_below()) else { return };
        let dsc = self.fleet.seen(uid);
        if let Some(withdrawal) = dsc.and_then(|it| Status::withdrawal(it, first_at, clock.now())) {
            self.merge(&hello.node, vec![(uid, vec![withdrawal])], clock);
        }
    }

    /// On a member: records whether a node that it has admitted is too old to be sent Cfg.
    fn set_outdated(&mut self, uid: Uid, epoch: SessionEpoch, is_outdated: bool, now: Millis) {
        if self.standing.is_none() {
            let touched = self.fleet.set_outdated(uid, epoch, is_outdated, now);
            self.seen(touched);
        }
    }

    /// An object whose host's reports cannot be accepted yet must not show its earlier status.
    fn defer_status(&mut self, uid: Uid, writers: &[Name], clock: &mut dyn Clock) {
        let host = self.fleet.object(uid).and_then(|it| it.host());
        let is_marked = self.fleet.seen(uid).is_some_and(deferral::is_deferred);
        if let Some(writer) = host.filter(|it| writers.contains(it) && !is_marked) {
            let mark = deferral::mark(Stamp { writer, ..clock.stamp() }, clock.now());
            let touched = self.fleet.merge(uid, vec![mark], clock.now());
            self.seen(touched);
        }
    }

    /// Repeats that this node is converged, with a new stamp. Another process with its name may
    /// have attached in between, which withdraws the report.
    fn renew_status(&mut self, clock: &mut dyn Clock) {
        let Some(uid) = self.fleet.node(self.fleet.me()).map(|own| own.uid) else { return };
        if let Some((path, mut report)) = self.fleet.seen(uid).and_then(Status::converged_report) {
            report.stamp = clock.stamp();
            let touched = self.fleet.merge(uid, vec![(path, report)], clock.now());
            self.said(touched);
        }
    }

    /// A child tells what it and others saw.
    fn merge(&mut self, teller: &Name, told: Vec<(Uid, Vec<Sighting>)>, clock: &mut dyn Clock) {
        clock.advance_to(latest_ms(told.iter().flat_map(|(_, sightings)| sightings)));
        let (outlived, now) = (self.fleet.outlived(&told), clock.now());
        self.update_marks(&told, now);
        let mut touched = Touched::default();
        for (uid, sightings) in told {
            touched.paths.extend(self.fleet.merge(uid, sightings, now).paths);
        }
        self.changes.outgoing.extend(self.fleet.outgoing_of(&touched, teller));
        self.changes.objects.extend(concerned(&self.fleet, &touched));
        self.take_back(outlived, clock);
    }

    /// Withdraws what it said in an earlier life and cannot say any more.
    fn take_back(&mut self, outlived: Vec<(Uid, Path)>, clock: &mut dyn Clock) {
        if !outlived.is_empty() {
            let touched = self.fleet.take_back(outlived, &clock.stamp(), clock.now());
            self.seen(touched);
        }
    }

    fn set_link(&mut self, of: (Uid, SessionEpoch), link: Link, text: String, now: Millis) {
        let touched = self.fleet.set_link(of.0, of.1, link, now);
        self.seen(touched);
        self.record(EventKind::Link, Some(of.0), text);
    }

    fn set_attached(&mut self, node: &Name, is_attached: bool) {
        let told_again = self.fleet.set_attached(node, is_attached);
        self.said(told_again);
        if let Some(uid) = self.fleet.node(node).filter(|_| is_attached).map(|it| it.uid) {
            self.unmark(uid);
        }
    }

    fn set_lost(&mut self, member: &Name, is_lost: bool) {
        let told = self.fleet.set_lost(member, is_lost);
        self.said(told);
    }

    fn look_again(&mut self) {
        self.changes.objects.extend(self.fleet.objects().map(|object| object.uid));
    }

    fn record(&mut self, kind: EventKind, uid: Option<Uid>, text: String) {
        self.changes.happened.push(Happening { kind, uid, revision: None, attempt: None, text });
    }

    fn seen(&mut self, touched: Touched) {
        self.changes.objects.extend(concerned(&self.fleet, &touched));
        self.changes.outgoing.extend(touched.paths);
    }

    fn said(&mut self, touched: Touched) {
        self.changes.published.extend(concerned(&self.fleet, &touched));
        self.changes.outgoing.extend(touched.paths);
    }
}

/// The objects for which observations count.
fn concerned(fleet: &Fleet, touched: &Touched) -> Vec<Uid> {
    let mut uids: Vec<Uid> = touched.paths.iter().map(|(uid, _)| *uid).collect();
    uids.dedup();
    if !uids.is_empty() {
        uids.extend(fleet.moved_by_modules(touched));
        let links = touched.paths.iter().filter(|(_, path)| is_session_path(path));
        uids.extend(links.flat_map(|(node, _)| fleet.guests_of(*node)));
    }
    uids
}
