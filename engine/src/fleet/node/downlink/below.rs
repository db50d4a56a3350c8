//! What a downlink does for nodes below its child, a relay; and, where this node is a relay itself,
//! what it tells above of its child.

use super::{Action, Downlink, Parent};
use crate::{
    fleet::{
        node::Node,
        sync::{
            admission::{Decided, is_final, not_ready},
            frame::{Admission, Below, Left, Role},
            lost::Cause,
        },
    },
    model::{id::SessionEpoch, link::Link},
};

/// How long a parent that is not ready is left alone, in milliseconds.
const ASK_AGAIN_MS: u64 = 1_000;

/// What follows from asking above about a child again.
#[derive(Debug, PartialEq, Eq)]
pub enum Readmitted {
    /// Nothing more.
    Done,
    /// Ask again after so many milliseconds.
    Again(u64),
    /// Close the connection, for this reason.
    Refused(String),
}

impl Downlink {
    /// It was decided about a node below the child.
    pub fn admitted_below<T>(
        &mut self,
        below: Below,
        decided: Decided,
        parent: &mut Parent<'_, T>,
    ) -> Vec<Action> {
        let relay = self.attached.as_ref().filter(|_| self.session.expects(&below));
        let Some(relay) = relay else { return Vec::new() };
        let (node, epoch) = (&below.hello.node, below.hello.epoch);
        let decided = decided.and_then(|admitted| {
            let is_newest = parent.reach.arrive((node, epoch), &relay.node, self.connection);
            is_newest.then_some(admitted).ok_or_else(|| not_ready("it has a newer session here"))
        });
        let (uid, welcome) = match decided {
            Ok(admitted) => admitted,
            Err(refused) => {
                let effects = self.session.turn_away(&below, refused);
                return self.pass_on(effects);
            }
        };
        parent.node.set_attached(node, true);
        parent.node.withdraw_status(uid, &below.hello, parent.clock);
        let (now, is_relay_outdated) = (parent.clock.now(), self.session.is_outdated());
        parent.node.set_outdated(uid, epoch, is_relay_outdated || below.hello.is_outdated(), now);
        if is_relay_outdated {
            // The relay reports no link of a node whose Cfg it lacks, and an upgrade needs a route.
            let touched =
                parent.node.fleet.say_link(uid, epoch, (Link::Up, relay.node.clone()), now);
            parent.node.seen(touched);
        }
        if below.hello.role == Role::Relay {
            // Who has left it while a relay in between was cut off, nobody tells.
            parent.node.orphans.wait(node.clone(), Cause::Back, now);
        }
        self.offers.subscriptions.add(node.clone(), uid);
        let effects = self.session.admit(&below, uid, welcome);
        // Its Cfg goes with that of all that are let in meanwhile.
        let mut actions =
            vec![Action::Arrived(Box::new(below.hello.clone())), Action::Changed(uid)];
        actions.extend(self.pass_on(effects));
        self.remember(below, parent.node);
        actions
    }

    /// The session of the child, or of a node below it, is over: there is a newer one.
    pub fn expel<T>(
        &mut self,
        left: &Left,
        newest: SessionEpoch,
        parent: &mut Parent<'_, T>,
    ) -> Vec<Action> {
        match self.attached.as_ref().filter(|child| child.node == left.node) {
            Some(child) if child.epoch == left.epoch => {
                vec![Action::Close("a newer session of it was reported".to_owned())]
            }
            Some(_) => Vec::new(),
            None => {
                let effects = self.session.expel(left, newest);
                self.carry_out(effects, parent)
            }
        }
    }

    /// This relay may be in another session, or in none: whoever is below it has to be let in above
    /// again before it is spoken for. A relay below attaches anew, and asks about all that it has.
    pub fn follow_standing(&mut self, own: &mut Node) -> Vec<Action> {
        let Some(child) = self.attached.as_ref().filter(|_| !self.is_current(own)) else {
            return Vec::new();
        };
        self.asked_in = own.standing.and_then(|standing| standing.session);
        for node in self.told.keys() {
            own.set_attached(node, false);
        }
        let Some(session) = self.asked_in else { return Vec::new() };
        if child.role == Role::Relay {
            return vec![Action::Close("its parent has reattached".to_owned())];
        }
        if self.cfg_epoch < own.fleet.epoch() {
            // A child learns the epoch only when it attaches.
            return vec![Action::Close("the cluster was restored".to_owned())];
        }
        if self.resets != own.resets {
            // In its next session, the child reports everything again.
            return vec![Action::Close("the relay's clock was set back".to_owned())];
        }
        self.told.values().map(|below| Action::Readmit(Box::new(below.clone()), session)).collect()
    }

    /// Whether [`Action::Readmit`] of a session is still to be asked: a child that has left would
    /// be let in above, and nobody would say that it is gone.
    pub fn awaits_readmission(&self, session: u64, own: &Node) -> bool {
        self.attached.is_some() && self.asked_in == Some(session) && self.is_current(own)
    }

    /// The parent of this relay has answered [`Action::Readmit`] of a session, or has not in time.
    pub fn readmitted(
        &self,
        session: u64,
        answer: Option<Admission>,
        own: &mut Node,
    ) -> Readmitted {
        let is_wanted = self.awaits_readmission(session, own);
        let Some(child) = self.attached.as_ref().filter(|_| is_wanted) else {
            return Readmitted::Done;
        };
        match answer {
            Some(Admission::Welcome(_)) => {
                own.set_attached(&child.node, true);
                Readmitted::Done
            }
            Some(Admission::Refused(refused)) if is_final(&refused) => {
                Readmitted::Refused(format!("it was refused upstream: {}", refused.text))
            }
            Some(Admission::Refused(_)) | None => Readmitted::Again(ASK_AGAIN_MS),
        }
    }

    /// Whether the node stands to its parent as when it asked about the child.
    fn is_current(&self, own: &Node) -> bool {
        own.standing.is_none_or(|standing| standing.session == self.asked_in)
    }

    /// Whether somebody above knows of the child: a relay speaks for it only then.
    pub(super) fn is_known_above(&self, own: &Node) -> bool {
        own.standing.is_none() || self.asked_in.is_some() && self.is_current(own)
    }

    pub(super) fn remember(&mut self, below: Below, own: &Node) {
        if own.standing.is_some() {
            self.told.insert(below.hello.node.clone(), below);
        }
    }

    pub(super) fn has_left<T>(&mut self, left: Left, parent: &mut Parent<'_, T>) -> Vec<Action> {
        self.told.remove(&left.node);
        self.offers.subscriptions.remove(&left.node);
        let mut actions = vec![Action::Left(left.node.clone())];
        if parent.reach.leave(&left.node, self.connection) {
            let own = &mut *parent.node;
            let touched = own.fleet.detach(&left, parent.clock.now());
            own.seen(touched);
            // What was in its charge goes.
            actions.extend(own.fleet.node(&left.node).map(|node| Action::Changed(node.uid)));
            actions.extend(own.tell_above(left));
        }
        actions
    }

    /// The session with a relay is over. What was below it may be there all the same, and come by
    /// another way.
    pub(super) fn all_have_left<T>(&mut self, parent: &mut Parent<'_, T>) -> Vec<Action> {
        let mut actions = Vec::new();
        for left in self.session.abandoned() {
            if parent.reach.leave(&left.node, self.connection) {
                // Who came by the relay under its name may not have been the child that is here.
                if !parent.reach.has(&left.node) {
                    parent.node.set_attached(&left.node, false);
                }
                actions.extend(parent.node.tell_above(left));
            }
        }
        actions
    }
}

impl Node {
    pub(super) fn tell_above(&self, left: Left) -> Option<Action> {
        self.standing.map(|_| Action::TellAbove(left))
    }
}
