//! Notes when a rollback has restored the content of a file. An edit that began after that content
//! was saved is gone with it, and its own original would bring back a line of the later content.

use std::{
    fs,
    path::{Path, PathBuf},
};

use kraken_engine::model::{mutex::lock, resource, value::Value};
use kraken_os::atomic_file::Fresh;
use xxhash_rust::xxh3::xxh3_128;

use super::{Ledger, Revert, create_folder};

/// Beside the ledgers of the modules, which share it.
const FOLDER: &str = ".rewinds";

/// The revisions at which the content was saved, and restored.
type Rewind = (i64, i64);

impl Ledger {
    fn rewind_path(&self, file: &str) -> PathBuf {
        let file: PathBuf = Path::new(file).components().collect();
        let name = format!("{:032x}", xxh3_128(file.as_os_str().as_encoded_bytes()));
        self.folder.with_file_name(FOLDER).join(name)
    }

    /// Records that the revert of a file has restored its content, which has this key.
    pub fn note_rewind(&self, revert: &Revert, key: &str) -> Result<(), String> {
        let index = lock(&self.index);
        let entry = index.entries.get(&revert.identity);
        let saved = entry.and_then(|it| it.added_at(revert, key));
        let Some(saved) = saved else { return Ok(()) };
        let (path, rewind): (_, Rewind) =
            (self.rewind_path(&revert.identity), (saved, index.revision));
        let write = || {
            create_folder(&self.folder.with_file_name(FOLDER))?;
            Fresh::tagged(&path, "new", &serde_json::to_vec(&rewind)?)?.place(&path)
        };
        write().map_err(|why| format!("cannot write {}: {why}", path.display()))
    }

    /// Whether the rollback that has written this mark has already done the revert of an edit, by a
    /// rewind of its file. After an earlier rewind, the edit may have been made again.
    pub fn is_rewound(&self, revert: &Revert, mark: &Value) -> bool {
        let index = lock(&self.index);
        let is_within = || {
            let entry = index.entries.get(&revert.identity)?;
            let file = entry.versions.values().next()?.settings.get("path")?.as_str()?;
            let (saved, restored): Rewind =
                serde_json::from_slice(&fs::read(self.rewind_path(file)).ok()?).ok()?;
            let written = i64::try_from(resource::written_at(mark)?.get()).ok()?;
            Some(
                written <= restored && (saved + 1..restored).contains(&entry.first_undone(revert)?),
            )
        };
        is_within().unwrap_or_default()
    }
}
