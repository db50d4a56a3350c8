//! Where this node is installed: what its parents are told, so that two machines that were given
//! one name are not taken for each other.

use std::{
    collections::hash_map::RandomState,
    fs,
    hash::{BuildHasher, Hasher},
    os::unix::fs::MetadataExt,
    path::Path,
};

use kraken_engine::model::installation::Installation;
use kraken_os::{atomic_file, private};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

/// The file in the data folder that tells it from others: a number, made at the first start.
const FILE: &str = "installation";
/// What names a machine: its image's, and that of its board, which a copied image does not bring
/// along and which only root may read.
const MACHINE: [&str; 2] = ["/etc/machine-id", "/sys/class/dmi/id/product_uuid"];
/// What names its present start.
const START: &str = "/proc/sys/kernel/random/boot_id";

/// Where the node with this data folder is installed.
pub(crate) fn installation_of(data: &Path) -> Installation {
    let start = fs::read(START).unwrap_or_default();
    let names: Vec<Vec<u8>> = MACHINE.iter().filter_map(|file| fs::read(file).ok()).collect();
    // Machine ids are nobody else's business: what leaves the machine is a digest of its own.
    let named = names.iter().any(|name| !name.trim_ascii().is_empty());
    let machine = if named { names.concat() } else { start.clone() };
    Installation {
        machine: xxh3_64(&[b"kraken", machine.as_slice()].concat()),
        start: xxh3_64(&start),
        folder: folder(data),
    }
}

/// A number for a data folder: that in its file, with the place of that. A copy has another place.
fn folder(data: &Path) -> u64 {
    let path = data.join(FILE);
    if !path.exists() {
        let number = format!("{:016x}\n", RandomState::new().build_hasher().finish());
        let written = private::create_folder_with(data, private::TRAVERSABLE)
            .and_then(|()| atomic_file::rewrite(&path, number.as_bytes()));
        if let Err(error) = written {
            let path = path.display();
            tracing::warn!(%error, %path, "a copy of this node cannot be distinguished from it");
        }
    }
    let mut digest = Xxh3::new();
    digest.update(&fs::read(&path).unwrap_or_default());
    if let Ok(place) = fs::metadata(&path).or_else(|_| fs::metadata(data)) {
        digest.update(&place.dev().to_le_bytes());
        digest.update(&place.ino().to_le_bytes());
    }
    digest.digest()
}

#[cfg(test)]
mod tests {
    use kraken_engine::model::installation::Kin;
    use tempfile::TempDir;

    use super::*;

    #[test]
    fn a_copied_folder_is_another_installation_and_the_same_one_stays() {
        let (folder, other) = (TempDir::new().unwrap(), TempDir::new().unwrap());
        let first = installation_of(folder.path());
        assert_eq!(installation_of(folder.path()), first, "after a restart");
        fs::copy(folder.path().join(FILE), other.path().join(FILE)).unwrap();
        assert_eq!(first.kin(&installation_of(other.path())), Kin::Beside);
        let missing = installation_of(&folder.path().join("missing"));
        assert_eq!(first.kin(&missing), Kin::Beside);
    }
}
