//! What a member or a relay serves to machines that boot, as its configuration says.

use std::{
    io::ErrorKind,
    net::{SocketAddr, TcpListener},
    path::PathBuf,
};

use anyhow::Context as _;
use kraken_actors::{state::StateHandle, task};
use kraken_http::{
    Api,
    boot::{self, Boot, Dhcp, Discovery, Network, NetworkError, Relay, Sockets},
};
use kraken_provision::{image::blobs::Blobs, protocol::Mirrors};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::server::bind;
use crate::{
    config::{self, Config, Listener},
    exit::Failure,
};

/// Where the package `ipxe` of Debian has its loaders.
const LOADERS: &str = "/usr/lib/ipxe";

/// Where a relay keeps the chunks of images, below its data folder.
const CHUNKS_FOLDER: &str = "chunks";

/// The ports, which are open before anything is served.
pub(crate) struct Ports {
    http: TcpListener,
    sockets: Sockets,
}

impl Ports {
    /// Opens those that are configured.
    pub(crate) fn open(boot: &config::Boot) -> Result<Option<Self>, Failure> {
        let Some(listen) = boot.listen else { return Ok(None) };
        let http = bind(&Listener::at(listen), "boot")?;
        let sockets = network(boot, listen).open().map_err(|error| {
            let hint = remedy(&error);
            Failure::from(anyhow::Error::new(error)).hint(hint)
        });
        Ok(Some(Self { http, sockets: sockets? }))
    }
}

/// What to do about a DHCP or TFTP port that cannot be opened.
pub(crate) fn remedy(error: &NetworkError) -> &'static str {
    match error.source.kind() {
        ErrorKind::PermissionDenied => "it needs root, or CAP_NET_BIND_SERVICE",
        ErrorKind::AddrInUse => "find the process that uses the port with `ss -lunp`, and stop it",
        _ => "set boot.listen to an address of boot.interface",
    }
}

/// The folder of loaders; whoever gives addresses must have some.
pub(crate) fn files(boot: &config::Boot) -> Option<PathBuf> {
    let usual = (boot.dhcp != config::Dhcp::Off).then(|| LOADERS.into());
    boot.files.clone().or(usual)
}

/// What is served over DHCP and TFTP.
pub(crate) fn network(boot: &config::Boot, listen: SocketAddr) -> Network {
    let dhcp = match boot.dhcp {
        config::Dhcp::Off => None,
        config::Dhcp::Serve => Some(Dhcp::Serve),
        config::Dhcp::Proxy => Some(Dhcp::Proxy),
    };
    Network { listen, files: files(boot), dhcp: boot.interface.clone().zip(dhcp) }
}

/// Serves until the token is cancelled; nobody where there are no ports.
pub(crate) fn serve(
    config: &Config,
    api: &Api,
    ports: Option<Ports>,
    shutdown: &CancellationToken,
) -> Result<JoinHandle<()>, Failure> {
    let Some(Ports { http, sockets }) = ports else { return Ok(task::spawn(async {})) };
    let (http, boot) = (advertised(http, config, &api.state)?, &config.boot);
    let discovery = boot.discover.then(|| Discovery::new(boot.pool));
    let boot = Boot::new(api.clone(), files(boot).as_deref(), discovery)
        .attested_by(config.attest.command.clone());
    Ok(task::spawn(boot.serve(http, sockets, shutdown.clone())))
}

/// The port of an agent, where one is configured.
pub(crate) fn open_relay(config: &Config) -> Result<Option<TcpListener>, Failure> {
    let boot = &config.boot;
    if boot.dhcp != config::Dhcp::Off || boot.files.is_some() || boot.discover {
        let words = "a relay serves only image files, and cannot boot machines";
        return Err(Failure::usage(words).hint("set boot.dhcp, files and discover on members"));
    }
    boot.listen.map(|listen| bind(&Listener::at(listen), "boot")).transpose()
}

/// Serves the files of images for as long as the agent runs.
pub(crate) fn relay(
    config: &Config,
    state: &StateHandle,
    port: TcpListener,
) -> Result<(), Failure> {
    let mut upstream = config.boot.upstream.clone();
    if upstream.is_empty() {
        let number = port.local_addr().context("boot.listen")?.port();
        upstream
            .extend(config.agent.parents.iter().map(|parent| at_port(&parent.to_string(), number)));
    }
    let upstream = Mirrors::new(upstream.iter().map(String::as_str))?;
    let relay = Relay::new(upstream, Blobs::at(config.node.data.join(CHUNKS_FOLDER)));
    task::spawn(relay.serve(advertised(port, config, state)?));
    Ok(())
}

/// Has members name a port to machines.
fn advertised(
    port: TcpListener,
    config: &Config,
    state: &StateHandle,
) -> Result<tokio::net::TcpListener, Failure> {
    let local = port.local_addr().context("boot.listen")?;
    let address = if local.ip().is_unspecified() {
        at_port(&config.sync.advertised(config.sync.listen), local.port())
    } else {
        local.to_string()
    };
    tracing::warn!(%address, "the boot network is trusted: anyone on it can boot as any node");
    task::spawn(boot::advertise(state.clone(), address));
    Ok(tokio::net::TcpListener::from_std(port).context("boot.listen")?)
}

/// The host of an address, with another port.
fn at_port(address: &str, port: u16) -> String {
    format!("{}:{port}", address.rsplit_once(':').map_or(address, |(host, _)| host))
}
