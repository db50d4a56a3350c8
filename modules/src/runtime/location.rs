//! Where a path leads. A mount or a link can put another file at the same path, and what is known
//! of one file must never be applied to the other. Everything here blocks.

use std::{
    fs,
    os::{
        fd::{AsRawFd as _, OwnedFd},
        unix::fs::MetadataExt as _,
    },
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use rustix::{
    fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx},
    mount::{OpenTreeFlags, open_tree},
};
use serde::{Deserialize, Serialize};

/// A directory entry, which need not exist. It stays equal across reboots.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Location {
    /// With the links above it resolved.
    path: String,
    /// The mount point at or above it.
    mount: String,
    /// The inode and the birth time of what is mounted there, as device numbers change. `None` for
    /// the root file system, which is copied or restored together with the records.
    volume: Option<(u64, Option<SystemTime>)>,
}

/// A path to a [`Location`], valid until this is dropped.
pub(crate) struct Route {
    pub(crate) path: PathBuf,
    _tree: Option<OwnedFd>,
}

/// When a file was created, if its file system records that.
pub(crate) fn birth(metadata: &fs::Metadata) -> Option<SystemTime> {
    metadata.created().ok().filter(|it| *it > UNIX_EPOCH)
}

fn is_mount_point(path: &Path) -> bool {
    let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::NO_AUTOMOUNT;
    let device =
        |it: &Path| Some(fs::symlink_metadata(it).ok().filter(fs::Metadata::is_dir)?.dev());
    match statx(CWD, path, flags, StatxFlags::empty()) {
        Ok(it) if it.stx_attributes_mask.contains(StatxAttributes::MOUNT_ROOT) => {
            it.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)
        }
        // Before Linux 5.8, a bind mount within one file system goes unnoticed.
        _ => device(path).is_some_and(|own| Some(own) != path.parent().and_then(device)),
    }
}

impl Location {
    pub(crate) fn of(path: &Path) -> Self {
        let resolve = |it: &Path| Some(it.canonicalize().ok()?.join(path.strip_prefix(it).ok()?));
        let path = path.ancestors().skip(1).find_map(resolve).unwrap_or_else(|| path.to_owned());
        let mount = path.ancestors().find(|it| it.parent().is_some() && is_mount_point(it));
        let volume = mount.and_then(|it| fs::metadata(it).ok()).map(|it| (it.ino(), birth(&it)));
        let [path, mount] =
            [&*path, mount.unwrap_or(Path::new("/"))].map(|it| it.display().to_string());
        Self { path, mount, volume }
    }

    pub(crate) fn mount_point(&self) -> &Path {
        self.mount.as_ref()
    }

    /// Whether both are on the same mount.
    pub(crate) fn has_mount_of(&self, other: &Self) -> bool {
        (&self.mount, self.volume) == (&other.mount, other.volume)
    }

    /// The entry that its mount hides. `None` on the root file system.
    pub(crate) fn beneath(&self) -> Option<Self> {
        Some(Self { path: self.path.clone(), ..Self::of(Path::new(&self.mount).parent()?) })
    }

    /// Its form in the ledger.
    pub(crate) fn key(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Reads [`key`](Self::key). An empty one stands for where `path` leads now.
    pub(crate) fn from_key(key: &str, path: &Path) -> Self {
        serde_json::from_str(key).unwrap_or_else(|_| Self::of(path))
    }

    /// Finds it by its declared path, by its resolved one, or beneath a mount that hides it.
    pub(crate) fn route(&self, declared: &Path) -> Option<Route> {
        let visible = [declared, self.path.as_ref()].into_iter().find(|it| Self::of(it) == *self);
        visible.map(|it| Route { path: it.to_owned(), _tree: None }).or_else(|| self.hidden_route())
    }

    /// Uses a private copy of its mount, without the mounts on top. Only root can make one.
    fn hidden_route(&self) -> Option<Route> {
        let below = Path::new(&self.path).strip_prefix(&self.mount).ok()?;
        if Self::of(self.mount.as_ref()).volume != self.volume {
            return None;
        }
        let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
        let tree = open_tree(CWD, self.mount.as_str(), flags).ok()?;
        let root = PathBuf::from(format!("/proc/self/fd/{}", tree.as_raw_fd()));
        // A link would lead to another location.
        let is_folder = |it: &Path| fs::symlink_metadata(root.join(it)).is_ok_and(|it| it.is_dir());
        let is_direct = below.ancestors().skip(1).all(is_folder);
        is_direct.then(|| Route { path: root.join(below), _tree: Some(tree) })
    }
}
