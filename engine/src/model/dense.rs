//! An ordered map for what there is one of for each object: a B+ tree whose copies share all that
//! neither has changed.
//!
//! Uids ascend, and so do most names, which leaves each node of a B-tree half full. Nodes of a
//! fixed size, as `std` and `imbl` have them, then take twice the room of their entries or more.
//! Here a node is as large as what it holds.

use std::{fmt, slice, sync::Arc};

/// A node that reaches so many entries is split.
const WIDTH: usize = 64;
/// A node with fewer is merged with its neighbour.
const WIDTH_MIN: usize = WIDTH / 4;
/// Entries by which a node grows.
const GROWTH: usize = 8;

#[derive(Clone)]
pub(crate) struct DenseMap<K, V> {
    root: Arc<Node<K, V>>,
    len: usize,
}

/// A subtree, after the key from which on it holds entries. The first of a branch also holds all
/// before its key.
type Child<K, V> = (K, Arc<Node<K, V>>);

#[derive(Clone)]
enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    Branch(Vec<Child<K, V>>),
}

impl<K, V> Default for DenseMap<K, V> {
    fn default() -> Self {
        Self { root: Arc::new(Node::Leaf(Vec::new())), len: 0 }
    }
}

impl<K: Ord + Clone, V: Clone> DenseMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.after(None).map(|(_, value)| value)
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Branch(children) => node = &children[child_for(children, key)].1,
                Node::Leaf(entries) => return Some(&entries[search(entries, key).ok()?].1),
            }
        }
    }

    /// Returns the value that is replaced.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let root = Arc::make_mut(&mut self.root);
        let before = root.insert(key, value);
        if let Some(right) = root.split() {
            let left = (right.0.clone(), self.root.clone());
            self.root = Arc::new(Node::Branch(vec![left, right]));
        }
        self.len += usize::from(before.is_none());
        before
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        let removed = Arc::make_mut(&mut self.root).remove(key)?;
        if let Node::Branch(children) = &*self.root
            && let [(_, only)] = &children[..]
        {
            self.root = only.clone();
        }
        self.len -= 1;
        Some(removed)
    }

    /// The entries that follow a key, in order; all of them for `None`.
    pub(crate) fn after(&self, key: Option<&K>) -> Iter<'_, K, V> {
        let mut iter = Iter { branches: Vec::new(), leaf: [].iter() };
        iter.descend(&self.root, key);
        iter
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for DenseMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::default();
        for (key, value) in entries {
            map.insert(key, value);
        }
        map
    }
}

impl<K: Ord + Clone + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for DenseMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.after(None)).finish()
    }
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    fn width(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Branch(children) => children.len(),
        }
    }

    fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self {
            Self::Leaf(entries) => match search(entries, &key) {
                Ok(at) => Some(std::mem::replace(&mut entries[at].1, value)),
                Err(at) => {
                    insert_at(entries, at, (key, value));
                    None
                }
            },
            Self::Branch(children) => {
                let at = child_for(children, &key);
                let child = Arc::make_mut(&mut children[at].1);
                let before = child.insert(key, value);
                if let Some(right) = child.split() {
                    insert_at(children, at + 1, right);
                }
                before
            }
        }
    }

    fn remove(&mut self, key: &K) -> Option<V> {
        match self {
            Self::Leaf(entries) => search(entries, key).ok().map(|at| entries.remove(at).1),
            Self::Branch(children) => {
                let at = child_for(children, key);
                let removed = Arc::make_mut(&mut children[at].1).remove(key)?;
                if children[at].1.width() < WIDTH_MIN {
                    let at = at.max(1);
                    let (_, right) = children.remove(at);
                    let left = Arc::make_mut(&mut children[at - 1].1);
                    left.append(Arc::unwrap_or_clone(right));
                    if let Some(right) = left.split() {
                        children.insert(at, right);
                    }
                }
                Some(removed)
            }
        }
    }

    /// Gives up its upper half, if it is full.
    fn split(&mut self) -> Option<Child<K, V>> {
        (self.width() >= WIDTH).then(|| match self {
            Self::Leaf(entries) => halve(entries, Self::Leaf),
            Self::Branch(children) => halve(children, Self::Branch),
        })
    }

    fn append(&mut self, right: Self) {
        match (self, right) {
            (Self::Leaf(left), Self::Leaf(right)) => left.extend(right),
            (Self::Branch(left), Self::Branch(right)) => left.extend(right),
            _ => unreachable!("all leaves are at the same depth"),
        }
    }
}

fn search<K: Ord, V>(entries: &[(K, V)], key: &K) -> Result<usize, usize> {
    entries.binary_search_by(|(held, _)| held.cmp(key))
}

fn child_for<K: Ord, V>(children: &[Child<K, V>], key: &K) -> usize {
    children[1..].partition_point(|(from, _)| from <= key)
}

fn insert_at<T>(entries: &mut Vec<T>, at: usize, entry: T) {
    if entries.len() == entries.capacity() {
        entries.reserve_exact(GROWTH);
    }
    entries.insert(at, entry);
}

fn halve<K: Clone, T, N>(entries: &mut Vec<(K, T)>, node: fn(Vec<(K, T)>) -> N) -> (K, Arc<N>) {
    let upper = entries.split_off(entries.len() / 2);
    // Moved, since an allocator may keep a block whole that is shrunk by half.
    let mut lower = Vec::with_capacity(entries.len());
    lower.append(entries);
    *entries = lower;
    (upper[0].0.clone(), Arc::new(node(upper)))
}

/// What is left of each node on the way from the root to a leaf.
pub(crate) struct Iter<'a, K, V> {
    branches: Vec<slice::Iter<'a, Child<K, V>>>,
    leaf: slice::Iter<'a, (K, V)>,
}

impl<'a, K: Ord, V> Iter<'a, K, V> {
    fn descend(&mut self, node: &'a Node<K, V>, after: Option<&K>) {
        match node {
            Node::Branch(children) => {
                let at = after.map_or(0, |key| child_for(children, key));
                self.branches.push(children[at + 1..].iter());
                self.descend(&children[at].1, after);
            }
            Node::Leaf(entries) => {
                let at = after.map_or(0, |key| entries.partition_point(|(held, _)| held <= key));
                self.leaf = entries[at..].iter();
            }
        }
    }
}

impl<'a, K: Ord, V> Iterator for Iter<'a, K, V> {
    type Item = &'a (K, V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(entry) = self.leaf.next() {
                return Some(entry);
            }
            match self.branches.last_mut()?.next() {
                Some((_, child)) => self.descend(child, None),
                None => drop(self.branches.pop()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::{collection::vec, prelude::*};

    use super::*;

    /// Enough for three levels.
    const KEYS: u32 = 10_007;

    /// The depth of a tree and the room in its leaves, after checking its shape.
    fn measure(node: &Node<u32, usize>) -> (usize, usize) {
        assert!(node.width() < WIDTH);
        match node {
            Node::Leaf(entries) => (1, entries.capacity()),
            Node::Branch(children) => {
                assert!(children.iter().all(|(_, child)| child.width() >= WIDTH_MIN));
                let below: Vec<_> = children.iter().map(|(_, child)| measure(child)).collect();
                assert!(below.iter().all(|(depth, _)| *depth == below[0].0));
                (below[0].0 + 1, below.iter().map(|(_, room)| room).sum())
            }
        }
    }

    #[test]
    fn little_room_is_unused_in_whatever_order_keys_come() {
        for (stride, percent) in [(1, 101), (KEYS - 1, 101), (6_181, 115)] {
            let (mut map, keys) = (DenseMap::default(), (0..KEYS).map(|at| at * stride % KEYS));
            keys.clone().for_each(|key| assert_eq!(map.insert(key, 0), None));
            let (depth, room) = measure(&map.root);
            assert_eq!(depth, 3);
            assert!(room * 100 <= map.len() * percent, "room for {room} with stride {stride}");
            keys.for_each(|key| assert_eq!(map.remove(&key), Some(0)));
            assert_eq!((map.len(), measure(&map.root).0), (0, 1));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn it_is_an_ordered_map_and_its_copies_stay_as_they_were(
            runs in vec(
                (any::<bool>(), 0..KEYS, 0..KEYS, prop_oneof![Just(1), Just(KEYS - 1), 1..KEYS]),
                1..10,
            ),
        ) {
            let (mut map, mut model) = (DenseMap::default(), BTreeMap::new());
            let mut copies = Vec::new();
            for (run, (inserts, first, count, stride)) in runs.into_iter().enumerate() {
                for key in (0..count).map(|at| (first + at * stride) % KEYS) {
                    if inserts {
                        prop_assert_eq!(map.insert(key, run), model.insert(key, run));
                    } else {
                        prop_assert_eq!(map.remove(&key), model.remove(&key));
                    }
                }
                copies.push((map.clone(), model.clone()));
            }
            for (map, model) in copies {
                measure(&map.root);
                prop_assert_eq!(map.len(), model.len());
                for key in 0..KEYS {
                    prop_assert_eq!(map.get(&key), model.get(&key));
                    let next = map.after(Some(&key)).next().map(|(key, value)| (key, value));
                    prop_assert_eq!(next, model.range(key + 1..).next());
                }
                prop_assert!(map.after(None).copied().eq(model));
            }
        }
    }
}
