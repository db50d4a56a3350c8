//! The temporary directory in which an image is made.

use std::{
    fs,
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::{Context as _, Result};

/// Removes the directory when its standard input is closed. Directories of an image may be
/// read-only.
const REMOVE: &str = "trap '' HUP INT TERM; cat; chmod -R u+rwX \"$0\"; rm -rf \"$0\"";

/// A private directory, as an image has setuid programs. It is removed even after Ctrl-C.
pub(super) struct Workspace {
    path: PathBuf,
    remover: Child,
}

impl Workspace {
    pub(super) fn create() -> Result<Self> {
        let mut builder = tempfile::Builder::new();
        builder.prefix("kraken-image-").permissions(fs::Permissions::from_mode(0o700));
        // `/tmp` may be in memory.
        let made = builder.tempdir_in(std::env::var_os("TMPDIR").unwrap_or("/var/tmp".into()));
        let directory = made.context("cannot create a temporary folder; set TMPDIR")?;
        let mut remover = Command::new("sh");
        remover.args(["-c", REMOVE]).arg(directory.path()).stdin(Stdio::piped()).process_group(0);
        Ok(Self { remover: remover.spawn().context("cannot run sh")?, path: directory.keep() })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Leaves the directory in place.
    pub(super) fn keep(mut self) {
        self.remover.kill().ok();
    }
}

impl Drop for Workspace {
    fn drop(&mut self) {
        // Waiting closes its input.
        self.remover.wait().ok();
    }
}
