//! The mounts that the kernel tells of; see proc_pid_mountinfo(5). Paths are bytes there, as
//! everywhere.

use std::{
    ffi::OsString,
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
};

/// One line of a `mountinfo`, as far as it matters here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Mount {
    /// Tells it from others while it is there.
    pub(crate) id: String,
    /// The id of the mount on which it lies.
    pub(crate) parent: String,
    /// The directory of the file system that is mounted; `/` except for binds and subvolumes.
    pub(crate) root: String,
    /// The options of the file system, such as `rw,size=1024k`.
    pub(crate) fs_options: String,
    /// `major:minor` of the file system.
    pub(crate) device: String,
    /// Where it is mounted.
    pub(crate) point: PathBuf,
    /// What kind of file system it is.
    pub(crate) fs_type: String,
    /// The options of the mount point, such as `ro,nosuid`.
    pub(crate) options: String,
    /// What is mounted, such as `server:/export`.
    pub(crate) source: String,
}

impl Mount {
    /// Whether other machines or containers may have the same files: it is of a type that is not
    /// known to be local, or a bind mount.
    pub(crate) fn may_be_shared(&self) -> bool {
        match self.fs_type.as_str() {
            "btrfs" | "bcachefs" => false,
            "ext2" | "ext3" | "ext4" | "xfs" | "zfs" | "f2fs" | "tmpfs" | "overlay" | "rootfs" => {
                self.root != "/" && self.point.parent().is_some()
            }
            _ => true,
        }
    }

    /// Whether both are the same, and none was made in the place of the other.
    pub(crate) fn is(&self, other: &Self) -> bool {
        self.id == other.id && self.point == other.point
    }
}

/// The mounts of a `mountinfo`; a line that is none is left out.
pub(crate) fn mounts(mountinfo: &[u8]) -> Vec<Mount> {
    let lines = mountinfo.split(|byte| *byte == b'\n');
    lines.filter_map(mount).collect()
}

/// The mount on which a path lies, links apart.
pub(crate) fn mount_of<'a>(mounts: &'a [Mount], path: &Path) -> Option<&'a Mount> {
    let above = mounts.iter().filter(|mount| path.starts_with(&mount.point));
    // Of equal ones the last, which lies over the others.
    above.max_by_key(|mount| mount.point.components().count())
}

fn mount(line: &[u8]) -> Option<Mount> {
    let fields: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    // Past the options of the mount come fields that may be missing, up to a dash.
    let dash = fields.iter().skip(6).position(|field| *field == b"-")?;
    let text = |place: usize| Some(String::from_utf8_lossy(fields.get(place)?).into_owned());
    let point = OsString::from_vec(unescaped(fields.get(4)?));
    Some(Mount {
        id: text(0)?,
        parent: text(1)?,
        root: text(3)?,
        fs_options: text(dash + 9).unwrap_or_default(),
        device: text(2)?,
        point: point.into(),
        fs_type: text(dash + 7)?,
        options: text(5)?,
        source: text(dash + 8).unwrap_or_default(),
    })
}

/// A path in which space, tab, newline and backslash are written as `\040`.
pub(crate) fn unescaped(text: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((first, tail)) = rest.split_first() {
        let (byte, after) = match (*first, tail) {
            (b'\\', [a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', after @ ..]) => {
                ((a - b'0') << 6 | (b - b'0') << 3 | (c - b'0'), after)
            }
            (byte, after) => (byte, after),
        };
        out.push(byte);
        rest = after;
    }
    out
}

#[cfg(test)]
mod tests {
    use std::{ffi::OsStr, os::unix::ffi::OsStrExt};

    use proptest::prelude::*;

    use super::*;

    const TEXT: &[u8] = b"27 1 254:0 / / rw,relatime - ext4 /dev/vda rw\n\
        22 27 0:21 / /proc rw shared:5 master:1 - proc proc rw\n\
        30 27 8:1 /x /mnt/a\\040b\\134\\999 rw - xfs /dev/sda1 rw\nbroken\n1 2 3:4 / - x\n\
        31 27 8:2 / /mnt/\xfc rw - ext4 /dev/sdb rw\n32 31 0:9 / /mnt/\xfc rw - nfs4 a:/b rw\n";

    #[test]
    fn mounts_are_read_with_what_their_names_hide() {
        let mounts = mounts(TEXT);
        let found: Vec<_> = mounts
            .iter()
            .map(|m| (m.id.as_str(), m.device.as_str(), m.point.as_os_str(), m.fs_type.as_str()))
            .collect();
        let odd = OsStr::from_bytes(b"/mnt/\xfc");
        let expected = [
            ("27", "254:0", OsStr::new("/"), "ext4"),
            ("22", "0:21", OsStr::new("/proc"), "proc"),
            ("30", "8:1", OsStr::new("/mnt/a b\\\\999"), "xfs"),
            ("31", "8:2", odd, "ext4"),
            ("32", "0:9", odd, "nfs4"),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn a_path_lies_on_the_nearest_mount_above_it() {
        let mounts = mounts(TEXT);
        let odd = Path::new(OsStr::from_bytes(b"/mnt/\xfc/x"));
        for (path, id) in [
            (Path::new("/"), "27"),
            (Path::new("/procs/1"), "27"),
            (Path::new("/proc/1"), "22"),
            (odd, "32"),
        ] {
            assert_eq!(
                mount_of(&mounts, path).map(|mount| mount.id.as_str()),
                Some(id),
                "{path:?}"
            );
        }
        assert_eq!(mount_of(&[], Path::new("/")), None);
    }

    proptest! {
        #[test]
        fn no_bytes_make_it_panic(text in proptest::collection::vec(any::<u8>(), 0..200)) {
            drop(mounts(&text));
        }
    }
}
