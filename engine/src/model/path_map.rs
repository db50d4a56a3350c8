//! A sorted map whose list of paths is shared with other maps that have the same paths. Nodes with
//! the same profiles report the same paths, so a member holds each list once.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    fmt,
    sync::{Arc, Weak},
};

use xxhash_rust::xxh3::xxh3_64;

use crate::model::path::{self, Path};

/// Most lists that a thread can find again.
const LISTS_MAX: usize = 1_024;

thread_local! {
    /// By hash.
    static LISTS: RefCell<BTreeMap<u64, Weak<Paths>>> = const { RefCell::new(BTreeMap::new()) };
}

#[derive(Clone, Default, PartialEq, Eq)]
struct Paths {
    /// The xor of the hashes of all paths.
    hash: u64,
    /// Sorted, each once.
    list: Vec<Path>,
}

fn hash(path: &Path) -> u64 {
    xxh3_64(path.as_str().as_bytes())
}

/// A map from paths to values, in order of path.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct PathMap<T> {
    paths: Arc<Paths>,
    values: Vec<T>,
}

impl<T> Default for PathMap<T> {
    fn default() -> Self {
        Self { paths: Arc::default(), values: Vec::new() }
    }
}

impl<T: fmt::Debug> fmt::Debug for PathMap<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.starting_at("")).finish()
    }
}

impl<T> PathMap<T> {
    pub(crate) fn len(&self) -> usize {
        self.values.len()
    }

    /// A hash of the paths, without the values.
    pub(crate) fn paths_hash(&self) -> u64 {
        self.paths.hash
    }

    /// The index of a path, or the index at which it would be inserted.
    pub(crate) fn index(&self, path: &str) -> Result<usize, usize> {
        self.paths.list.binary_search_by(|held| held.as_str().cmp(path))
    }

    /// The same, but faster if the path is at `guess` or just after it, as in a sorted batch.
    pub(crate) fn index_near(&self, path: &Path, guess: usize) -> Result<usize, usize> {
        let list = &self.paths.list;
        if let Some(near) = list.iter().skip(guess).take(3).position(|it| it == path) {
            return Ok(guess + near);
        }
        let is_after = guess.checked_sub(1).and_then(|it| list.get(it)).is_some_and(|it| it < path);
        if is_after && list.get(guess).is_none_or(|it| path < it) {
            return Err(guess);
        }
        self.index(path.as_str())
    }

    pub(crate) fn get(&self, path: &str) -> Option<&T> {
        self.values.get(self.index(path).ok()?)
    }

    pub(crate) fn value_mut(&mut self, index: usize) -> &mut T {
        &mut self.values[index]
    }

    /// Adds a path at the index that [`index`](Self::index) has returned for it.
    pub(crate) fn insert(&mut self, index: usize, path: Path, value: T) {
        if self.values.len() == self.values.capacity() {
            // Not twice as much: it stays for as long as its object.
            self.values.reserve_exact(2 + self.values.len() / 8);
        }
        self.values.insert(index, value);
        let paths = Arc::make_mut(&mut self.paths);
        paths.hash ^= hash(&path);
        paths.list.insert(index, path);
    }

    /// The entries from a path on.
    pub(crate) fn starting_at(&self, path: &str) -> impl Iterator<Item = (&Path, &T)> + use<'_, T> {
        let from = if path.is_empty() { 0 } else { self.index(path).unwrap_or_else(|it| it) };
        self.paths.list[from..].iter().zip(&self.values[from..])
    }

    /// The entries whose first segment is wanted.
    pub(crate) fn sections<'a>(
        &'a self,
        wants: impl Fn(&str) -> bool + 'a,
    ) -> impl Iterator<Item = (&'a Path, &'a T)> {
        let list = &self.paths.list;
        path::sections(list, |it| it, wants).map(|at| (&list[at], &self.values[at]))
    }

    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&Path, &T) -> bool) {
        let kept: Vec<bool> = self.starting_at("").map(|(path, value)| keep(path, value)).collect();
        if kept.contains(&false) {
            let (paths, mut flags) = (Arc::make_mut(&mut self.paths), kept.iter().cycle());
            paths.list.retain(|_| flags.next() == Some(&true));
            paths.hash = paths.list.iter().fold(0, |all, path| all ^ hash(path));
            self.values.retain(|_| flags.next() == Some(&true));
        }
    }

    /// Uses the equal list of another map, if this thread knows one, or else offers this one.
    /// Call it after a batch of inserts.
    pub(crate) fn share(&mut self) {
        if Arc::weak_count(&self.paths) > 0 {
            return;
        }
        // This fails only while the thread ends.
        let _ = LISTS.try_with(|lists| {
            let mut lists = lists.borrow_mut();
            let known = lists.get(&self.paths.hash).and_then(Weak::upgrade);
            if let Some(known) = known.filter(|it| *it == self.paths) {
                self.paths = known;
                return;
            }
            if lists.len() >= LISTS_MAX {
                lists.retain(|_, it| it.strong_count() > 1);
                while lists.len() > LISTS_MAX / 2 {
                    lists.pop_first();
                }
            }
            lists.insert(self.paths.hash, Arc::downgrade(&self.paths));
        });
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn path(number: usize) -> Path {
        Path::new(format!("/p{number}")).unwrap()
    }

    fn put(map: &mut PathMap<usize>, number: usize, guess: usize) {
        match map.index_near(&path(number), guess) {
            Ok(index) => *map.value_mut(index) = guess,
            Err(index) => map.insert(index, path(number), guess),
        }
        map.share();
    }

    #[test]
    fn equal_lists_are_held_once_also_after_many_others() {
        let mut maps = vec![PathMap::default(); LISTS_MAX * 2 + 2];
        let last = maps.len() - 1;
        for (index, map) in maps.iter_mut().enumerate() {
            put(map, if [0, 1, last].contains(&index) { 0 } else { index }, index);
        }
        assert!(Arc::ptr_eq(&maps[0].paths, &maps[last].paths));
        assert!(LISTS.with_borrow(BTreeMap::len) <= LISTS_MAX);
        put(&mut maps[0], 7, 0);
        assert_eq!((maps[1].get("/p7"), maps[1].get("/p0")), (None, Some(&1)));
    }

    #[test]
    fn sections_are_found_among_similar_names() {
        let mut map = PathMap::default();
        for text in ["/a", "/a-b/c", "/a.b", "/a/b", "/a/c/d", "/ab/c", "/b/a"] {
            map.insert(map.len(), Path::new(text).unwrap(), text);
        }
        let found = |head| map.sections(move |it| it == head).map(|it| *it.1).collect::<Vec<_>>();
        assert_eq!(found("a"), ["/a", "/a/b", "/a/c/d"]);
        assert_eq!([found("a-b"), found("b"), found("c")].concat(), ["/a-b/c", "/b/a"]);
    }

    proptest! {
        #[test]
        fn maps_that_share_behave_as_separate_trees(
            steps in prop::collection::vec((0..3_usize, 0..12_usize, 0..14_usize), 0..80),
        ) {
            let mut maps = vec![(PathMap::default(), BTreeMap::new()); 3];
            for (which, number, guess) in steps {
                let (map, tree) = &mut maps[which];
                if guess == 13 {
                    map.retain(|it, _| *it != path(number));
                    tree.remove(&path(number));
                } else {
                    put(map, number, guess);
                    tree.insert(path(number), guess);
                }
                for (map, tree) in &maps {
                    prop_assert!(map.starting_at("").eq(tree));
                    prop_assert_eq!(map.paths_hash(), tree.keys().fold(0, |a, it| a ^ hash(it)));
                }
            }
        }
    }
}
