//! What brings back the earlier versions of one download. Everything here blocks.
//!
//! The ledger knows a version by its SHA-256. The file of that name here is a copy of its content.
//! What Kraken has downloaded itself is not copied: `SHA256.source` says where it came from.

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File},
    io::{self, Seek as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use kraken_os::atomic_file::{self, Fresh};
use rustix::fs::{XattrFlags, fgetxattr, fsetxattr};
use serde::{Deserialize, Serialize};

use super::Access;
use crate::{
    sha256::checksum,
    system::target::{copy_attributes, found},
};

const CAPABILITIES: &str = "security.capability";

/// Their directory.
#[derive(Clone)]
pub(super) struct Versions(pub(super) PathBuf);

/// How a version was downloaded and placed.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Source {
    pub(super) url: String,
    pub(super) strip: usize,
    pub(super) access: Access,
}

/// The error for a file that cannot be copied.
pub(super) fn unsaved(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!(
        "nothing was changed, because a file cannot be saved: {error}; to change it without a \
         copy, set `save: false`"
    ))
}

/// Copies a file with all of its metadata, to a temporary name beside `to`.
pub(super) fn duplicate(mut from: &File, to: &Path) -> io::Result<Fresh> {
    let new = Fresh::tagged(to, "copy", b"")?;
    from.rewind()?;
    io::copy(&mut from, &mut new.file())?;
    new.file().set_modified(from.metadata()?.modified()?)?;
    copy_attributes(from, new.file())?;
    let mut value = [0_u8; 64];
    if let Ok(length) = fgetxattr(from, CAPABILITIES, value.as_mut_slice()) {
        fsetxattr(new.file(), CAPABILITIES, &value[..length], XattrFlags::empty())?;
    }
    Ok(new)
}

impl Versions {
    fn path(&self, sha256: &str, extension: &str) -> PathBuf {
        self.0.join(sha256.to_ascii_lowercase()).with_extension(extension)
    }

    fn create(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
        self.0.parent().map_or(Ok(()), atomic_file::sync_folder)
    }

    /// Whether a version can be brought back.
    pub(super) fn has(&self, sha256: &str) -> io::Result<bool> {
        Ok(self.path(sha256, "").try_exists()? || self.path(sha256, "source").try_exists()?)
    }

    pub(super) fn source(&self, sha256: &str) -> io::Result<Option<Source>> {
        let bytes = found(fs::read(self.path(sha256, "source")))?;
        Ok(bytes.map(|it| serde_json::from_slice(&it)).transpose()?)
    }

    /// Records a download before it is put in place.
    pub(super) fn note(&self, sha256: &str, source: &Source) -> io::Result<()> {
        let path = self.path(sha256, "source");
        self.create()?;
        Fresh::tagged(&path, "new", &serde_json::to_vec(source)?)?.place(&path)
    }

    /// Copies a file durably, unless its content can be brought back already.
    pub(super) fn save(&self, file: &File) -> io::Result<()> {
        let save = || {
            let sha256 = checksum(file)?;
            if self.has(&sha256)? {
                return Ok(());
            }
            self.create()?;
            let path = self.path(&sha256, "");
            let copy = duplicate(file, &path)?.close(true)?;
            if checksum(File::open(copy.path())?)? != sha256 {
                return Err(io::Error::other("it has changed while it was copied"));
            }
            copy.rename_new(&path)
        };
        save().map_err(unsaved)
    }

    /// Opens and verifies the copy of a version, if there is one.
    pub(super) fn copy(&self, sha256: &str) -> io::Result<Option<File>> {
        let path = self.path(sha256, "");
        match found(File::open(&path))? {
            Some(file) if !checksum(&file)?.eq_ignore_ascii_case(sha256) => {
                Err(io::Error::other(format!("the saved copy {} is damaged", path.display())))
            }
            file => Ok(file),
        }
    }

    /// Removes all other versions.
    pub(super) fn retain(&self, wanted: &BTreeSet<String>) -> io::Result<()> {
        for entry in found(fs::read_dir(&self.0))?.into_iter().flatten() {
            let path = entry?.path();
            if path.file_stem().is_some_and(|it| !wanted.contains(&*it.to_string_lossy())) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}
