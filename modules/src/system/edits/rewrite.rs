//! Reads a file, and gives it new content but nothing else. Everything here blocks.

use std::{
    fs::{self, File, Permissions},
    io::{self, Read as _, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use kraken_os::atomic_file::{Fresh, Temporary, sync_folder};
use rustix::{
    fs::{FallocateFlags, fallocate},
    io::Errno,
};

use crate::system::target::{self, Target, copy_attributes, found};

/// The largest file that is edited.
pub(super) const EDITED_BYTES_MAX: usize = 16 << 20;

/// New content that waits for its check.
pub(super) struct Rewrite {
    /// It is dropped before the directory through which it is named.
    staged: Temporary,
    target: Target,
    /// Where the check finds the new content.
    pub(super) checked: PathBuf,
    is_beside: bool,
    old: Option<Vec<u8>>,
    new: Vec<u8>,
}

fn check_size(bytes: &[u8]) -> io::Result<()> {
    if bytes.len() <= EDITED_BYTES_MAX {
        return Ok(());
    }
    Err(io::Error::other(format!("an edited file may have up to {} MiB", EDITED_BYTES_MAX >> 20)))
}

fn content(target: &Target) -> io::Result<Option<Vec<u8>>> {
    let (Some(file), mut bytes) = (target.file()?, Vec::new()) else { return Ok(None) };
    file.take(EDITED_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    check_size(&bytes).map(|()| Some(bytes))
}

/// The path without links, and the content if there is a file.
pub(super) fn read(path: &Path) -> io::Result<(PathBuf, Option<Vec<u8>>)> {
    let Some(target) = found(Target::find(path, false))? else { return Ok((path.into(), None)) };
    content(&target).map(|it| (target.resolved, it))
}

fn check_unchanged(target: &Target, old: Option<&[u8]>) -> io::Result<()> {
    let is_same = content(target)?.as_deref() == old;
    if is_same { Ok(()) } else { Err(io::Error::other("somebody else has just changed it")) }
}

/// Removes a file that still has this content.
pub(super) fn remove(path: &Path, old: &[u8]) -> io::Result<()> {
    let target = Target::find(path, false)?;
    check_unchanged(&target, Some(old))?;
    fs::remove_file(target.path())?;
    target.path().parent().map_or(Ok(()), sync_folder)
}

/// Whether a file that cannot be replaced may still be written, as a bind mount may.
fn is_irreplaceable(error: &io::Error) -> bool {
    let known = [Errno::ACCESS, Errno::BUSY, Errno::OPNOTSUPP, Errno::PERM, Errno::ROFS];
    Errno::from_io_error(error).is_some_and(|it| known.contains(&it))
}

fn overwrite(mut file: File, bytes: &[u8]) -> io::Result<()> {
    // A full disk must leave the old content. Not every file system can reserve space.
    let reserved = fallocate(&file, FallocateFlags::KEEP_SIZE, 0, bytes.len() as u64);
    if let Err(error @ (Errno::NOSPC | Errno::DQUOT)) = reserved {
        return Err(error.into());
    }
    file.write_all(bytes)?;
    file.set_len(bytes.len() as u64)?;
    file.sync_all()
}

impl Rewrite {
    /// Writes the content beside the file, or else into the directory `spare`. A new file gets
    /// `mode`.
    pub(super) fn stage(
        path: &Path,
        (old, new): (Option<Vec<u8>>, Vec<u8>),
        mode: u32,
        spare: &Path,
    ) -> io::Result<Self> {
        check_size(&new)?;
        let target = Target::find(path, old.is_none())?;
        let beside = Fresh::tagged(&target.path(), "edit", &new).and_then(|fresh| {
            match target.file()? {
                Some(file) => copy_attributes(&file, fresh.file())?,
                None => fresh.file().set_permissions(Permissions::from_mode(mode))?,
            }
            fresh.close(true)
        });
        let (staged, is_beside) = match beside {
            Err(error) if old.is_some() && is_irreplaceable(&error) => {
                (Fresh::tagged(&spare.join("checked"), "edit", &new)?.close(false)?, false)
            }
            staged => (staged?, true),
        };
        let name = staged.path().file_name().unwrap_or_default();
        let checked =
            if is_beside { target.resolved.with_file_name(name) } else { spare.join(name) };
        Ok(Self { staged, target, checked, is_beside, old, new })
    }

    /// Puts the content in its place.
    pub(super) fn commit(self) -> io::Result<()> {
        let path = self.target.path();
        check_unchanged(&self.target, self.old.as_deref())?;
        if self.is_beside {
            match self.staged.rename(&path, true) {
                Err(error) if self.old.is_some() && is_irreplaceable(&error) => {}
                result => return result,
            }
        }
        overwrite(target::open(&path, true)?, &self.new)
    }
}
