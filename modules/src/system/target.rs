//! Finds the directory entry that a path leads to, in a way that other users cannot redirect.
//! Everything here blocks, but for [`aside`].

use std::{
    ffi::{OsStr, OsString},
    fs::{self, File, Permissions},
    io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown},
    },
    path::{Component, Path, PathBuf},
    time::Duration,
};

use base16ct::lower::encode_string;
use nix::{fcntl::OFlag, unistd::Uid};
use rustix::{
    fs::{XattrFlags, fgetxattr, flistxattr, fremovexattr, fsetxattr, readlinkat},
    io::Errno,
};
use sha2::{Digest as _, Sha256};

use crate::runtime::mounts::{Mounts, Touched};

/// How many symbolic links a path may pass, as in the kernel.
const LINKS: usize = 40;
/// The longest extended attribute, and the longest list of their names; see xattr(7).
const XATTR_BYTES: usize = 64 << 10;
/// The attributes that vouch for the old content, which the kernel also drops on a write.
const OF_CONTENT: [&[u8]; 3] = [b"security.capability", b"security.ima", b"security.evm"];

/// An entry of an open directory. It need not exist, and was no link when it was found.
pub(super) struct Target {
    folder: File,
    /// Its path without links.
    pub(super) resolved: PathBuf,
}

/// Runs blocking work about a path on another thread, as its file system may hang.
pub(super) async fn aside<T: Send + 'static>(
    path: &Path,
    limit: Duration,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let (own, touched) = (path.to_owned(), [Touched::Target(path)]);
    let done = Mounts::of_process().run(&touched, limit, move || work(&own)).await;
    done.map_err(|it| it.to_string())?.map_err(|error| format!("{}: {error}", path.display()))
}

/// Refuses a path that is relative, or has `..`.
pub(super) fn check_path(text: &str) -> Result<&Path, String> {
    let path = Path::new(text);
    let is_plain = path.is_absolute() && path.components().all(|it| it != Component::ParentDir);
    if is_plain { Ok(path) } else { Err(format!("path {text:?} must be absolute, without `..`")) }
}

/// The SHA-256 of some bytes, in hexadecimal.
pub(super) fn digest(bytes: impl AsRef<[u8]>) -> String {
    encode_string(&Sha256::digest(bytes))
}

/// `None` in place of the error that something does not exist.
pub(super) fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// A path to an entry of an open directory.
pub(super) fn within(folder: &File, name: &OsStr) -> PathBuf {
    Path::new("/proc/self/fd").join(folder.as_raw_fd().to_string()).join(name)
}

/// Refers to an entry itself, also if it is a link.
pub(super) fn pin(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags((OFlag::O_PATH | OFlag::O_NOFOLLOW).bits()).open(path)
}

/// Opens an entry that is no link, without waiting for a pipe.
pub(super) fn open(path: &Path, writes: bool) -> io::Result<File> {
    let flags = (OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits();
    File::options().read(true).write(writes).custom_flags(flags).open(path)
}

/// Creates a directory that everybody can read, whatever the umask. An inherited setgid bit stays.
pub(super) fn create_folder(path: &Path) -> io::Result<()> {
    fs::create_dir(path)?;
    let folder = open(path, false)?;
    let setgid = folder.metadata()?.permissions().mode() & 0o2000;
    folder.set_permissions(Permissions::from_mode(0o755 | setgid))
}

/// Gives a new file the owner, the extended attributes and the mode of the one that it replaces.
pub(super) fn copy_attributes(old: &File, new: &File) -> io::Result<()> {
    let (wanted, has) = (old.metadata()?, new.metadata()?);
    if (wanted.uid(), wanted.gid()) != (has.uid(), has.gid()) {
        fchown(new, Some(wanted.uid()), Some(wanted.gid()))?;
    }
    // The directory may have given it an access list.
    fremovexattr(new, "system.posix_acl_access").ok();
    let (mut names, mut value) = (vec![0; XATTR_BYTES], vec![0; XATTR_BYTES]);
    let length = match flistxattr(old, names.as_mut_slice()) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => 0,
        length => length?,
    };
    let names = names[..length].split(|it| *it == 0);
    for name in names.filter(|it| !it.is_empty() && !OF_CONTENT.contains(it)) {
        let length = fgetxattr(old, name, value.as_mut_slice())?;
        fsetxattr(new, name, &value[..length], XattrFlags::empty())?;
    }
    new.set_permissions(wanted.permissions())
}

fn reversed(path: &Path) -> impl Iterator<Item = OsString> {
    path.components().rev().filter(|it| *it != Component::CurDir).map(|it| it.as_os_str().into())
}

/// Fails unless the users whose links lead to a file or a directory own it.
fn check_links(owners: &[u32], end: &File) -> io::Result<()> {
    let owner = end.metadata()?.uid();
    owners.iter().find(|it| **it != owner).map_or(Ok(()), |uid| {
        let why = format!("a symbolic link of user {uid} leads to what that user does not own");
        Err(io::Error::other(why))
    })
}

impl Target {
    /// Follows the links of root and of the agent's user, and those of others to their own files.
    /// A missing directory is created if `creates`, and is otherwise the error `NotFound`.
    pub(super) fn find(path: &Path, creates: bool) -> io::Result<Self> {
        let mut rest: Vec<OsString> = reversed(path).collect();
        let (mut folder, mut resolved) = (pin(Path::new("/"))?, PathBuf::from("/"));
        let (mut owners, mut links) = (Vec::new(), 0);
        while let Some(name) = rest.pop() {
            let at = within(&folder, &name);
            let entry = match found(pin(&at))? {
                Some(entry) => entry,
                None if rest.is_empty() => {
                    check_links(&owners, &folder)?;
                    return Ok(Self { folder, resolved: resolved.join(name) });
                }
                None if creates => {
                    check_links(&owners, &folder)?;
                    create_folder(&at).and_then(|()| pin(&at))?
                }
                None => return Err(io::ErrorKind::NotFound.into()),
            };
            let metadata = entry.metadata()?;
            if metadata.is_symlink() {
                links += 1;
                if links > LINKS {
                    return Err(Errno::LOOP.into());
                }
                let trusted = [0, Uid::effective().as_raw()];
                owners.extend(Some(metadata.uid()).filter(|it| !trusted.contains(it)));
                let to = readlinkat(&entry, "", Vec::new())?;
                rest.extend(reversed(Path::new(to.to_str().map_err(io::Error::other)?)));
            } else if name == ".." {
                resolved.pop();
                folder = entry;
            } else if rest.is_empty() && name != "/" {
                check_links(&owners, &entry)?;
                return Ok(Self { folder, resolved: resolved.join(name) });
            } else {
                resolved.push(name);
                folder = entry;
            }
        }
        Err(Errno::ISDIR.into())
    }

    /// A path to it, which is valid until this is dropped.
    pub(super) fn path(&self) -> PathBuf {
        within(&self.folder, self.resolved.file_name().unwrap_or_default())
    }

    /// Opens the regular file that is there, if any.
    pub(super) fn file(&self) -> io::Result<Option<File>> {
        match found(fs::symlink_metadata(self.path()))? {
            Some(it) if !it.is_file() => Err(io::Error::other("it is not a regular file")),
            _ => found(open(&self.path(), false)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{lchown, symlink};

    use super::*;

    #[test]
    fn a_link_of_another_user_leads_only_to_that_users_files() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().canonicalize().unwrap().join(name);
        fs::create_dir(at("sub")).unwrap();
        fs::write(at("file"), "").unwrap();
        symlink("../file", at("sub/up")).unwrap();
        symlink(at("sub"), at("absolute")).unwrap();
        symlink("loop", at("loop")).unwrap();
        let find = |name| Target::find(&at(name), false).ok().map(|it| it.resolved);
        assert_eq!(find("absolute/up"), Some(at("file")));
        assert_eq!((find("loop"), find("no/file")), (None, None));
        if lchown(at("sub/up"), Some(4242), None).is_ok() {
            assert_eq!(find("sub/up"), None);
            lchown(at("file"), Some(4242), None).unwrap();
            assert_eq!(find("sub/up"), Some(at("file")));
        }
    }
}
