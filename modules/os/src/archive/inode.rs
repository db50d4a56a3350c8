//! The metadata of one file of an archive, and its encoding as a tar entry.

use std::{
    collections::BTreeMap,
    io::{self, Read, Write},
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};

use tar::{Builder, EntryType, Header};

/// The prefix of PAX records that hold extended attributes.
pub(super) const XATTR_RECORD: &str = "SCHILY.xattr.";

/// A file without its name and content.
#[derive(Debug, Clone)]
pub struct Inode {
    /// Its type.
    pub kind: EntryType,
    /// Its permissions, with the setuid, setgid and sticky bits.
    pub mode: u32,
    /// Its owner.
    pub uid: u32,
    /// Its group.
    pub gid: u32,
    /// Seconds since the Unix epoch.
    pub mtime: i64,
    /// The length of a regular file, including its holes.
    pub size: u64,
    /// The target of a symbolic or hard link.
    pub target: PathBuf,
    /// The major and minor number of a device.
    pub device: (u32, u32),
    /// Its extended attributes, by name.
    pub xattrs: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Inode {
    /// A file of root with mode 0755, such as a directory that an archive only implies.
    pub fn new(kind: EntryType) -> Self {
        let (target, xattrs) = (PathBuf::new(), BTreeMap::new());
        Self {
            kind,
            mode: 0o755,
            uid: 0,
            gid: 0,
            mtime: 0,
            size: 0,
            target,
            device: (0, 0),
            xattrs,
        }
    }

    /// Appends the file to an archive. The header has no user and group names, because sqfstar
    /// would look them up on this host.
    pub fn append(
        &self,
        to: &mut Builder<impl Write>,
        path: &Path,
        content: impl Read,
    ) -> io::Result<()> {
        let key = |name: &[u8]| format!("{XATTR_RECORD}{}", String::from_utf8_lossy(name));
        let records: Vec<_> = self.xattrs.iter().map(|(name, value)| (key(name), value)).collect();
        to.append_pax_extensions(
            records.iter().map(|(key, value)| (key.as_str(), value.as_slice())),
        )?;
        let mut header = Header::new_gnu();
        set_name(to, &mut header.as_old_mut().name, path, EntryType::GNULongName)?;
        set_name(to, &mut header.as_old_mut().linkname, &self.target, EntryType::GNULongLink)?;
        header.set_entry_type(self.kind);
        header.set_mode(self.mode);
        header.set_uid(self.uid.into());
        header.set_gid(self.gid.into());
        header.set_mtime(self.mtime.try_into().map_err(io::Error::other)?);
        header.set_size(self.size);
        header.set_device_major(self.device.0)?;
        header.set_device_minor(self.device.1)?;
        header.set_cksum();
        to.append(&header, content)
    }
}

/// Writes a name byte for byte. The tar crate would normalise the target of a link, and sqfstar
/// 4.5 strips the leading slash from one in a PAX record.
fn set_name(
    to: &mut Builder<impl Write>,
    field: &mut [u8],
    name: &Path,
    long: EntryType,
) -> io::Result<()> {
    let name = name.as_os_str().as_bytes();
    let fitting = name.len().min(field.len());
    field[..fitting].copy_from_slice(&name[..fitting]);
    if fitting == name.len() {
        return Ok(());
    }
    let mut header = Header::new_gnu();
    header.set_entry_type(long);
    header.set_size(name.len() as u64 + 1);
    header.set_cksum();
    to.append(&header, name.chain([0].as_slice()))
}
