//! The loaders that machines fetch before their script: iPXE, from the distribution's package. Read
//! once, as a thousand machines may ask at a time, and known by name alone.

use std::{collections::BTreeMap, fs, io, path::Path};

use bytes::Bytes;

/// For a BIOS; for UEFI on x86-64 and on arm64. Names below the folder of the package.
pub const BIOS: &str = "undionly.kpxe";
pub(super) const UEFI_X64: &str = "snponly.efi";
/// The loader for UEFI on arm64.
pub const UEFI_ARM64: &str = "arm64-efi/snponly.efi";
/// Largest file that is taken for a loader, in bytes.
const LOADER_BYTES_MAX: u64 = 16 << 20;

/// The loaders that are there.
#[derive(Debug, Default)]
pub struct Loaders(BTreeMap<&'static str, Bytes>);

impl Loaders {
    /// Reads them. One that is missing is missed only by machines that need it.
    pub fn read(folder: &Path) -> Self {
        let read = |name: &'static str| {
            let path = folder.join(name);
            let large = || io::Error::other("it is too large for a loader");
            let content = fs::metadata(&path).and_then(|file| {
                if file.len() > LOADER_BYTES_MAX { Err(large()) } else { fs::read(&path) }
            });
            match content {
                Ok(content) => Some((name, Bytes::from(content))),
                Err(error) if name == UEFI_ARM64 => {
                    tracing::debug!(file = %path.display(), %error, "there is no loader for arm64");
                    None
                }
                Err(error) => {
                    let file = path.display();
                    tracing::warn!(%file, %error, "a loader is missing; apt-get install ipxe");
                    None
                }
            }
        };
        Self([BIOS, UEFI_X64, UEFI_ARM64].into_iter().filter_map(read).collect())
    }

    /// A loader by its name, which some cards begin with a slash.
    pub fn get(&self, name: &str) -> Option<Bytes> {
        self.0.get(name.strip_prefix('/').unwrap_or(name)).cloned()
    }
}
