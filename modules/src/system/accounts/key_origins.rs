//! Remembers which keys of a user are Kraken's. An undo removes those wherever they are, and keeps
//! the others and their user.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    Table,
    authorized_keys::KeyFiles,
    key_line::public_key,
    key_list::{KeyList, key_lines, without_block},
};
use crate::system::config_file;

/// With this many declared keys, all keys in the block count as declared.
const DECLARED_MAX: usize = 4_096;

/// If there is no record of them, all keys in the block count as declared.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyOrigins {
    /// The digests of all keys that have ever been declared.
    declared: BTreeSet<u64>,
    /// Those of the latest declaration.
    latest: BTreeSet<u64>,
    /// The lines that a declared key has replaced, each after the location of its key file.
    adopted: BTreeSet<(String, String)>,
    /// The ids that the user has had, each with all names that it had then.
    #[serde(default)]
    pub(super) accounts: BTreeMap<String, BTreeSet<String>>,
    /// Whether its key file had a block when keys were first declared, as after a rename.
    #[serde(default)]
    pub(super) has_inherited: bool,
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

    /// Records that `keys` are written into the files `old` of an account.
    pub(super) fn note(
        path: &Path,
        (row, users): (&[String], &Table),
        old: &KeyFiles,
        keys: &KeyList,
    ) {
        let before = Self::read(path);
        let mut after = before.clone().with(old, keys, || old.may_be_shared());
        let names = users.values().filter(|it| it[2] == row[2]).map(|it| it[0].clone());
        after.accounts.insert(row[2].clone(), names.collect());
        // On a full disk, an outdated record would let a declared key survive its undo.
        if after != before && config_file::write(path, serde_json::to_vec(&after).ok()).is_err() {
            drop(std::fs::remove_file(path));
        }
    }

    /// `is_shared` says whether other nodes may write to the files too.
    fn with(mut self, old: &KeyFiles, keys: &KeyList, is_shared: impl Fn() -> bool) -> Self {
        let (mut inside, mut outside) = key_lines(&old.contents());
        let [had, declared] =
            [digests(inside.iter().copied()), digests(keys.lines.iter().map(String::as_bytes))];
        self.has_inherited |=
            self.accounts.is_empty() && self.declared.is_empty() && !had.is_empty();
        let all = &had | &digests(outside.iter().copied());
        self.adopted.retain(|(location, line)| {
            (is_among(line, &declared) || keys.given_back.contains(line))
                && (location != old.location() || is_among(line, &all))
        });
        // One that was declared already has only been moved out of the block, or copied.
        let new = &(&declared - &had) - &self.latest;
        outside.retain(|it| is_among(it, &new));
        inside.retain(|it| is_among(it, &declared) && self.is_foreign(it));
        // If there is nothing to write in a shared home, another node has done so.
        if !inside.is_empty() && old.with(keys).0.contents() == old.contents() && is_shared() {
            inside.clear();
        }
        let lines =
            outside.into_iter().chain(inside).map(|it| String::from_utf8_lossy(it.trim_ascii()));
        self.adopted.extend(lines.map(|it| (old.location().to_owned(), it.into_owned())));
        let room = DECLARED_MAX.saturating_sub(self.declared.len());
        self.declared.extend((&declared - &self.declared).into_iter().take(room));
        Self { latest: declared, ..self }
    }

    /// The accounts that have an id which a user has lost, and a name that it did not have then.
    pub(super) fn heirs<'a>(&self, name: &str, users: &'a Table) -> Vec<&'a [String]> {
        let is_lost = |id: &String| users.get(name).is_none_or(|own| own[2] != *id);
        if !self.accounts.keys().any(is_lost) {
            return Vec::new();
        }
        let is_heir = |row: &&Vec<String>| {
            self.accounts.get(&row[2]).is_some_and(|names| !names.contains(&row[0]))
                && is_lost(&row[2])
        };
        users.values().filter(is_heir).map(Vec::as_slice).collect()
    }

    /// Whether key files have a block with a key that was declared.
    pub(super) fn has_own_block(&self, now: &KeyFiles) -> bool {
        key_lines(&now.contents()).0.iter().any(|it| is_among(it, &self.declared))
    }

    /// Whether a line in the block has a key that was never declared.
    fn is_foreign(&self, line: &[u8]) -> bool {
        (1..DECLARED_MAX).contains(&self.declared.len()) && !is_among(line, &self.declared)
    }

    /// The lines with the keys that others have given to a user and that are now in the block.
    fn by_hand(&self, now: &KeyFiles) -> Vec<String> {
        let inside = key_lines(&now.contents()).0;
        let has = digests(inside.iter().copied());
        let adopted =
            self.adopted.iter().filter(|it| it.0 == now.location() && is_among(&it.1, &has));
        let foreign = inside.into_iter().filter(|it| self.is_foreign(it));
        let foreign = foreign.map(|it| String::from_utf8_lossy(it.trim_ascii()).into_owned());
        adopted.map(|it| it.1.clone()).chain(foreign).collect()
    }

    /// Of those lines, the ones with a key that an undo has taken from the declaration.
    pub(super) fn given_back(
        &self,
        now: &KeyFiles,
        keys: &KeyList,
        undone: &[&str],
    ) -> Vec<String> {
        let undone = &digests(undone.iter().map(|it| it.as_bytes()))
            - &digests(keys.lines.iter().map(String::as_bytes));
        let mut lines = self.by_hand(now);
        lines.retain(|it| is_among(it, &undone) && !keys.is_exclusive);
        lines
    }

    /// Key files without the block and without copies of the declared keys, but with the keys that
    /// others have put there. The keys of `original` stay as they are.
    pub(super) fn without_own(&self, now: &KeyFiles, original: &KeyFiles) -> Vec<Vec<u8>> {
        let (inside, outside) = key_lines(&original.contents());
        let earlier = digests(inside.into_iter().chain(outside));
        let own =
            &(&self.latest - &earlier) - &digests(self.adopted.iter().map(|it| it.1.as_bytes()));
        let mut by_hand = self.by_hand(now);
        by_hand.retain(|it| !is_among(it, &earlier));
        let clean = |file: &[u8]| {
            let by_hand = std::mem::take(&mut by_hand);
            without_block(file, |it| is_among(it, &own), &by_hand)
        };
        now.contents().into_iter().map(clean).collect()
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
        let keys = KeyList { lines, ..KeyList::default() };
        *origins = origins.clone().with(old, &keys, || false);
        old.with(&keys).0
    }

    fn undone(origins: &KeyOrigins, now: &KeyFiles, original: &[u8]) -> String {
        String::from_utf8(origins.without_own(now, &files(original)).concat()).unwrap()
    }

    #[test]
    fn a_key_that_was_added_by_hand_and_then_declared_stays_until_it_is_revoked() {
        let (mut origins, hand) = (KeyOrigins::default(), b"restrict t AAAAa\r\n");
        let both = declare(&mut origins, &files(hand), &["t AAAAa", "t AAAAb"]);
        let both = declare(&mut origins, &both, &["t AAAAa", "t AAAAc"]);
        assert_eq!(undone(&origins, &both, b""), "restrict t AAAAa\n");
        assert_eq!(undone(&origins, &both, hand), "");
        let both = declare(&mut origins, &files(b"t AAAAa\nt AAAAc\n"), &["t AAAAa", "t AAAAc"]);
        assert_eq!(undone(&origins, &both, b""), "restrict t AAAAa\n");
        let revoked = declare(&mut origins, &both, &["t AAAAc"]);
        let again = declare(&mut origins, &revoked, &["t AAAAa"]);
        assert_eq!(undone(&origins, &again, b""), "");
    }

    #[test]
    fn a_key_that_is_in_the_block_when_it_is_declared_is_krakens_only_in_a_shared_home() {
        let mut origins = KeyOrigins::default();
        declare(&mut origins, &files(b""), &["t AAAAa"]);
        let now = files(b"# BEGIN kraken\nt AAAAa\nt AAAAb\n# END kraken\n");
        let keys = KeyList { lines: vec!["t AAAAa".into(), "t AAAAb".into()], ..<_>::default() };
        for (is_shared, rest) in [(false, "t AAAAb\n"), (true, "")] {
            assert_eq!(undone(&origins.clone().with(&now, &keys, || is_shared), &now, b""), rest);
        }
    }

    #[test]
    fn only_a_key_that_was_never_declared_is_foreign_in_the_block() {
        let (mut origins, none) = (KeyOrigins::default(), files(b""));
        let now = files(b"t AAAAb\n# BEGIN kraken\nt AAAAa\nt AAAAb\nt AAAAc\n# END kraken\n");
        assert_eq!(undone(&origins, &now, b""), "t AAAAb\n");
        declare(&mut origins, &none, &["t AAAAa"]);
        declare(&mut origins, &none, &["t AAAAb"]);
        assert_eq!(undone(&origins, &now, b""), "t AAAAc\n");
        let mut adopting = origins.clone();
        let both = declare(&mut adopting, &now, &["t AAAAb", "t AAAAc"]);
        assert_eq!(undone(&adopting, &both, b""), "t AAAAc\n");

        origins.declared.extend(0..DECLARED_MAX as u64 - 3);
        assert_eq!(origins.by_hand(&now), ["t AAAAc"]);
        declare(&mut origins, &none, &["t AAAAd", "t AAAAe"]);
        assert_eq!((origins.by_hand(&now).len(), origins.declared.len()), (0, DECLARED_MAX));
    }
}
