//! What the kernel's table says of a mount: whether it can be reached, and how it was made.

use std::path::Path;

use super::{fstab::Entry, options};
use crate::runtime::mounts::table::{Mount, mount_of, unescaped};

/// Whether a later mount lies over a directory above this one.
pub(super) fn is_hidden(mount: &Mount, all: &[Mount]) -> bool {
    let parent = |it: &&Mount| all.iter().find(|other| other.id == it.parent && other.id != it.id);
    std::iter::successors(Some(mount), parent).take(all.len()).any(|it| {
        let is_over = |other: &Mount| other.point != it.point && it.point.starts_with(&other.point);
        all.iter().any(|other| {
            other.parent == it.parent
                && other.id != it.parent
                && other.point.parent().is_some()
                && is_over(other)
        })
    })
}

/// The line that would make a mount again; `None` for a bind mount whose source cannot be reached.
pub(super) fn entry(mount: &Mount, all: &[Mount]) -> Option<Entry> {
    let text = |it: &str| String::from_utf8_lossy(&unescaped(it.as_bytes())).into_owned();
    let root = text(&mount.root);
    if root == "/" || mount.fs_options.split(',').any(|it| it == format!("subvol={}", mount.root)) {
        let (device, fs_type) = (mount.source.clone(), mount.fs_type.clone());
        return Some(Entry { device, fs_type, options: options::reported(mount) });
    }
    let source = |other: &Mount| {
        let rest = Path::new(&root).strip_prefix(text(&other.root)).ok()?;
        let path = other.point.join(rest);
        let is_reached = mount_of(all, &path).is_some_and(|it| it.is(other));
        (is_reached && !is_hidden(other, all)).then_some((other.root.len(), path))
    };
    let others = all.iter().filter(|it| it.device == mount.device && !it.is(mount));
    let device = others.filter_map(source).min()?.1.display().to_string();
    Some(Entry { device, fs_type: "none".to_owned(), options: format!("bind,{}", mount.options) })
}
