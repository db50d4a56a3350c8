//! What the routes speak for: one member's view of the quorum and of the fleet.

use std::{fmt, path::PathBuf, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use kraken_actors::{
    clock::Clock,
    quorum::{Consistency, Member, Quorum, QuorumError, read},
    registrar::Registrar,
    spans::Spans,
    state::StateHandle,
};
use kraken_engine::{
    model::{
        id::Name,
        path::Path,
        security::{Mode, Verb},
        time::Millis,
        value::Value,
    },
    store::Store,
};
use serde::de::DeserializeOwned;
use serde_json::Value as Json;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::{
    access::{Access, Caller},
    client::{self, Client, Credentials, Settings},
    hub::Hub,
    images::Images,
    memory::Budget,
    old::Old,
    problem::Problem,
    server::Limits,
};

/// Checks a value of a kind's path that its type takes: a text may have to be more than a text, as
/// the mode of a file. The error says what would be right.
pub type Meaning = fn(&Name, &Path, &Value) -> Result<(), String>;

/// What the routes speak for. Cheap to clone.
#[derive(Clone)]
pub struct Api {
    /// The node that serves.
    pub node: Name,
    /// The version of the binary.
    pub version: &'static str,
    /// The replicated Cfg.
    pub quorum: Arc<dyn Quorum>,
    /// What this member knows of the fleet.
    pub state: StateHandle,
    /// Its keys, its CA and its audit.
    pub registrar: Arc<Registrar>,
    /// The images of machines, and their files.
    pub images: Images,
    /// The folder in which each virtual machine of this host has one with its `console`.
    pub consoles: Option<PathBuf>,
    /// What modules ask of values beside their types.
    pub meaning: Meaning,
    /// The node's clock.
    pub clock: Clock,
    /// The way of the node's spans.
    pub spans: Spans,
    /// What every actor of the node says of itself, by name.
    pub observe: Arc<dyn Fn() -> BoxFuture<'static, Json> + Send + Sync>,
}

/// How long another member has for a question that can do without its answer.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);

impl Api {
    /// A client of another member, with this one's key once there is one.
    pub(crate) fn client_of(
        &self,
        member: &str,
        timeout: Duration,
    ) -> Result<Client, client::Error> {
        let settings = Settings { timeout, patience: Duration::ZERO, ..Settings::default() };
        let key = Some(self.registrar.tls().clone()).filter(|tls| tls.keyring().is_certified());
        let url = if key.is_some() { client::with_tls(member) } else { member.to_owned() };
        Client::with_credentials(&[url], settings, Credentials { key, ..Credentials::default() })
    }

    /// What another member answers, if it does.
    pub(crate) async fn ask_member<T: DeserializeOwned>(
        &self,
        member: &Member,
        path: &str,
    ) -> Option<T> {
        self.client_of(&member.http, MEMBER_TIMEOUT).ok()?.raw_get(path).await.ok()?.json().ok()
    }
}

impl fmt::Debug for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Api").field("node", &self.node).finish_non_exhaustive()
    }
}

/// What all requests of one server share.
pub(crate) struct Shared {
    pub(crate) api: Api,
    pub(crate) hub: Hub,
    pub(crate) access: Access,
    pub(crate) limits: Limits,
    pub(crate) memory: Budget,
    /// Cancelled when the server stops: streams end by themselves.
    pub(crate) shutdown: CancellationToken,
    /// One permit for each open stream.
    pub(crate) streams: Arc<Semaphore>,
    /// When the server started: positions in the stream of events belong to it.
    pub(crate) boot: Millis,
    /// The surface of the system that came before, where it is served.
    pub(crate) old: Option<Old>,
}

impl Shared {
    /// Waits until this member has applied all that is committed.
    pub(crate) async fn catch_up(&self) -> Result<(), QuorumError> {
        read(&*self.api.quorum, Consistency::Linearizable, |_| ()).await
    }

    /// The store as a caller sees it, if that is not all of it.
    pub(crate) async fn narrowed(&self, caller: &Caller) -> Result<Option<Store>, Problem> {
        let now = self.api.clock.wall();
        let view = caller.view(&self.api.registrar.tls().registry(), now)?;
        if view.is_none_or(|view| view.may(Verb::Read)) {
            return Ok(None);
        }
        let look = |store: &Store| {
            let view = caller.view(store.security(), now)?;
            Ok(view.filter(|view| !view.may(Verb::Read)).map(|view| store.seen_by(view)))
        };
        read(&*self.api.quorum, Consistency::Stale, look).await?
    }

    /// Counts a request that would be refused if security were required.
    pub(crate) fn tolerate(&self, caller: &Caller, what: String) {
        if self.api.registrar.tls().mode() == Mode::Enabled {
            self.access.tolerated.count(caller, &what, self.api.clock.wall());
        }
    }
}
