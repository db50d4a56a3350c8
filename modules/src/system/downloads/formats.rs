//! Converts other formats to tar, so that all archives are unpacked by the same rules.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{self, BufReader, BufWriter, Read as _, Write as _},
    os::unix::ffi::OsStrExt as _,
    path::{Component, Path, PathBuf},
    time::UNIX_EPOCH,
};

use kraken_actors::module::resource::Result;
use kraken_os::archive::Inode;
use tar::EntryType;
use zip::{ExtraField, System, ZipArchive, read::ZipFile};

use super::WORK_TIMEOUT;
use crate::{runtime::tool, system::target::aside};

/// The first bytes, the file extension and the program of each compression besides gzip.
const COMPRESSIONS: [(&[u8], &str, &str); 3] =
    [(b"\xFD7zXZ", "xz", "xz"), (b"BZh", "bz2", "bzip2"), (b"\x28\xB5\x2F\xFD", "zst", "zstd")];
/// The longest target of a link, as in the kernel.
const PATH_BYTES: u64 = 4096;

type ZipEntry<'a> = ZipFile<'a, BufReader<File>>;

/// Turns an archive into a tar or tar.gz, in the same place.
pub(super) async fn convert(file: &Path) -> Result {
    let mut start = Vec::new();
    File::open(file)?.take(8).read_to_end(&mut start)?;
    if let Some((_, extension, program)) = COMPRESSIONS.iter().find(|it| start.starts_with(it.0)) {
        let packed = file.with_extension(extension);
        fs::rename(file, &packed)?;
        tool::run_within(&[program, "-d", &*packed.to_string_lossy()], WORK_TIMEOUT).await?;
    } else if start.starts_with(b"PK\x03\x04") {
        aside(file, WORK_TIMEOUT, convert_zip).await?;
    }
    Ok(())
}

fn convert_zip(file: &Path) -> io::Result<()> {
    let mut zip = ZipArchive::new(BufReader::new(File::open(file)?))?;
    fs::remove_file(file)?;
    let mut tar = tar::Builder::new(BufWriter::new(File::create(file)?));
    for index in 0..zip.len() {
        let mut entry = zip.by_index(index)?;
        let (name, mut inode) = (zip_name(&entry)?, zip_inode(&entry));
        if inode.kind.is_symlink() {
            let mut target = Vec::new();
            entry.by_ref().take(PATH_BYTES).read_to_end(&mut target)?;
            inode.target = OsStr::from_bytes(&target).into();
        }
        let mut content = entry.by_ref().take(inode.size);
        inode.append(&mut tar, &name, &mut content)?;
        // Reading to the end also verifies the checksum.
        if content.limit() > 0 || io::copy(&mut entry, &mut io::sink())? > 0 {
            return Err(io::Error::other(format!("{} is damaged", name.display())));
        }
    }
    tar.into_inner()?.flush()
}

/// Unix tools store the bytes of a name. Others use UTF-8 or code page 437, and some backslashes.
fn zip_name(entry: &ZipEntry<'_>) -> io::Result<PathBuf> {
    let name: PathBuf = if entry.system() == System::Unix {
        OsStr::from_bytes(entry.name_raw()).into()
    } else {
        entry.name()?.replace('\\', "/").into()
    };
    Ok(name.components().filter(|it| *it != Component::CurDir).collect())
}

fn zip_inode(entry: &ZipEntry<'_>) -> Inode {
    let (kind, usual, size) = match () {
        () if entry.is_dir() => (EntryType::Directory, 0o755, 0),
        () if entry.is_symlink() => (EntryType::Symlink, 0o777, 0),
        () => (EntryType::Regular, 0o644, entry.size()),
    };
    let mode = Some(entry.external_attributes() >> 16).filter(|it| *it != 0);
    let mode = mode.map_or(usual, |it| it & 0o7777);
    Inode { mode, size, mtime: zip_time(entry).unwrap_or(0), ..Inode::new(kind) }
}

/// The time in the header has no zone, and is taken as UTC.
fn zip_time(entry: &ZipEntry<'_>) -> Option<i64> {
    let exact = entry.extra_data_fields().find_map(|field| match field {
        ExtraField::ExtendedTimestamp(it) => it.mod_time(),
        _ => None,
    });
    exact.map(i64::from).or_else(|| {
        let time = humantime::parse_rfc3339_weak(&entry.last_modified()?.to_string()).ok()?;
        time.duration_since(UNIX_EPOCH).ok()?.as_secs().try_into().ok()
    })
}
