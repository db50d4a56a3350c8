//! Metadata that squashfs cannot store. A source that has any is refused unless the user names it
//! with `--discard`.

use std::{collections::BTreeMap, path::Path};

use anyhow::{Error, Result};
use kraken_os::archive::{ACCESS_ACL, DEFAULT_ACL, Inode};

use crate::hint::Hint as _;

/// The namespaces of extended attributes that squashfs stores.
const NAMESPACES: [&str; 3] = ["user.", "trusted.", "security."];
/// How many files a message names; the rest are counted.
const NAMED_MAX: usize = 10;

/// A kind of metadata that an image cannot store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Loss {
    /// Access control lists
    Acls,
    /// Extended attributes that squashfs does not support
    Xattrs,
    /// Modification times outside the range of squashfs
    Times,
}

/// The files that lose metadata.
#[derive(Default)]
pub(super) struct Losses(BTreeMap<Loss, Vec<String>>);

impl Loss {
    /// The value of `--discard`, and a description.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Acls => ("acls", "ACLs"),
            Self::Xattrs => ("xattrs", "unsupported extended attributes"),
            Self::Times => ("times", "modification times outside 1970 to 2106"),
        }
    }
}

impl Losses {
    /// Removes what cannot be stored from a file, and records it.
    pub(super) fn strip(&mut self, path: &Path, inode: &mut Inode) {
        let mut note = |loss, detail: &str| {
            self.0.entry(loss).or_default().push(format!("/{}{detail}", path.display()));
        };
        let group = inode.xattrs.remove(ACCESS_ACL).and_then(|acl| group_permissions(&acl));
        if let Some(group) = group {
            // The group bits are the ACL's mask, which may allow more than the group had.
            inode.mode &= !0o070 | group << 3;
        }
        if inode.xattrs.remove(DEFAULT_ACL).is_some() || group.is_some() {
            note(Loss::Acls, "");
        }
        inode.xattrs.retain(|name, _| {
            let is_kept = str::from_utf8(name).is_ok_and(|name| {
                NAMESPACES.iter().any(|prefix| name.starts_with(prefix)) && !name.contains('=')
            });
            if !is_kept {
                note(Loss::Xattrs, &format!(" ({})", name.escape_ascii()));
            }
            is_kept
        });
        if u32::try_from(inode.mtime).is_err() {
            inode.mtime = inode.mtime.clamp(0, u32::MAX.into());
            note(Loss::Times, "");
        }
    }

    /// Fails unless all losses are allowed. Returns a description of each.
    pub(super) fn accept(self, allowed: &[Loss]) -> Result<Vec<String>> {
        let describe = |(loss, paths): (&Loss, &Vec<String>)| {
            let (named, rest) = paths.split_at(paths.len().min(NAMED_MAX));
            let more =
                if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
            format!("the {} of {}{more}", loss.names().1, named.join(", "))
        };
        let refused = self.0.iter().filter(|(loss, _)| !allowed.contains(loss));
        let refused: Vec<String> = refused.map(describe).collect();
        if refused.is_empty() {
            return Ok(self.0.iter().map(describe).collect());
        }
        let values = self.0.keys().map(|loss| loss.names().0).collect::<Vec<_>>().join(",");
        Err(Error::msg(format!("an image cannot store {}", refused.join("; ")))
            .hint(format!("change the source, or add the image without them: --discard {values}")))
    }
}

/// The permissions of the owning group in an ACL, which is in the kernel's binary form or in that
/// of getfacl(1). `None` if it only has the three entries that repeat the mode.
fn group_permissions(acl: &[u8]) -> Option<u32> {
    const GROUP_TAG: u8 = 4;
    let entries: Vec<Option<u32>> = if let Some(entries) = acl.strip_prefix(&[2, 0, 0, 0]) {
        entries
            .as_chunks::<8>()
            .0
            .iter()
            .map(|it| (it[0] == GROUP_TAG).then_some(it[2].into()))
            .collect()
    } else {
        let group = |entry: &str| {
            let letters = entry.strip_prefix("group::")?.chars().take(3);
            Some(letters.fold(0, |bits, letter| bits << 1 | u32::from(letter != '-')))
        };
        String::from_utf8_lossy(acl).trim().split([',', '\n']).map(group).collect()
    };
    (entries.len() > 3).then(|| entries.into_iter().flatten().next().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_group_gains_nothing_when_an_acl_is_discarded() {
        for (name, value, mode, loss) in [
            (ACCESS_ACL, "user::rw-\ngroup::rw-\nother::---\n", 0o660, None),
            (ACCESS_ACL, "user::rw-,group::r-x,mask::rw-,other::---", 0o640, Some(Loss::Acls)),
            (DEFAULT_ACL, "user::rw-\ngroup::---\nother::---\n", 0o660, Some(Loss::Acls)),
            (b"lustre.lov", "", 0o660, Some(Loss::Xattrs)),
            (b"security.ima", "", 0o660, None),
        ] {
            let (mut losses, xattrs) = (Losses::default(), [(name.into(), value.into())].into());
            let mut inode = Inode { mode: 0o660, xattrs, ..Inode::new(tar::EntryType::Regular) };
            losses.strip(Path::new("f"), &mut inode);
            assert_eq!((inode.mode, losses.0.into_keys().next()), (mode, loss), "{value}");
        }
    }
}
