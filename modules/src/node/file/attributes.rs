//! What a file has beside its bytes, so that one that takes its place has it, too: owner,
//! permissions, access list, label, and the attributes that people and programs gave it.
//!
//! What speaks of the old bytes goes with them, as the kernel has it where a file is written to:
//! capabilities (`security.capability`), hashes and signatures (`security.ima`, `security.evm`).

use std::{
    ffi::{OsStr, OsString},
    fs::{self, File, Permissions},
    io,
    os::unix::{
        ffi::OsStrExt,
        fs::{MetadataExt, PermissionsExt, fchown},
    },
    path::Path,
};

use rustix::{
    fs::{XattrFlags, fgetxattr, fremovexattr, fsetxattr, lgetxattr, llistxattr},
    io::Errno,
};
use serde::{Deserialize, Serialize};

/// The access list; see acl(5).
const ACCESS_LIST: &str = "system.posix_acl_access";
/// The tags of its entries that a mode speaks of. A mask limits all but the owner and others.
const OWNER: u8 = 0x01;
const GROUP: u8 = 0x04;
const MASK: u8 = 0x10;
const OTHER: u8 = 0x20;
/// The access list that a directory gives to what is made in it.
const DEFAULT_LIST: &str = "system.posix_acl_default";
const CAPABILITIES: &str = "security.capability";
/// Who may use a file, where a security module decides.
const LABELS: [&str; 2] = ["security.selinux", "security.SMACK64"];
/// How the names begin of what people and programs set as they like.
const OF_USERS: &[u8] = b"user.";
/// The longest value, and the longest list of names; see xattr(7).
const XATTR_BYTES_MAX: usize = 64 << 10;

/// Who owns a file, and who may do what with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Access {
    /// The permissions.
    pub(super) mode: u32,
    /// The user.
    pub(super) uid: u32,
    /// The group.
    pub(super) gid: u32,
}

/// What a file is to have beside its bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Attributes {
    /// The permissions.
    pub(super) mode: u32,
    /// The user; absent: whoever makes the file.
    pub(super) uid: Option<u32>,
    /// The group; absent: as the folder has it.
    pub(super) gid: Option<u32>,
    /// The rest; absent: as the folder has it.
    pub(super) extended: Option<Extended>,
}

/// The extended attributes of a file, as far as they are kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Extended {
    access_list: Option<Vec<u8>>,
    others: Vec<(OsString, Vec<u8>)>,
}

impl Access {
    /// That of a file.
    pub(super) fn of(found: &fs::Metadata) -> Self {
        Self { mode: found.mode() & 0o7777, uid: found.uid(), gid: found.gid() }
    }
}

impl Attributes {
    /// Gives all of it to a file that nobody else can read yet.
    pub(super) fn give(&self, file: &File) -> io::Result<()> {
        let has = Access::of(&file.metadata()?);
        give_owner(file, (self.uid, self.gid), has)?;
        if let Some(extended) = &self.extended {
            extended.give(file, self.mode)?;
        }
        // After the owner: a change of owner clears set-uid bits. On the file, past any umask.
        file.set_permissions(Permissions::from_mode(self.mode))
    }
}

/// Changes the owner where it is another one: to say what is so already may be forbidden.
pub(super) fn give_owner(
    file: &File,
    (uid, gid): (Option<u32>, Option<u32>),
    has: Access,
) -> io::Result<()> {
    match (uid.filter(|uid| *uid != has.uid), gid.filter(|gid| *gid != has.gid)) {
        (None, None) => Ok(()),
        (uid, gid) => fchown(file, uid, gid),
    }
}

impl Extended {
    /// Those of the file at a path, which is not followed.
    pub(super) fn of(path: &Path) -> io::Result<Self> {
        let get = |name: &OsStr| {
            let mut value = vec![0; XATTR_BYTES_MAX];
            value_of(lgetxattr(path, name, value.as_mut_slice()), value)
        };
        let mut names = vec![0; XATTR_BYTES_MAX];
        let names = value_of(llistxattr(path, names.as_mut_slice()), names)?.unwrap_or_default();
        let of_users = names.split(|byte| *byte == 0).filter(|name| name.starts_with(OF_USERS));
        let labels = LABELS.iter().map(OsStr::new);
        let mut others = Vec::new();
        for name in of_users.map(OsStr::from_bytes).chain(labels) {
            others.extend(get(name)?.map(|value| (name.to_owned(), value)));
        }
        Ok(Self { access_list: get(ACCESS_LIST.as_ref())?, others })
    }

    /// As [`of`](Self::of), with what is only restored together with the file or directory.
    pub(super) fn of_original(path: &Path) -> io::Result<Self> {
        let mut all = Self::of(path)?;
        for name in [CAPABILITIES, DEFAULT_LIST] {
            let mut value = vec![0; XATTR_BYTES_MAX];
            let value = value_of(lgetxattr(path, name, value.as_mut_slice()), value)?;
            all.others.extend(value.map(|it| (name.into(), it)));
        }
        Ok(all)
    }

    /// These attributes with the capabilities of `original`.
    pub(super) fn with_capabilities(mut self, original: Option<Self>) -> Self {
        self.others.retain(|it| it.0 != CAPABILITIES);
        self.others.extend(
            original.into_iter().flat_map(|it| it.others).filter(|it| it.0 == CAPABILITIES),
        );
        self
    }

    fn give(&self, file: &File, mode: u32) -> io::Result<()> {
        for (name, value) in &self.others {
            let mut has = vec![0; XATTR_BYTES_MAX];
            let has = value_of(fgetxattr(file, name, has.as_mut_slice()), has)?;
            if has.as_ref() != Some(value) {
                fsetxattr(file, name, value, XattrFlags::empty())?;
            }
        }
        match &self.access_list {
            Some(list) => {
                fsetxattr(file, ACCESS_LIST, &with_mode(list, mode), XattrFlags::empty())?;
            }
            // It has one all the same where its folder gives one to what is made there.
            None => drop(value_of(fremovexattr(file, ACCESS_LIST).map(|()| 0), Vec::new())?),
        }
        Ok(())
    }
}

/// What was written into a buffer; `None` where there is nothing, or no such thing on that file
/// system.
fn value_of(read: rustix::io::Result<usize>, mut into: Vec<u8>) -> io::Result<Option<Vec<u8>>> {
    match read {
        Ok(length) => {
            into.truncate(length);
            Ok(Some(into))
        }
        Err(Errno::NODATA | Errno::OPNOTSUPP | Errno::NOSYS) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// An access list that grants what a mode does, as after a chmod: so it never grants more, not for
/// a moment. Four bytes of version, then entries of tag, permissions and id.
fn with_mode(list: &[u8], mode: u32) -> Vec<u8> {
    let mut list = list.to_vec();
    let entries = list.get_mut(4..).unwrap_or_default();
    let has_mask = entries.as_chunks::<8>().0.iter().any(|entry| entry[0] == MASK);
    for entry in entries.as_chunks_mut::<8>().0 {
        let shift = match entry[0] {
            OWNER => 6,
            GROUP if !has_mask => 3,
            MASK => 3,
            OTHER => 0,
            _ => continue,
        };
        entry[2] = u8::try_from(mode >> shift & 7).unwrap_or_default();
    }
    list
}
