//! One child's session: moves frames between its connection and the protocol, and tells the node
//! what came. A task of its own; everything it waits for is its own child's.

mod below;
mod calls;
mod identity;
mod namesake;
mod offered;
mod ordered;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use actix::Addr;
use kraken_engine::{
    fleet::{
        Fleet,
        sync::{
            admission_limiter::INSIDE_MS_MAX,
            frame::{Below, Frame, Hello, Refused, RefusedReason, Role},
            lost::Cause,
            offers::{Attached, Offers},
            pace::Pace,
            parent::{Authority, Effect, Session},
        },
    },
    model::{
        event::{EventKind, Happening},
        id::{Name, Uid},
        link::Link,
        time::Millis,
    },
    plan::{catalog::Catalog, singleton::QuorumContacts},
};
use kraken_tls::Stream;
use tokio::{
    sync::{Notify, watch},
    time::{Interval, interval},
};
use tokio_util::sync::CancellationToken;

use self::below::Arrivals;
use super::{
    AdmissionPolicy, Downlink, DownlinkOptions,
    admission::{self, Admitted},
    gate::{Gate, Place},
    messages::{Presence, Register, Unregister},
};
use crate::{
    dirty::Dirty,
    orders::{ChildConnection, Down, Input, Message},
    wire::{self, FrameReader, FrameWriter},
};

/// How often an object is looked for that a child's predicates name and nobody knows.
const LOOK_FOR_LACKING: Duration = Duration::from_secs(5);

/// Why a session is over.
type Over = String;

struct Driver {
    session: Session,
    peer: SocketAddr,
    keys: identity::Keys,
    register: Addr<Downlink>,
    gate: Gate,
    options: DownlinkOptions,
    /// As long as the child is being taken in.
    place: Option<Place>,
    dirty: Dirty<Uid>,
    close: CancellationToken,
    attached: Option<Attached>,
    /// What the child was told of the fleet.
    offers: Offers,
    /// The objects of which a leaf is told, as far as the register knows.
    serves: BTreeSet<Uid>,
    /// When what is lacking is looked for again.
    look_at: Millis,
    /// What goes down to the child, once it is attached.
    connection: Option<ChildConnection>,
    /// What the child said first, and what nodes below it did, on a relay: it is told above again
    /// when that is another session.
    told: BTreeMap<Name, Below>,
    /// Nodes below the child about which it is being decided; of a relay only.
    arrivals: Option<Arrivals>,
    /// Told whenever something is heard of the child.
    heard: watch::Sender<()>,
    /// Told when somebody wants a sign of life of it.
    asked: Arc<Notify>,
    /// Each call that is not answered yet holds a copy.
    calls: Rc<()>,
}

/// Serves one connection until it ends. Each leaf costs the size of this future, so the steps in it
/// are boxed.
pub(super) fn run(
    stream: Stream,
    (register, gate): (Addr<Downlink>, Gate),
    options: DownlinkOptions,
) -> impl Future<Output = ()> {
    let (peer, keys) =
        (stream.peer().address, identity::Keys::new(stream.peer().clone(), &options.tls));
    let (mut reader, writer) = wire::split(stream);
    let session = Session::new(options.clock.steady());
    let close = options.stop.child_token();
    let dirty = Dirty::new();
    let mut driver = Driver {
        session,
        peer,
        keys,
        register,
        gate,
        options,
        place: None,
        dirty,
        close,
        attached: None,
        offers: Offers::default(),
        serves: BTreeSet::new(),
        look_at: Millis::ZERO,
        connection: None,
        told: BTreeMap::new(),
        arrivals: None,
        heard: watch::Sender::default(),
        asked: Arc::default(),
        calls: Rc::default(),
    };
    async move {
        let over = driver.serve(&mut reader, &writer).await;
        // What is still done concerns the child no more, and takes a while.
        drop((reader, writer));
        Box::pin(driver.ended(over)).await;
    }
}

impl Driver {
    async fn serve(&mut self, reader: &mut FrameReader, writer: &FrameWriter) -> Over {
        let mut tick = interval(self.looks_every());
        let mut standing = self.standing();
        loop {
            if tick.period() != self.looks_every() {
                tick = interval(self.looks_every());
            }
            let effects = tokio::select! {
                () = self.close.cancelled() => return "a newer session has begun".to_owned(),
                frame = reader.next() => match frame {
                    Ok(Some((Frame::Call(number, call), _))) => self.call(number, *call, writer),
                    Ok(Some((frame, _))) => {
                        self.put_off(&mut tick, &frame, writer);
                        Box::pin(self.receive(frame)).await
                    }
                    Ok(None) => return "the child closed the connection".to_owned(),
                    Err(error) => return error.to_string(),
                },
                () = self.dirty.marked(), if self.session.is_settled() => {
                    Box::pin(self.offer()).await
                }
                Some(down) = next(&mut self.connection) => Box::pin(self.hand_down(down)).await,
                Some(decided) = below::next(&mut self.arrivals) => {
                    Box::pin(self.decided(decided)).await
                }
                session = below::moved(&mut standing) => {
                    Box::pin(self.stands(session)).await;
                    Vec::new()
                }
                () = self.asked.notified() => {
                    tick.reset_immediately();
                    self.session.ask_for_a_sign(self.options.clock.steady())
                }
                () = self.keys.changed() => self.follow_keys(),
                _ = tick.tick() => {
                    self.keep_alive(tick.period(), writer);
                    Box::pin(self.tick()).await
                }
            };
            if let Err(over) = Box::pin(self.carry_out(effects, writer)).await {
                return over;
            }
            self.make_place();
        }
    }

    fn keep_alive(&self, next_tick: Duration, writer: &FrameWriter) {
        if self.session.keeps_alive() {
            writer.keep_alive(next_tick, || Frame::PARENT_KEEPALIVE);
        } else {
            writer.stop_keepalives();
        }
    }

    /// An idle leaf needs no timer while its heartbeats are on time.
    fn put_off(&self, tick: &mut Interval, frame: &Frame, writer: &FrameWriter) {
        if !self.waits() && !self.offers.lacks() && self.session.answers_alone(frame).is_some() {
            let overdue = Duration::from_millis(self.session.pace().heartbeat_ms() * 4 / 3);
            tick.reset_after(overdue);
            self.keep_alive(overdue, writer);
        }
    }

    fn waits(&self) -> bool {
        !self.offers.is_offered()
            || self.place.is_some()
            || self.offers.subscriptions.lacks()
            || self.session.is_busy()
    }

    /// How often it looks at the time: seldom where nothing waits, and the more so where the child
    /// is heard of seldom.
    fn looks_every(&self) -> Duration {
        let (pace, times) = if self.waits() { (Pace::NORMAL, 4) } else { (self.session.pace(), 2) };
        Duration::from_millis(pace.heartbeat_ms() / times)
    }

    async fn receive(&mut self, mut frame: Frame) -> Vec<Effect> {
        self.keys.stamp(&mut frame);
        self.heard.send_replace(());
        let mut effects = Vec::new();
        // Most frames are heartbeats of leaves that do nothing: for them nobody else is asked.
        let (catalog, contacts) = if let Some(catalog) = self.session.answers_alone(&frame) {
            (catalog, self.session.contacts())
        } else {
            let Some(known) = self.look().await else { return effects };
            // All that was committed before the assurance goes down before it.
            if frame.is_heartbeat() && self.session.is_on_lease(&known.0) {
                effects = self.offer().await;
            }
            known
        };
        let now = self.options.clock.steady();
        let hybrid_ms = self.options.state.stamps().reading().max(self.options.clock.latest());
        let hybrid_ms = hybrid_ms.get();
        let authority = Authority { catalog: &catalog, hybrid_ms, contacts };
        effects.extend(self.session.receive(frame, authority, now));
        effects
    }

    /// What is declared, and what the child may be told of the quorum; nothing once the node stops.
    async fn look(&self) -> Option<(Arc<Catalog>, QuorumContacts)> {
        let child = self.session.child().map(|hello| hello.node.clone());
        let read =
            move |fleet: &Fleet| (fleet.catalog().clone(), fleet.contacts_for(child.as_ref()));
        self.options.state.read(read).await.ok()
    }

    /// Time has passed. What was not known when it was looked for may be by now, and so may Cfg
    /// that the child had of another parent.
    async fn tick(&mut self) -> Vec<Effect> {
        let now = self.options.clock.steady();
        let mut effects = self.session.tick(now);
        let looks = self.offers.lacks() && self.session.is_attached() && now >= self.look_at;
        if looks {
            self.look_at = now.after(LOOK_FOR_LACKING);
            self.offers.subscriptions.look_for_lacking();
        }
        if looks || self.session.is_behind() {
            effects.extend(self.offer().await);
        }
        effects
    }

    async fn carry_out(&mut self, effects: Vec<Effect>, writer: &FrameWriter) -> Result<(), Over> {
        let (mut merges, mut others) = (Vec::new(), Vec::new());
        for effect in effects {
            match effect {
                Effect::Merge(uid, sightings) => merges.push((uid, sightings)),
                other => others.push(other),
            }
        }
        // Before what acknowledges them.
        if let Some(teller) = self.attached.as_ref().filter(|_| !merges.is_empty()) {
            self.options.state.merge(teller.node.clone(), merges).await;
        }
        for effect in others {
            match effect {
                Effect::Send(frame) => {
                    writer.send(&frame).map_err(|error| error.to_string())?;
                }
                Effect::Close(why) => return Err(why),
                Effect::Greeted(hello) => Box::pin(self.greeted(hello, writer)).await?,
                // They were taken out above.
                Effect::Merge(..) => {}
                Effect::Record(events) => self.options.state.keep(events).await,
                Effect::Alarm(why) => self.record(EventKind::Refused, None, why).await,
                Effect::Answered(answers) => {
                    if let Some(by) = self.connection.as_ref().map(|open| open.id) {
                        self.options.orders.tell(Input::Heard(answers, by)).await;
                    }
                }
                Effect::Holding(holds) => self.options.orders.tell(Message::Holds(holds)).await,
                Effect::Arrives(below) => self.arrives(below),
                Effect::Leaves(left) => self.has_left(left).await,
            }
        }
        Ok(())
    }

    async fn greeted(&mut self, hello: Hello, writer: &FrameWriter) -> Result<(), Over> {
        let below = Below { hello: hello.clone(), hops: 0 };
        let met = match self.keys.check(&hello) {
            Ok(()) => self.meet_namesake(&hello).await,
            refused => refused,
        };
        let admitted = match met.and_then(|()| self.pass(hello.role)) {
            Ok(()) => self.admit(&below).await,
            Err(refused) => Err(refused),
        };
        let answer = match admitted {
            Ok(admitted) if self.register(&hello, admitted.uid).await => {
                self.attach(&hello, admitted.uid).await;
                self.keys.admitted(&hello, true);
                self.remember(below);
                let now = self.options.clock.steady();
                let mut effects = self.session.accept(admitted.welcome, now);
                effects.extend(self.offer().await);
                effects
            }
            Ok(_) => {
                let text = "no room for another child, or a newer session is here".to_owned();
                self.session.refuse(RefusedReason::NotReady, text)
            }
            // Only who has the node's own key gets this far with one.
            Err(Refused { reason: reason @ RefusedReason::Taken, text })
                if self.is_copied(&hello).await =>
            {
                self.session.refuse(reason, format!("identity_copied: {text}"))
            }
            Err(refused) => self.session.refuse(refused.reason, refused.text),
        };
        for effect in answer {
            match effect {
                Effect::Send(frame) => {
                    writer.send(&frame).map_err(|error| error.to_string())?;
                }
                Effect::Close(why) => return Err(why),
                Effect::Greeted(_)
                | Effect::Merge(..)
                | Effect::Record(_)
                | Effect::Alarm(_)
                | Effect::Answered(_)
                | Effect::Holding(_)
                | Effect::Arrives(_)
                | Effect::Leaves(_) => {}
            }
        }
        self.keep_alive(self.looks_every(), writer);
        Ok(())
    }

    /// Whether a child may come in now. Members and relays, of which there are few, always may.
    fn pass(&mut self, role: Role) -> Result<(), Refused> {
        if role == Role::Leaf {
            let place = self.gate.pass().map_err(|ms| {
                let text = format!("too many come at once; come back in {ms} ms");
                Refused { reason: RefusedReason::Busy(ms), text }
            })?;
            self.place = Some(place);
        }
        Ok(())
    }

    /// Has it decided whether the child is let in. Where that takes long, the place is for others.
    async fn admit(&mut self, below: &Below) -> Result<Admitted, Refused> {
        let options = self.options.clone();
        let from = self.peer.ip().to_string();
        let mut admitting = std::pin::pin!(admission::admit(below, &from, &options));
        let in_time = Duration::from_millis(INSIDE_MS_MAX);
        if let Ok(decided) = tokio::time::timeout(in_time, &mut admitting).await {
            return decided;
        }
        self.place = None;
        admitting.await
    }

    /// Makes place for another child once this one has its Cfg, or takes too long.
    fn make_place(&mut self) {
        let is_in = self.offers.is_offered() && self.session.is_settled();
        if self.place.as_ref().is_some_and(|place| is_in || place.is_overdue()) {
            self.place = None;
        }
    }

    /// What changes for a leaf the register tells its session; a relay's looks at all changes.
    async fn register(&mut self, hello: &Hello, uid: Uid) -> bool {
        if self.options.orders.connections().is_below_since(&hello.node, hello.epoch) {
            return false;
        }
        let told = self.dirty.clone();
        if hello.role == Role::Relay {
            self.dirty = self.options.state.watch_objects().await;
        }
        let register = Register {
            node: hello.node.clone(),
            uid,
            epoch: hello.epoch,
            role: hello.role,
            peer: self.peer.to_string(),
            dirty: told,
            close: self.close.clone(),
            presence: Presence {
                installation: hello.installation,
                heard: self.heard.subscribe(),
                asked: self.asked.clone(),
            },
        };
        self.register.send(register).await.unwrap_or(false)
    }

    async fn attach(&mut self, hello: &Hello, uid: Uid) {
        let attached =
            Attached { uid, node: hello.node.clone(), epoch: hello.epoch, role: hello.role };
        if hello.role.is_below() && self.is_told_above() {
            self.options.state.set_attached(hello.node.clone(), true).await;
        }
        self.options.state.set_link(uid, hello.epoch, Link::Up).await;
        let text = format!("{} attached to {}", hello.node, self.options.node);
        self.record(EventKind::Link, Some(uid), text).await;
        self.serves = BTreeSet::from([uid]);
        self.offers.subscriptions.add(hello.node.clone(), uid);
        self.attached = Some(attached);
        self.connection =
            Some(self.options.orders.connections().child(&hello.node, hello.role, hello.epoch));
        if hello.role == Role::Relay {
            self.options.wait_for_those_of(hello.node.clone(), Cause::Back);
        }
        if hello.role == Role::Member {
            self.options.state.set_lost(hello.node.clone(), false).await;
            self.options.state.look_again().await;
            self.options.wait_for_those_of(self.options.node.clone(), Cause::Own);
        }
    }

    /// The session is over: unless a newer one is here already, the child's link is down.
    async fn ended(mut self, over: Over) {
        let Some(Attached { uid, node, epoch, role }) = self.attached.clone() else {
            tracing::debug!(peer = %self.peer, why = %over, "a connection ended unattached");
            return;
        };
        self.close_connection(&node).await;
        self.tell_orphans(&node).await;
        self.all_have_left().await;
        if role == Role::Member {
            self.options.state.look_again().await;
        }
        let last = self.register.send(Unregister { node: node.clone(), epoch }).await;
        if !last.unwrap_or(false) || self.options.stop.is_cancelled() {
            return;
        }
        self.options.state.set_link(uid, epoch, Link::Down).await;
        if !self.options.orders.connections().has_child(&node) {
            self.options.state.set_attached(node.clone(), false).await;
        }
        self.tell_left(node.clone(), epoch).await;
        let text = format!("{node} lost: {over}");
        self.record(EventKind::Link, Some(uid), text).await;
        match role {
            Role::Member => self.options.wait_for_those_of(node, Cause::Member),
            Role::Relay => self.options.wait_for_those_of(node, Cause::Relay),
            Role::Leaf => {}
        }
    }

    async fn record(&self, kind: EventKind, uid: Option<Uid>, text: String) {
        record(kind, uid, text, &self.options).await;
    }
}

async fn record(kind: EventKind, uid: Option<Uid>, text: String, options: &DownlinkOptions) {
    tracing::info!("{text}");
    let happening = Happening { kind, uid, revision: None, attempt: None, text };
    options.state.record(happening).await;
}

/// What is to go down next; for ever nothing, before the child is attached.
async fn next(connection: &mut Option<ChildConnection>) -> Option<Down> {
    match connection {
        Some(connection) => connection.taken.recv().await.map(|down| *down),
        None => std::future::pending().await,
    }
}
