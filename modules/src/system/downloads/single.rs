//! Opens and replaces the file of a download that is not unpacked. Everything here blocks.

use std::{fs::File, io, path::Path};

use kraken_os::atomic_file::Fresh;

use super::{Access, versions::duplicate};
use crate::system::target::{Target, copy_attributes, found};

pub(super) fn open_file(path: &Path) -> io::Result<Option<File>> {
    found(Target::find(path, false))?.map_or(Ok(None), |it| it.file())
}

/// Copies a verified download into its place.
pub(super) fn place(source: &Path, path: &Path, access: Access) -> io::Result<()> {
    let target = Target::find(path, true)?;
    let new = Fresh::tagged(&target.path(), "download", b"")?;
    io::copy(&mut File::open(source)?, &mut new.file())?;
    match target.file()? {
        Some(old) => copy_attributes(&old, new.file())?,
        None => Access { mode: Some(0o644), ..Access::default() }.give(new.file())?,
    }
    access.give(new.file())?;
    new.place(&target.path())
}

/// Puts a saved copy back, with the attributes that it had.
pub(super) fn put_back(copy: &File, path: &Path, access: Access) -> io::Result<()> {
    let target = Target::find(path, true)?;
    let new = duplicate(copy, &target.path())?;
    access.give(new.file())?;
    new.place(&target.path())
}
