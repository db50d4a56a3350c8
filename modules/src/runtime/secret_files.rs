//! The files into which any module has put a secret, so that no other shows their content. A secret
//! may be there in an encoding that no mask knows. Everything here blocks.

use std::{
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use kraken_actors::module::resource::ledger;
use kraken_os::atomic_file::sync_folder;
use xxhash_rust::xxh3::xxh3_128;

/// A folder with an empty marker for each such file.
#[derive(Debug, Clone)]
pub(crate) struct SecretFiles(PathBuf);

impl SecretFiles {
    /// `data` is the folder of any module.
    pub(crate) fn beside(data: &Path) -> Self {
        Self(data.with_file_name(ledger::FOLDER).join(".secrets"))
    }

    /// `resolved` has no symbolic links.
    fn marker(&self, resolved: &Path) -> PathBuf {
        self.0.join(format!("{:032x}", xxh3_128(resolved.as_os_str().as_encoded_bytes())))
    }

    /// The marker of a path that may have links, unless no file has a secret.
    fn find(&self, path: &Path) -> Option<PathBuf> {
        self.0.exists().then(|| Some(self.marker(&path.canonicalize().ok()?)))?
    }

    pub(crate) fn add(&self, resolved: &Path) -> io::Result<()> {
        if self.contains(resolved) {
            return Ok(());
        }
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
        File::create(self.marker(resolved))?;
        sync_folder(&self.0)
    }

    pub(crate) fn contains(&self, resolved: &Path) -> bool {
        self.marker(resolved).exists()
    }

    /// The same for a path that may have links.
    pub(crate) fn contains_path(&self, path: &Path) -> bool {
        self.find(path).is_some_and(|it| it.exists())
    }

    /// Whether a file has a secret, or one directly in a directory.
    pub(crate) fn contains_at_or_in(&self, path: &Path) -> bool {
        let entries = || fs::read_dir(path).into_iter().flatten().flatten();
        self.contains_path(path)
            || self.0.exists() && entries().any(|it| self.contains_path(&it.path()))
    }

    /// Notes that all of a file's content has been replaced with some that has no secret.
    pub(crate) fn remove_path(&self, path: &Path) {
        drop(self.find(path).map(fs::remove_file));
    }
}
