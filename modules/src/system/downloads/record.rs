//! What is unpacked in a directory, and the order of each change to it: the copies first, then the
//! intent, then the files, and last the result. Everything here blocks.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use kraken_os::atomic_file;
use serde::{Deserialize, Serialize};

use super::{
    Access,
    archive::{self, Copies, Items, Tree},
};
use crate::system::target::{self, Target, found};

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Record {
    /// Empty until an unpacking has ended.
    pub(super) sha256: String,
    pub(super) strip: usize,
    pub(super) access: Access,
    has_created: bool,
    #[serde(with = "names")]
    pub(super) items: Items,
    /// What an unpacking that has not ended may have put there.
    #[serde(default, with = "names")]
    pending: Items,
    /// The files of others that a later version than the first has replaced. They are not from an
    /// earlier installation, so they come back with a version that does not have them.
    #[serde(default, with = "names")]
    displaced: Items,
    /// Whether it has replaced files without a copy. Earlier releases did not record that.
    #[serde(default)]
    lacks_copies: Option<bool>,
}

/// A verified archive, and how it is unpacked.
pub(super) struct Unpacking {
    pub(super) file: PathBuf,
    pub(super) sha256: String,
    pub(super) strip: usize,
    pub(super) access: Access,
    /// The files that are unpacked only if they are missing.
    pub(super) kept: BTreeSet<PathBuf>,
    pub(super) saves: bool,
}

/// A name that is not UTF-8 is written as a slash and its bytes in hexadecimal.
mod names {
    use std::{
        collections::BTreeMap, ffi::OsString, os::unix::ffi::OsStringExt as _, path::PathBuf,
    };

    use serde::{Deserialize as _, Deserializer, Serializer};

    use super::{Items, archive::Item};

    pub(super) fn serialize<S: Serializer>(items: &Items, to: S) -> Result<S::Ok, S::Error> {
        let encode = |path: &PathBuf| {
            let bytes = path.as_os_str().as_encoded_bytes();
            let escaped = || format!("/{}", base16ct::lower::encode_string(bytes));
            path.to_str().map_or_else(escaped, str::to_owned)
        };
        to.collect_map(items.iter().map(|(path, item)| (encode(path), item)))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Items, D::Error> {
        let decode = |(name, item): (String, Item)| {
            let bytes = name.strip_prefix('/').map(base16ct::lower::decode_vec).transpose();
            let bytes = bytes.map_err(serde::de::Error::custom)?.unwrap_or_else(|| name.into());
            Ok((OsString::from_vec(bytes).into(), item))
        };
        BTreeMap::deserialize(from)?.into_iter().map(decode).collect()
    }
}

impl Record {
    pub(super) fn read(at: &Path) -> io::Result<Option<Self>> {
        let damaged = |_| {
            io::Error::other(format!(
                "the record {} is damaged, so it is unknown which files Kraken has unpacked; \
                 delete it to treat them as somebody else's",
                at.display()
            ))
        };
        found(fs::read(at))?.map(|it| serde_json::from_slice(&it).map_err(damaged)).transpose()
    }

    fn write(&self, at: &Path) -> io::Result<()> {
        atomic_file::replace(at, &serde_json::to_vec(self)?, 0o600, |_| Ok(()))
            .map_err(|error| io::Error::other(format!("cannot write {}: {error}", at.display())))
    }

    /// Whether nothing is unpacked.
    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty() && self.pending.is_empty() && !self.has_created
    }

    /// Whether removing its files may lose some that were there before.
    pub(super) fn lacks_copies(&self) -> bool {
        !self.is_empty() && self.lacks_copies.unwrap_or(!self.has_created)
    }

    /// Unpacks an archive into `folder`. The record is kept in the file `at`.
    pub(super) fn unpack(at: &Path, folder: &Path, job: &Unpacking) -> io::Result<()> {
        let mut record = Self::read(at)?.unwrap_or_default();
        let (mut layout, copies) = (archive::layout(&job.file, job.strip)?, Copies::beside(at));
        let is_first = record.items.is_empty() && record.pending.is_empty();
        record.lacks_copies = Some(record.lacks_copies());
        (record.sha256, record.strip, record.access) = (String::new(), job.strip, job.access);
        if Tree::open(folder)?.is_none() {
            let (target, had_created) = (Target::find(folder, true)?, record.has_created);
            record.has_created = true;
            record.write(at)?;
            if let Err(error) = target::create_folder(&target.path()) {
                record.has_created = had_created || target.path().is_dir();
                return record.write(at).and(Err(error));
            }
        }
        if record.has_created && is_first {
            let own = target::open(&Target::find(folder, false)?.path(), false)?;
            Access { mode: None, ..job.access }.give(&own)?;
        }
        let tree = Tree::open(folder)?.ok_or(io::ErrorKind::NotFound)?;
        tree.settle(&record.pending, &mut record.items)?;
        let obstacles = tree.obstacles(&layout, &record.items)?;
        let dropped = |it: &(&PathBuf, _)| !layout.contains_key(it.0);
        let former: Items = record.items.iter().filter(dropped).map(clone).collect();
        tree.omit_existing(&job.kept, &mut layout)?;
        let foreign = tree.foreign(&layout, &record.items)?;
        let new = || foreign.iter().filter(|it| !record.items.contains_key(it.0));
        if job.saves {
            tree.save(job, &foreign, &record.items, &copies)?;
            record.displaced.extend(new().filter(|_| !is_first).map(clone));
        } else if new().next().is_some() {
            record.lacks_copies = Some(true);
        }
        record.pending = tree.intent(layout)?;
        record.write(at)?;

        tree.remove(&obstacles)?;
        record.items.retain(|path, _| !obstacles.contains_key(path));
        tree.unpack(job, &record.pending, &mut record.items)?;
        tree.remove(&former)?;
        let returning = record.displaced.extract_if(.., |path, _| former.contains_key(path));
        let returning: Vec<PathBuf> = returning.map(|it| it.0).collect();
        let returned = tree.give_back(returning, &former, &job.kept, &copies)?;
        record.items.retain(|path, _| !former.contains_key(path));
        tree.sync()?;
        (record.sha256, record.pending) = (job.sha256.clone(), Items::new());
        record.write(at)?;
        copies.discard(&returned)
    }

    /// Removes what is unpacked in `folder`. With `kept`, the files that it has replaced come back,
    /// except those.
    pub(super) fn remove(
        at: &Path,
        folder: &Path,
        kept: Option<&BTreeSet<PathBuf>>,
    ) -> io::Result<()> {
        let (mut record, copies) = (Self::read(at)?.unwrap_or_default(), Copies::beside(at));
        let mut returned = Vec::new();
        if let Some(tree) = Tree::open(folder)? {
            tree.settle(&record.pending, &mut record.items)?;
            tree.remove(&record.items)?;
            if let Some(kept) = kept {
                returned = tree.give_back(copies.originals()?, &record.items, kept, &copies)?;
            }
            tree.sync()?;
            if record.has_created {
                archive::remove_if_empty(&Target::find(folder, false)?.path())?;
            }
        }
        // The directory may stay, and must not be taken for a file.
        Self::default().write(at)?;
        // Until now, another attempt could have taken a returned file for its own.
        copies.discard(&returned)
    }
}

fn clone((path, item): (&PathBuf, &archive::Item)) -> (PathBuf, archive::Item) {
    (path.clone(), *item)
}
