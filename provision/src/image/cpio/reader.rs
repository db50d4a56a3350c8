//! Reads cpio archives in the formats "newc" and "crc", in which Warewulf and xCAT keep images.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs::{self, File},
    io::{self, Read, Write},
    os::unix::{
        ffi::OsStringExt as _,
        fs::{OpenOptionsExt as _, symlink},
    },
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use kraken_os::archive::{Inode, TRUNCATED, relative};
use tar::{Builder, EntryType};

use super::{FILE, FOLDER, LINK, TRAILER};

const HEADER_BYTES: usize = 110;
const ENTRY_NAME_BYTES_MAX: u32 = 4_096;
const SOCKET: u32 = 0o140_000;

/// Whether a file begins as any cpio archive does.
pub(in crate::image) fn is_cpio(head: &[u8]) -> bool {
    head.starts_with(b"07070") || head.starts_with(&[0xc7, 0x71])
}

/// An archive. Reading from it gives the content of the current entry.
pub(crate) struct Reader<R> {
    /// Limited to the rest of the current entry.
    input: io::Take<R>,
    padding: u64,
    /// How many archives have ended. An initramfs may consist of several.
    trailers: u32,
    is_complete: bool,
}

pub(crate) struct Entry {
    pub(crate) path: PathBuf,
    inode: Inode,
    /// What its hard links have in common, if it has any.
    identity: Option<[u32; 4]>,
}

impl<R: Read> Reader<R> {
    pub(crate) fn new(input: R) -> Self {
        Self { input: input.take(0), padding: 0, trailers: 0, is_complete: false }
    }

    fn header(&mut self) -> Result<Option<[u32; 13]>> {
        self.input.set_limit(self.input.limit() + std::mem::take(&mut self.padding));
        io::copy(self, &mut io::sink())?;
        let (input, mut header) = (self.input.get_mut(), [0; HEADER_BYTES]);
        while header[0] == 0 {
            if input.read(&mut header[..1])? == 0 {
                ensure!(self.is_complete, TRUNCATED);
                return Ok(None);
            }
        }
        input.read_exact(&mut header[1..]).context(TRUNCATED)?;
        let unknown = "it is damaged or has another cpio format; create it with cpio -H newc";
        ensure!(matches!(&header[..6], b"070701" | b"070702"), unknown);
        let number = |digits| u32::from_str_radix(str::from_utf8(digits).ok()?, 16).ok();
        let fields: Vec<u32> = header[6..].chunks(8).map_while(number).collect();
        fields.try_into().ok().map(Some).context(unknown)
    }

    fn path(&mut self, length: u32, offset: usize) -> Result<PathBuf> {
        ensure!(
            length <= ENTRY_NAME_BYTES_MAX,
            "a path is longer than {ENTRY_NAME_BYTES_MAX} bytes"
        );
        let mut bytes = vec![0; (offset + length as usize).next_multiple_of(4) - offset];
        self.input.get_mut().read_exact(&mut bytes).context(TRUNCATED)?;
        let bytes = bytes.into_iter().take(length as usize).take_while(|byte| *byte != 0);
        Ok(OsString::from_vec(bytes.collect()).into())
    }

    /// Advances to the next file.
    pub(crate) fn next_entry(&mut self) -> Result<Option<Entry>> {
        while let Some(
            [number, mode, uid, gid, links, mtime, size, disk, part, major, minor, name, _],
        ) = self.header()?
        {
            let path = relative(&self.path(name, HEADER_BYTES)?)?;
            self.is_complete = path == Path::new(TRAILER);
            self.trailers += u32::from(self.is_complete);
            let kind = match mode & 0o170_000 {
                _ if self.is_complete => continue,
                // As in tar: a socket is useless without its process.
                SOCKET => continue,
                FILE => EntryType::Regular,
                FOLDER => EntryType::Directory,
                LINK => EntryType::Symlink,
                0o020_000 => EntryType::Char,
                0o060_000 => EntryType::Block,
                0o010_000 => EntryType::Fifo,
                _ => bail!("/{} has an unknown file type", path.display()),
            };
            let (mode, mtime, device) = (mode & 0o7777, mtime.into(), (major, minor));
            let mut inode = Inode { mode, uid, gid, mtime, device, ..Inode::new(kind) };
            if kind.is_symlink() {
                inode.target = self.path(size, 0)?;
            } else if kind.is_file() {
                (inode.size, self.padding) = (size.into(), (size.wrapping_neg() % 4).into());
                self.input.set_limit(inode.size);
            }
            let identity =
                (links > 1 && kind.is_file()).then_some([self.trailers, disk, part, number]);
            return Ok(Some(Entry { path, inode, identity }));
        }
        Ok(None)
    }
}

impl<R: Read> Read for Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.input.read(buffer)? {
            0 if self.input.limit() > 0 && !buffer.is_empty() => Err(io::Error::other(TRUNCATED)),
            count => Ok(count),
        }
    }
}

/// Converts an archive to tar.
pub(in crate::image) fn to_tar(from: impl Read, to: impl Write) -> Result<()> {
    let (mut from, mut to) = (Reader::new(from), Builder::new(to));
    // For hard links: the name that has the content, and all others. It may be any of them.
    let mut linked: BTreeMap<[u32; 4], (PathBuf, Vec<PathBuf>)> = BTreeMap::new();
    while let Some(Entry { path, inode, identity }) = from.next_entry()? {
        inode.append(&mut to, &Path::new(".").join(&path), &mut from)?;
        let Some(identity) = identity else { continue };
        let (holder, empty) = linked.entry(identity).or_insert_with(|| (path.clone(), Vec::new()));
        let mut links = if inode.size > 0 {
            *holder = path;
            std::mem::take(empty)
        } else {
            empty.push(path.clone());
            vec![path]
        };
        links.retain(|link| link != holder);
        let link = Inode { target: holder.clone(), ..Inode::new(EntryType::Link) };
        links.iter().try_for_each(|path| link.append(&mut to, path, io::empty()))?;
    }
    Ok(to.into_inner()?.flush()?)
}

/// Unpacks an initrd that Kraken has written: directories, files and symbolic links of root.
pub(crate) fn extract(from: impl Read, directory: &Path) -> Result<()> {
    let mut from = Reader::new(from);
    while let Some(Entry { path, inode, .. }) = from.next_entry()? {
        let path = directory.join(path);
        let made = match inode.kind {
            EntryType::Directory => fs::create_dir(&path),
            EntryType::Symlink => symlink(&inode.target, &path),
            _ => File::options()
                .write(true)
                .create_new(true)
                .mode(inode.mode)
                .open(&path)
                .and_then(|mut file| io::copy(&mut from, &mut file).map(drop)),
        };
        made.with_context(|| format!("cannot create {}", path.display()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{super::Archive, *};

    fn sample() -> Vec<u8> {
        let mut archive = Archive::default();
        archive.file("a/b", 0o644, b"hello");
        archive.link("a/c", "b");
        archive.finish()
    }

    #[test]
    fn an_archive_that_is_cut_anywhere_is_refused() {
        let (bytes, directory) = (sample(), tempfile::tempdir().unwrap());
        extract(&*bytes, directory.path()).unwrap();
        assert_eq!(fs::read(directory.path().join("a/c")).unwrap(), b"hello");
        for end in 0..bytes.len() {
            assert!(to_tar(&bytes[..end], io::sink()).is_err(), "{end}");
        }
    }

    proptest! {
        #[test]
        fn damage_never_panics(edits in prop::collection::vec((0..480_usize, b'.'..=b'g'), 1..8)) {
            let mut bytes = sample();
            for (at, byte) in edits {
                let at = at % bytes.len();
                bytes[at] = byte;
            }
            to_tar(&*bytes, io::sink()).ok();
        }
    }
}
