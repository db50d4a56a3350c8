//! The state actor: the one holder of what a node knows of the fleet, and of its events.
//!
//! Restarted by: nobody; it holds no connection and does no I/O, so that a panic in it is a defect
//! that ends the node, whose supervisor starts it again. Then all observations are made anew.
//!
//! Everybody else reads through `StateHandle::read` and is woken through `Dirty` sets.

mod events;
pub(crate) mod leases;
mod messages;
mod pauses;

use std::sync::{Arc, Mutex};

use actix::{Actor, Addr, Context};
pub use kraken_engine::fleet::node::Values;
use kraken_engine::{
    fleet::{
        Fleet,
        journal::Remembered,
        node::{self, Changes, Node},
        update::CfgUpdate,
    },
    model::{
        dsc::Stamp,
        event::{Event, EventId, EventLog, Happening},
        id::{Epoch, Name, Revision, Uid},
        object::Object,
        path::{Path, Pattern},
    },
    plan::catalog::Catalog,
};
use tokio::sync::watch;

use self::{messages::Ask, pauses::Pauses};
use crate::{
    clock::{Clock, Stamps},
    dirty::Dirty,
};

/// Messages that wait for the state actor at once. More wait with who sends them, one each:
/// everybody waits for the answer before the next.
pub const STATE_MAILBOX_MAX: usize = 4_096;

/// What the state actor holds.
pub struct State {
    node: Node,
    events: EventLog,
    event_count: u64,
    boot: u64,
    clock: Clock,
    stamps: Stamps,
    arrivals: watch::Sender<u64>,
    by_object: Vec<Watcher>,
    by_path: Vec<Dirty<(Uid, Path)>>,
    /// Marked when the node's own object changes, once it has had expressions.
    own: Dirty<()>,
}

/// Who is told of changed objects.
struct Watcher {
    dirty: Dirty<Uid>,
    /// Whether it is told of what this node's own deciders say, too.
    takes_own_words: bool,
}

/// What one look at one object saw: the object, when the look began, and the values.
pub type Seen = (Uid, Stamp, Values);

/// The actor round [`State`].
struct StateActor(State);

impl Actor for StateActor {
    type Context = Context<Self>;
}

/// The way to the state actor. Cheap to clone.
#[derive(Clone)]
pub struct StateHandle {
    address: Addr<StateActor>,
    arrivals: watch::Receiver<u64>,
    stamps: Stamps,
    pauses: Arc<Mutex<Pauses>>,
}

/// The state actor is gone: the node stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the node is stopping")]
pub struct Stopped;

impl StateHandle {
    /// Starts the state actor of `me` on the present arbiter.
    pub fn start(me: Name, catalog: Arc<Catalog>, clock: Clock, stamps: Stamps) -> Self {
        let (sender, arrivals) = watch::channel(0);
        let state = State {
            node: Node::new(me, catalog),
            events: EventLog::new(),
            event_count: 0,
            boot: clock.steady().get(),
            clock,
            stamps: stamps.clone(),
            arrivals: sender,
            by_object: Vec::new(),
            by_path: Vec::new(),
            own: Dirty::new(),
        };
        let address = StateActor::create(|context| {
            context.set_mailbox_capacity(STATE_MAILBOX_MAX);
            StateActor(state)
        });
        Self { address, arrivals, stamps, pauses: Arc::default() }
    }

    /// Runs a function over the state, after all that this caller has told it before.
    pub async fn ask<R: Send + 'static>(
        &self,
        ask: impl FnOnce(&mut State) -> R + Send + 'static,
    ) -> Result<R, Stopped> {
        self.address.send(Ask::new(ask)).await.map_err(|_| Stopped)
    }

    /// Reads the fleet.
    pub async fn read<R: Send + 'static>(
        &self,
        read: impl FnOnce(&Fleet) -> R + Send + 'static,
    ) -> Result<R, Stopped> {
        self.ask(|state| read(state.fleet())).await
    }

    /// Has the node take a step, and wakes whom that concerns.
    pub(crate) async fn change<R: Send + 'static>(
        &self,
        step: impl FnOnce(&mut Node, &mut dyn node::Clock) -> R + Send + 'static,
    ) -> Result<R, Stopped> {
        self.ask(|state| {
            let answer = step(&mut state.node, &mut state.stamps);
            state.announce();
            answer
        })
        .await
    }

    /// Has the state changed; waits until it has.
    async fn tell(&self, tell: impl FnOnce(&mut State) + Send + 'static) {
        let told = self.ask(|state| {
            tell(state);
            state.announce();
        });
        if told.await.is_err() {
            tracing::debug!("a state update arrived after the node stopped");
        }
    }

    /// This node saw values in a look that began at `stamp`; `None`: not known any more.
    pub async fn observe_one(&self, uid: Uid, stamp: Stamp, values: Values) {
        self.observe_all(vec![(uid, stamp, values)]).await;
    }

    /// The same of many looks, in their order.
    pub async fn observe_all(&self, seen: Vec<Seen>) {
        self.tell(move |State { node, clock, stamps, .. }| {
            node.fleet.set_ahead(stamps.ahead());
            for (uid, stamp, values) in seen.into_iter().filter(|it| !stamps.is_void(&it.1)) {
                node.observe(uid, &stamp, values, clock.steady());
            }
        })
        .await;
    }

    /// The deciders of this node say something about objects, and something happened besides. The
    /// reconciler, whose words these are, is not woken by them.
    pub async fn publish_all(&self, words: Vec<(Uid, Values)>, happened: Vec<Happening>) {
        let words: Vec<Seen> =
            words.into_iter().map(|(uid, values)| (uid, self.stamps.next(), values)).collect();
        self.tell(move |state| {
            let now = state.clock.steady();
            for (uid, stamp, values) in words {
                let stamp = if state.stamps.is_void(&stamp) { state.stamps.next() } else { stamp };
                state.node.publish(uid, &stamp, values, now);
            }
            state.record(happened);
        })
        .await;
    }

    /// What this node held of objects when its last life ended.
    pub async fn recall(&self, remembered: Remembered) {
        self.tell(move |state| state.node.recall(remembered, &mut state.stamps)).await;
    }

    /// All writes of Cfg up to `revision` are known, and have made objects so, or removed them.
    pub async fn follow(&self, revision: Revision, set: Vec<Arc<Object>>, removed: Vec<Uid>) {
        let update = CfgUpdate { set, gone: removed, reached: Some(revision), ..<_>::default() };
        self.tell(move |state| state.node.update(update, &mut state.stamps)).await;
    }

    /// Sets the epoch of a member's Cfg.
    pub async fn set_epoch(&self, epoch: Epoch) {
        self.tell(move |state| state.node.fleet.set_epoch(epoch)).await;
    }

    /// What can be declared and done has changed.
    pub async fn set_catalog(&self, catalog: Arc<Catalog>) {
        self.tell(move |state| state.node.set_catalog(catalog, &mut state.stamps)).await;
    }

    /// These are the paths at which modules of this node look, as long as it lives.
    pub async fn set_looks(&self, looks: Vec<Pattern>) {
        self.tell(move |state| state.node.set_looks(looks, &mut state.stamps)).await;
    }

    /// This node is a relay.
    pub(crate) async fn begin_relay(&self) {
        self.tell(|state| state.node.begin_relay()).await;
    }

    /// What this node sees of an object from now on is told afresh, once.
    pub async fn renew(&self, uid: Uid) {
        let stamp = self.stamps.next();
        self.tell(move |state| {
            if !state.stamps.is_void(&stamp) {
                state.node.fleet.renew(uid, &stamp);
            }
        })
        .await;
    }

    /// Something happened here.
    pub async fn record(&self, happening: Happening) {
        self.tell(move |state| state.record(vec![happening])).await;
    }

    /// A set in which every object is marked whose Cfg or Dsc changes from now on. Dropping it ends
    /// that.
    pub async fn watch_objects(&self) -> Dirty<Uid> {
        self.watch(true).await
    }

    /// The same without what this node's own deciders say.
    pub(crate) async fn watch_for_deciders(&self) -> Dirty<Uid> {
        self.watch(false).await
    }

    /// A set that is marked whenever this node's Cfg or Dsc changes, once it has had expressions.
    pub(crate) async fn watch_own(&self) -> Dirty<()> {
        self.ask(|state| state.own.clone()).await.unwrap_or_else(|_| Dirty::new())
    }

    async fn watch(&self, takes_own_words: bool) -> Dirty<Uid> {
        let dirty = Dirty::new();
        let watcher = Watcher { dirty: dirty.clone(), takes_own_words };
        self.tell(move |state| state.by_object.push(watcher)).await;
        dirty
    }

    /// A set in which every path is marked whose observation changes from now on, where this node
    /// speaks for it.
    pub async fn watch_paths(&self) -> Dirty<(Uid, Path)> {
        let dirty = Dirty::new();
        let watching = dirty.clone();
        self.tell(move |state| state.by_path.push(watching)).await;
        dirty
    }

    /// The node's stamps.
    pub fn stamps(&self) -> &Stamps {
        &self.stamps
    }
}

impl State {
    /// The fleet.
    pub fn fleet(&self) -> &Fleet {
        &self.node.fleet
    }

    /// Wakes those whom the node's changes concern.
    fn announce(&mut self) {
        let Changes { outgoing, objects, published, happened, events } = self.node.changes();
        if !outgoing.is_empty() {
            self.by_path.retain(Dirty::is_shared);
            self.by_path.iter().for_each(|dirty| dirty.mark(outgoing.iter().cloned()));
        }
        if !objects.is_empty() || !published.is_empty() {
            self.by_object.retain(|watcher| watcher.dirty.is_shared());
            for Watcher { dirty, takes_own_words } in &self.by_object {
                let own = if *takes_own_words { &published[..] } else { &[] };
                dirty.mark(objects.iter().chain(own).copied());
            }
        }
        let evaluating = self.node.fleet.evaluating();
        if evaluating.is_some_and(|own| objects.contains(&own) || published.contains(&own)) {
            self.own.mark([()]);
        }
        for Happening { text, .. } in &happened {
            tracing::info!("{text}");
        }
        self.record(happened);
        self.keep(events);
    }

    fn record(&mut self, happened: Vec<Happening>) {
        let events = happened.into_iter().map(|happening| self.event(happening)).collect();
        self.keep(events);
    }

    fn event(&mut self, happening: Happening) -> Event {
        self.event_count += 1;
        let object = happening.uid.and_then(|uid| self.fleet().object(uid));
        Event {
            id: EventId {
                node: self.fleet().me().clone(),
                boot: self.boot,
                sequence: self.event_count,
            },
            time: self.clock.wall(),
            kind: happening.kind,
            uid: happening.uid,
            object: object.map(|object| object.key.clone()),
            revision: happening.revision,
            attempt: happening.attempt,
            text: happening.text,
        }
    }

    fn keep(&mut self, events: Vec<Event>) {
        if events.is_empty() {
            return;
        }
        for event in events {
            self.events.push(event);
        }
        self.arrivals.send_replace(self.events.last());
    }
}
