//! TLS as the web has it: certificates of public CAs, checked against the name of the host.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::SystemTime,
};

use kraken_engine::model::time::Millis;
use tokio::net::TcpStream;
use tokio_rustls::{
    TlsConnector,
    rustls::{
        ClientConfig, RootCertStore,
        pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
        sign::CertifiedKey,
    },
};

use crate::{
    Peer, Stream,
    config::{PROVIDER, ring},
    keyring::at,
    lock,
};

/// The CAs that a client trusts.
#[derive(Debug, Clone)]
pub struct Roots(Arc<ClientConfig>);

/// A certificate from elsewhere with its key, read again whenever its file is renewed.
#[derive(Debug, Clone)]
pub struct Certificate {
    files: (PathBuf, PathBuf),
    held: Arc<Mutex<(Option<SystemTime>, Arc<CertifiedKey>)>>,
}

fn sections<T: PemObject>(file: &Path, what: &str) -> io::Result<Vec<T>> {
    let bytes = fs::read(file).map_err(|error| at(file, error))?;
    let text = kraken_os::text::read(&bytes).unwrap_or_default();
    let found: Result<Vec<T>, _> = T::pem_slice_iter(text.as_bytes()).collect();
    let found = found.ok().filter(|found| !found.is_empty());
    found.ok_or_else(|| at(file, format!("it contains no {what} in PEM format")))
}

impl Roots {
    /// Those of the operating system, or of `SSL_CERT_FILE`.
    pub fn of_system() -> io::Result<Self> {
        Self::of(rustls_native_certs::load_native_certs().certs, None)
    }

    /// Those in a PEM file.
    pub fn read(file: &Path) -> io::Result<Self> {
        Self::read_with_identity(file, None)
    }

    /// The same for a client that presents the certificate and key in two more files.
    pub fn read_with_identity(file: &Path, identity: Option<(&Path, &Path)>) -> io::Result<Self> {
        Self::of(sections(file, "certificate")?, identity)
    }

    fn of(
        certificates: Vec<CertificateDer<'_>>,
        identity: Option<(&Path, &Path)>,
    ) -> io::Result<Self> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates);
        // With TLS 1.2 too: proxies and OIDC issuers are not ours.
        let builder = ClientConfig::builder_with_provider(Arc::new(ring()));
        let builder = builder.with_safe_default_protocol_versions().map_err(io::Error::other)?;
        let builder = builder.with_root_certificates(roots);
        let Some((certificate, key)) = identity else {
            return Ok(Self(Arc::new(builder.with_no_client_auth())));
        };
        let config = builder.with_client_auth_cert(
            sections(certificate, "certificate")?,
            sections(key, "key")?.swap_remove(0),
        );
        Ok(Self(Arc::new(config.map_err(io::Error::other)?)))
    }

    /// Runs the TLS handshake. Fails if the certificate is not valid for `host`.
    pub async fn secure(&self, tcp: TcpStream, host: &str) -> io::Result<Stream> {
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let (name, peer) = (name.map_err(io::Error::other)?, Peer::of(&tcp)?);
        tcp.set_nodelay(true)?;
        let secured = TlsConnector::from(self.0.clone()).connect(name, tcp).await?;
        Ok(Stream::secured(secured, Peer { is_tls: true, ..peer }))
    }
}

/// For clients that need their own verifier or a client certificate.
impl From<Arc<ClientConfig>> for Roots {
    fn from(config: Arc<ClientConfig>) -> Self {
        Self(config)
    }
}

impl Certificate {
    /// Reads a chain and its key from PEM files.
    pub fn read(chain: &Path, key: &Path) -> io::Result<Self> {
        let held = Arc::new(Mutex::new((modified(chain), load(chain, key)?)));
        Ok(Self { files: (chain.to_owned(), key.to_owned()), held })
    }

    /// When the certificate that is served now expires.
    pub fn expiry(&self) -> Option<Millis> {
        kraken_identity::verdict::expiry(self.current().cert.first()?)
    }

    /// While only one of the two files is new, the pair from before is used.
    pub(crate) fn current(&self) -> Arc<CertifiedKey> {
        let ((chain, key), mut held) = (&self.files, lock(&self.held));
        let written = modified(chain);
        if written != held.0
            && let Ok(loaded) = load(chain, key)
        {
            *held = (written, loaded);
        }
        held.1.clone()
    }
}

fn modified(file: &Path) -> Option<SystemTime> {
    fs::metadata(file).ok()?.modified().ok()
}

fn load(chain: &Path, key: &Path) -> io::Result<Arc<CertifiedKey>> {
    let private = sections::<PrivateKeyDer<'_>>(key, "private key")?.swap_remove(0);
    let loaded = CertifiedKey::from_der(sections(chain, "certificate")?, private, &PROVIDER);
    loaded.map(Arc::new).map_err(|error| at(key, error))
}
