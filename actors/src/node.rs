//! A node: its actors, put together. The one place that knows who is handed what.

mod reports;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use kraken_engine::{
    fleet::sync::{child::Identity, frame::Role as ChildRole, parents::Parent},
    model::{
        id::Name, manifest::Manifest, object::Labels, path::Pattern, program::HOST_MODULE,
        reach::Reach,
    },
    plan::check::{Finding, sound},
};
use kraken_tls::Tls;
use serde_json::json;
use tokio::{net::TcpListener, sync::mpsc};
use tokio_util::sync::CancellationToken;

use crate::{
    above::{AboveEnd, above},
    clock::{Clock, Stamps},
    downlink::{AdmissionPolicy, DownlinkHandle, DownlinkOptions, clashes::Clashes},
    evaluator,
    feed::{self, FeedOptions, Peers},
    host::{self, AttemptEnded, HostError, HostHandle, HostOptions, programs::Programs},
    installation::installation_of,
    inventory::Inventory,
    journal,
    module::{Factory, Home, Report, reporter::REPORTS_MAX, secrets::Secrets},
    orders::{self, DriverOptions, Orders},
    pause::Pause,
    quorum::Quorum,
    reconciler::{ANSWERS_MAX, ReconcilerHandle, ReconcilerOptions},
    shell::Shell,
    spans::Spans,
    state::StateHandle,
    task,
    uplink::{CfgCache, UplinkHandle, UplinkOptions},
    upstream::{Calls, Server, Upstream},
};

/// Ended attempts that wait to be taken; at the bound they count as running.
pub const ENDS_MAX: usize = 1_024;
/// How long modules may take for their last work when the node stops.
pub const STOP_WITHIN: Duration = Duration::from_secs(15);

/// Where a leaf keeps the Cfg that it holds, below its data folder.
const CFG_FOLDER: &str = "sync";

/// Where a member keeps what was seen last, below its data folder.
pub const DSC_FOLDER: &str = "dsc";

/// Where a member keeps images and large sources, below its data folder.
pub const BLOBS_FOLDER: &str = "blobs";

/// Shows all actors of a node as they are.
pub type Observer = Arc<dyn Fn() -> BoxFuture<'static, serde_json::Value> + Send + Sync>;

/// What a node is made of.
pub struct NodeOptions {
    /// Its name, unique in the fleet.
    pub name: Name,
    /// What it is in the fleet.
    pub role: Role,
    /// Its data folder. Exists.
    pub data: PathBuf,
    /// The labels that it is registered with when it first attaches.
    pub labels: Labels,
    /// The modules that run on it.
    pub factories: Vec<Factory>,
    /// Their configurations, by module.
    pub module_configs: BTreeMap<String, serde_json::Value>,
    /// Manifests without a module, such as the base extensions.
    pub base: Vec<Manifest>,
    /// Its clock.
    pub clock: Clock,
    /// The way of its spans.
    pub spans: Spans,
    /// Its identity.
    pub tls: Tls,
    /// Makes the module that installs programs; without it there are none.
    pub installer: Option<fn(Programs) -> Factory>,
}

/// What a node is in the fleet.
pub enum Role {
    /// Votes, holds all Cfg and the merged Dsc, serves children.
    Member {
        /// The quorum that it is a member of, or will be.
        quorum: Arc<dyn Quorum>,
        /// Where children connect; bound already.
        sync: TcpListener,
    },
    /// Runs modules on itself.
    Leaf {
        /// Where parents are reached.
        parents: Vec<Parent>,
    },
    /// Does the same, and serves children in the place of members.
    Relay {
        /// Where parents are reached.
        parents: Vec<Parent>,
        /// Where children connect; bound already.
        sync: TcpListener,
    },
}

/// A node that cannot be.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The manifests do not fit together.
    #[error("the modules' manifests conflict: {}", list(.0))]
    Manifests(Vec<Finding>),
    /// The modules cannot be hosted.
    #[error("the module host cannot start")]
    Host(#[source] HostError),
    /// The listener cannot be used.
    #[error("the sync listener cannot be used")]
    Listen(#[source] std::io::Error),
}

fn list(problems: &[Finding]) -> String {
    problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

/// A running node. Its actors run on the arbiter on which it was started.
pub struct Node {
    handles: Handles,
    stop: CancellationToken,
    reaches: Vec<Reach>,
    shell: Shell,
}

#[derive(Clone)]
struct Handles {
    state: StateHandle,
    host: HostHandle,
    reconciler: ReconcilerHandle,
    side: Side,
}

#[derive(Clone)]
enum Side {
    Leaf(UplinkHandle),
    Relay { uplink: UplinkHandle, downlink: DownlinkHandle },
    Member { downlink: DownlinkHandle, peers: Peers },
}

impl Node {
    /// Starts a node. Must be called within an actix system.
    pub async fn start(options: NodeOptions) -> Result<Self, StartError> {
        let stop = CancellationToken::new();
        let mut manifests = options.base.clone();
        manifests.push(host::manifest());
        manifests.extend(options.factories.iter().map(|factory| factory.manifest().clone()));
        // As the store has them.
        manifests.sort_by(|one, other| one.module.cmp(&other.module));
        let catalog = Arc::new(sound(&manifests).map_err(StartError::Manifests)?);
        let (name, clock) = (options.name.clone(), options.clock);
        let stamps = Stamps::new(name.clone(), clock);
        let state = StateHandle::start(name.clone(), catalog, clock, stamps);
        state.set_looks(looks(&options.factories)).await;
        evaluator::start(&options.data, state.clone(), stop.clone()).await;
        let (upstream, calls) = upstream(&options, &state);
        let upstream = upstream.with_state(state.clone());
        let reaches = options.factories.iter().map(|factory| factory.reach().clone()).collect();
        let (host, ends, reported) = start_host(&options, &state, &upstream).await?;
        let quorum = match &options.role {
            Role::Member { quorum, .. } => Some(quorum.clone()),
            Role::Leaf { .. } | Role::Relay { .. } => None,
        };
        let (orders, inputs) = Orders::new();
        let shell = Shell::new(name.clone(), &options.data, (&state, &host), &orders, stop.clone());
        let (updates, updated) = mpsc::channel(ANSWERS_MAX);
        let (own_ends, own_ended) = mpsc::channel(ENDS_MAX);
        let driver = DriverOptions {
            node: name.clone(),
            state: state.clone(),
            host: host.clone(),
            quorum: quorum.clone(),
            clock,
            ends: own_ends,
            updates,
            stop: stop.clone(),
        };
        orders::start(orders.clone(), inputs, ends, driver);
        let reconciler = ReconcilerHandle::start(ReconcilerOptions {
            node: name,
            state: state.clone(),
            host: host.clone(),
            orders: orders.clone(),
            updates: updated,
            ends: own_ended,
            quorum,
            clock,
            spans: options.spans.clone(),
            stop: stop.clone(),
        });
        let reconciler = reconciler.await;
        task::spawn_local(reports::take_reports(
            reported,
            state.clone(),
            reconciler.clone(),
            orders.clone(),
        ));
        let parts = Parts {
            state: &state,
            reconciler: &reconciler,
            orders,
            manifests,
            stop: &stop,
            upstream,
            calls,
            shell: shell.clone(),
        };
        let side = start_side(options, parts).await?;
        Ok(Self { handles: Handles { state, host, reconciler, side }, stop, reaches, shell })
    }

    /// What the node knows.
    pub fn state(&self) -> &StateHandle {
        &self.handles.state
    }

    /// Its modules.
    pub fn host(&self) -> &HostHandle {
        &self.handles.host
    }

    /// The reach of those that are compiled in.
    pub fn reaches(&self) -> &[Reach] {
        &self.reaches
    }

    /// Runs commands and reads logs on any node that this one can reach.
    pub fn shell(&self) -> &Shell {
        &self.shell
    }

    /// Where children reach it; `None` on a leaf.
    pub fn sync_addr(&self) -> Option<SocketAddr> {
        match &self.handles.side {
            Side::Leaf(_) => None,
            Side::Member { downlink, .. } | Side::Relay { downlink, .. } => {
                Some(downlink.local_addr())
            }
        }
    }

    /// Its connection to a parent; `None` on a member.
    pub fn uplink(&self) -> Option<&UplinkHandle> {
        match &self.handles.side {
            Side::Leaf(uplink) | Side::Relay { uplink, .. } => Some(uplink),
            Side::Member { .. } => None,
        }
    }

    /// A function that shows all actors as they are, for `/v1/debug` and tests.
    pub fn observer(&self) -> Observer {
        let handles = self.handles.clone();
        Arc::new(move || Box::pin(observe(handles.clone())))
    }

    /// Ends sessions and modules. What modules leave running goes on.
    pub async fn stop(self) {
        self.stop.cancel();
        self.handles.host.stop(STOP_WITHIN).await;
    }
}

async fn observe(handles: Handles) -> serde_json::Value {
    let side = match &handles.side {
        Side::Leaf(uplink) => json!({ "uplink": uplink.observe() }),
        Side::Relay { uplink, downlink } => {
            json!({ "uplink": uplink.observe(), "downlink": downlink.observe().await })
        }
        Side::Member { downlink, peers } => {
            json!({ "downlink": downlink.observe().await, "uplinks": peers.observe().await })
        }
    };
    json!({
        "host": handles.host.observe().await,
        "reconciler": handles.reconciler.observe(),
        "state": handles.state.observe().await,
        "sync": side,
    })
}

/// Where modules look, and the host, which looks at the modules themselves.
fn looks(factories: &[Factory]) -> Vec<Pattern> {
    let host = host::manifest();
    let manifests = factories.iter().map(Factory::manifest).chain([&host]);
    let patterns = manifests.flat_map(|manifest| &manifest.discovers);
    patterns.filter_map(|text| Pattern::new(text).ok()).collect()
}

fn upstream(options: &NodeOptions, state: &StateHandle) -> (Upstream, Option<Calls>) {
    let (node, clock) = (options.name.clone(), options.clock);
    let Role::Member { quorum, .. } = &options.role else {
        let (upstream, calls) = Upstream::below(node);
        return (upstream, Some(calls));
    };
    let compiled = options
        .factories
        .iter()
        .map(|it| (it.manifest().module.clone(), it.reach().clone()))
        .collect();
    (
        Server {
            node,
            quorum: quorum.clone(),
            state: state.clone(),
            inventory: Inventory::new(quorum.clone(), &options.data.join(DSC_FOLDER), clock.wall()),
            blobs: options.data.join(BLOBS_FOLDER),
            clock,
            compiled,
        }
        .into_upstream(),
        None,
    )
}

async fn start_host(
    options: &NodeOptions,
    state: &StateHandle,
    upstream: &Upstream,
) -> Result<(HostHandle, mpsc::Receiver<AttemptEnded>, mpsc::Receiver<Report>), StartError> {
    let (reports, reported) = mpsc::channel(REPORTS_MAX);
    let (ends_tx, ends) = mpsc::channel(ENDS_MAX);
    let seed = options
        .name
        .as_str()
        .bytes()
        .fold(0_u64, |seed, byte| seed.wrapping_mul(31).wrapping_add(u64::from(byte)));
    let host = HostHandle::start(HostOptions {
        node: options.name.clone(),
        data: options.data.join("modules"),
        factories: options.factories.clone(),
        base: options.base.clone(),
        configs: options.module_configs.clone(),
        clock: options.clock,
        stamps: state.stamps().clone(),
        upstream: upstream.clone(),
        reports,
        ends: ends_tx,
        home: Home::Own,
        secrets: Secrets::of(options.tls.clone(), options.data.join("masks")),
        seed,
        spans: options.spans.clone(),
    });
    let host = host.await.map_err(StartError::Host)?;
    if let Some(installer) = options.installer {
        let programs =
            Programs { host: host.clone(), state: state.clone(), upstream: upstream.clone() };
        let module = (installer(programs.clone()), serde_json::Value::Null);
        programs.set(&Name::constant(HOST_MODULE), Some(module), Duration::ZERO).await;
    }
    Ok((host, ends, reported))
}

struct Parts<'a> {
    state: &'a StateHandle,
    reconciler: &'a ReconcilerHandle,
    orders: Orders,
    manifests: Vec<Manifest>,
    stop: &'a CancellationToken,
    upstream: Upstream,
    calls: Option<Calls>,
    shell: Shell,
}

/// Starts the uplink of a node that is below another one.
async fn start_uplink(
    options: &NodeOptions,
    role: ChildRole,
    parents: Vec<Parent>,
    above: Option<AboveEnd>,
    parts: Parts<'_>,
) -> UplinkHandle {
    let Parts { state, reconciler, orders, manifests, stop, calls, .. } = parts;
    // It fails only when the node stops.
    Pause::of(&options.data).apply(state).await.ok();
    let labels = options.labels.clone();
    let uplink = UplinkHandle::start(UplinkOptions {
        identity: Identity { node: options.name.clone(), role, labels },
        parents,
        state: state.clone(),
        reconciler: Some(reconciler.clone()),
        orders,
        toward: None,
        shell: parts.shell,
        calls,
        tls: options.tls.clone(),
        manifests: Some(manifests),
        keep: Some(CfgCache::new(options.data.join(CFG_FOLDER))),
        above,
        installation: Some(installation_of(&options.data)),
        clock: options.clock,
        spans: options.spans.clone(),
        stop: stop.clone(),
    });
    uplink.await
}

async fn start_side(options: NodeOptions, parts: Parts<'_>) -> Result<Side, StartError> {
    match options.role {
        Role::Leaf { ref parents } => {
            let parents = parents.clone();
            Ok(Side::Leaf(start_uplink(&options, ChildRole::Leaf, parents, None, parts).await))
        }
        Role::Relay { parents, sync } => {
            parts.state.begin_relay().await;
            let (above, end) = above();
            let downlink = DownlinkOptions {
                node: options.name.clone(),
                state: parts.state.clone(),
                admission: AdmissionPolicy::Above(above),
                upstream: parts.upstream.clone(),
                orders: parts.orders.clone(),
                clashes: Clashes::new(options.clock),
                shell: parts.shell.clone(),
                tls: options.tls.clone(),
                clock: options.clock,
                stop: parts.stop.clone(),
            };
            let downlink = DownlinkHandle::start(sync, downlink).await;
            let downlink = downlink.map_err(StartError::Listen)?;
            let rest = NodeOptions { role: Role::Leaf { parents: Vec::new() }, ..options };
            let uplink = start_uplink(&rest, ChildRole::Relay, parents, Some(end), parts).await;
            Ok(Side::Relay { uplink, downlink })
        }
        Role::Member { quorum, sync } => {
            let Parts { state, orders, manifests, stop, upstream, .. } = parts;
            journal::start(options.data.join(DSC_FOLDER), state.clone(), stop.clone()).await;
            let peers = feed::start(FeedOptions {
                node: options.name.clone(),
                labels: options.labels,
                manifests,
                shell: parts.shell.clone(),
                state: state.clone(),
                quorum: quorum.clone(),
                orders: orders.clone(),
                installation: installation_of(&options.data),
                tls: options.tls.clone(),
                clock: options.clock,
                stop: stop.clone(),
            });
            let peers = peers.await;
            let downlink = DownlinkHandle::start(
                sync,
                DownlinkOptions {
                    node: options.name,
                    state: state.clone(),
                    admission: AdmissionPolicy::Quorum(quorum),
                    upstream,
                    orders,
                    clashes: Clashes::new(options.clock),
                    shell: parts.shell.clone(),
                    tls: options.tls.clone(),
                    clock: options.clock,
                    stop: stop.clone(),
                },
            );
            let downlink = downlink.await.map_err(StartError::Listen)?;
            Ok(Side::Member { downlink, peers })
        }
    }
}
