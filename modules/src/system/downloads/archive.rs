//! Unpacks a tar archive into a directory, below which it follows no link. Everything here blocks.

mod preparation;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File, Metadata},
    io::{self, BufRead as _, BufReader, Read},
    os::unix::fs::{MetadataExt as _, lchown},
    path::{Component, Path, PathBuf},
};

use flate2::bufread::MultiGzDecoder;
use kraken_os::atomic_file::{Fresh, Temporary};
use serde::{Deserialize, Serialize};
use tar::{Archive, Entry, EntryType};

pub(super) use self::preparation::layout;
use super::Access;
use crate::system::target::{self, create_folder, found, pin, within};

/// What was unpacked at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Item {
    /// A directory, and whether Kraken has created it.
    Folder(bool),
    /// The length and the modification time of a file or a link.
    File(u64, i64, i64),
}

/// By their paths below the directory.
pub(super) type Items = BTreeMap<PathBuf, Item>;

impl Item {
    fn of(file: &Metadata) -> Self {
        Self::File(file.len(), file.mtime(), file.mtime_nsec())
    }

    pub(super) fn is_intact(self, now: &Metadata) -> bool {
        if let Self::Folder(_) = self { now.is_dir() } else { self == Self::of(now) }
    }
}

/// An open directory.
pub(super) struct Tree(pub(super) File);

fn read(path: &Path) -> io::Result<Archive<Box<dyn Read>>> {
    let mut file = BufReader::new(File::open(path)?);
    let is_packed = file.fill_buf()?.starts_with(b"\x1F\x8B");
    Ok(Archive::new(if is_packed { Box::new(MultiGzDecoder::new(file)) } else { Box::new(file) }))
}

/// A name in an archive without its first components; `None` if nothing is left.
fn stripped(name: &Path, strip: usize) -> io::Result<Option<PathBuf>> {
    if name.components().any(|it| it == Component::ParentDir) {
        return Err(io::Error::other(format!("{} leaves the directory", name.display())));
    }
    // As for tar, a leading `.` counts.
    let parts = name.components().filter(|it| *it != Component::RootDir).skip(strip);
    let path: PathBuf = parts.filter(|it| *it != Component::CurDir).collect();
    Ok(path.file_name().is_some().then_some(path))
}

impl Tree {
    /// Opens a directory below this one. With `items`, it is created if necessary.
    fn enter(&self, path: &Path, mut items: Option<&mut Items>) -> io::Result<File> {
        let (mut folder, mut walked) = (self.0.try_clone()?, PathBuf::new());
        for name in path {
            walked.push(name);
            let at = within(&folder, name);
            if let Some(items) = &mut items {
                if found(fs::symlink_metadata(&at))?.is_none() {
                    create_folder(&at)?;
                    items.insert(walked.clone(), Item::Folder(true));
                }
                items.entry(walked.clone()).or_insert(Item::Folder(false));
            }
            folder = pin(&at)?;
            if !folder.metadata()?.is_dir() {
                let why = format!("{} is a link or a file, not a directory", walked.display());
                return Err(io::Error::other(why));
            }
        }
        Ok(folder)
    }

    /// A path to an entry, which is valid as long as the directory that comes with it.
    fn locate(&self, path: &Path, items: Option<&mut Items>) -> io::Result<(File, PathBuf)> {
        let folder = self.enter(path.parent().unwrap_or(Path::new("")), items)?;
        let at = within(&folder, path.file_name().unwrap_or_default());
        Ok((folder, at))
    }

    pub(super) fn metadata(&self, path: &Path) -> Option<Metadata> {
        let (_folder, at) = self.locate(path, None).ok()?;
        fs::symlink_metadata(at).ok()
    }

    fn unpack_entry(
        &self,
        entry: &mut Entry<'_, Box<dyn Read>>,
        path: &Path,
        (strip, access): (usize, Access),
        items: &mut Items,
    ) -> io::Result<()> {
        let (kind, (_folder, at)) = (entry.header().entry_type(), self.locate(path, Some(items))?);
        let mode = access.mode.or(entry.header().mode().ok().map(|it| it & 0o777));
        let (access, link) = (Access { mode, ..access }, entry.link_name()?.unwrap_or_default());
        match kind {
            EntryType::Directory => {
                self.enter(path, Some(items))?;
                let is_own = items.get(path) == Some(&Item::Folder(true));
                // It has yet to be filled, and whoever may read it may enter it.
                let mode = mode.map(|it| it | 0o700 | (it & 0o044) >> 2);
                let access = Access { mode, ..access };
                return if is_own { access.give(&target::open(&at, false)?) } else { Ok(()) };
            }
            EntryType::Symlink => {
                let new = Temporary::link(&at, "unpack", &link.to_string_lossy())?;
                lchown(new.path(), access.uid, access.gid)?;
                new.rename(&at, false)?;
            }
            EntryType::Link => {
                let source = stripped(&link, strip)?.filter(|it| items.contains_key(it));
                let source = source.ok_or_else(|| io::Error::other("it links to no entry"))?;
                if source != path {
                    let (_folder, source) = self.locate(&source, None)?;
                    found(fs::remove_file(&at))?;
                    fs::hard_link(source, &at)?;
                }
            }
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                let new = Fresh::tagged(&at, "unpack", b"")?;
                io::copy(entry, &mut new.file())?;
                let since = std::time::Duration::from_secs(entry.header().mtime().unwrap_or(0));
                let time = std::time::UNIX_EPOCH.checked_add(since);
                time.map_or(Ok(()), |it| new.file().set_modified(it))?;
                access.give(new.file())?;
                new.close(false)?.rename(&at, false)?;
            }
            // Devices, pipes and headers.
            _ => return Ok(()),
        }
        items.insert(path.to_owned(), Item::of(&fs::symlink_metadata(&at)?));
        Ok(())
    }

    /// Replaces the `items` of an earlier archive with those of this one, except the `kept` files.
    /// After an error, `items` has those of both.
    pub(super) fn unpack(
        &self,
        archive: &Path,
        how: (usize, Access),
        kept: &BTreeSet<PathBuf>,
        items: &mut Items,
    ) -> io::Result<()> {
        let (mut archive, mut former) = (read(archive)?, items.clone());
        for entry in archive.entries()? {
            let mut entry = entry?;
            let Some(path) = stripped(&entry.path()?, how.0)? else { continue };
            if !kept.contains(&path) || self.metadata(&path).is_none() {
                self.unpack_entry(&mut entry, &path, how, items)
                    .map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
            }
            for above in path.ancestors() {
                former.remove(above);
            }
        }
        // An archive need not list its directories.
        for (path, _) in items.iter().filter(|it| *it.1 == Item::Folder(true)) {
            if let Ok(folder) = self.enter(path, None) {
                let folder = File::open(within(&folder, ".".as_ref()))?;
                Access { mode: None, ..how.1 }.give(&folder)?;
            }
        }
        self.remove(&former)?;
        items.retain(|path, _| !former.contains_key(path));
        Ok(rustix::fs::syncfs(File::open(within(&self.0, ".".as_ref()))?)?)
    }

    /// Removes the files that are as they were unpacked, and its own directories if they are empty.
    pub(super) fn remove(&self, items: &Items) -> io::Result<()> {
        for (path, item) in items.iter().rev() {
            let Ok((_folder, at)) = self.locate(path, None) else { continue };
            match item {
                Item::Folder(true) => drop(fs::remove_dir(at)),
                Item::File(..) if fs::symlink_metadata(&at).is_ok_and(|it| item.is_intact(&it)) => {
                    fs::remove_file(at)?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{
        preparation::{EDITS_MAX, UNPACKED_ENTRIES_MAX},
        *,
    };

    /// Writes an archive of names, each with the target of a link or with nothing.
    fn pack<'a>(at: &Path, entries: impl IntoIterator<Item = (&'a str, &'a str)>) {
        let mut builder = tar::Builder::new(io::BufWriter::new(File::create(at).unwrap()));
        for (name, link) in entries {
            let mut header = tar::Header::new_gnu();
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_entry_type(if link.is_empty() {
                EntryType::Regular
            } else {
                EntryType::Symlink
            });
            header.set_link_name_literal(link).unwrap();
            header.set_mode(0o644);
            header.set_size(0);
            header.set_cksum();
            builder.append(&header, io::empty()).unwrap();
        }
    }

    #[test]
    fn no_path_leaves_the_directory_and_only_unpacked_files_are_removed() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        fs::create_dir(at("in")).unwrap();
        let (tree, mut items) = (Tree(pin(&at("in")).unwrap()), Items::new());
        let mut unpack = |entries: &[(&str, &str)]| {
            pack(&at("tar"), entries.iter().copied());
            tree.prepare((&at("tar"), 1), &layout(&at("tar"), 1)?, &mut items, &at("copies"))?;
            tree.unpack(&at("tar"), (1, Access::default()), &BTreeSet::new(), &mut items)
        };
        assert!(unpack(&[("v/first", ""), ("v/../out", "")]).is_err() && !at("in/first").exists());
        assert!(unpack(&[("v/up", ".."), ("v/up/out", "")]).is_err() && !at("out").exists());
        unpack(&[("v/a/old", ""), ("v/a/edited", ""), ("/v/b/old", "")]).unwrap();
        fs::write(at("in/a/edited"), "theirs").unwrap();
        fs::write(at("in/mine"), "").unwrap();
        unpack(&[("v/new", "")]).unwrap();
        let names = ["new", "mine", "a/edited", "a/old", "b", "up"];
        let exists = names.map(|it| at("in").join(it).exists());
        assert_eq!(exists, [true, true, true, false, false, false]);
    }

    #[test]
    fn only_its_own_entries_make_way_and_a_foreign_file_is_copied() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        fs::create_dir(at("in")).unwrap();
        fs::write(at("in/conf"), "mine").unwrap();
        fs::write(at("in/same"), "").unwrap();
        let (tree, mut items) = (Tree(pin(&at("in")).unwrap()), Items::new());
        let mut unpack = |entries: &[(&str, &str)]| {
            pack(&at("tar"), entries.iter().copied());
            tree.prepare((&at("tar"), 0), &layout(&at("tar"), 0)?, &mut items, &at("copies"))?;
            tree.unpack(&at("tar"), (0, Access::default()), &BTreeSet::new(), &mut items)
        };
        unpack(&[("conf", ""), ("same", ""), ("file", ""), ("link", "file"), ("a/b/c", "")])
            .unwrap();
        assert_eq!(fs::read(at("copies/conf")).unwrap(), b"mine");
        assert!(!at("copies/same").exists());
        for number in 1..=EDITS_MAX + 1 {
            fs::write(at("in/conf"), format!("edit {number}")).unwrap();
            unpack(&[("conf", ""), ("file", ""), ("link", "file"), ("a/b/c", "")]).unwrap();
        }
        let copies = ["copies/conf", "copies.edited/2/conf", "copies.edited/9/conf"];
        assert_eq!(
            copies.map(|it| fs::read_to_string(at(it)).unwrap()),
            ["mine", "edit 2", "edit 9"]
        );
        assert!(!at("copies.edited/1").exists());
        unpack(&[("file/x", ""), ("link/x", ""), ("a", "")]).unwrap();
        assert!(at("in/link/x").is_file() && at("in/a").is_file());
        fs::write(at("in/file/theirs"), "").unwrap();
        let error = unpack(&[("new", ""), ("a/x", ""), ("file", "")]).unwrap_err();
        assert!(error.to_string().starts_with("file is in the way"), "{error}");
        assert!(!at("in/new").exists() && at("in/a").is_file() && at("in/file/x").exists());
    }

    #[test]
    fn an_archive_has_a_limited_number_of_entries() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for count in [UNPACKED_ENTRIES_MAX, UNPACKED_ENTRIES_MAX + 1] {
            pack(file.path(), std::iter::repeat_n(("a", ""), count));
            assert_eq!(layout(file.path(), 0).is_ok(), count == UNPACKED_ENTRIES_MAX);
        }
    }
}
