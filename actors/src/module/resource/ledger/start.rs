//! What was already declared when a ledger was created. An older agent may have changed those
//! things, or this one before it lost its data.

use std::{collections::BTreeSet, fs, io, path::Path};

use kraken_os::atomic_file::Fresh;
use serde::{Deserialize, Serialize};

const FILE: &str = "start";

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Start {
    /// That of the first Cfg.
    pub(super) revision: i64,
    /// The things that it enforces or observes.
    pub(super) identities: BTreeSet<String>,
}

impl Start {
    pub(super) fn read(folder: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(folder.join(FILE)).ok()?).ok()
    }

    /// It is not synced: if a crash loses it, the next Cfg takes its place.
    pub(super) fn write(&self, folder: &Path) -> io::Result<()> {
        let path = folder.join(FILE);
        super::create_folder(folder)?;
        Fresh::tagged(&path, "new", &serde_json::to_vec(self)?)?.close(false)?.rename(&path, false)
    }
}
