//! Carries the requests of `kraken run`, `logs`, `drift`, `wait` and `upgrade` to a node.
//!
//! Each request has one prompt reply, so no node on the way keeps anything about a command.

mod jobs;
mod logs;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use futures_util::future::BoxFuture;
use kraken_engine::{
    fleet::{
        Fleet,
        order::in_flight::Connection,
        route::{Seen, first_to},
        sync::frame::Frame,
    },
    model::{
        id::Name,
        mutex::lock,
        shell::{ShellCall, ShellReply, ShellRequest},
        upgrade::{UpgradeRequest, UpgradeState},
    },
};
use tokio::{
    sync::oneshot,
    task,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use self::jobs::Jobs;
use crate::{
    host::HostHandle,
    orders::{Connections, Orders},
    state::StateHandle,
    wire::FrameWriter,
};

/// How long a reply is waited for.
const REPLY_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a command counts as running after a request for it was forwarded. Its caller repeats
/// that request every two seconds.
const FORWARDED_RUN_FOR: Duration = Duration::from_secs(4);
/// How long after its start a member waits for a route to a node. Agents and the other members
/// take a few seconds to attach.
const STARTUP_GRACE: Duration = Duration::from_secs(15);
/// Why a request is not delivered to a node that would not understand it.
pub const NEEDS_UPGRADE: &str = "its agent, or a node on the way, needs an upgrade";
/// How often a request is forwarded at most.
const FORWARDS_MAX: u32 = 16;

/// Executes the steps of an upgrade. Only the process that runs a node can replace its program.
pub type Upgrader =
    Box<dyn Fn(UpgradeRequest) -> BoxFuture<'static, Result<UpgradeState, String>> + Send + Sync>;

/// A node's part in remote commands. Cheap to clone.
#[derive(Clone)]
pub struct Shell(Arc<Inner>);

struct Inner {
    node: Name,
    data: PathBuf,
    state: StateHandle,
    host: HostHandle,
    connections: Connections,
    children: Mutex<BTreeMap<Connection, Child>>,
    jobs: Jobs,
    /// When a request for another node's command last passed through here.
    forwarded_run_at: Mutex<Option<Instant>>,
    upgrader: OnceLock<Upgrader>,
    started_at: Instant,
}

/// The connection of a child.
struct Child {
    writer: FrameWriter,
    /// Whether it is too old for any request but those of an upgrade.
    is_outdated: bool,
    count: u64,
    waiting: BTreeMap<u64, oneshot::Sender<ShellReply>>,
}

impl Shell {
    pub(crate) fn new(
        node: Name,
        data: &Path,
        (state, host): (&StateHandle, &HostHandle),
        orders: &Orders,
        stop: CancellationToken,
    ) -> Self {
        let (connections, children) = (orders.connections().clone(), Mutex::default());
        let (jobs, state, host) = (Jobs::new(node.clone(), stop), state.clone(), host.clone());
        Self(Arc::new(Inner {
            node,
            data: data.to_owned(),
            state,
            host,
            connections,
            children,
            jobs,
            forwarded_run_at: Mutex::default(),
            upgrader: OnceLock::new(),
            started_at: Instant::now(),
        }))
    }

    /// Accepts the steps of upgrades from now on.
    pub fn accept_upgrades(&self, upgrader: Upgrader) {
        self.0.upgrader.get_or_init(|| upgrader);
    }

    /// Whether a restart would end a step, or a remote command on this node or behind it.
    pub async fn is_busy(&self) -> bool {
        let forwarded = *lock(&self.0.forwarded_run_at);
        forwarded.is_some_and(|it| it.elapsed() < FORWARDED_RUN_FOR)
            || !self.0.jobs.is_empty()
            || self.0.host.observe().await.is_some_and(|it| !it.attempts.is_empty())
    }

    /// Sends a request from this member to a node, once.
    pub async fn ask(&self, to: &Name, request: ShellRequest) -> ShellReply {
        let (members, node) = (self.0.connections.members(), to.clone());
        match self.0.state.read(move |fleet| first_to(&node, &Seen::new(fleet, &members))).await {
            Ok(Ok(None)) => self.execute(request).await,
            Ok(Ok(Some(first))) => {
                self.forward(&first, ShellCall { to: to.clone(), hops: 0, request }).await
            }
            Ok(Err(_)) | Err(_) => not_connected(),
        }
    }

    /// Whether a request has not reached its node, and this member has started so recently that
    /// the node may still connect.
    pub fn may_connect_soon(&self, reply: &ShellReply) -> bool {
        self.0.started_at.elapsed() < STARTUP_GRACE && *reply == not_connected()
    }

    /// Answers a parent's request in a task of its own.
    pub(crate) fn serve(&self, number: u64, call: ShellCall, parent: FrameWriter) {
        let shell = self.clone();
        task::spawn_local(async move {
            let reply = if call.to == shell.0.node {
                shell.execute(call.request).await
            } else {
                shell.forward(&call.to.clone(), call).await
            };
            // If the connection has ended, the parent counts the request as lost.
            drop(parent.send_in_turn(&Frame::ShellReply(number, Box::new(reply))).await);
        });
    }

    async fn execute(&self, request: ShellRequest) -> ShellReply {
        let Inner { jobs, data, host, state, .. } = &*self.0;
        match request {
            ShellRequest::Start { job, command, timeout_ms } => {
                jobs.start(job, command, Duration::from_millis(timeout_ms)).await
            }
            ShellRequest::Inspect(request) => Box::pin(host.inspect(request))
                .await
                .map_or_else(ShellReply::Failed, ShellReply::Inspected),
            ShellRequest::Upgrade(request) => match self.0.upgrader.get() {
                Some(upgrade) => upgrade(request)
                    .await
                    .map_or_else(ShellReply::Failed, |it| ShellReply::Upgrade(Box::new(it))),
                None => ShellReply::Unreachable("it accepts no upgrade yet".to_owned()),
            },
            ShellRequest::Status | ShellRequest::PolledStatus => {
                if request == ShellRequest::PolledStatus
                    && let Err(why) = Box::pin(host.await_polls()).await
                {
                    return ShellReply::Failed(why);
                }
                let own = |fleet: &Fleet| {
                    ShellReply::status(fleet.node(fleet.me()).and_then(|it| fleet.seen(it.uid)))
                };
                state.read(own).await.unwrap_or_else(|_| not_connected())
            }
            ShellRequest::Wait(job) => jobs.wait(job).await,
            ShellRequest::Cancel(job) => jobs.cancel(job),
            ShellRequest::Read { source, cursor, lines } => {
                logs::read(data, source, cursor, lines).await
            }
        }
    }

    async fn forward(&self, next: &Name, call: ShellCall) -> ShellReply {
        let connection = self.0.connections.with_children(|it| Some(it.via(next)?.connection));
        let Some(connection) = connection.filter(|_| call.hops < FORWARDS_MAX) else {
            return not_connected();
        };
        if matches!(call.request, ShellRequest::Start { .. } | ShellRequest::Wait(_)) {
            *lock(&self.0.forwarded_run_at) = Some(Instant::now());
        }
        let (sender, reply) = oneshot::channel();
        let is_upgrade = matches!(call.request, ShellRequest::Upgrade(_));
        let (writer, number) = match lock(&self.0.children).get_mut(&connection) {
            None => return not_connected(),
            Some(child) if child.is_outdated && !is_upgrade => {
                return ShellReply::Unreachable(NEEDS_UPGRADE.to_owned());
            }
            Some(child) => {
                child.count += 1;
                child.waiting.retain(|_, it| !it.is_closed());
                child.waiting.insert(child.count, sender);
                (child.writer.clone(), child.count)
            }
        };
        let frame = Frame::Shell(number, Box::new(ShellCall { hops: call.hops + 1, ..call }));
        let exchange = async {
            writer.send_in_turn(&frame).await.ok()?;
            reply.await.ok()
        };
        timeout(REPLY_TIMEOUT, exchange).await.ok().flatten().unwrap_or(ShellReply::Lost)
    }

    pub(crate) fn attach(&self, connection: Connection, is_outdated: bool, writer: FrameWriter) {
        lock(&self.0.children)
            .insert(connection, Child { writer, is_outdated, count: 0, waiting: BTreeMap::new() });
    }

    pub(crate) fn detach(&self, connection: Connection) {
        lock(&self.0.children).remove(&connection);
    }

    /// A child can only answer what was sent to it.
    pub(crate) fn replied(&self, connection: Connection, number: u64, reply: ShellReply) {
        let waiting =
            lock(&self.0.children).get_mut(&connection).and_then(|it| it.waiting.remove(&number));
        drop(waiting.map(|sender| sender.send(reply)));
    }
}

fn not_connected() -> ShellReply {
    ShellReply::Unreachable("not connected".to_owned())
}
