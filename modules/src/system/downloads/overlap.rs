//! The files of an unpacked archive that other resources manage. Restoring those would undo their
//! changes again and again.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use kraken_actors::module::resource::{Instance, roster::names};
use kraken_engine::model::resource::{self, FILE_CONTENTS};

/// By their paths below the archive's directory.
#[derive(Debug, Default)]
pub(super) struct Shared {
    /// Those whose mode and owner are not checked.
    pub(super) attributes: BTreeSet<PathBuf>,
    /// Those that are unpacked only if they are missing.
    pub(super) contents: BTreeSet<PathBuf>,
}

impl Shared {
    pub(super) fn of(download: &Instance, folder: &Path) -> Self {
        let (mut this, cfg) = (Self::default(), &download.node.cfg);
        for top in ["files", "lines", "blocks", "iniKeys", "downloads"] {
            for name in names(&download.node, top) {
                let prefix = format!("/{top}/{name}/");
                let get = |key: &str| cfg.get(&[&prefix, key].concat());
                let path = get("path").map(|it| it.to_string().replace("${file.name}", name));
                let below = path.as_ref().and_then(|it| Path::new(it).strip_prefix(folder).ok());
                let Some(below) = below
                    .filter(|_| prefix != download.prefix() && resource::is_enforced(cfg, &prefix))
                else {
                    continue;
                };
                this.attributes.insert(below.to_owned());
                // Two downloads with one path are known to be equal.
                let is_twin = top == "downloads" && below.file_name().is_none();
                let has_content = top != "files" && !is_twin
                    || get("state") == Some(&"ABSENT".into())
                    || FILE_CONTENTS.iter().any(|it| *it != "directory" && get(it).is_some());
                this.contents.extend(has_content.then(|| below.to_owned()));
            }
        }
        this
    }
}
