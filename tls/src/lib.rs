//! The one accept and the one dial of all ports: TLS 1.3 or plain, and who is at the other end.
//!
//! A process has one [`Tls`]. It holds the key, gets and renews the certificate, and ends the
//! connections of keys that are revoked, so that its users see only streams and peers.

mod accept;
mod config;
mod dial;
mod enrol;
mod keyring;
mod local;
mod locator;
mod places;
mod secured;
mod stream;
mod upkeep;
pub mod web;

use std::{
    fmt, io,
    path::PathBuf,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::{SystemTime, UNIX_EPOCH},
};

use kraken_engine::model::{
    mutex::lock,
    object::Labels,
    security::{Anchors, Class, Mode, Security},
    time::{Millis, whole_ms},
};
use kraken_identity::token::JoinToken;
pub use kraken_identity::verdict::Node;
use tokio::sync::{Notify, watch};

use self::stream::connections::Connections;
pub use self::{
    accept::{HANDSHAKES_MAX, Port, WAITING_MAX},
    config::Protocol,
    dial::is_own_key_revoked,
    enrol::{EnrolError, Responder},
    keyring::{Keyring, write_private},
    local::short_path,
    locator::{Locator, connect_local},
    places::{Place, Places},
    stream::{Peer, Stream},
};

/// Who a process is, and how it gets its certificate.
#[derive(Debug, Clone)]
pub struct Options {
    /// Its name.
    pub name: String,
    /// What it is.
    pub class: Class,
    /// The labels with which it enrols.
    pub labels: Labels,
    /// Where it keeps its key; without one, in memory.
    pub folder: Option<PathBuf>,
    /// Its join token.
    pub token: TokenSource,
    /// The protocols that it takes without TLS from any address, until security is required.
    pub insecure: Vec<Protocol>,
    /// Whether the user who owns a TCP connection on this machine counts as its caller.
    pub trust_local_users: bool,
}

/// Where a join token comes from.
#[derive(Debug, Clone)]
pub enum TokenSource {
    /// There is none.
    None,
    /// A file, which is read at each try, so that a new token needs no restart.
    File(PathBuf),
    /// It was read before.
    Given(JoinToken),
}

/// The identity of a process and its open connections. The default has no identity, and dials
/// without TLS.
#[derive(Clone, Default)]
pub struct Tls(Arc<Inner>);

#[derive(Default)]
struct Inner {
    options: Option<Options>,
    keyring: watch::Sender<Arc<Keyring>>,
    /// What a member has applied.
    registry: watch::Sender<Arc<Security>>,
    /// Ticks, at most ten times a second, when keys have ended.
    revocations: watch::Sender<()>,
    connections: Connections,
    responder: OnceLock<Responder>,
    /// One enrolment at a time; holds what went wrong last, so that it is logged once.
    enrolling: tokio::sync::Mutex<String>,
    saving: Mutex<()>,
    /// The parent that was dialled last.
    parent: Mutex<Option<String>>,
    /// A parent has turned this node away, perhaps for its certificate.
    is_in_doubt: AtomicBool,
    /// A parent has said without TLS that there is a CA.
    is_invited: AtomicBool,
    is_founding: AtomicBool,
    wake: Notify,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tls").field(&self.0.options).finish()
    }
}

impl Options {
    /// Without folder, labels or token.
    pub fn new(name: impl Into<String>, class: Class) -> Self {
        Self {
            name: name.into(),
            class,
            labels: Labels::new(),
            folder: None,
            token: TokenSource::None,
            insecure: Vec::new(),
            trust_local_users: false,
        }
    }
}

impl Tls {
    /// Reads what the folder holds.
    pub fn open(options: Options) -> io::Result<Self> {
        let keyring = options.folder.as_deref().map(Keyring::load).transpose()?;
        let keyring = watch::Sender::new(Arc::new(keyring.unwrap_or_default()));
        Ok(Self(Arc::new(Inner { options: Some(options), keyring, ..Inner::default() })))
    }

    /// Who this process is.
    pub fn options(&self) -> Option<&Options> {
        self.0.options.as_ref()
    }

    /// Whether `node.trust_local_users` is set.
    pub fn trusts_local_users(&self) -> bool {
        self.options().is_some_and(|options| options.trust_local_users)
    }

    fn is_member(&self) -> bool {
        self.options().is_some_and(|options| options.class == Class::Member)
    }

    /// Key, certificate and anchors as they are now.
    pub fn keyring(&self) -> Arc<Keyring> {
        self.0.keyring.borrow().clone()
    }

    /// Tells when they change.
    pub fn keyrings(&self) -> watch::Receiver<Arc<Keyring>> {
        self.0.keyring.subscribe()
    }

    /// The newest anchors that this process has ever had: also while it replays an older log.
    pub fn anchors(&self) -> Arc<Anchors> {
        self.0.keyring.borrow().anchors().clone()
    }

    /// How strict the cluster is, by those anchors.
    pub fn mode(&self) -> Mode {
        self.0.keyring.borrow().anchors().mode
    }

    /// What this member has applied.
    pub fn registry(&self) -> Arc<Security> {
        self.0.registry.borrow().clone()
    }

    /// Tells when that changes.
    pub fn registries(&self) -> watch::Receiver<Arc<Security>> {
        self.0.registry.subscribe()
    }

    /// Tells when keys have ended or the mode has changed.
    pub fn revocations(&self) -> watch::Receiver<()> {
        self.0.revocations.subscribe()
    }

    /// Takes what a member has applied. It does not block.
    pub fn follow(&self, security: &Arc<Security>) {
        if Arc::ptr_eq(&self.0.registry.borrow(), security) {
            return;
        }
        self.0.keyring.send_if_modified(|keyring| {
            let is_newer = security.anchors.version > keyring.anchors().version;
            if is_newer {
                Arc::make_mut(keyring).state.anchors = security.anchors.clone();
            }
            is_newer
        });
        self.0.registry.send_replace(security.clone());
    }

    /// While a founder makes its CA, nodes wait for it instead of coming in without TLS.
    pub fn set_founding(&self, is_founding: bool) {
        self.0.is_founding.store(is_founding, Ordering::Release);
    }

    /// Whether it is so.
    pub fn is_founding(&self) -> bool {
        self.0.is_founding.load(Ordering::Acquire)
    }

    /// Has the certificate renewed before the next dial.
    pub fn doubt(&self) {
        self.0.is_in_doubt.store(true, Ordering::Release);
    }
}

fn now() -> Millis {
    Millis::new(whole_ms(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()))
}
