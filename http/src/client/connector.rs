//! How a client connects, and what it proves itself with.

use std::{
    fmt, io,
    path::PathBuf,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{FutureExt as _, future::BoxFuture};
use hyper::{
    Uri,
    rt::{Read, ReadBufCursor, Write},
};
use hyper_util::{
    client::legacy::connect::{Connected, Connection, HttpConnector},
    rt::TokioIo,
};
use kraken_engine::model::security::Class;
use kraken_tls::{Protocol, Stream, Tls, short_path, web::Roots};
use tokio::{net::UnixStream, time::timeout};
use tower_service::Service;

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
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("key", &self.key).finish_non_exhaustive()
    }
}

#[derive(Clone)]
pub(crate) struct Connector {
    credentials: Credentials,
    timeout: Duration,
    /// Where all connections go instead, if the server is a Unix socket.
    pub(super) socket: Option<PathBuf>,
}

/// A connection was made, and is not to be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Untrusted(String);

type Failure = Box<dyn std::error::Error + Send + Sync>;

impl Connector {
    pub(crate) fn new(credentials: Credentials, timeout: Duration) -> Self {
        Self { credentials, timeout, socket: None }
    }

    pub(super) fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    async fn connect(self, uri: Uri) -> Result<Stream, Failure> {
        if let Some(socket) = self.socket {
            let (_folder, short) = short_path(&socket)?;
            return Ok(Stream::unix(UnixStream::connect(short).await?)?);
        }
        let Credentials { bearer, key, roots } = self.credentials;
        let (host, is_https) = (uri.host().unwrap_or_default(), uri.scheme_str() == Some("https"));
        let untrusted = |error: io::Error| -> Failure {
            if error.kind() == io::ErrorKind::InvalidData {
                Untrusted(error.to_string()).into()
            } else {
                error.into()
            }
        };
        if let Some(key) = key.filter(|_| is_https) {
            let address = format!("{host}:{}", uri.port_u16().unwrap_or(443));
            if key.options().is_some_and(|own| own.class == Class::User) {
                key.prepare(&address).await?;
            }
            return timeout(self.timeout, key.dial(&address, Protocol::Http, None))
                .await?
                .map_err(untrusted);
        }
        let mut connector = HttpConnector::new();
        connector.enforce_http(false);
        connector.set_connect_timeout(Some(self.timeout));
        let tcp = connector.call(uri.clone()).await?.into_inner();
        if is_https {
            let roots = roots.map_or_else(Roots::of_system, Ok)?;
            return timeout(self.timeout, roots.secure(tcp, host)).await?.map_err(untrusted);
        }
        let stream = Stream::plain(tcp)?;
        if bearer.is_some() && !stream.peer().is_loopback {
            return Err(
                Untrusted("a token is not sent without TLS; write https://".to_owned()).into()
            );
        }
        Ok(stream)
    }
}

impl Service<Uri> for Connector {
    type Error = Failure;
    type Future = BoxFuture<'static, Result<Pooled, Failure>>;
    type Response = Pooled;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        self.clone().connect(uri).map(|stream| Ok(Pooled(TokioIo::new(stream?)))).boxed()
    }
}

/// A stream as hyper's pool takes it.
pub(crate) struct Pooled(TokioIo<Stream>);

impl Connection for Pooled {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl Read for Pooled {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl Write for Pooled {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
