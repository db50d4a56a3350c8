//! A member in memory: the port of the quorum over a store, and a state actor beside it, so that
//! the edge can be tried without a network, a disk or a vote.

use std::{net::SocketAddr, sync::Arc};

use futures_util::FutureExt;
pub use kraken_actors::quorum::memory::{BACKUP, MemoryQuorum, proposal};
use kraken_actors::{
    clock::{Clock, Stamps},
    registrar::{IDENTITY_FOLDER, Registrar, RegistrarOptions},
    spans::Spans,
    state::StateHandle,
};
use kraken_engine::{
    model::{
        command::Command,
        id::{Name, Revision},
        manifest::Manifest,
        security::Class,
    },
    plan::catalog::Catalog,
};
use kraken_provision::image::blobs::Blobs;
use kraken_tls::Tls;
use serde_json::json;
use tempfile::TempDir;
use tokio::{net::TcpListener, sync::oneshot};
use tokio_util::sync::CancellationToken;

use crate::{
    api::{Api, images::Images},
    request::limits::Limits,
    server::{CompatListeners, ServeError, Server, serve_with_compat},
};

/// A server over a member in memory.
pub struct Fixture {
    /// The member's quorum.
    pub quorum: Arc<MemoryQuorum>,
    /// What it was told of the fleet.
    pub state: StateHandle,
    /// What its routes speak for.
    pub api: Api,
    /// Where it listens.
    pub address: SocketAddr,
    /// Cancelled when it is to stop.
    pub shutdown: CancellationToken,
    /// The running server.
    pub server: Server,
    _folder: TempDir,
    _stop: oneshot::Sender<()>,
}

impl Fixture {
    /// A founded member `m1` that knows these modules.
    pub async fn start(manifests: Vec<Manifest>) -> Result<Self, ServeError> {
        let fixture = Self::start_with(Limits::default()).await?;
        fixture.quorum.found();
        fixture.declare(manifests).await;
        Ok(fixture)
    }

    /// A member `m1` that is not founded, with limits of its own.
    pub async fn start_with(limits: Limits) -> Result<Self, ServeError> {
        Self::start_named("m1", limits).await
    }

    /// A member that is not founded, with a name and limits of its own.
    pub async fn start_named(name: &str, limits: Limits) -> Result<Self, ServeError> {
        let listen = SocketAddr::from(([127, 0, 0, 1], 0));
        let bind = |source| ServeError::Bind { listen, source };
        let old = TcpListener::bind(listen).await.map_err(bind)?;
        Self::start_beside(name, limits, Some(old)).await
    }

    /// The same with the old surface's WebSocket at that listener, or without that surface.
    pub async fn start_beside(
        name: &str,
        limits: Limits,
        old: Option<TcpListener>,
    ) -> Result<Self, ServeError> {
        let listen = SocketAddr::from(([127, 0, 0, 1], 0));
        let refused = |why: &str| ServeError::Bind { listen, source: std::io::Error::other(why) };
        let name = Name::new(name).map_err(|_| refused("that is no name"))?;
        let quorum = Arc::new(MemoryQuorum::new(name.clone()));
        let clock = Clock::new();
        let (state, stop) =
            start_state(name.clone(), clock).await.ok_or_else(|| refused("no state actor"))?;
        kraken_actors::quorum::Quorum::observe_with(&*quorum, state.observer());
        let shutdown = CancellationToken::new();
        let observe = Arc::new(|| async { json!({ "state": { "objects": 0 } }) }.boxed());
        let folder = tempfile::tempdir().map_err(|_| refused("no folder"))?;
        let (version, port) = ("0.0.0-test", quorum.clone());
        let (state_handle, spans) = (state.clone(), Spans::default());
        let mut options = kraken_tls::Options::new(name.as_str(), Class::Member);
        options.folder = Some(folder.path().join(IDENTITY_FOLDER));
        options.trust_local_users = true;
        let tls = Tls::open(options).map_err(|_| refused("no identity"))?;
        quorum.tell(tls.clone());
        let registrar = Registrar::new(RegistrarOptions {
            compiled: Vec::new(),
            node: name.clone(),
            data: folder.path().to_owned(),
            tls,
            hosts: ["localhost", "127.0.0.1"].map(str::to_owned).into(),
            is_local: true,
            first_mode: kraken_engine::model::security::Mode::Open,
            quorum: quorum.clone(),
            state: state.clone(),
            clock,
        });
        let api = Api {
            shell: None,
            registrar,
            node: name,
            version,
            quorum: port,
            state: state_handle,
            serial: None,
            consoles: Some(folder.path().to_owned()),
            images: Images::new(Blobs::at(folder.path().to_owned())),
            meaning: |_, _, _| Ok(()),
            clock,
            spans,
            observe,
        };
        let bind = |source| ServeError::Bind { listen, source };
        let listener = TcpListener::bind(listen).await.map_err(bind)?;
        let old = old.map(|old| (old, None));
        let server = serve_with_compat(
            listener,
            CompatListeners { old, krake: None },
            api.clone(),
            (shutdown.clone(), limits),
        )?;
        let address = server.local_addr;
        Ok(Self { quorum, state, api, address, shutdown, server, _folder: folder, _stop: stop })
    }

    /// Declares modules, to the quorum and to the state actor.
    pub async fn declare(&self, manifests: Vec<Manifest>) {
        self.quorum.apply(&proposal(Command::Declare { manifests }));
        let catalog = self.quorum.look(|store| store.catalog().clone());
        self.state.set_catalog(catalog).await;
    }

    /// Tells the state actor of every object, as a member does by itself.
    pub async fn tell_objects(&self) {
        let objects = self.quorum.look(|store| store.objects().cloned().collect());
        self.state.follow(Revision::default(), objects, Vec::new()).await;
    }

    /// The address as a client wants it.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

/// Starts a state actor on a thread of its own, which ends with the sender.
async fn start_state(name: Name, clock: Clock) -> Option<(StateHandle, oneshot::Sender<()>)> {
    let (stop, stopped) = oneshot::channel::<()>();
    let (started, starting) = oneshot::channel();
    std::thread::spawn(move || {
        let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
            return;
        };
        tokio::task::LocalSet::new().block_on(&runtime, async move {
            let stamps = Stamps::new(name.clone(), clock);
            let state = StateHandle::start(name, Arc::new(Catalog::default()), clock, stamps);
            if started.send(state).is_ok() {
                // An error says that the fixture is gone, which is what this waits for.
                stopped.await.unwrap_or_default();
            }
        });
    });
    Some((starting.await.ok()?, stop))
}
