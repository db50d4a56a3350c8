//! Takes a connection: the first byte says whether it is TLS, and the handshake who it is.

use std::{
    io::{self, ErrorKind},
    pin::pin,
    sync::{Arc, LazyLock},
    time::Duration,
};

use kraken_engine::model::security::{Class, Fingerprint, Mode};
use kraken_identity::{
    ca::MEMBER_NAME,
    request::Origin,
    verdict::{self, Distrust},
};
use tokio::{
    net::TcpStream,
    runtime::{Builder, Runtime},
    sync::Semaphore,
    time::timeout,
};
use tokio_rustls::{
    LazyConfigAcceptor,
    rustls::{
        pki_types::CertificateDer,
        server::{Acceptor, ClientHello},
    },
};

use crate::{
    Peer, Places, Protocol, Stream, Tls,
    config::{self, Verifier},
    now,
    web::Certificate,
};

/// Handshakes of one port that are computed at a time.
pub const HANDSHAKES_MAX: usize = 64;
/// Connections of one port that have sent a whole ClientHello and wait for their turn.
pub const WAITING_MAX: usize = 1_024;
/// Connections of one port of nodes that are in their handshake or enrol; of one address, a
/// quarter.
const STRANGERS_MAX: usize = 4 * WAITING_MAX;
/// Time for the ClientHello.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for the rest of a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// After this a handshake waits for its peer, and gives its turn to the next.
const TURN: Duration = Duration::from_millis(20);
/// The first byte of TLS. Frames begin with 0 or 1, HTTP with a letter.
const HANDSHAKE_RECORD: u8 = 0x16;

/// Handshakes have threads of their own, so that a crowd delays no heartbeat.
static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread().worker_threads(2).thread_name("tls").enable_all().build()
});

/// One listening port.
#[derive(Debug, Clone)]
pub struct Port {
    tls: Tls,
    protocol: Protocol,
    public: Option<Certificate>,
    turns: Arc<Semaphore>,
    waiting: Arc<Semaphore>,
    /// Connections that have not said yet who they are.
    strangers: Places,
}

impl Tls {
    /// Whether the port of a protocol is configured to trust the network.
    pub fn is_insecure(&self, protocol: Protocol) -> bool {
        self.options().is_none_or(|options| options.insecure.contains(&protocol))
    }

    /// Whether a node may do without TLS.
    pub(crate) fn takes_plain(&self, protocol: Protocol, peer: &Peer) -> bool {
        self.mode() != Mode::Required && (peer.is_loopback || self.is_insecure(protocol))
    }
}

impl Port {
    /// A port for a protocol, with a certificate for clients that do not know the cluster's CA.
    pub fn new(tls: Tls, protocol: Protocol, public: Option<Certificate>) -> Self {
        let [turns, waiting] = [HANDSHAKES_MAX, WAITING_MAX].map(Semaphore::new).map(Arc::new);
        Self { tls, protocol, public, turns, waiting, strangers: Places::new(STRANGERS_MAX) }
    }

    /// Finds out who has connected, waiting `patience` for the first byte. `None` if it is refused,
    /// or came to enrol and was answered. Plain HTTP is always passed on, to be told why not.
    pub async fn accept(&self, tcp: TcpStream, patience: Duration) -> Option<Stream> {
        let from = tcp.peer_addr().ok();
        let accepted = self.identify(tcp, patience).await;
        let refused = |error: &io::Error| tracing::debug!(?from, %error, "a connection is refused");
        let stream = accepted.inspect_err(refused).ok()??;
        Some(match self.protocol {
            Protocol::Http => stream,
            protocol => self.tls.track(stream, protocol, None),
        })
    }

    async fn identify(&self, tcp: TcpStream, patience: Duration) -> io::Result<Option<Stream>> {
        tcp.set_nodelay(true)?;
        let (mut peer, mut first) = (Peer::of(&tcp)?, [0]);
        // The HTTP server counts its connections itself.
        let is_counted = self.protocol != Protocol::Http;
        let full = || io::Error::other("too many connections are in their handshake");
        let place = is_counted.then(|| self.strangers.take(peer.address.ip()).ok_or_else(full));
        let _place = place.transpose()?;
        if self.protocol == Protocol::Http && peer.is_loopback {
            peer.uid = self.tls.local_user(peer.address, tcp.local_addr()?).await;
        }
        timeout(patience, tcp.peek(&mut first)).await??;
        if first == [HANDSHAKE_RECORD] {
            if self.public.is_none() && !self.tls.keyring().is_certified() {
                return Err(io::Error::other("there is no certificate here"));
            }
            let runtime = RUNTIME.as_ref().map_err(io::Error::other)?;
            return runtime.spawn(self.clone().shake(tcp, peer)).await?;
        }
        let is_founding = self.tls.is_founding();
        if self.protocol == Protocol::Http
            || self.tls.takes_plain(self.protocol, &peer) && !is_founding
        {
            return Ok(Some(Stream::new(tcp, peer)));
        }
        Err(io::Error::new(ErrorKind::PermissionDenied, "tls_required"))
    }

    async fn shake(self, tcp: TcpStream, mut peer: Peer) -> io::Result<Option<Stream>> {
        let own = tcp.local_addr()?;
        let begun = LazyConfigAcceptor::new(Acceptor::default(), tcp);
        let begun = timeout(HELLO_TIMEOUT, begun).await??;
        let waiting = self.waiting.try_acquire().map_err(io::Error::other)?;
        let turn = self.turns.acquire().await.map_err(io::Error::other)?;
        drop(waiting);

        let hello = begun.client_hello();
        let protocol = self.protocol_of(&hello)?;
        let is_ours = hello.server_name() == Some(MEMBER_NAME);
        let public = self.public.as_ref().filter(|_| !is_ours).map(Certificate::current);
        let shown = public.or_else(|| self.tls.keyring().shown(protocol == Protocol::Enrol));
        let verifier = self.verifier(protocol);
        let config = config::server(protocol, shown.ok_or(ErrorKind::NotFound)?, verifier.clone())?;

        let mut shaking = pin!(begun.into_stream(config));
        let quick = timeout(TURN, &mut shaking).await;
        drop(turn);
        let tls = match quick {
            Ok(done) => done?,
            Err(_) => timeout(HANDSHAKE_TIMEOUT, shaking).await??,
        };
        if protocol == Protocol::Enrol {
            if peer.is_loopback || peer.address.ip() == own.ip() {
                peer.uid = self.tls.local_user(peer.address, own).await;
            }
            let origin = self.origin(&peer);
            return self.tls.answer(Stream::secured(tls, peer), origin).await.map(|()| None);
        }
        let node = verifier.and_then(|verifier| verifier.verdict.get()?.clone().ok());
        let key = key_of(tls.get_ref().1.peer_certificates())?;
        Ok(Some(Stream::secured(tls, Peer { is_tls: true, uid: None, key, node, ..peer })))
    }

    /// rustls refuses who names only other protocols. Only HTTP clients may name none.
    fn protocol_of(&self, hello: &ClientHello<'_>) -> io::Result<Protocol> {
        let enrol = Protocol::Enrol.name().as_bytes();
        match hello.alpn().map(|mut offered| offered.any(|name| name == enrol)) {
            Some(true) => Ok(Protocol::Enrol),
            None if self.protocol != Protocol::Http => {
                Err(io::Error::other("it names no protocol"))
            }
            _ => Ok(self.protocol),
        }
    }

    fn verifier(&self, protocol: Protocol) -> Option<Arc<Verifier>> {
        let tls = self.tls.clone();
        match protocol {
            Protocol::Enrol => None,
            Protocol::Http => Verifier::optional(&tls.anchors().ca),
            Protocol::Raft | Protocol::Sync => Some(Verifier::of(move |chain| {
                let registry = tls.is_member().then(|| tls.registry());
                let node = verdict::on_client(chain, &tls.anchors(), registry.as_deref(), now())?;
                let fits = protocol == Protocol::Sync || node.class == Class::Member;
                if fits { Ok(node) } else { Err(Distrust::WrongClass(node.class)) }
            })),
        }
    }

    /// The HTTP port may be behind a proxy, and gives no node a name without a token.
    fn origin(&self, peer: &Peer) -> Origin {
        match self.tls.takes_plain(self.protocol, peer) {
            _ if self.protocol == Protocol::Http => Origin::Remote,
            _ if peer.is_owner() => Origin::Owner,

            true => Origin::TrustedNetwork,
            false => Origin::Remote,
        }
    }
}

/// The key that a client has proved.
fn key_of(chain: Option<&[CertificateDer<'_>]>) -> io::Result<Option<Fingerprint>> {
    chain.and_then(<[_]>::first).map(verdict::key_of).transpose().map_err(io::Error::other)
}
