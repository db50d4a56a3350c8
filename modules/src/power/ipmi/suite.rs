//! The cipher suites that are spoken (IPMI 2.0, table 22-20), and what each computes with. Both
//! authenticate by RAKP-HMAC and encrypt by AES-CBC-128; they differ in the hash.

use aes::Aes128;
use cbc::{
    Decryptor, Encryptor,
    cipher::{BlockModeDecrypt, BlockModeEncrypt, Key, KeyInit, KeyIvInit},
};
use hmac::{Hmac, Mac};
use sha1::Sha1;
use sha2::Sha256;

/// Bytes of a block of AES, and of what starts the first one.
pub(super) const BLOCK: usize = 16;
/// Bytes of a block of both hashes: a shorter key ends with zeros.
const HASH_BLOCK: usize = 64;

/// A cipher suite.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Suite {
    /// 17: by SHA-256.
    Sha256,
    /// 3: by SHA-1, which every BMC with IPMI 2.0 must know.
    Sha1,
}

impl Suite {
    /// All, the best one first.
    pub(super) const ALL: [Self; 2] = [Self::Sha256, Self::Sha1];

    /// How authentication, integrity and confidentiality are numbered when a session is opened.
    pub(super) fn algorithms(self) -> [u8; 3] {
        match self {
            Self::Sha256 => [3, 4, 1],
            Self::Sha1 => [1, 1, 1],
        }
    }

    /// Bytes of a whole code.
    pub(super) fn code_len(self) -> usize {
        match self {
            Self::Sha256 => 32,
            Self::Sha1 => 20,
        }
    }

    /// Bytes of what signs a packet: the start of the whole code.
    pub(super) fn signature_len(self) -> usize {
        match self {
            Self::Sha256 => 16,
            Self::Sha1 => 12,
        }
    }

    /// The code of these parts, one after the other.
    pub(super) fn code(self, key: &[u8], parts: &[&[u8]]) -> Vec<u8> {
        match self {
            Self::Sha256 => hmac::<Hmac<Sha256>>(key, parts).finalize().into_bytes().to_vec(),
            Self::Sha1 => hmac::<Hmac<Sha1>>(key, parts).finalize().into_bytes().to_vec(),
        }
    }

    /// Whether `code` is what these parts begin with as theirs; how long it takes does not tell.
    pub(super) fn proves(self, key: &[u8], parts: &[&[u8]], code: &[u8]) -> bool {
        let verified = match self {
            Self::Sha256 => hmac::<Hmac<Sha256>>(key, parts).verify_truncated_left(code),
            Self::Sha1 => hmac::<Hmac<Sha1>>(key, parts).verify_truncated_left(code),
        };
        verified.is_ok()
    }
}

fn hmac<M: Mac + KeyInit>(key: &[u8], parts: &[&[u8]]) -> M {
    let mut block = Key::<M>::default();
    block.iter_mut().zip(key.iter().take(HASH_BLOCK)).for_each(|(to, from)| *to = *from);
    let mut mac = <M as KeyInit>::new(&block);
    for part in parts {
        mac.update(part);
    }
    mac
}

/// Encrypts a payload, which is first filled up as table 13-20 has it.
pub(super) fn encrypt(key: [u8; BLOCK], start: [u8; BLOCK], payload: &[u8]) -> Vec<u8> {
    let filling = (BLOCK - (payload.len() + 1) % BLOCK) % BLOCK;
    let mut text = payload.to_vec();
    text.extend((1..).take(filling));
    text.push(u8::try_from(filling).unwrap_or_default());
    let mut cipher = Encryptor::<Aes128>::new(&key.into(), &start.into());
    for block in text.as_chunks_mut::<BLOCK>().0 {
        cipher.encrypt_block(block.into());
    }
    [start.as_slice(), &text].concat()
}

/// The payload that was encrypted; nothing if it was not filled up as it should.
pub(super) fn decrypt(key: [u8; BLOCK], bytes: &[u8]) -> Option<Vec<u8>> {
    let (start, text) = bytes.split_first_chunk::<BLOCK>()?;
    if !text.len().is_multiple_of(BLOCK) {
        return None;
    }
    let mut text = text.to_vec();
    let mut cipher = Decryptor::<Aes128>::new(&key.into(), start.into());
    for block in text.as_chunks_mut::<BLOCK>().0 {
        cipher.decrypt_block(block.into());
    }
    let filling = usize::from(text.pop()?);
    let end = text.len().checked_sub(filling).filter(|_| filling < BLOCK)?;
    text.truncate(end);
    Some(text)
}
