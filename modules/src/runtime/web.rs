//! HTTP with JSON, for the modules that talk to Kubernetes and Prometheus.

mod response;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use hyper::{Request, body::Incoming};
use kraken_outbound::{Client, Error, Options, Trust, root_cause};
use tokio_rustls::rustls::ClientConfig;

pub(crate) use self::response::Response;

/// The largest answer, in bytes.
pub(crate) const ANSWER_BYTES_MAX: usize = 32 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// A client for idempotent requests.
pub(crate) struct Web(Client);

impl Web {
    /// One that trusts the authorities of the system.
    pub(crate) fn new() -> Self {
        Self(Client::new(options()))
    }

    /// One with its own TLS settings. `server_name` is the name in the server's certificate, if
    /// that is not its host.
    pub(crate) fn with_tls(tls: ClientConfig, server_name: Option<String>) -> Self {
        Self(Client::new(Options {
            trust: Trust::Roots(Arc::new(tls).into()),
            server_name,
            ..options()
        }))
    }

    /// Sends a request, and again if the server had closed an idle connection.
    pub(crate) async fn send(
        &self,
        request: Request<Bytes>,
    ) -> Result<hyper::Response<Incoming>, Error> {
        loop {
            match self.0.send(request.clone()).await {
                Err(error) if error.was_reused() => {}
                result => return result,
            }
        }
    }

    /// Sends a request and waits for the head of the response.
    pub(crate) async fn open(
        &self,
        request: hyper::http::Result<Request<Bytes>>,
    ) -> Result<Response, String> {
        let request = request.map_err(|error| error.to_string())?;
        self.send(request).await.map(Response::new).map_err(|error| root_cause(&error))
    }
}

fn options() -> Options {
    Options { idle_timeout: IDLE_TIMEOUT, ..Options::external(CONNECT_TIMEOUT) }
}

/// A text as a segment of a path, or as a value in a query.
pub(crate) fn escaped(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, RESERVED).to_string()
}

const RESERVED: &percent_encoding::AsciiSet =
    &percent_encoding::NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
