//! What a node does for one child, from the first frame of its [`Session`] to its end.
//!
//! | when | what follows |
//! |---|---|
//! | the child says Hello | [`Action::Admit`] |
//! | it is let in, and no newer session of it is here | its link is up; it is offered its Cfg |
//! | a member or a relay is let in, also below | who was attached to it before may be lost |
//! | it tells what was seen | that is merged before it is acknowledged |
//! | it says that a member is down that is attached here | that member is up again |
//! | an idle leaf sends a heartbeat | it is answered without the node |
//! | the session ends | orders in its hands are lost once that is sure; nodes below it have left |
//! | and was the child's newest | its link is down; who was attached to it may be lost |

mod below;
mod orders;

use std::collections::{BTreeMap, BTreeSet};

pub use self::{below::Readmitted, orders::Down};
use super::{Clock, Node};
use crate::{
    fleet::{
        order::{Holds, in_flight::Connection, router::Input},
        sync::{
            admission::{Decided, not_ready},
            frame::{Below, Frame, Hello, Left, Refused, RefusedReason, Role},
            lost::Cause,
            offers::{Attached, Offers},
            pace::Pace,
            parent::{Authority, Effect, Session},
            reach::{Child, Reach},
        },
    },
    model::{
        dsc::Sighting,
        event::EventKind,
        id::{Epoch, Name, Uid},
        link::{Link, up_link},
        time::Millis,
    },
};

/// How often an object is looked for that a child's predicates name and nobody knows, in
/// milliseconds.
const LOOK_FOR_LACKING_MS: u64 = 5_000;

/// The node, as a session has it for one step.
pub struct Parent<'a, T> {
    /// The node.
    pub node: &'a mut Node,
    /// Its children.
    pub reach: &'a mut Reach<T>,
    /// Its clocks.
    pub clock: &'a mut dyn Clock,
    /// Takes the objects that have changed since this session took them last.
    pub changed: &'a mut dyn FnMut() -> BTreeSet<Uid>,
    /// Gets a copy of all that is merged, for a driver that checks it.
    pub merged: Option<&'a mut Vec<(Uid, Vec<Sighting>)>>,
}

/// What the driver of a downlink must do, in order.
#[derive(Debug)]
pub enum Action {
    /// Send a frame.
    Send(Frame),
    /// Close the connection, and call [`Downlink::end`].
    Close(String),
    /// Have it decided about the child, and call [`Downlink::admitted`].
    Admit(Box<Below>),
    /// The same about a node below the child, for [`Downlink::admitted_below`].
    AdmitBelow(Box<Below>),
    /// Ask above about the child again in this session of the relay, for [`Downlink::readmitted`].
    Readmit(Box<Below>, u64),
    /// The child is attached, perhaps in the place of an older session, which is to be closed.
    Attached(Attached, Option<Connection>),
    /// A node is attached below the child.
    Arrived(Box<Hello>),
    /// A node is below the child no longer.
    Left(Name),
    /// Tell this relay's parent that a node has left, after what was seen of it last.
    TellAbove(Left),
    /// Call [`Downlink::offer`].
    Offer,
    /// The same once the child has acknowledged what it has, with this object among the changed.
    Changed(Uid),
    /// Only changes of these objects concern the child, a leaf.
    Serves(BTreeSet<Uid>),
    /// Hand this to the router.
    Order(Input),
    /// The same at a later moment.
    OrderAt(Millis, Input),
    /// Tell whoever leads what the child has in hand.
    Holds(Holds),
}

/// A node's end of the session with one child.
#[derive(Debug)]
pub struct Downlink {
    session: Session,
    connection: Connection,
    attached: Option<Attached>,
    offers: Offers,
    /// What [`Action::Serves`] said last.
    serves: BTreeSet<Uid>,
    /// When what is lacking is looked for again.
    look_at: Millis,
    /// On a relay: what the child and nodes below it said first, to be told above again.
    told: BTreeMap<Name, Below>,
    /// On a relay: the session of its own in which it has asked about the child.
    asked_in: Option<u64>,
    /// The epoch that the child was told when it attached.
    cfg_epoch: Epoch,
    /// [`Node::resets`] when the child attached.
    resets: u64,
}

impl Downlink {
    /// A connection was accepted. Its number is used once in a life of the node.
    pub fn new(connection: Connection, now: Millis) -> Self {
        Self {
            session: Session::new(now),
            connection,
            attached: None,
            offers: Offers::default(),
            serves: BTreeSet::new(),
            look_at: Millis::ZERO,
            told: BTreeMap::new(),
            asked_in: None,
            cfg_epoch: Epoch::FIRST,
            resets: 0,
        }
    }

    /// The protocol.
    pub fn session(&self) -> &Session {
        &self.session
    }

    /// The child, while it is attached.
    pub fn attached(&self) -> Option<&Attached> {
        self.attached.as_ref()
    }

    /// Whether the child has acknowledged its first Cfg and all since.
    pub fn is_served(&self) -> bool {
        self.offers.is_offered() && self.session.is_settled()
    }

    /// Whether something waits for time to pass, whatever the pace of the child.
    fn waits(&self) -> bool {
        !self.offers.is_offered() || self.offers.subscriptions.lacks() || self.session.is_busy()
    }

    /// How often [`Self::tick`] is to be called, in milliseconds.
    pub fn ticks_every_ms(&self) -> u64 {
        let (pace, times) = if self.waits() { (Pace::NORMAL, 4) } else { (self.session.pace(), 2) };
        pace.heartbeat_ms() / times
    }

    /// For how many milliseconds a frame puts the next tick off: an idle leaf needs no timer while
    /// its heartbeats are on time.
    pub fn puts_off_ms(&self, frame: &Frame) -> Option<u64> {
        let is_idle = !self.waits() && !self.offers.lacks();
        (is_idle && self.session.answers_alone(frame).is_some())
            .then(|| self.session.pace().heartbeat_ms() * 4 / 3)
    }

    /// Answers the heartbeat of an idle leaf, which needs nothing of the node. Any other frame is
    /// for [`Self::receive`].
    pub fn answer_alone(&mut self, frame: &Frame, clock: &dyn Clock) -> Option<Vec<Action>> {
        let catalog = self.session.answers_alone(frame)?;
        let (hybrid_ms, contacts) = (furthest_ms(clock), self.session.contacts());
        let authority = Authority { catalog: &catalog, hybrid_ms, contacts };
        let effects = self.session.receive(frame.clone(), authority, clock.now());
        Some(self.pass_on(effects))
    }

    /// A frame came.
    pub fn receive<T>(&mut self, frame: Frame, parent: &mut Parent<'_, T>) -> Vec<Action> {
        let fleet = &parent.node.fleet;
        let child = self.session.child().map(|hello| &hello.node);
        let (catalog, contacts) = (fleet.catalog().clone(), fleet.contacts_for(child));
        // All that was committed before the assurance goes down before it.
        let is_on_lease = frame.is_heartbeat() && self.session.is_on_lease(&catalog);
        let mut actions = if is_on_lease { self.offer(parent) } else { Vec::new() };
        let hybrid_ms = furthest_ms(parent.clock);
        let authority = Authority { catalog: &catalog, hybrid_ms, contacts };
        let effects = self.session.receive(frame, authority, parent.clock.now());
        actions.extend(self.carry_out(effects, parent));
        actions
    }

    /// Time has passed. What was not known when it was looked for may be by now, and so may Cfg
    /// that the child had of another parent.
    pub fn tick(&mut self, now: Millis) -> Vec<Action> {
        let effects = self.session.tick(now);
        let mut actions = self.pass_on(effects);
        let looks = self.offers.lacks() && self.session.is_attached() && now >= self.look_at;
        if looks {
            self.look_at = now.after_ms(LOOK_FOR_LACKING_MS);
            self.offers.subscriptions.look_for_lacking();
        }
        actions.extend((looks || self.session.is_behind()).then_some(Action::Offer));
        actions
    }

    /// Asks the child for a sign of life.
    pub fn ask_for_a_sign(&mut self, now: Millis) -> Vec<Action> {
        let effects = self.session.ask_for_a_sign(now);
        self.pass_on(effects)
    }

    /// Offers the child what it may see and has not been told; a member knows everything already.
    pub fn offer<T>(&mut self, parent: &mut Parent<'_, T>) -> Vec<Action> {
        let changed = (parent.changed)();
        let Some(child) = self.attached.as_ref().filter(|child| child.role.is_below()) else {
            return Vec::new();
        };
        let offer = match self.offers.gather(child, &parent.node.fleet, &changed) {
            Ok(Some(offer)) => offer,
            Ok(None) => return Vec::new(),
            Err(why) => return vec![Action::Close(why.to_owned())],
        };
        let mut actions = Vec::new();
        if child.role == Role::Leaf {
            let mut serves = self.offers.subscriptions.rests_on();
            self.offers.subscriptions.forget();
            serves.insert(child.uid);
            if self.serves != serves {
                self.serves.clone_from(&serves);
                // What changes before the driver knows of them is offered once more.
                actions.extend([Action::Serves(serves), Action::Changed(child.uid)]);
            }
        }
        let effects = offer.tell(&mut self.session, parent.clock.hybrid_ms(), parent.clock.now());
        actions.extend(self.carry_out(effects, parent));
        actions
    }

    /// It was decided about the child. `with` is how orders reach this session.
    pub fn admitted<T>(
        &mut self,
        below: Below,
        (decided, with): (Decided, T),
        parent: &mut Parent<'_, T>,
    ) -> Vec<Action> {
        let Hello { node, epoch, role, .. } = below.hello.clone();
        let (uid, welcome) = match decided {
            Ok(admitted) if parent.reach.takes(&node, epoch) => admitted,
            Ok(_) => {
                let text = "the limit of children is reached, or a newer session exists";
                return self.refuse(not_ready(text));
            }
            Err(refused) => return self.refuse(explained(refused, &below.hello, parent.node)),
        };
        let child = Child { connection: self.connection, epoch, role, with };
        let older = parent.reach.attach(&node, child).map(|older| older.connection);
        let (attached, now) = (Attached { uid, node, epoch, role }, parent.clock.now());
        parent.node.withdraw_status(uid, &below.hello, parent.clock);
        parent.node.set_outdated(uid, epoch, below.hello.is_outdated(), now);
        self.attach(&attached, parent.node, now);
        self.remember(below, parent.node);
        (self.cfg_epoch, self.resets) = (welcome.cfg_epoch, parent.node.resets);
        let effects = self.session.accept(welcome, now);
        let mut actions = vec![Action::Attached(attached, older)];
        actions.extend(self.pass_on(effects));
        actions.push(Action::Offer);
        actions
    }

    /// The session is over, for a reason in words.
    pub fn end<T>(&mut self, why: &str, parent: &mut Parent<'_, T>) -> Vec<Action> {
        let Some(Attached { uid, node, epoch, role }) = self.attached.take() else {
            return Vec::new();
        };
        let mut actions: Vec<Action> = self.orphaned(&node, parent.node).into_iter().collect();
        let is_newest = parent.reach.detach(&node, self.connection);
        actions.extend(self.all_have_left(parent));
        let (own, now) = (&mut *parent.node, parent.clock.now());
        if role == Role::Member {
            own.look_again();
            own.changes.outgoing.extend(own.fleet.links_from_afar().paths);
        }
        if role == Role::Relay || role == Role::Member && is_newest {
            own.mark_children(&node, now);
        }
        if !is_newest {
            return actions;
        }
        let last = match role {
            Role::Member => own.fleet.epoch_of_end((uid, epoch), |it| parent.reach.has(it)),
            Role::Relay | Role::Leaf => epoch,
        };
        own.set_link((uid, last), Link::Down, format!("{node} lost: {why}"), now);
        if !parent.reach.has(&node) {
            own.set_attached(&node, false);
        }
        match role {
            Role::Member => own.orphans.wait(node.clone(), Cause::Member, now),
            Role::Relay => own.orphans.wait(node.clone(), Cause::Relay, now),
            Role::Leaf => {}
        }
        actions.extend(own.tell_above(Left { node, epoch }));
        actions
    }

    fn attach(&mut self, child: &Attached, own: &mut Node, now: Millis) {
        let Attached { uid, ref node, epoch, role } = *child;
        if role.is_below() && self.is_known_above(own) {
            own.set_attached(node, true);
        }
        if role.is_below() {
            own.doubt_status(uid, epoch.get(), now);
        }
        let me = own.fleet.me().clone();
        own.set_link((uid, epoch), Link::Up, format!("{node} attached to {me}"), now);
        match role {
            Role::Leaf => {}
            Role::Relay => {
                own.repeat_statuses_soon(node, now);
                own.orphans.wait(node.clone(), Cause::Back, now);
            }
            Role::Member => {
                own.set_lost(node, false);
                own.look_again();
                own.mark_children(node, now);
                own.orphans.wait(me, Cause::Own, now);
            }
        }
        self.serves = BTreeSet::from([uid]);
        self.offers.subscriptions.add(node.clone(), uid);
        self.attached = Some(child.clone());
    }

    fn refuse(&mut self, Refused { reason, text }: Refused) -> Vec<Action> {
        let effects = self.session.refuse(reason, text);
        self.pass_on(effects)
    }

    /// Does to the node what the session wants of it.
    fn carry_out<T>(&mut self, effects: Vec<Effect>, parent: &mut Parent<'_, T>) -> Vec<Action> {
        let (mut merges, mut others) = (Vec::new(), Vec::new());
        for effect in effects {
            match effect {
                Effect::Merge(uid, sightings) => merges.push((uid, sightings)),
                other => others.push(other),
            }
        }
        if let Some(teller) = self.attached.as_ref().filter(|_| !merges.is_empty()) {
            parent.merged.iter_mut().for_each(|merged| merged.extend_from_slice(&merges));
            parent.node.merge(&teller.node, merges, parent.clock);
            if teller.role == Role::Member {
                parent.node.keep_up(parent.reach.members(), parent.clock.now());
            }
        }
        let mut actions = Vec::new();
        for effect in others {
            match effect {
                Effect::Greeted(hello) => {
                    self.asked_in = parent.node.standing.and_then(|standing| standing.session);
                    actions.push(Action::Admit(Box::new(Below { hello, hops: 0 })));
                }
                Effect::Deferred(uid, nodes) => parent.node.defer_status(uid, &nodes, parent.clock),
                Effect::Record(events) => parent.node.changes.events.extend(events),
                Effect::Alarm(why) => parent.node.record(EventKind::Refused, None, why),
                Effect::Leaves(left) => actions.extend(self.has_left(left, parent)),
                other => actions.extend(self.action(other)),
            }
        }
        actions
    }

    /// The actions for effects that do not concern the node.
    fn pass_on(&self, effects: Vec<Effect>) -> Vec<Action> {
        effects.into_iter().filter_map(|effect| self.action(effect)).collect()
    }

    fn action(&self, effect: Effect) -> Option<Action> {
        match effect {
            Effect::Send(frame) => Some(Action::Send(frame)),
            Effect::Close(why) => Some(Action::Close(why)),
            Effect::Answered(all) => Some(Action::Order(Input::Heard(all, self.connection))),
            Effect::Holding(holds) => Some(Action::Holds(holds)),
            Effect::Arrives(below) => Some(Action::AdmitBelow(below)),
            Effect::Greeted(_)
            | Effect::Merge(..)
            | Effect::Deferred(..)
            | Effect::Record(_)
            | Effect::Alarm(_)
            | Effect::Leaves(_) => {
                debug_assert!(false, "{effect:?} needs the node");
                None
            }
        }
    }
}

/// What comes from a node whose clock is right is not ahead of this.
fn furthest_ms(clock: &dyn Clock) -> u64 {
    clock.hybrid_ms().max(clock.latest().get())
}

/// Says where two machines have one key: only who has the node's own gets this far with one. Who
/// has a new key merely waits for the last holder's lease.
fn explained(refused: Refused, hello: &Hello, own: &Node) -> Refused {
    let link = own.fleet.node(&hello.node).and_then(|it| up_link(own.fleet.seen(it.uid)?));
    if refused.reason == RefusedReason::Taken && hello.key.is_some() && link.is_some() {
        return Refused { text: format!("identity_copied: {}", refused.text), ..refused };
    }
    refused
}
