//! SHA-256 sums of files and other streams.

use std::io::{self, Read};

use base16ct::lower::encode_string;
use digest_io::IoWrapper;
use sha2::{Digest as _, Sha256};

/// The SHA-256 of all that can be read.
pub(crate) fn digest(mut content: impl Read) -> io::Result<[u8; 32]> {
    let mut hasher = IoWrapper(Sha256::new());
    io::copy(&mut content, &mut hasher)?;
    Ok(hasher.0.finalize().into())
}

/// The SHA-256 of all that can be read, in hexadecimal.
pub fn checksum(content: impl Read) -> io::Result<String> {
    Ok(encode_string(&digest(content)?))
}
