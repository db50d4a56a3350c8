//! The open connections between nodes, so that they can be ended when a key or a mode says so.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    task::Waker,
};

use futures_util::task::AtomicWaker;
use kraken_engine::model::security::Mode;

use crate::{Peer, Protocol, Stream, Tls, lock};

#[derive(Default)]
pub(crate) struct Connections {
    open: Mutex<BTreeMap<u64, Arc<Connection>>>,
    count: AtomicU64,
}

pub(crate) struct Connection {
    pub(crate) peer: Arc<Peer>,
    pub(crate) protocol: Protocol,
    /// The address, if this end has dialled.
    pub(crate) dialled: Option<String>,
    cut: OnceLock<&'static str>,
    reader: AtomicWaker,
}

/// The place of a stream among the open connections.
pub(crate) struct Tracked {
    tls: Tls,
    number: u64,
    connection: Arc<Connection>,
}

impl Connection {
    pub(crate) fn cut(&self, why: &'static str) {
        self.cut.get_or_init(|| why);
        self.reader.wake();
    }
}

impl Tracked {
    pub(crate) fn why_cut(&self) -> Option<&'static str> {
        self.connection.cut.get().copied()
    }

    pub(crate) fn wake_when_cut(&self, waker: &Waker) {
        self.connection.reader.register(waker);
    }
}

impl Drop for Tracked {
    fn drop(&mut self) {
        lock(&self.tls.0.connections.open).remove(&self.number);
    }
}

impl Tls {
    pub(crate) fn track(
        &self,
        mut stream: Stream,
        protocol: Protocol,
        dialled: Option<&str>,
    ) -> Stream {
        let connection = Arc::new(Connection {
            peer: stream.peer().clone(),
            protocol,
            dialled: dialled.map(str::to_owned),
            cut: OnceLock::new(),
            reader: AtomicWaker::new(),
        });
        let number = self.0.connections.count.fetch_add(1, Ordering::Relaxed);
        lock(&self.0.connections.open).insert(number, connection.clone());
        // Its key may have ended during the handshake.
        self.cut_revoked([connection.clone()], false);
        stream.tracked = Some(Tracked { tls: self.clone(), number, connection });
        stream
    }

    pub(crate) fn connections(&self) -> Vec<Arc<Connection>> {
        lock(&self.0.connections.open).values().cloned().collect()
    }

    /// Ends connections that would not be made now. With a new CA, those too that rested on the
    /// word of the old one alone.
    pub(crate) fn cut_revoked(
        &self,
        all: impl IntoIterator<Item = Arc<Connection>>,
        is_new_ca: bool,
    ) {
        let (anchors, registry) = (self.anchors(), self.registry());
        for connection in all {
            let Some(node) = &connection.peer.node else {
                if anchors.mode == Mode::Required {
                    connection.cut("tls_required: security is required now");
                }
                continue;
            };
            let counts = if node.class.serves() {
                let is_pinned = anchors.pins.contains_key(&node.key);
                is_pinned || !is_new_ca && !anchors.revoked.contains(&node.key)
            } else {
                !self.is_member() || registry.keys.contains_key(&node.key)
            };
            if !counts {
                connection.cut("revoked: its key is no longer valid");
            }
        }
    }

    /// From where nodes are connected without TLS.
    pub fn plain_peers(&self) -> BTreeSet<(Protocol, IpAddr)> {
        let plain =
            self.connections().into_iter().filter(|it| !it.peer.is_tls && it.dialled.is_none());
        plain.map(|it| (it.protocol, it.peer.address.ip())).collect()
    }
}
