//! Keeps a small map across restarts even on a full disk, in space that is allocated beforehand.

use std::{
    cell::{Ref, RefCell},
    collections::BTreeMap,
    fs::File,
    io::{self, BufReader},
    os::unix::fs::{FileExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use rustix::fs::{FallocateFlags, fallocate};
use serde::{Serialize, de::DeserializeOwned};

/// The space that is allocated for one map, in bytes. A larger one needs free space.
pub const RESERVE_BYTES: u64 = 256 << 10;

/// A map in memory, with a copy in a file that is overwritten in place. Everything here blocks.
pub struct Reserve<V> {
    path: PathBuf,
    map: RefCell<BTreeMap<String, V>>,
}

fn allocated(path: &Path) -> io::Result<File> {
    let file = File::options().write(true).create(true).truncate(false).mode(0o600).open(path)?;
    // If this fails, a write may still find space.
    fallocate(&file, FallocateFlags::empty(), 0, RESERVE_BYTES).ok();
    Ok(file)
}

impl<V: Serialize + DeserializeOwned> Reserve<V> {
    /// Reads the file, or allocates it.
    pub fn open(path: PathBuf) -> Self {
        let read = |file| {
            // What follows the first value is left from earlier ones.
            serde_json::Deserializer::from_reader(BufReader::new(file)).into_iter().next()?.ok()
        };
        let map = File::open(&path).ok().and_then(read).unwrap_or_default();
        drop(allocated(&path));
        Self { path, map: RefCell::new(map) }
    }

    /// All entries.
    pub fn entries(&self) -> Ref<'_, BTreeMap<String, V>> {
        self.map.borrow()
    }

    /// Sets or removes an entry. If the file cannot be written, the change is kept in memory.
    pub fn put(&self, key: &str, value: Option<V>) {
        let mut map = self.map.borrow_mut();
        match value {
            Some(value) => drop(map.insert(key.to_owned(), value)),
            None if map.remove(key).is_none() => return,
            None => {}
        }
        let write = || {
            let file = allocated(&self.path)?;
            file.write_all_at(&serde_json::to_vec(&*map)?, 0)?;
            file.sync_data()
        };
        if let Err(error) = write() {
            tracing::warn!(path = ?self.path, %error, "cannot write to the reserved space");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_read_again_whatever_their_size() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Reserve::<String>::open(folder.path().join("reserve"));
        for size in [RESERVE_BYTES + 1, 3] {
            let value = "x".repeat(size.try_into().unwrap());
            open().put("a", Some(value.clone()));
            assert_eq!(open().entries()["a"], value);
        }
        open().put("a", None);
        assert!(open().entries().is_empty());
    }
}
