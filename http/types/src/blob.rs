//! Files that are identified by their SHA-256.

use std::{
    fmt,
    io::{self, Read},
};

use base16ct::lower::encode_string;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// Bytes that are read at a time to be verified.
const READ_BYTES: usize = 1 << 20;

/// A SHA-256, as 64 small hexadecimal digits.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Digest(String);

impl Digest {
    /// Reads one.
    pub fn new(text: &str) -> Option<Self> {
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        (text.len() == 64 && text.bytes().all(is_digit)).then(|| Self(text.to_owned()))
    }

    /// That of all that can be read.
    pub fn of(mut from: impl Read) -> io::Result<Self> {
        let (mut hasher, mut bytes) = (Sha256::new(), vec![0; READ_BYTES]);
        loop {
            match from.read(&mut bytes) {
                Ok(0) => break,
                Ok(count) => hasher.update(&bytes[..count]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(hasher.into())
    }

    /// That of bytes in memory.
    pub fn of_bytes(bytes: &[u8]) -> Self {
        Self(encode_string(&Sha256::digest(bytes)))
    }

    /// Its digits.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<Sha256> for Digest {
    fn from(hasher: Sha256) -> Self {
        Self(encode_string(&hasher.finalize()))
    }
}

impl TryFrom<String> for Digest {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::new(&text).ok_or("a SHA-256 has 64 digits, 0-9 and a-f")
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A file of an image, or a chunk of one: what it is, and how much.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blob {
    /// Its digest.
    pub digest: Digest,
    /// Its size.
    pub bytes: u64,
}
