//! What a user's key files are to become, for a declaration and for an undo.

use std::{collections::BTreeSet, path::PathBuf};

use kraken_actors::module::resource::Result;
use serde::{Deserialize, Serialize};

use super::{
    home::Home,
    key_list::{KeyList, digests, restored},
};
use crate::system::config_file;

/// The permissions with which sshd ignores a file.
pub(super) const UNSAFE: u32 = 0o022;

/// The files that sshd takes a user's keys from. The first has the declared keys.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyFiles {
    /// The mode of the first one's directory, if that exists.
    pub(super) mode: Option<u32>,
    pub(super) files: Vec<KeyFile>,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyFile {
    pub(super) path: PathBuf,
    /// Its bytes and its mode, if it exists.
    pub(super) content: Option<(Vec<u8>, u32)>,
    /// Its target, if it is a link to a file that is not the user's.
    pub(super) link: Option<PathBuf>,
}

impl KeyFile {
    pub(super) fn bytes(&self) -> &[u8] {
        self.content.as_ref().map_or(&[], |it| &it.0)
    }

    /// `mode` is that of a new file.
    fn set(&mut self, bytes: Vec<u8>, mode: u32) {
        if bytes != self.bytes() {
            self.content.get_or_insert((Vec::new(), mode)).0 = bytes;
            self.link = None;
        }
    }
}

impl KeyFiles {
    pub(super) fn contents(&self) -> Vec<&[u8]> {
        self.files.iter().map(KeyFile::bytes).collect()
    }

    /// What they are to become, and the lines that the declared keys replace.
    pub(super) fn with(&self, keys: &KeyList) -> (Self, Vec<String>) {
        let ((contents, replaced), mut new) = (keys.edit(&self.contents()), self.clone());
        for (file, bytes) in new.files.iter_mut().zip(contents) {
            file.set(bytes, 0o600);
        }
        if let Some((_, mode)) = new.files[0].content.as_mut().filter(|_| !keys.lines.is_empty()) {
            (*mode, new.mode) = (*mode & !UNSAFE, Some(self.mode.unwrap_or(0o700) & !UNSAFE));
        }
        (new, replaced)
    }

    /// The digests of the lines that a file has here, and not in `other`.
    fn lines_beyond(&self, other: &Self) -> BTreeSet<u64> {
        let lines = |it: &KeyFile| digests(it.bytes()).collect::<BTreeSet<_>>();
        self.files.iter().zip(&other.files).flat_map(|it| &lines(it.0) - &lines(it.1)).collect()
    }

    /// How they differ from `new`, if they do.
    pub(super) fn difference(&self, new: &Self) -> Option<&'static str> {
        if self.contents() != new.contents() {
            return Some("Kraken's block in authorized_keys differs");
        }
        (self != new)
            .then_some("others may write to .ssh or authorized_keys, so sshd ignores its keys")
    }
}

/// A file with the digests of the lines that Kraken has removed from a user's key files. An undo
/// brings back those, and none that somebody else has revoked.
pub(super) struct Taken(pub(super) PathBuf);

impl Taken {
    /// With this many lines, every line counts as taken.
    const FULL: usize = 4096;

    fn read(&self) -> Result<BTreeSet<u64>> {
        Ok(config_file::text(&self.0)?.lines().flat_map(str::parse).collect())
    }

    fn put(&self, all: &BTreeSet<u64>) -> Result {
        let lines: Vec<String> = all.iter().take(Self::FULL).map(u64::to_string).collect();
        Ok(config_file::write(&self.0, (!lines.is_empty()).then(|| lines.join("\n")))?)
    }

    /// Replaces the files `old` by `new`.
    pub(super) async fn write(&self, home: &Home, old: &KeyFiles, new: KeyFiles) -> Result {
        let (removed, added) = (old.lines_beyond(&new), new.lines_beyond(old));
        let all = &self.read()? | &removed;
        // A full disk must not prevent a revocation.
        let noted = self.put(&all);
        home.write(new).await?;
        noted?;
        if all.len() < Self::FULL { self.put(&(&(&all - &added) | &removed)) } else { Ok(()) }
    }

    /// Takes back Kraken's changes since `original`.
    pub(super) async fn restore(&self, home: &Home, mut original: KeyFiles) -> Result {
        let current = home.read().await?.0;
        if original.files.iter().all(|it| it.path != current.files[0].path) {
            // The home directory or the configuration of sshd has changed.
            self.write(home, &current, current.with(&KeyList::default()).0).await?;
        }
        let home = home.with_paths_of(&original);
        let (now, taken) = (home.read().await?.0, self.read()?);
        let is_taken = |line| taken.len() >= Self::FULL || taken.contains(&line);
        for (file, now) in original.files.iter_mut().zip(&now.files) {
            match &now.content {
                _ if now.link.is_some() => file.clone_from(now),
                Some((bytes, mode)) => file.set(restored(file.bytes(), bytes, is_taken), *mode),
                None => {}
            }
        }
        self.write(&home, &now, original).await
    }
}
