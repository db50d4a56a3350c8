//! Patches of objects and their states. Rollouts keep other versions of many objects, which are
//! written as differences from those that the store has anyway.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Mismatch, Patch, Patchable, patch_fields, patch_or_keep, patch_whole};
use crate::{
    model::{
        dense::DenseMap,
        id::{Name, Revision, Uid},
        object::{Frozen, Labels, Object, ObjectRef, OnDelete, Tenure},
        path::Path,
        state::State,
        time::Millis,
    },
    store::{Change, Store},
};

/// How many of the latest state patches are searched for an equal one.
const RECENT_STATES: usize = 16;

/// The paths of a state that differ.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::store) struct StatePatch {
    pub(in crate::store) set: State,
    /// In order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unset: Vec<Path>,
}

/// A record of which a patch makes a copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::store) enum Source {
    /// An object before the effect.
    Before(Uid),
    /// An object after the effect.
    After(Uid),
    /// The version on which a node was held before the effect.
    Held(Uid),
    /// A version of a profile before the effect.
    Profile(String),
}

/// What a patch may refer to.
#[derive(Clone, Copy)]
pub(in crate::store) struct Sources<'a> {
    /// The records other than objects, before the effect.
    pub(in crate::store) records: &'a Store,
    /// The objects after the effect.
    pub(in crate::store) objects: &'a DenseMap<Uid, Arc<Object>>,
    /// In order of uid.
    pub(in crate::store) changes: &'a [Change],
    pub(in crate::store) states: &'a [StatePatch],
}

impl<'a> Sources<'a> {
    fn object(&self, source: &Source) -> Option<&'a Arc<Object>> {
        match source {
            Source::Before(uid) => {
                match self.changes.binary_search_by_key(uid, |it| it.object().uid) {
                    Ok(index) => self.changes[index].before(),
                    Err(_) => self.objects.get(uid),
                }
            }
            Source::After(uid) => self.objects.get(uid),
            Source::Held(uid) => self.records.staging.held.get(uid),
            Source::Profile(_) => None,
        }
    }
}

/// Makes the patches of one effect.
pub(in crate::store) struct Differ<'a> {
    pub(in crate::store) sources: Sources<'a>,
    pub(in crate::store) states: Vec<StatePatch>,
}

impl Patchable for State {
    fn diff(old: Option<&Self>, new: &Self, differ: &mut Differ<'_>) -> Option<Patch> {
        let (empty, mut patch) = (Self::new(), StatePatch::default());
        for (path, value) in old.unwrap_or(&empty).changes_to(new) {
            match value {
                // Any part of a state has the shape of one.
                Some(value) => drop(patch.set.set(path.clone(), value.clone())),
                None => patch.unset.push(path.clone()),
            }
        }
        if old.is_some() && patch.set.is_empty() && patch.unset.is_empty() {
            return None;
        }
        let mut recent = differ.states.iter().enumerate().rev().take(RECENT_STATES);
        let found = recent.find(|it| *it.1 == patch).map(|it| it.0);
        Some(Patch::State(found.unwrap_or_else(|| {
            differ.states.push(patch);
            differ.states.len() - 1
        })))
    }

    fn patch(old: Option<&Self>, patch: &Patch, sources: &Sources<'_>) -> Result<Self, Mismatch> {
        let found = if let Patch::State(index) = patch { sources.states.get(*index) } else { None };
        let StatePatch { set, unset } = found.ok_or_else(|| Mismatch::expected("a state"))?;
        let Some(old) = old.filter(|it| !it.is_empty()) else { return Ok(set.clone()) };
        let mut state = old.filtered(|path| unset.binary_search(path).is_err());
        state.put_all(set);
        Ok(state)
    }
}

fn empty_object() -> Object {
    Object {
        uid: Uid::from_bytes([0; 16]),
        key: ObjectRef::of_fleet("unnamed", Name::constant("unnamed")),
        labels: Labels::new(),
        owner: None,
        created: Millis::ZERO,
        revision: Revision::default(),
        generation: 0,
        deleting: false,
        frozen: None,
        cfg: State::new(),
        on_delete: OnDelete::default(),
        tenure: Tenure::default(),
    }
}

patch_whole!(Name, Uid, Revision, Millis, ObjectRef, Frozen, OnDelete, Tenure);
patch_fields!(Object = empty_object(), {
    uid, key, labels, owner, created, revision, generation, deleting, frozen, cfg, on_delete, tenure
});

impl Patchable for Arc<Object> {
    fn diff(old: Option<&Self>, new: &Self, differ: &mut Differ<'_>) -> Option<Patch> {
        if old == Some(new) {
            return None;
        }
        let all = [Source::After, Source::Before, Source::Held].map(|it| it(new.uid));
        let mut known: Vec<_> =
            all.into_iter().filter_map(|it| Some((differ.sources.object(&it)?, it))).collect();
        let equal = known.extract_if(.., |it| it.0 == new).next();
        let Some((base, source)) = equal.or_else(|| known.pop().filter(|_| old.is_none())) else {
            return Object::diff(old.map(Arc::as_ref), new, differ);
        };
        let patch = (base != new).then(|| Object::diff(Some(base), new, differ)).flatten();
        Some(Patch::Like(source, patch.map(Box::new)))
    }

    fn patch(old: Option<&Self>, patch: &Patch, sources: &Sources<'_>) -> Result<Self, Mismatch> {
        let Patch::Like(source, patch) = patch else {
            return Object::patch(old.map(Arc::as_ref), patch, sources).map(Arc::new);
        };
        let base = sources.object(source).ok_or_else(|| Mismatch::new("an object is missing"))?;
        patch_or_keep(Some(base), patch.as_deref(), sources)
    }
}
