//! The mode and the owner that a download declares. Everything here blocks.

use std::{
    fs::{File, Metadata, Permissions},
    io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown},
};

use nix::unistd::{Group, User};
use serde::{Deserialize, Serialize};

use crate::runtime::mounts::ask_names;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Access {
    pub(super) mode: Option<u32>,
    pub(super) uid: Option<u32>,
    pub(super) gid: Option<u32>,
}

fn id(name: &str, find: impl FnOnce() -> Option<u32>) -> io::Result<Option<u32>> {
    if name.is_empty() || name.parse::<u32>().is_ok() {
        return Ok(name.parse().ok());
    }
    let found = ask_names(find).map_err(io::Error::other)?;
    found.map(Some).ok_or_else(|| io::Error::other(format!("its owner {name} does not exist")))
}

impl Access {
    /// `owner` is `USER`, `USER:GROUP`, `:GROUP` or empty.
    pub(super) fn new(mode: Option<u32>, owner: &str) -> io::Result<Self> {
        let (user, group) = owner.split_once(':').unwrap_or((owner, ""));
        Ok(Self {
            mode,
            uid: id(user, || Some(User::from_name(user).ok()??.uid.as_raw()))?,
            gid: id(group, || Some(Group::from_name(group).ok()??.gid.as_raw()))?,
        })
    }

    pub(super) fn has_owner(self, file: &Metadata) -> bool {
        self.uid.is_none_or(|it| it == file.uid()) && self.gid.is_none_or(|it| it == file.gid())
    }

    pub(super) fn has_mode(self, file: &Metadata) -> bool {
        self.mode.is_none_or(|it| it == file.mode() & 0o7777)
    }

    pub(super) fn give(self, file: &File) -> io::Result<()> {
        if !self.has_owner(&file.metadata()?) {
            fchown(file, self.uid, self.gid)?;
        }
        self.mode.map_or(Ok(()), |it| file.set_permissions(Permissions::from_mode(it)))
    }
}
