//! What a preview checks for each type that writes files or runs commands.

use std::{path::Path, time::Duration};

use kraken_engine::model::{resource, state::State};
use kraken_os::process::PATH_DEFAULT;
use rustix::{
    fs::{Access, AtFlags, CWD, StatxAttributes, StatxFlags, accessat, statx},
    io::Errno,
};

use super::{
    mounts::Mounts,
    shim::{call::Call, runnable},
};

/// How long the search for a program may take.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);
const READ_ONLY: &str = "is on a read-only file system";

/// Why what is at a path can be neither changed nor removed, if that is known. Blocks.
pub(crate) fn of_change(path: &Path) -> Option<String> {
    let found = statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::TYPE).ok()?;
    let is_read_only =
        || accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS) == Err(Errno::ROFS);
    let why = if found.stx_attributes.contains(StatxAttributes::IMMUTABLE) {
        "is immutable; see chattr -i"
    } else if found.stx_attributes.contains(StatxAttributes::APPEND) {
        "is append-only; see chattr -a"
    } else {
        (!path.is_symlink() && is_read_only()).then_some(READ_ONLY)?
    };
    Some(format!("{} {why}", path.display()))
}

/// Why the program of a file's `check` could not be started. Blocks.
pub(crate) fn of_check(program: &str) -> Option<String> {
    let is_known = program.starts_with('/') || !program.contains(['/', '$']);
    let why = is_known.then(|| runnable::locate(program, PATH_DEFAULT))?.err()?;
    Some(format!("its check cannot run: {why}"))
}

/// Why a command could not be started, if that is known. `own` is a directory that is created for
/// it.
pub(crate) async fn of_command(call: Call, own: Option<&Path>) -> Option<String> {
    let is_created = own == Some(&call.folder);
    let search = move || {
        if !is_created && !call.folder.is_dir() {
            return Some(format!("its folder {} is not a directory", call.folder.display()));
        }
        let file = call.folder.join(&call.program).display().to_string();
        let program = if call.program.contains('/') { &file } else { &call.program };
        Some(runnable::locate(program, call.env.get("PATH")?).err()?.to_string())
    };
    Mounts::of_process().run(&[], SEARCH_TIMEOUT, search).await.ok()?
}

/// Why nothing can be created at a path where there is nothing, if that is known. Blocks.
pub(crate) fn of_creation(path: &Path) -> Option<String> {
    let mut ancestors = path.ancestors();
    let nearest = ancestors.find(|it| it.symlink_metadata().is_ok()).filter(|it| *it != path)?;
    if !nearest.is_dir() {
        return Some(format!("{} is not a directory", nearest.display()));
    }
    let why = match accessat(CWD, nearest, Access::WRITE_OK, AtFlags::EACCESS) {
        Err(Errno::ROFS) => READ_ONLY,
        Err(Errno::PERM) => "is immutable; see chattr -i",
        Err(Errno::ACCESS) => "is not writable by the agent",
        _ => return None,
    };
    Some(format!("{} {why}", nearest.display()))
}

/// Whether a node's Cfg creates a user or a group of this name.
pub(crate) fn declares_account(cfg: &State, name: &str) -> bool {
    ["users", "userGroups"].map(|top| format!("/{top}/{name}/")).iter().any(|prefix| {
        resource::is_enforced(cfg, prefix) && cfg.text(&format!("{prefix}state")) != Some("ABSENT")
    })
}
