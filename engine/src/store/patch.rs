//! Patches: the difference between two versions of a stored record.
//!
//! For any two versions, applying the patch between them to the first gives the second. A patch
//! names fields and keys as a snapshot does, and knows nothing of what they mean. Its size follows
//! what has changed, so a write that touches one node of a large rollout stays small.

mod collections;
mod objects;

use std::borrow::Cow;

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_bytes::ByteBuf;

pub(super) use self::{
    collections::Keyed,
    objects::{Differ, Source, Sources, StatePatch},
};

/// How to get from one version of a value to the next.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Patch {
    /// The whole new value, as MessagePack.
    Put(ByteBuf),
    /// An optional value is absent.
    Unset,
    /// The fields of a record that differ. A new record starts with the defaults.
    Fields(Vec<(Cow<'static, str>, Patch)>),
    /// For a map: lists of keys that get the same patch, and the list of deleted keys.
    Entries(Vec<(ByteBuf, Patch)>, ByteBuf),
    /// For a set: the lists of added and of removed elements.
    Elements(ByteBuf, ByteBuf),
    /// For a list: its new items.
    Items(Vec<collections::Item>),
    /// For a state: an index into the state patches of the effect, which many objects may share.
    State(usize),
    /// A copy of another record of the store, with a patch if it differs.
    Like(Source, Option<Box<Patch>>),
}

/// A patch does not fit the records that it is applied to.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Mismatch(pub(super) String);

impl Mismatch {
    pub(super) fn new(why: impl std::fmt::Display) -> Self {
        Self(why.to_string())
    }

    pub(super) fn expected(what: &str) -> Self {
        Self(format!("expected a patch of {what}"))
    }
}

/// A part of the store. `old` is `None` for a value that did not exist.
pub(super) trait Patchable: Sized {
    /// Returns `None` only if `old` exists and equals `new`.
    fn diff(old: Option<&Self>, new: &Self, differ: &mut Differ<'_>) -> Option<Patch>;

    fn patch(old: Option<&Self>, patch: &Patch, sources: &Sources<'_>) -> Result<Self, Mismatch>;
}

pub(super) fn encode<T: Serialize + ?Sized>(value: &T) -> ByteBuf {
    // Plain data always encodes.
    rmp_serde::to_vec_named(value).unwrap_or_default().into()
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Mismatch> {
    rmp_serde::from_slice(bytes).map_err(Mismatch::new)
}

/// Makes types [`Patchable`] that are replaced whole.
macro_rules! patch_whole {
    ($($type:ty),* $(,)?) => {$(
        const _: () = {
            use $crate::store::patch::{self, Differ, Mismatch, Patch, Patchable, Sources};

            impl Patchable for $type {
                fn diff(old: Option<&Self>, new: &Self, _: &mut Differ<'_>) -> Option<Patch> {
                    (old != Some(new)).then(|| Patch::Put(patch::encode(new)))
                }

                fn patch(_: Option<&Self>, it: &Patch, _: &Sources<'_>) -> Result<Self, Mismatch> {
                    let Patch::Put(bytes) = it else { return Err(Mismatch::expected("a value")) };
                    patch::decode(bytes)
                }
            }
        };
    )*};
}

/// Makes a struct [`Patchable`] field by field, starting from `empty` if it is new. It does not
/// compile unless each field is listed, either as stored or as one that patches skip.
macro_rules! patch_fields {
    ($type:ty = $empty:expr, { $($field:ident),* $(,)? } $(, skip { $($skip:ident),* $(,)? })?) => {
        const _: () = {
            use std::borrow::Cow;

            use $crate::store::patch::{Differ, Mismatch, Patch, Patchable, Sources};

            impl Patchable for $type {
                fn diff(old: Option<&Self>, new: &Self, differ: &mut Differ<'_>) -> Option<Patch> {
                    let Self { $($field,)* $($($skip: _,)*)? } = new;
                    let base = old.map_or_else(|| Cow::Owned($empty), Cow::Borrowed);
                    let mut fields = Vec::new();
                    $(if let Some(patch) = Patchable::diff(Some(&base.$field), $field, differ) {
                        fields.push((stringify!($field).into(), patch));
                    })*
                    (old.is_none() || !fields.is_empty()).then_some(Patch::Fields(fields))
                }

                fn patch(
                    old: Option<&Self>,
                    patch: &Patch,
                    sources: &Sources<'_>,
                ) -> Result<Self, Mismatch> {
                    let Patch::Fields(fields) = patch else {
                        return Err(Mismatch::expected(stringify!($type)));
                    };
                    let mut new = old.map_or_else(|| $empty, Self::clone);
                    for (name, patch) in fields {
                        match &**name {
                            $(stringify!($field) => {
                                new.$field = Patchable::patch(Some(&new.$field), patch, sources)?;
                            })*
                            _ => return Err(Mismatch::new(format_args!("unknown field {name}"))),
                        }
                    }
                    Ok(new)
                }
            }
        };
    };
}

/// Makes an `Arc` of each of these [`Patchable`] types so too. Shared values are not compared.
macro_rules! patch_shared {
    ($($type:ty),* $(,)?) => {$(
        const _: () = {
            use std::sync::Arc;

            use $crate::store::patch::{Differ, Mismatch, Patch, Patchable, Sources};

            impl Patchable for Arc<$type> {
                fn diff(old: Option<&Self>, new: &Self, differ: &mut Differ<'_>) -> Option<Patch> {
                    let is_shared = old.is_some_and(|old| Arc::ptr_eq(old, new));
                    if is_shared { None } else { <$type>::diff(old.map(Arc::as_ref), new, differ) }
                }

                fn patch(
                    old: Option<&Self>,
                    patch: &Patch,
                    sources: &Sources<'_>,
                ) -> Result<Self, Mismatch> {
                    <$type>::patch(old.map(Arc::as_ref), patch, sources).map(Arc::new)
                }
            }
        };
    )*};
}

pub(super) use {patch_fields, patch_shared, patch_whole};

patch_whole!(bool, u32, u64, usize, i64, String);

impl<T: Patchable> Patchable for Option<T> {
    fn diff(old: Option<&Self>, new: &Self, differ: &mut Differ<'_>) -> Option<Patch> {
        match (old, new) {
            (Some(None), None) => None,
            (_, None) => Some(Patch::Unset),
            (_, Some(new)) => T::diff(old.and_then(Option::as_ref), new, differ),
        }
    }

    fn patch(old: Option<&Self>, patch: &Patch, sources: &Sources<'_>) -> Result<Self, Mismatch> {
        if matches!(patch, Patch::Unset) {
            return Ok(None);
        }
        T::patch(old.and_then(Option::as_ref), patch, sources).map(Some)
    }
}

impl<A: Patchable + Clone, B: Patchable + Clone> Patchable for (A, B) {
    fn diff(old: Option<&Self>, new: &Self, differ: &mut Differ<'_>) -> Option<Patch> {
        let first = A::diff(old.map(|it| &it.0), &new.0, differ).map(|it| ("0".into(), it));
        let second = B::diff(old.map(|it| &it.1), &new.1, differ).map(|it| ("1".into(), it));
        let fields: Vec<_> = first.into_iter().chain(second).collect();
        (!fields.is_empty()).then_some(Patch::Fields(fields))
    }

    fn patch(old: Option<&Self>, patch: &Patch, sources: &Sources<'_>) -> Result<Self, Mismatch> {
        let Patch::Fields(fields) = patch else { return Err(Mismatch::expected("a pair")) };
        let of = |name: &str| fields.iter().find(|it| it.0 == name).map(|it| &it.1);
        Ok((
            patch_or_keep(old.map(|it| &it.0), of("0"), sources)?,
            patch_or_keep(old.map(|it| &it.1), of("1"), sources)?,
        ))
    }
}

/// Applies a patch if there is one.
pub(super) fn patch_or_keep<T: Patchable + Clone>(
    old: Option<&T>,
    patch: Option<&Patch>,
    sources: &Sources<'_>,
) -> Result<T, Mismatch> {
    match patch {
        Some(patch) => T::patch(old, patch, sources),
        None => old.cloned().ok_or_else(|| Mismatch::new("a record is missing")),
    }
}
