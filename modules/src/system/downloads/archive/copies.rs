//! The copies of the files that an archive has replaced. None is ever overwritten. Everything here
//! blocks.

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, lchown},
    path::{Path, PathBuf},
};

use kraken_os::atomic_file::Temporary;

use super::{Items, Tree, each_entry};
use crate::{
    sha256::checksum,
    system::{
        downloads::{
            record::Unpacking,
            versions::{duplicate, unsaved},
        },
        target::{self, found},
    },
};

/// For how many of the latest changes the edited files are kept.
pub(super) const EDITS_MAX: u64 = 8;

/// Three directories, in which each file has the path that it had below that of the archive.
pub(in crate::system::downloads) struct Copies {
    /// What an undo gives back.
    pub(in crate::system::downloads) replaced: PathBuf,
    /// By number: what was in `replaced` when another file came to be replaced at its path.
    earlier: PathBuf,
    /// By number: unpacked files that somebody had edited.
    edited: PathBuf,
}

/// The content of a file, or the target of a link. `None` if nothing is there.
fn content(path: &Path) -> io::Result<Option<(bool, PathBuf)>> {
    Ok(match found(fs::symlink_metadata(path))? {
        Some(it) if it.is_symlink() => Some((true, fs::read_link(path)?)),
        Some(it) if it.is_file() => Some((false, checksum(target::open(path, false)?)?.into())),
        Some(_) => Some((false, PathBuf::new())),
        None => None,
    })
}

/// Copies a file or a link. The caller syncs the file system.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let has = fs::symlink_metadata(from)?;
    if has.is_symlink() {
        let link = Temporary::link(to, "copy", fs::read_link(from)?)?;
        lchown(link.path(), Some(has.uid()), Some(has.gid()))?;
        link.rename(to, false)
    } else if has.is_file() {
        duplicate(&target::open(from, false)?, to)?.close(false)?.rename(to, false)
    } else {
        Err(io::Error::other("it is a pipe, a socket or a device"))
    }
}

/// Creates the directories above a copy.
fn prepared(path: PathBuf) -> io::Result<PathBuf> {
    DirBuilder::new().recursive(true).mode(0o700).create(path.with_file_name(""))?;
    Ok(path)
}

fn last_number(folder: &Path) -> io::Result<u64> {
    let mut last = 0;
    for entry in found(fs::read_dir(folder))?.into_iter().flatten() {
        last = last.max(entry?.file_name().to_string_lossy().parse().unwrap_or(0));
    }
    Ok(last)
}

fn list(folder: &Path, below: &Path, all: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in found(fs::read_dir(folder.join(below)))?.into_iter().flatten() {
        let entry = entry?;
        let path = below.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            list(folder, &path, all)?;
        } else if !path.as_os_str().as_encoded_bytes().ends_with(b".copy.kraken") {
            all.push(path);
        }
    }
    Ok(())
}

impl Copies {
    /// Those of the archive that has this record.
    pub(in crate::system::downloads) fn beside(record: &Path) -> Self {
        let [replaced, earlier, edited] =
            ["replaced", "earlier", "edited"].map(|it| record.with_extension(it));
        Self { replaced, earlier, edited }
    }

    /// The paths of the files that an undo gives back.
    pub(in crate::system::downloads) fn originals(&self) -> io::Result<Vec<PathBuf>> {
        let mut all = Vec::new();
        list(&self.replaced, Path::new(""), &mut all).map(|()| all)
    }

    /// Removes the copies of files that are back in their places.
    pub(in crate::system::downloads) fn discard(&self, returned: &[PathBuf]) -> io::Result<()> {
        for path in returned {
            fs::remove_file(self.replaced.join(path))?;
            for above in path.ancestors().skip(1) {
                super::remove_if_empty(&self.replaced.join(above))?;
            }
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(rustix::fs::syncfs(File::open(self.replaced.with_file_name(""))?)?)
    }
}

impl Tree {
    fn save_originals(&self, paths: &[&PathBuf], copies: &Copies) -> io::Result<()> {
        let earlier = copies.earlier.join((last_number(&copies.earlier)? + 1).to_string());
        for path in paths {
            let ((_folder, at), to) = (self.locate(path, None)?, copies.replaced.join(path));
            // The copy of an earlier file may be where this one needs a directory.
            let is_file = |it: &&Path| {
                copies.replaced.join(it).symlink_metadata().is_ok_and(|it| !it.is_dir())
            };
            let mut above: Vec<&Path> = path.ancestors().skip(1).collect();
            above.reverse();
            let outdated = match above.into_iter().find(is_file) {
                Some(above) => Some(above),
                None => match content(&to)? {
                    Some(old) if Some(&old) == content(&at)?.as_ref() => continue,
                    old => old.map(|_| path.as_path()),
                },
            };
            if let Some(old) = outdated {
                fs::rename(copies.replaced.join(old), prepared(earlier.join(old))?)?;
            }
            copy(&at, &prepared(to)?).map_err(|why| super::about(path, why))?;
        }
        Ok(())
    }

    fn save_edits(&self, paths: &[PathBuf], copies: &Copies) -> io::Result<()> {
        let last = last_number(&copies.edited)?;
        let [before, now] = [last, last + 1].map(|it| copies.edited.join(it.to_string()));
        for path in paths {
            let (_folder, at) = self.locate(path, None)?;
            // The retries of a change that fails must not push out the earlier edits.
            if content(&before.join(path)).ok().flatten() != content(&at)? {
                copy(&at, &prepared(now.join(path))?).map_err(|why| super::about(path, why))?;
            }
        }
        if let Some(oldest) = (last + 1).checked_sub(EDITS_MAX).filter(|_| now.exists()) {
            found(fs::remove_dir_all(copies.edited.join(oldest.to_string())))?;
        }
        Ok(())
    }

    /// Durably copies the `foreign` files that an archive replaces. Those among `items` were
    /// unpacked earlier, and are copied only if the archive changes their content.
    pub(in crate::system::downloads) fn save(
        &self,
        job: &Unpacking,
        foreign: &Items,
        items: &Items,
        copies: &Copies,
    ) -> io::Result<()> {
        let (known, new): (Vec<_>, Vec<_>) = foreign.keys().partition(|it| items.contains_key(*it));
        let mut edited: BTreeSet<PathBuf> = known.into_iter().cloned().collect();
        if !edited.is_empty() {
            each_entry(&job.file, job.strip, |path, inode, archive| {
                if inode.kind.is_file() && edited.contains(&path) {
                    let (_folder, at) = self.locate(&path, None)?;
                    if content(&at)? == Some((false, checksum(archive)?.into())) {
                        edited.remove(&path);
                    }
                }
                Ok(())
            })?;
        }
        if foreign.is_empty() {
            return Ok(());
        }
        self.save_originals(&new, copies)
            .and_then(|()| self.save_edits(&Vec::from_iter(edited), copies))
            .and_then(|()| copies.sync())
            .map_err(unsaved)
    }

    /// Puts originals back, after the unpacked `items` were removed. Returns those that are back.
    /// One of the items that is still there has been edited, and is copied first. Any other file
    /// stays, as do the `kept` ones.
    pub(in crate::system::downloads) fn give_back(
        &self,
        originals: Vec<PathBuf>,
        items: &Items,
        kept: &BTreeSet<PathBuf>,
        copies: &Copies,
    ) -> io::Result<Vec<PathBuf>> {
        let (mut returned, mut edited) = (Vec::new(), Vec::new());
        for path in originals {
            let Some(original) = content(&copies.replaced.join(&path))? else { continue };
            if self.locate(&path, None).is_err_and(|it| it.kind() == io::ErrorKind::NotADirectory) {
                continue;
            }
            if let Some(now) = self.metadata(&path)? {
                let (_folder, at) = self.locate(&path, None)?;
                if content(&at)? != Some(original) {
                    if now.is_dir() || !items.contains_key(&path) || kept.contains(&path) {
                        continue;
                    }
                    edited.push(path.clone());
                }
            }
            returned.push(path);
        }
        if !edited.is_empty() {
            self.save_edits(&edited, copies).and_then(|()| copies.sync())?;
        }
        for path in &returned {
            self.locate(path, Some(&mut Items::new()))
                .and_then(|(_folder, at)| copy(&copies.replaced.join(path), &at))
                .map_err(|why| super::about(path, why))?;
        }
        Ok(returned)
    }
}
