//! The files of a program: a gzipped tar, or one executable file.

use std::{
    fs::{self, File, Permissions},
    io::{self, Read as _, Seek as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use kraken_engine::model::program::ProgramSpec;
use kraken_os::private;

pub use crate::sha256::checksum;

/// What an archive may unpack to, in bytes.
const UNPACKED_BYTES_MAX: u64 = 1 << 30;
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// Packs files of a folder. Times and owners are left out, so that the same files are the same
/// release.
pub fn pack(folder: &Path, files: &[PathBuf]) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    archive.mode(tar::HeaderMode::Deterministic);
    archive.sparse(false);
    for file in files {
        let added = archive.append_path_with_name(folder.join(file), file);
        added.map_err(|why| io::Error::other(format!("{}: {why}", file.display())))?;
    }
    archive.into_inner()?.finish()
}

/// Opens an archive that has the checksum which is declared.
pub(crate) fn verified(archive: &Path, spec: &ProgramSpec) -> io::Result<File> {
    let mut file = File::open(archive)?;
    let (found, declared) = (checksum(&file)?, spec.sha256.as_deref().unwrap_or_default());
    if found != declared {
        return Err(io::Error::other(format!("its SHA-256 is {found}, not {declared}")));
    }
    file.rewind()?;
    Ok(file)
}

/// Replaces what a folder holds by the files of a program.
pub fn unpack(archive: &Path, spec: &ProgramSpec, folder: &Path) -> io::Result<()> {
    let (mut file, mut magic) = (verified(archive, spec)?, [0; 2]);
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    private::create_folder(folder)?;
    file.read_exact(&mut magic)?;
    file.rewind()?;
    if magic == GZIP {
        return tar::Archive::new(GzDecoder::new(file).take(UNPACKED_BYTES_MAX)).unpack(folder);
    }
    let source = spec.url.as_ref().or(spec.path.as_ref()).and_then(|it| it.split('?').next());
    let name = source
        .and_then(|source| Path::new(source).file_name())
        .ok_or(io::ErrorKind::InvalidData)?;
    let mut copy = File::create(folder.join(name))?;
    io::copy(&mut file, &mut copy)?;
    copy.set_permissions(Permissions::from_mode(0o755))
}
