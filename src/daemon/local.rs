//! The Unix socket of an agent, at which its own user gets its status without the quorum.
//!
//! A connection needs no request: the agent applies its pause file, writes one [`AgentStatus`] as
//! JSON and closes.

use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    time::Duration,
};

use kraken_actors::{node::Node, pause::Pause, state::StateHandle, task, uplink::UplinkHandle};
use kraken_engine::model::{id::Name, mutation::Lane, status::Status};
use kraken_tls::short_path;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{UnixListener, UnixStream},
    time::{sleep, timeout},
};

use crate::config::{AGENT_SOCKET, HTTP_PORT, RAFT_PORT, SYNC_PORT};

const ANSWER_WITHIN: Duration = Duration::from_secs(5);
const POLL_EVERY: Duration = Duration::from_millis(200);

/// What an agent reports about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AgentStatus {
    pub(crate) node: Name,
    pub(crate) version: String,
    /// The parent to which it is attached.
    pub(crate) parent: Option<String>,
    /// Whether that parent has no quorum.
    #[serde(default)]
    pub(crate) leaderless: bool,
    /// Why each parent that it has tried since has not taken it.
    pub(crate) failures: BTreeMap<String, String>,
    /// The members that it knows besides its configured parents.
    pub(crate) learned: Vec<String>,
    /// The revision of its desired state.
    pub(crate) revision: u64,
    pub(crate) paused: bool,
    pub(crate) phase: Option<String>,
    pub(crate) step: Option<String>,
    pub(crate) reason: Option<String>,
}

impl AgentStatus {
    /// Asks the agent of a data folder.
    pub(crate) async fn fetch(data: &Path) -> io::Result<Self> {
        let ask = async {
            let (_folder, socket) = short_path(&data.join(AGENT_SOCKET))?;
            let mut answer = Vec::new();
            UnixStream::connect(socket).await?.read_to_end(&mut answer).await?;
            io::Result::Ok(serde_json::from_slice(&answer)?)
        };
        timeout(ANSWER_WITHIN, ask).await?
    }

    /// Asks until it is attached to a working cluster, or `patience` is over.
    pub(crate) async fn settled(data: &Path, patience: Duration) -> io::Result<Self> {
        let deadline = tokio::time::Instant::now() + patience;
        loop {
            let status = Self::fetch(data).await;
            let is_attached = status.as_ref().is_ok_and(|it| it.detachment().is_none());
            if is_attached || tokio::time::Instant::now() >= deadline {
                return status;
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// Why it is not attached to a working cluster, and what to do about that.
    pub(crate) fn detachment(&self) -> Option<(String, String)> {
        if let Some(parent) = &self.parent {
            let cause = format!("{} gets no changes: its parent {parent} has no quorum", self.node);
            let remedy = "the agent is looking for another parent; run `kraken cluster \
                          status`, start members that are down, and stop any that were removed";
            return self.leaderless.then(|| (cause, remedy.to_owned()));
        }
        let causes = self.failures.iter().map(|(parent, why)| format!("{parent}: {why}"));
        let causes = Some(causes.collect::<Vec<_>>().join("; ")).filter(|it| !it.is_empty());
        let causes = causes.unwrap_or_else(|| "no parent has answered yet".to_owned());
        let has_port =
            |port: &u16| self.failures.keys().any(|it| it.ends_with(&format!(":{port}")));
        let remedy = match [HTTP_PORT, RAFT_PORT].into_iter().find(has_port) {
            Some(port) => format!(
                "port {port} is not for agents; name the parent with its sync port, {SYNC_PORT} \
                 by default"
            ),
            None if causes.contains("holds Cfg of epoch") => {
                "the agent's cached desired state is from a newer restore than this cluster's; to \
                 discard it, stop the agent, remove the folder sync in its data folder, and start it"
                    .to_owned()
            }
            None => {
                "the agent keeps trying; check its parents, the firewall and its token".to_owned()
            }
        };
        Some((format!("{} is not attached: {causes}", self.node), remedy))
    }
}

/// Answers until the process ends. An agent also works on a file system that has no sockets.
pub(super) fn serve(data: &Path, node: &Node) {
    let (path, pause, state) = (data.join(AGENT_SOCKET), Pause::of(data), node.state().clone());
    let listener = bind(&path).inspect_err(|error| tracing::warn!(%error, ?path, "cannot listen"));
    let (Ok(listener), Some(uplink)) = (listener, node.uplink().cloned()) else { return };
    task::spawn_local(async move {
        let mut was_paused = false;
        loop {
            let is_paused = pause.is_set();
            if std::mem::replace(&mut was_paused, is_paused) != is_paused {
                let now = if is_paused { "paused until `kraken agent resume`" } else { "resumed" };
                tracing::warn!("the agent is {now}");
            }
            let Ok((mut stream, _)) = listener.accept().await else {
                sleep(POLL_EVERY).await;
                continue;
            };
            let Some(status) = status(&pause, &state, &uplink).await else { return };
            let answer = serde_json::to_vec(&status).unwrap_or_default();
            drop(timeout(ANSWER_WITHIN, stream.write_all(&answer)).await);
        }
    });
}

fn bind(path: &Path) -> io::Result<UnixListener> {
    // The data folder is locked, so a file here is left from an earlier process.
    drop(fs::remove_file(path));
    let (_folder, short) = short_path(path)?;
    let listener = UnixListener::bind(short)?;
    fs::set_permissions(path, Permissions::from_mode(0o600))?;
    Ok(listener)
}

/// `None` once the node stops.
async fn status(pause: &Pause, state: &StateHandle, uplink: &UplinkHandle) -> Option<AgentStatus> {
    let paused = pause.apply(state).await.ok()?;
    let own = state.read(|fleet| {
        let seen = fleet.node(fleet.me()).and_then(|it| fleet.seen(it.uid));
        (fleet.me().clone(), seen.and_then(|it| Status::of_lane(it, Lane::Itself)))
    });
    let ((node, own), link) = (own.await.ok()?, uplink.observe()?);
    Some(AgentStatus {
        node,
        version: crate::config::VERSION.to_owned(),
        parent: link.parent.filter(|_| link.attached),
        leaderless: link.leaderless,
        failures: link.failures,
        learned: link.learned,
        revision: link.revision.get(),
        paused,
        phase: own.as_ref().map(|it| it.phase.as_str().to_owned()),
        step: own.as_ref().and_then(|it| it.step.clone()),
        reason: own.and_then(|it| it.reason),
    })
}
