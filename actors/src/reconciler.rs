//! The reconciler: drives the engine's [`Reconciler`], one on every node. The driver (`driver`)
//! wakes it, and carries out the actions that come back (`actions`).
//!
//! Restarted by: nobody; a panic in it is a defect that ends the node. Attempts in hand end with
//! the node's modules, and everything is decided anew from what is seen.

mod actions;
mod driver;
mod governing;
mod snapshot;
mod spans;

use std::sync::{Arc, Mutex, MutexGuard};

use kraken_engine::{
    fleet::node::reconciler::{OrderUpdate, Reconciler},
    model::{
        attempt::Attempted,
        id::{AttemptId, Name, Uid},
        mutex::lock,
    },
};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

pub use self::snapshot::{LaneSnapshot, ReconcilerSnapshot};
use crate::{
    clock::Clock,
    host::{AttemptEnded, HostHandle},
    orders::Orders,
    quorum::Quorum,
    spans::Spans,
    state::StateHandle,
};

/// Batches of answers about attempts that wait to be taken; at the bound those who answer wait.
pub const ANSWERS_MAX: usize = 256;

/// What a reconciler is made of.
pub(crate) struct ReconcilerOptions {
    /// The node.
    pub(crate) node: Name,
    /// What the node knows.
    pub(crate) state: StateHandle,
    /// Its modules.
    pub(crate) host: HostHandle,
    /// The way to the modules of other nodes.
    pub(crate) orders: Orders,
    /// News of what other nodes carry out.
    pub(crate) updates: mpsc::Receiver<OrderUpdate>,
    /// Where ended attempts are told.
    pub(crate) ends: mpsc::Receiver<AttemptEnded>,
    /// The quorum, on a member.
    pub(crate) quorum: Option<Arc<dyn Quorum>>,
    /// The node's clock.
    pub(crate) clock: Clock,
    /// The way of the node's spans.
    pub(crate) spans: Spans,
    /// Ends the driver.
    pub(crate) stop: CancellationToken,
}

/// The way to the reconciler. Cheap to clone.
#[derive(Clone)]
pub struct ReconcilerHandle {
    core: Arc<Mutex<Reconciler>>,
    clock: Clock,
    stop: CancellationToken,
}

impl ReconcilerHandle {
    /// Starts a reconciler on the present arbiter.
    pub(crate) async fn start(options: ReconcilerOptions) -> Self {
        let (clock, stop) = (options.clock, options.stop.clone());
        let core = Arc::new(Mutex::new(Reconciler::new(options.node.clone(), clock.steady())));
        let handle = Self { core, clock, stop };
        driver::spawn(handle.clone(), options).await;
        handle
    }

    /// The engine's part, for as long as it takes to decide.
    fn core(&self) -> MutexGuard<'_, Reconciler> {
        lock(&self.core)
    }

    /// The node's object was removed: decide nothing for it any more, and leave what runs.
    pub(crate) fn release(&self) {
        self.core().release(self.clock.steady());
    }

    /// The node has an object of its own: decide for it, also after an earlier one was removed.
    pub(crate) fn resume(&self) {
        self.core().resume();
    }

    /// The object of an attempt that is in flight.
    pub(crate) fn object_of(&self, attempt: &AttemptId) -> Option<Uid> {
        self.core().object_of(attempt)
    }

    /// The reconciler as it is; `None` once the node stops.
    pub fn observe(&self) -> Option<ReconcilerSnapshot> {
        (!self.stop.is_cancelled()).then(|| ReconcilerSnapshot::of(&self.core()))
    }
}

/// What happened to attempts, in order.
type Answers = Vec<(AttemptId, Attempted)>;
