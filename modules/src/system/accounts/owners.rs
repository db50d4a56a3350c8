//! Takes back what `usermod` does to the files in a home directory when it changes a user's ids.
//!
//! It clears setuid and setgid bits. And files that already had the new id can no longer be told
//! from the user's own, so the next change would take them along.

use std::{
    ffi::OsString,
    fs::{File, Metadata, Permissions},
    io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown},
    },
    path::{Path, PathBuf},
    time::Duration,
};

use kraken_actors::module::resource::Result;
use kraken_os::atomic_file;
use nix::fcntl::OFlag;
use serde::{Deserialize, Serialize};

use crate::{
    runtime::mounts::{Mounts, Touched},
    sha256,
    system::config_file,
};

/// Most files that are noted for one change.
const FILES_MAX: usize = 20_000;
/// How long a home directory is searched or restored.
const TIMEOUT: Duration = Duration::from_mins(1);
const SET_ID: u32 = 0o6000;

/// A user id and a group id.
pub(super) type Ids = [u32; 2];

/// What a file is about to lose.
#[derive(Serialize, Deserialize)]
struct Note {
    path: OsString,
    inode: u64,
    /// Those of its ids that become the user's.
    foreign: [Option<u32>; 2],
    /// For a setuid or setgid program: its ids, its mode and the digest of its content.
    program: Option<(Ids, u32, Vec<u8>)>,
}

fn ids_of(file: &Metadata) -> Ids {
    [file.uid(), file.gid()]
}

/// Opens a file, unless a link leads to it. The user can put anything at its path.
fn open(path: &Path) -> io::Result<File> {
    let flags = (OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits();
    let file = File::options().read(true).custom_flags(flags).open(path)?;
    let real = Path::new(&format!("/proc/self/fd/{}", file.as_raw_fd())).read_link()?;
    if real == path { Ok(file) } else { Err(io::ErrorKind::NotFound.into()) }
}

fn digest(file: &File) -> io::Result<Vec<u8>> {
    sha256::digest(file).map(Vec::from)
}

impl Note {
    fn of(path: &Path, found: &Metadata, old: Ids, new: Ids) -> Option<Self> {
        let has = |user: Ids, it: usize| old[it] != new[it] && ids_of(found)[it] == user[it];
        let foreign = [0, 1].map(|it| has(new, it).then_some(new[it]));
        let loses_bits =
            found.is_file() && found.mode() & SET_ID != 0 && (has(old, 0) || has(old, 1));
        let content = loses_bits.then(|| open(path).and_then(|it| digest(&it)).ok()).flatten();
        let program = content.map(|it| (ids_of(found), found.mode() & 0o7777, it));
        let note = Self { path: path.into(), inode: found.ino(), foreign, program };
        Some(note).filter(|it| !it.is_empty())
    }

    fn is_empty(&self) -> bool {
        self.foreign == [None; 2] && self.program.is_none()
    }

    /// Restores what the user's present ids allow. A program gets its bits back only with the ids
    /// and the content that it had.
    fn restore(&mut self, user: Ids) -> io::Result<()> {
        let file = open(self.path.as_ref())?;
        let found = file.metadata()?;
        if found.ino() != self.inode {
            return Err(io::ErrorKind::NotFound.into());
        }
        let [uid, gid] = [0, 1].map(|it| {
            self.foreign[it]
                .take_if(|id| *id != user[it])
                .filter(|_| ids_of(&found)[it] == user[it])
        });
        if uid.or(gid).is_some() {
            fchown(&file, uid, gid)?;
        }
        let now = ids_of(&file.metadata()?);
        match self.program.take_if(|it| it.0 == now) {
            Some((_, mode, content)) if content == digest(&file)? => {
                file.set_permissions(Permissions::from_mode(mode))
            }
            _ => Ok(()),
        }
    }
}

fn search(home: &Path, old: Ids, new: Ids) -> Vec<Note> {
    // `usermod` leaves a home alone that is somebody else's.
    let is_own = |it: &PathBuf| it.metadata().is_ok_and(|it| it.uid() == old[0]);
    let (mut paths, mut notes) =
        (Vec::from_iter(home.canonicalize().ok().filter(is_own)), Vec::new());
    while let Some(path) = paths.pop().filter(|_| notes.len() <= FILES_MAX) {
        let Ok(found) = path.symlink_metadata() else { continue };
        if found.is_dir() {
            paths.extend(path.read_dir().into_iter().flatten().flatten().map(|it| it.path()));
        }
        if found.is_dir() || found.is_file() {
            notes.extend(Note::of(&path, &found, old, new));
        }
    }
    notes
}

async fn in_home<T: Send + 'static>(
    home: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    Ok(Mounts::of_process().run(&[Touched::Target(home.as_ref())], TIMEOUT, work).await?)
}

/// The file with the notes about one user's home, oldest first.
pub(super) struct Owners(pub(super) PathBuf);

impl Owners {
    fn read(&self) -> Result<Vec<Note>> {
        let bytes = config_file::read(&self.0)?;
        Ok(bytes.map(|it| serde_json::from_slice(&it)).transpose()?.unwrap_or_default())
    }

    fn write(&self, notes: &[Note]) -> Result {
        if notes.is_empty() {
            return Ok(config_file::write(&self.0, None::<&str>)?);
        }
        self.0.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        Ok(atomic_file::replace(&self.0, &serde_json::to_vec(notes)?, 0o600, |_| Ok(()))?)
    }

    /// Notes what the files are about to lose.
    pub(super) async fn note(&self, home: &str, old: Ids, new: Ids) -> Result {
        if old == new {
            return Ok(());
        }
        let path = PathBuf::from(home);
        let notes = in_home(home, move || search(&path, old, new)).await?;
        if notes.len() > FILES_MAX {
            return Err(format!(
                "more than {FILES_MAX} files in {home} have the new id already, so an undo could \
                 not restore them; run usermod by hand"
            )
            .into());
        }
        self.write(&self.read()?.into_iter().chain(notes).collect::<Vec<_>>())
    }

    /// Restores what the user's present ids allow, and forgets files that are gone.
    pub(super) async fn restore(&self, home: &str, user: Ids) -> Result {
        let mut notes = self.read()?;
        if notes.is_empty() {
            return Ok(());
        }
        let work = move || {
            notes.reverse();
            notes.retain_mut(|it| it.restore(user).is_ok() && !it.is_empty());
            notes.reverse();
            notes
        };
        self.write(&in_home(home, work).await?)
    }
}
