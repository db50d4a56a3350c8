//! The files themselves and the record of what was written. Everything here blocks.
//!
//! `records/<name>.json` in the module's folder holds what was written last of each file.

mod error;
mod originals;
mod record;
mod staged;

use std::{
    collections::BTreeSet,
    fs::{self, OpenOptions},
    io::{self, Read},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::Mutex,
    time::SystemTime,
};

use kraken_actors::module::{
    resource::{ledger::Ledger, refreshes::Refreshes},
    secrets::Secrets,
};
use kraken_engine::model::{
    command::PROPOSAL_BYTES_MAX, id::Name, mutex::lock, resource, state::State,
};
use kraken_os::{atomic_file::Fresh, private};
use nix::{errno::Errno, fcntl::OFlag, unistd::Uid};

use self::record::{Origin, Record};
pub(super) use self::{
    error::Error,
    originals::{claim, unreachable},
    staged::Staged,
};
use super::{
    attributes::{Access, Attributes, Extended},
    blobs,
    observation::{self, Observation, State as Seen},
    snapshot,
    wanted::{self, Wanted, only_reports, place, wanted},
};
use crate::node::file::wanted::Form;
use crate::runtime::secret_files::SecretFiles;

/// Where records are, below the module's folder.
const RECORDS: &str = "records";

/// What is at a place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Found {
    Nothing,
    File(Contents),
    Directory(Contents),
    /// A symbolic link, whose bytes are its target.
    Link(Contents),
    /// Something that is no regular file, in words.
    Other(String),
}

/// A regular file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Contents {
    /// Its first bytes: all, unless it is longer than any that Cfg could ask for.
    pub(super) bytes: Vec<u8>,
    /// How long it is.
    pub(super) length: u64,
    /// Its SHA-256, if it is compared with a blob of its length.
    pub(super) sha256: Option<String>,
    /// Its owner and permissions.
    pub(super) access: Access,
}

/// The folder of the module, and where relative paths start.
#[derive(Debug)]
pub(super) struct Folder {
    ledger: Ledger,
    refreshes: Refreshes,
    secrets: SecretFiles,
    /// Recognises the secrets that this node has opened.
    opened: Secrets,
    /// The names of the tombstones. A poll with an earlier Cfg must not bring their records back.
    leaving: Mutex<BTreeSet<String>>,
    records: PathBuf,
    blobs: PathBuf,
    root: PathBuf,
}

impl Folder {
    /// Opens the folder of the module; relative paths start at `root`.
    pub(super) fn open(data: &Path, root: PathBuf, opened: Secrets) -> io::Result<Self> {
        let records = data.join(RECORDS);
        private::create_folder(&records)?;
        private::create_folder_with(&root, 0o755)?;
        let (ledger, blobs) = (Ledger::open(data)?, data.join(blobs::FOLDER));
        let (refreshes, secrets) = (Refreshes::beside(data), SecretFiles::beside(data));
        Ok(Self {
            ledger,
            refreshes,
            secrets,
            opened,
            leaving: Mutex::default(),
            records,
            blobs,
            root,
        })
    }

    pub(super) fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    pub(super) fn refreshes(&self) -> &Refreshes {
        &self.refreshes
    }

    /// Where relative paths start.
    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    /// Whether a folder above a file makes it private.
    pub(super) fn is_enclosed(&self, file: &Path) -> bool {
        private::is_enclosed(file, &self.records)
    }

    /// Observes a file. If it is enforced and as desired, it is recorded, whoever wrote it.
    pub(super) fn see(&self, node: &Name, name: &Name, cfg: &State) -> Observation {
        let wanted = match wanted(node, name, cfg, &self.root) {
            Ok(wanted) => wanted,
            Err(wanted::Error::Unanswered(error)) => {
                return Observation::unknown(String::new(), error.to_string());
            }
            Err(error) => return Observation::drifted(String::new(), error.to_string()),
        };
        self.compare(name, wanted, !resource::is_observed(cfg, &format!("/files/{name}/")))
    }

    fn compare(&self, name: &Name, wanted: Wanted, records: bool) -> Observation {
        let mut record = match self.read_record(name) {
            Ok(record) => record,
            Err(error) => {
                return Observation::unknown(wanted.at.display().to_string(), error.to_string());
            }
        };
        let moved = record.take_if(|record| record.written.at != wanted.at);
        let found = match look_for(&wanted, record.as_ref().map(|it| &it.written)) {
            Ok(found) => found,
            Err(error) => Found::Other(format!("unreadable: {error}")),
        };
        record.take_if(|it| found == Found::Nothing && self.is_only_intended(name, it));
        let observation =
            Observation::of(&found, &wanted, record.as_ref().map(|record| &record.written));
        let (Found::File(file) | Found::Directory(file) | Found::Link(file)) = found else {
            return observation;
        };
        let is_as_wanted = observation.spec.as_ref() == Some(&wanted.spec);
        let is_interrupted = record.as_ref().is_some_and(|it| it.unfinished) && !is_as_wanted;
        // Only a step removes the file at the previous path.
        let is_moving = records
            && is_as_wanted
            && moved.as_ref().or(record.as_ref()).is_some_and(|it| it.is_left_for(&wanted.at));
        if is_interrupted || is_moving {
            return Observation::unfinished(observation.at);
        }
        if records && observation.state == Some(Seen::Present) {
            let held = record.as_ref().map(|record| record.written.clone());
            let written = held.filter(|_| !is_as_wanted).unwrap_or(wanted);
            let before = record.as_ref().or(moved.as_ref());
            let mut now = Record::after(before, written, Origin::Adopted, false);
            now.previous.retain(|it| it.is_left_for(&now.written.at));
            now.had = Some(file.access);
            let leaving = lock(&self.leaving);
            if record.as_ref() != Some(&now) && !leaving.contains(name.as_str()) {
                // If a crash loses this, the next observation records it again.
                self.put_record(name, &now, false);
            }
        }
        observation
    }

    /// Where a file was written, if it is on record.
    pub(super) fn recorded_place(&self, name: &Name) -> Option<PathBuf> {
        Some(self.record(name)?.written.at)
    }

    /// Whether a file has a record, or may have one.
    pub(super) fn has_record(&self, name: &Name) -> bool {
        self.record_path(name).try_exists().unwrap_or(true)
    }

    /// The directory of the records.
    pub(super) fn records(&self) -> &Path {
        &self.records
    }

    /// Stops managing a file. It is removed if it was created here, is unchanged and not kept.
    pub(super) fn release(&self, name: &Name, is_kept: bool) -> Result<(), Error> {
        match self.read_record(name)? {
            _ if is_kept => {}
            Some(record) => record.remove_created()?,
            None if self.has_record(name) => return Err(Error::Damaged(self.record_path(name))),
            None => {}
        }
        self.remove_record(name)
    }

    /// Removes the files that were created at previous paths, and then their records. A file stays
    /// if another resource `is_managed` there.
    pub(super) fn finish_move(
        &self,
        name: &Name,
        is_managed: impl Fn(&Path) -> bool,
    ) -> Result<(), Error> {
        let Some(mut record) = self.read_record(name)?.filter(|it| !it.previous.is_empty()) else {
            return Ok(());
        };
        for old in std::mem::take(&mut record.previous) {
            if !is_managed(&old.written.at) && old.is_left_for(&record.written.at) {
                old.remove_created()?;
            }
        }
        self.write_record(name, &record, true)
    }

    /// Saves a file and removes it, whatever it holds.
    pub(super) fn remove(&self, node: &Name, name: &Name, cfg: &State) -> Result<(), Error> {
        let path = place(node, name, cfg, &self.root)?;
        let drift = self.see(node, name, cfg).drift;
        if let Some(drift) =
            drift.filter(|_| only_reports(name, cfg) && fs::symlink_metadata(&path).is_ok())
        {
            return Err(Error::OnlyReported { path, drift });
        }
        self.save(name, &path, cfg, None)?;
        let is_directory = Form::of(name, cfg) == Form::Directory;
        match if is_directory { fs::remove_dir(&path) } else { fs::remove_file(&path) } {
            Ok(()) => {}
            Err(error) if is_nothing(&error) => {}
            Err(_)
                if !is_directory
                    && fs::symlink_metadata(&path).is_ok_and(|found| found.is_dir()) =>
            {
                let what = "a folder, which only `directory: true` removes".to_owned();
                return Err(Error::InTheWay { path, what });
            }
            Err(source) => return Err(Error::Io { what: "remove", path, source }),
        }
        self.remove_record(name)
    }

    fn remove_record(&self, name: &Name) -> Result<(), Error> {
        match fs::remove_file(self.record_path(name)) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => {
                Err(Error::Io { what: "remove", path: self.record_path(name), source })
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// The digest of what a file holds; see [`digest_in_place`].
    pub(super) fn digest_in_place(&self, name: &str) -> Option<String> {
        digest_of_record(&self.records.join(format!("{name}.json")))
    }

    /// What is on record. A damaged record is as none: then what is found and is not as asked
    /// counts as drift, which is the careful side.
    fn read_record(&self, name: &Name) -> Result<Option<Record>, Error> {
        let path = self.record_path(name);
        let record: Option<Record> = match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).ok(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(source) => return Err(Error::Io { what: "read", path, source }),
        };
        Ok(record.filter(|it| it.version == record::VERSION))
    }

    /// The same where nothing is forgotten if it cannot be read.
    fn record(&self, name: &Name) -> Option<Record> {
        self.read_record(name).ok().flatten()
    }

    fn write_record(&self, name: &Name, record: &Record, syncs: bool) -> Result<(), Error> {
        let (path, bytes) =
            (self.record_path(name), serde_json::to_vec(record).unwrap_or_default());
        let written =
            Fresh::beside(&path, &bytes).and_then(|it| it.close(syncs)?.rename(&path, syncs));
        written.map_err(|source| Error::Io { what: "write", path, source })
    }

    fn put_record(&self, name: &Name, record: &Record, syncs: bool) {
        if let Err(error) = self.write_record(name, record, syncs) {
            // The file itself is as asked; the next look puts that on record.
            tracing::warn!(%error, "cannot write a record");
        }
    }

    fn record_path(&self, name: &Name) -> PathBuf {
        self.records.join(format!("{name}.json"))
    }
}

/// The digest of what a managed file holds, for modules beside this one; `data` is the folder of
/// this one. Empty where there is no such file, `None` while that is not known.
pub(crate) fn digest_in_place(data: &Path, name: &str) -> Option<String> {
    digest_of_record(&data.join(RECORDS).join(format!("{name}.json")))
}

/// Whether this module has changed the bytes of a file after a moment. `None` if an earlier release
/// has written it, which did not record when.
pub(crate) fn has_changed_since(data: &Path, name: &str, moment: SystemTime) -> Option<bool> {
    let bytes = fs::read(data.join(RECORDS).join(format!("{name}.json"))).unwrap_or_default();
    let Ok(record) = serde_json::from_slice::<Record>(&bytes) else { return Some(false) };
    // A time in the future is from before the clock was set back.
    let is_later = record.changed_at().map(|it| moment < it && it <= SystemTime::now());
    is_later.or((record.origin == Origin::Adopted).then_some(false))
}

fn digest_of_record(path: &Path) -> Option<String> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Some(String::new()),
        Err(_) => return None,
    };
    let record: Record = serde_json::from_slice(&bytes).ok()?;
    (!record.unfinished).then(|| record.digest())
}

/// What a new file is to have beside its bytes: what is asked, else what the file has in whose
/// place it comes, else what the last one there had.
fn attributes(wanted: &Wanted, had: Option<Access>) -> io::Result<Attributes> {
    let there = fs::symlink_metadata(&wanted.at).ok().filter(fs::Metadata::is_file);
    let extended = there.as_ref().map(|_| Extended::of(&wanted.at)).transpose()?;
    let has = there.as_ref().map(Access::of).or(had);
    let mode = has.map(|has| has.mode).filter(|_| !wanted.mode_asked).unwrap_or(wanted.mode);
    if let Some(why) = wanted.exposure(mode) {
        return Err(io::Error::other(why));
    }
    // Only root gives files away; in the place of one that is gone, one of its own will do.
    let owner = has.filter(|_| there.is_some() || Uid::effective().is_root());
    let uid = wanted.uid.or(owner.map(|has| has.uid));
    let gid = wanted.gid.or(owner.map(|has| has.gid));
    Ok(Attributes { mode, uid, gid, extended })
}

/// Inspects a path, without following a link there and without waiting for a pipe.
pub(super) fn look(path: &Path, needs_bytes: bool) -> io::Result<Found> {
    read_up_to(path, if needs_bytes { PROPOSAL_BYTES_MAX as u64 + 1 } else { 0 })
}

/// The same with what it takes to compare the file with `wanted`, and with what was written.
fn look_for(wanted: &Wanted, written: Option<&Wanted>) -> io::Result<Found> {
    let all = || [wanted].into_iter().chain(written);
    let mut found = look(&wanted.at, all().any(|it| !it.keeps_content && it.form != Form::Blob))?;
    if let Found::File(file) = &mut found
        && all().filter_map(Wanted::blob).any(|it| it.bytes == file.length)
    {
        file.sha256 = Some(blobs::digest(&wanted.at)?);
    }
    Ok(found)
}

/// Inspects a path, with at most `limit` bytes of a regular file.
pub(super) fn read_up_to(path: &Path, limit: u64) -> io::Result<Found> {
    let flags = (OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits();
    let file = match OpenOptions::new().read(true).custom_flags(flags).open(path) {
        Ok(file) => file,
        Err(error) if is_nothing(&error) => return Ok(Found::Nothing),
        Err(error) if error.raw_os_error() == Some(Errno::ELOOP as i32) => {
            let bytes = fs::read_link(path)?.into_os_string().into_encoded_bytes();
            return Ok(Found::Link(Contents {
                bytes,
                length: 0,
                sha256: None,
                access: Access::of(&fs::symlink_metadata(path)?),
            }));
        }
        Err(error) => return Err(error),
    };
    let metadata = file.metadata()?;
    if metadata.is_dir() {
        return Ok(Found::Directory(Contents {
            bytes: Vec::new(),
            length: 0,
            sha256: None,
            access: Access::of(&metadata),
        }));
    }
    if !metadata.is_file() {
        return Ok(Found::Other("not a regular file".to_owned()));
    }
    let mut bytes = Vec::new();
    file.take(limit).read_to_end(&mut bytes)?;
    Ok(Found::File(Contents {
        bytes,
        length: metadata.len(),
        sha256: None,
        access: Access::of(&metadata),
    }))
}

fn is_nothing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

fn is_unchanged(written: &Wanted) -> bool {
    is_as_written(written).unwrap_or(false)
}

fn is_as_written(written: &Wanted) -> io::Result<bool> {
    // A socket cannot be opened.
    Ok(!snapshot::is_special(&written.at)
        && observation::difference(&look_for(written, None)?, written).is_none())
}

/// Whether the file has this content, whatever its owner and mode are.
pub(super) fn has_content(wanted: &Wanted) -> bool {
    is_unchanged(&Wanted { mode_asked: false, uid: None, gid: None, ..wanted.clone() })
}
