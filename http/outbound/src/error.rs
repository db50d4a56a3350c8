//! The errors of a request.

use std::{
    error::Error as StdError,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use hyper::http::Extensions;
use hyper_util::client::legacy;

/// An error of any type.
pub type BoxError = Box<dyn StdError + Send + Sync>;

/// A request got no response. [`root_cause`] gives the message for users.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct Error(#[from] legacy::Error);

/// No usable connection was made, so the request was not sent.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The server cannot be reached.
    #[error("cannot connect")]
    Unreachable(#[source] BoxError),
    /// The TLS handshake failed. The kind is `InvalidData` if a certificate was rejected.
    #[error("the TLS handshake failed")]
    Handshake(#[source] io::Error),
    /// The connection would expose a token.
    #[error("a token is not sent without TLS; write https://")]
    Unencrypted,
    /// The proxy cannot be reached, or does not connect to the server.
    #[error("proxy {address}: {cause}; correct the proxy variables, or add the host to NO_PROXY")]
    Proxy {
        /// The host and port of the proxy, without credentials.
        address: String,
        /// What failed.
        cause: String,
    },
}

impl ConnectError {
    pub(crate) fn unreachable(cause: impl Into<BoxError>) -> Self {
        Self::Unreachable(cause.into())
    }
}

/// Whether a connection has delivered a response.
#[derive(Clone, Default)]
pub(crate) struct Used(pub(crate) Arc<AtomicBool>);

impl Error {
    /// Why no connection was made. `None` if the request may have been sent.
    pub fn connect_error(&self) -> Option<&ConnectError> {
        self.0.source()?.downcast_ref()
    }

    /// Whether the connection was reused. A server may close an idle connection at any time, so an
    /// idempotent request should be sent again.
    pub fn was_reused(&self) -> bool {
        let mut extras = Extensions::new();
        if let Some(connection) = self.0.connect_info() {
            connection.get_extras(&mut extras);
        }
        extras.get().is_some_and(|Used(used)| used.load(Ordering::Relaxed))
    }
}

/// The message of the innermost cause. The outer errors only say that a request failed.
pub fn root_cause(error: &dyn StdError) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}
