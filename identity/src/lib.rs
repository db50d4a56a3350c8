//! Keys, certificates, tokens and sealing, and the verdict on a peer's certificate.
//!
//! Nothing here opens a file or a socket or asks a clock. The cryptography is that of `ring`.

pub mod ca;
pub mod key;
pub mod request;
pub mod seal;
pub mod ssh;
#[cfg(test)]
mod tests;
pub mod token;
pub mod verdict;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use kraken_engine::model::security::Fingerprint;
use ring::{
    digest::{SHA256, digest},
    rand::{SecureRandom as _, SystemRandom},
};

/// Why something cannot be made or opened.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A key or a certificate.
    #[error("a key or certificate is not usable: {0}")]
    Certificate(#[from] rcgen::Error),
    /// A signature or a seal does not hold, or the system gives no random numbers.
    #[error("it is damaged, or was created with another key")]
    Crypto,
}

impl From<ring::error::Unspecified> for Error {
    fn from(_: ring::error::Unspecified) -> Self {
        Self::Crypto
    }
}

impl From<Error> for std::io::Error {
    fn from(error: Error) -> Self {
        Self::other(error)
    }
}

/// The SHA-256 of some bytes.
pub fn fingerprint(bytes: &[u8]) -> Fingerprint {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, bytes).as_ref());
    Fingerprint(hash)
}

/// Bytes that nobody can guess.
pub fn random<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes)?;
    Ok(bytes)
}

/// Bytes as text for tokens, cookies and URLs: base64url without padding.
pub fn to_text(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// The inverse of [`to_text`].
pub fn from_text(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text).ok()
}

/// DER as PEM, RFC 7468.
pub fn pem(label: &str, der: &[u8]) -> String {
    let lines = der.chunks(48).map(|line| base64::engine::general_purpose::STANDARD.encode(line));
    let lines = lines.collect::<Vec<_>>().join("\n");
    format!("-----BEGIN {label}-----\n{lines}\n-----END {label}-----\n")
}
