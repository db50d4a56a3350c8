//! Whole files replaced at once: a reader sees the old bytes or the new, never a part, and a crash
//! leaves one of the two.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

static NEXT: AtomicU64 = AtomicU64::new(0);

/// A new file beside the place that it is to take. Nobody but its owner may read it until it is
/// given other permissions; dropped before it has its place, it is gone.
#[derive(Debug)]
pub(crate) struct Fresh {
    file: File,
    name: Temporary,
}

/// The name of a finished new file, which is removed unless it is renamed.
#[derive(Debug)]
pub(crate) struct Temporary {
    at: PathBuf,
    placed: bool,
}

/// Replaces the file at `path` by one of these bytes and this mode: a new file beside it, synced,
/// then renamed over it. What stood at `path`, a symbolic link included, is replaced and not
/// followed. `prepare` may change the new file before it takes the name (its owner, say).
pub(crate) fn replace(
    path: &Path,
    bytes: &[u8],
    mode: u32,
    prepare: impl FnOnce(&File) -> io::Result<()>,
) -> io::Result<()> {
    let fresh = Fresh::beside(path, bytes)?;
    prepare(fresh.file())?;
    // After the owner: a change of owner clears set-uid bits. Set on the file, past any umask.
    fresh.file().set_permissions(fs::Permissions::from_mode(mode))?;
    fresh.place(path)
}

impl Fresh {
    /// Makes a file of these bytes beside `path`.
    pub(crate) fn beside(path: &Path, bytes: &[u8]) -> io::Result<Self> {
        let tag = format!("{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        Self::create(fresh_name(path, &tag)?, bytes)
    }

    /// The same for a writer that has a tag to itself: it replaces what it left behind in a crash.
    pub(crate) fn tagged(path: &Path, tag: &str, bytes: &[u8]) -> io::Result<Self> {
        let at = fresh_name(path, tag)?;
        match Self::create(at.clone(), bytes) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                fs::remove_file(&at).and_then(|()| Self::create(at, bytes))
            }
            created => created,
        }
    }

    /// Closes the file. If it is not synced here, the caller syncs its file system.
    pub(crate) fn close(self, syncs: bool) -> io::Result<Temporary> {
        if syncs {
            self.file.sync_all()?;
        }
        // NFS reports a failed write here.
        nix::unistd::close(self.file)?;
        Ok(self.name)
    }

    fn create(at: PathBuf, bytes: &[u8]) -> io::Result<Self> {
        // `create_new` neither follows a link nor opens what somebody else has put there.
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&at)?;
        let mut fresh = Self { file, name: Temporary { at, placed: false } };
        fresh.file.write_all(bytes)?;
        Ok(fresh)
    }

    /// The file.
    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    /// Takes the place of what is at `path`, durably.
    pub(crate) fn place(self, path: &Path) -> io::Result<()> {
        self.close(true)?.rename(path, true)
    }
}

impl Temporary {
    /// Makes a symbolic link beside `path`; see [`Fresh::tagged`].
    pub(crate) fn link(path: &Path, tag: &str, target: &str) -> io::Result<Self> {
        let at = fresh_name(path, tag)?;
        drop(fs::remove_file(&at));
        std::os::unix::fs::symlink(target, &at).map(|()| Self { at, placed: false })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.at
    }

    /// Takes the place of what is at `path`.
    pub(crate) fn rename(mut self, path: &Path, syncs: bool) -> io::Result<()> {
        fs::rename(&self.at, path)?;
        self.placed = true;
        if syncs { sync_folder(path) } else { Ok(()) }
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if !self.placed {
            // The first error is the one to tell; a file left over has a name that is never used
            // again.
            drop(fs::remove_file(&self.at));
        }
    }
}

fn fresh_name(path: &Path, tag: &str) -> io::Result<PathBuf> {
    let Some(name) = path.file_name() else {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "the path names no file"));
    };

    // A name may have 255 bytes.
    let kept: String = name.to_string_lossy().chars().take(48).collect();
    Ok(path.with_file_name(format!(".{kept}.{tag}.kraken")))
}

fn sync_folder(path: &Path) -> io::Result<()> {
    match path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        Some(parent) => File::open(parent)?.sync_all(),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn the_new_bytes_have_the_mode_asked_for_and_nothing_is_left_beside_them() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        for (bytes, mode) in [(&b"one"[..], 0o644), (b"two", 0o600), (b"", 0o4755)] {
            replace(&path, bytes, mode, |_| Ok(())).unwrap();
            assert_eq!(fs::read(&path).unwrap(), bytes);
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o7777, mode);
        }
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_link_is_replaced_and_not_followed() {
        let folder = tempfile::tempdir().unwrap();
        let (target, link) = (folder.path().join("target"), folder.path().join("link"));
        fs::write(&target, "kept").unwrap();
        symlink(&target, &link).unwrap();
        replace(&link, b"new", 0o644, |_| Ok(())).unwrap();
        assert_eq!(fs::read_to_string(&target).unwrap(), "kept");
        assert_eq!(fs::read_to_string(&link).unwrap(), "new");
        assert!(!fs::symlink_metadata(&link).unwrap().is_symlink());
    }

    #[test]
    fn a_failure_leaves_what_was_there() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        fs::write(&path, "old").unwrap();
        let error = replace(&path, b"new", 0o644, |_| Err(io::Error::other("no")));
        assert!(error.is_err());
        assert_eq!(fs::read_to_string(&path).unwrap(), "old");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
        assert!(replace(Path::new("/"), b"", 0o644, |_| Ok(())).is_err());
    }
}
