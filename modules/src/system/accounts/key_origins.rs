//! Remembers which keys in Kraken's block somebody else has given to a user. An undo keeps those,
//! and their user.

use std::{collections::BTreeSet, path::Path};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    authorized_keys::KeyFiles,
    key_line::public_key,
    key_list::{KeyList, as_block, key_lines},
};
use crate::system::config_file;

/// With this many declared keys, all keys in the block count as declared.
const DECLARED_MAX: usize = 4_096;

/// If there is no record of them, all keys in the block count as declared.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyOrigins {
    /// The digests of all keys that have ever been declared.
    declared: BTreeSet<u64>,
    /// The lines that a declared key has replaced, each after the location of its key file.
    adopted: BTreeSet<(String, String)>,
}

fn digests<'a>(lines: impl IntoIterator<Item = &'a [u8]>) -> BTreeSet<u64> {
    lines.into_iter().filter_map(public_key).map(xxh3_64).collect()
}

fn is_among(line: impl AsRef<[u8]>, digests: &BTreeSet<u64>) -> bool {
    public_key(line.as_ref()).is_some_and(|it| digests.contains(&xxh3_64(it)))
}

impl KeyOrigins {
    pub(super) fn read(path: &Path) -> Self {
        let bytes = config_file::read(path).ok().flatten();
        bytes.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default()
    }

    /// Records that `keys` are written into the files `old`.
    pub(super) fn note(path: &Path, old: &KeyFiles, keys: &KeyList) {
        let before = Self::read(path);
        let after = before.clone().with(old, keys);
        // On a full disk, an outdated record would let a declared key survive its undo.
        if after != before && config_file::write(path, serde_json::to_vec(&after).ok()).is_err() {
            drop(std::fs::remove_file(path));
        }
    }

    fn with(mut self, old: &KeyFiles, keys: &KeyList) -> Self {
        let (inside, mut outside) = key_lines(&old.contents());
        let [had, declared] = [digests(inside), digests(keys.lines.iter().map(String::as_bytes))];
        self.adopted.retain(|(location, line)| {
            is_among(line, &declared) && (location != old.location() || is_among(line, &had))
        });
        outside.retain(|it| is_among(it, &declared) && !is_among(it, &had));
        let lines = outside.into_iter().map(|it| String::from_utf8_lossy(it.trim_ascii()));
        self.adopted.extend(lines.map(|it| (old.location().to_owned(), it.into_owned())));
        let room = DECLARED_MAX.saturating_sub(self.declared.len());
        self.declared.extend((&declared - &self.declared).into_iter().take(room));
        self
    }

    /// The lines that keep the keys which others have given to a user and which are now in the
    /// block, except those that `original` has. An undeclared key stays in a block, because another
    /// node with the same home directory may have written it, and then still has to remove it.
    pub(super) fn by_hand(&self, now: &KeyFiles, original: &KeyFiles) -> Vec<u8> {
        let (earlier, mut inside) = (key_lines(&original.contents()), key_lines(&now.contents()).0);
        let earlier = digests(earlier.0.into_iter().chain(earlier.1));
        inside.retain(|it| !is_among(it, &earlier));
        let has = digests(inside.iter().copied());
        let adopted =
            self.adopted.iter().filter(|it| it.0 == now.location() && is_among(&it.1, &has));
        let mut lines: Vec<u8> = adopted.flat_map(|it| it.1.bytes().chain([b'\n'])).collect();
        let is_known = (1..DECLARED_MAX).contains(&self.declared.len());
        inside.retain(|it| is_known && !is_among(it, &self.declared));
        lines.extend(as_block(&inside.concat()));
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::{super::authorized_keys::KeyFile, *};

    fn files(text: &[u8]) -> KeyFiles {
        let file = KeyFile { content: Some((text.to_vec(), 0o600)), ..KeyFile::default() };
        KeyFiles { mode: None, files: vec![file] }
    }

    fn declare(origins: &mut KeyOrigins, old: &KeyFiles, lines: &[&str]) -> KeyFiles {
        let lines = lines.iter().map(|it| (*it).to_owned()).collect();
        let keys = KeyList { lines, is_exclusive: false };
        *origins = origins.clone().with(old, &keys);
        old.with(&keys).0
    }

    #[test]
    fn a_key_that_was_added_by_hand_and_then_declared_stays_until_it_is_revoked() {
        let (mut origins, hand) = (KeyOrigins::default(), files(b"restrict t AAAAa\r\n"));
        let both = declare(&mut origins, &hand, &["t AAAAa", "t AAAAb"]);
        let both = declare(&mut origins, &both, &["t AAAAa", "t AAAAc"]);
        assert_eq!(origins.by_hand(&both, &files(b"")), b"restrict t AAAAa\n");
        assert_eq!(origins.by_hand(&both, &hand), b"");
        let revoked = declare(&mut origins, &both, &["t AAAAc"]);
        let again = declare(&mut origins, &revoked, &["t AAAAa"]);
        assert_eq!(origins.by_hand(&again, &files(b"")), b"");
    }

    #[test]
    fn only_a_key_that_was_never_declared_is_foreign_in_the_block() {
        let (mut origins, none) = (KeyOrigins::default(), files(b""));
        let now = files(&as_block(b"t AAAAa\nt AAAAb\nt AAAAc\n"));
        assert_eq!(origins.by_hand(&now, &none), b"");
        declare(&mut origins, &none, &["t AAAAa"]);
        declare(&mut origins, &none, &["t AAAAb"]);
        assert_eq!(origins.by_hand(&now, &none), as_block(b"t AAAAc\n"));
        origins.declared.extend(0..DECLARED_MAX as u64 - 3);
        assert_eq!(origins.by_hand(&now, &none), as_block(b"t AAAAc\n"));
        declare(&mut origins, &none, &["t AAAAd", "t AAAAe"]);
        assert_eq!((origins.by_hand(&now, &none).len(), origins.declared.len()), (0, DECLARED_MAX));
    }
}
