//! What the ledger has about one thing, and which of its versions an undo goes back to.

use std::collections::{BTreeMap, BTreeSet};

use kraken_engine::model::{id::Revision, time::Millis};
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
/// For how many locations of one identity originals are kept: the first and the latest ones.
const LOCATIONS_MAX: usize = 8;
/// For how many ended takeovers of a thing or a setting originals are kept: the first and the
/// latest ones.
const TAKEOVERS_MAX: usize = 4;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Entry {
    pub(super) identity: String,
    /// The key in Cfg that manages it, or managed it last.
    pub(super) name: String,
    pub(super) versions: BTreeMap<u32, Version>,
    /// Whether it differed from its declaration when it was first saved. Then that version is not
    /// Kraken's own work.
    #[serde(default)]
    pub(super) has_differed: bool,
    /// If Kraken has changed it: its settings when it was last enforced.
    #[serde(default)]
    pub(super) left: Option<Values>,
    /// Whether it was absent, as declared, when it was last enforced.
    #[serde(default)]
    pub(super) is_removed: bool,
    /// The resources that followed it when it was last declared.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) followers: Followers,
    /// The undo that was done, but still marked in Cfg, when its latest version was saved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) undone: Option<Revision>,
    /// By [location](Claim::location).
    #[serde(default)]
    originals: BTreeMap<String, Originals>,
}

/// By prefix: whether a follower is restarted, and not only reloaded.
pub(super) type Followers = BTreeMap<String, bool>;

/// The versions that an undo goes back to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Originals {
    /// The revision at which the takeover began.
    began: i64,
    /// The takeovers that have ended without an undo, oldest first: their `began` and `first`.
    ended: Vec<(i64, BTreeMap<String, u32>)>,
    /// For each setting that the resource has had since it is enforced: the version from before.
    first: BTreeMap<String, u32>,
    /// For each time that a setting was added, or the thing [removed](REMOVED): the revision, and
    /// the version from before.
    added: BTreeMap<String, Vec<(i64, u32)>>,
    /// For each setting that it has now: the version from before it was last added.
    latest: BTreeMap<String, u32>,
    /// What `first` had before the resource went into observe mode.
    suspended: BTreeMap<String, u32>,
    /// The version from before Kraken last removed the thing.
    removed: Option<u32>,
    /// The same for a removal after which Kraken has created the thing anew.
    replaced: Option<u32>,
    /// The settings that Kraken has changed.
    changed: BTreeSet<String>,
}

/// How far a revert goes back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Since {
    /// To before the resource got its identity.
    Identity,
    /// To when it was last only observed.
    Enforced,
    /// To before it was declared.
    Declared,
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
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Revert {
    /// The thing.
    pub identity: String,
    /// Its [location](Claim::location).
    pub location: String,
    /// The version from which each setting is restored. `state` says whether the thing exists.
    pub versions: BTreeMap<String, u32>,
    /// Whether the thing is no longer managed afterwards.
    pub ends: bool,
    /// Whether all other settings are restored too, from the [base](Self::base).
    pub is_exact: bool,
    /// The revision that a rollback returns to.
    pub back_to: Option<i64>,
    /// Whether the resource has had this identity before, and a further undo needs that original.
    pub keeps_original: bool,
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

impl Originals {
    fn numbers(&self) -> impl Iterator<Item = u32> {
        let maps = [&self.first, &self.latest, &self.suspended];
        maps.into_iter()
            .chain(self.ended.iter().map(|it| &it.1))
            .flat_map(BTreeMap::values)
            .chain(self.added.values().flatten().map(|it| &it.1))
            .chain(&self.removed)
            .chain(&self.replaced)
            .copied()
    }

    /// Ends the takeover. Only a rollback to before it still restores its originals.
    fn end(&mut self) {
        let (first, mut ended) = (self.since(Since::Declared), std::mem::take(&mut self.ended));
        ended.extend((!first.is_empty()).then_some((self.began, first)));
        if ended.len() > TAKEOVERS_MAX {
            ended.remove(1);
        }
        let Self { added, changed, .. } = std::mem::take(self);
        *self = Self { ended, added, changed, ..Self::default() };
    }

    /// The version from before a key was first added after a revision.
    fn added_after(&self, key: &str, revision: Option<i64>) -> Option<u32> {
        Some(self.added.get(key)?.iter().find(|it| revision.is_some_and(|to| to < it.0))?.1)
    }

    fn since(&self, since: Since) -> BTreeMap<String, u32> {
        match since {
            Since::Identity => self.latest.clone(),
            Since::Enforced => self.first.clone(),
            Since::Declared => {
                self.first.clone().into_iter().chain(self.suspended.clone()).collect()
            }
        }
    }
}

impl Entry {
    pub(super) fn new(identity: &str) -> Self {
        Self { identity: identity.to_owned(), ..Self::default() }
    }

    pub(super) fn covers(&self, claim: &Claim) -> bool {
        let originals = self.originals.get(&claim.location);
        claim.keys.iter().all(|key| originals.is_some_and(|it| it.latest.contains_key(key)))
    }

    pub(super) fn existed(&self) -> Option<bool> {
        Some(self.versions.get(self.originals.get("")?.latest.get(STATE)?)?.exists)
    }

    /// The revision of its latest takeover.
    pub(super) fn began(&self) -> Option<i64> {
        let all = self.originals.values();
        all.flat_map(|it| it.ended.iter().map(|ended| ended.0).chain([it.began])).max()
    }

    /// The revision at which a key was added, if a rollback restores it from before that.
    pub(super) fn added_at(&self, revert: &Revert, key: &str) -> Option<i64> {
        let to = revert.back_to.filter(|_| revert.versions.contains_key(key))?;
        let added = self.originals.get(&revert.location)?.added.get(key)?;
        added.iter().map(|it| it.0).find(|it| to < *it)
    }

    /// The revision of the earliest takeover or change that a rollback takes back.
    pub(super) fn first_undone(&self, revert: &Revert) -> Option<i64> {
        let (it, to) = (self.originals.get(&revert.location)?, revert.back_to?);
        let added = it.added.values().flatten().map(|it| it.0);
        let passed = it.ended.iter().map(|it| it.0).chain(added).filter(|it| to < *it);
        passed.chain((!it.since(Since::Declared).is_empty()).then_some(it.began)).min()
    }

    pub(super) fn keys(&self) -> Vec<String> {
        self.originals.values().flat_map(|it| it.since(Since::Declared).into_keys()).collect()
    }

    /// Whether Kraken has created or changed it.
    pub(super) fn is_changed(&self) -> bool {
        self.existed() == Some(false) || self.originals.values().any(|it| !it.changed.is_empty())
    }

    pub(super) fn is_untouched(&self, key: &str) -> bool {
        self.originals.values().all(|it| !it.latest.contains_key(key) && !it.changed.contains(key))
    }

    /// Notes the revision of a takeover, unless one is under way.
    fn begin(&mut self, claim: &Claim, revision: i64) {
        let it = self.originals.entry(claim.location.clone()).or_default();
        if it.since(Since::Declared).is_empty() && !claim.keys.is_empty() {
            it.began = revision;
            // After a restore from a backup, revisions are used again.
            it.ended.retain(|ended| ended.0 < revision);
        }
    }

    /// Returns the number of the version, unless it repeats the last one.
    pub(super) fn save(
        &mut self,
        claim: &Claim,
        version: Version,
        is_removal: bool,
        revision: i64,
    ) -> Option<u32> {
        self.begin(claim, revision);
        let last = self.versions.last_key_value();
        let is_new =
            last.is_none_or(|(_, last)| Version { at: last.at, ..version.clone() } != *last);
        let number = last.map_or(0, |it| *it.0) + u32::from(is_new);
        if self.originals.values().all(|it| it.latest.is_empty()) {
            self.name.clone_from(&claim.name);
        }
        let originals = self.originals.entry(claim.location.clone()).or_default();
        originals.changed.extend(claim.changes.iter().cloned());
        // A removal that is retried has already changed the thing.
        let removes = is_removal && version.exists && originals.removed.is_none();
        originals.removed = originals.removed.or(removes.then_some(number));
        self.versions.entry(number).or_insert(version);
        let new =
            claim.keys.iter().filter(|it| *it != STATE && !originals.latest.contains_key(*it));
        for key in new.map(String::as_str).chain(removes.then_some(REMOVED)) {
            let added = originals.added.entry(key.to_owned()).or_default();
            added.retain(|it| it.0 < revision);
            added.push((revision, number));
            if added.len() > TAKEOVERS_MAX {
                added.remove(1);
            }
        }
        for key in &claim.keys {
            originals.first.entry(key.clone()).or_insert(number);
            originals.latest.entry(key.clone()).or_insert(number);
        }
        is_new.then_some(number)
    }

    /// Drops the versions beyond the limits, and returns their numbers.
    pub(super) fn trim(&mut self) -> Vec<u32> {
        self.originals.retain(|_, it| it.numbers().next().is_some());
        if self.originals.len() > LOCATIONS_MAX {
            let by_age: BTreeSet<_> =
                self.originals.iter().map(|(at, it)| (it.numbers().max(), at.clone())).collect();
            self.originals.remove(&by_age.into_iter().nth(1).unwrap_or_default().1);
        }
        let recent = self.versions.keys().rev().take(RECENT_VERSIONS_MAX).copied();
        let originals = self.originals.values().flat_map(Originals::numbers);
        let kept: BTreeSet<u32> = recent.chain(originals).chain([1]).collect();
        self.versions.extract_if(.., |number, _| !kept.contains(number)).map(|it| it.0).collect()
    }

    /// The entry for a new Cfg, if it changes. It waits while one of its keys `is_pending`.
    pub(super) fn following(
        &self,
        roster: &Roster,
        is_pending: impl Fn(&str) -> bool,
    ) -> Option<Self> {
        let heir = roster.claims.get(&self.identity).map_or(&self.name, |it| &it.name);
        if self.originals.is_empty() && self.undone.is_none()
            || is_pending(&self.name)
            || is_pending(heir)
        {
            return None;
        }
        let mut next = self.clone();
        next.undone.take_if(|_| !roster.pending.contains(&self.name));
        for it in next.originals.values_mut() {
            if let Some(claim) = roster.claims.get(&self.identity) {
                next.name.clone_from(&claim.name);
                it.latest.retain(|key, _| claim.keys.contains(key));
                let removed = it.removed.take_if(|_| !roster.absent.contains(&claim.name));
                it.replaced = it.replaced.or(removed);
            } else if let Some(name) = roster.observed.get(&self.identity) {
                next.name.clone_from(name);
                it.suspended = it.since(Since::Declared);
                (it.first, it.latest) = <_>::default();
            } else if roster.enforced.contains(&self.name) {
                // Its resource now has another identity. An undo of that resource restores both.
                it.latest.clear();
            } else if let Some(name) = roster.restored.get(&self.identity) {
                // The node has missed the write that gave the thing to that key.
                next.name.clone_from(name);
            } else {
                it.end();
            }
        }
        (next != *self).then_some(next)
    }

    /// Takes all settings back in each location, also those of ended takeovers after `back_to`.
    pub(super) fn whole_reverts(
        &self,
        since: Since,
        back_to: Option<i64>,
    ) -> impl Iterator<Item = Revert> {
        self.originals.iter().map(move |(location, it)| {
            let began_later = back_to.is_some_and(|to| to < it.began);
            let since = if began_later { Since::Declared } else { since };
            let mut versions = it.since(since);
            let passed = it.ended.iter().filter(|ended| back_to.is_some_and(|to| to < ended.0));
            versions.extend(passed.rev().flat_map(|ended| ended.1.clone()));
            // A removal stays if it came before the point to which the revert goes back.
            let is_passed = |number: &u32| {
                since == Since::Declared || versions.values().min().is_some_and(|it| it <= number)
            };
            let replaced = it.added_after(REMOVED, back_to).or(it.replaced.filter(is_passed));
            let removed =
                replaced.or(it.removed.filter(is_passed)).filter(|_| !versions.is_empty());
            for number in versions.values_mut() {
                *number = replaced.map_or(*number, |replaced| replaced.min(*number));
            }
            versions.extend(removed.map(|it| (REMOVED.to_owned(), it)));
            let has_returned = || it.latest.iter().any(|(key, now)| it.first.get(key) != Some(now));
            Revert {
                identity: self.identity.clone(),
                location: location.clone(),
                keeps_original: since == Since::Identity && (back_to.is_some() || has_returned()),
                versions,
                ends: true,
                is_exact: removed.is_some(),
                back_to,
            }
        })
    }

    /// Takes some settings back, in each location. `state` stands for a removal. A setting that was
    /// added after `back_to` need not be declared any more.
    pub(super) fn reverts_of(
        &self,
        keys: &[&str],
        back_to: Option<i64>,
    ) -> impl Iterator<Item = Revert> {
        self.originals.iter().map(move |(location, it)| {
            let version = |key: &str| match key {
                STATE => it.added_after(REMOVED, back_to).or(it.removed),
                _ => it.added_after(key, back_to).or(it.latest.get(key).copied()),
            };
            let versions: BTreeMap<_, _> =
                keys.iter().filter_map(|key| Some(((*key).to_owned(), version(key)?))).collect();
            let (identity, location) = (self.identity.clone(), location.clone());
            let is_exact = versions.contains_key(STATE);
            Revert { identity, location, versions, is_exact, back_to, ..Revert::default() }
        })
    }

    pub(super) fn finish(&mut self, revert: &Revert) {
        let Some(it) = self.originals.get_mut(&revert.location) else { return };
        let stays =
            |key: &String| !revert.ends && (key == STATE || !revert.versions.contains_key(key));
        let is_other = |key: &String, number: &u32| revert.versions.get(key) != Some(number);
        it.first.retain(|key, number| {
            revert.keeps_original || stays(key) || !revert.ends && is_other(key, number)
        });
        it.suspended.retain(|key, number| {
            stays(key) || revert.versions.get(key).is_none_or(|restored| *number < *restored)
        });
        it.latest.retain(|key, _| stays(key));
        it.added.retain(|key, all| {
            let number = revert.versions.get(key).copied();
            let number = number.or(revert.base().filter(|_| key == REMOVED));
            all.retain(|added| number.is_none_or(|number| added.1 < number));
            !all.is_empty()
        });
        // An earlier takeover may have the same version, and a later rollback still needs it.
        it.ended.retain(|ended| !revert.ends || revert.back_to.is_none_or(|to| ended.0 <= to));
        let is_whole = revert.ends && it.suspended.is_empty();
        it.removed.take_if(|_| is_whole || revert.is_exact);
        it.replaced.take_if(|replaced| is_whole || revert.versions.get(REMOVED) == Some(replaced));
    }

    /// Ends the takeover. The versions stay.
    pub(super) fn release(&mut self) {
        for it in self.originals.values_mut() {
            let original = it.first.get(STATE).and_then(|number| self.versions.get(number));
            if original.is_some_and(|it| it.exists) {
                it.end();
            } else if original.is_some() {
                // A rollback may still need what an earlier takeover has removed.
                it.added.retain(|_, all| {
                    all.retain(|added| added.0 < it.began);
                    !all.is_empty()
                });
            }
            (it.first, it.latest, it.removed, it.replaced) = <_>::default();
        }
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
mod tests;
