//! Inspects a folder before mksquashfs(1) packs it, which drops what it cannot store.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs, io,
    os::unix::{
        ffi::{OsStrExt as _, OsStringExt as _},
        fs::MetadataExt as _,
    },
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use kraken_os::archive::Inode;
use rustix::{
    fs::{lgetxattr, llistxattr},
    io::Errno,
};
use tar::EntryType;

use super::losses::Losses;

/// The longest value of an attribute, and the longest list of names; see xattr(7).
const XATTR_BYTES_MAX: usize = 64 << 10;

/// Finds what would be lost, and the options of mksquashfs that correct modes and times for it.
pub(super) fn inspect(root: &Path) -> Result<(Losses, Vec<OsString>)> {
    let (mut losses, mut options) = (Losses::default(), Vec::new());
    let (mut pending, mut buffer) = (vec![PathBuf::new()], vec![0; XATTR_BYTES_MAX]);
    while let Some(path) = pending.pop() {
        let source = root.join(&path);
        let named = || format!("cannot read {}", source.display());
        let found = fs::symlink_metadata(&source).with_context(named)?;
        let (mode, mtime) = (found.mode() & 0o7777, found.mtime());
        let xattrs = read_xattrs(&source, &mut buffer).with_context(named)?;
        let (uid, gid) = (found.uid(), found.gid());
        let mut inode = Inode { mode, uid, gid, mtime, xattrs, ..Inode::new(EntryType::Regular) };
        losses.strip(&path, &mut inode);
        if (inode.mode, inode.mtime) != (mode, mtime) {
            options.extend(overrides(&path, &inode, inode.mtime != mtime));
        }
        if found.is_dir() {
            for entry in fs::read_dir(&source).with_context(named)? {
                pending.push(path.join(entry.with_context(named)?.file_name()));
            }
        }
    }
    Ok((losses, options))
}

fn read_xattrs(path: &Path, buffer: &mut [u8]) -> io::Result<BTreeMap<Vec<u8>, Vec<u8>>> {
    let length = match llistxattr(path, &mut *buffer) {
        Err(Errno::OPNOTSUPP) => 0,
        length => length?,
    };
    let (names, mut xattrs) = (buffer[..length].to_vec(), BTreeMap::new());
    for name in names.split(|byte| *byte == 0).filter(|name| !name.is_empty()) {
        let length = lgetxattr(path, name, &mut *buffer)?;
        xattrs.insert(name.to_vec(), buffer[..length].to_vec());
    }
    Ok(xattrs)
}

/// The options of squashfs-tools that set the mode, owner and time of a path.
pub(super) fn overrides(path: &Path, inode: &Inode, sets_time: bool) -> Vec<OsString> {
    let Inode { mode, uid, gid, mtime, .. } = inode;
    if path.parent().is_none() {
        let options =
            format!("-root-mode {mode:o} -root-uid {uid} -root-gid {gid} -root-time {mtime}");
        return options.split(' ').map(OsString::from).collect();
    }
    let escaped = path.as_os_str().as_bytes().iter().flat_map(|byte| [b'\\', *byte]);
    let mut definition = OsString::from_vec(escaped.collect());
    // Version 4.5 refuses any definition below a directory that has one of type M.
    let kind = if sets_time { format!("M {mtime}") } else { "m".to_owned() };
    definition.push(format!(" {kind} {mode:o} {uid} {gid}"));
    vec!["-p".into(), definition]
}
