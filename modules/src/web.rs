//! HTTP with JSON, for the modules that talk to Kubernetes and Prometheus.

mod client;
mod lines;

use std::{
    error::Error,
    sync::{Arc, LazyLock},
    time::Duration,
};

use hyper_rustls::{FixedServerNameResolver, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use tokio_rustls::rustls::{
    ClientConfig, RootCertStore,
    client::Resumption,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject as _},
};

pub(crate) use self::client::{Answer, Stream, Web};

/// The largest answer, in bytes.
pub(crate) const ANSWER_BYTES_MAX: usize = 32 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// After how long an idle connection is not used again, and one that waits is probed.
const IDLE: Duration = Duration::from_secs(30);

/// Whom a client trusts, and who it is; all in PEM.
#[derive(Default)]
pub(crate) struct Trust {
    /// Those of the system by default.
    pub(crate) authorities: Option<Vec<u8>>,
    /// A certificate with its key.
    pub(crate) identity: Option<(Vec<u8>, Vec<u8>)>,
    /// The name in the server's certificate, if it is not its host.
    pub(crate) server_name: Option<String>,
}

fn roots(certificates: Vec<CertificateDer<'static>>) -> Arc<RootCertStore> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    Arc::new(roots)
}

#[expect(deprecated, reason = "ring is the one provider that is built in")]
pub(crate) fn client(trust: Trust) -> Result<Web, Box<dyn Error>> {
    static SYSTEM: LazyLock<Arc<RootCertStore>> =
        LazyLock::new(|| roots(rustls_native_certs::load_native_certs().certs));
    // The errors of the parser quote what they have met.
    let chain = |pem: &[u8]| {
        CertificateDer::pem_slice_iter(pem)
            .collect::<Result<Vec<_>, _>>()
            .map_err(|_| "a certificate is not PEM")
    };
    let roots =
        trust.authorities.as_deref().map(chain).transpose()?.map_or_else(|| SYSTEM.clone(), roots);
    let tls = ClientConfig::builder_with_provider(ring::default_provider().into())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots);
    let mut tls = match trust.identity {
        Some((certificate, key)) => tls.with_client_auth_cert(
            chain(&certificate)?,
            PrivateKeyDer::from_pem_slice(&key).map_err(|_| "the key is not PEM")?,
        )?,
        None => tls.with_no_client_auth(),
    };
    // Connections last, and a cache of sessions is larger than one of them.
    tls.resumption = Resumption::disabled();
    let (mut tcp, mut https) =
        (HttpConnector::new(), HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http());
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
    tcp.set_keepalive(Some(IDLE));
    if let Some(name) = trust.server_name {
        https = https
            .with_server_name_resolver(FixedServerNameResolver::new(ServerName::try_from(name)?));
    }
    Ok(Web::new(https.enable_http1().wrap_connector(tcp)))
}

pub(crate) fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

/// A text as a segment of a path, or as a value in a query.
pub(crate) fn escaped(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, RESERVED).to_string()
}

const RESERVED: &percent_encoding::AsciiSet =
    &percent_encoding::NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
