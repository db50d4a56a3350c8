//! The folder `upgrade` in a node's data folder.
//!
//! | file | holds |
//! |---|---|
//! | `programs/SHA256` | a binary that the node has received |
//! | `record.json` | the [`Record`] |
//! | `confirmed` | nothing; the binary on trial creates it for its supervisor |
//! | `busy` | nothing; the binary on trial has it while a step or a remote command runs |
//! | `lock` | on a member, the run of the command that has locked the fleet last |
//! | `level-hold` | nothing; while it exists, a member does not raise the feature level |

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use kraken_engine::{model::upgrade::LEASE_MS, store::LEVEL};
use kraken_os::{
    atomic_file::{replace, sync_folder},
    private,
};
use kraken_provision::image::blobs::Blobs;
use kraken_types::blob::{Blob, Digest};
use nix::unistd::geteuid;
use serde::{Deserialize, Serialize};

/// Which binary the node runs. The installed binary, which may be much older, reads this too, so
/// fields may only be added.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    /// The binary that was confirmed last.
    pub(super) current: Option<Digest>,
    /// Its feature level.
    pub(super) level: u32,
    /// The installed binary whose place it takes.
    pub(super) installed: Option<Digest>,
    /// The file of the installed binary.
    pub(super) installed_path: Option<PathBuf>,
    /// The record from before, until `current` has started after its confirmation.
    pub(super) fallback: Option<Box<Record>>,
    /// Why the last trial has failed.
    pub(super) failure: Option<String>,
}

impl Record {
    /// The binary that runs in the place of an installed one. One that was installed since takes
    /// over, unless its feature level is lower: it might not be able to open the data.
    pub(super) fn replacement(&self, installed: &Digest, level: u32) -> Option<&Digest> {
        self.current
            .as_ref()
            .filter(|_| self.installed.as_ref() == Some(installed) || level < self.level)
    }
}

/// All methods block.
#[derive(Debug, Clone)]
pub(super) struct Folder {
    data: PathBuf,
    path: PathBuf,
}

/// This binary, also if its file has been replaced or deleted.
pub(super) const OWN_PROGRAM: &str = "/proc/self/exe";

pub(super) fn own_digest() -> io::Result<Digest> {
    Digest::of(File::open(OWN_PROGRAM)?)
}

/// Deletes a file if it exists.
fn remove(file: &Path) -> io::Result<()> {
    fs::remove_file(file)
        .or_else(|it| if it.kind() == ErrorKind::NotFound { Ok(()) } else { Err(it) })
}

impl Folder {
    pub(super) fn of(data: &Path) -> Self {
        Self { data: data.to_owned(), path: data.join("upgrade") }
    }

    pub(super) fn exists(&self) -> bool {
        self.path.exists()
    }

    fn programs(&self) -> PathBuf {
        self.path.join("programs")
    }

    pub(super) fn confirmation(&self) -> PathBuf {
        self.path.join("confirmed")
    }

    pub(super) fn is_busy(&self) -> bool {
        self.path.join("busy").exists()
    }

    pub(super) fn set_busy(&self, is_busy: bool) -> io::Result<()> {
        let file = self.path.join("busy");
        if is_busy { File::create(file).map(drop) } else { remove(&file) }
    }

    pub(super) fn level_hold(&self) -> PathBuf {
        self.path.join("level-hold")
    }

    pub(super) fn read(&self) -> io::Result<Record> {
        match fs::read(self.path.join("record.json")) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Record::default()),
            bytes => Ok(serde_json::from_slice(&bytes?)?),
        }
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut Record)) -> io::Result<()> {
        let mut record = self.read().unwrap_or_default();
        change(&mut record);
        replace(&self.path.join("record.json"), &serde_json::to_vec(&record)?, 0o600, |_| Ok(()))?;
        sync_folder(&self.path)
    }

    /// Adds a piece to a binary, and returns how many of its bytes are here.
    pub(super) fn add(&self, program: &Blob, at: u64, piece: &[u8]) -> io::Result<u64> {
        let programs = Blobs::at(self.programs());
        // A binary that runs cannot be opened for writing.
        if programs.holds(program) {
            return Ok(program.bytes);
        }
        programs.add(program, at, piece).map_err(io::Error::other)
    }

    /// The path of a binary that is intact. Root does not run a file that another user could
    /// have put there.
    pub(super) fn verified(&self, program: &Digest) -> io::Result<PathBuf> {
        let path = Blobs::at(self.programs()).path(program);
        for part in [&self.data, &self.path, &self.programs(), &path] {
            let found = fs::metadata(part)?;
            if ![0, geteuid().as_raw()].contains(&found.uid()) || found.mode() & 0o002 != 0 {
                return Err(io::Error::other(format!(
                    "another user can change {}",
                    part.display()
                )));
            }
        }
        if Digest::of(File::open(&path)?)? != *program {
            remove(&path)?;
            return Err(io::Error::other("it was damaged, and is now deleted"));
        }
        Ok(path)
    }

    /// Records a trial as failed, which stands if the machine stops meanwhile. `installed` is the
    /// running binary, if that is the installed one.
    pub(super) fn begin_trial(
        &self,
        installed: Option<PathBuf>,
        holds_level: bool,
    ) -> io::Result<()> {
        if holds_level {
            File::create(self.level_hold())?;
        }
        remove(&self.confirmation())?;
        self.set_busy(false)?;
        self.update(|record| {
            // Linux marks the path of a binary whose file has been replaced.
            let path = installed.as_ref().and_then(|it| it.to_str());
            let path = path.map(|it| PathBuf::from(it.trim_end_matches(" (deleted)")));
            record.installed_path = path.or(record.installed_path.take());
            record.failure = Some("the node was stopped during the trial".to_owned());
        })?;
        sync_folder(&self.data)
    }

    /// Makes a confirmed binary the current one. It also takes the place of a file that was
    /// installed before this moment, and has not run yet.
    pub(super) fn confirm(&self, program: &Digest, level: u32) -> io::Result<()> {
        let before = self.read()?;
        let file =
            before.installed_path.as_ref().and_then(|it| Digest::of(File::open(it).ok()?).ok());
        let failure = Some("it passed its trial, but failed when it was started again".to_owned());
        self.update(|record| {
            *record = Record {
                current: Some(program.clone()),
                level,
                installed: file.or_else(|| before.installed.clone()).or_else(|| own_digest().ok()),
                installed_path: before.installed_path.clone(),
                fallback: Some(Box::new(Record { failure, fallback: None, ..before })),
                failure: None,
            };
        })
    }

    /// Drops the fallback, if `running` is the current binary.
    pub(super) fn settle(&self, running: &Digest) -> io::Result<()> {
        let record = self.read()?;
        if record.fallback.is_none() || record.current.as_ref() != Some(running) {
            return Ok(());
        }
        self.update(|record| record.fallback = None)
    }

    /// The owner of the lock, unless its lease has expired.
    fn lock_owner(&self) -> Option<String> {
        let file = self.path.join("lock");
        let age = fs::metadata(&file).ok()?.modified().ok()?.elapsed();
        let is_valid = age.unwrap_or_else(|it| it.duration()) < Duration::from_millis(LEASE_MS);
        fs::read_to_string(file).ok().filter(|it| is_valid && !it.is_empty())
    }

    /// Takes or renews the lock. It is a file, so that it outlasts the member's own restart.
    pub(super) fn lock(&self, owner: &str) -> io::Result<()> {
        if let Some(other) = self.lock_owner().filter(|it| it != owner) {
            return Err(io::Error::other(format!("another upgrade is in progress, by {other}")));
        }
        private::create_folder(&self.path)?;
        private::write(self.path.join("lock"), owner)
    }

    pub(super) fn unlock(&self, owner: &str) -> io::Result<()> {
        let is_own = self.lock_owner().is_some_and(|it| it == owner);
        if is_own { remove(&self.path.join("lock")) } else { Ok(()) }
    }

    pub(super) fn release_level(&self) -> io::Result<()> {
        remove(&self.level_hold())
    }

    /// Records which binary has started, and deletes those that are no longer needed. `None` is
    /// the installed one.
    pub(super) fn keep_only(&self, running: Option<&Digest>) -> io::Result<()> {
        let Ok(programs) = fs::read_dir(self.programs()) else { return Ok(()) };
        let mut record = self.read()?;
        if let Some(fallback) = record.fallback.take() {
            if record.current.as_ref() == running {
                return Ok(());
            }
            record = *fallback;
            self.update(|it| it.clone_from(&record))?;
        }
        if running.is_none() && record.current.is_some() {
            // It could not be started this time, which may pass.
            if record.replacement(&own_digest()?, LEVEL).is_some() {
                return Ok(());
            }
            self.update(|record| record.current = None)?;
        }
        for program in programs {
            let program = program?;
            if running.is_none_or(|it| program.file_name() != it.as_str()) {
                remove(&program.path())?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_was_installed_later_takes_over_unless_its_level_is_lower() {
        let [old, sent, later] = [b"a", b"b", b"c"].map(|it| Digest::of_bytes(it));
        let (current, installed) = (Some(sent.clone()), Some(old.clone()));
        let record = Record { current, level: 5, installed, ..Record::default() };
        for (installed, level, expected) in [
            (&old, 4, Some(&sent)),
            (&old, 5, Some(&sent)),
            (&later, 4, Some(&sent)),
            (&later, 5, None),
            (&later, 6, None),
        ] {
            assert_eq!(record.replacement(installed, level), expected, "{installed} {level}");
        }
    }
}
