//! What is checked and saved before an archive replaces anything. Everything here blocks.

use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder, File, Metadata},
    io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use kraken_os::atomic_file::Fresh;
use tar::EntryType;

use super::{Item, Items, Tree, read, stripped};
use crate::{
    sha256::checksum,
    system::target::{self, copy_attributes, within},
};

/// Most entries of an archive.
pub(super) const UNPACKED_ENTRIES_MAX: usize = 100_000;
/// For how many of the latest unpackings the edited files are kept.
pub(super) const EDITS_MAX: u64 = 8;

/// The paths that an archive needs, and whether each is a directory.
type Layout = BTreeMap<PathBuf, bool>;

/// Reads a whole archive, so that a bad one is refused before anything is replaced.
pub(in crate::system::downloads) fn layout(archive: &Path, strip: usize) -> io::Result<Layout> {
    let (mut archive, mut all, mut count) = (read(archive)?, Layout::new(), 0);
    for entry in archive.entries()? {
        let entry = entry.map_err(|_| io::Error::other("it is not an archive, or is damaged"))?;
        let Some(path) = stripped(&entry.path()?, strip)? else { continue };
        count += 1;
        if count > UNPACKED_ENTRIES_MAX {
            return Err(io::Error::other(format!("it has over {UNPACKED_ENTRIES_MAX} entries")));
        }
        let kind = entry.header().entry_type();
        for it in path.ancestors().filter(|it| it.file_name().is_some()) {
            let is_folder = it != path || kind == EntryType::Directory;
            if all.insert(it.to_owned(), is_folder) == Some(!is_folder) {
                let why = format!("it has {} both as a directory and as a file", it.display());
                return Err(io::Error::other(why));
            }
        }
    }
    if count == 0 { Err(io::Error::other("it has nothing to unpack")) } else { Ok(all) }
}

impl Tree {
    /// Whether an entry, and all below it, is as Kraken has unpacked it.
    fn is_own(&self, path: &Path, items: &Items) -> io::Result<bool> {
        if items.get(path) != Some(&Item::Folder(true)) || self.enter(path, None).is_err() {
            let known = items.get(path).zip(self.metadata(path));
            return Ok(known.is_some_and(|(item, now)| !now.is_dir() && item.is_intact(&now)));
        }
        let folder = self.enter(path, None)?;
        for entry in fs::read_dir(within(&folder, ".".as_ref()))? {
            if !self.is_own(&path.join(entry?.file_name()), items)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Copies the files that an archive would change, unless they are as Kraken has unpacked them.
    /// Edited files go to a numbered folder beside `to`, so that no earlier copy is replaced.
    fn save_foreign(&self, archive: (&Path, usize), items: &Items, to: &Path) -> io::Result<()> {
        let edited = to.with_extension("edited");
        let names = fs::read_dir(&edited).into_iter().flatten().flatten().map(|it| it.file_name());
        let last = names.filter_map(|it| it.to_str()?.parse::<u64>().ok()).max().unwrap_or(0);
        let edits = edited.join((last + 1).to_string());
        for entry in read(archive.0)?.entries()? {
            let entry = entry?;
            let Some(path) = stripped(&entry.path()?, archive.1)? else { continue };
            let known = items.get(&path);
            let is_foreign =
                |now: &Metadata| now.is_file() && !known.is_some_and(|it| it.is_intact(now));
            if !self.metadata(&path).as_ref().is_some_and(is_foreign) {
                continue;
            }
            let (_folder, at) = self.locate(&path, None)?;
            let open = || -> io::Result<File> { target::open(&at, false) };
            if checksum(entry)? != checksum(open()?)? {
                let copy = if known.is_some() { edits.join(&path) } else { to.join(&path) };
                DirBuilder::new().recursive(true).mode(0o700).create(copy.with_file_name(""))?;
                let new = Fresh::tagged(&copy, "copy", b"")?;
                io::copy(&mut open()?, &mut new.file())?;
                copy_attributes(&open()?, new.file())?;
                new.place(&copy)?;
            }
        }
        if let Some(oldest) = (last + 1).checked_sub(EDITS_MAX).filter(|_| edits.exists()) {
            target::found(fs::remove_dir_all(edited.join(oldest.to_string())))?;
        }
        Ok(())
    }

    /// Saves foreign files in `copies`, and removes its own entries that are of the wrong kind.
    /// Nothing is changed if a foreign one is in the way. `archive` comes with what is stripped.
    pub(in crate::system::downloads) fn prepare(
        &self,
        archive: (&Path, usize),
        layout: &Layout,
        items: &mut Items,
        copies: &Path,
    ) -> io::Result<()> {
        let mut obstacles = Items::new();
        for (path, is_folder) in layout {
            if self.metadata(path).is_none_or(|it| it.is_dir() == *is_folder) {
                continue;
            }
            if !self.is_own(path, items)? {
                let kind = if *is_folder { "a directory" } else { "a file" };
                let path = path.display();
                let why = format!("{path} is in the way of {kind} of the archive; move it away");
                return Err(io::Error::other(why));
            }
            let below = items.range(path.clone()..).take_while(|it| it.0.starts_with(path));
            obstacles.extend(below.map(|(path, item)| (path.clone(), *item)));
        }
        self.save_foreign(archive, items, copies)?;
        self.remove(&obstacles)?;
        items.retain(|path, _| !obstacles.contains_key(path));
        Ok(())
    }
}
