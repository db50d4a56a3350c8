//! The file system that extracting archives in order would leave, held in memory without contents.
//! Nothing is extracted, so owners, devices and attributes are kept without root.

use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    io::{self, Read, Write},
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use kraken_os::archive::{Archive, Inode, relative};
use tar::{Builder, EntryType};

use super::{architecture, losses::Losses};

/// The prefix with which a layer deletes a file of lower layers.
const WHITEOUT: &[u8] = b".wh.";
/// Follows that prefix to delete all that lower layers have in a directory.
const OPAQUE: &[u8] = b".wh..opq";
/// The most symbolic links in one path; see path_resolution(7).
const LINKS_MAX: usize = 40;

/// Files by path. The root directory has the empty path.
#[derive(Default)]
pub(super) struct Tree {
    files: BTreeMap<PathBuf, File>,
    layers: usize,
}

#[derive(Clone)]
struct File {
    inode: Inode,
    /// The layer and the entry in it that have the content. Hard links share it.
    origin: (usize, usize),
    /// The last layer that wrote this path or one below it.
    layer: usize,
    architecture: Option<&'static str>,
}

impl Tree {
    /// Applies the next archive. Whiteouts count only in the layers of a container image.
    pub(super) fn apply(&mut self, mut archive: Archive<impl Read>, is_layer: bool) -> Result<()> {
        let layer = self.layers;
        for entry in 0.. {
            let Some((path, inode)) = archive.next_entry()? else { break };
            let path = relative(&path)?;
            let architecture = architecture::of_file(&mut archive)?;
            let file = File { inode, origin: (layer, entry), layer, architecture };
            self.insert(&path, file, is_layer).with_context(|| format!("/{}", path.display()))?;
        }
        self.layers += 1;
        Ok(())
    }

    fn insert(&mut self, path: &Path, mut file: File, is_layer: bool) -> Result<()> {
        let (path, layer) = (self.locate(path)?, file.layer);
        let name = path.file_name().unwrap_or_default().as_bytes();
        if let Some(name) = name.strip_prefix(WHITEOUT).filter(|_| is_layer) {
            let parent = path.parent().unwrap_or(&path);
            let top =
                if name == OPAQUE { parent.into() } else { parent.join(OsStr::from_bytes(name)) };
            self.remove(&top, |path, file| file.layer < layer && path != parent);
            return Ok(());
        }
        if file.inode.kind.is_hard_link() {
            let target = self.locate(&relative(&file.inode.target)?)?;
            let linked = self.files.get(&target).filter(|file| !file.inode.kind.is_dir());
            let missing = || format!("its hard link target /{} is missing", target.display());
            file = File { layer, ..linked.with_context(missing)?.clone() };
        }
        for parent in path.ancestors().skip(1) {
            let implied =
                || File { inode: Inode::new(EntryType::Directory), architecture: None, ..file };
            let directory = self.files.entry(parent.to_owned()).or_insert_with(implied);
            ensure!(directory.inode.kind.is_dir(), "/{} is not a directory", parent.display());
            directory.layer = layer;
        }
        if !file.inode.kind.is_dir() {
            ensure!(!name.is_empty(), "it is not a directory");
            self.remove(&path, |_, _| true);
        }
        self.files.insert(path, file);
        Ok(())
    }

    /// Removes the matching files at and below `top`.
    fn remove(&mut self, top: &Path, matches: impl Fn(&Path, &File) -> bool) {
        let below =
            self.files.range(top.to_owned()..).take_while(|(path, _)| path.starts_with(top));
        let matching = below.filter(|(path, file)| matches(path, file));
        for path in matching.map(|(path, _)| path.clone()).collect::<Vec<_>>() {
            self.files.remove(&path);
        }
    }

    /// Follows the symbolic links of a path, except in its last component.
    fn locate(&self, path: &Path) -> Result<PathBuf> {
        let Some((parent, name)) = path.parent().zip(path.file_name()) else {
            return Ok(PathBuf::new());
        };
        Ok(self.follow(parent)?.join(name))
    }

    fn follow(&self, path: &Path) -> Result<PathBuf> {
        resolve(path, |path| {
            let link = self.files.get(path).filter(|file| file.inode.kind.is_symlink());
            link.map(|file| file.inode.target.clone())
        })
    }

    /// The architecture of the program at a path.
    pub(super) fn architecture(&self, path: &Path) -> Option<&'static str> {
        self.files.get(&self.follow(path).ok()?)?.architecture
    }

    /// Removes the metadata that an image cannot store.
    pub(super) fn strip(&mut self) -> Losses {
        let mut losses = Losses::default();
        for (path, file) in &mut self.files {
            losses.strip(path, &mut file.inode);
        }
        losses
    }

    /// The size of all files.
    pub(super) fn bytes(&self) -> u64 {
        self.files.values().fold(0, |sum, file| sum.saturating_add(file.inode.size))
    }

    /// The root directory; `None` if the archives were empty.
    pub(super) fn root(&self) -> Option<&Inode> {
        self.files.get(Path::new("")).map(|file| &file.inode)
    }

    /// Writes one archive that has each path once. `open` reads a layer again, for the contents.
    pub(super) fn write<R: Read>(
        &self,
        open: impl Fn(usize) -> Result<Archive<R>>,
        to: impl Write,
    ) -> Result<()> {
        let mut to = Builder::new(to);
        let mut names: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (path, file) in self.files.iter().filter(|(path, _)| path.parent().is_some()) {
            if file.inode.kind.is_dir() {
                file.inode.append(&mut to, path, io::empty())?;
            } else {
                names.entry(file.origin).or_default().push((path, &file.inode));
            }
        }
        let changed = "the source changed while it was read";
        for layer in 0..self.layers {
            let mut archive = open(layer)?;
            for entry in 0.. {
                let Some((_, read)) = archive.next_entry()? else { break };
                let mut names = names.remove(&(layer, entry)).into_iter().flatten();
                let Some((first, inode)) = names.next() else { continue };
                ensure!(read.size == inode.size, changed);
                inode.append(&mut to, first, &mut archive)?;
                let link = Inode { target: first.clone(), ..Inode::new(EntryType::Link) };
                names.try_for_each(|(path, _)| link.append(&mut to, path, io::empty()))?;
            }
        }
        ensure!(names.is_empty(), changed);
        Ok(to.into_inner()?.flush()?)
    }
}

/// Follows all symbolic links of a path, as they resolve once the image is the root.
pub(super) fn resolve(
    path: &Path,
    read_link: impl Fn(&Path) -> Option<PathBuf>,
) -> Result<PathBuf> {
    let mut left: Vec<OsString> = path.iter().rev().map(OsStr::to_owned).collect();
    let (mut at, mut links) = (PathBuf::new(), 0);
    while let Some(part) = left.pop() {
        match part.as_bytes() {
            b"/" => at.clear(),
            b"." => {}
            b".." => _ = at.pop(),
            _ => match read_link(&at.join(&part)) {
                Some(target) => {
                    links += 1;
                    ensure!(links <= LINKS_MAX, "too many levels of symbolic links");
                    left.extend(target.iter().rev().map(OsStr::to_owned));
                }
                None => at.push(part),
            },
        }
    }
    Ok(at)
}
