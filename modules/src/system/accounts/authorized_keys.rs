//! Reads and writes the files that sshd takes a user's keys from.

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, Permissions},
    io::{self, Read as _},
    os::unix::fs::{
        DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, lchown,
    },
    path::{Path, PathBuf},
    time::Duration,
};

use kraken_actors::module::resource::Result;
use kraken_os::atomic_file;
use nix::{
    fcntl::OFlag,
    unistd::{setfsgid, setfsuid},
};
use serde::{Deserialize, Serialize};

use super::key_list::{KeyList, digests, restored};
use crate::{
    runtime::mounts::{Mounts, Touched},
    system::config_file,
};

const NAMES: [&str; 2] = ["authorized_keys", "authorized_keys2"];
const FILE_BYTES_MAX: u64 = 1 << 20;
const HOME_TIMEOUT: Duration = Duration::from_secs(5);
/// The permissions with which sshd ignores a file.
const UNSAFE: u32 = 0o022;

/// A user's `.ssh`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyFiles {
    /// The mode of the directory, if it exists.
    mode: Option<u32>,
    /// The content and the mode of each file that exists.
    files: [Option<(Vec<u8>, u32)>; 2],
}

impl KeyFiles {
    fn contents(&self) -> [&[u8]; 2] {
        self.files.each_ref().map(|it| it.as_ref().map_or(&[][..], |it| &it.0))
    }

    /// What they are to become, and the lines that the declared keys replace.
    pub(super) fn with(&self, keys: &KeyList) -> (Self, Vec<String>) {
        let ((contents, replaced), mut new) = (keys.edit(self.contents()), self.clone());
        for (file, content) in new.files.iter_mut().zip(contents) {
            if file.is_some() || !content.is_empty() {
                file.get_or_insert((Vec::new(), 0o600)).0 = content;
            }
        }
        if let Some((_, mode)) = new.files[0].as_mut().filter(|_| !keys.lines.is_empty()) {
            (*mode, new.mode) = (*mode & !UNSAFE, Some(self.mode.unwrap_or(0o700) & !UNSAFE));
        }
        (new, replaced)
    }

    /// How they differ from `new`, if they do.
    pub(super) fn difference(&self, new: &Self) -> Option<&'static str> {
        if self.contents() != new.contents() {
            return Some("Kraken's block in authorized_keys differs");
        }
        (self != new)
            .then_some("others may write to .ssh or authorized_keys, so sshd ignores its keys")
    }
}

/// A file with the digests of the lines that Kraken has removed from a user's key files. An undo
/// brings back those, and none that somebody else has revoked.
pub(super) struct Taken(pub(super) PathBuf);

impl Taken {
    /// With this many lines, every line counts as taken.
    const FULL: usize = 4096;

    fn read(&self) -> Result<BTreeSet<u64>> {
        Ok(config_file::text(&self.0)?.lines().flat_map(str::parse).collect())
    }

    fn put(&self, all: &BTreeSet<u64>) -> Result {
        let lines: Vec<String> = all.iter().take(Self::FULL).map(u64::to_string).collect();
        Ok(config_file::write(&self.0, (!lines.is_empty()).then(|| lines.join("\n")))?)
    }

    /// Replaces the files `old` by `new`.
    pub(super) async fn write(&self, home: &Home, old: &KeyFiles, new: KeyFiles) -> Result {
        let [had, has] =
            [old, &new].map(|it| it.contents().map(|it| digests(it).collect::<BTreeSet<_>>()));
        let lost = |from: &[BTreeSet<u64>; 2], to: &[BTreeSet<u64>; 2]| {
            &(&from[0] - &to[0]) | &(&from[1] - &to[1])
        };
        let (removed, added) = (lost(&had, &has), lost(&has, &had));
        let all = &self.read()? | &removed;
        self.put(&all)?;
        home.write(new).await?;
        if all.len() < Self::FULL { self.put(&(&(&all - &added) | &removed)) } else { Ok(()) }
    }

    /// Takes back Kraken's changes since `original`.
    pub(super) async fn restore(&self, home: &Home, mut original: KeyFiles) -> Result {
        let (now, taken) = (home.read().await?.0, self.read()?);
        let is_taken = |line| taken.len() >= Self::FULL || taken.contains(&line);
        for (file, now) in original.files.iter_mut().zip(&now.files) {
            let Some((bytes, mode)) = now else { continue };
            let content = restored(file.as_ref().map_or(&[], |it| &it.0), bytes, is_taken);
            if file.is_some() || !content.is_empty() {
                file.get_or_insert((Vec::new(), *mode)).0 = content;
            }
        }
        self.write(home, &now, original).await
    }
}

/// The home directory of a user.
#[derive(Clone)]
pub(super) struct Home {
    path: PathBuf,
    uid: u32,
    gid: u32,
}

impl Home {
    /// `row` is the user's row of `/etc/passwd`.
    pub(super) fn of(row: &[String]) -> Result<Self> {
        let (uid, gid) = row[2]
            .parse()
            .ok()
            .zip(row[3].parse().ok())
            .ok_or("its row in /etc/passwd is invalid")?;
        Ok(Self { path: PathBuf::from(&row[5]), uid, gid })
    }

    /// Runs `work` with the path of `.ssh`, on a thread that ends afterwards.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self, &Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let (home, directory) = (self.clone(), self.path.join(".ssh"));
        let work = move || work(&home, &home.path.join(".ssh"));
        let done =
            Mounts::of_process().run(&[Touched::Target(&directory)], HOME_TIMEOUT, work).await?;
        Ok(done.map_err(|error| {
            let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
            let remedy =
                if is_denied { "; Kraken acts as the user, who must own .ssh" } else { "" };
            format!("{}/authorized_keys: {error}{remedy}", directory.display())
        })?)
    }

    /// As the user, a thread cannot be led to other files by a link, and it can write to a home
    /// directory on NFS that squashes root.
    fn become_user(&self) {
        setfsgid(self.gid.into());
        setfsuid(self.uid.into());
    }

    /// Also returns whether sshd refuses the home directory itself.
    pub(super) async fn read(&self) -> Result<(KeyFiles, bool)> {
        self.run(|home, directory| {
            home.become_user();
            let is_open =
                |it: fs::Metadata| it.mode() & 0o002 != 0 || ![0, home.uid].contains(&it.uid());
            Ok((read(directory)?, fs::metadata(&home.path).is_ok_and(is_open)))
        })
        .await
    }

    async fn write(&self, new: KeyFiles) -> Result {
        self.run(move |home, directory| {
            if new.mode.is_some() {
                home.create(directory)?;
            }
            home.become_user();
            write(directory, &new)
        })
        .await
    }

    /// Creates what the user cannot: a missing home directory, or `.ssh` in one of root's.
    fn create(&self, directory: &Path) -> io::Result<()> {
        let (path, mode) = match fs::symlink_metadata(&self.path) {
            _ if self.path == Path::new("/nonexistent") => {
                return Err(io::Error::other("set home"));
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => (&*self.path, 0o750),
            Ok(it)
                if it.is_dir()
                    && it.uid() == 0
                    && it.mode() & UNSAFE == 0
                    && !directory.exists() =>
            {
                (directory, 0o700)
            }
            _ => return Ok(()),
        };
        path.parent()
            .map_or(Ok(()), |it| DirBuilder::new().recursive(true).mode(0o755).create(it))?;
        DirBuilder::new().mode(mode).create(path)?;
        lchown(path, Some(self.uid), Some(self.gid))
    }
}

fn read(directory: &Path) -> io::Result<KeyFiles> {
    let read = |name| {
        let flags = (OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits();
        let path = directory.join(name);
        // The second file is often a link to the first.
        if name == NAMES[1]
            && path.canonicalize().ok() == directory.join(NAMES[0]).canonicalize().ok()
        {
            return Ok(None);
        }
        let file = match fs::File::options().read(true).custom_flags(flags).open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) if error.raw_os_error() == Some(nix::libc::ELOOP) => {
                return Err(io::Error::other(format!("{name} is a symbolic link; make it a file")));
            }
            file => file?,
        };
        let mut bytes = Vec::new();
        if (&file).take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
            return Err(io::Error::from(io::ErrorKind::FileTooLarge));
        }
        Ok(Some((bytes, file.metadata()?.mode() & 0o7777)))
    };
    let mode = fs::metadata(directory).ok().map(|it| it.mode() & 0o7777);
    Ok(KeyFiles { mode, files: [read(NAMES[0])?, read(NAMES[1])?] })
}

fn write(directory: &Path, new: &KeyFiles) -> io::Result<()> {
    let old = read(directory)?;
    if let Some(mode) = new.mode.filter(|_| new.mode != old.mode) {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        fs::set_permissions(directory, Permissions::from_mode(mode))?;
    }
    // The block in the first file says what to revoke in the second, so it is written last.
    for ((name, old), new) in NAMES.iter().zip(&old.files).zip(&new.files).rev() {
        match new {
            _ if new == old => {}
            Some((bytes, mode)) => {
                atomic_file::replace(&directory.join(name), bytes, *mode, |_| Ok(()))?;
            }
            None => fs::remove_file(directory.join(name))?,
        }
    }
    if new.mode.is_none() {
        // It stays if the user has put something there.
        drop(fs::remove_dir(directory));
    }
    Ok(())
}
