//! The secrets that a node has opened. Files and services outlive the agent, and may hold a version
//! that it can never open again. So it keeps salted hashes on disk, by which it recognises those.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, fs, io,
    path::PathBuf,
};

use kraken_engine::model::{id::Name, security::Fingerprint};
use kraken_identity::{fingerprint, random};
use kraken_os::{atomic_file, private};
use serde::{Deserialize, Serialize};

/// How many versions of a secret are masked.
const VERSIONS_MAX: usize = 16;
/// How much of a pattern is hashed. It bounds the number of hashes for each byte of a message.
const HASHED_BYTES_MAX: usize = 32;

type Salt = [u8; 16];

#[derive(Default)]
pub(in crate::module) struct Opened {
    /// Has a file for each secret. Without it, nothing is kept.
    folder: Option<PathBuf>,
    /// For new secrets. They share one, so that a message is hashed only once.
    salt: Salt,
    secrets: BTreeMap<Name, History>,
    /// The files that cannot be read. While one is there, output may hold an unknown secret.
    damaged: Vec<PathBuf>,
    /// The secrets whose hashes could not be saved. That is tried again when they are next opened.
    pub(in crate::module) unsaved: BTreeSet<Name>,
}

#[derive(Serialize, Deserialize)]
struct History {
    salt: Salt,
    /// The oldest first.
    versions: Vec<Version>,
}

#[derive(Serialize, Deserialize)]
struct Version {
    /// The hash and the length of each pattern.
    hashes: Vec<(Fingerprint, usize)>,
    /// `None` unless this process has opened it.
    #[serde(skip)]
    patterns: Option<Vec<String>>,
}

fn hash(salt: &Salt, bytes: &[u8]) -> Fingerprint {
    fingerprint(&[salt, &bytes[..bytes.len().min(HASHED_BYTES_MAX)]].concat())
}

impl fmt::Debug for Opened {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.secrets.keys()).finish()
    }
}

impl Opened {
    /// Reads the hashes that earlier processes have kept. Blocks.
    pub(in crate::module) fn load(folder: PathBuf) -> Self {
        let mut damaged = Vec::new();
        let read = |entry: fs::DirEntry| {
            let name = Name::new(entry.file_name().to_str()?.strip_suffix(".json")?).ok()?;
            let history = fs::read(entry.path()).and_then(|it| Ok(serde_json::from_slice(&it)?));
            let warn = |error| {
                tracing::warn!(%name, %error, "cannot mask earlier versions of a secret");
                damaged.push(entry.path());
            };
            history.map_err(warn).ok().map(|history: History| (name, history))
        };
        let secrets: BTreeMap<_, _> =
            fs::read_dir(&folder).into_iter().flatten().flatten().filter_map(read).collect();
        let salt = secrets.values().next().map(|it| it.salt).or_else(|| random().ok());
        Self {
            folder: Some(folder),
            salt: salt.unwrap_or_default(),
            secrets,
            damaged,
            unsaved: BTreeSet::new(),
        }
    }

    /// Adds a version. If it is new, returns the blocking work that saves its hashes.
    pub(in crate::module) fn add(
        &mut self,
        name: &Name,
        secret: &[u8],
    ) -> Option<impl FnOnce() -> io::Result<()> + use<>> {
        let new = History { salt: self.salt, versions: Vec::new() };
        let history = self.secrets.entry(name.clone()).or_insert(new);
        let patterns = super::patterns(&String::from_utf8_lossy(secret));
        let hashes: Vec<_> =
            patterns.iter().map(|it| (hash(&history.salt, it.as_bytes()), it.len())).collect();
        let versions = &mut history.versions;
        let is_saved =
            !self.unsaved.remove(name) && versions.last().is_some_and(|it| it.hashes == hashes);
        // Two versions that differ only after their first bytes have the same hashes.
        let is_whole = hashes.iter().all(|(_, length)| *length <= HASHED_BYTES_MAX);
        versions.retain(|it| match &it.patterns {
            Some(known) => *known != patterns,
            None => !is_whole || it.hashes != hashes,
        });
        versions.push(Version { hashes, patterns: Some(patterns) });
        versions.drain(..versions.len().saturating_sub(VERSIONS_MAX));
        let folder = self.folder.clone().filter(|_| !is_saved)?;
        let (path, bytes) = (folder.join(format!("{name}.json")), serde_json::to_vec(history));
        Some(move || {
            private::create_folder(folder)?;
            atomic_file::replace(&path, &bytes?, 0o600, |_| Ok(()))
        })
    }

    pub(in crate::module) fn remove(&mut self, name: &str) {
        self.secrets.retain(|it, _| it.as_str() != name);
    }

    /// Whether this process has opened a version of the secret.
    pub(in crate::module) fn has(&self, name: &Name) -> bool {
        self.secrets.get(name).is_some_and(|it| it.versions.iter().any(|it| it.patterns.is_some()))
    }

    pub(in crate::module) fn mask(&self, text: &mut String, is_excerpt: bool) {
        if is_excerpt && let Some(file) = self.damaged.first() {
            let file = file.display();
            *text = format!("(hidden: {file} is damaged; remove it and restart the agent)");
        }
        let versions = self.secrets.values().flat_map(|it| &it.versions);
        let (known, earlier) =
            (versions.flat_map(|it| &it.patterns).flatten(), self.recognize(text));
        super::mask(text, known.chain(&earlier), is_excerpt);
    }

    /// The parts of a text that have the hashes of versions which this process has not opened.
    fn recognize(&self, text: &str) -> BTreeSet<String> {
        let mut wanted: BTreeMap<_, BTreeMap<_, usize>> = BTreeMap::new();
        for History { salt, versions } in self.secrets.values() {
            let unopened = versions.iter().filter(|it| it.patterns.is_none());
            for (hash, length) in unopened.flat_map(|it| &it.hashes) {
                let hashes =
                    wanted.entry((salt, (*length).clamp(1, HASHED_BYTES_MAX))).or_default();
                hashes.entry(hash).and_modify(|it| *it = *length.max(it)).or_insert(*length);
            }
        }
        let mut found = BTreeSet::new();
        for ((salt, width), hashes) in wanted {
            found.extend(text.as_bytes().windows(width).enumerate().filter_map(|(at, window)| {
                let end = at.saturating_add(*hashes.get(&hash(salt, window))?);
                text.get(at..text.ceil_char_boundary(end)).map(str::to_owned)
            }));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_hidden_while_hashes_are_damaged() {
        let (folder, mut output) = (tempfile::tempdir().unwrap(), "hunter2".to_owned());
        fs::write(folder.path().join("db.json"), "{").unwrap();
        Opened::load(folder.path().to_owned()).mask(&mut output, true);
        assert!(output.contains("db.json is damaged") && !output.contains("hunter2"), "{output}");
    }

    #[test]
    fn the_last_versions_are_masked_after_a_restart_and_are_not_on_disk() {
        for prefix in ["hünter", "postgres://a-rather-long-user-name:hünter"] {
            let (folder, name) = (tempfile::tempdir().unwrap(), Name::constant("db"));
            let start = || Opened::load(folder.path().to_owned());
            let version = |number: usize| format!("{prefix}{number:02}");
            let mut opened = start();
            for number in 0..=VERSIONS_MAX {
                opened = start();
                opened
                    .add(&name, version(number).as_bytes())
                    .map_or_default(|save| save().unwrap());
            }
            let mut text = [0, 1, VERSIONS_MAX].map(version).join(" ");
            opened.mask(&mut text, false);
            let oldest = if prefix == "hünter" { "hünter00" } else { "(secret)" };
            assert_eq!(text, format!("{oldest} (secret) (secret)"));
            assert!(!fs::read_to_string(folder.path().join("db.json")).unwrap().contains("nter"));
        }
    }
}
