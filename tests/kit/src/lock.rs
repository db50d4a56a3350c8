//! Who has the machine. Clusters share it, unless they are timed or need fixed addresses.

use std::{env, fs::File, path::PathBuf};

use anyhow::{Context as _, Result};

/// The right to run a cluster, until dropped. Held against all threads and processes of this user.
#[derive(Debug)]
pub struct Lock {
    _file: File,
}

impl Lock {
    /// Waits until it is alone, however long the others take.
    pub fn take() -> Result<Self> {
        Self::by(File::lock)
    }

    /// Waits only for those that must be alone.
    pub fn share() -> Result<Self> {
        Self::by(File::lock_shared)
    }

    fn by(lock: fn(&File) -> std::io::Result<()>) -> Result<Self> {
        let path = file();
        let named = || format!("cannot lock {}", path.display());
        let file = File::options().create(true).append(true).open(&path).with_context(named)?;
        lock(&file).with_context(named)?;
        Ok(Self { _file: file })
    }
}

fn file() -> PathBuf {
    env::temp_dir().join(format!("kraken-cluster-{}.lock", nix::unistd::Uid::effective()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_cluster_waits_for_the_first() {
        let lock = Lock::take().unwrap();
        let second = File::options().append(true).open(file()).unwrap();
        assert!(second.try_lock_shared().is_err());
        drop(lock);
    }
}
