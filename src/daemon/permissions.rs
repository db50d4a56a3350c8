//! Closes to other users what earlier releases have left readable in a data folder.
//!
//! A mistyped path may name a folder such as `/var/lib` or a home, and users declare files below
//! the data folder. So only the entries that Kraken is known to write are changed.

use std::{
    ffi::OsStr,
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use kraken_actors::host::folder_mode;
use kraken_os::private::{CLOSED, TRAVERSABLE, is_private_at, restrict, restrict_all};

use super::{LOCK_FILE, agent::MODULES_FOLDER};

/// The entries in which everything is private.
const PRIVATE: [&str; 12] = [
    "audit",
    "blobs",
    "chunks",
    "dsc",
    "identity",
    "installation",
    "instances",
    "masks",
    "paused",
    "peers",
    "raft",
    "sync",
];
/// Its binaries stay executable, because services of other users start through them.
const UPGRADE: &str = "upgrade";
/// The other entries of a folder that only Kraken uses.
const OTHERS: [&str; 9] = [
    LOCK_FILE,
    MODULES_FOLDER,
    UPGRADE,
    "agent.sock",
    "backups",
    "kraken.sock",
    "lost+found",
    "setup-is-creating",
    "setup-is-restoring",
];
const STICKY: u32 = 0o1000;

/// Tightens a locked data folder. What cannot be changed is logged, and does not stop the node.
pub(super) fn tighten(data: &Path) {
    let report = |path: &Path, result: io::Result<()>| {
        if let Err(error) = result {
            tracing::warn!(?path, %error, "other users may be able to read it; correct its mode");
        }
    };
    let (all, lock, modules) = (entries(data), data.join(LOCK_FILE), data.join(MODULES_FOLDER));
    let is_own = |it: &PathBuf| holds_private_data(it) || OTHERS.contains(&name(it));
    let is_dedicated =
        all.iter().all(is_own) && fs::metadata(data).is_ok_and(|it| it.mode() & STICKY == 0);
    // Only an earlier release leaves the lock readable.
    if !is_dedicated && is_private_at(&lock) {
        return;
    }
    for path in all.iter().filter(|it| holds_private_data(it)) {
        report(path, if is_dedicated { restrict_all(path) } else { restrict(path, CLOSED) });
    }
    let mut modes = vec![(data.join(UPGRADE), CLOSED)];
    if !modules.is_symlink() {
        modes.extend(entries(&modules).into_iter().filter(|it| it.is_dir()).map(|it| {
            let mode = folder_mode(name(&it));
            (it, mode)
        }));
        let tasks = below(&modules.join("tasks"));
        let services = [modules.join("service")].into_iter().chain(tasks).flat_map(|it| below(&it));
        let logs = services.flat_map(|it| below(&it)).filter(|it| name(it).starts_with("out.log"));
        modes.extend(logs.map(|it| (it, CLOSED)));
    }
    modes.push((modules, TRAVERSABLE));
    if is_dedicated {
        // The path of the folder itself may be a link.
        modes.extend(data.canonicalize().map(|it| (it, TRAVERSABLE)));
    }
    modes.push((lock, CLOSED));
    for (path, allowed) in modes {
        report(&path, restrict(&path, allowed));
    }
}

/// Also true for the leftover of an interrupted write, and for the log from before a recovery
/// or an upgrade.
fn holds_private_data(path: &Path) -> bool {
    let name = name(path);
    let plain = name.trim_end_matches(".tmp").trim_end_matches(kraken_raft::KEPT_SUFFIX);
    PRIVATE.contains(&plain) || name.starts_with("raft.epoch-")
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(OsStr::to_str).unwrap_or_default()
}

/// The entries of a folder that is not a link.
fn below(folder: &Path) -> Vec<PathBuf> {
    if folder.is_symlink() { Vec::new() } else { entries(folder) }
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|it| it.path()).collect()
}
