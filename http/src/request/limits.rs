//! The size and time limits of a server.

use std::{path::PathBuf, time::Duration};

use kraken_tls::web::Certificate;

use crate::wire::origin::Origin;

/// Largest body of a request in bytes.
pub const BODY_BYTES_MAX: usize = 8 << 20;
/// Largest body of a request that only plans, in bytes.
pub(crate) const PLAN_BYTES_MAX: usize = 64 << 20;
/// Most connections at a time.
const CONNECTIONS_MAX: usize = 4_096;
/// Most streams at a time.
const STREAMS_MAX: usize = 1_024;
/// How long the head of a request may take; also how long a connection may idle.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the body of a request may take.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a write to a client may be stuck.
const WRITE_STALL_MAX: Duration = Duration::from_secs(15);
/// How long the quorum may take to answer one request.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(15);
/// How often a stream says that it is alive.
const HEARTBEAT: Duration = Duration::from_secs(5);

/// The limits of a server; the defaults are the named constants of this module.
#[derive(Debug, Clone)]
pub struct Limits {
    /// Largest body of a request in bytes.
    pub body_bytes_max: usize,
    /// Largest body of a request that only plans, in bytes.
    pub plan_bytes_max: usize,
    /// Most connections at a time.
    pub connections_max: usize,
    /// Most streams at a time.
    pub streams_max: usize,
    /// How long the head of a request may take.
    pub head_timeout: Duration,
    /// How long the body of a request may take.
    pub body_timeout: Duration,
    /// How long a write to a client may be stuck.
    pub write_stall_max: Duration,
    /// How long the quorum may take to answer one request.
    pub quorum_timeout: Duration,
    /// How often a stream says that it is alive.
    pub heartbeat: Duration,
    /// Most commits that are kept for watchers that come back.
    pub watch_history_max: usize,
    /// Pages of these origins may ask as those do that this server serves; at most
    /// [`ORIGINS_MAX`](crate::ORIGINS_MAX), none by default.
    pub origins: Vec<Origin>,
    /// Whether any page may use the old surface, and its port takes plain HTTP from anywhere.
    pub old_insecure: bool,
    /// What clients are shown in the place of the member's own certificate.
    pub certificate: Option<Certificate>,
    /// A Unix socket to listen at too.
    pub socket: Option<PathBuf>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            body_bytes_max: BODY_BYTES_MAX,
            plan_bytes_max: PLAN_BYTES_MAX,
            connections_max: CONNECTIONS_MAX,
            streams_max: STREAMS_MAX,
            head_timeout: HEAD_TIMEOUT,
            body_timeout: BODY_TIMEOUT,
            write_stall_max: WRITE_STALL_MAX,
            quorum_timeout: QUORUM_TIMEOUT,
            heartbeat: HEARTBEAT,
            watch_history_max: super::watch_buffer::WATCH_HISTORY_MAX,
            origins: Vec::new(),
            old_insecure: false,
            certificate: None,
            socket: None,
        }
    }
}
