//! How a client authenticates, and how it verifies servers.

use std::fmt;

use kraken_outbound::Trust;
use kraken_tls::{Tls, web::Roots};

/// What a client proves itself with, and whom it believes.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Credentials {
    /// An API token or an ID token. It is not sent without TLS, except on this machine.
    pub bearer: Option<String>,
    /// An enrolled key. Servers are then known by the anchors that came with it.
    pub key: Option<Tls>,
    /// Without a key: the CAs to trust in the place of those of the system.
    pub roots: Option<Roots>,
    /// Without a token or a key: whether to call a member on loopback through its Unix socket, as
    /// the user of this process.
    pub local_user: bool,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("key", &self.key).finish_non_exhaustive()
    }
}

impl Credentials {
    pub(super) fn trust(&self) -> Trust {
        let roots = || self.roots.clone().map_or(Trust::System, Trust::Roots);
        self.key.clone().map_or_else(roots, Trust::Cluster)
    }
}
