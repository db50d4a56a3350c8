//! Which certificate a BMC has. They sign their own, so that no authority can vouch for them: the
//! first one that is seen is kept, and another one is a stranger until somebody says otherwise.

use std::{
    fs, io,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use base16ct::lower::encode_string;
use kraken_engine::model::mutex::lock;
use kraken_os::atomic_file;
use sha2::{Digest, Sha256};
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{CryptoProvider, ring, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime},
};

/// The certificates that were seen first, by address, as a file has them: people may change it.
#[derive(Debug)]
pub(super) struct Pins {
    /// A line each: the address and the SHA-256 of the certificate.
    pub(super) file: PathBuf,
    /// Held while the file is read and written.
    turn: Mutex<()>,
}

impl Pins {
    /// Those of a file, which need not be there.
    pub(super) fn new(file: PathBuf) -> Self {
        Self { file, turn: Mutex::default() }
    }

    /// Whether this is the certificate of an address; kept if it is the first.
    fn knows(&self, address: &str, certificate: &[u8]) -> io::Result<bool> {
        let print = encode_string(&Sha256::digest(certificate));
        let _turn = lock(&self.turn);
        let text = match fs::read_to_string(&self.file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            text => text?,
        };
        let mut pairs = text.lines().filter_map(|line| line.split_once(' '));
        if let Some((_, known)) = pairs.find(|(known, _)| *known == address) {
            return Ok(known == print);
        }
        let more = format!("{text}{address} {print}\n");
        atomic_file::replace(&self.file, more.as_bytes(), 0o600, |_| Ok(()))?;
        Ok(true)
    }
}

/// Takes the certificate of one address.
#[derive(Debug)]
struct Pinned {
    address: String,
    pins: Arc<Pins>,
    provider: Arc<CryptoProvider>,
}

/// How TLS is spoken with an address.
pub(super) fn config(address: &str, pins: &Arc<Pins>) -> Result<Arc<ClientConfig>, Error> {
    #[expect(deprecated, reason = "BMCs know no algorithms that withstand quantum computers")]
    let provider = Arc::new(ring::default_provider());
    let pinned =
        Pinned { address: address.to_owned(), pins: pins.clone(), provider: provider.clone() };
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(pinned))
        .with_no_client_auth();
    Ok(Arc::new(config))
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.pins.knows(&self.address, end_entity) {
            Ok(true) => Ok(ServerCertVerified::assertion()),
            Ok(false) => {
                Err(Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure))
            }
            Err(error) => Err(Error::General(format!("{}: {error}", self.pins.file.display()))),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let known = &self.provider.signature_verification_algorithms;
        let key = public_key(certificate)?;
        let key = webpki::RawPublicKeyEntity::try_from(&key)
            .map_err(|_| CertificateError::BadEncoding)?;
        let schemes = known.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let is_valid = schemes
            .flat_map(|(_, algorithms)| *algorithms)
            .any(|it| key.verify_signature(*it, message, signed.signature()).is_ok());
        is_valid
            .then(HandshakeSignatureValid::assertion)
            .ok_or(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let known = &self.provider.signature_verification_algorithms;
        verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signed, known)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// The key of a certificate of any version. Nothing else in a pinned certificate matters.
fn public_key(certificate: &[u8]) -> Result<SubjectPublicKeyInfoDer<'static>, CertificateError> {
    const VERSION_TAG: u8 = 0xa0;
    #[expect(
        clippy::redundant_closure_for_method_calls,
        reason = "the method is not general enough"
    )]
    let fields =
        |der: &[u8]| yasna::parse_ber(der, |it| it.collect_sequence_of(|it| it.read_der())).ok();
    let signed = fields(certificate).and_then(|all| fields(all.first()?)).unwrap_or_default();
    // It follows the serial number, algorithm, issuer, validity and subject (RFC 5280, 4.1).
    let key = signed.into_iter().skip_while(|field| field.first() == Some(&VERSION_TAG)).nth(5);
    key.map(Into::into).ok_or(CertificateError::BadEncoding)
}
