//! A connection to a service, by HTTP/1.1 over TCP or TLS. It is opened anew where the service has
//! closed it, as many do after each answer.

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use hyper::{
    Method, Request, Uri,
    header::{ACCEPT, CONTENT_TYPE, ETAG, HOST, HeaderName, LOCATION},
};
use kraken_outbound::{Client, ConnectError, Options, Trust, read_body, root_cause};
use serde_json::Value;
use tokio::time::timeout;
use tokio_rustls::rustls::{self, CertificateError, ClientConfig};

use crate::power::driver::Failure;

/// Bytes of the longest answer that is read.
const ANSWER_MAX: usize = 4 << 20;
const REDIRECTS_MAX: usize = 3;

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
    client: Client,
}

impl<'a> Line<'a> {
    /// None is open yet.
    pub(super) fn new(place: &'a Place, timeout: Duration) -> Self {
        let trust = place.tls.clone().map_or(Trust::System, |tls| Trust::Roots(tls.into()));
        // The deadline of the request comes first, as its message names the setting.
        let client = Client::new(Options { trust, ..Options::direct(timeout * 2) });
        Self { place, timeout, client }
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
        let following = async {
            let mut path = path.to_owned();
            for _ in 0..=REDIRECTS_MAX {
                let reply = self.exchange(method, &path, headers, body).await?;
                // After other redirects, an order may have been carried out already.
                let is_moved = matches!(
                    (reply.status, method),
                    (301 | 307 | 308, _) | (302 | 303, &Method::GET)
                );
                match reply.location {
                    Some(location) if is_moved => path = location,
                    _ => return Ok(reply),
                }
            }
            Err(Failure::Failed(format!(
                "BMC {} redirects to {path:.200}; correct power/address",
                place.authority
            )))
        };
        timeout(limit, following).await.map_err(|_| {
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
        let invalid = |error| Failure::Failed(format!("{method} {path}: {error}"));
        let body = body.map_or_default(|body| Bytes::from(body.to_string()));
        let mut request = Request::builder()
            .method(method)
            .uri(self.url(path).map_err(invalid)?)
            .header(HOST, &self.place.authority)
            .header(ACCEPT, "application/json")
            .header("OData-Version", "4.0");
        if !body.is_empty() {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let response = self.client.send(request.body(body).map_err(invalid)?).await;
        let (head, body) = response.map_err(|error| self.failure(&error))?.into_parts();
        let body = read_body(body, ANSWER_MAX).await;
        let body = body.map_err(|error| Failure::Silent(format!("{method} {path}: {error}")))?;
        let text = |name| head.headers.get(name)?.to_str().ok().map(str::to_owned);
        Ok(Reply {
            status: head.status.as_u16(),
            body: serde_json::from_slice(&body).unwrap_or_default(),
            location: text(LOCATION),
            token: text(HeaderName::from_static("x-auth-token")),
            etag: text(ETAG),
        })
    }

    /// A link from the BMC may name any host, but the credentials go to this BMC only.
    fn url(&self, link: &str) -> hyper::http::Result<Uri> {
        let link: Uri = link.parse()?;
        Uri::builder()
            .scheme(if self.place.tls.is_some() { "https" } else { "http" })
            .authority(self.place.authority.as_str())
            .path_and_query(link.path_and_query().map_or("/", |path| path.as_str()))
            .build()
    }

    fn failure(&self, error: &kraken_outbound::Error) -> Failure {
        let authority = &self.place.authority;
        match error.connect_error() {
            Some(ConnectError::Handshake(error)) if is_stranger(error) => {
                Failure::Refused(format!(
                    "the certificate of BMC {authority} has changed since it was first seen: if \
                     that is expected, remove its line from {}",
                    self.place.pins.display()
                ))
            }
            Some(ConnectError::Handshake(error)) => {
                Failure::Failed(format!("BMC {authority}: {error}{}", weak_tls_remedy(error)))
            }
            _ => Failure::Silent(format!("BMC {authority}: {}", root_cause(error))),
        }
    }
}

fn is_stranger(error: &io::Error) -> bool {
    let unknown = CertificateError::ApplicationVerificationFailure;
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
    cause == Some(&rustls::Error::InvalidCertificate(unknown))
}

fn weak_tls_remedy(error: &io::Error) -> &'static str {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(CertificateError::BadSignature)) => {
            "; its key is probably too short: give it a certificate with RSA of 2048 bits or \
             more, or set power/driver=ipmi"
        }
        Some(rustls::Error::AlertReceived(_) | rustls::Error::PeerIncompatible(_)) => {
            "; Kraken needs TLS 1.2 with ECDHE and AES-GCM or ChaCha20: enable that in the BMC, \
             update its firmware, or set power/driver=ipmi"
        }
        _ => "",
    }
}
