//! What the ledger has about one thing, and which of its versions an undo goes back to.

use std::collections::{BTreeMap, BTreeSet};

use kraken_engine::model::time::Millis;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{STATE, Snapshot};
use crate::module::resource::{
    Values,
    roster::{Claim, Roster},
};

/// Among the versions of a revert: the one from before Kraken removed the thing.
const REMOVED: &str = "kraken.removed";
/// How many of the latest versions are kept, besides the originals.
const RECENT_VERSIONS_MAX: usize = 4;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Entry {
    pub(super) identity: String,
    /// The key in Cfg that manages it, or managed it last.
    pub(super) name: String,
    pub(super) versions: BTreeMap<u32, Version>,
    /// For each setting that the resource has ever had: the version from before that.
    first: BTreeMap<String, u32>,
    /// For each setting that it has now: the version from before it was last added.
    latest: BTreeMap<String, u32>,
    /// The version from before Kraken last removed the thing.
    removed: Option<u32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Version {
    pub(super) at: Millis,
    pub(super) exists: bool,
    pub(super) settings: Values,
    /// Of its data, if it has any.
    pub(super) checksum: Option<u64>,
    pub(super) is_secret: bool,
}

/// One thing to take back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Revert {
    /// The thing.
    pub identity: String,
    /// The version from which each setting is restored. `state` says whether the thing exists.
    pub versions: BTreeMap<String, u32>,
    /// Whether the thing is no longer managed afterwards.
    pub ends: bool,
    /// Whether all other settings are restored too, from the [base](Self::base).
    pub is_exact: bool,
}

pub(super) fn checksum(data: &[u8]) -> Option<u64> {
    (!data.is_empty()).then(|| xxh3_64(data))
}

impl Version {
    pub(super) fn of(snapshot: &Snapshot, at: Millis) -> Self {
        let Snapshot { exists, settings, data, is_secret } = snapshot;
        Self {
            at,
            exists: *exists,
            settings: settings.clone(),
            checksum: checksum(data),
            is_secret: *is_secret,
        }
    }
}

impl Entry {
    pub(super) fn new(identity: &str) -> Self {
        Self { identity: identity.to_owned(), ..Self::default() }
    }

    pub(super) fn covers(&self, keys: &BTreeSet<String>) -> bool {
        keys.iter().all(|key| self.latest.contains_key(key))
    }

    pub(super) fn existed(&self) -> Option<bool> {
        Some(self.versions.get(self.latest.get(STATE)?)?.exists)
    }

    /// Returns the number of the version, unless it repeats the last one.
    pub(super) fn save(
        &mut self,
        claim: &Claim,
        version: Version,
        is_removal: bool,
    ) -> Option<u32> {
        let last = self.versions.last_key_value();
        let is_new =
            last.is_none_or(|(_, last)| Version { at: last.at, ..version.clone() } != *last);
        let number = last.map_or(0, |it| *it.0) + u32::from(is_new);
        if self.latest.is_empty() {
            self.name.clone_from(&claim.name);
        }
        // A removal that is retried has already changed the thing.
        if is_removal && version.exists {
            self.removed.get_or_insert(number);
        }
        self.versions.entry(number).or_insert(version);
        for key in &claim.keys {
            self.first.entry(key.clone()).or_insert(number);
            self.latest.entry(key.clone()).or_insert(number);
        }
        is_new.then_some(number)
    }

    /// Drops the versions beyond the limit, and returns their numbers.
    pub(super) fn trim(&mut self) -> Vec<u32> {
        let recent = self.versions.keys().rev().take(RECENT_VERSIONS_MAX);
        let originals = self.first.values().chain(self.latest.values()).chain(&self.removed);
        let kept: BTreeSet<u32> = recent.chain(originals).copied().chain([1]).collect();
        self.versions.extract_if(.., |number, _| !kept.contains(number)).map(|it| it.0).collect()
    }

    /// The entry for a new Cfg, if it changes.
    pub(super) fn following(&self, roster: &Roster) -> Option<Self> {
        if self.first.is_empty() && self.removed.is_none() || roster.pending.contains(&self.name) {
            return None;
        }
        let mut next = self.clone();
        match roster.claims.get(&self.identity) {
            Some(claim) => {
                next.name.clone_from(&claim.name);
                next.latest.retain(|key, _| claim.keys.contains(key));
                next.removed.take_if(|_| !roster.absent.contains(&claim.name));
            }
            // Its resource now has another identity. An undo of that resource restores both.
            None if roster.enforced.contains(&self.name) => next.latest.clear(),
            None => (next.first, next.latest, next.removed) = <_>::default(),
        }
        (next != *self).then_some(next)
    }

    /// Takes everything back: since the resource came if that `leaves`, or else since it got this
    /// identity.
    pub(super) fn whole_revert(&self, leaves: bool) -> Revert {
        let mut versions = if leaves { &self.first } else { &self.latest }.clone();
        versions.extend(
            self.removed.filter(|_| !versions.is_empty()).map(|it| (REMOVED.to_owned(), it)),
        );
        Revert {
            identity: self.identity.clone(),
            versions,
            ends: true,
            is_exact: self.removed.is_some(),
        }
    }

    /// Takes some settings back. `state` stands for a removal.
    pub(super) fn revert_of<'a>(&self, keys: impl Iterator<Item = &'a str>) -> Revert {
        let version =
            |key: &str| if key == STATE { self.removed } else { self.latest.get(key).copied() };
        let versions: BTreeMap<_, _> =
            keys.filter_map(|key| Some((key.to_owned(), version(key)?))).collect();
        Revert {
            identity: self.identity.clone(),
            is_exact: versions.contains_key(STATE),
            versions,
            ends: false,
        }
    }

    pub(super) fn finish(&mut self, revert: &Revert) {
        let stays =
            |key: &String| !revert.ends && (key == STATE || !revert.versions.contains_key(key));
        self.first.retain(|key, number| {
            stays(key) || !revert.ends && revert.versions.get(key) != Some(number)
        });
        self.latest.retain(|key, _| stays(key));
        self.removed.take_if(|_| revert.ends || revert.is_exact);
    }
}

impl Revert {
    /// The version of the settings that have none of their own. After a removal that is the latest
    /// one, because others may have changed what Kraken did not manage.
    pub fn base(&self) -> Option<u32> {
        self.versions.get(REMOVED).or_else(|| self.versions.get(STATE)).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(keys: &[&str]) -> Claim {
        let keys = keys.iter().chain(&[STATE]).map(|it| (*it).to_owned()).collect();
        Claim { name: "a".to_owned(), identity: "/a".to_owned(), keys }
    }

    fn change(entry: &mut Entry, keys: &[&str], before: u8) {
        let mut roster = Roster::default();
        roster.claims.insert("/a".to_owned(), claim(keys));
        *entry = entry.following(&roster).unwrap_or(entry.clone());
        let snapshot = Snapshot { exists: true, data: vec![before], ..Snapshot::default() };
        entry.save(&claim(keys), Version::of(&snapshot, Millis::ZERO), false);
        entry.trim();
    }

    #[test]
    fn originals_outlast_any_number_of_changes() {
        let mut entry = Entry::new("/a");
        for (keys, before) in [(&["x"][..], 1), (&[], 2), (&["x"], 3), (&["x"], 3)] {
            change(&mut entry, keys, before);
        }
        (4..=20).for_each(|before| change(&mut entry, &["x"], before));
        assert_eq!(entry.versions.keys().copied().collect::<Vec<_>>(), [1, 3, 17, 18, 19, 20]);
        assert_eq!(entry.whole_revert(true).versions["x"], 1);
        assert_eq!(entry.revert_of(["x"].into_iter()).versions["x"], 3);
    }

    #[test]
    fn a_second_takeover_has_its_own_original() {
        let mut entry = Entry::new("/a");
        change(&mut entry, &["x"], 1);
        entry = entry.following(&Roster::default()).unwrap();
        assert_eq!(entry.existed(), None);
        change(&mut entry, &["x"], 2);
        assert_eq!(entry.whole_revert(true).versions["x"], 2);
    }
}
