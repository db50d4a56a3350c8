//! The MessagePack encoding of log entries, history records and messages between members.

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

/// Encodes what has no number.
pub(crate) fn encode<T: Serialize>(message: &T) -> Result<Bytes, rmp_serde::encode::Error> {
    let mut bytes = Vec::with_capacity(1_024);
    rmp_serde::encode::write_named(&mut bytes, message)?;
    Ok(bytes.into())
}

/// Decodes what has no number.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, rmp_serde::decode::Error> {
    rmp_serde::from_slice(bytes)
}
