//! The files of images on one member: each is named by the SHA-256 of its bytes. One comes in
//! pieces, from a client or from another member. It may break off anywhere and go on from there,
//! and counts as held once all of it was verified and is on the disk.
//!
//! | file | holds |
//! |---|---|
//! | `DIGEST` | what has this digest |
//! | `DIGEST.chunks` | the digests of its chunks, if it has several |
//! | `DIGEST.part` | the beginning of it; locked while somebody adds to it |

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Read as _, Seek, SeekFrom, Write},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

pub use kraken_types::blob::{Blob, Digest};
use sha2::{Digest as _, Sha256};

/// Largest file of an image, in bytes.
pub const BLOB_BYTES_MAX: u64 = 8 << 30;
/// Most bytes that are sent of one at a time.
pub const PIECE_BYTES_MAX: usize = 4 << 20;
/// The size of a chunk, which machines and relays verify by itself; the last may be smaller.
pub const CHUNK_BYTES: u64 = 4 << 20;
/// What is left free on the disk: a member must go on writing its log.
const SPARE_BYTES: u64 = 512 << 20;
/// How long a file is kept that no image names yet, or no longer.
const UNNAMED_MAX: Duration = Duration::from_hours(24);
/// How the names of a beginning and of a list of chunks end.
const PART: &str = ".part";
const CHUNKS: &str = ".chunks";

/// A piece was not taken.
#[derive(Debug, thiserror::Error)]
pub enum Refused {
    /// The file is empty or too large.
    #[error("it has {bytes} bytes, and a file of an image may have from 1 to {BLOB_BYTES_MAX}")]
    Size {
        /// The announced size.
        bytes: u64,
    },
    /// The disk has too little space.
    #[error("the disk has {free} bytes free, and the file needs {needed}")]
    Full {
        /// Free bytes.
        free: u64,
        /// Required bytes.
        needed: u64,
    },
    /// The content does not match this digest.
    #[error("the uploaded data does not match {0}; send it again")]
    Wrong(Digest),
    /// Writing failed.
    #[error("it cannot be written: {0}")]
    Disk(#[from] io::Error),
}

/// The folder of a member's files.
#[derive(Debug, Clone)]
pub struct Blobs {
    folder: PathBuf,
}

impl Blobs {
    /// Those of a folder, which need not be there yet.
    pub fn at(folder: PathBuf) -> Self {
        Self { folder }
    }

    /// Where a file is, once it is held.
    pub fn path(&self, digest: &Digest) -> PathBuf {
        self.folder.join(digest.as_str())
    }

    fn part(&self, digest: &Digest) -> PathBuf {
        self.folder.join(format!("{digest}{PART}"))
    }

    fn list(&self, digest: &Digest) -> PathBuf {
        self.folder.join(format!("{digest}{CHUNKS}"))
    }

    /// The chunks of a file that is held, as they were when it was verified.
    pub fn chunks(&self, digest: &Digest) -> io::Result<Vec<Blob>> {
        let bytes = fs::metadata(self.path(digest))?.len();
        if bytes <= CHUNK_BYTES {
            return Ok(vec![Blob { digest: digest.clone(), bytes }]);
        }
        Ok(serde_json::from_slice(&fs::read(self.list(digest))?)?)
    }

    /// Whether all of it is there.
    pub fn holds(&self, blob: &Blob) -> bool {
        fs::metadata(self.path(&blob.digest)).is_ok_and(|found| found.len() == blob.bytes)
    }

    /// The digests of all that is held.
    pub fn all(&self) -> Vec<Digest> {
        let names = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let digest = |entry: fs::DirEntry| Digest::new(entry.file_name().to_str()?);
        let mut all: Vec<Digest> = names.filter_map(digest).collect();
        all.sort_unstable();
        all
    }

    /// A piece of what is held; `None` where it is not.
    pub fn read(&self, digest: &Digest, from: u64) -> io::Result<Option<Vec<u8>>> {
        let mut file = match File::open(self.path(digest)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        file.seek(SeekFrom::Start(from))?;
        let mut piece = Vec::new();
        file.take(PIECE_BYTES_MAX as u64).read_to_end(&mut piece)?;
        Ok(Some(piece))
    }

    /// Adds a piece that begins at a byte, and tells how many bytes are there now: whoever sends
    /// goes on from those. A piece that begins elsewhere is passed over, an empty one only asks.
    pub fn add(&self, blob: &Blob, at: u64, piece: &[u8]) -> Result<u64, Refused> {
        if blob.bytes == 0 || blob.bytes > BLOB_BYTES_MAX {
            return Err(Refused::Size { bytes: blob.bytes });
        }
        if self.renew(blob)? {
            return Ok(blob.bytes);
        }
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        let part = self.part(&blob.digest);
        let mut file =
            File::options().create(true).read(true).append(true).mode(0o600).open(&part)?;
        file.lock()?;
        // Whoever had the lock may have brought the last piece.
        if self.renew(blob)? {
            return Ok(blob.bytes);
        }
        let held = file.metadata()?.len();
        let end = at.saturating_add(piece.len() as u64);
        if held > blob.bytes || end > blob.bytes {
            file.set_len(0)?;
            return Err(Refused::Wrong(blob.digest.clone()));
        }
        if at == held && !piece.is_empty() {
            check_room(free(&self.folder)?, blob.bytes - held)?;
            if let Err(error) = file.write_all(piece) {
                file.set_len(held)?;
                return Err(error.into());
            }
        }
        let held = file.metadata()?.len();
        // Also where the member ended before it had verified the last piece.
        if held == blob.bytes {
            file.sync_all()?;
            file.seek(SeekFrom::Start(0))?;
            let (digest, chunks) = digests(&file)?;
            if digest != blob.digest {
                file.set_len(0)?;
                return Err(Refused::Wrong(blob.digest.clone()));
            }
            if chunks.len() > 1 {
                let mut options = File::options();
                options.write(true).create(true).truncate(true).mode(0o600);
                let mut list = options.open(self.list(&digest))?;
                list.write_all(&serde_json::to_vec(&chunks).map_err(io::Error::from)?)?;
                list.sync_all()?;
            }
            fs::rename(&part, self.path(&blob.digest))?;
            File::open(&self.folder)?.sync_all()?;
        }
        Ok(held)
    }

    /// Whether all of it is there, which somebody needs then: it counts as if it had come now.
    pub fn renew(&self, blob: &Blob) -> io::Result<bool> {
        if !self.holds(blob) {
            return Ok(false);
        }
        File::options()
            .append(true)
            .open(self.path(&blob.digest))?
            .set_modified(SystemTime::now())?;
        Ok(true)
    }

    /// Removes what no image names, unless it came lately; tells how many files went.
    pub fn collect(&self, named: &BTreeSet<Digest>) -> io::Result<usize> {
        let mut gone = 0;
        for entry in fs::read_dir(&self.folder).into_iter().flatten() {
            let entry = entry?;
            let name = entry.file_name();
            let name = name.to_str().unwrap_or_default();
            let digest = Digest::new(name.strip_suffix(PART).unwrap_or(name));
            let Some(digest) = digest.filter(|digest| !named.contains(digest)) else { continue };
            if entry.metadata()?.modified()?.elapsed().unwrap_or_default() > UNNAMED_MAX {
                fs::remove_file(entry.path())?;
                if !self.path(&digest).exists() {
                    // A small file has no list.
                    drop(fs::remove_file(self.list(&digest)));
                }
                gone += 1;
            }
        }
        Ok(gone)
    }
}

/// The digest of a file and its chunks, of one reading.
fn digests(file: &File) -> io::Result<(Digest, Vec<Blob>)> {
    let (mut whole, mut chunks, mut chunk) = (Sha256::new(), Vec::new(), Vec::new());
    while file.take(CHUNK_BYTES).read_to_end(&mut chunk)? > 0 {
        whole.update(&chunk);
        chunks.push(Blob { digest: Digest::of_bytes(&chunk), bytes: chunk.len() as u64 });
        chunk.clear();
    }
    Ok((whole.into(), chunks))
}

/// What is free on the disk of a folder.
fn free(folder: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(folder)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

fn check_room(free: u64, needed: u64) -> Result<(), Refused> {
    let needed = needed.saturating_add(SPARE_BYTES);
    if free < needed { Err(Refused::Full { free, needed }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn blob(content: &[u8]) -> Blob {
        Blob { digest: Digest::of(content).unwrap(), bytes: content.len() as u64 }
    }

    #[test]
    fn a_file_comes_in_pieces_and_counts_when_it_is_whole_and_right() {
        let folder = tempfile::tempdir().unwrap();
        let blobs = Blobs::at(folder.path().join("blobs"));
        let content = b"hello, machine";
        let blob = blob(content);
        for (at, piece, held) in [
            (0, "", 0),
            (0, "hello", 5),
            // It was lost that this had come.
            (0, "hello", 5),
            (9, "chine", 5),
            (5, ", machin", 13),
        ] {
            assert_eq!(blobs.add(&blob, at, piece.as_bytes()).unwrap(), held, "{at} {piece}");
        }
        assert!(!blobs.holds(&blob) && blobs.all().is_empty());
        assert_eq!(blobs.read(&blob.digest, 0).unwrap(), None);
        assert_eq!(blobs.add(&blob, 13, b"e").unwrap(), 14);
        assert!(blobs.holds(&blob));
        assert_eq!(blobs.all(), std::slice::from_ref(&blob.digest));
        assert_eq!(blobs.read(&blob.digest, 7).unwrap().unwrap(), b"machine");
        assert_eq!(blobs.add(&blob, 0, b"whatever").unwrap(), 14, "it is there");
        fs::rename(blobs.path(&blob.digest), blobs.part(&blob.digest)).unwrap();
        assert_eq!(blobs.add(&blob, 14, b"").unwrap(), 14);
        assert!(blobs.holds(&blob), "what came before a crash is verified after it");
    }

    #[test]
    fn wrong_bytes_sizes_and_a_full_disk_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let blobs = Blobs::at(folder.path().to_owned());
        let blob = blob(b"right");
        assert!(matches!(blobs.add(&blob, 0, b"wrong"), Err(Refused::Wrong(_))));
        assert_eq!(blobs.add(&blob, 0, b"").unwrap(), 0, "it begins anew");
        assert!(matches!(blobs.add(&blob, 0, b"too much"), Err(Refused::Wrong(_))));
        for (bytes, is_refused) in [(0, true), (BLOB_BYTES_MAX, false), (BLOB_BYTES_MAX + 1, true)]
        {
            let sized = Blob { bytes, ..blob.clone() };
            assert_eq!(blobs.add(&sized, 0, b"").is_err(), is_refused, "{bytes}");
        }
        assert!(check_room(SPARE_BYTES + 5, 5).is_ok());
        let full = check_room(SPARE_BYTES + 4, 5).unwrap_err().to_string();
        assert!(full.starts_with("the disk has 536870916 bytes free"), "{full}");
    }

    #[test]
    fn what_no_image_names_goes_after_a_day() {
        let folder = tempfile::tempdir().unwrap();
        let blobs = Blobs::at(folder.path().to_owned());
        let contents: [&[u8]; 3] = [b"named", b"old", b"fresh"];
        let [named, old, fresh] = contents.map(blob);
        for (blob, content) in [&named, &old, &fresh].into_iter().zip(contents) {
            blobs.add(blob, 0, content).unwrap();
        }
        fs::write(folder.path().join("notes"), "not ours").unwrap();
        let before = SystemTime::now() - UNNAMED_MAX - Duration::from_mins(1);
        for entry in fs::read_dir(folder.path()).unwrap().map(Result::unwrap) {
            if !entry.file_name().to_str().unwrap().starts_with(fresh.digest.as_str()) {
                let file = File::options().append(true).open(entry.path()).unwrap();
                file.set_modified(before).unwrap();
            }
        }
        assert_eq!(blobs.collect(&[named.digest.clone()].into()).unwrap(), 1);
        assert!(blobs.holds(&named) && blobs.holds(&fresh) && !blobs.holds(&old));
        assert!(folder.path().join("notes").exists());
    }
}
