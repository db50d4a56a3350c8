//! A connection to a service, by HTTP/1.1 over TCP or TLS. It is opened anew where the service has
//! closed it, as many do after each answer.

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{
    Method, Request,
    client::conn::http1::{self, SendRequest},
    header::{ACCEPT, CONTENT_TYPE, ETAG, HOST, HeaderName, LOCATION},
};
use hyper_util::rt::TokioIo;
use kraken_actors::task;
use serde_json::Value;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::{
    TlsConnector,
    rustls::{self, CertificateError, ClientConfig, pki_types::ServerName},
};

use crate::{power::driver::Failure, web::root_cause};

/// Bytes of the longest answer that is read.
const ANSWER_MAX: usize = 4 << 20;

/// Where a service is.
#[derive(Debug, Clone)]
pub(super) struct Place {
    /// Host and port.
    pub(super) authority: String,
    /// How TLS is spoken; `None`: not at all.
    pub(super) tls: Option<Arc<ClientConfig>>,
    /// Where certificates are remembered.
    pub(super) pins: PathBuf,
}

/// An answer.
#[derive(Debug, Clone, Default)]
pub(super) struct Reply {
    pub(super) status: u16,
    pub(super) body: Value,
    pub(super) location: Option<String>,
    pub(super) token: Option<String>,
    etag: Option<String>,
}

impl Reply {
    /// The version of what was read.
    pub(super) fn version(&self) -> Option<&str> {
        let told = self.body.get("@odata.etag").and_then(Value::as_str);
        self.etag.as_deref().or(told)
    }
}

/// The connection, if one is open.
pub(super) struct Line<'a> {
    place: &'a Place,
    timeout: Duration,
    sender: Option<SendRequest<Full<Bytes>>>,
}

impl<'a> Line<'a> {
    /// None is open yet.
    pub(super) fn new(place: &'a Place, timeout: Duration) -> Self {
        Self { place, timeout, sender: None }
    }

    /// Sends a request and reads its answer.
    pub(super) async fn send(
        &mut self,
        method: &Method,
        path: &str,
        headers: &[(HeaderName, String)],
        body: Option<&Value>,
    ) -> Result<Reply, Failure> {
        let (place, limit) = (self.place, self.timeout);
        timeout(limit, self.exchange(method, path, headers, body)).await.map_err(|_| {
            Failure::Silent(format!(
                "BMC {}: no answer within {limit:?}; if it is slow, raise power/requestTimeoutMs",
                place.authority
            ))
        })?
    }

    async fn exchange(
        &mut self,
        method: &Method,
        path: &str,
        headers: &[(HeaderName, String)],
        body: Option<&Value>,
    ) -> Result<Reply, Failure> {
        let silent = |error: hyper::Error| {
            Failure::Silent(format!("BMC {}: {}", self.place.authority, root_cause(&error)))
        };
        let body = body.map(|body| Bytes::from(body.to_string())).unwrap_or_default();
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header(HOST, &self.place.authority)
            .header(ACCEPT, "application/json")
            .header("OData-Version", "4.0");
        if !body.is_empty() {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let request = request
            .body(Full::new(body))
            .map_err(|error| Failure::Failed(format!("{method} {path}: {error}")))?;
        let mut sender = match self.sender.take() {
            Some(mut sender) => match sender.ready().await {
                Ok(()) => sender,
                Err(_) => self.open().await?,
            },
            None => self.open().await?,
        };
        let (head, body) = sender.send_request(request).await.map_err(silent)?.into_parts();
        let body = Limited::new(body, ANSWER_MAX).collect().await;
        let body = body.map_err(|error| Failure::Silent(format!("{method} {path}: {error}")))?;
        self.sender = Some(sender);
        let text = |name| head.headers.get(name)?.to_str().ok().map(str::to_owned);
        Ok(Reply {
            status: head.status.as_u16(),
            body: serde_json::from_slice(&body.to_bytes()).unwrap_or_default(),
            location: text(LOCATION),
            token: text(HeaderName::from_static("x-auth-token")),
            etag: text(ETAG),
        })
    }

    async fn open(&self) -> Result<SendRequest<Full<Bytes>>, Failure> {
        let authority = &self.place.authority;
        let silent = |error: io::Error| Failure::Silent(format!("BMC {authority}: {error}"));
        let stream = TcpStream::connect(authority).await.map_err(silent)?;
        let Some(config) = &self.place.tls else { return handshake(stream, authority).await };
        let host = authority.rsplit_once(':').map_or(authority.as_str(), |(host, _)| host);
        let host = host.trim_matches(['[', ']']).to_owned();
        let host = ServerName::try_from(host)
            .map_err(|error| Failure::Failed(format!("BMC {authority}: {error}")))?;
        match TlsConnector::from(config.clone()).connect(host, stream).await {
            Ok(stream) => handshake(stream, authority).await,
            Err(error) if is_stranger(&error) => Err(Failure::Refused(format!(
                "BMC {authority} has another certificate than when it was first seen: if that is \
                 right, remove its line from {}",
                self.place.pins.display()
            ))),
            Err(error) => Err(Failure::Failed(format!("BMC {authority}: {error}"))),
        }
    }
}

fn is_stranger(error: &io::Error) -> bool {
    let unknown = CertificateError::ApplicationVerificationFailure;
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
    cause == Some(&rustls::Error::InvalidCertificate(unknown))
}

async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    authority: &str,
) -> Result<SendRequest<Full<Bytes>>, Failure> {
    let (sender, connection) = http1::handshake(TokioIo::new(stream))
        .await
        .map_err(|error| Failure::Silent(format!("BMC {authority}: {error}")))?;
    task::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!(%error, "a connection to a BMC has ended");
        }
    });
    Ok(sender)
}
