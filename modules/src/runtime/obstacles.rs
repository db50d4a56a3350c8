//! What a preview checks for each type that writes files.

use std::path::Path;

use kraken_engine::model::{resource, state::State};
use rustix::{
    fs::{Access, AtFlags, CWD, accessat},
    io::Errno,
};

/// Why nothing can be created at a path where there is nothing, if that is known. Blocks.
pub(crate) fn of_creation(path: &Path) -> Option<String> {
    let mut ancestors = path.ancestors();
    let nearest = ancestors.find(|it| it.symlink_metadata().is_ok()).filter(|it| *it != path)?;
    if !nearest.is_dir() {
        return Some(format!("{} is not a directory", nearest.display()));
    }
    let why = match accessat(CWD, nearest, Access::WRITE_OK, AtFlags::EACCESS) {
        Err(Errno::ROFS) => "is on a read-only file system",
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
