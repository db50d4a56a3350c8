//! The upper ends of sessions, as members and relays have them: moves frames and orders to the
//! engine's [`Downlink`]s, and carries out what those decide.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
};

use super::{Event, Place, World, network::Link as Wire, relay::Question};
use crate::invariants::What;
use kraken_engine::{
    fleet::{
        node::downlink::{Action, Down, Downlink, Parent},
        order::{LookAt, Order, Recall, Said, in_flight::Connection, router::Children},
        sync::{
            ORDERS_FRAME_MAX,
            frame::{Frame, Role},
            reach::Reach,
        },
    },
    model::{
        dsc::Sighting,
        id::{Name, SessionEpoch, Uid},
        link::LINK_PATH,
    },
};

/// Who has come to a member or a relay. A session has the number of its link.
#[derive(Default)]
pub(super) struct Downlinks {
    pub(super) sessions: BTreeMap<u64, Downlink>,
    reach: Reach<()>,
    /// What waits to go down.
    waiting: BTreeMap<u64, Vec<Down>>,
    /// Sessions for which something has begun to wait.
    woken: Vec<u64>,
    /// Nodes about which a relay has asked above.
    pub(super) asked: BTreeMap<(Name, SessionEpoch), Option<Question>>,
}

impl Downlinks {
    /// The members that are attached here.
    pub(super) fn members(&self) -> &BTreeSet<Name> {
        self.reach.members()
    }

    /// All links that lead here.
    pub(super) fn links(&self) -> Vec<u64> {
        self.sessions.keys().copied().collect()
    }

    /// Queues something for the session through which a node is reached.
    pub(super) fn down(&mut self, node: &Name, what: Down) -> Option<Connection> {
        let connection = self.reach.via(node)?.connection;
        self.waiting.entry(connection.0).or_default().push(what);
        self.woken.push(connection.0);
        Some(connection)
    }
}

impl Children for Downlinks {
    fn send_order(&mut self, first: &Name, order: &Order) -> Result<Connection, Said> {
        let sent = self.down(first, Down::Order(Box::new(order.clone())));
        sent.ok_or_else(|| Said::Declined(format!("{first} is not attached")))
    }

    fn send_recall(&mut self, first: &Name, recall: Recall) {
        self.down(first, Down::Recall(recall));
    }

    fn send_look(&mut self, first: &Name, look: LookAt) {
        self.down(first, Down::Look(look));
    }

    fn has(&self, node: &Name) -> bool {
        self.reach.has(node)
    }
}

impl World {
    /// Whether a place serves children.
    pub(super) fn serves(&self, place: Place) -> bool {
        place < self.downlinks.len()
    }

    /// Has the session on a link take a step, if it is still there, and carries out what follows.
    pub(super) fn step(
        &mut self,
        (place, link): (Place, u64),
        step: impl FnOnce(&mut Downlink, &mut Parent<'_, ()>) -> Vec<Action>,
    ) {
        let Downlinks { sessions, reach, .. } = &mut self.downlinks[place];
        let Some(downlink) = sessions.get_mut(&link) else { return };
        let site = &mut self.sites[place];
        let mut marked = site.watchers.insert(link, BTreeSet::new()).unwrap_or_default();
        let mut merged = Vec::new();
        let actions = site.change(self.now, |node, clock| {
            let (changed, merged) = (&mut || take(&mut marked), Some(&mut merged));
            step(downlink, &mut Parent { node, reach, clock, changed, merged })
        });
        site.watchers.entry(link).or_default().append(&mut marked);
        self.record_merged((place, link), merged);
        self.pass_on(place);
        self.descend((place, link), actions);
    }

    pub(super) fn tick_downlink(&mut self, place: Place) {
        for link in self.downlinks[place].links() {
            self.step((place, link), |downlink, parent| downlink.tick(parent.clock.now()));
        }
        let members = self.names.iter().take(if place < self.members { self.members } else { 0 });
        let (members, reach) = (members.cloned().collect(), &self.downlinks[place].reach);
        self.sites[place]
            .change(self.now, |node, clock| node.lose_the_overdue(reach, &members, clock.now()));
        self.offer_marked(place);
        self.give_up_asking(place);
    }

    /// A frame came up a link.
    pub(super) fn heard(&mut self, link: u64, frame: Frame) {
        let Some(Wire { parent: place, .. }) = self.network.link(link) else { return };
        let wall = self.sites[place].wall(self.now);
        let session = self.downlinks[place].sessions.entry(link);
        session.or_insert_with(|| Downlink::new(Connection(link), wall));
        self.step((place, link), |downlink, parent| {
            let alone = downlink.answer_alone(&frame, parent.clock);
            alone.unwrap_or_else(|| downlink.receive(frame, parent))
        });
        self.offer_marked(place);
        self.look(place);
    }

    /// Carries out what the upper end of a session wants.
    fn descend(&mut self, (place, link): (Place, u64), actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Send(frame) => self.send_on(link, false, &frame),
                Action::Close(why) => return self.break_off(place, link, &why),
                Action::Admit(below) => self.admit(place, link, *below),
                Action::AdmitBelow(below) => self.admit_below(place, link, *below),
                Action::Readmit(below, session) => self.readmit(place, link, *below, session),
                Action::Attached(_, Some(Connection(older))) => {
                    self.break_off(place, older, "a newer session has started");
                }
                Action::TellAbove(left) => self.tell_left(place, left),
                Action::Offer => self.step((place, link), Downlink::offer),
                Action::Changed(uid) => {
                    self.sites[place].watchers.entry(link).or_default().insert(uid);
                }
                Action::Order(input) => self.route(place, input),
                Action::OrderAt(moment, input) => {
                    let after = moment.since_ms(self.sites[place].wall(self.now));
                    self.later(after, place, Event::Order(Box::new(input)));
                }
                Action::Holds(holds) => self.holding(place, holds),
                // In this world there are no keys, and each session hears of all changes.
                Action::Attached(_, None)
                | Action::Arrived(_)
                | Action::Left(_)
                | Action::Serves(_) => {}
            }
        }
    }

    /// Has the sessions for which something waits take it in a moment.
    pub(super) fn wake_downlinks(&mut self, place: Place) {
        let woken = self.downlinks.get_mut(place).map(|downlinks| take(&mut downlinks.woken));
        for link in woken.unwrap_or_default() {
            self.later(0, place, Event::HandDown(link));
        }
    }

    pub(super) fn hand_down(&mut self, place: Place, link: u64) {
        let Some(waiting) = self.downlinks[place].waiting.get_mut(&link) else { return };
        let waiting = waiting.drain(..waiting.len().min(ORDERS_FRAME_MAX)).collect();
        self.step((place, link), |downlink, parent| downlink.hand_down(waiting, parent));
    }

    fn record_merged(&mut self, (place, link): (Place, u64), merged: Vec<(Uid, Vec<Sighting>)>) {
        let Some(Wire { uplink, .. }) = self.network.link(link) else { return };
        for (uid, sightings) in merged {
            let own = sightings.iter().all(|(path, seen)| {
                self.may_say(place, uplink, (uid, &seen.stamp.writer), path.as_str() == LINK_PATH)
            });
            self.record(place, What::Merged { peer: self.uplinks[uplink].name.clone(), uid, own });
        }
    }

    /// Whether who is at the lower end of a link may say something of an object in a node's name: a
    /// member speaks for whoever is attached to it, a relay for those below it, anybody else for
    /// himself.
    fn may_say(
        &self,
        place: Place,
        uplink: usize,
        (uid, writer): (Uid, &Name),
        is_link: bool,
    ) -> bool {
        let (peer, role) = (&self.uplinks[uplink].name, self.uplinks[uplink].role);
        let site = &self.sites[place];
        let is_of = |node: &Name| {
            site.node.fleet.node(node).is_some_and(|object| object.uid == uid)
                || self.hosts.contains(&(uid, node.clone()))
        };
        match role {
            Role::Member => true,
            Role::Leaf => writer == peer && is_of(peer),
            Role::Relay => is_of(writer) || is_link && self.is_relay(writer),
        }
    }

    /// Offers what has changed to those who have acknowledged what they have.
    pub(super) fn offer_marked(&mut self, place: Place) {
        for link in self.downlinks[place].links() {
            let is_marked = self.sites[place].watchers.get(&link).is_some_and(|it| !it.is_empty());
            let downlink = self.downlinks[place].sessions.get(&link);
            if is_marked && downlink.is_some_and(|downlink| downlink.session().is_settled()) {
                self.step((place, link), Downlink::offer);
            }
        }
    }

    /// A session ends from here.
    pub(super) fn break_off(&mut self, place: Place, link: u64, why: &str) {
        if let Some(Wire { child, .. }) = self.network.link(link) {
            self.breaks_for(child, link, 50);
        }
        self.lost(place, link, why);
    }

    /// A session is over.
    pub(super) fn lost(&mut self, place: Place, link: u64, why: &str) {
        if self.sites[place].is_up {
            let waiting = self.downlinks[place].waiting.remove(&link).unwrap_or_default();
            self.step((place, link), |downlink, parent| {
                downlink.unsent(waiting).into_iter().chain(downlink.end(why, parent)).collect()
            });
            self.look(place);
        }
        self.downlinks[place].sessions.remove(&link);
        self.sites[place].watchers.remove(&link);
    }
}
