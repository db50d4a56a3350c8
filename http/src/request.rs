//! What the handlers of every API share: authentication, limits, reads, proposals and streams.

pub(crate) mod access;
pub(crate) mod call;
pub(crate) mod contact;
pub(crate) mod facts;
pub(crate) mod legacy;
pub(crate) mod limits;
pub(crate) mod memory;
pub(crate) mod metrics;
mod spans;
pub(crate) mod stream;
pub(crate) mod watch_buffer;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kraken_actors::quorum::{Consistency, QuorumError, read};
use kraken_engine::{
    model::{
        command::Txn,
        security::{Mode, Verb},
        time::Millis,
    },
    store::Store,
};
use kraken_manifest::parse::tree::Tree;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use self::{
    access::{Access, Caller},
    call::Call,
    contact::Contact,
    legacy::Old,
    limits::Limits,
    memory::Budget,
    watch_buffer::Hub,
};
use crate::{api::Api, problem::Problem};

/// What all requests of one server share.
pub(crate) struct Shared {
    pub(crate) api: Api,
    pub(crate) hub: Hub,
    pub(crate) contact: Contact,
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
    /// Finds the path template of a method and a path, for traces.
    pub(crate) route_template: fn(&str, &str) -> Option<String>,
    /// Translates a node list of hpc/kraken, which `apply` also accepts.
    pub(crate) translate_legacy_list: fn(&Call, Tree) -> BoxFuture<'_, Result<Txn, Problem>>,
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
