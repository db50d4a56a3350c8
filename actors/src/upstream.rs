//! The way from the modules of a node to the quorum: directly on a member, else through the sync
//! connection and each relay on the way.

mod blobs;

use std::{collections::BTreeMap, fmt, path::PathBuf, sync::Arc, time::Duration};

use futures_util::{FutureExt as _, future::BoxFuture};
use kraken_engine::{
    fleet::Fleet,
    model::{
        blob::BlobRef,
        command::{Outcome, Proposal, Refusal},
        event::{EventKind, Happening},
        id::{Epoch, Name, Revision},
        reach::{Call, Reach, ReachError, Request, Response},
        security::By,
    },
    store::{Served, Store},
};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

use crate::{
    clock::Clock,
    inventory::Inventory,
    quorum::{Consistency, Quorum, read},
    state::StateHandle,
    task,
};

/// Calls of one connection that are not answered yet; more wait for their turn.
pub(crate) const CALLS_MAX: usize = 16;
/// How long a call may take, with that wait.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a write is decided anew.
const RACES_MAX: usize = 4;
/// Characters of a reason that are kept.
const REASON_CHARS_MAX: usize = 512;

pub(crate) type Answer = Result<Response, ReachError>;
/// The calls that an uplink is to send.
pub type Calls = mpsc::Receiver<(Call, oneshot::Sender<Answer>)>;
type Serve = dyn Fn(Call) -> BoxFuture<'static, Answer> + Send + Sync;

/// Where the calls of a node go. The default answers none.
#[derive(Clone, Default)]
pub struct Upstream {
    calls: Option<(Name, Arc<Serve>)>,
    /// The node's own state, which answers while the quorum cannot be reached.
    state: Option<StateHandle>,
}

impl fmt::Debug for Upstream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Upstream")
    }
}

pub(crate) fn unavailable(why: impl ToString) -> ReachError {
    ReachError::Unavailable(why.to_string())
}

fn unreachable() -> ReachError {
    unavailable("no member can be reached")
}

impl Upstream {
    /// The calls of a node go to a function.
    pub fn to<F>(node: Name, serve: impl Fn(Call) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Answer> + Send + 'static,
    {
        Self { calls: Some((node, Arc::new(move |call| serve(call).boxed()))), state: None }
    }

    /// Of a leaf or a relay.
    pub fn below(node: Name) -> (Self, Calls) {
        let (queue, calls) = mpsc::channel(CALLS_MAX);
        let send = move |call| {
            let (queue, (answer, answered)) = (queue.clone(), oneshot::channel());
            async move {
                queue.send((call, answer)).await.map_err(|_| unreachable())?;
                answered.await.map_err(|_| unreachable())?
            }
        };
        (Self::to(node, send), calls)
    }

    /// Sets the node's own state.
    pub(crate) fn with_state(self, state: StateHandle) -> Self {
        Self { state: Some(state), ..self }
    }

    /// Allows only the calls that are within a reach.
    pub(crate) fn within(&self, reach: Reach) -> Self {
        let Some((node, serve)) = self.calls.clone() else { return self.clone() };
        let checked = Self::to(node, move |call| {
            let served = reach.check(&call.request).map(|()| serve(call));
            async { served.map_err(ReachError::Refused)?.await }
        });
        Self { state: self.state.clone(), ..checked }
    }

    /// Whether a restore or a recovery came after a revision. A node that is stopping cannot rule
    /// that out.
    pub(crate) async fn is_restored_after(&self, revision: Revision) -> bool {
        let Some(state) = &self.state else { return false };
        state.read(move |fleet| fleet.restored_at() > Some(revision)).await.unwrap_or(true)
    }

    /// Whether this node is frozen. A node that is stopping cannot rule that out.
    pub(crate) async fn is_frozen(&self) -> bool {
        let Some(state) = &self.state else { return false };
        let is_frozen = |it: &Fleet| it.node(it.me()).is_some_and(|own| own.frozen.is_some());
        state.read(is_frozen).await.unwrap_or(true)
    }

    /// The epoch of the node's Cfg, unless the node is stopping.
    pub(crate) async fn epoch(&self) -> Option<Epoch> {
        self.state.as_ref()?.read(Fleet::epoch).await.ok()
    }

    /// Asks for a module of this node.
    pub async fn ask(&self, module: &Name, request: Request) -> Answer {
        let (node, _) = self.calls.as_ref().ok_or_else(unreachable)?;
        self.pass(Call { node: node.clone(), module: module.clone(), request }).await
    }

    /// Passes on what a node asks.
    pub(crate) async fn pass(&self, call: Call) -> Answer {
        let (_, serve) = self.calls.as_ref().ok_or_else(unreachable)?;
        timeout(CALL_TIMEOUT, serve(call)).await.map_err(|_| unreachable())?
    }
}

/// Where calls end: at a member.
pub(crate) struct Server {
    pub(crate) node: Name,
    pub(crate) quorum: Arc<dyn Quorum>,
    pub(crate) state: StateHandle,
    pub(crate) clock: Clock,
    /// The reach of the modules that are compiled in.
    pub(crate) compiled: BTreeMap<String, Reach>,
    pub(crate) inventory: Inventory,
    /// The folder of the blob store.
    pub(crate) blobs: PathBuf,
}

impl Server {
    pub(crate) fn into_upstream(self) -> Upstream {
        let server = Arc::new(self);
        Upstream::to(server.node.clone(), move |call| server.clone().serve(Arc::new(call)))
    }

    async fn decide(
        &self,
        call: Arc<Call>,
        consistency: Consistency,
    ) -> Result<Served, ReachError> {
        let store = read(&*self.quorum, consistency, Store::clone).await.map_err(unavailable)?;
        let (reach, term) = (
            self.compiled.get(call.module.as_str()).cloned(),
            self.quorum.leadership().borrow().term,
        );
        let served = task::spawn_blocking(move || store.serve(&call, reach.as_ref(), term));
        served.await.map_err(unavailable)?.map_err(ReachError::Refused)
    }

    async fn serve(self: Arc<Self>, call: Arc<Call>) -> Answer {
        if let Request::Nodes { file, template, known } = &call.request {
            return self.inventory.serve(&self.state, (&call.node, file), *template, *known).await;
        }
        if let Some(piece) = BlobRef::requested(&call.request) {
            return self.blob(&call.node, piece).await;
        }
        if matches!(call.request, Request::Package(..) | Request::Changes(..))
            && let Ok(Served::Answer(response)) =
                self.decide(call.clone(), Consistency::Stale).await
        {
            return Ok(response);
        }
        for _ in 0..RACES_MAX {
            if let Some(response) = self.write(&call).await? {
                return Ok(response);
            }
        }
        Err(unavailable("others keep writing the same objects"))
    }

    /// `None`: another write came between the decision and this one.
    async fn write(&self, call: &Arc<Call>) -> Result<Option<Response>, ReachError> {
        let command = match self.decide(call.clone(), Consistency::Linearizable).await? {
            Served::Answer(response) => return Ok(Some(response)),
            Served::Propose(command) => command,
        };
        let (author, by) =
            (format!("module {}@{}", call.module, call.node), Some(By::engine(&self.node)));
        let proposal = Proposal { request: None, author, at: self.clock.wall(), command, by };
        let revision = match self.quorum.propose(proposal).await.map_err(unavailable)? {
            Outcome::Applied { revision, .. } => revision,
            Outcome::Refused(
                Refusal::Precondition { .. } | Refusal::Exists(_) | Refusal::StaleTerm { .. },
            ) => return Ok(None),
            Outcome::Refused(refusal) => return Err(ReachError::Refused(refusal.to_string())),
        };
        if let Request::Propose(uid, path, _, why) = &call.request {
            let text = format!("{} decides {path}: {why:.REASON_CHARS_MAX$}", call.module);
            let (kind, uid, revision) = (EventKind::Module, Some(*uid), Some(revision));
            self.state.record(Happening { kind, uid, revision, attempt: None, text }).await;
        }
        Ok(Some(Response::Written(revision)))
    }
}
