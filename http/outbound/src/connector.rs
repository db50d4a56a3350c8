//! Opens the connections of a pool: TCP or a Unix socket, then a proxy tunnel, then TLS.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{FutureExt as _, future::BoxFuture};
use hyper::{
    Uri,
    rt::{Read, ReadBufCursor, Write},
};
use hyper_util::{
    client::{
        legacy::connect::{Connected, Connection, HttpConnector, proxy::Tunnel},
        proxy::matcher::Intercept,
    },
    rt::TokioIo,
};
use kraken_engine::model::security::Class;
use kraken_tls::{Protocol, Stream, Tls, connect_local, short_path, web::Roots};
use tokio::{
    net::{TcpStream, UnixStream},
    time::timeout,
};
use tower_service::Service;

use crate::{
    error::{BoxError, ConnectError, Used, root_cause},
    options::{Options, Trust},
};

/// The silence after which the kernel probes a connection, such as that of a watch.
const KEEPALIVE: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(crate) struct Connector(pub(crate) Arc<Options>);

pub(crate) fn is_https(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

/// The address of an `http://` URL, if it is known without DNS.
fn plain_address(uri: &Uri) -> Option<SocketAddr> {
    let ip = match uri.host().filter(|_| !is_https(uri))? {
        "localhost" => Ipv4Addr::LOCALHOST.into(),
        host => host.trim_matches(['[', ']']).parse().ok()?,
    };
    Some(SocketAddr::new(ip, uri.port_u16()?))
}

async fn connect_unix(socket: &Path) -> io::Result<Stream> {
    let (_directory, short) = short_path(socket)?;
    Stream::unix(UnixStream::connect(short).await?)
}

impl Connector {
    async fn connect(self, uri: Uri) -> Result<Pooled, ConnectError> {
        if !matches!(uri.scheme_str(), Some("http" | "https")) {
            return Err(ConnectError::unreachable("the URL must begin with http:// or https://"));
        }
        if self.0.prefers_socket
            && let Some(server) = plain_address(&uri)
            && let Some(stream) = connect_local(server).await
        {
            return Ok(Pooled { io: TokioIo::new(stream), is_forwarded: false });
        }
        let proxy = self.0.proxies.as_ref().and_then(|proxies| proxies.proxy_for(&uri));
        let is_forwarded = proxy.is_some() && !is_https(&uri);
        let stream = match (&self.0.socket, &self.0.trust, proxy) {
            (Some(socket), ..) => connect_unix(socket).await.map_err(ConnectError::unreachable)?,
            (_, Trust::Cluster(key), _) if is_https(&uri) => self.connect_member(key, &uri).await?,
            (.., Some(proxy)) => {
                let tcp = self.connect_proxy(&proxy, &uri).await.map_err(|cause| {
                    let address = proxy.uri().authority().map(ToString::to_string);
                    ConnectError::Proxy {
                        address: address.unwrap_or_default(),
                        cause: root_cause(&*cause),
                    }
                })?;
                self.secure(tcp, &uri).await?
            }
            (.., None) => {
                let tcp = self.tcp().call(uri.clone()).await.map_err(ConnectError::unreachable)?;
                self.secure(tcp.into_inner(), &uri).await?
            }
        };
        Ok(Pooled { io: TokioIo::new(stream), is_forwarded })
    }

    fn tcp(&self) -> HttpConnector {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_connect_timeout(Some(self.0.connect_timeout));
        tcp.set_keepalive(Some(KEEPALIVE));
        tcp
    }

    async fn connect_member(&self, key: &Tls, uri: &Uri) -> Result<Stream, ConnectError> {
        let address =
            format!("{}:{}", uri.host().unwrap_or_default(), uri.port_u16().unwrap_or(443));
        if key.options().is_some_and(|own| own.class == Class::User) {
            key.prepare(&address).await.map_err(ConnectError::unreachable)?;
        }
        self.handshake(key.dial(&address, Protocol::Http, None)).await
    }

    /// Opens a tunnel for HTTPS. The proxy forwards plain HTTP requests itself.
    async fn connect_proxy(&self, proxy: &Intercept, uri: &Uri) -> Result<TcpStream, BoxError> {
        if proxy.uri().scheme_str() != Some("http") {
            return Err("only http:// proxies are supported".into());
        }
        if !is_https(uri) {
            return Ok(self.tcp().call(proxy.uri().clone()).await?.into_inner());
        }
        let mut tunnel = Tunnel::new(proxy.uri().clone(), self.tcp());
        if let Some(credentials) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        Ok(timeout(self.0.connect_timeout, tunnel.call(uri.clone())).await??.into_inner())
    }

    /// Adds TLS if the URL asks for it.
    async fn secure(&self, tcp: TcpStream, uri: &Uri) -> Result<Stream, ConnectError> {
        if !is_https(uri) {
            let stream = Stream::plain(tcp).map_err(ConnectError::unreachable)?;
            let is_exposed = self.0.has_token && !stream.peer().is_loopback;
            return if is_exposed { Err(ConnectError::Unencrypted) } else { Ok(stream) };
        }
        let roots = match &self.0.trust {
            Trust::Roots(roots) => roots.clone(),
            Trust::System | Trust::Cluster(_) => {
                Roots::of_system().map_err(ConnectError::Handshake)?
            }
        };
        let name = self.0.server_name.as_deref().or(uri.host()).unwrap_or_default();
        self.handshake(roots.secure(tcp, name)).await
    }

    async fn handshake(
        &self,
        handshake: impl Future<Output = io::Result<Stream>>,
    ) -> Result<Stream, ConnectError> {
        let result = timeout(self.0.connect_timeout, handshake).await;
        result.map_err(ConnectError::unreachable)?.map_err(ConnectError::Handshake)
    }
}

impl Service<Uri> for Connector {
    type Error = ConnectError;
    type Future = BoxFuture<'static, Result<Pooled, ConnectError>>;
    type Response = Pooled;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), ConnectError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        self.clone().connect(uri).boxed()
    }
}

/// A connection in hyper's pool.
pub(crate) struct Pooled {
    io: TokioIo<Stream>,
    /// Whether a proxy reads the requests, which must then contain the whole URL.
    is_forwarded: bool,
}

impl Connection for Pooled {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_forwarded).extra(Used::default())
    }
}

impl Read for Pooled {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(context, buffer)
    }
}

impl Write for Pooled {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
