//! Backups: all Cfg and its blobs in one file, from which another quorum can be begun.
//!
//! `magic | version u32 | blocks | end`, numbers little-endian. A block is `length u32 | crc32 |
//! bytes`; the first is the header, the others are the store, both as named MessagePack. The end is
//! a length of 0 and the crc32 of all before it, so that a file that was cut off is known for one.
//! Nothing of a block is looked at before its sum is right, and a fault is told with its offset.
//!
//! In version 2, the store is followed by the list of blobs, as MessagePack, and their contents.
//! A backup without blobs has version 1, which earlier releases can read.

use std::{
    fmt::Debug,
    fs::File,
    io::{self, Read, Write},
};

use bytes::{BufMut, Bytes, BytesMut};
use kraken_engine::{
    model::{
        id::{ClusterId, Epoch, Name, Revision, Term},
        security::Class,
        time::Millis,
    },
    store::Store,
};
use serde::{Deserialize, Serialize, de::IgnoredAny};

const MAGIC: &[u8; 8] = b"KRAKNBAK";
const VERSION_WITHOUT_BLOBS: u32 = 1;
const VERSION: u32 = 2;
/// Largest Cfg that is read from a backup, in bytes.
pub const BACKUP_BYTES_MAX: u64 = 8 << 30;
/// Bytes of a block; the last one of a file is shorter.
const BLOCK_BYTES: usize = 256 << 10;
/// Largest block that is read, in bytes.
const BLOCK_BYTES_MAX: usize = 16 << 20;

/// A file that Cfg names by its digest: a part of an image, or a large source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupBlob {
    /// Its SHA-256.
    pub digest: String,
    /// Its size.
    pub bytes: u64,
}

/// Where a member keeps blobs. All methods may block.
pub trait BlobStore: Debug + Send + Sync {
    /// The blobs that a store needs and this member has, and the number of those that it lacks.
    fn needed(&self, store: &Store) -> (Vec<BackupBlob>, u64);
    /// Opens one of them.
    fn open(&self, blob: &BackupBlob) -> io::Result<File>;
    /// Stores a blob of a backup. It need not read all of the content.
    fn restore(&self, blob: &BackupBlob, content: &mut dyn Read) -> io::Result<()>;
}

/// A backup cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// It cannot be read.
    #[error("the backup cannot be read at byte {offset}")]
    Read {
        /// Where.
        offset: u64,
        /// Why not.
        #[source]
        source: io::Error,
    },
    /// It is something else.
    #[error("this is not a cluster backup; give a file written by `kraken cluster snapshot save`")]
    Stranger,
    /// It is of a release that writes it in another way.
    #[error(
        "the backup has format {found}, this release reads {VERSION}; use the release that wrote it"
    )]
    Version {
        /// Its format.
        found: u32,
    },
    /// It ends too early.
    #[error("the backup is truncated at byte {offset}; use another copy")]
    Torn {
        /// Where it ends.
        offset: u64,
    },
    /// A blob of it cannot be stored.
    #[error("the blob {digest} of the backup cannot be stored: {why}")]
    Blob {
        /// Its SHA-256.
        digest: String,
        /// Why not.
        why: String,
    },
    /// Bytes are not what was written.
    #[error("the backup is damaged at byte {offset}: {why}; use another copy")]
    Damaged {
        /// Where what is wrong begins.
        offset: u64,
        /// What is wrong.
        why: String,
    },
}

/// What a backup holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupHeader {
    /// The release that wrote it.
    pub release: String,
    /// The cluster.
    pub cluster: ClusterId,
    /// The epoch of its revisions.
    pub epoch: Epoch,
    /// The last entry that it holds.
    pub revision: Revision,
    /// The term of that entry.
    pub term: Term,
    /// When it was taken, by the clock of the member.
    pub at: Millis,
    /// How many objects it holds.
    pub objects: u64,
    /// The Raft addresses of the voters. Earlier releases did not record them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub voters: Vec<String>,
    /// How many blobs it holds.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub blobs: u64,
    /// How many more its Cfg needs, which the member lacked.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub missing_blobs: u64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes fields by reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// A backup that was read to its end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Verified {
    /// What it holds.
    #[serde(flatten)]
    pub header: BackupHeader,
    /// Its size in bytes.
    pub bytes: u64,
    /// The members that had a key when it was saved.
    #[serde(skip)]
    pub members: Vec<Name>,
}

/// Reads a backup to its end, all of Cfg included: what passes can be restored by this release.
pub fn verify(mut backup: impl Read) -> Result<Verified, BackupError> {
    let (header, store, bytes) = read(&mut backup, None)?;
    let members = store.security().anchors.pins.values().filter(|it| it.1 == Class::Member);
    Ok(Verified { header, bytes, members: members.map(|it| it.0.clone()).collect() })
}

/// Writes a backup in pieces to whoever takes them. `blobs` are as many as the header says.
pub(crate) fn write(
    header: &BackupHeader,
    store: &Store,
    blobs: Option<(&dyn BlobStore, &[BackupBlob])>,
    take: impl FnMut(Bytes) -> io::Result<()>,
) -> io::Result<()> {
    let mut blocks = Blocks { take, block: BytesMut::new(), sum: crc32fast::Hasher::new() };
    let mut head = BytesMut::new();
    head.put_slice(MAGIC);
    let blobs = blobs.filter(|(_, list)| !list.is_empty());
    head.put_u32_le(if blobs.is_some() { VERSION } else { VERSION_WITHOUT_BLOBS });
    blocks.pass(head.freeze())?;
    let header = rmp_serde::to_vec_named(header).map_err(io::Error::other)?;
    blocks.write_all(&header)?;
    blocks.end_block()?;
    store.encode(&mut blocks)?;
    if let Some((from, list)) = blobs {
        rmp_serde::encode::write_named(&mut blocks, list).map_err(io::Error::other)?;
        for blob in list {
            if io::copy(&mut from.open(blob)?.take(blob.bytes), &mut blocks)? < blob.bytes {
                return Err(io::Error::other(format!("the blob {} is truncated", blob.digest)));
            }
        }
    }
    blocks.end_block()?;
    blocks.end()
}

/// Gathers bytes to blocks.
struct Blocks<F> {
    take: F,
    block: BytesMut,
    sum: crc32fast::Hasher,
}

impl<F: FnMut(Bytes) -> io::Result<()>> Blocks<F> {
    fn pass(&mut self, bytes: Bytes) -> io::Result<()> {
        self.sum.update(&bytes);
        (self.take)(bytes)
    }

    fn end_block(&mut self) -> io::Result<()> {
        if self.block.is_empty() {
            return Ok(());
        }
        let body = self.block.split().freeze();
        let mut head = BytesMut::new();
        head.put_u32_le(u32::try_from(body.len()).map_err(io::Error::other)?);
        head.put_u32_le(crc32fast::hash(&body));
        self.pass(head.freeze())?;
        self.pass(body)
    }

    fn end(mut self) -> io::Result<()> {
        let mut end = BytesMut::new();
        end.put_u32_le(0);
        end.put_u32_le(self.sum.finalize());
        (self.take)(end.freeze())
    }
}

impl<F: FnMut(Bytes) -> io::Result<()>> Write for Blocks<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(BLOCK_BYTES - self.block.len());
        self.block.extend_from_slice(&bytes[..taken]);
        if self.block.len() == BLOCK_BYTES {
            self.end_block()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a backup: what it says of itself, the store, and its size in bytes. Its blobs go `into`
/// a blob store, or are only checked.
pub(crate) fn read(
    backup: &mut dyn Read,
    into: Option<&dyn BlobStore>,
) -> Result<(BackupHeader, Store, u64), BackupError> {
    let mut source = Source { inner: backup, offset: 0, sum: crc32fast::Hasher::new() };
    let mut head = [0; 12];
    let (magic, version) = match source.fill(&mut head) {
        Ok(()) => head.split_at(MAGIC.len()),
        Err(BackupError::Torn { .. }) => return Err(BackupError::Stranger),
        Err(error) => return Err(error),
    };
    if magic != MAGIC {
        return Err(BackupError::Stranger);
    }
    let version = number(version);
    if ![VERSION_WITHOUT_BLOBS, VERSION].contains(&version) {
        return Err(BackupError::Version { found: version });
    }
    source.sum.update(&head);
    let offset = source.offset;
    let damaged = |why: String| BackupError::Damaged { offset, why };
    let first = source.block()?.ok_or_else(|| damaged("it has no header".to_owned()))?;
    let header = rmp_serde::from_slice(&first).map_err(|error| damaged(error.to_string()))?;
    let mut body = Body { source, block: Bytes::new(), ended: false, failed: None };
    let store = body.decode(Store::decode)?;
    let blobs: Vec<BackupBlob> =
        if version == VERSION { body.decode(|it| rmp_serde::from_slice(it))? } else { Vec::new() };
    for blob in &blobs {
        body.read_blob(blob, into)?;
    }
    if !body.is_over()? {
        return Err(body.damaged("data follows its end".to_owned()));
    }
    Ok((header, store, body.source.offset))
}

/// Keeps all bytes that are read through it.
struct Recorded<R> {
    from: R,
    bytes: Vec<u8>,
}

impl<R: Read> Read for Recorded<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.from.read(into).inspect(|count| self.bytes.extend_from_slice(&into[..*count]))
    }
}

struct Source<R> {
    inner: R,
    offset: u64,
    sum: crc32fast::Hasher,
}

impl<R: Read> Source<R> {
    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), BackupError> {
        let offset = self.offset;
        self.inner.read_exact(bytes).map_err(|source| match source.kind() {
            io::ErrorKind::UnexpectedEof => BackupError::Torn { offset },
            _ => BackupError::Read { offset, source },
        })?;
        self.offset += bytes.len() as u64;
        Ok(())
    }

    /// The next block; `None` at the end.
    fn block(&mut self) -> Result<Option<Bytes>, BackupError> {
        let offset = self.offset;
        let damaged = |why: &str| BackupError::Damaged { offset, why: why.to_owned() };
        let mut head = [0; 8];
        self.fill(&mut head)?;
        let (length, sum) = head.split_at(4);
        let (length, sum) = (number(length) as usize, number(sum));
        if length == 0 {
            let whole = self.sum.clone().finalize();
            return if sum == whole {
                Ok(None)
            } else {
                Err(damaged("the overall checksum is wrong"))
            };
        }
        if length > BLOCK_BYTES_MAX {
            return Err(damaged("the length of a block is wrong"));
        }
        let mut bytes = vec![0; length];
        self.fill(&mut bytes)?;
        if crc32fast::hash(&bytes) != sum {
            return Err(damaged("the checksum of a block is wrong"));
        }
        self.sum.update(&head);
        self.sum.update(&bytes);
        Ok(Some(bytes.into()))
    }
}

fn number(bytes: &[u8]) -> u32 {
    bytes.first_chunk().map_or(0, |bytes| u32::from_le_bytes(*bytes))
}

/// The blocks after the header as one stream.
struct Body<R> {
    source: Source<R>,
    block: Bytes,
    ended: bool,
    failed: Option<BackupError>,
}

impl<R: Read> Body<R> {
    fn damaged(&self, why: String) -> BackupError {
        BackupError::Damaged { offset: self.source.offset, why }
    }

    /// The next value.
    fn decode<T>(
        &mut self,
        decode: fn(&[u8]) -> Result<T, rmp_serde::decode::Error>,
    ) -> Result<T, BackupError> {
        // Only reading a value shows where it ends.
        let mut read = Recorded { from: self.by_ref().take(BACKUP_BYTES_MAX), bytes: Vec::new() };
        let value = rmp_serde::from_read(&mut read).and_then(|IgnoredAny| decode(&read.bytes));
        let value = value.map_err(|error| match read.from.limit() {
            0 => format!("its Cfg is over {BACKUP_BYTES_MAX} bytes"),
            _ => error.to_string(),
        });
        self.failed.take().map_or(Ok(()), Err)?;
        value.map_err(|why| self.damaged(why))
    }

    /// Reads the content of a blob to its end.
    fn read_blob(
        &mut self,
        blob: &BackupBlob,
        into: Option<&dyn BlobStore>,
    ) -> Result<(), BackupError> {
        let mut content = self.by_ref().take(blob.bytes);
        let stored = into.map_or(Ok(()), |it| it.restore(blob, &mut content));
        let read = stored.and_then(|()| io::copy(&mut content, &mut io::sink()));
        let is_whole = content.limit() == 0;
        self.failed.take().map_or(Ok(()), Err)?;
        let digest = blob.digest.clone();
        read.map_err(|error| BackupError::Blob { digest, why: error.to_string() })?;
        is_whole.then_some(()).ok_or_else(|| self.damaged("a blob is truncated".to_owned()))
    }

    /// Makes sure that there is something to read, unless it is over.
    fn advance(&mut self) -> Result<(), BackupError> {
        if self.block.is_empty() && !self.ended {
            match self.source.block()? {
                Some(block) => self.block = block,
                None => self.ended = true,
            }
        }
        Ok(())
    }

    fn is_over(&mut self) -> Result<bool, BackupError> {
        self.advance()?;
        let mut beyond = [0];
        let more = self.source.inner.read(&mut beyond);
        let offset = self.source.offset;
        let more = more.map_err(|source| BackupError::Read { offset, source })?;
        Ok(self.block.is_empty() && more == 0)
    }
}

impl<R: Read> Read for Body<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if let Err(error) = self.advance() {
            let text = error.to_string();
            self.failed = Some(error);
            return Err(io::Error::other(text));
        }
        let taken = into.len().min(self.block.len());
        into[..taken].copy_from_slice(&self.block.split_to(taken));
        Ok(taken)
    }
}

#[cfg(test)]
mod tests;
