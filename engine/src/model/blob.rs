//! The content of a file that is kept in the members' blob store, and only named in Cfg.

use std::fmt;

use super::{reach::Request, resource, state::State, value::Value};

/// The key of a file that names its blob, as `SHA256:SIZE`.
pub const BLOB: &str = "blob";
/// The largest content of a file, in bytes.
pub const CONTENT_BYTES_MAX: u64 = 256 << 20;
/// How much of a blob a node gets for one request, in bytes.
pub const PIECE_BYTES: u64 = 256 << 10;
/// Starts the name in a [`Request::Package`] that asks for a blob.
const REQUEST: &str = "blob/";

/// The digest and the size of a blob.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BlobRef {
    /// Its SHA-256, as 64 lowercase hexadecimal digits.
    pub sha256: String,
    /// Its size.
    pub bytes: u64,
}

impl BlobRef {
    /// Reads the value of [`BLOB`].
    pub fn parse(text: &str) -> Option<Self> {
        let (sha256, size) = text.split_once(':')?;
        let bytes = size.parse().ok().filter(|it| (1..=CONTENT_BYTES_MAX).contains(it))?;
        let is_hex = sha256.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'));
        (is_hex && sha256.len() == 64).then(|| Self { sha256: sha256.to_owned(), bytes })
    }

    /// The blob that a value names, if its path is that key of a file in a node or a profile.
    pub fn at(path: &str, value: &Value) -> Option<Self> {
        let (prefix, key) = resource::split(path.strip_prefix("/node").unwrap_or(path))?;
        Self::parse(value.as_str().filter(|_| key == BLOB && prefix.starts_with("/files/"))?)
    }

    /// The blob of one file of a node.
    pub fn of_file(cfg: &State, file: &str) -> Option<Self> {
        Self::parse(cfg.text(&format!("/files/{file}/{BLOB}"))?)
    }

    /// The blobs that the Cfg of a node or a profile names.
    pub fn all(cfg: &State) -> impl Iterator<Item = Self> {
        let files = cfg.starting_with("/files/").chain(cfg.starting_with("/node/files/"));
        files.filter_map(|(path, value)| Self::at(path.as_str(), value))
    }

    /// Asks for a piece.
    pub fn request(&self, file: &str, from: usize) -> Request {
        Request::Package(format!("{REQUEST}{file}/{self}"), from)
    }

    /// The blob, the file and the offset, if a request is one of [`Self::request`].
    pub fn requested(request: &Request) -> Option<(Self, &str, usize)> {
        let Request::Package(name, from) = request else { return None };
        let (file, blob) = name.strip_prefix(REQUEST)?.split_once('/')?;
        Some((Self::parse(blob)?, file, *from))
    }
}

impl fmt::Display for BlobRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.sha256, self.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_has_a_digest_and_a_size_within_the_limit() {
        let digest = "a".repeat(64);
        for (text, is_valid) in [
            (format!("{digest}:{CONTENT_BYTES_MAX}"), true),
            (format!("{digest}:{}", CONTENT_BYTES_MAX + 1), false),
            (format!("{digest}:0"), false),
            (format!("../{digest:.61}:1"), false),
            (digest, false),
        ] {
            assert_eq!(BlobRef::parse(&text).is_some(), is_valid, "{text}");
        }
    }
}
