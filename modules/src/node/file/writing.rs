//! How bytes get into the place of a file. Everything here blocks.
//!
//! A new file takes the place of the old one, with all that it has beside its bytes: readers see
//! the old bytes or the new. Where that cannot be, the old one is written to: a file that is a
//! mount of its own, as `/etc/hosts` in a container; one in a folder in which nothing can be made;
//! one whose owner or label this agent may not give. Then readers may see a part for a moment, and
//! a crash may leave one, which the next look finds.

use std::{
    fs::{self, File, OpenOptions, Permissions},
    io::{self, Read},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt, PermissionsExt},
    path::Path,
};

use nix::fcntl::OFlag;
use rustix::{
    fs::{FallocateFlags, fallocate},
    io::Errno,
};

use super::attributes::{Access, Attributes, give_owner};
use crate::node::file::wanted::Wanted;

/// What is asked of an existing file beside its bytes; absent: left as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ownership {
    /// The permissions.
    pub(super) mode: Option<u32>,
    /// The user and the group.
    pub(super) owner: (Option<u32>, Option<u32>),
}

/// Creates a directory, or corrects its owner and mode.
pub(super) fn make_directory(wanted: &Wanted) -> io::Result<()> {
    let is_new = match fs::DirBuilder::new().mode(0o700).create(&wanted.at) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => false,
        made => made.map(|()| true)?,
    };
    set_access(wanted, is_new || wanted.mode_asked)
}

/// Creates an empty file with the attributes `new`, or corrects the owner and mode of the existing
/// one in place, so that programs that have it open lose nothing.
pub(super) fn touch(wanted: &Wanted, new: &Attributes) -> io::Result<()> {
    match OpenOptions::new().write(true).create_new(true).mode(0o600).open(&wanted.at) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        // A later attempt would take a half-made file for somebody else's.
        created => return new.give(&created?).inspect_err(|_| drop(fs::remove_file(&wanted.at))),
    }
    set_access(wanted, wanted.mode_asked)
}

/// Sets the owner in place, and perhaps the mode. If a crash loses that, the next poll finds it.
fn set_access(wanted: &Wanted, sets_mode: bool) -> io::Result<()> {
    let file = open_in_place(&wanted.at, (wanted.uid, wanted.gid))?;
    // A new directory keeps the setgid bit that it has inherited.
    let kept = if wanted.mode_asked { 0 } else { file.metadata()?.permissions().mode() & 0o2000 };
    if sets_mode {
        file.set_permissions(Permissions::from_mode(wanted.mode | kept))
    } else {
        Ok(())
    }
}

/// Opens a file or a directory, but no link, and gives it an owner.
pub(super) fn open_in_place(path: &Path, owner: (Option<u32>, Option<u32>)) -> io::Result<File> {
    let flags = (OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits();
    let file = OpenOptions::new().read(true).custom_flags(flags).open(path)?;
    give_owner(&file, owner, Access::of(&file.metadata()?)).map(|()| file)
}

/// Whether a file that could not be replaced may still be written to.
pub(super) fn is_only_in_the_way(error: &io::Error) -> bool {
    let known = [
        Errno::ACCESS,
        Errno::BUSY,
        Errno::INVAL,
        Errno::OPNOTSUPP,
        Errno::PERM,
        Errno::ROFS,
        Errno::XDEV,
    ];
    Errno::from_io_error(error).is_some_and(|error| known.contains(&error))
}

/// Opens the regular file at a path to be written to, if there is one that may be.
pub(super) fn open(path: &Path) -> Option<File> {
    // Neither through a link, nor waiting for whoever reads from a pipe.
    let flags = (OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits();
    let file = OpenOptions::new().write(true).custom_flags(flags).open(path).ok()?;
    file.metadata().is_ok_and(|found| found.is_file()).then_some(file)
}

/// Writes bytes over those of a file, durably.
pub(super) fn overwrite(
    file: &mut File,
    (mut bytes, length): (impl Read, u64),
    asked: Ownership,
) -> io::Result<()> {
    reserve(file, length)?;
    let has = Access::of(&file.metadata()?);
    let mode = asked.mode.unwrap_or(has.mode);
    // Nobody is to read the new bytes who may not later, nor who could not before.
    if mode & has.mode != has.mode {
        file.set_permissions(Permissions::from_mode(mode & has.mode))?;
    }
    give_owner(file, asked.owner, has)?;
    io::copy(&mut bytes, file)?;
    file.set_len(length)?;
    if Access::of(&file.metadata()?).mode != mode {
        file.set_permissions(Permissions::from_mode(mode))?;
    }
    file.sync_all()
}

/// Takes the room first, so that a full disk leaves the old bytes; not every file system can.
fn reserve(file: &File, length: u64) -> io::Result<()> {
    if length == 0 {
        return Ok(());
    }
    match fallocate(file, FallocateFlags::KEEP_SIZE, 0, length) {
        Err(error @ (Errno::NOSPC | Errno::DQUOT | Errno::FBIG)) => Err(error.into()),
        Ok(()) | Err(_) => Ok(()),
    }
}
