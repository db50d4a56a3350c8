//! The P-256 key of a node, a user or a CA.

use kraken_engine::model::security::Fingerprint;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm, SigningKey as _};
use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::{Error, fingerprint};

/// A private key. Its `Debug` leaves the secret out.
#[derive(Debug)]
pub struct Key(pub(crate) KeyPair);

/// A public key: the uncompressed point.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicKey(ByteBuf);

impl Key {
    /// A new one.
    pub fn generate() -> Result<Self, Error> {
        Ok(Self(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?))
    }

    /// Reads PKCS #8.
    pub fn from_der(der: &[u8]) -> Result<Self, Error> {
        Ok(Self(KeyPair::from_pkcs8_der_and_sign_algo(&der.into(), &PKCS_ECDSA_P256_SHA256)?))
    }

    /// As PKCS #8.
    pub fn der(&self) -> &[u8] {
        self.0.serialized_der()
    }

    /// Its public half.
    pub fn public(&self) -> PublicKey {
        PublicKey(self.0.public_key_raw().to_vec().into())
    }

    pub(crate) fn sign(&self, message: &[u8]) -> Result<ByteBuf, Error> {
        Ok(self.0.sign(message)?.into())
    }
}

impl PublicKey {
    /// The SHA-256 of its SubjectPublicKeyInfo, as `openssl pkey -pubout -outform der` writes it.
    pub fn fingerprint(&self) -> Fingerprint {
        fingerprint(&self.subject_public_key_info())
    }

    pub(crate) fn verify(&self, message: &[u8], signature: &[u8]) -> Result<(), Error> {
        Ok(UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, &self.0).verify(message, signature)?)
    }
}

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}
