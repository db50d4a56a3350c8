//! The settings of a client.

use std::{path::PathBuf, time::Duration};

use kraken_tls::{Tls, web::Roots};

use crate::proxy::Proxies;

/// How the certificate of a server is verified.
#[derive(Debug, Clone)]
pub enum Trust {
    /// By the CAs of the operating system, or of `SSL_CERT_FILE`.
    System,
    /// By the given CAs or verifier.
    Roots(Roots),
    /// By the CA of a Kraken cluster. The client authenticates with this enrolled key.
    Cluster(Tls),
}

/// How a client connects.
#[derive(Debug, Clone)]
pub struct Options {
    /// The time limit for the TCP connection, and again for the TLS handshake.
    pub connect_timeout: Duration,
    /// How long an idle connection is kept. It should be shorter than the server's limit.
    pub idle_timeout: Duration,
    /// How servers are verified.
    pub trust: Trust,
    /// The name in the server's certificate, if it differs from the host in the URL.
    pub server_name: Option<String>,
    /// A Unix socket to connect to, whatever the URL.
    pub socket: Option<PathBuf>,
    /// Whether plain HTTP to a member on loopback uses its Unix socket, which proves the user.
    pub prefers_socket: bool,
    /// Whether requests carry a token. Plain HTTP is then refused, except on loopback.
    pub has_token: bool,
    /// The proxies to use.
    pub proxies: Option<Proxies>,
}

impl Options {
    /// For servers within the fleet, such as members and BMCs: no proxy is used.
    pub fn direct(connect_timeout: Duration) -> Self {
        Self {
            connect_timeout,
            idle_timeout: Duration::from_secs(20),
            trust: Trust::System,
            server_name: None,
            socket: None,
            prefers_socket: false,
            has_token: false,
            proxies: None,
        }
    }

    /// For external services: the proxy variables of the environment apply.
    pub fn external(connect_timeout: Duration) -> Self {
        Self { proxies: Some(Proxies::from_env()), ..Self::direct(connect_timeout) }
    }
}
