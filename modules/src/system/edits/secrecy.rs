//! Keeps what is in a private file out of reports, and secrets out of files that all can read.

use std::path::Path;

use kraken_actors::module::resource::{Instance, roster::names};
use kraken_engine::model::resource;
use kraken_os::private::{closed_above, is_enclosed, is_private, is_private_at};

/// Who can read a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Readers {
    /// Every user, or it does not exist.
    All,
    /// Its mode allows every user, but a directory above both it and the agent's data does not.
    BesideAgent,
    /// Its mode allows every user, but another directory above it does not.
    BehindDirectory,
    /// Its owner, and perhaps its group.
    Few,
}

impl Readers {
    /// `data` is the folder of the module. Blocks.
    pub(super) fn of(file: &Path, data: &Path) -> Self {
        if is_private_at(file) {
            Self::Few
        } else if closed_above(file).is_empty() {
            Self::All
        } else if is_enclosed(file, data) {
            Self::BehindDirectory
        } else {
            Self::BesideAgent
        }
    }

    /// Whether not even a plan may quote the file.
    pub(super) const fn is_private(self) -> bool {
        matches!(self, Self::Few | Self::BehindDirectory)
    }

    /// Whether an observation must not quote the file. Those of polls and steps go into the actual
    /// state, which needs fewer permissions than a plan.
    pub(super) fn hides_from(self, instance: &Instance) -> bool {
        let is_reported = instance.is_polled || instance.is_enforced;
        self.is_private() || self == Self::BesideAgent && is_reported
    }
}

/// Whether any resource puts a secret into the file of this one.
pub(super) fn may_have_secrets(instance: &Instance) -> bool {
    let (cfg, own) = (&instance.node.cfg, instance.text("path").map(Path::new));
    resource::EDIT_TYPES.into_iter().any(|top| {
        names(&instance.node, top).into_iter().any(|name| {
            cfg.text(&format!("/{top}/{name}/path")).map(Path::new) == own
                && resource::exists(cfg, &format!("/{top}/{name}/secrets/"))
        })
    })
}

/// The mode that a resource of the type `files` declares for the file of this one.
pub(super) fn declared_mode(instance: &Instance, resolved: &Path) -> Option<u32> {
    let (cfg, own) = (&instance.node.cfg, instance.text("path").map(Path::new));
    names(&instance.node, "files").into_iter().find_map(|name| {
        let prefix = format!("/files/{name}/");
        let path = cfg.text(&format!("{prefix}path"))?.replace("${file.name}", name);
        let is_same = [own, Some(resolved)].contains(&Some(Path::new(&path)));
        let mode = cfg.text(&format!("{prefix}mode"));
        let mode = mode.filter(|_| is_same && !resource::is_leaving(cfg, &prefix))?;
        u32::from_str_radix(mode, 8).ok()
    })
}

/// Refuses to put a secret into an existing file that every user can read, unless its declared
/// mode says so. Kraken does not change the mode itself, as programs may need to read the file.
pub(super) fn check(instance: &Instance, resolved: &Path, readers: Readers) -> Result<(), String> {
    if readers == Readers::Few || !instance.is_present || !instance.has_secrets() {
        return Ok(());
    }
    let remedy = match declared_mode(instance, resolved) {
        Some(mode) if !is_private(mode) => return Ok(()),
        Some(mode) => format!("it waits until the file has its declared mode {mode:04o}"),
        None => "declare the file in `files` with its path and a mode, such as \"0640\"".to_owned(),
    };
    Err(format!("it has a secret, and every user can read {}; {remedy}", resolved.display()))
}
