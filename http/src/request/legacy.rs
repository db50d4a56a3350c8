//! The state and the paths of the legacy API, which authentication treats separately.

use std::net::SocketAddr;

use tokio::sync::Mutex;

/// What the paths of the old surface begin with.
const ROOTS: [&str; 6] = ["cfg", "dsc", "enumerables", "graph", "sme", "ws"];

/// What a server has of the old surface.
#[derive(Debug)]
pub(crate) struct Old {
    /// Where clients find its WebSocket.
    pub(crate) socket: Place,
    /// Held while nodes are created with ids of their clients' choosing.
    pub(crate) creating: Mutex<()>,
}

impl Old {
    /// One whose WebSocket is found there.
    pub(crate) fn at(socket: Place) -> Self {
        Self { socket, creating: Mutex::default() }
    }
}

/// Where clients find a WebSocket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Place {
    /// At this address, `host:port`.
    Advertised(String),
    /// Where it listens. Away from loopback that may be any address of the machine, or one that
    /// clients know by another: they find it at the host that they ask.
    Listens(SocketAddr),
}

impl Place {
    /// The host and the port, for who asks at a host.
    pub(crate) fn at(&self, asked: Option<&str>) -> (String, String) {
        match self {
            Self::Advertised(address) => {
                let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
                (host.to_owned(), port.to_owned())
            }
            Self::Listens(address) => {
                let asked = asked.filter(|host| !host.is_empty() && !address.ip().is_loopback());
                let own = || match address {
                    SocketAddr::V4(address) => address.ip().to_string(),
                    SocketAddr::V6(address) => format!("[{}]", address.ip()),
                };
                (asked.map_or_else(own, str::to_owned), address.port().to_string())
            }
        }
    }
}

/// Whether a path is of the old surface.
pub(crate) fn is_its(path: &str) -> bool {
    path.split('/').find(|segment| !segment.is_empty()).is_some_and(|root| ROOTS.contains(&root))
}

/// Whether a GET of this path changes something: then a HEAD is none.
pub(crate) fn acts(path: &str) -> bool {
    let mut segments = path.split('/').filter(|segment| !segment.is_empty());
    matches!((segments.next(), segments.next()), (Some("sme"), Some("freeze" | "thaw")))
}
