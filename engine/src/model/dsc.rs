//! What was seen: one observation a path, merged by last-writer-wins.
//!
//! Merging is commutative, associative and idempotent, so that copies may arrive late, twice or out
//! of order and still agree. `unknown` is a value of its own: seen, and nothing known.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::model::{
    id::Name,
    path::Path,
    path_map::PathMap,
    state::{STATE_PATHS_MAX, TakeWhileIn},
    time::Millis,
    value::Value,
};

/// When and by whom something was seen: hybrid logical time of the moment the look *began*.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp {
    /// Milliseconds of the hybrid clock.
    pub ms: u64,
    /// Orders stamps of one millisecond.
    pub counter: u32,
    /// The node that saw it.
    pub writer: Name,
}

/// One observation of one path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observed {
    /// What was seen; `None` is unknown.
    pub value: Option<Value>,
    /// Orders this observation among all of the path.
    pub stamp: Stamp,
    /// When the value was last seen to hold, by the holder's clock. Not part of equality between
    /// replicas: the same value seen again moves this and nothing else. Zero: not in this life of
    /// the holder, which remembers it from an earlier one.
    #[serde(skip)]
    pub seen_at: Millis,
}

impl Observed {
    /// Whether the holder remembers it from an earlier life and has not heard of it in this one:
    /// it is stale, and told to nobody.
    pub fn is_remembered(&self) -> bool {
        self.seen_at == Millis::ZERO
    }

    /// Whether this observation wins over `other`: the total order of merges. What is only
    /// remembered gives way to whatever is heard, also to what is older: all that have heard the
    /// same shall hold the same, and what nobody says any more counts for nothing beside that.
    fn beats(&self, other: &Self) -> bool {
        let rank = |seen: &Self| !seen.is_remembered();
        (rank(self), &self.stamp, &self.value) > (rank(other), &other.stamp, &other.value)
    }
}

/// A change of Dsc as it travels: the path and what was seen there.
pub type Sighting = (Path, Observed);

/// The actual state of one object.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "BTreeMap<Path, Observed>")]
pub struct Dsc {
    paths: PathMap<Observed>,
    /// The holder's own note on a node. It is neither sent nor stored.
    is_orphaned: bool,
}

impl From<BTreeMap<Path, Observed>> for Dsc {
    fn from(map: BTreeMap<Path, Observed>) -> Self {
        let mut all = PathMap::default();
        for (path, observed) in map {
            all.insert(all.len(), path, observed);
        }
        Self { paths: all, is_orphaned: false }
    }
}

impl Serialize for Dsc {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl Dsc {
    /// The observations whose paths start with a prefix.
    pub fn section<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a Path, &'a Observed)> {
        self.paths
            .starting_at(prefix)
            .take_while(move |(path, _)| path.as_str().starts_with(prefix))
    }

    /// The observations whose paths have a first segment that is wanted.
    pub fn sections<'a>(
        &'a self,
        wants: impl Fn(&str) -> bool + 'a,
    ) -> impl Iterator<Item = (&'a Path, &'a Observed)> {
        self.paths.sections(wants)
    }

    /// The texts of the list at a path.
    pub fn texts(&self, path: &str) -> impl Iterator<Item = &str> {
        self.value(path).into_iter().flat_map(Value::texts)
    }

    /// Whether the node has lost its parent, and has not been heard of since. Its link is still up.
    pub fn is_orphaned(&self) -> bool {
        self.is_orphaned
    }

    /// Sets or clears that mark.
    pub fn set_orphaned(&mut self, is_orphaned: bool) {
        self.is_orphaned = is_orphaned;
    }

    /// A state in which nothing has been seen.
    pub fn new() -> Self {
        Self::default()
    }

    /// Takes an observation if it wins over the one held, and returns whether it did. One that
    /// would be path [`STATE_PATHS_MAX`] + 1 is not taken.
    pub fn merge(&mut self, path: Path, observed: Observed) -> bool {
        self.merge_at(self.paths.index(path.as_str()), path, observed)
    }

    /// Merges what other nodes have reported, and calls `taken` with each path that has changed.
    /// It is fastest in order of path.
    pub fn merge_all(
        &mut self,
        sightings: impl IntoIterator<Item = Sighting>,
        mut taken: impl FnMut(Path),
    ) {
        let mut next = 0;
        for (path, observed) in sightings {
            let index = self.paths.index_near(&path, next);
            next = index.unwrap_or_else(|it| it) + 1;
            if self.merge_at(index, path.clone(), observed) {
                taken(path);
            }
        }
        self.paths.share();
    }

    fn merge_at(&mut self, index: Result<usize, usize>, path: Path, observed: Observed) -> bool {
        match index {
            Ok(index) if observed.beats(self.paths.value_mut(index)) => {
                *self.paths.value_mut(index) = observed;
            }
            Err(index) if self.len() < STATE_PATHS_MAX => self.paths.insert(index, path, observed),
            Ok(_) | Err(_) => return false,
        }
        true
    }

    /// Notes that the value at a path was seen to hold at `now`.
    pub fn confirm(&mut self, path: &Path, now: Millis) {
        if let Ok(index) = self.paths.index(path.as_str()) {
            let held = self.paths.value_mut(index);
            held.seen_at = held.seen_at.max(now);
        }
    }

    /// What was seen at a path, unknown included.
    pub fn get(&self, path: &str) -> Option<&Observed> {
        self.paths.get(path)
    }

    /// A hash of the observed paths, without their values.
    pub fn paths_hash(&self) -> u64 {
        self.paths.paths_hash()
    }

    /// The value known at a path; `None` for unknown and for never seen.
    pub fn value(&self, path: &str) -> Option<&Value> {
        self.get(path)?.value.as_ref()
    }

    /// All observations, in order of path.
    pub fn iter(&self) -> impl Iterator<Item = (&Path, &Observed)> {
        self.paths.starting_at("")
    }

    /// The observations at and below `top`.
    pub fn under<'a>(&'a self, top: &'a Path) -> impl Iterator<Item = (&'a Path, &'a Observed)> {
        self.paths.starting_at(top.as_str()).take_while_in(top)
    }

    /// How many paths have been observed.
    pub fn len(&self) -> usize {
        self.paths.len()
    }

    /// Whether nothing has been observed.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Drops the observations for which `keep` is false.
    pub fn retain(&mut self, keep: impl FnMut(&Path, &Observed) -> bool) {
        self.paths.retain(keep);
    }

    /// A digest of all observations, independent of the order in which they came. Replicas with
    /// equal digests hold, but for an accident of one in 2^64, the same.
    pub fn digest(&self) -> u64 {
        self.iter().fold(0, |digest, (path, observed)| digest ^ sighting_digest(path, observed))
    }
}

/// The part of a digest that one observation gives; xor makes the whole.
pub fn sighting_digest(path: &Path, observed: &Observed) -> u64 {
    // A tuple of plain data always encodes; an empty encoding would only weaken the digest.
    let mut bytes = Vec::with_capacity(256);
    drop(rmp_serde::encode::write(&mut bytes, &(path, &observed.value, &observed.stamp)));
    xxh3_64(&bytes)
}

/// Hybrid logical clock: until it is reset, never goes back or falls behind a stamp it was shown.
#[derive(Debug, Clone)]
pub struct HybridClock {
    writer: Name,
    ms: u64,
    /// Counts the stamps of `ms`, and `stood_ms` too, so that an age can be taken off it.
    counter: u32,
    /// How much physical time has passed since the first stamp of `ms`: a clock that is ahead
    /// stands still.
    stood_ms: u32,
    /// The physical time of the last stamp of `ms`.
    last: Option<Millis>,
}

impl HybridClock {
    /// A clock that signs with `writer`.
    pub fn new(writer: Name) -> Self {
        Self { writer, ms: 0, counter: 0, stood_ms: 0, last: None }
    }

    /// The next stamp at physical time `now`; later than all before.
    pub fn stamp(&mut self, now: Millis) -> Stamp {
        let passed = self.last.map_or(0, |last| now.since_ms(last));
        let passed = u32::try_from(passed).unwrap_or(u32::MAX);
        if now.get() > self.ms {
            self.move_to(now.get());
        } else if self.counter >= u32::MAX - passed {
            self.move_to(self.ms + 1);
        } else {
            self.counter += passed + 1;
            self.stood_ms += passed;
        }
        self.last = Some(now);
        Stamp { ms: self.ms, counter: self.counter, writer: self.writer.clone() }
    }

    /// The stamp of a look that began `age_ms` before `now`.
    pub fn stamp_since(&mut self, now: Millis, age_ms: u64) -> Stamp {
        let mut stamp = self.stamp(now);
        let stood = u32::try_from(age_ms).unwrap_or(u32::MAX).min(self.stood_ms);
        stamp.counter -= stood;
        stamp.ms = stamp.ms.saturating_sub(age_ms - u64::from(stood));
        stamp
    }

    /// Moves the clock to at least `ms`, so that later stamps are beyond it.
    pub fn advance_to(&mut self, ms: u64) {
        if ms >= self.ms {
            self.move_to(ms.saturating_add(1));
        }
    }

    /// Sets the clock, also to an earlier time.
    pub fn move_to(&mut self, ms: u64) {
        (self.ms, self.counter, self.stood_ms, self.last) = (ms, 0, 0, None);
    }

    /// The highest time the clock has given or been shown.
    pub fn reading(&self) -> u64 {
        self.ms
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sighting() -> impl Strategy<Value = Sighting> {
        let value = prop::option::of((0..3_i64).prop_map(Value::from));
        // Heard, or only remembered.
        let seen_at = (0..2_u64).prop_map(Millis::new);
        (0..3_u8, value, 0..4_u64, 0..2_u32, 0..2_u8, seen_at).prop_map(
            |(path, value, ms, counter, writer, seen_at)| {
                let stamp = Stamp { ms, counter, writer: Name::new(format!("w{writer}")).unwrap() };
                let path = Path::new(format!("/p{path}")).unwrap();
                (path, Observed { value, stamp, seen_at })
            },
        )
    }

    fn merged<'a>(sightings: impl IntoIterator<Item = &'a Sighting>) -> Dsc {
        let mut dsc = Dsc::new();
        for (path, observed) in sightings {
            dsc.merge(path.clone(), observed.clone());
        }
        dsc
    }

    #[test]
    fn a_slow_look_is_stamped_by_its_beginning_also_on_a_clock_that_is_ahead() {
        let at = Millis::new;
        for moved_to in [0, 1_500, 86_400_000] {
            let mut clock = HybridClock::new(Name::new("w").unwrap());
            clock.advance_to(moved_to);
            let (before, meanwhile) = (clock.stamp(at(1_000)), clock.stamp(at(1_200)));
            let slow = clock.stamp_since(at(1_300), 200);
            assert!(before < slow && slow < meanwhile, "{moved_to}: {slow:?}");
            let next = clock.stamp_since(at(1_400), 50);
            assert!(meanwhile < next, "{moved_to}: {next:?}");
            assert!(clock.stamp_since(at(1_400), 900) < before, "{moved_to}");
        }
    }

    #[test]
    fn a_clock_whose_counter_is_full_goes_on_to_the_next_millisecond() {
        let (mut clock, far) = (HybridClock::new(Name::new("w").unwrap()), 1 << 40);
        clock.advance_to(far);
        let stamps = [0, u64::from(u32::MAX) - 2, u64::from(u32::MAX) - 2]
            .map(|ms| clock.stamp(Millis::new(ms)))
            .map(|stamp| (stamp.ms - far, stamp.counter));
        assert_eq!(stamps, [(1, 1), (1, u32::MAX), (2, 0)]);
    }

    mod properties {
        use super::*;

        proptest! {
            #[test]
            fn merge_is_commutative_associative_and_idempotent(
                sightings in prop::collection::vec(sighting(), 0..24),
                cut in 0..24_usize,
            ) {
                let forwards = merged(&sightings);
                prop_assert_eq!(&merged(sightings.iter().rev()), &forwards);
                prop_assert_eq!(&merged(sightings.iter().chain(&sightings)), &forwards);
                let cut = cut.min(sightings.len());
                let swapped = merged(sightings[cut..].iter().chain(&sightings[..cut]));
                prop_assert_eq!(swapped.digest(), forwards.digest());
                prop_assert_eq!(swapped, forwards);
            }

            #[test]
            fn stamps_only_grow(times in prop::collection::vec(0..50_u64, 1..40)) {
                let mut clock = HybridClock::new(Name::new("w").unwrap());
                let mut last = None;
                for (index, ms) in times.into_iter().enumerate() {
                    if index % 5 == 4 {
                        clock.advance_to(ms);
                    }
                    let stamp = clock.stamp(Millis::new(ms));
                    prop_assert!(last.as_ref() < Some(&stamp));
                    last = Some(stamp);
                }
            }
        }
    }
}
