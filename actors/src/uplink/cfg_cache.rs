//! The file in which a leaf keeps the Cfg that it holds, over its restarts.
//!
//! It is written anew as a whole, before the Cfg is acknowledged, and takes the place of the last
//! one at once. Where that fails there is none: a leaf that starts with nothing asks for nothing,
//! one that starts with old Cfg would go back.

use std::{collections::BTreeSet, fs, io::ErrorKind, path::PathBuf};

use kraken_engine::fleet::sync::{cached::CachedCfg, fallback::Fallback, parents::Parent};
use kraken_os::{atomic_file, private};
use serde::{Deserialize, Serialize};

/// The file.
const NAME: &str = "cfg";
/// The file of the previous Cfg.
const FALLBACK: &str = "fallback";

/// The file of the learned parents.
const MEMBERS: &str = "members.json";

/// The parents that were learned while others were configured.
#[derive(Serialize, Deserialize)]
struct Members {
    configured: Vec<Parent>,
    learned: Vec<Parent>,
}

/// A folder for the file.
#[derive(Debug, Clone)]
pub struct CfgCache {
    folder: PathBuf,
}

impl CfgCache {
    /// In this folder, which is made where it is missing.
    pub fn new(folder: impl Into<PathBuf>) -> Self {
        Self { folder: folder.into() }
    }

    /// What is kept, if anything. What cannot be used is taken away, and said.
    pub(super) fn load(&self) -> Option<CachedCfg> {
        let path = self.folder.join(NAME);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            Err(error) => {
                tracing::warn!(%error, path = %path.display(), "the cached Cfg is lost");
                return None;
            }
        };
        match CachedCfg::decode(&bytes) {
            Ok(kept) => Some(kept),
            Err(error) => {
                tracing::warn!(%error, path = %path.display(), "the cached Cfg is lost");
                self.remove();
                None
            }
        }
    }

    /// Keeps this from now on; on stable storage when this returns. Waits for the disk.
    pub(super) fn keep(&self, kept: &CachedCfg) {
        let written = private::create_folder(&self.folder)
            .and_then(|()| atomic_file::rewrite(&self.folder.join(NAME), &kept.encode()));
        if let Err(error) = written {
            let path = self.folder.display();
            tracing::warn!(%error, %path, "cannot cache Cfg: after a restart the node has none \
                until it attaches");
            self.remove();
        }
    }

    /// The previous Cfg of a node that has an unproven change.
    pub(super) fn load_fallback(&self) -> Fallback {
        let bytes = fs::read(self.folder.join(FALLBACK)).ok();
        bytes.and_then(|it| Fallback::decode(&it)).unwrap_or_default()
    }

    /// Replaces or removes that. Waits for the disk.
    pub(super) fn keep_fallback(&self, bytes: Option<&[u8]>) {
        let path = self.folder.join(FALLBACK);
        let result = match bytes {
            Some(bytes) => private::create_folder(&self.folder)
                .and_then(|()| atomic_file::rewrite(&path, bytes).map(drop)),
            None => fs::remove_file(&path),
        };
        if let Err(error) = result
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(%error, path = %path.display(), "cannot store the previous Cfg");
        }
    }

    /// The learned parents. There are none after the configured ones have changed, because the node
    /// may have been moved behind a relay.
    pub(super) fn load_members(&self, configured: &[Parent]) -> Vec<Parent> {
        let bytes = fs::read(self.folder.join(MEMBERS)).ok();
        let stored = bytes.and_then(|it| serde_json::from_slice::<Members>(&it).ok());
        let addresses = |parents: &[Parent]| -> BTreeSet<String> {
            parents.iter().map(|it| it.address.clone()).collect()
        };
        let stored = stored.filter(|it| addresses(&it.configured) == addresses(configured));
        stored.map_or_default(|it| it.learned)
    }

    /// Replaces them. Waits for the disk.
    pub(super) fn keep_members(&self, configured: Vec<Parent>, learned: Vec<Parent>) {
        let path = self.folder.join(MEMBERS);
        let written = private::create_folder(&self.folder).and_then(|()| {
            atomic_file::rewrite(&path, &serde_json::to_vec(&Members { configured, learned })?)
        });
        if let Err(error) = written {
            tracing::warn!(%error, path = %path.display(), "cannot store the list of members");
        }
    }

    /// Keeps nothing.
    pub(super) fn remove(&self) {
        let removed = fs::remove_file(self.folder.join(NAME))
            .and_then(|()| atomic_file::sync_folder(&self.folder));
        if let Err(error) = removed
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(%error, path = %self.folder.display(), "cannot remove old Cfg");
        }
    }
}

#[cfg(test)]
mod tests {
    use kraken_engine::model::id::{ClusterId, Epoch, Revision};

    use super::*;

    fn kept(revision: u64) -> CachedCfg {
        CachedCfg {
            cluster: ClusterId::new(7),
            epoch: Epoch::FIRST,
            revision: Revision::new(revision),
            objects: Vec::new(),
            manifests: Vec::new(),
        }
    }

    #[test]
    fn the_last_is_kept_and_nothing_older_comes_back() {
        let folder = tempfile::tempdir().unwrap();
        let keep = CfgCache::new(folder.path().join("sync"));
        assert_eq!(keep.load(), None);
        for revision in [3, 4] {
            keep.keep(&kept(revision));
            assert_eq!(keep.load(), Some(kept(revision)));
        }
        // Nothing can be written: what is there would be old.
        fs::create_dir(folder.path().join("sync").join("cfg.tmp")).unwrap();
        keep.keep(&kept(5));
        assert_eq!(keep.load(), None);
    }

    #[test]
    fn learned_members_are_forgotten_when_other_parents_are_configured() {
        let folder = tempfile::tempdir().unwrap();
        let keep = CfgCache::new(folder.path());
        keep.keep_members(vec![Parent::at("m1:1")], vec![Parent::at("m2:1")]);
        assert_eq!(keep.load_members(&["m1:1 weight=2".parse().unwrap()]), [Parent::at("m2:1")]);
        assert_eq!(keep.load_members(&[Parent::at("relay:1")]), []);
    }

    #[test]
    fn what_is_damaged_is_taken_away() {
        let folder = tempfile::tempdir().unwrap();
        let keep = CfgCache::new(folder.path());
        keep.keep(&kept(3));
        let file = folder.path().join(NAME);
        let mut bytes = fs::read(&file).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(&file, bytes).unwrap();
        assert_eq!(keep.load(), None);
        assert!(!file.exists());
    }
}
