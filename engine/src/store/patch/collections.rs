//! Patches of maps, sets and lists.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet, VecDeque},
};

use imbl::{OrdMap, OrdSet, Vector, ordmap, ordset};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Differ, Mismatch, Patch, Patchable, Sources, decode, encode};

/// The key of a map, or the element of a set.
trait Key: Ord + Clone + Serialize + DeserializeOwned {}

impl<K: Ord + Clone + Serialize + DeserializeOwned> Key for K {}

/// Collects the patch of a map.
struct EntryPatches<'a, K> {
    put: Vec<(Vec<&'a K>, Patch)>,
    deleted: Vec<&'a K>,
}

impl<'a, K: Key> EntryPatches<'a, K> {
    fn new() -> Self {
        Self { put: Vec::new(), deleted: Vec::new() }
    }

    fn put(&mut self, key: &'a K, patch: Option<Patch>) {
        match (self.put.last_mut(), patch) {
            (Some((keys, last)), Some(patch)) if *last == patch => keys.push(key),
            (_, Some(patch)) => self.put.push((vec![key], patch)),
            (_, None) => {}
        }
    }

    fn finish(self, is_new: bool) -> Option<Patch> {
        (is_new || !self.put.is_empty() || !self.deleted.is_empty()).then(|| {
            let put = self.put.into_iter().map(|(keys, patch)| (encode(&keys), patch));
            Patch::Entries(put.collect(), encode(&self.deleted))
        })
    }
}

/// The keys of a map's patch, each with the patch of its value, or `None` if it is deleted.
fn entries<K: Key>(patch: &Patch) -> Result<Vec<(K, Option<&Patch>)>, Mismatch> {
    let Patch::Entries(put, deleted) = patch else { return Err(Mismatch::expected("a map")) };
    let mut all = Vec::new();
    for (keys, patch) in put.iter().map(|it| (&it.0, Some(&it.1))).chain([(deleted, None)]) {
        all.extend(decode::<Vec<K>>(keys)?.into_iter().map(|key| (key, patch)));
    }
    Ok(all)
}

impl<K: Key, V: Patchable + Clone> Patchable for BTreeMap<K, V> {
    fn diff(old: Option<&Self>, new: &Self, differ: &mut Differ<'_>) -> Option<Patch> {
        let mut patches = EntryPatches::new();
        for (key, value) in new {
            patches.put(key, V::diff(old.and_then(|it| it.get(key)), value, differ));
        }
        let keys = old.into_iter().flat_map(BTreeMap::keys);
        patches.deleted.extend(keys.filter(|it| !new.contains_key(it)));
        patches.finish(old.is_none())
    }

    fn patch(old: Option<&Self>, patch: &Patch, sources: &Sources<'_>) -> Result<Self, Mismatch> {
        let mut map = old.cloned().unwrap_or_default();
        for (key, patch) in entries::<K>(patch)? {
            let before = map.remove(&key);
            if let Some(patch) = patch {
                map.insert(key, V::patch(before.as_ref(), patch, sources)?);
            }
        }
        Ok(map)
    }
}

impl<K: Key, V: Patchable + Clone + PartialEq> Patchable for OrdMap<K, V> {
    fn diff(old: Option<&Self>, new: &Self, differ: &mut Differ<'_>) -> Option<Patch> {
        if old.is_some_and(|it| it.ptr_eq(new)) {
            return None;
        }
        let (empty, mut patches) = (Self::new(), EntryPatches::new());
        for item in old.unwrap_or(&empty).diff(new) {
            match item {
                ordmap::DiffItem::Add(key, new) => patches.put(key, V::diff(None, new, differ)),
                ordmap::DiffItem::Update { old, new } => {
                    patches.put(new.0, V::diff(Some(old.1), new.1, differ));
                }
                ordmap::DiffItem::Remove(key, _) => patches.deleted.push(key),
            }
        }
        patches.finish(old.is_none())
    }

    fn patch(old: Option<&Self>, patch: &Patch, sources: &Sources<'_>) -> Result<Self, Mismatch> {
        let mut map = old.cloned().unwrap_or_default();
        for (key, patch) in entries::<K>(patch)? {
            match patch.map(|it| V::patch(map.get(&key), it, sources)).transpose()? {
                Some(value) => map.insert(key, value),
                None => map.remove(&key),
            };
        }
        Ok(map)
    }
}

fn diff_elements<K: Key>(added: &[&K], removed: &[&K], is_new: bool) -> Option<Patch> {
    (is_new || !added.is_empty() || !removed.is_empty())
        .then(|| Patch::Elements(encode(added), encode(removed)))
}

/// The added and the removed elements of a set's patch.
fn elements<K: Key>(patch: &Patch) -> Result<(Vec<K>, Vec<K>), Mismatch> {
    let Patch::Elements(added, removed) = patch else { return Err(Mismatch::expected("a set")) };
    Ok((decode(added)?, decode(removed)?))
}

impl<K: Key> Patchable for BTreeSet<K> {
    fn diff(old: Option<&Self>, new: &Self, _: &mut Differ<'_>) -> Option<Patch> {
        let empty = Self::new();
        let base = old.unwrap_or(&empty);
        let (added, removed): (Vec<_>, Vec<_>) =
            (new.difference(base).collect(), base.difference(new).collect());
        diff_elements(&added, &removed, old.is_none())
    }

    fn patch(old: Option<&Self>, patch: &Patch, _: &Sources<'_>) -> Result<Self, Mismatch> {
        let (mut set, (added, removed)) = (old.cloned().unwrap_or_default(), elements::<K>(patch)?);
        for element in &removed {
            set.remove(element);
        }
        set.extend(added);
        Ok(set)
    }
}

impl<K: Key> Patchable for OrdSet<K> {
    fn diff(old: Option<&Self>, new: &Self, _: &mut Differ<'_>) -> Option<Patch> {
        let (empty, mut added, mut removed) = (Self::new(), Vec::new(), Vec::new());
        for item in old.unwrap_or(&empty).diff(new) {
            match item {
                ordset::DiffItem::Add(element) => added.push(element),
                ordset::DiffItem::Remove(element) => removed.push(element),
            }
        }
        diff_elements(&added, &removed, old.is_none())
    }

    fn patch(old: Option<&Self>, patch: &Patch, _: &Sources<'_>) -> Result<Self, Mismatch> {
        let (mut set, (added, removed)) = (old.cloned().unwrap_or_default(), elements::<K>(patch)?);
        for element in &removed {
            set.remove(element);
        }
        set.extend(added);
        Ok(set)
    }
}

/// An item of a list.
pub(in crate::store) trait Keyed: Patchable + Clone {
    /// Finds its earlier version. A key that is not unique only makes a patch larger.
    fn key(&self) -> impl Ord;
}

/// The next items of a patched list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::store) enum Item {
    /// So many items of the old list, from this index on.
    Keep(usize, usize),
    /// The item of the old list at this index, patched.
    Change(usize, Patch),
    /// A new item.
    Add(Patch),
}

fn diff_items<T: Keyed>(old: Option<&[&T]>, new: &[&T], differ: &mut Differ<'_>) -> Option<Patch> {
    let base = old.unwrap_or_default();
    let indices = LazyCell::new(|| -> BTreeMap<_, _> {
        base.iter().enumerate().rev().map(|(index, it)| (it.key(), index)).collect()
    });
    let (mut items, mut next) = (Vec::new(), 0);
    for item in new {
        // Most lists only change in place and grow at their end, which needs no search.
        let found = base.get(next).and_then(|it| {
            if it.key() == item.key() { Some(next) } else { indices.get(&item.key()).copied() }
        });
        let patch = T::diff(found.map(|it| base[it]), item, differ);
        match (found, patch, items.last_mut()) {
            (Some(at), None, Some(Item::Keep(from, count))) if *from + *count == at => *count += 1,
            (Some(at), None, _) => items.push(Item::Keep(at, 1)),
            (Some(at), Some(patch), _) => items.push(Item::Change(at, patch)),
            (None, patch, _) => items.extend(patch.map(Item::Add)),
        }
        next = found.map_or(next, |it| it + 1);
    }
    let is_same = match items[..] {
        [] => base.is_empty(),
        [Item::Keep(0, count)] => count == base.len(),
        _ => false,
    };
    (old.is_none() || !is_same).then_some(Patch::Items(items))
}

fn patch_items<T: Keyed>(
    old: &[&T],
    patch: &Patch,
    sources: &Sources<'_>,
) -> Result<Vec<T>, Mismatch> {
    let Patch::Items(items) = patch else { return Err(Mismatch::expected("a list")) };
    let (mut list, too_short) = (Vec::new(), || Mismatch::new("a list is too short"));
    for item in items {
        match item {
            Item::Keep(from, count) => {
                let kept = old.get(*from..from.saturating_add(*count)).ok_or_else(too_short)?;
                list.extend(kept.iter().copied().cloned());
            }
            Item::Change(at, patch) => {
                list.push(T::patch(Some(*old.get(*at).ok_or_else(too_short)?), patch, sources)?);
            }
            Item::Add(patch) => list.push(T::patch(None, patch, sources)?),
        }
    }
    Ok(list)
}

macro_rules! patch_lists {
    ($($list:ident),*) => {$(
        impl<T: Keyed> Patchable for $list<T> {
            fn diff(old: Option<&Self>, new: &Self, differ: &mut Differ<'_>) -> Option<Patch> {
                diff_items(old.map(Vec::from_iter).as_deref(), &Vec::from_iter(new), differ)
            }

            fn patch(
                old: Option<&Self>,
                patch: &Patch,
                sources: &Sources<'_>,
            ) -> Result<Self, Mismatch> {
                let items = patch_items(&old.map_or_default(Vec::from_iter), patch, sources)?;
                Ok(items.into_iter().collect())
            }
        }
    )*};
}

patch_lists!(Vec, VecDeque, Vector);

impl Keyed for String {
    fn key(&self) -> impl Ord {
        self
    }
}
