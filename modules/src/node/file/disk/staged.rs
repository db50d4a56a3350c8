//! Writes a file in two steps, between which it can be checked, and many can be synced at once.
//! Everything here blocks.

use std::{
    fs, io,
    os::unix::fs::{FileTypeExt as _, MetadataExt as _, lchown},
    path::Path,
};

use kraken_engine::model::{id::Name, state::State};
use kraken_os::atomic_file::{Fresh, Temporary};
use xxhash_rust::xxh3::xxh3_64;

use super::{Error, Folder, Origin, Record, attributes, is_unchanged};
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
    before: Option<Record>,
    origin: Origin,
    /// Its Cfg, if it replaces something that may have to be saved.
    replaces: Option<State>,
    /// An error if the file can only be overwritten in place. `None` if there is no content to
    /// write.
    file: io::Result<Option<Temporary>>,
    record: Option<Temporary>,
    /// The file system of the temporary file.
    pub(in crate::node::file) device: Option<u64>,
}

impl Staged {
    /// Whether the content is left as it is.
    pub(in crate::node::file) fn keeps_content(&self) -> bool {
        self.wanted.keeps_content
    }

    /// Whether it changes more than the owner and the mode.
    pub(in crate::node::file) fn changes_content(&self) -> bool {
        !is_unchanged(&Wanted { mode_asked: false, uid: None, gid: None, ..self.wanted.clone() })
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
        let (path, existing) = (wanted.at.clone(), fs::symlink_metadata(&wanted.at).ok());
        if existing.is_some() || only_reports(name, cfg) {
            let observation = self.compare(name, wanted.clone(), true);
            if let Some(drift) = observation.drift.filter(|_| only_reports(name, cfg)) {
                return Err(Error::OnlyReported { path, drift });
            }
            if observation.spec.as_ref() == Some(&wanted.spec) {
                return Ok(None);
            }
        }
        existing.as_ref().map(|found| check_type(found, &wanted)).transpose()?;
        let failed = |what, source| Error::Io { what, path: path.clone(), source };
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
        let before = self.record(name);
        let origin = match before.as_ref().filter(|it| it.written.at == path && !it.is_unmanaged) {
            Some(record) => record.origin,
            None if existing.is_none() => Origin::Created,
            None => Origin::Adopted,
        };
        let origin = if wanted.keeps_content { origin } else { origin.max(Origin::Replaced) };
        let record_path = self.record_path(name);
        let tag = format!("{:016x}", xxh3_64(record_path.as_os_str().as_encoded_bytes()));
        let regular =
            before.as_ref().filter(|it| matches!(it.written.form, Form::Literal | Form::Derived));
        let file = match create(&wanted, &tag, regular.and_then(|it| it.had), syncs) {
            // It must never reach the step that overwrites a file in place.
            Err(error) if wanted.keeps_content => {
                let what = if existing.is_some() { "set the mode or owner of" } else { "create" };
                return Err(failed(what, error));
            }
            Err(error) if !writing::is_only_in_the_way(&error) => {
                return Err(failed("write", error));
            }
            file => file,
        };
        let mut staged = Staged {
            name: name.clone(),
            wanted,
            before,
            origin,
            replaces,
            file,
            record: None,
            device: None,
        };
        let metadata = fs::symlink_metadata(staged.path().unwrap_or(&path)).ok();
        let record = Record::new(staged.wanted.clone(), metadata.as_ref().map(Access::of), origin);
        let fresh =
            Fresh::tagged(&record_path, &tag, &serde_json::to_vec(&record).unwrap_or_default());
        // Without it, the next observation records the file.
        staged.record = fresh.and_then(|it| it.close(syncs)).ok();
        staged.device = metadata.map(|it| it.dev());
        Ok(Some(staged))
    }

    /// The second step. Returns the file at the previous path, if this module created it.
    pub(in crate::node::file) fn commit(
        &self,
        staged: Staged,
        syncs: bool,
    ) -> Result<Option<Wanted>, Error> {
        let Staged { name, wanted, before, origin, replaces, file, record, .. } = staged;
        replaces.map(|cfg| self.save(&name, &wanted.at, &cfg, Some(&wanted))).transpose()?;
        let renamed = file.and_then(|file| file.map_or(Ok(()), |it| it.rename(&wanted.at, syncs)));
        let written = renamed.or_else(|error| {
            let may_overwrite = wanted.form != Form::Link && writing::is_only_in_the_way(&error);
            let mut file =
                may_overwrite.then(|| writing::open(&wanted.at)).flatten().ok_or(error)?;
            // If this does not come to its end, what is then found there is nobody's change.
            let begun = Record::new(wanted.clone(), before.as_ref().and_then(|it| it.had), origin);
            self.put_record(&name, &Record { unfinished: true, ..begun }, true);
            let mode = wanted.mode_asked.then_some(wanted.mode);
            writing::overwrite(
                &mut file,
                &wanted.bytes(),
                Ownership { mode, owner: (wanted.uid, wanted.gid) },
            )
        });
        written.map_err(|source| Error::Io { what: "write", path: wanted.at.clone(), source })?;
        if let Some(Err(error)) = record.map(|it| it.rename(&self.record_path(&name), syncs)) {
            tracing::warn!(%name, %error, "cannot write a record");
        }
        Ok(before.and_then(Record::created).filter(|before| before.at != wanted.at))
    }
}

/// Refuses a path that holds something which the desired file must not replace.
pub(in crate::node::file) fn check_type(
    found: &fs::Metadata,
    wanted: &Wanted,
) -> Result<(), Error> {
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

/// `had` is the owner and mode of the file before it was removed or moved.
fn create(
    wanted: &Wanted,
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
        Form::Literal | Form::Derived => {
            let has = attributes(wanted, had)?;
            let fresh = Fresh::tagged(&wanted.at, tag, &wanted.bytes())?;
            has.give(fresh.file())?;
            fresh.close(syncs).map(Some)
        }
    }
}
