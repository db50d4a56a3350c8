//! What is checked before an archive replaces anything. Everything here blocks.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use super::{Item, Items, Tree, each_entry, stripped};
use crate::system::target::within;

/// Most entries of an archive.
pub(super) const UNPACKED_ENTRIES_MAX: usize = 100_000;

/// Reads a whole archive, so that a bad one is refused before anything is replaced. Returns what
/// unpacking it leads to.
pub(in crate::system::downloads) fn layout(archive: &Path, strip: usize) -> io::Result<Items> {
    let (mut all, mut count) = (Items::new(), 0);
    each_entry(archive, strip, |path, inode, _| {
        count += 1;
        if count > UNPACKED_ENTRIES_MAX {
            return Err(io::Error::other(format!("it has over {UNPACKED_ENTRIES_MAX} entries")));
        }
        let own = if inode.kind.is_dir() {
            Item::Folder(false)
        } else if inode.kind.is_hard_link() {
            let source = stripped(&inode.target, strip)?.and_then(|it| all.get(&it).copied());
            let missing = || io::Error::other(format!("{} links to no file", path.display()));
            source.filter(|it| !it.is_folder()).ok_or_else(missing)?
        } else {
            Item::File(inode.size + inode.target.as_os_str().len() as u64, inode.mtime, 0)
        };
        for it in path.ancestors().filter(|it| it.file_name().is_some()) {
            let item = if it == path { own } else { Item::Folder(false) };
            if all.insert(it.to_owned(), item).is_some_and(|it| it.is_folder() != item.is_folder())
            {
                let why = format!("it has {} both as a directory and as a file", it.display());
                return Err(io::Error::other(why));
            }
        }
        Ok(())
    })?;
    if count == 0 { Err(io::Error::other("it has nothing to unpack")) } else { Ok(all) }
}

impl Tree {
    /// Whether an entry, and all below it, is as Kraken has unpacked it.
    fn is_own(&self, path: &Path, items: &Items) -> io::Result<bool> {
        let Some((item, now)) = items.get(path).zip(self.metadata(path)?) else { return Ok(false) };
        if *item != Item::Folder(true) || !now.is_dir() {
            return Ok(!now.is_dir() && item.is_intact(&now));
        }
        let folder = self.enter(path, None)?;
        for entry in fs::read_dir(within(&folder, ".".as_ref()))? {
            if !self.is_own(&path.join(entry?.file_name()), items)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Its own entries that are of the wrong kind for a layout. Fails if a foreign one is.
    pub(in crate::system::downloads) fn obstacles(
        &self,
        layout: &Items,
        items: &Items,
    ) -> io::Result<Items> {
        let mut obstacles = Items::new();
        for (path, item) in layout {
            if self.metadata(path)?.is_none_or(|it| it.is_dir() == item.is_folder()) {
                continue;
            }
            if !self.is_own(path, items)? {
                let kind = if item.is_folder() { "a directory" } else { "a file" };
                let path = path.display();
                let why = format!("{path} is in the way of {kind} of the archive; move it away");
                return Err(io::Error::other(why));
            }
            let below = items.range(path.clone()..).take_while(|it| it.0.starts_with(path));
            obstacles.extend(below.map(|(path, item)| (path.clone(), *item)));
        }
        Ok(obstacles)
    }

    /// Takes those of the `kept` files that exist from a layout.
    pub(in crate::system::downloads) fn omit_existing(
        &self,
        kept: &BTreeSet<PathBuf>,
        layout: &mut Items,
    ) -> io::Result<()> {
        for path in kept {
            let is_folder = layout.get(path).map(|it| it.is_folder());
            if is_folder.is_some() && self.metadata(path)?.map(|it| it.is_dir()) == is_folder {
                layout.remove(path);
            }
        }
        Ok(())
    }

    /// The files that a layout replaces, and that are not as Kraken has unpacked them.
    pub(in crate::system::downloads) fn foreign(
        &self,
        layout: &Items,
        items: &Items,
    ) -> io::Result<Items> {
        let mut foreign = Items::new();
        for path in layout.iter().filter(|it| !it.1.is_folder()).map(|it| it.0) {
            let now = self.metadata(path)?.filter(|it| !it.is_dir());
            let now = now.filter(|now| !items.get(path).is_some_and(|it| it.is_intact(now)));
            foreign.extend(now.map(|it| (path.clone(), Item::of(&it))));
        }
        Ok(foreign)
    }

    /// A layout that says which of its directories are yet to be created.
    pub(in crate::system::downloads) fn intent(&self, mut layout: Items) -> io::Result<Items> {
        for (path, item) in layout.iter_mut().filter(|it| it.1.is_folder()) {
            *item = Item::Folder(self.metadata(path)?.is_none_or(|it| !it.is_dir()));
        }
        Ok(layout)
    }
}
