//! What a user's key files are to become, for a declaration and for an undo.

use std::{collections::BTreeSet, path::PathBuf};

use kraken_actors::module::resource::{Result, reserve::Reserve};
use kraken_os::atomic_file;
use serde::{Deserialize, Serialize};

use super::{
    home::Home,
    key_list::{KeyList, digests, has_block, restored},
};
use crate::{
    runtime::{
        location::Location,
        mounts::{self, table::Mount},
    },
    system::config_file,
};

/// How many changes of location are noted for one user.
const MOVES_NOTED_MAX: usize = 256;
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
    /// Tells it from other files that a mount or a link puts at that path.
    pub(super) location: String,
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

    /// The locations of the files that a mount hides at the same paths.
    pub(super) fn beneath(&self) -> Option<Self> {
        let beneath = |it: &KeyFile| {
            let location = Location::from_key(&it.location, &it.path).beneath()?.key();
            Some(KeyFile { path: it.path.clone(), location, ..KeyFile::default() })
        };
        let files: Vec<KeyFile> = self.files.iter().filter_map(beneath).collect();
        (!files.is_empty()).then_some(Self { mode: None, files })
    }

    pub(super) fn location(&self) -> &str {
        &self.files[0].location
    }

    /// Whether other machines may write to the first one.
    pub(super) fn may_be_shared(&self) -> bool {
        let location = Location::from_key(self.location(), &self.files[0].path);
        let mounts = mounts::current().unwrap_or_default();
        mounts
            .iter()
            .rfind(|it| it.point == location.mount_point())
            .is_some_and(Mount::may_be_shared)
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

/// Key files as they were found in a new location.
#[derive(Serialize, Deserialize)]
struct Move {
    #[serde(flatten)]
    found: KeyFiles,
    /// Whether the first one has the modification time of this node's last write.
    #[serde(default)]
    is_copy: bool,
}

impl Move {
    /// Their original, which is `first` if they have been moved or copied from there. Also says
    /// whether they have the block of another node, as a shared home directory may. A user that
    /// Kraken has created has no `first`. `earlier` are the files that it has written before, and
    /// `is_current` says that these were not noted before a write.
    fn original(
        &self,
        first: Option<&KeyFiles>,
        earlier: &[Self],
        is_current: bool,
    ) -> (KeyFiles, bool) {
        let mut found = self.found.clone();
        let location = |it: &KeyFiles| Location::from_key(it.location(), &it.files[0].path);
        let is_near =
            |it: &KeyFiles| self.is_copy || location(&self.found).has_mount_of(&location(it));
        match first {
            _ if !(has_block(found.files[0].bytes()) || is_current && first.is_none()) => {}
            Some(first) if !is_near(first) => return (found, true),
            Some(first) => {
                for (file, original) in found.files.iter_mut().zip(&first.files) {
                    file.content.clone_from(&original.content);
                }
            }
            // All that others have written counts as added since.
            None if earlier.iter().any(|it| is_near(&it.found)) => {
                found.files.iter_mut().for_each(|it| it.content = None);
            }
            None => {}
        }
        (found, false)
    }
}

/// A file with the digests of the lines that Kraken has removed from a user's key files. An undo
/// brings back those, and none that somebody else has revoked.
pub(super) struct Taken<'a>(pub(super) PathBuf, pub(super) &'a Unwritten);

/// The contents of those files that could not be written.
pub(super) type Unwritten = Reserve<BTreeSet<u64>>;

impl Taken<'_> {
    /// With this many lines, every line counts as taken.
    const FULL: usize = 4096;

    /// Also repeats a write that has failed.
    pub(super) fn read(&self) -> Result<BTreeSet<u64>> {
        let unwritten = self.1.entries().get(&*self.0.to_string_lossy()).cloned();
        if let Some(all) = unwritten {
            // The disk may still be full.
            drop(self.put(&all));
            return Ok(all);
        }
        Ok(config_file::text(&self.0)?.lines().flat_map(str::parse).collect())
    }

    fn put(&self, all: &BTreeSet<u64>) -> Result {
        let lines: Vec<String> = all.iter().take(Self::FULL).map(u64::to_string).collect();
        let written = config_file::write(&self.0, (!lines.is_empty()).then(|| lines.join("\n")));
        let (key, unwritten) = (self.0.to_string_lossy(), written.is_err().then_some(all));
        if self.1.entries().get(&*key) != unwritten {
            self.1.put(&key, unwritten.cloned());
        }
        Ok(written?)
    }

    /// A second file has the key files as they were each time that Kraken first changed them in
    /// another location.
    fn moves(&self) -> Result<Vec<Move>> {
        let bytes = config_file::read(self.0.with_extension("moves"))?;
        Ok(bytes.map(|it| serde_json::from_slice(&it)).transpose()?.unwrap_or_default())
    }

    /// A third file has the modification time of the key file that this node wrote last.
    fn stamp(&self) -> PathBuf {
        self.0.with_extension("written")
    }

    async fn found(&self, home: &Home, found: KeyFiles) -> Move {
        let written = config_file::text(self.stamp()).ok();
        Move { found, is_copy: written.is_some() && home.modified().await == written }
    }

    async fn note_move(&self, home: &Home, files: &KeyFiles) -> Result {
        let mut all = self.moves()?;
        if all.last().is_none_or(|it| it.found.location() != files.location()) {
            if all.len() >= MOVES_NOTED_MAX {
                return Err(format!(
                    "its keys are written, but an undo will not restore them: the key file has \
                     moved more than {MOVES_NOTED_MAX} times"
                )
                .into());
            }
            all.push(self.found(home, files.clone()).await);
            atomic_file::replace(
                &self.0.with_extension("moves"),
                &serde_json::to_vec(&all)?,
                0o600,
                |_| Ok(()),
            )?;
        }
        Ok(())
    }

    /// Returns what [`restore`](Self::restore) needs. A new user has no files.
    pub(super) fn save(&self, files: Option<&KeyFiles>) -> Result<String> {
        Ok(serde_json::to_string(&(files, self.moves()?.len()))?)
    }

    /// Replaces the files `old` by `new`.
    pub(super) async fn write(&self, home: &Home, old: &KeyFiles, new: KeyFiles) -> Result {
        let noted = self.note_move(home, old).await;
        self.replace(home, old, new).await?;
        noted?;
        Ok(config_file::write(self.stamp(), home.modified().await)?)
    }

    /// The same, without noting their location for an undo.
    pub(super) async fn replace(&self, home: &Home, old: &KeyFiles, new: KeyFiles) -> Result {
        let (removed, added) = (old.lines_beyond(&new), new.lines_beyond(old));
        let all = &self.read()? | &removed;
        // A full disk must not prevent a revocation.
        let noted = self.put(&all);
        home.write(new).await?;
        noted?;
        if all.len() < Self::FULL { self.put(&(&(&all - &added) | &removed)) } else { Ok(()) }
    }

    /// Takes back Kraken's changes since the files were saved, in each location. Returns warnings.
    /// `without_own` removes Kraken's keys from the current files, given the original ones.
    pub(super) async fn restore(
        &self,
        home: &Home,
        saved: &str,
        without_own: impl Fn(&KeyFiles, &KeyFiles) -> Vec<Vec<u8>>,
    ) -> Result<Vec<String>> {
        let (first, earlier_moves): (Option<KeyFiles>, usize) = serde_json::from_str(saved)?;
        let (taken, mut done) = (self.read()?, BTreeSet::new());
        let (mut moves, mut warnings) = (self.moves()?, Vec::new());
        let noted = moves.len();
        if let Ok((current, _)) = home.read().await {
            moves.push(self.found(home, current).await);
        }
        let later = (earlier_moves.min(noted)..moves.len())
            .map(|it| moves[it].original(first.as_ref(), &moves[..it], it == noted));
        let all = first.clone().map(|it| (it, false)).into_iter().chain(later);
        for (original, is_shared) in all.filter(|it| done.insert(it.0.location().to_owned())) {
            let path = original.files[0].path.display();
            let Some((home, _routes)) = home.at(&original).await? else {
                warnings.push(format!(
                    "an earlier key file at {path} is not restored, because a mount or a link no \
                     longer leads to it"
                ));
                continue;
            };
            warnings.extend(is_shared.then(|| {
                format!("{path} keeps Kraken's block, because another node may have written it")
            }));
            self.put_back(&home, original, &taken, &without_own).await?;
        }
        Ok(warnings)
    }

    /// The same only for the current key files, wherever the saved ones were.
    pub(super) async fn restore_current(
        &self,
        home: &Home,
        saved: &str,
        without_own: impl Fn(&KeyFiles, &KeyFiles) -> Vec<Vec<u8>>,
    ) -> Result {
        let (first, _): (Option<KeyFiles>, usize) = serde_json::from_str(saved)?;
        let mut contents = first.into_iter().flat_map(|it| it.files).map(|it| it.content);
        let mut original = home.read().await?.0;
        original.files.iter_mut().for_each(|it| it.content = contents.next().flatten());
        self.put_back(home, original, &self.read()?, &without_own).await
    }

    /// Writes the original files, with what others have changed since. `taken` has the lines that
    /// Kraken has removed.
    async fn put_back(
        &self,
        home: &Home,
        mut original: KeyFiles,
        taken: &BTreeSet<u64>,
        without_own: impl Fn(&KeyFiles, &KeyFiles) -> Vec<Vec<u8>>,
    ) -> Result {
        let is_taken = |line| taken.len() >= Self::FULL || taken.contains(&line);
        let now = home.read().await?.0;
        let others = without_own(&now, &original);
        for ((file, now), others) in original.files.iter_mut().zip(&now.files).zip(others) {
            (file.path, file.location) = (now.path.clone(), now.location.clone());
            match &now.content {
                _ if now.link.is_some() => file.clone_from(now),
                Some((bytes, mode)) => {
                    file.set(restored(file.bytes(), [bytes, &others], is_taken), *mode);
                }
                // Somebody has revoked all keys.
                None => (file.content, file.link) = (None, None),
            }
        }
        original.mode = now.mode.and(original.mode);
        self.replace(home, &now, original).await
    }
}
