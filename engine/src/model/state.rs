//! A state: an ordered map from path to value, as Cfg holds it.
//!
//! A path that holds a value has no children; setting one that would break this is refused.

use std::{cmp::Ordering, collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::model::{
    path::{self, Path},
    value::Value,
};

/// Most paths of one state.
pub const STATE_PATHS_MAX: usize = 131_072;

/// Most paths of an object other than a node or a profile.
pub const SMALL_STATE_PATHS_MAX: usize = 4_096;

type Entry = (Path, Value);

/// A write would break the shape of a state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ShapeError {
    /// The path lies below one that holds a value.
    #[error("{path} cannot be set: {holder} holds a value")]
    BelowValue {
        /// The path that was to be set.
        path: Path,
        /// The ancestor that holds a value.
        holder: Path,
    },
    /// The path has children.
    #[error("{path} cannot hold a value: {child} lies below it")]
    AboveValue {
        /// The path that was to be set.
        path: Path,
        /// One path below it.
        child: Path,
    },
    /// More than [`STATE_PATHS_MAX`] paths.
    #[error("a state is limited to {STATE_PATHS_MAX} paths")]
    Full,
}

/// An ordered map from path to value.
///
/// It is held as a list: most states have a few paths, and there are as many states as objects. A
/// node of a tree has room for eleven, half a kilobyte of it empty.
#[derive(Debug, Clone, Default, Eq, Deserialize)]
#[serde(try_from = "BTreeMap<Path, Value>")]
pub struct State {
    /// In order of path, each once. They override the base.
    entries: Vec<Entry>,
    /// Values that many states share. A base has no base itself.
    base: Option<Arc<State>>,
}

impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        match (&self.base, &other.base) {
            (None, None) => self.entries == other.entries,
            (Some(a), Some(b)) if Arc::ptr_eq(a, b) && self.entries == other.entries => true,
            _ => self.iter().eq(other.iter()),
        }
    }
}

/// Iterates over two sorted lists as one, in which the first overrides the second.
struct Overlaid<'a>(&'a [Entry], &'a [Entry]);

impl<'a> Iterator for Overlaid<'a> {
    type Item = (&'a Path, &'a Value);

    fn next(&mut self) -> Option<Self::Item> {
        let order = match (self.0.first(), self.1.first()) {
            (Some(own), Some(base)) => own.0.cmp(&base.0),
            (_, None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        let own = if order.is_le() { self.0.split_off_first() } else { None };
        let base = if order.is_ge() { self.1.split_off_first() } else { None };
        own.or(base).map(|(path, value)| (path, value))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.0.len().max(self.1.len()), Some(self.0.len() + self.1.len()))
    }
}

impl State {
    /// These values on top of a base, which is shared and not copied.
    pub(crate) fn over(self, base: Arc<Self>) -> Self {
        Self { base: Some(base), ..self }
    }

    /// The shared base, if there is one.
    pub(crate) fn base(&self) -> Option<&Arc<Self>> {
        self.base.as_ref()
    }

    /// The values that override the base.
    pub(crate) fn without_base(&self) -> Self {
        Self { entries: self.entries.clone(), base: None }
    }

    /// A copy of the paths that start with a prefix.
    pub fn section(&self, prefix: &str) -> Self {
        Self::of_sorted(self.starting_with(prefix))
    }

    /// The same paths without a copy.
    pub fn starting_with<'a>(
        &'a self,
        prefix: &str,
    ) -> impl Iterator<Item = (&'a Path, &'a Value)> {
        self.starting_at(prefix).take_while(move |it| it.0.as_str().starts_with(prefix))
    }

    fn of_sorted<'a>(entries: impl Iterator<Item = (&'a Path, &'a Value)>) -> Self {
        let entries = entries.map(|(path, value)| (path.clone(), value.clone())).collect();
        Self { entries, base: None }
    }

    fn starting_at(&self, path: &str) -> Overlaid<'_> {
        let own = &self.entries[self.place(path).unwrap_or_else(|place| place)..];
        Overlaid(own, self.base.as_ref().map_or(&[], |base| base.starting_at(path).0))
    }

    /// The text at a path.
    pub fn text(&self, path: &str) -> Option<&str> {
        self.get(path)?.as_str()
    }

    /// The texts of the list at a path.
    pub fn texts<'a>(&'a self, path: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.get(path).into_iter().flat_map(Value::texts)
    }

    /// The whole number from 0 at a path.
    pub fn count(&self, path: &str) -> Option<u64> {
        self.get(path)?.as_int()?.try_into().ok()
    }

    /// The number at a path.
    pub fn number(&self, path: &str) -> Option<f64> {
        self.get(path)?.as_number()
    }

    /// Whether a path holds `true`.
    pub fn is_true(&self, path: &str) -> bool {
        self.get(path) == Some(&Value::Bool(true))
    }

    /// The paths that begin with a text, without that, and their values.
    pub fn below<'a>(&'a self, start: &'a str) -> impl Iterator<Item = (&'a str, &'a Value)> {
        let rest = self.starting_at(start);
        rest.map_while(move |(path, value)| Some((path.as_str().strip_prefix(start)?, value)))
    }

    /// Some of its paths.
    #[must_use]
    pub fn filtered(&self, keeps: impl Fn(&Path) -> bool) -> Self {
        Self::of_sorted(self.iter().filter(|(path, _)| keeps(path)))
    }

    /// Sets or unsets a path that is known to fit.
    pub fn put(&mut self, path: &str, value: Option<Value>) {
        let Ok(path) = Path::new(path) else { return };
        if let Some(value) = value {
            drop(self.set(path, value));
        } else {
            self.unset(&path);
        }
    }

    /// A state without paths.
    pub fn new() -> Self {
        Self::default()
    }

    /// The value at a path.
    pub fn get(&self, path: &str) -> Option<&Value> {
        match self.place(path) {
            Ok(place) => Some(&self.entries[place].1),
            Err(_) => self.base.as_ref()?.get(path),
        }
    }

    /// Where a path is, or where it would be.
    fn place(&self, path: &str) -> Result<usize, usize> {
        self.entries.binary_search_by(|(held, _)| held.as_str().cmp(path))
    }

    /// Sets a path; refused where the shape forbids it.
    pub fn set(&mut self, path: Path, value: Value) -> Result<(), ShapeError> {
        // Most states are built in order of path.
        let is_last = self.entries.last().is_none_or(|last| last.0 < path);
        let place = if is_last { Err(self.entries.len()) } else { self.place(path.as_str()) };
        let place = match place {
            Ok(place) => {
                self.entries[place].1 = value;
                return Ok(());
            }
            Err(place) => place,
        };
        self.check_place(&path, place)?;
        if self.entries.len() == STATE_PATHS_MAX {
            return Err(ShapeError::Full);
        }
        if self.entries.is_empty() {
            // Many have one and get no other.
            self.entries.reserve_exact(1);
        }
        self.entries.insert(place, (path, value));
        Ok(())
    }

    /// Checks that no value lies above or below a path.
    pub(crate) fn check_shape(&self, path: &Path) -> Result<(), ShapeError> {
        self.place(path.as_str()).err().map_or(Ok(()), |place| self.check_place(path, place))
    }

    /// The same for a path that would be inserted at `place`.
    fn check_place(&self, path: &Path, place: usize) -> Result<(), ShapeError> {
        let ((before, after), text) = (self.entries.split_at(place), path.as_str());
        // If an ancestor holds a value, the previous path starts with it and is not below it.
        let previous = before.last().map_or("", |it| it.0.as_str());
        let common = text.bytes().zip(previous.bytes()).take_while(|(a, b)| a == b).count();
        if text.as_bytes().get(common) == Some(&b'/')
            && let Ok(at) = self.place(&text[..common])
        {
            return Err(ShapeError::BelowValue {
                path: path.clone(),
                holder: self.entries[at].0.clone(),
            });
        }
        if let Some((child, _)) = Overlaid(after, &[]).take_while_in(path).next() {
            return Err(ShapeError::AboveValue { path: path.clone(), child: child.clone() });
        }
        self.base.as_ref().map_or(Ok(()), |base| base.check_shape(path))
    }

    /// Puts all values of another state, as [`put`](Self::put) does, in one pass.
    pub fn put_all(&mut self, other: &Self) {
        let fitting = other.filtered(|path| self.check_shape(path).is_ok());
        if !fitting.is_empty() {
            self.entries =
                Self::of_sorted(Overlaid(&fitting.entries, &self.entries).take(STATE_PATHS_MAX))
                    .entries;
        }
    }

    /// Removes a path and all below it; returns how many values went.
    pub fn unset(&mut self, path: &Path) -> usize {
        if self.base.as_ref().is_some_and(|base| base.under(path).next().is_some()) {
            *self = Self::of_sorted(self.iter());
        }
        let start = self.place(path.as_str()).unwrap_or_else(|place| place);
        let rest = &self.entries[start..];
        let end = start + rest.partition_point(|it| it.0.as_str().starts_with(path.as_str()));
        self.entries.extract_if(start..end, |(held, _)| held.is_under(path)).count()
    }

    /// The paths at and below `top` with their values, in order.
    pub fn under<'a>(&'a self, top: &'a Path) -> impl Iterator<Item = (&'a Path, &'a Value)> {
        self.starting_at(top.as_str()).take_while_in(top)
    }

    /// All paths with their values, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&Path, &Value)> {
        Overlaid(&self.entries, self.base.as_ref().map_or(&[], |base| &base.entries))
    }

    /// Whether `test` accepts one of the paths whose first segment is wanted.
    pub fn has_path(&self, wants: impl Fn(&str) -> bool, test: impl Fn(&Path) -> bool) -> bool {
        [self].into_iter().chain(self.base.as_deref()).any(|Self { entries, .. }| {
            path::sections(entries, |it| &it.0, &wants).any(|at| test(&entries[at].0))
        })
    }

    /// The paths at which another state differs, in order, each with its value there.
    pub fn changes_to<'a>(
        &'a self,
        new: &'a Self,
    ) -> impl Iterator<Item = (&'a Path, Option<&'a Value>)> {
        let (mut old, mut new) = (self.iter().peekable(), new.iter().peekable());
        std::iter::from_fn(move || {
            loop {
                let order = match (old.peek(), new.peek()) {
                    (Some(old), Some(new)) => old.0.cmp(new.0),
                    (_, None) => Ordering::Less,
                    (None, _) => Ordering::Greater,
                };
                let was = if order.is_le() { old.next() } else { None };
                let is = if order.is_ge() { new.next() } else { None };
                let path = is.or(was)?.0;
                if was.map(|it| it.1) != is.map(|it| it.1) {
                    return Some((path, is.map(|it| it.1)));
                }
            }
        })
    }

    /// How many paths hold a value.
    pub fn len(&self) -> usize {
        let Some(base) = &self.base else { return self.entries.len() };
        base.len() + self.entries.iter().filter(|it| base.get(it.0.as_str()).is_none()).count()
    }

    /// Whether no path holds a value.
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }
}

/// Walking an ordered map of paths below one of them.
pub(crate) trait TakeWhileIn<'a, V: 'a>: Iterator<Item = (&'a Path, V)> + Sized {
    /// Keeps what is `top` or lies below it; stops past the last that could.
    fn take_while_in(self, top: &'a Path) -> impl Iterator<Item = (&'a Path, V)> {
        self.take_while(|(path, _)| path.as_str().starts_with(top.as_str()))
            .filter(|(path, _)| path.is_under(top))
    }
}

impl<'a, V: 'a, I: Iterator<Item = (&'a Path, V)>> TakeWhileIn<'a, V> for I {}

impl TryFrom<BTreeMap<Path, Value>> for State {
    type Error = ShapeError;
    fn try_from(map: BTreeMap<Path, Value>) -> Result<Self, ShapeError> {
        let mut state =
            Self { entries: Vec::with_capacity(map.len().min(STATE_PATHS_MAX)), base: None };
        for (path, value) in map {
            state.set(path, value)?;
        }
        Ok(state)
    }
}

impl State {
    /// Its form in a digest that is stored.
    pub(crate) fn hashed(&self) -> BTreeMap<&Path, impl Serialize> {
        super::data::hashed(self.iter()).collect()
    }
}

impl Serialize for State {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl From<State> for BTreeMap<Path, Value> {
    fn from(state: State) -> Self {
        state.iter().map(|(path, value)| (path.clone(), value.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    proptest::proptest! {
        #[test]
        fn a_state_over_a_base_behaves_as_a_copy(
            base in proptest::collection::vec("(/(a|b|a-)){1,3}", 0..8),
            edits in proptest::collection::vec(("(/(a|b|a-)){1,3}", proptest::bool::ANY), 0..8),
        ) {
            let mut copy = State::new();
            for path in base {
                copy.put(&path, Some(Value::Int(0)));
            }
            let mut layered = State::new().over(Arc::new(copy.clone()));
            for (path, sets) in edits {
                let new = Path::constant(&path);
                let clashes = |it: &Path| *it != new && (it.is_under(&new) || new.is_under(it));
                assert_eq!(layered.check_shape(&new).is_err(), copy.iter().any(|it| clashes(it.0)));
                for state in [&mut copy, &mut layered] {
                    state.put(&path, sets.then_some(Value::Int(1)));
                }
                assert_eq!((layered.len(), layered.get(&path)), (copy.len(), copy.get(&path)));
                assert_eq!(layered.section(&path), copy.section(&path));
                assert_eq!(rmp_serde::to_vec(&layered).ok(), rmp_serde::to_vec(&copy).ok());
            }
        }
    }

    use super::*;

    fn path(text: &str) -> Path {
        Path::new(text).unwrap()
    }

    #[test]
    fn a_path_that_holds_a_value_has_no_children() {
        let mut state = State::new();
        state.set(path("/a/b"), 1.into()).unwrap();
        assert!(matches!(state.set(path("/a"), 1.into()), Err(ShapeError::AboveValue { .. })));
        assert!(matches!(state.set(path("/a/b/c"), 1.into()), Err(ShapeError::BelowValue { .. })));
        state.set(path("/a/bc"), 2.into()).unwrap();
        state.set(path("/a/b"), 3.into()).unwrap();
        assert_eq!(state.get("/a/b"), Some(&3.into()));
    }

    #[test]
    fn unset_takes_whole_subtrees_and_nothing_beside_them() {
        let mut state = State::new();
        for text in ["/a/b", "/a.b", "/a/c/d", "/ab"] {
            state.set(path(text), true.into()).unwrap();
        }
        assert_eq!(state.unset(&path("/a")), 2);
        let left: Vec<&str> = state.iter().map(|(path, _)| path.as_str()).collect();
        assert_eq!(left, ["/a.b", "/ab"]);
    }

    #[test]
    fn paths_are_in_order_whatever_the_order_in_which_they_came() {
        let texts = ["/b", "/a/z", "/c/d", "/a.b", "/a/b", "/0"];
        let mut states = Vec::new();
        for first in 0..texts.len() {
            let mut state = State::new();
            for place in 0..texts.len() {
                let text = texts[(first + place) % texts.len()];
                state.set(path(text), text.into()).unwrap();
            }
            states.push(state);
        }
        let found: Vec<&str> = states[0].iter().map(|(path, _)| path.as_str()).collect();
        assert_eq!(found, ["/0", "/a.b", "/a/b", "/a/z", "/b", "/c/d"]);
        assert!(states.iter().all(|state| *state == states[0]));
        assert!(texts.iter().all(|text| states[0].get(text) == Some(&(*text).into())));
    }

    #[test]
    fn a_state_of_one_path_takes_the_room_of_one() {
        let mut state = State::new();
        state.set(path("/a"), 1.into()).unwrap();
        let read: State = BTreeMap::from(state.clone()).try_into().unwrap();
        assert_eq!((state.entries.capacity(), read.entries.capacity()), (1, 1));
    }

    #[test]
    fn the_limit_of_paths_holds() {
        let mut state = State::new();
        for index in 0..STATE_PATHS_MAX {
            state.set(path(&format!("/p/{index}")), true.into()).unwrap();
        }
        assert_eq!(state.set(path("/q"), true.into()), Err(ShapeError::Full));
        state.set(path("/p/0"), false.into()).unwrap();
    }
}
