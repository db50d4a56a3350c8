//! Writes a file in two steps, between which it can be checked, and many can be synced at once.
//! Everything here blocks.

use std::{
    fs,
    io::{self, Read},
    os::unix::fs::{FileTypeExt as _, MetadataExt as _, lchown},
    path::Path,
};

use kraken_engine::model::{id::Name, state::State};
use kraken_os::{
    atomic_file::{Fresh, Temporary, fresh_name},
    private,
};
use xxhash_rust::xxh3::xxh3_64;

use super::{Error, Folder, Origin, Record, attributes, has_content, is_unchanged, record};
use crate::node::file::{
    attributes::Access,
    parents,
    wanted::{Form, Wanted, only_reports, wanted},
    writing::{self, Ownership},
};

/// A new file and its record, both under temporary names.
pub(in crate::node::file) struct Staged {
    name: Name,
    wanted: Wanted,
    /// Whether the record must be in place first, as only it says what an undo has to remove.
    records_first: bool,
    /// Its new record.
    next: Record,
    /// Its Cfg, if it replaces something that may have to be saved.
    replaces: Option<State>,
    /// An error if the file can only be overwritten in place. `None` if there is no content to
    /// write.
    file: io::Result<Option<Temporary>>,
    record: Option<Temporary>,
    /// Whether it changes more than the owner and the mode.
    pub(in crate::node::file) changes_content: bool,
    /// Whether the mode of the new file keeps other users from reading it.
    pub(in crate::node::file) is_private: bool,
    /// The file system of the temporary file.
    pub(in crate::node::file) device: Option<u64>,
}

impl Staged {
    /// Whether the content is left as it is.
    pub(in crate::node::file) fn keeps_content(&self) -> bool {
        self.wanted.keeps_content || matches!(self.file, Ok(None))
    }

    /// The new file.
    pub(in crate::node::file) fn path(&self) -> Option<&Path> {
        Some(self.file.as_ref().ok()?.as_ref()?.path())
    }
}

impl Folder {
    /// The first step. `None` if the file is already as desired. Unless `syncs` is set, the caller
    /// syncs the file systems after each step.
    pub(in crate::node::file) fn stage(
        &self,
        node: &Name,
        name: &Name,
        cfg: &State,
        syncs: bool,
    ) -> Result<Option<Staged>, Error> {
        let wanted = wanted(node, name, cfg, &self.root)?;
        let (path, mut existing) = (wanted.at.clone(), fs::symlink_metadata(&wanted.at).ok());
        let keeps_previous = cfg.text(&format!("/files/{name}/onLeave")) == Some("KEEP");
        if existing.is_some() || only_reports(name, cfg) {
            let observation = self.compare(name, wanted.clone(), true);
            if let Some(drift) = observation.drift.filter(|_| only_reports(name, cfg)) {
                return Err(Error::OnlyReported { path, drift });
            }
            if observation.spec.as_ref() == Some(&wanted.spec) {
                return Ok(None);
            }
            let is_moving = |it: &Record| it.written.at != path || !it.previous.is_empty();
            if let Some(moved) = self.read_record(name)?.filter(is_moving)
                && is_unchanged(&wanted)
            {
                let mut next = Record::after(Some(&moved), wanted.clone(), Origin::Adopted, false);
                next.previous.retain(|_| !keeps_previous);
                return self.adopt(name, wanted, next, syncs).map(Some);
            }
        }
        let failed = |what, source| Error::Io { what, path: path.clone(), source };
        if let Some(found) = &existing
            && self.needs_removal(name, found, &wanted)?
        {
            record::remove(&path).map_err(|it| failed("replace", it))?;
            existing = None;
        }
        if let Some(parent) = path.parent().filter(|it| existing.is_none() && !it.is_dir()) {
            parents::create(parent, wanted.uid).map_err(|it| failed("create the folder of", it))?;
        }
        // A replacement is saved once it has passed its check.
        let is_in_place = wanted.keeps_content || wanted.form == Form::Directory;
        if existing.is_some() && is_in_place {
            self.save(name, &path, cfg, Some(&wanted))?;
        }
        let replaces =
            (existing.is_some() && !is_in_place).then(|| cfg.section(&format!("/files/{name}/")));
        let origin = if existing.is_some() { Origin::Adopted } else { Origin::Created };
        Ok(Some(Staged {
            replaces,
            ..self.prepare(name, wanted, (origin, keeps_previous), syncs)?
        }))
    }

    /// Stages only the record of a file that has moved to a path where it is already as desired.
    fn adopt(
        &self,
        name: &Name,
        wanted: Wanted,
        next: Record,
        syncs: bool,
    ) -> Result<Staged, Error> {
        let (path, bytes) = (self.record_path(name), serde_json::to_vec(&next).unwrap_or_default());
        let record = Fresh::beside(&path, &bytes).and_then(|it| it.close(syncs));
        Ok(Staged {
            name: name.clone(),
            wanted,
            records_first: true,
            next,
            replaces: None,
            file: Ok(None),
            record: Some(record.map_err(|source| Error::Io { what: "write", path, source })?),
            changes_content: false,
            is_private: false,
            device: None,
        })
    }

    /// Whether this module's own file must make way for a folder, or its folder for a file. Fails
    /// if something else is in the way.
    pub(in crate::node::file) fn needs_removal(
        &self,
        name: &Name,
        found: &fs::Metadata,
        wanted: &Wanted,
    ) -> Result<bool, Error> {
        let is_ours = || {
            let record = self.record(name).filter(|it| !it.is_unmanaged && !wanted.keeps_content);
            record.is_some_and(|it| it.removable().flatten().any(|it| it.path == wanted.at))
        };
        match check_type(found, wanted) {
            Err(_) if is_ours() => Ok(true),
            checked => checked.map(|()| false),
        }
    }

    /// Writes the file and its record under temporary names.
    fn prepare(
        &self,
        name: &Name,
        wanted: Wanted,
        (origin, keeps_previous): (Origin, bool),
        syncs: bool,
    ) -> Result<Staged, Error> {
        let (before, record_path) = (self.read_record(name)?, self.record_path(name));
        let exists = origin != Origin::Created;
        let changes_content = !exists || !has_content(&wanted);
        let mut next = Record::after(before.as_ref(), wanted.clone(), origin, changes_content);
        if !wanted.keeps_content {
            next.origin = next.origin.max(Origin::Replaced);
        }
        next.previous.retain(|_| !keeps_previous);
        let is_known = before.as_ref().is_some_and(|it| {
            it.written.at == wanted.at && it.origin == next.origin && !it.is_unmanaged
        });
        let records_first = !is_known && !exists;
        // These have no temporary name.
        let is_created_now =
            records_first && !exists && (wanted.keeps_content || wanted.form == Form::Directory);
        if is_created_now {
            let mut intent = next.clone();
            intent.unfinished = true;
            self.write_record(name, &intent, syncs)?;
        }
        let tag = self.tag(name);
        let regular =
            before.as_ref().filter(|it| !matches!(it.written.form, Form::Directory | Form::Link));
        let failed = |what, source| Error::Io { what, path: wanted.at.clone(), source };
        let file = create(&wanted, &self.blobs, &tag, regular.and_then(|it| it.had), syncs);
        if is_created_now && file.is_err() {
            self.withdraw(name, &wanted.at, before.as_ref())?;
        }
        let file = match file {
            // It must never reach the step that overwrites a file in place.
            Err(error) if wanted.keeps_content => {
                return Err(failed(
                    if exists { "set the mode or owner of" } else { "create" },
                    error,
                ));
            }
            Err(error) if !writing::is_only_in_the_way(&error) => {
                return Err(failed("write", error));
            }
            file => file,
        };
        let temporary = file.as_ref().ok().and_then(Option::as_ref);
        let metadata = fs::symlink_metadata(temporary.map_or(&*wanted.at, Temporary::path)).ok();
        let bytes = serde_json::to_vec(&next.with(metadata.as_ref())).unwrap_or_default();
        let record = match Fresh::tagged(&record_path, &tag, &bytes).and_then(|it| it.close(syncs))
        {
            Err(source) if records_first || !next.previous.is_empty() => {
                return Err(Error::Io { what: "write", path: record_path, source });
            }
            // Without it, the next observation records the file.
            record => record.ok(),
        };
        let is_private = metadata.as_ref().is_some_and(|it| private::is_private(it.mode()));
        let (name, device) = (name.clone(), metadata.map(|it| it.dev()));
        Ok(Staged {
            name,
            wanted,
            records_first,
            next,
            replaces: None,
            file,
            record,
            changes_content,
            is_private,
            device,
        })
    }

    /// What the temporary names of a file and of its record contain.
    fn tag(&self, name: &Name) -> String {
        format!("{:016x}", xxh3_64(self.record_path(name).as_os_str().as_encoded_bytes()))
    }

    /// Whether a missing file was never put in place, because a crash came after its record.
    pub(super) fn is_only_intended(&self, name: &Name, record: &Record) -> bool {
        let temporary = fresh_name(&record.written.at, &self.tag(name));
        record.unfinished || temporary.and_then(fs::symlink_metadata).is_ok()
    }

    /// Goes back to the record from `before` a creation that has failed, unless it has left a file.
    /// If somebody else creates that later, an undo must leave it.
    fn withdraw(&self, name: &Name, at: &Path, before: Option<&Record>) -> Result<(), Error> {
        if at.symlink_metadata().is_ok() {
            return Ok(());
        }
        before.map_or_else(|| self.remove_record(name), |it| self.write_record(name, it, true))
    }

    /// The second step. Returns whether a move has yet to be [finished](Self::finish_move).
    pub(in crate::node::file) fn commit(&self, staged: Staged, syncs: bool) -> Result<bool, Error> {
        let Staged { name, wanted, records_first, mut next, replaces, file, mut record, .. } =
            staged;
        replaces.map(|cfg| self.save(&name, &wanted.at, &cfg, Some(&wanted))).transpose()?;
        let before = records_first.then(|| self.read_record(&name)).transpose()?;
        if let Some(record) = record.take_if(|_| records_first) {
            let path = self.record_path(&name);
            let renamed = record.rename(&path, syncs);
            renamed.map_err(|source| Error::Io { what: "write", path, source })?;
        }
        let renamed = file.and_then(|file| file.map_or(Ok(()), |it| it.rename(&wanted.at, syncs)));
        let written = renamed.or_else(|error| {
            let may_overwrite = wanted.form != Form::Link && writing::is_only_in_the_way(&error);
            let mut file =
                may_overwrite.then(|| writing::open(&wanted.at)).flatten().ok_or(error)?;
            let content = open_content(&wanted, &self.blobs)?;
            // If this does not come to its end, what is then found there is nobody's change.
            next.unfinished = true;
            self.put_record(&name, &next, true);
            let mode = wanted.mode_asked.then_some(wanted.mode);
            writing::overwrite(
                &mut file,
                content,
                Ownership { mode, owner: (wanted.uid, wanted.gid) },
            )
        });
        if let Some(before) = before.filter(|_| written.is_err()) {
            self.withdraw(&name, &wanted.at, before.as_ref())?;
        }
        written.map_err(|source| Error::Io { what: "write", path: wanted.at.clone(), source })?;
        if let Some(Err(error)) = record.map(|it| it.rename(&self.record_path(&name), syncs)) {
            tracing::warn!(%name, %error, "cannot write a record");
        }
        Ok(!next.previous.is_empty())
    }
}

/// Refuses a path that holds something which the desired file must not replace.
fn check_type(found: &fs::Metadata, wanted: &Wanted) -> Result<(), Error> {
    let path = wanted.at.clone();
    if wanted.keeps_content && !found.is_file() {
        let remedy = match found {
            _ if found.is_dir() => "add `directory: true` to manage a folder",
            _ if found.is_symlink() => "set `path` to the target of the link",
            _ => "correct `path`",
        };
        return Err(Error::NotRegular { path, remedy });
    }
    if found.file_type().is_block_device() || found.file_type().is_char_device() {
        return Err(Error::InTheWay { path, what: "a device".to_owned() });
    }
    if found.is_dir() != (wanted.form == Form::Directory) {
        let what = if found.is_dir() { "a folder" } else { "not a folder" }.to_owned();
        return Err(Error::InTheWay { path, what });
    }
    Ok(())
}

/// The bytes to write, and their number. A blob has been fetched into the folder `blobs`.
fn open_content<'a>(wanted: &'a Wanted, blobs: &Path) -> io::Result<(Box<dyn Read + 'a>, u64)> {
    if let Some(blob) = wanted.blob() {
        let file = fs::File::open(blobs.join(blob.sha256))?;
        return Ok((Box::new(file), blob.bytes));
    }
    let bytes = wanted.bytes();
    let length = bytes.len() as u64;
    Ok((Box::new(io::Cursor::new(bytes)), length))
}

/// `had` is the owner and mode of the file before it was removed or moved.
fn create(
    wanted: &Wanted,
    blobs: &Path,
    tag: &str,
    had: Option<Access>,
    syncs: bool,
) -> io::Result<Option<Temporary>> {
    match wanted.form {
        Form::Directory => writing::make_directory(wanted).map(|()| None),
        Form::Link => {
            let link = Temporary::link(&wanted.at, tag, &wanted.content)?;
            lchown(link.path(), wanted.uid, wanted.gid).map(|()| Some(link))
        }
        Form::Literal if wanted.keeps_content => {
            writing::touch(wanted, &attributes(wanted, had)?).map(|()| None)
        }
        Form::Literal | Form::Derived | Form::Blob => {
            let has = attributes(wanted, had)?;
            let fresh = Fresh::tagged(&wanted.at, tag, &[])?;
            io::copy(&mut open_content(wanted, blobs)?.0, &mut fresh.file())?;
            has.give(fresh.file())?;
            fresh.close(syncs).map(Some)
        }
    }
}
