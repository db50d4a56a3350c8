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

/// A new file that will replace another. It is removed if it is dropped before that.
#[derive(Debug)]
pub struct Fresh {
    file: File,
    name: Temporary,
}

/// The name of a finished new file, which is removed unless it is renamed.
#[derive(Debug)]
pub struct Temporary {
    at: PathBuf,
    placed: bool,
}

/// Replaces the file at `path` by one of these bytes and this mode: a new file beside it, synced,
/// then renamed over it. What stood at `path`, a symbolic link included, is replaced and not
/// followed. `prepare` may change the new file before it takes the name (its owner, say).
pub fn replace(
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

/// Durably replaces a file that has only one writer, for its owner alone, and returns it
/// open for appending. The temporary file has the extension `tmp`; see [`Fresh::at`].
pub fn rewrite(path: &Path, bytes: &[u8]) -> io::Result<File> {
    rewrite_with(path, |mut file| file.write_all(bytes))
}

/// The same for content that is written in pieces.
pub fn rewrite_with(path: &Path, write: impl FnOnce(&File) -> io::Result<()>) -> io::Result<File> {
    let fresh = Fresh::at(&path.with_extension("tmp"), 0o600)?;
    write(&fresh.file)?;
    let file = fresh.file.try_clone()?;
    fresh.place(path)?;
    Ok(file)
}

/// Makes the names in a folder durable.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

impl Fresh {
    /// Creates a file of these bytes beside `path`, under an unused name, for its owner only.
    pub fn beside(path: &Path, bytes: &[u8]) -> io::Result<Self> {
        loop {
            let tag = format!("{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
            match Self::create(&fresh_name(path, &tag)?, 0o600) {
                // A process that crashed may have had the same pid, as is usual in a container.
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                created => return created?.filled(bytes),
            }
        }
    }

    /// The same for a writer that has a tag to itself: it replaces what it left behind in a crash.
    pub fn tagged(path: &Path, tag: &str, bytes: &[u8]) -> io::Result<Self> {
        Self::at(&fresh_name(path, tag)?, 0o600)?.filled(bytes)
    }

    /// Creates an empty file under a fixed name, and removes what an interrupted write left there.
    /// The umask applies to `mode`.
    pub fn at(temporary: &Path, mode: u32) -> io::Result<Self> {
        match Self::create(temporary, mode) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                fs::remove_file(temporary).and_then(|()| Self::create(temporary, mode))
            }
            created => created,
        }
    }

    /// Appends bytes.
    pub fn filled(mut self, bytes: &[u8]) -> io::Result<Self> {
        self.file.write_all(bytes)?;
        Ok(self)
    }

    /// Closes the file. If it is not synced here, the caller syncs its file system.
    pub fn close(self, syncs: bool) -> io::Result<Temporary> {
        if syncs {
            self.file.sync_all()?;
        }
        // NFS reports a failed write here.
        nix::unistd::close(self.file)?;
        Ok(self.name)
    }

    fn create(at: &Path, mode: u32) -> io::Result<Self> {
        // `create_new` neither follows a link nor opens what somebody else has put there.
        let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(at)?;
        Ok(Self { file, name: Temporary { at: at.to_owned(), placed: false } })
    }

    /// The file.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Takes the place of what is at `path`, durably.
    pub fn place(self, path: &Path) -> io::Result<()> {
        self.close(true)?.rename(path, true)
    }
}

impl Temporary {
    /// Makes a symbolic link beside `path`; see [`Fresh::tagged`].
    pub fn link(path: &Path, tag: &str, target: impl AsRef<Path>) -> io::Result<Self> {
        let at = fresh_name(path, tag)?;
        drop(fs::remove_file(&at));
        std::os::unix::fs::symlink(target, &at).map(|()| Self { at, placed: false })
    }

    /// Its current path.
    pub fn path(&self) -> &Path {
        &self.at
    }

    /// Takes the name `path` durably, and fails if that exists.
    pub fn rename_new(self, path: &Path) -> io::Result<()> {
        match fs::hard_link(&self.at, path) {
            // Some file systems have no hard links.
            Err(_) if path.symlink_metadata().is_err() => self.rename(path, true),
            Err(_) => Err(io::ErrorKind::AlreadyExists.into()),
            Ok(()) => {
                drop(self);
                sync_parent(path)
            }
        }
    }

    /// Takes the place of what is at `path`.
    pub fn rename(mut self, path: &Path, syncs: bool) -> io::Result<()> {
        fs::rename(&self.at, path)?;
        self.placed = true;
        if syncs { sync_parent(path) } else { Ok(()) }
    }
}

fn sync_parent(path: &Path) -> io::Result<()> {
    let folder = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    sync_folder(folder.unwrap_or(Path::new(".")))
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if !self.placed {
            // The error that caused the drop is the one to report.
            drop(fs::remove_file(&self.at));
        }
    }
}

/// The temporary name that a writer with this tag uses for `path`.
pub fn fresh_name(path: &Path, tag: &str) -> io::Result<PathBuf> {
    let Some(name) = path.file_name() else {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "the path names no file"));
    };

    // A name may have 255 bytes.
    let kept: String = name.to_string_lossy().chars().take(48).collect();
    Ok(path.with_file_name(format!(".{kept}.{tag}.kraken")))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_rewrite_removes_a_leftover_and_can_be_appended_to() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        fs::write(path.with_extension("tmp"), "an interrupted write").unwrap();
        rewrite(&path, b"one").unwrap().write_all(b" two").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"one two");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn leftovers_of_a_process_with_the_same_pid_do_not_fail_a_write() {
        let folder = tempfile::tempdir().unwrap();
        let (path, next) = (folder.path().join("a"), NEXT.load(Ordering::Relaxed));
        for number in next..next + 32 {
            let tag = format!("{}-{number}", std::process::id());
            fs::write(fresh_name(&path, &tag).unwrap(), "left").unwrap();
        }
        replace(&path, b"new", 0o600, |_| Ok(())).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
    }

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
    fn of_two_new_files_only_the_first_gets_the_name() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        let [one, two] = [b"one", b"two"].map(|it| Fresh::beside(&path, it).unwrap());
        one.close(false).unwrap().rename_new(&path).unwrap();
        let error = two.close(false).unwrap().rename_new(&path).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&path).unwrap(), b"one");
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
