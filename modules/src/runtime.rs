//! What the built-in modules share: processes, secrets, HTTP and the tracker actor.

pub(crate) mod cgroup;
pub(crate) mod command;
pub(crate) mod file_check;
pub(crate) mod limits;
pub(crate) mod location;
pub(crate) mod mounts;
pub(crate) mod obstacles;
pub(crate) mod processes;
pub(crate) mod secret_files;
pub(crate) mod secrets;
pub(crate) mod shim;
pub(crate) mod spec_reader;
pub(crate) mod steps;
pub(crate) mod tool;
pub mod tracker;
pub(crate) mod web;

/// The configuration of a module that has none.
#[derive(Default, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NoConfig {}

/// What a plan says of a file with several names that is to get new content.
pub(crate) const SPLITS_HARD_LINKS: &str =
    "it has other hard links, which keep the old content and are not linked again by an undo";
