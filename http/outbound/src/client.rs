//! Sends requests over pooled connections, directly or through a proxy.

use std::{
    convert::Infallible,
    sync::{Arc, Mutex, atomic::Ordering},
};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use http_body_util::{BodyExt as _, Full, Limited, StreamBody, combinators::UnsyncBoxBody};
use hyper::{
    Request, Response,
    body::{Frame, Incoming},
    header::{AUTHORIZATION, PROXY_AUTHORIZATION},
    http::uri::Authority,
};
use hyper_util::{
    client::legacy,
    rt::{TokioExecutor, TokioTimer},
};
use kraken_engine::model::mutex::lock;

use crate::{
    connector::{Connector, is_https},
    error::{BoxError, Error, Used, root_cause},
    options::Options,
    proxy::Proxies,
};

/// Idle connections that are kept for each server.
const IDLE_CONNECTIONS_MAX: usize = 16;

type Body = UnsyncBoxBody<Bytes, Infallible>;
type Outcome = Result<Response<Incoming>, Error>;

/// An HTTP/1.1 client. Clones share their connections.
#[derive(Debug, Clone)]
pub struct Client {
    direct: Pool,
    proxied: Option<(Proxies, Pool)>,
    /// The last server that answered directly after its proxy had failed.
    bypassed: Arc<Mutex<Option<Authority>>>,
}

#[derive(Debug, Clone)]
struct Pool(legacy::Client<Connector, Body>);

impl Pool {
    fn new(options: Options) -> Self {
        let mut builder = legacy::Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new()).pool_idle_timeout(options.idle_timeout);
        Self(builder.pool_max_idle_per_host(IDLE_CONNECTIONS_MAX).build(Connector(options.into())))
    }

    async fn send(&self, request: Request<Bytes>) -> Outcome {
        let response = self.0.request(request.map(|body| Body::new(Full::new(body)))).await?;
        if let Some(Used(used)) = response.extensions().get() {
            used.store(true, Ordering::Relaxed);
        }
        Ok(response)
    }
}

impl Client {
    /// Creates a client. It connects when the first request is sent.
    pub fn new(options: Options) -> Self {
        let proxied = options.proxies.clone().map(|proxies| {
            // A silent proxy must leave time for a direct connection.
            let connect_timeout = options.connect_timeout / 2;
            (proxies, Pool::new(Options { connect_timeout, ..options.clone() }))
        });
        let direct = Pool::new(Options { proxies: None, ..options });
        Self { direct, proxied, bypassed: Arc::default() }
    }

    /// Sends a request and waits for the head of the response.
    ///
    /// If a proxy does not deliver the request, it is sent directly: a site-wide proxy variable
    /// must not cut a node off from its internal servers. A plain HTTP request may then arrive
    /// twice.
    pub async fn send(&self, request: Request<Bytes>) -> Outcome {
        let route = self
            .proxied
            .as_ref()
            .and_then(|(proxies, pool)| Some((proxies.proxy_for(request.uri())?, pool)));
        // A proxy could read the credentials of a plain HTTP request.
        let is_private = !is_https(request.uri()) && request.headers().contains_key(AUTHORIZATION);
        let Some((proxy, pool)) = route.filter(|_| !is_private) else {
            return self.direct.send(request).await;
        };
        let (server, is_tunnel) = (request.uri().authority().cloned(), is_https(request.uri()));
        if *lock(&self.bypassed) == server {
            return self.direct.send(request).await.inspect_err(|_| *lock(&self.bypassed) = None);
        }
        let mut proxied = request.clone();
        if let Some(credentials) = proxy.basic_auth().filter(|_| !is_tunnel) {
            proxied.headers_mut().insert(PROXY_AUTHORIZATION, credentials.clone());
        }
        let outcome = pool.send(proxied).await;
        let Some(cause) = proxy_failure(&outcome, is_tunnel) else { return outcome };
        let host = request.uri().host().unwrap_or_default().to_owned();
        tracing::warn!(host, cause, "a request through the proxy failed; trying it directly");
        let direct = self.direct.send(request).await;
        // The same refusal without the proxy came from the server.
        if direct.is_ok() && proxy_failure(&direct, is_tunnel).is_none() {
            *lock(&self.bypassed) = server;
        }
        direct.or(outcome)
    }

    /// Sends a request whose body is too large to keep in memory. No proxy is used.
    pub async fn upload(
        &self,
        request: Request<impl Stream<Item = Bytes> + Send + 'static>,
    ) -> Outcome {
        let request = request.map(|body| StreamBody::new(body.map(|it| Ok(Frame::data(it)))));
        Ok(self.direct.0.request(request.map(Body::new)).await?)
    }
}

/// Why a proxy did not deliver a request, if it did not.
fn proxy_failure(outcome: &Outcome, is_tunnel: bool) -> Option<String> {
    match outcome {
        Ok(response) => {
            let is_refusal = matches!(response.status().as_u16(), 403 | 407 | 502..=504);
            (is_refusal && !is_tunnel).then(|| response.status().to_string())
        }
        Err(error) => error.connect_error().map(|error| root_cause(error)),
    }
}

/// Reads a whole body of up to `limit` bytes.
pub async fn read_body(body: Incoming, limit: usize) -> Result<Bytes, BoxError> {
    let body = Limited::new(body, limit).collect().await.map_err(|error| {
        if error.is::<http_body_util::LengthLimitError>() {
            return format!("a response is limited to {limit} bytes").into();
        }
        error
    })?;
    // Lets the pool take the connection back, so that the next request does not open a second one.
    // BMCs allow only a few.
    tokio::task::yield_now().await;
    Ok(body.to_bytes())
}
