//! A member's images and large sources, as a part of its backups.

use std::{
    fs::File,
    io::{self, Read},
};

use kraken_engine::store::Store;
use kraken_http::images::needed_by;
use kraken_provision::image::blobs::{Blob, Blobs, Digest, PIECE_BYTES_MAX, Refused};
use kraken_raft::{BackupBlob, BlobStore};

/// The blob store of a member.
#[derive(Debug)]
pub(in crate::daemon) struct BackedUp(pub(in crate::daemon) Blobs);

fn digest_of(blob: &BackupBlob) -> io::Result<Digest> {
    Digest::new(&blob.digest).ok_or_else(|| io::Error::other("that is not a SHA-256"))
}

impl BlobStore for BackedUp {
    fn needed(&self, store: &Store) -> (Vec<BackupBlob>, u64) {
        let (held, missing): (Vec<_>, Vec<_>) =
            needed_by(store).into_iter().partition(|it| self.0.holds(it));
        let named = |it: Blob| BackupBlob { digest: it.digest.to_string(), bytes: it.bytes };
        (held.into_iter().map(named).collect(), missing.len() as u64)
    }

    fn open(&self, blob: &BackupBlob) -> io::Result<File> {
        File::open(self.0.path(&digest_of(blob)?))
    }

    fn restore(&self, blob: &BackupBlob, content: &mut dyn Read) -> io::Result<()> {
        let blob = Blob { digest: digest_of(blob)?, bytes: blob.bytes };
        let (mut at, mut piece) = (0, Vec::new());
        loop {
            let held = match self.0.add(&blob, at, &piece) {
                // It was damaged on the disk of the old member. That must not cost the whole
                // backup, and `kraken cluster status` reports it as missing.
                Err(Refused::Wrong(digest)) => {
                    tracing::warn!(%digest, "a blob of the backup is damaged, and is left out");
                    return Ok(());
                }
                added => added.map_err(io::Error::other)?,
            };
            // An earlier attempt may have stored some or all of it.
            io::copy(
                &mut content.take(held.saturating_sub(at + piece.len() as u64)),
                &mut io::sink(),
            )?;
            piece.clear();
            if content.take(PIECE_BYTES_MAX as u64).read_to_end(&mut piece)? == 0 {
                return Ok(());
            }
            at = held;
        }
    }
}
