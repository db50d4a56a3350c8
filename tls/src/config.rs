//! How rustls is set up: TLS 1.3, no resumption, and our verdict in place of the web's.

use std::{
    fmt, io,
    sync::{Arc, LazyLock, OnceLock},
};

use kraken_identity::verdict::{Distrust, Node};
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error,
    PeerIncompatible, RootCertStore, ServerConfig, SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{CryptoProvider, ring, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        NoServerSessionStorage,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::{CertifiedKey, SingleCertAndKey},
    version::TLS13,
};

/// What is spoken inside of TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    /// With clients.
    Http,
    /// Between members.
    Raft,
    /// Between a node and its parent.
    Sync,
    /// Requests for certificates and secrets, on each of the ports.
    Enrol,
}

impl Protocol {
    /// Its name in ALPN, RFC 7301.
    pub fn name(self) -> &'static str {
        match self {
            Self::Http => "http/1.1",
            Self::Raft => "kraken-raft/1",
            Self::Sync => "kraken-sync/1",
            Self::Enrol => "kraken-enrol/1",
        }
    }
}

#[expect(deprecated, reason = "it has no post-quantum exchange, and needs no cmake to build")]
pub(crate) fn ring() -> CryptoProvider {
    ring::default_provider()
}

pub(crate) static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    let kx_groups = vec![ring::kx_group::X25519, ring::kx_group::SECP256R1];
    let mut provider = CryptoProvider { kx_groups, ..ring() };
    // As strong as the curves, and processors have instructions for its hash.
    provider.cipher_suites.sort_by_key(|it| *it != ring::cipher_suite::TLS13_AES_128_GCM_SHA256);
    Arc::new(provider)
});

type Judge = dyn Fn(&[CertificateDer<'_>]) -> Result<Node, Distrust> + Send + Sync;

/// Judges the certificate of one handshake, and keeps the verdict.
pub(crate) struct Verifier {
    judge: Option<Box<Judge>>,
    issuers: Vec<DistinguishedName>,
    pub(crate) verdict: OnceLock<Result<Node, Distrust>>,
}

impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.verdict.fmt(f)
    }
}

impl Verifier {
    /// Demands a certificate that `judge` takes.
    pub(crate) fn of(
        judge: impl Fn(&[CertificateDer<'_>]) -> Result<Node, Distrust> + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            judge: Some(Box::new(judge)),
            issuers: Vec::new(),
            verdict: OnceLock::new(),
        })
    }

    /// Has an HTTP client prove a key, if it has one: each request looks that key up. The CA is
    /// named so that browsers do not ask their users for certificates of others.
    pub(crate) fn optional(ca: &[u8]) -> Option<Arc<Self>> {
        let mut roots = RootCertStore::empty();
        roots.add(ca.into()).ok()?;
        Some(Arc::new(Self { judge: None, issuers: roots.subjects(), verdict: OnceLock::new() }))
    }

    fn judge(&self, first: &CertificateDer<'_>, rest: &[CertificateDer<'_>]) -> Result<(), Error> {
        let Some(judge) = &self.judge else { return Ok(()) };
        let chain: Vec<_> = [first].into_iter().chain(rest).cloned().collect();
        let Err(distrust) = self.verdict.get_or_init(|| judge(&chain)) else { return Ok(()) };
        Err(Error::InvalidCertificate(match distrust {
            Distrust::Malformed => CertificateError::BadEncoding,
            Distrust::Revoked => CertificateError::Revoked,
            Distrust::WrongCa => CertificateError::UnknownIssuer,
            Distrust::Expired => CertificateError::Expired,
            Distrust::WrongClass(_) => CertificateError::InvalidPurpose,
        }))
    }
}

/// What both kinds of verifier have in common: the proof that the peer has the key.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(PeerIncompatible::Tls12NotOfferedOrEnabled.into())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = &PROVIDER.signature_verification_algorithms;
            verify_tls13_signature(message, certificate, signed, algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ECDSA_NISTP256_SHA256]
        }
    };
}

impl ServerCertVerifier for Verifier {
    verify_signatures!();

    fn verify_server_cert(
        &self,
        first: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.judge(first, rest).map(|()| ServerCertVerified::assertion())
    }
}

impl ClientCertVerifier for Verifier {
    verify_signatures!();

    fn client_auth_mandatory(&self) -> bool {
        self.judge.is_some()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    fn verify_client_cert(
        &self,
        first: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.judge(first, rest).map(|()| ClientCertVerified::assertion())
    }
}

pub(crate) fn server(
    protocol: Protocol,
    own: Arc<CertifiedKey>,
    verifier: Option<Arc<Verifier>>,
) -> io::Result<Arc<ServerConfig>> {
    let builder = ServerConfig::builder_with_provider(PROVIDER.clone());
    let builder = builder.with_protocol_versions(&[&TLS13]).map_err(io::Error::other)?;
    let builder = match verifier {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    config.alpn_protocols = vec![protocol.name().into()];
    config.ignore_client_order = true;
    // A resumed session would skip the verifier, and with it revocation.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

pub(crate) fn client(
    protocol: Protocol,
    own: Option<Arc<CertifiedKey>>,
    verifier: Arc<Verifier>,
) -> io::Result<Arc<ClientConfig>> {
    let builder = ClientConfig::builder_with_provider(PROVIDER.clone());
    let builder = builder.with_protocol_versions(&[&TLS13]).map_err(io::Error::other)?;
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
    let mut config = match own {
        Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![protocol.name().into()];
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}
