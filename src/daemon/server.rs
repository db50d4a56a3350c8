//! `kraken server`: a member. Votes, holds all Cfg and the merged Dsc, serves clients over HTTP and
//! leaves over the sync port.
//!
//! A member that belongs to no cluster yet serves all the same and says so, so that it can be told
//! to found one or to join one.

use std::{
    net::{SocketAddr, TcpListener},
    sync::Arc,
    time::Duration,
};

use anyhow::Context as _;
use kraken_actors::{
    node::{BLOBS_FOLDER, Node, Role},
    registrar::{self, Registrar, RegistrarOptions},
    spans::Spans,
    task,
};
use kraken_engine::model::{id::Name, security::Class};
use kraken_http::{Api, Limits, Server, images::Images};
use kraken_modules::Plugins;
use kraken_provision::image::blobs::Blobs;
use kraken_raft::{Handle, MembershipError};
use kraken_tls::Tls;
use sd_notify::NotifyState;
use tokio::{sync::oneshot, time::sleep};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    agent::start_node, backups, boot, identity, peers, quorum::RaftQuorum, reload, traces::Traces,
};
use crate::{
    config::{Config, Listener, OLD_PORT},
    daemon::{self, Daemon, Endings, keep_watchdog, tell_systemd},
    exit::Failure,
    terminal::console::Console,
};

/// How long after a failure is tried again to found or to join.
const COME_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The folder of Raft below the data folder.
pub(crate) const RAFT_FOLDER: &str = "raft";
/// The Unix socket there.
const SOCKET: &str = "kraken.sock";

/// Run a member of the quorum
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    daemon: daemon::Args,
}

impl Args {
    /// Serves until told to end.
    pub(crate) fn run(self, plugins: Plugins, console: &Console) -> Result<(), Failure> {
        if self.daemon.upgrade.check {
            return self.daemon.check(plugins);
        }
        let Some(daemon) = Daemon::prepare(self.daemon, console)? else { return Ok(()) };
        daemon::run(None, serve(&daemon, plugins))?;
        daemon.upgrade.restart_if_asked()
    }
}

/// Where clients and leaves come in. Bound before anything else, so that it is known what to tell
/// the other members, and so that a port that is taken is told at once.
struct Listeners {
    http: TcpListener,
    old: Option<TcpListener>,
    boot: Option<boot::Ports>,
    sync: TcpListener,
}

impl Listeners {
    fn bind(config: &Config) -> Result<Self, Failure> {
        let (http, sync) = (bind(&config.http.listener, "http")?, bind(&config.sync, "sync")?);
        let boot = boot::Ports::open(&config.boot)?;
        // Last, as it may be anywhere.
        let old = if config.serves_old() { Some(bind_old(config)?) } else { None };
        Ok(Self { http, old, boot, sync })
    }
}

/// Binds the WebSocket of the old surface: for the same clients as the rest of it, unless that is
/// said otherwise. Whoever has not said where it is to be may run several members on one machine:
/// clients ask where it is, so that the usual port may be taken.
fn bind_old(config: &Config) -> Result<TcpListener, Failure> {
    let listen = config.old.listen;
    let host = config.http.listener.listen.ip();
    let usual = SocketAddr::from((host, OLD_PORT));
    match bind(&Listener::at(listen.unwrap_or(usual)), "old") {
        Err(_) if listen.is_none() => {
            let anywhere = SocketAddr::from((host, 0));
            let bound = bind(&Listener::at(anywhere), "old")?;
            let instead = address(&bound)?;
            tracing::info!(%usual, %instead, "the WebSocket of the legacy API uses another port");
            Ok(bound)
        }
        bound => bound,
    }
}

pub(crate) fn bind(listener: &Listener, table: &str) -> Result<TcpListener, Failure> {
    let bound = TcpListener::bind(listener.listen)
        .and_then(|bound| bound.set_nonblocking(true).map(|()| bound));
    bound.map_err(|error| {
        Failure::failed(format!("cannot listen on {} ({table}.listen): {error}", listener.listen))
            .hint(format!("choose another port: --set {table}.listen=ip:port"))
    })
}

/// Binds Krake's API, and returns the address that is advertised for it.
fn bind_krake(config: &Config) -> Result<Option<(tokio::net::TcpListener, String)>, Failure> {
    let Some(listener) = config.krake.listener() else { return Ok(None) };
    let bound = bind(&listener, "krake")?;
    let address = address(&bound)?;
    tracing::info!(krake = %address, "serving Krake's API");
    Ok(Some((
        tokio::net::TcpListener::from_std(bound).context("krake.listen")?,
        listener.advertised(address),
    )))
}

fn address(listener: &TcpListener) -> Result<SocketAddr, Failure> {
    Ok(listener.local_addr().context("a listener has no address")?)
}

async fn serve(daemon: &Daemon, plugins: Plugins) -> Result<(), Failure> {
    let mut endings = daemon.endings()?;
    let listeners = Listeners::bind(&daemon.config)?;
    let http_address = address(&listeners.http)?;
    let tls = identity::open(daemon, Class::Member)?;
    registrar::resume(&tls);
    let raft = start_raft(daemon, &listeners, &tls).await?;
    let quorum = RaftQuorum::new(raft.clone(), tls.clone(), daemon.name.clone(), &daemon.config);
    let sync = tokio::net::TcpListener::from_std(listeners.sync).context("sync.listen")?;
    let traces = Traces::start(&daemon.config.traces, &daemon.name)?;
    let (role, spans) = (Role::Member { quorum: quorum.clone(), sync }, traces.spans());
    let node = start_node(daemon, plugins, role, &spans, tls.clone()).await?;
    let api = api(daemon, &node, quorum.clone(), spans, tls);
    task::spawn(api.registrar.clone().keep());
    let shutdown = CancellationToken::new();
    let boot = boot::serve(&daemon.config, &api, listeners.boot, &shutdown)?;
    task::spawn(api.images.clone().keep(api.clone(), shutdown.clone()));
    let edge = Edge::serve(daemon, api, (listeners.http, listeners.old), shutdown)?;
    backups::start(&daemon.config, &daemon.name, quorum.clone());
    keep_watchdog(&node);
    reload::on_hangup(daemon, &node)?;
    tracing::info!(node = %daemon.name, http = %http_address, raft = %raft.local_addr(), "serving");
    let outcome = until_the_end(daemon, &raft, quorum, &mut endings).await;
    daemon.announce_end();
    outcome?;
    let stop = async {
        edge.stop().await;
        // Whatever became of it, it serves nobody any more.
        drop(boot.await);
        node.stop().await;
        raft.prepare_shutdown().await;
        raft.shutdown().await;
        traces.stop().await;
    };
    endings.within(stop).await
}

/// What clients are served of.
fn api(daemon: &Daemon, node: &Node, quorum: Arc<RaftQuorum>, spans: Spans, tls: Tls) -> Api {
    let registrar = Registrar::new(RegistrarOptions {
        compiled: node.reaches().to_vec(),
        node: daemon.name.clone(),
        data: daemon.config.node.data.clone(),
        tls,
        hosts: identity::hosts(daemon),
        is_local: identity::is_local(&daemon.config),
        first_mode: identity::first_mode(&daemon.config),
        quorum: quorum.clone(),
        state: node.state().clone(),
        clock: daemon.clock,
    });
    let qemu =
        daemon.config.modules.get(&Name::constant("power")).and_then(|power| power.get("qemu"));
    Api {
        node: daemon.name.clone(),
        version: env!("CARGO_PKG_VERSION"),
        quorum,
        shell: Some(node.shell().clone()),
        serial: Some(Arc::new(super::serial::consoles(&daemon.config, registrar.tls().clone()))),
        state: node.state().clone(),
        registrar,
        images: Images::new(Blobs::at(daemon.config.node.data.join(BLOBS_FOLDER))),
        consoles: qemu.and_then(|qemu| qemu.get("folder")?.as_str()).map(Into::into),
        meaning: kraken_modules::check,
        clock: daemon.clock,
        spans,
        observe: node.observer(),
    }
}

/// What serves clients.
struct Edge {
    server: Server,
    shutdown: CancellationToken,
}

impl Edge {
    fn serve(
        daemon: &Daemon,
        api: Api,
        (listener, old): (TcpListener, Option<TcpListener>),
        shutdown: CancellationToken,
    ) -> Result<Self, Failure> {
        let listener = tokio::net::TcpListener::from_std(listener).context("http.listen")?;
        let old = old.map(tokio::net::TcpListener::from_std).transpose().context("old.listen")?;
        let old = old.map(|old| (old, daemon.config.old.advertise.clone()));
        let limits = Limits {
            origins: daemon.config.http.cors_origins.clone(),
            old_insecure: daemon.config.old.insecure,
            certificate: identity::certificate(&daemon.config)?,
            socket: Some(daemon.config.node.data.join(SOCKET)),
            ..Limits::default()
        };
        let ending = (shutdown.clone(), limits);
        let krake = bind_krake(&daemon.config)?;
        let server = kraken_http::serve_with_compat(
            listener,
            kraken_http::CompatListeners { old, krake },
            api,
            ending,
        );
        let server = server.context("cannot serve clients")?;
        if let Some(old) = server.old_addr {
            tracing::info!(socket = %old, "serving the legacy API");
        }
        Ok(Self { server, shutdown })
    }

    /// Answers what is being asked, and ends.
    async fn stop(self) {
        self.shutdown.cancel();
        if let Err(error) = self.server.task.await {
            tracing::warn!(%error, "HTTP shutdown failed");
        }
    }
}

/// Waits until the process is told to end. An error is one that it cannot go on with.
async fn until_the_end(
    daemon: &Daemon,
    raft: &Handle,
    quorum: Arc<RaftQuorum>,
    endings: &mut Endings,
) -> Result<(), Failure> {
    let (refused, refusal) = oneshot::channel();
    let coming = come_to_a_cluster(daemon.config.clone(), quorum, refused);
    let _coming = AbortOnDropHandle::new(task::spawn(coming));
    let keeping = peers::keep(raft.clone(), daemon.config.node.data.clone());
    let _keeping = AbortOnDropHandle::new(task::spawn(keeping));
    tokio::select! {
        why = endings.next() => {
            tracing::info!(why, "ending");
            Ok(())
        }
        fatal = raft.fatal() => Err(anyhow::Error::new(fatal).into()),
        Ok(refusal) = refusal => Err(anyhow::Error::new(refusal).into()),
    }
}

async fn start_raft(daemon: &Daemon, listeners: &Listeners, tls: &Tls) -> Result<Handle, Failure> {
    let Config { node, http, raft, sync, .. } = &daemon.config;
    let data = node.data.join(RAFT_FOLDER);
    kraken_migration::migrate(&data).await.context(
        "the data of the earlier release is intact, but cannot be converted; its folder needs free \
         space beside it, and must not be a mount point. Remove the cause and start again",
    )?;
    let mut options = kraken_raft::Options::new(data, raft.listener.listen, daemon.name.clone());
    options.advertise.clone_from(&raft.listener.advertise);
    options.peers = peers::known(&daemon.config.cluster.join, &node.data);
    options.limits.snapshot_entries = raft.snapshot_entries;
    options.limits.keep_entries = raft.keep_entries.max(kraken_raft::KEEP_ENTRIES_MIN);
    options.limits.segment_bytes = raft.segment_bytes;
    options.tls = tls.clone();
    options.blobs = Some(Arc::new(backups::BackedUp(Blobs::at(node.data.join(BLOBS_FOLDER)))));
    options.level_hold = Some(daemon.upgrade.level_hold());
    let takes_plain = http.listener.insecure || http.listener.listen.ip().is_loopback();
    let scheme = if takes_plain { "http" } else { "https" };
    options.http = format!("{scheme}://{}", http.listener.advertised(address(&listeners.http)?));
    options.sync = sync.advertised(address(&listeners.sync)?);
    Ok(Handle::start(options).await.context("cannot start Raft")?)
}

/// Founds or joins as the configuration says, unless this is a member already. Tells a refusal;
/// what may succeed later is tried until it does.
///
/// A founder is ready once it has founded: the next command of whoever starts it needs the cluster.
/// Who joins is ready at once, as the others may be started after it.
async fn come_to_a_cluster(
    config: Config,
    raft: Arc<RaftQuorum>,
    refused: oneshot::Sender<MembershipError>,
) {
    if config.cluster.init && raft.is_member() && !identity::is_local(&config) {
        tracing::warn!(
            "remove cluster.init from the configuration: the cluster exists, and this member \
             would create a second one if it lost its data directory"
        );
    }
    let cluster = config.cluster;
    let founds = cluster.init && !raft.is_member();
    if !founds {
        tell_systemd(NotifyState::Ready);
    }
    while !raft.is_member() && (cluster.init || !cluster.join.is_empty()) {
        let come = if cluster.init {
            raft.found().await
        } else {
            raft.enter(peers::known(&cluster.join, &config.node.data), cluster.learner).await
        };
        if founds && come.as_ref().err().is_none_or(MembershipError::is_transient) {
            tell_systemd(NotifyState::Ready);
        }
        match come {
            Ok(member) => tracing::info!(%member, "this is a member of the cluster now"),
            // A command has made it a member meanwhile.
            Err(MembershipError::Member { .. }) => return,
            Err(error) if error.is_transient() => {
                tracing::warn!(%error, "not a member yet; trying again");
                sleep(COME_AGAIN_AFTER).await;
            }
            Err(error) => {
                // Where nobody listens any more the process ends anyway.
                drop(refused.send(error));
                return;
            }
        }
    }
}
