//! Sync up: attaches this node to a parent, takes its Cfg from there, sends there what is seen
//! here.
//!
//! A leaf has one uplink and several addresses to try; a member has one uplink to every other
//! member, over which it tells what entered here. The protocol is `Child`, the connection is
//! dialled anew with jittered backoff whenever it ends.
//!
//! [`Uplink`] holds the `Child`; the driver's task owns the connection. Restarted by: nobody; a
//! panic in it is a defect that ends the node.

mod calls;
mod cfg_cache;
mod confirmer;
mod driver;
pub mod input;
pub mod line;
mod search;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use kraken_engine::{
    fleet::sync::{
        cached::CachedCfg,
        child::{Child, Effect, Identity},
        parents::Parent,
    },
    model::{
        id::{ClusterId, Name},
        installation::Installation,
        manifest::Manifest,
    },
    plan::catalog::Catalog,
};
use kraken_tls::Tls;
use tokio_util::sync::CancellationToken;

pub use self::cfg_cache::CfgCache;
use self::{
    input::{Input, UplinkSnapshot},
    line::Traffic,
};
use crate::{
    above::AboveEnd, clock::Clock, orders::Orders, reconciler::ReconcilerHandle, shell::Shell,
    spans::Spans, state::StateHandle, upstream::Calls,
};

/// What an uplink is made of.
pub struct UplinkOptions {
    /// What modules here and below ask of the quorum.
    pub calls: Option<Calls>,
    /// Who attaches.
    pub identity: Identity,
    /// The addresses to try, `host:port`.
    pub parents: Vec<Parent>,
    /// What the node knows.
    pub state: StateHandle,
    /// Told when the node's object is removed; `None` on a member, which learns of it from the
    /// quorum.
    pub reconciler: Option<ReconcilerHandle>,
    /// Orders that come down, and answers that go up.
    pub(crate) orders: Orders,
    pub(crate) shell: Shell,
    /// The member that is attached to; `None` on a leaf, which has one uplink.
    pub toward: Option<Name>,
    /// The manifests that are declared here; `None` on a member, which has them of the quorum.
    pub manifests: Option<Vec<Manifest>>,
    /// Where Cfg is kept over restarts; `None` on a member, which has it of the quorum.
    pub keep: Option<CfgCache>,
    /// What is below this node, where it is a relay.
    pub above: Option<AboveEnd>,
    /// Where the node is installed.
    pub(crate) installation: Option<Installation>,
    /// The node's clock.
    pub clock: Clock,
    /// The way of the node's spans, which are told of the cluster.
    pub spans: Spans,
    /// The identity of the node.
    pub tls: Tls,
    /// Ends the driver.
    pub stop: CancellationToken,
}

/// The way to an uplink. Cheap to clone.
#[derive(Clone)]
pub struct UplinkHandle {
    uplink: Arc<Mutex<Uplink>>,
    stop: CancellationToken,
}

/// A child, its clock, and what is known of its connections.
#[derive(Debug)]
pub struct Uplink {
    child: Child,
    clock: Clock,
    parent: Option<String>,
    /// Whether the parent has said that it has no leader.
    is_leaderless: bool,
    /// The members that are not among the configured parents.
    learned: Vec<Parent>,
    /// Why each parent that was tried since the last session has not taken the node.
    failures: BTreeMap<String, String>,
    connections: u64,
    traffic: Arc<Traffic>,
}

impl UplinkHandle {
    /// Starts an uplink on the present arbiter.
    pub async fn start(options: UplinkOptions) -> Self {
        let child = Child::new(options.identity.clone(), ClusterId::default(), Vec::new())
            .installed(options.installation);
        let child = match options.manifests.clone() {
            Some(manifests) => child.declaring(manifests),
            None => child,
        };
        let kept = options.keep.as_ref().and_then(CfgCache::load);
        let (child, kept) = match kept {
            Some(kept) => resuming(child, kept, &options).await,
            None => (child, None),
        };
        let learned = options.keep.iter().flat_map(|it| it.load_members(&options.parents));
        let uplink = Uplink { learned: learned.collect(), ..Uplink::new(child, options.clock) };
        let traffic = uplink.traffic().clone();
        let handle = Self { uplink: Arc::new(Mutex::new(uplink)), stop: options.stop.clone() };
        driver::spawn(handle.clone(), options, kept, traffic).await;
        handle
    }

    /// The uplink as it is; `None` once the node stops.
    pub fn observe(&self) -> Option<UplinkSnapshot> {
        (!self.stop.is_cancelled()).then(|| self.uplink().snapshot())
    }

    fn uplink(&self) -> MutexGuard<'_, Uplink> {
        self.uplink.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A child that holds what was kept, and by whose declarations the node decides from now on: a
/// parent that has the same tells them no more.
async fn resuming(
    child: Child,
    kept: CachedCfg,
    options: &UplinkOptions,
) -> (Child, Option<CachedCfg>) {
    match Catalog::build(&kept.manifests) {
        Ok(catalog) => {
            options.state.set_catalog(Arc::new(catalog)).await;
            (child.resuming(kept.clone()), Some(kept))
        }
        Err(problems) => {
            let problem = problems.first().map_or_default(ToString::to_string);
            tracing::warn!(problem, "the saved declarations can no longer be read");
            let own = options.manifests.clone().unwrap_or_default();
            (child.resuming(kept).declaring(own), None)
        }
    }
}

impl Uplink {
    /// A child that is not attached.
    pub fn new(child: Child, clock: Clock) -> Self {
        Self {
            child,
            clock,
            parent: None,
            is_leaderless: false,
            learned: Vec::new(),
            failures: BTreeMap::new(),
            connections: 0,
            traffic: Arc::default(),
        }
    }

    /// What its line counts.
    pub fn traffic(&self) -> &Arc<Traffic> {
        &self.traffic
    }

    /// The longest time until the child's next tick, in milliseconds.
    pub fn ticks_every_ms(&self) -> u64 {
        self.child.next_tick_ms(self.clock.steady())
    }

    /// Something came from the connection, the node or the clock; answered with what to do.
    pub fn take(&mut self, input: Input) -> Vec<Effect> {
        let now = self.clock.steady();
        match input {
            Input::Connected(parent) => {
                self.parent = Some(parent);
                self.connections += 1;
                self.child.connected(now)
            }
            Input::Disconnected => {
                self.parent = None;
                self.child.disconnected();
                Vec::new()
            }
            Input::Frame(frame) => self.child.receive(*frame, now),
            Input::Seen(changes) => self.child.offer_all(changes, now),
            Input::Happened(events) => self.child.record(events, now),
            Input::Answers(answers) => self.child.answer(answers, now),
            Input::Holds(holds) => self.child.pass_on(holds),
            Input::Arrives(below) => self.child.arrives(*below),
            Input::Leaves(left) => self.child.leaves(left),
            Input::Tick => self.child.tick(now),
        }
    }

    /// What is to be kept of the Cfg that is held.
    fn to_keep(&self) -> Option<CachedCfg> {
        self.child.kept()
    }

    /// The uplink as it is.
    pub fn snapshot(&self) -> UplinkSnapshot {
        let (observations, events) = self.child.backlog();
        UplinkSnapshot {
            parent: self.parent.clone(),
            learned: self.learned.iter().map(|it| it.address.clone()).collect(),
            failures: self.failures.clone(),
            leaderless: self.is_leaderless,
            attached: self.child.is_attached(),
            revision: self.child.revision(),
            connections: self.connections,
            bytes_sent: self.traffic.sent(),
            bytes_received: self.traffic.received(),
            waiting_observations: observations,
            waiting_events: events,
        }
    }
}
