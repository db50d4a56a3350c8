//! Unpacks a tar archive into a directory, below which it follows no link. Everything here blocks.

mod copies;
mod preparation;

use std::{
    collections::BTreeMap,
    fs::{self, File, Metadata},
    io::{self, BufRead as _, BufReader, Read},
    os::unix::fs::{MetadataExt as _, lchown},
    path::{Component, Path, PathBuf},
};

use flate2::bufread::MultiGzDecoder;
use kraken_os::{
    archive::{Archive, Inode},
    atomic_file::{Fresh, Temporary, fresh_name},
};
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, UTIME_OMIT, utimensat};
use serde::{Deserialize, Serialize};

pub(super) use self::{copies::Copies, preparation::layout};
use super::{Access, record::Unpacking};
use crate::system::target::{self, Target, create_folder, found, pin, within};

/// What the temporary name of an entry contains.
const TAG: &str = "unpack";

type Reader = Archive<Box<dyn Read>>;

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

    fn is_folder(self) -> bool {
        matches!(self, Self::Folder(_))
    }

    pub(super) fn is_intact(self, now: &Metadata) -> bool {
        if self.is_folder() { now.is_dir() } else { self == Self::of(now) }
    }
}

/// An open directory.
pub(super) struct Tree(File);

fn about(path: &Path, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Visits the entries of an archive, except devices, pipes and those of which no name is left.
fn each_entry(
    file: &Path,
    strip: usize,
    mut visit: impl FnMut(PathBuf, Inode, &mut Reader) -> io::Result<()>,
) -> io::Result<()> {
    let mut file = BufReader::new(File::open(file)?);
    let is_packed = file.fill_buf()?.starts_with(b"\x1F\x8B");
    let mut archive: Reader =
        Archive::new(if is_packed { Box::new(MultiGzDecoder::new(file)) } else { Box::new(file) });
    let unreadable = |error| io::Error::other(format!("cannot read the download: {error}"));
    while let Some((name, inode)) = archive.next_entry().map_err(unreadable)? {
        let kind = inode.kind;
        let is_special = kind.is_fifo() || kind.is_block_special() || kind.is_character_special();
        if let Some(path) = stripped(&name, strip)?.filter(|_| !is_special) {
            visit(path, inode, &mut archive)?;
        }
    }
    Ok(())
}

/// Gives an entry the time by which it is recognised after a crash.
fn set_time(path: &Path, inode: &Inode) -> io::Result<()> {
    let times = Timestamps {
        last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT },
        last_modification: Timespec { tv_sec: inode.mtime, tv_nsec: 0 },
    };
    Ok(utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}

/// Removes a directory, unless others have files in it.
pub(super) fn remove_if_empty(path: &Path) -> io::Result<()> {
    match found(fs::remove_dir(path)) {
        Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => Ok(()),
        removed => removed.map(drop),
    }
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
    pub(super) fn open(path: &Path) -> io::Result<Option<Self>> {
        match found(Target::find(path, false).and_then(|it| pin(&it.path())))? {
            Some(it) if !it.metadata()?.is_dir() => Err(io::ErrorKind::NotADirectory.into()),
            folder => Ok(folder.map(Self)),
        }
    }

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
                return Err(io::Error::new(io::ErrorKind::NotADirectory, why));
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

    /// `None` only if the entry is seen not to exist.
    pub(super) fn metadata(&self, path: &Path) -> io::Result<Option<Metadata>> {
        match found(self.locate(path, None).and_then(|(_folder, at)| fs::symlink_metadata(at))) {
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => Ok(None),
            result => result.map_err(|error| about(path, error)),
        }
    }

    fn unpack_entry(
        &self,
        (inode, archive): (&Inode, &mut Reader),
        path: &Path,
        job: &Unpacking,
        items: &mut Items,
    ) -> io::Result<()> {
        let (_folder, at) = self.locate(path, Some(items))?;
        let mode = job.access.mode.unwrap_or(inode.mode & 0o777);
        if inode.kind.is_dir() {
            self.enter(path, Some(items))?;
            let is_own = items.get(path) == Some(&Item::Folder(true));
            // It has yet to be filled, and whoever may read it may enter it.
            let mode = mode | 0o700 | (mode & 0o044) >> 2 | inode.mode & 0o1000;
            let access = Access { mode: Some(mode), ..job.access };
            return if is_own { access.give(&target::open(&at, false)?) } else { Ok(()) };
        } else if inode.kind.is_hard_link() {
            let source = stripped(&inode.target, job.strip)?.filter(|it| items.contains_key(it));
            let source = source.ok_or_else(|| io::Error::other("it links to no entry"))?;
            if source != path {
                let (_folder, source) = self.locate(&source, None)?;
                found(fs::remove_file(&at))?;
                fs::hard_link(source, &at)?;
            }
        } else {
            let new = if inode.kind.is_symlink() {
                let new = Temporary::link(&at, TAG, &inode.target)?;
                lchown(new.path(), job.access.uid, job.access.gid).map(|()| new)?
            } else {
                let new = Fresh::tagged(&at, TAG, b"")?;
                archive.copy_to(new.file())?;
                Access { mode: Some(mode), ..job.access }.give(new.file())?;
                new.close(false)?
            };
            set_time(new.path(), inode)?;
            new.rename(&at, false)?;
        }
        items.insert(path.to_owned(), Item::of(&fs::symlink_metadata(&at)?));
        Ok(())
    }

    /// Unpacks the `intended` entries of an archive, and adds them to `items`.
    pub(super) fn unpack(
        &self,
        job: &Unpacking,
        intended: &Items,
        items: &mut Items,
    ) -> io::Result<()> {
        each_entry(&job.file, job.strip, |path, inode, archive| {
            if !intended.contains_key(&path) {
                return Ok(());
            }
            self.unpack_entry((&inode, archive), &path, job, items).map_err(|it| about(&path, it))
        })?;
        // An archive need not list its directories.
        let is_own = |path: &&PathBuf| items.get(*path) == Some(&Item::Folder(true));
        for path in intended.keys().filter(is_own) {
            if self.metadata(path)?.is_some_and(|it| it.is_dir()) {
                let folder = self.enter(path, None)?;
                let folder = File::open(within(&folder, ".".as_ref()))?;
                Access { mode: None, ..job.access }.give(&folder)?;
            }
        }
        Ok(())
    }

    /// Adds to `items` what an interrupted unpacking has put there, and removes its temporary file.
    pub(super) fn settle(&self, pending: &Items, items: &mut Items) -> io::Result<()> {
        for (path, item) in pending {
            let is_there = self.metadata(path)?.is_some_and(|it| item.is_intact(&it));
            if is_there && *item != Item::Folder(false) {
                items.insert(path.clone(), *item);
            }
            let temporary = fresh_name(path, TAG)?;
            if self.metadata(&temporary)?.is_some() {
                let (_folder, at) = self.locate(&temporary, None)?;
                fs::remove_file(at)?;
            }
        }
        Ok(())
    }

    /// Removes the files that are as they were unpacked, and its own directories if they are empty.
    pub(super) fn remove(&self, items: &Items) -> io::Result<()> {
        for (path, item) in items.iter().rev().filter(|it| *it.1 != Item::Folder(false)) {
            let Some(now) = self.metadata(path)?.filter(|it| item.is_intact(it)) else { continue };
            let (_folder, at) = self.locate(path, None)?;
            let removed = if now.is_dir() { remove_if_empty(&at) } else { fs::remove_file(at) };
            removed.map_err(|error| about(path, error))?;
        }
        Ok(())
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        Ok(rustix::fs::syncfs(File::open(within(&self.0, ".".as_ref()))?)?)
    }
}

#[cfg(test)]
mod tests {
    use tar::EntryType;

    use super::{copies::EDITS_MAX, preparation::UNPACKED_ENTRIES_MAX, *};
    use crate::system::downloads::record::Record;

    /// Unpacks such entries into the directory `in`.
    fn unpack_below(folder: &Path, strip: usize, entries: &[(&str, &str)]) -> io::Result<()> {
        let (file, (sha256, access, kept)) = (folder.join("tar"), <_>::default());
        pack(&file, entries.iter().copied());
        let job = Unpacking { file, sha256, strip, access, kept, saves: true };
        Record::unpack(&folder.join("copies.json"), &folder.join("in"), &job)
    }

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
        let unpack = |entries: &[(&str, &str)]| unpack_below(folder.path(), 1, entries);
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
        let unpack = |entries: &[(&str, &str)]| unpack_below(folder.path(), 0, entries);
        unpack(&[("conf", ""), ("same", ""), ("file", ""), ("link", "file"), ("a/b/c", "")])
            .unwrap();
        assert_eq!(fs::read(at("copies.replaced/conf")).unwrap(), b"mine");
        assert!(at("copies.replaced/same").exists());
        for number in 1..=EDITS_MAX + 1 {
            fs::write(at("in/conf"), format!("edit {number}")).unwrap();
            unpack(&[("conf", ""), ("file", ""), ("link", "file"), ("a/b/c", "")]).unwrap();
        }
        let copies = ["copies.replaced/conf", "copies.edited/2/conf", "copies.edited/9/conf"];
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
