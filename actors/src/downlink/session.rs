//! One child's session: moves frames between its connection and the engine's [`Downlink`], and
//! carries out what that decides. A task of its own; everything it waits for is its own child's.

mod below;
mod calls;
mod identity;
mod namesake;

use std::{
    collections::VecDeque,
    net::SocketAddr,
    rc::Rc,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use actix::Addr;
use bytes::BytesMut;
use kraken_engine::{
    fleet::{
        node::downlink::{Action, Down, Downlink, Parent},
        order::in_flight::Connection,
        sync::{
            ORDERS_FRAME_MAX, STALLED_AFTER_MS,
            admission::Decided,
            admission_limiter::INSIDE_MS_MAX,
            frame::{Below, Frame, Refused, RefusedReason, Role},
            offers::Attached,
        },
    },
    model::{id::Uid, mutex::lock},
};
use kraken_tls::Stream;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, mpsc, watch},
    time::{Interval, interval, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use self::below::Arrivals;
use super::{
    Children, DownlinkOptions, admission,
    gate::{Gate, Place},
    intake::SMALL_BYTES_MAX,
    members::{self, MemberList},
    messages::{Presence, Register, Serves, Unregister},
};
use crate::{
    dirty::Dirty,
    orders::{DOWN_QUEUE_MAX, DownQueue, Message},
    task,
    wire::{self, FrameReader, FrameWriter},
};

/// Why a session is over.
type Over = String;

const SUPERSEDED: &str = "a newer session has started";

struct Driver {
    /// Shared with the state actor, which takes the steps that need the node.
    downlink: Arc<Mutex<Downlink>>,
    peer: SocketAddr,
    keys: identity::Keys,
    register: Addr<Children>,
    gate: Gate,
    members: MemberList,
    options: DownlinkOptions,
    /// As long as the child is being taken in.
    place: Option<Place>,
    dirty: Dirty<Uid>,
    close: CancellationToken,
    /// What goes down to the child, once it is let in.
    waiting: Option<mpsc::Receiver<Box<Down>>>,
    /// Nodes below the child about which it is being decided; of a relay only.
    arrivals: Option<Arrivals>,
    /// Told whenever something is heard of the child.
    heard: watch::Sender<()>,
    /// Told when somebody wants a sign of life of it.
    asked: Arc<Notify>,
    /// Each call that is not answered yet holds a copy.
    calls: Rc<()>,
    connection: Connection,
}

/// Serves one connection until it ends. Each leaf costs the size of this future, so the steps in it
/// are boxed.
pub(super) fn run(
    stream: Stream,
    (register, gate, members): (Addr<Children>, Gate, MemberList),
    options: DownlinkOptions,
) -> impl Future<Output = ()> {
    let (peer, keys) =
        (stream.peer().address, identity::Keys::new(stream.peer().clone(), &options.tls));
    let (mut reader, writer) = wire::split(stream);
    let connection = options.orders.connections().number();
    let downlink = Downlink::new(connection, options.clock.steady());
    let mut driver = Driver {
        downlink: Arc::new(Mutex::new(downlink)),
        peer,
        keys,
        register,
        gate,
        members,
        close: options.stop.child_token(),
        options,
        place: None,
        dirty: Dirty::new(),
        waiting: None,
        arrivals: None,
        heard: watch::Sender::default(),
        asked: Arc::default(),
        calls: Rc::default(),
        connection,
    };
    async move {
        let over = driver.serve(&mut reader, &writer).await;
        // What is still done concerns the child no more, and takes a while.
        driver.options.shell.detach(connection);
        drop((reader, writer));
        Box::pin(driver.ended(over)).await;
    }
}

impl Driver {
    fn downlink(&self) -> MutexGuard<'_, Downlink> {
        lock(&self.downlink)
    }

    /// Has the state actor take a step, during which nothing else changes there.
    async fn step<S>(&self, step: S) -> Vec<Action>
    where
        S: FnOnce(&mut Downlink, &mut Parent<'_, DownQueue>) -> Vec<Action> + Send + 'static,
    {
        let (downlink, dirty) = (self.downlink.clone(), self.dirty.clone());
        let connections = self.options.orders.connections().clone();
        let taken = self.options.state.change(move |node, clock| {
            connections.with_children(|reach| {
                let changed = &mut || dirty.take();
                let mut parent = Parent { node, reach, clock, changed, merged: None };
                step(&mut lock(&downlink), &mut parent)
            })
        });
        // It fails only when the node stops, which ends the session too.
        Box::pin(taken).await.unwrap_or_default()
    }

    async fn serve(&mut self, reader: &mut FrameReader, writer: &FrameWriter) -> Over {
        let mut tick = interval(self.ticks_every());
        let mut standing = self.standing();
        loop {
            if tick.period() != self.ticks_every() {
                tick = interval(self.ticks_every());
            }
            let is_settled = self.downlink().session().is_settled();
            let actions = tokio::select! {
                () = self.close.cancelled() => return SUPERSEDED.to_owned(),
                bytes = reader.next_encoded() => match bytes {
                    Ok(Some(bytes)) => {
                        match Box::pin(self.take_in(bytes, writer, &mut tick)).await {
                            Ok(actions) => actions,
                            Err(over) => return over,
                        }
                    }
                    Ok(None) => return "the child closed the connection".to_owned(),
                    Err(error) => return error.to_string(),
                },
                () = self.dirty.marked(), if is_settled => vec![Action::Offer],
                Some(down) = next(&mut self.waiting) => Box::pin(self.hand_down(*down)).await,
                Some(arrival) = below::next(&mut self.arrivals) => {
                    Box::pin(self.decided(arrival)).await
                }
                () = below::moved(&mut standing) => {
                    self.step(|downlink, parent| downlink.follow_standing(parent.node)).await
                }
                () = self.asked.notified() => {
                    tick.reset_immediately();
                    self.downlink().ask_for_a_sign(self.options.clock.steady())
                }
                () = self.keys.changed() => Box::pin(self.follow_keys()).await,
                frame = self.members.changed() => vec![Action::Send(frame)],
                _ = tick.tick() => {
                    self.keep_alive(tick.period(), writer);
                    self.downlink().tick(self.options.clock.steady())
                }
            };
            if let Err(over) = Box::pin(self.carry_out(actions, Some(writer))).await {
                return over;
            }
            // Another child may come in once this one has its Cfg, or takes too long.
            let is_served = self.downlink().is_served();
            self.place.take_if(|place| is_served || place.is_overdue());
        }
    }

    fn ticks_every(&self) -> Duration {
        Duration::from_millis(self.downlink().ticks_every_ms())
    }

    fn keep_alive(&self, next_tick: Duration, writer: &FrameWriter) {
        if self.downlink().session().keeps_alive() {
            writer.keep_alive(next_tick, || Frame::PARENT_BUSY);
        } else {
            writer.stop_keepalives();
        }
    }

    /// Decodes a frame and handles it.
    async fn take_in(
        &mut self,
        bytes: BytesMut,
        writer: &FrameWriter,
        tick: &mut Interval,
    ) -> Result<Vec<Action>, Over> {
        let is_large = bytes.len() > SMALL_BYTES_MAX;
        let _turn = if is_large { Box::pin(self.queue(writer)).await? } else { None };
        Ok(match FrameReader::decode(&bytes).map_err(|error| error.to_string())? {
            Frame::ShellReply(number, reply) => {
                self.options.shell.replied(self.connection, number, *reply);
                Vec::new()
            }
            Frame::AskLeader => {
                let has_leader = members::current(&self.options.admission).is_some();
                vec![Action::Send(Frame::HasLeader(has_leader))]
            }
            Frame::Call(number, call) => self.call(number, *call, writer),
            frame => self.receive(frame, tick, writer).await,
        })
    }

    /// Waits until a large frame may be decoded. Members, relays and leaves with a lease to renew
    /// are few, and do not wait.
    async fn queue(&self, writer: &FrameWriter) -> Result<Option<OwnedSemaphorePermit>, Over> {
        let period = {
            let downlink = self.downlink();
            let is_leaf = downlink.attached().is_some_and(|it| it.role == Role::Leaf);
            if !is_leaf || !downlink.session().keeps_alive() {
                return Ok(None);
            }
            let heartbeat_ms = downlink.session().pace().heartbeat_ms();
            Duration::from_millis(heartbeat_ms.min(STALLED_AFTER_MS / 3))
        };
        let turn = self.gate.intake.turn(period, || {
            self.keep_alive(period, writer);
            // A connection that has failed is noticed when it is read again.
            writer.send(&Frame::PARENT_BUSY).ok();
        });
        self.close.run_until_cancelled(turn).await.ok_or_else(|| SUPERSEDED.to_owned())
    }

    async fn receive(
        &mut self,
        mut frame: Frame,
        tick: &mut Interval,
        writer: &FrameWriter,
    ) -> Vec<Action> {
        let put_off = self.downlink().puts_off_ms(&frame).map(Duration::from_millis);
        if let Some(overdue) = put_off {
            tick.reset_after(overdue);
            self.keep_alive(overdue, writer);
        }
        self.keys.stamp(&mut frame);
        self.heard.send_replace(());
        let alone = self.downlink().answer_alone(&frame, self.options.state.stamps());
        match alone {
            Some(actions) => actions,
            None => self.step(|downlink, parent| downlink.receive(frame, parent)).await,
        }
    }

    /// Sends down as much as waits and fits a frame.
    async fn hand_down(&mut self, first: Down) -> Vec<Action> {
        let waiting = [first].into_iter().chain(self.take_waiting());
        let waiting = waiting.take(ORDERS_FRAME_MAX).collect();
        self.step(|downlink, parent| downlink.hand_down(waiting, parent)).await
    }

    fn take_waiting(&mut self) -> impl Iterator<Item = Down> {
        std::iter::from_fn(|| Some(*self.waiting.as_mut()?.try_recv().ok()?))
    }

    /// Carries out actions, each with what follows from it. There is no writer once the connection
    /// has ended.
    async fn carry_out(
        &mut self,
        actions: Vec<Action>,
        writer: Option<&FrameWriter>,
    ) -> Result<(), Over> {
        let mut actions = VecDeque::from(actions);
        while let Some(action) = actions.pop_front() {
            let mut more = Vec::new();
            match action {
                Action::Send(frame) => {
                    let sent = writer.map(|writer| writer.send(&frame)).transpose();
                    sent.map_err(|error| error.to_string())?;
                    if let (Frame::Welcome(_), Some(writer)) = (frame, writer) {
                        self.keep_alive(self.ticks_every(), writer);
                        let is_outdated = self.downlink().session().is_outdated();
                        self.options.shell.attach(self.connection, is_outdated, writer.clone());
                    }
                }
                Action::Close(why) => return Err(why),
                Action::Admit(below) => more = Box::pin(self.greeted(*below)).await,
                Action::AdmitBelow(below) => self.arrives(below),
                Action::Readmit(below, session) => self.readmit(*below, session),
                // The register closes the older session.
                Action::Attached(child, _) => Box::pin(self.register(child)).await,
                Action::Arrived(hello) => self.keys.admitted(&hello, false),
                Action::Left(node) => self.keys.has_left(&node),
                Action::TellAbove(left) => self.tell_above(left).await,
                Action::Offer => {
                    // On a busy node each step waits for those of all other sessions.
                    writer.inspect(|it| self.keep_alive(self.ticks_every(), it));
                    more = self.step(Downlink::offer).await;
                }
                Action::Changed(uid) => self.dirty.mark([uid]),
                Action::Serves(uids) => {
                    let child = self.downlink().attached().cloned();
                    if let Some(Attached { node, epoch, .. }) = child {
                        // Fails only when the node stops.
                        self.register.send(Serves { node, epoch, uids }).await.ok();
                    }
                }
                Action::Order(input) => self.options.orders.tell(input).await,
                Action::OrderAt(moment, input) => {
                    let (orders, clock) = (self.options.orders.clone(), self.options.clock);
                    task::spawn_local(async move {
                        sleep(moment.since(clock.steady())).await;
                        orders.tell(input).await;
                    });
                }
                Action::Holds(holds) => self.options.orders.tell(Message::Holds(holds)).await,
            }
            more.into_iter().rev().for_each(|action| actions.push_front(action));
        }
        Ok(())
    }

    async fn greeted(&mut self, below: Below) -> Vec<Action> {
        let decided = self.admit(&below).await;
        let (queue, waiting) = mpsc::channel(DOWN_QUEUE_MAX);
        self.waiting = Some(waiting);
        self.step(|downlink, parent| downlink.admitted(below, (decided, queue), parent)).await
    }

    /// Has it decided whether the child is let in. Where that takes long, its place is for others.
    async fn admit(&mut self, below: &Below) -> Decided {
        self.keys.check(&below.hello)?;
        self.meet_namesake(&below.hello).await?;
        // Members and relays, of which there are few, may always come in.
        if below.hello.role == Role::Leaf {
            self.place = Some(self.gate.pass().map_err(|ms| {
                let text = format!("too many nodes are attaching; retry in {ms} ms");
                Refused { reason: RefusedReason::Busy(ms), text }
            })?);
        }
        let from = self.peer.ip().to_string();
        let mut admitting = std::pin::pin!(admission::admit(below, &from, &self.options));
        if let Ok(decided) = timeout(Duration::from_millis(INSIDE_MS_MAX), &mut admitting).await {
            return decided;
        }
        self.place = None;
        admitting.await
    }

    /// What changes for a leaf the register tells its session; a relay's looks at all changes.
    async fn register(&mut self, Attached { uid, node, epoch, role }: Attached) {
        let Some(hello) = self.downlink().session().child().cloned() else { return };
        self.keys.admitted(&hello, true);
        self.members.admitted(&hello);
        let (heard, asked) = (self.heard.subscribe(), self.asked.clone());
        let register = Register {
            node,
            uid,
            epoch,
            role,
            peer: self.peer.to_string(),
            dirty: self.dirty.clone(),
            close: self.close.clone(),
            presence: Presence { installation: hello.installation, heard, asked },
        };
        // Fails only when the node stops.
        self.register.send(register).await.ok();
        if role == Role::Relay {
            self.dirty = self.options.state.watch_objects().await;
        }
    }

    async fn ended(mut self, over: Over) {
        let Some(Attached { node, epoch, .. }) = self.downlink().attached().cloned() else {
            tracing::debug!(peer = %self.peer, why = %over, "a connection closed before the node \
                attached");
            return;
        };
        // A node that stops says of nobody that it is lost.
        if self.options.stop.is_cancelled() {
            return;
        }
        self.waiting.iter_mut().for_each(mpsc::Receiver::close);
        let waiting = self.take_waiting().collect();
        let mut actions = Vec::from_iter(self.downlink().unsent(waiting));
        actions.extend(self.step(move |downlink, parent| downlink.end(&over, parent)).await);
        // Fails only when the node stops.
        self.register.send(Unregister { node, epoch }).await.ok();
        self.carry_out(actions, None).await.ok();
    }
}

/// What is to go down next; for ever nothing, before the child is let in.
async fn next(waiting: &mut Option<mpsc::Receiver<Box<Down>>>) -> Option<Box<Down>> {
    match waiting {
        Some(waiting) => waiting.recv().await,
        None => std::future::pending().await,
    }
}
