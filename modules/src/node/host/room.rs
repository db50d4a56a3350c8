//! How much room there is on the machine's mounts. Each is asked beside the others: one that does
//! not answer, as a disk that is gone, holds up nothing else.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use super::machine::Machine;
use crate::runtime::mounts::{
    Mounts, Touched,
    table::{Mount, mounts},
};

/// Most mounts that are told.
pub(super) const MOUNTS_MAX: usize = 64;
/// How long one is waited for.
const ANSWER_MAX: Duration = Duration::from_secs(3);
/// Kinds of file systems that keep files on a disk of the machine.
const DISK_FILE_SYSTEMS: [&str; 12] = [
    "bcachefs", "btrfs", "exfat", "ext2", "ext3", "ext4", "f2fs", "jfs", "ntfs3", "vfat", "xfs",
    "zfs",
];

/// One mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Room {
    /// Where the machine has it.
    pub(super) point: PathBuf,
    /// What there is; none where it cannot be seen from here. An error: it does not answer.
    pub(super) room: Result<Option<Blocks>, String>,
}

/// What statvfs(3) says of a file system, in its own units where it is only compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Blocks {
    /// Its size in bytes.
    pub(super) bytes: Option<i64>,
    /// The blocks that are used.
    pub(super) used: u64,
    /// Those that users may still take.
    pub(super) free: u64,
}

impl Machine {
    /// The mounts that are told, with their room.
    pub(super) async fn rooms(&self, all: &Mounts) -> Vec<Room> {
        let machine = self.clone();
        let proc = self.path("proc");
        let told = all.run(&[Touched::Itself(&proc)], ANSWER_MAX, move || machine.mounted()).await;
        let told = told.unwrap_or_else(|error| {
            tracing::warn!(%error, "the machine's mounts are not known");
            Vec::new()
        });
        let rooms = told.into_iter().enumerate().map(|(place, mount)| async move {
            // Those beyond are only counted.
            let room = if place < MOUNTS_MAX { self.room(&mount, all).await } else { Ok(None) };
            Room { point: mount.point, room }
        });
        futures_util::future::join_all(rooms).await
    }

    async fn room(&self, mount: &Mount, all: &Mounts) -> Result<Option<Blocks>, String> {
        let point = mount.point.strip_prefix("/").unwrap_or(&mount.point);
        let at = self.root.join(point);
        let asked = at.clone();
        let answer = all.run(&[Touched::Itself(&at)], ANSWER_MAX, move || blocks(&asked)).await;
        answer.map_err(|error| error.to_string())
    }

    /// The file systems of disks, once each under their shortest mount point, and the root.
    fn mounted(&self) -> Vec<Mount> {
        // `self` is who reads, whose mounts are the container's; see proc_pid_mountinfo(5).
        let of = if self.is_ours() { "proc/self/mountinfo" } else { "proc/1/mountinfo" };
        let mut mounts = mounts(&fs::read(self.path(of)).unwrap_or_default());
        let is_root = |mount: &Mount| mount.point.as_os_str() == "/";
        mounts.retain(|m| is_root(m) || DISK_FILE_SYSTEMS.contains(&m.fs_type.as_str()));
        mounts.sort_by_cached_key(|mount| (mount.point.as_os_str().len(), mount.point.clone()));
        let mut met = BTreeSet::new();
        mounts.retain(|mount| met.insert(mount.device.clone()));
        mounts
    }
}

fn blocks(point: &Path) -> Option<Blocks> {
    let stat = rustix::fs::statvfs(point).ok()?;
    let size = stat.f_blocks.checked_mul(stat.f_frsize);
    Some(Blocks {
        bytes: size.and_then(|bytes| i64::try_from(bytes).ok()),
        used: stat.f_blocks.saturating_sub(stat.f_bfree),
        free: stat.f_bavail,
    })
}
