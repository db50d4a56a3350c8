//! The line of a child to its parents: dials, moves frames between the connection and the child,
//! and dials anew whenever the connection ends, whom and when [`Dials`] says.
//!
//! Its owner holds the [`Child`](kraken_engine::fleet::sync::child::Child) and carries out the
//! child's effects other than sending. A node owns one line; a load test owns many. The line must
//! not know which.

use std::{
    future::Future,
    net::IpAddr,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use kraken_engine::{
    fleet::sync::{
        HEARTBEAT_MS, STALLED_AFTER_MS,
        child::Effect,
        frame::{Frame, RefusedReason},
        parents::{self, Dials, Ended, Parent, REDIAL_MAX_MS},
    },
    model::{
        id::Name,
        security::Class,
        shell::{ShellCall, ShellReply},
    },
};
use kraken_tls::{Peer, Protocol, Tls};
use tokio::time::{Instant, sleep, timeout};

use super::{calls::Caller, input::Input, search::Search};
use crate::{
    shell::Shell,
    state::Stopped,
    upstream::Calls,
    wire::{self, FrameReader, FrameWriter},
};

/// How long a connection may take to stand.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a frame may wait for room before another session is tried.
const SEND_TIMEOUT: Duration = Duration::from_millis(STALLED_AFTER_MS);
/// A timer that is due only this much too late is not set again.
const TICK_SLACK: Duration = Duration::from_millis(5);
/// A session that held for so long was a good one.
const GOOD_AFTER: Duration = Duration::from_millis(REDIAL_MAX_MS);

/// Who has a line.
pub trait Owner {
    /// Something that the owner has to say.
    type Outgoing;

    /// Hands something to the child; answered with what to do.
    fn input(&mut self, input: Input) -> impl Future<Output = Result<Vec<Effect>, Stopped>>;

    /// Waits until there is something to say. Cancel safe.
    fn outgoing(&mut self) -> impl Future<Output = Result<Self::Outgoing, Stopped>>;

    /// Says it to the child; answered with what to do.
    fn say(&mut self, word: Self::Outgoing) -> impl Future<Output = Result<Vec<Effect>, Stopped>>;

    /// Does what is to be done, none of which is to send or to close; what follows from that is to
    /// be done at once.
    fn take(&mut self, effects: Vec<Effect>) -> impl Future<Output = Result<Vec<Effect>, Stopped>>;

    /// The longest time until the next tick, in milliseconds. It is asked after each event.
    fn ticks_every_ms(&self) -> u64 {
        HEARTBEAT_MS / 4
    }

    /// The reply to a request on a line that has no shell, as that of a simulated leaf.
    fn reply(&self, _: &ShellCall) -> Option<ShellReply> {
        None
    }

    /// The connection to a parent has failed or ended, for this reason.
    fn failed(&mut self, _parent: &str, _why: &str) {}

    /// The parent has lost its leader, or that is over.
    fn set_leaderless(&mut self, _: bool) {}

    /// A member has named these further parents.
    fn learned(&mut self, _: Vec<Parent>) -> impl Future<Output = ()> {
        std::future::ready(())
    }

    /// The connection has ended, and the child was told. `is_awaited`: the parent has said when to
    /// come back.
    fn cut_off(&mut self, is_awaited: bool) -> impl Future<Output = ()>;
}

/// Bytes that a line has moved since the start, the length before each frame included.
#[derive(Debug, Default)]
pub struct Traffic {
    sent: AtomicU64,
    received: AtomicU64,
}

impl Traffic {
    /// Bytes sent.
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Bytes received.
    pub fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }
}

/// Where a line leads.
#[derive(Debug, Clone)]
pub struct Destination {
    /// The node whose line it is: choices and pauses are spread by name.
    pub node: Name,
    /// The parents to try.
    pub parents: Vec<Parent>,
    /// The address to dial from; the kernel's choice where absent.
    pub from: Option<IpAddr>,
}

/// A line and its owner.
pub struct Line<O> {
    owner: O,
    dials: Dials,
    /// The configured parents, if it learns further ones.
    configured: Option<Vec<Parent>>,
    from: Option<IpAddr>,
    traffic: Arc<Traffic>,
    tls: Tls,
    caller: Caller,
    shell: Option<Shell>,
    search: Search,
}

/// Why a connection is over.
enum Over {
    /// The node stops.
    Stopped,
    /// Dial again.
    Redial(String),
    /// The parent has no leader, and the one at this address has.
    Found(String),
    /// The child has closed it. It dials again, after so many milliseconds if the parent said so.
    Closed(String, Option<u64>),
}

impl From<Stopped> for Over {
    fn from(_: Stopped) -> Self {
        Self::Stopped
    }
}

impl<O: Owner> Line<O> {
    /// A line that is not used yet.
    pub fn new(owner: O, way: Destination, traffic: Arc<Traffic>) -> Self {
        let Destination { node, parents, from } = way;
        Self {
            owner,
            dials: Dials::new(&node, parents),
            configured: None,
            from,
            traffic,
            tls: Tls::default(),
            caller: Caller::default(),
            shell: None,
            search: Search::default(),
        }
    }

    /// Has it enrol and dial with an identity.
    pub fn with_tls(self, tls: Tls) -> Self {
        Self { tls, ..self }
    }

    /// Has it send the calls of its node.
    pub fn with_calls(mut self, calls: Option<Calls>) -> Self {
        self.caller.queue = calls;
        self
    }

    /// Has it learn the addresses of the members, beginning with those that it knew before.
    pub(super) fn learning(mut self, configured: Vec<Parent>, known: Vec<Parent>) -> Self {
        self.dials.learn(known);
        Self { configured: Some(configured), ..self }
    }

    pub(super) fn with_shell(self, shell: Shell) -> Self {
        Self { shell: Some(shell), ..self }
    }

    /// Who has the line.
    pub fn owner_mut(&mut self) -> &mut O {
        &mut self.owner
    }

    /// Keeps the child attached until its owner stops. Must be called within a set of local tasks,
    /// such as an arbiter. Whoever drops it ends the connection.
    pub async fn keep_attached(mut self) {
        loop {
            let started = Instant::now();
            let parent = self.dials.dial().unwrap_or_default().to_owned();
            let (why, deferred, better) = match Box::pin(self.attach(parent.clone())).await {
                Over::Stopped => return,
                Over::Redial(why) => (why, None, None),
                Over::Found(it) => {
                    (format!("it has no quorum; moving to {it}, which has one"), None, Some(it))
                }
                Over::Closed(why, deferred) => (why, deferred, None),
            };
            tracing::debug!(%parent, %why, "no connection to the parent");
            self.owner.failed(&parent, &why);
            let held = started.elapsed() > GOOD_AFTER;
            let ended = if held { Ended::Lost } else { Ended::Failed };
            let ended = deferred.map_or(ended, Ended::Deferred);
            if self.owner.input(Input::Disconnected).await.is_err() {
                return;
            }
            self.owner.cut_off(deferred.is_some()).await;
            sleep(Duration::from_millis(self.dials.ended(ended))).await;
            if let Some(address) = better {
                self.dials.prefer(&address);
            }
        }
    }

    async fn attach(&mut self, parent: String) -> Over {
        if parent.is_empty() {
            return Over::Redial("no parent is configured".to_owned());
        }
        // Members get their certificates from their registrars.
        let enrols = self.tls.options().is_some_and(|own| own.class != Class::Member);
        if enrols && let Err(error) = self.tls.prepare(&parent).await {
            return Over::Redial(error.to_string());
        }
        let dial = self.tls.dial(&parent, Protocol::Sync, self.from);
        let stream = match timeout(CONNECT_TIMEOUT, dial).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => return Over::Redial(error.to_string()),
            Err(_) => return Over::Redial("it does not answer".to_owned()),
        };
        let (peer, received) = (stream.peer().clone(), self.traffic.received());
        let (mut reader, writer) = wire::split(stream);
        let over = self.session((parent, &peer), &mut reader, &writer).await;
        self.caller.reset(false);
        self.set_leaderless(false);
        // In TLS 1.3 a client learns only after its handshake that its certificate is refused.
        // A parent that is merely too busy to answer says nothing about the certificate.
        let has_given_up = matches!(over, Err(Over::Closed(..)));
        if peer.is_tls && self.traffic.received() == received && !has_given_up {
            self.tls.doubt();
        }
        match over {
            Ok(()) => Over::Redial("the parent closed the connection".to_owned()),
            Err(over) => over,
        }
    }

    async fn session(
        &mut self,
        (parent, peer): (String, &Peer),
        reader: &mut FrameReader,
        writer: &FrameWriter,
    ) -> Result<(), Over> {
        let mut hello = self.owner.input(Input::Connected(parent.clone())).await?;
        for effect in &mut hello {
            if let Effect::Send(Frame::Hello(hello)) = effect {
                hello.anchors = self.tls.options().map(|_| self.tls.anchors().version);
            }
        }
        self.carry_out(hello, writer).await?;
        tracing::debug!(%parent, "connected");
        let mut tick = pin!(sleep(self.next_tick()));
        let mut is_welcome = false;
        let keep_alive = |period| writer.keep_alive(period, || Frame::KeepAlive);
        loop {
            let due = Instant::now() + self.next_tick();
            if due + TICK_SLACK < tick.deadline() {
                tick.as_mut().reset(due);
            }
            let effects = tokio::select! {
                frame = reader.next() => match frame {
                    Ok(Some((Frame::Shell(number, call), _))) if is_welcome => {
                        if let Some(shell) = &self.shell {
                            shell.serve(number, *call, writer.clone());
                        } else if let Some(reply) = self.owner.reply(&call) {
                            self.send(&Frame::ShellReply(number, Box::new(reply)), writer).await?;
                        }
                        continue;
                    }
                    Ok(Some((frame, size))) => {
                        self.traffic.received.fetch_add(size, Ordering::Relaxed);
                        if matches!(frame, Frame::Welcome(_)) {
                            is_welcome = true;
                            keep_alive(self.next_tick());
                        }
                        self.receive(frame, peer).await?
                    }
                    Ok(None) => return Ok(()),
                    Err(error) => return Err(Over::Redial(error.to_string())),
                },
                word = self.owner.outgoing() => self.owner.say(word?).await?,
                Some(call) = self.caller.next() => vec![Effect::Send(call)],
                address = self.search.found() => return Err(Over::Found(address)),
                () = &mut tick => {
                    let effects = self.owner.input(Input::Tick).await?;
                    let period = self.next_tick();
                    tick.as_mut().reset(Instant::now() + period);
                    if is_welcome {
                        keep_alive(period);
                    }
                    effects
                }
            };
            self.carry_out(effects, writer).await?;
        }
    }

    /// Starts or ends the search for a better parent.
    fn set_leaderless(&mut self, is_leaderless: bool) {
        let search = is_leaderless.then(|| Search::start(&self.dials, self.tls.clone(), self.from));
        self.search = search.unwrap_or_default();
        self.owner.set_leaderless(is_leaderless);
    }

    fn next_tick(&self) -> Duration {
        Duration::from_millis(self.owner.ticks_every_ms())
    }

    async fn receive(&mut self, frame: Frame, from: &Peer) -> Result<Vec<Effect>, Stopped> {
        match &frame {
            Frame::Welcome(_) => self.caller.reset(true),
            Frame::Return(number, answer) => {
                self.caller.answered(*number, (**answer).clone());
                return Ok(Vec::new());
            }
            Frame::Anchors(anchors) => {
                self.tls.hear(anchors, from);
                return Ok(Vec::new());
            }
            Frame::HasLeader(has_leader) => {
                self.set_leaderless(!has_leader);
                return Ok(Vec::new());
            }
            Frame::Members(members) => {
                self.set_leaderless(false);
                if let Some(configured) = &self.configured {
                    let is_local = from.address.ip().is_loopback();
                    let learned = parents::learned(members, configured, is_local);
                    self.dials.learn(learned.clone());
                    self.owner.learned(learned).await;
                }
                return Ok(Vec::new());
            }
            // Behind a relay, that is how a member refuses a key.
            Frame::Refused(refused) if refused.reason == RefusedReason::Cluster => {
                self.tls.doubt();
            }
            _ => {}
        }
        self.owner.input(Input::Frame(Box::new(frame))).await
    }

    /// Carries effects out in their order: what is sent follows what was done before it.
    async fn carry_out(&mut self, effects: Vec<Effect>, writer: &FrameWriter) -> Result<(), Over> {
        let (mut others, mut over, mut deferred) = (Vec::new(), None, None);
        for effect in effects {
            match effect {
                Effect::Send(frame) => {
                    self.leave(std::mem::take(&mut others), writer).await?;
                    self.send(&frame, writer).await?;
                }
                Effect::Close(why) => over = Some(why),
                Effect::Defer(ms) => deferred = Some(ms),
                other => others.push(other),
            }
        }
        self.leave(others, writer).await?;
        over.map_or(Ok(()), |why| Err(Over::Closed(why, deferred)))
    }

    /// Leaves to the owner what is its own to do, and sends what follows from that.
    async fn leave(&mut self, effects: Vec<Effect>, writer: &FrameWriter) -> Result<(), Over> {
        if effects.is_empty() {
            return Ok(());
        }
        for effect in self.owner.take(effects).await? {
            if let Effect::Send(frame) = effect {
                self.send(&frame, writer).await?;
            }
        }
        Ok(())
    }

    async fn send(&self, frame: &Frame, writer: &FrameWriter) -> Result<(), Over> {
        let size = timeout(SEND_TIMEOUT, writer.send_in_turn(frame)).await;
        let size = size.map_err(|_| Over::Redial("the parent has stopped reading".to_owned()))?;
        let size = size.map_err(|error| Over::Redial(error.to_string()))?;
        self.traffic.sent.fetch_add(size, Ordering::Relaxed);
        Ok(())
    }
}
