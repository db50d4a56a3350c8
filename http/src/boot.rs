//! What machines boot from. It has a listener of its own, so that a network in which machines boot
//! reaches nothing else of a member. Before they can ask here, [`Network`] gives them an address
//! and a loader.
//!
//! | request | by | answer |
//! |---|---|---|
//! | `GET /boot/loader/NAME` | UEFI | a loader |
//! | `GET /boot/MAC` | iPXE | its script, rendered from committed Cfg |
//! | `GET /boot/MAC/token` | iPXE | a second initrd with the token of this boot |
//! | `POST /boot/MAC/claim` | `kraken init` | for the token, once: the files of its node |
//! | `POST /boot/MAC/progress` | `kraken init` | nothing |
//! | `POST /boot/MAC/inventory` | a scout | whether it is to boot again |
//! | `GET /boot/images/NAME` | a machine that switches images | the digests of its files |
//! | `/boot/files/..` | all, and relays | the files of images, also from a [`Relay`] |
//!
//! All members answer the same, so that a machine goes on with the next where one is lost.

mod dhcp;
mod discovery;
mod enrolment;
mod files;
mod listener;
mod machines;
mod network;
mod relay;
mod router;
mod routes;
mod sendfile;
mod servers;
mod setup;

use std::{path::Path as FilePath, sync::Arc};

use kraken_actors::quorum::{Consistency, read};
use kraken_engine::{
    model::{
        boot::{PROBLEM, STAGE},
        command::{Command, Outcome, Proposal, Txn, engine_at},
        id::Uid,
        path::Path,
        security::By,
        value::Value,
    },
    store::Store,
};
use kraken_provision::net::loaders::Loaders;
pub use kraken_provision::{
    image::cpio::Archive,
    net::pool::{Pool, Subnet},
    protocol,
};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use self::machines::Machines;
pub use self::{
    dhcp::Dhcp,
    discovery::Discovery,
    network::{Network, NetworkError, Sockets},
    relay::Relay,
    servers::advertise,
};
use crate::{api::Api, problem::Problem};

/// What serves machines that boot, on a member.
pub struct Boot {
    api: Api,
    machines: Machines,
    loaders: Arc<Loaders>,
    discovery: Option<Discovery>,
    attest: Vec<String>,
}

impl Boot {
    /// Renders the Cfg of `api`. `files`: the folder of loaders, where there are some. Without
    /// `discovery`, machines that no node describes get no answer.
    pub fn new(api: Api, files: Option<&FilePath>, discovery: Option<Discovery>) -> Self {
        let machines = Machines::new(api.state.clone());
        let loaders = Arc::new(files.map_or_default(Loaders::read));
        Self { api, machines, loaders, discovery, attest: Vec::new() }
    }

    /// Has a command judge each claim of a machine, before it gets its files and its key.
    pub fn attested_by(self, attest: Vec<String>) -> Self {
        Self { attest, ..self }
    }

    /// Serves until the token is cancelled; machines that are being served are then cut off.
    pub async fn serve(self, listener: TcpListener, sockets: Sockets, shutdown: CancellationToken) {
        let boot = Arc::new(self);
        let routes = boot.clone();
        let http = listener::serve(listener, move |request| routes.clone().answer(request));
        let serving = async { tokio::join!(http, sockets.serve(boot.clone()), boot.discover()) };
        shutdown.run_until_cancelled(serving).await;
    }

    async fn read<R: Send>(
        &self,
        consistency: Consistency,
        look: impl FnOnce(&Store) -> R + Send,
    ) -> Result<R, Problem> {
        Ok(read(&*self.api.quorum, consistency, look).await?)
    }

    /// Commits a transaction. Whoever asked tries again where another member has come first.
    async fn commit(&self, txn: Txn) -> Result<(), Problem> {
        let (author, at) = (engine_at(&self.api.node), self.api.clock.wall());
        let proposal = Proposal {
            request: None,
            by: Some(By::engine(&self.api.node)),
            author,
            at,
            command: Command::Txn(txn),
        };
        match self.api.quorum.propose(proposal).await? {
            Outcome::Applied { .. } => Ok(()),
            Outcome::Refused(refusal) => Err(Problem::Unavailable(refusal.to_string())),
        }
    }

    /// Publishes how far a machine came, and what is wrong at that stage.
    async fn reached(&self, node: Uid, stage: &str, problem: Option<String>) {
        self.observe(node, [(STAGE, Some(stage.into())), (PROBLEM, problem.map(Into::into))]).await;
    }

    /// Publishes what keeps a machine from going on.
    async fn hindered(&self, node: Uid, problem: String) {
        self.observe(node, [(PROBLEM, Some(problem.into()))]).await;
    }

    async fn observe<const N: usize>(&self, node: Uid, values: [(&str, Option<Value>); N]) {
        let values = values.map(|(path, value)| (Path::constant(path), value));
        self.api.state.observe_one(node, self.api.state.stamps().next(), values.into()).await;
    }
}
