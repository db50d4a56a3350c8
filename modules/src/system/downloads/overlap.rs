//! The files of an unpacked archive that other resources manage. Restoring those would undo their
//! changes again and again.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use kraken_actors::module::resource::{Instance, roster::names};
use kraken_engine::model::resource::{self, FILE_CONTENTS};

/// The paths of a node's other resources, each with whether its content is managed.
pub(super) struct Others(Vec<(PathBuf, bool)>);

/// By their paths below the archive's directory.
#[derive(Debug, Default)]
pub(super) struct Shared {
    /// Those whose mode and owner are not checked.
    pub(super) attributes: BTreeSet<PathBuf>,
    /// Those that are unpacked only if they are missing.
    pub(super) contents: BTreeSet<PathBuf>,
}

/// A path as it is written, without the links above it, and without any link.
fn spellings(path: &Path) -> impl Iterator<Item = PathBuf> {
    let entry = || Some(fs::canonicalize(path.parent()?).ok()?.join(path.file_name()?));
    [Some(path.to_owned()), entry(), fs::canonicalize(path).ok()].into_iter().flatten()
}

impl Others {
    pub(super) fn of(download: &Instance) -> Self {
        let (mut all, cfg) = (Vec::new(), &download.node.cfg);
        for top in resource::FILE_TYPES {
            for name in names(&download.node, top) {
                let prefix = format!("/{top}/{name}/");
                let get = |key: &str| cfg.get(&[&prefix, key].concat());
                let path = get("path").map(|it| it.to_string().replace("${file.name}", name));
                // Two downloads with one path are known to be equal.
                let is_own = top == "downloads" && get("path") == download.value("path");
                // A link or a directory has no content that an archive could replace.
                let is_content = |key: &&str| !["directory", "link"].contains(key);
                let has_content = top != "files" && get("unpack") != Some(&true.into())
                    || get("state") == Some(&"ABSENT".into())
                    || FILE_CONTENTS.into_iter().filter(is_content).any(|it| get(it).is_some());
                let path = path.filter(|_| !is_own && resource::is_enforced(cfg, &prefix));
                all.extend(path.map(|it| (it.into(), has_content)));
            }
        }
        Self(all)
    }

    pub(super) fn has_content_of(&self, path: &Path) -> bool {
        self.0.iter().any(|it| it.1 && it.0 == path)
    }

    /// Those below a directory, also by way of links. Blocks.
    pub(super) fn below(&self, folder: &Path) -> Shared {
        let (mut shared, folders) = (Shared::default(), spellings(folder).collect::<Vec<_>>());
        for (path, has_content) in &self.0 {
            for path in spellings(path) {
                let below = folders.iter().find_map(|it| path.strip_prefix(it).ok());
                let Some(below) = below.filter(|it| it.file_name().is_some()) else { continue };
                shared.attributes.insert(below.to_owned());
                shared.contents.extend(has_content.then(|| below.to_owned()));
            }
        }
        shared
    }
}
