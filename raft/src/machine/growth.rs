//! What a restart would have to replay.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

/// How much was applied since the last snapshot.
#[derive(Debug, Default)]
pub(crate) struct Growth {
    entries: AtomicU64,
    bytes: AtomicU64,
    apply_ns: AtomicU64,
    /// The processor time that the last snapshot took to build.
    build_ns: AtomicU64,
}

fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

impl Growth {
    /// Entries and bytes of effects.
    pub(crate) fn get(&self) -> (u64, u64) {
        (self.entries.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed))
    }

    /// Whether applying took at least this long, and longer than building the last snapshot.
    pub(crate) fn took(&self, time: Duration) -> bool {
        let least = nanoseconds(time).max(self.build_ns.load(Ordering::Relaxed));
        self.apply_ns.load(Ordering::Relaxed) >= least
    }

    pub(super) fn add(&self, bytes: usize, took: Duration) {
        self.entries.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.apply_ns.fetch_add(nanoseconds(took), Ordering::Relaxed);
    }

    pub(super) fn note_build(&self, took: Duration) {
        self.build_ns.store(nanoseconds(took), Ordering::Relaxed);
    }

    pub(super) fn reset(&self) {
        for counter in [&self.entries, &self.bytes, &self.apply_ns] {
            counter.store(0, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn apply_time_adds_up_and_must_exceed_the_cost_of_a_snapshot() {
        let (growth, second) = (Growth::default(), Duration::from_secs(1));
        growth.add(1, second);
        assert!(!growth.took(2 * second));
        growth.add(1, second);
        assert!(growth.took(2 * second));
        growth.note_build(3 * second);
        assert!(!growth.took(2 * second));
        growth.add(1, second);
        assert!(growth.took(2 * second));
        growth.reset();
        assert!(!growth.took(2 * second));
    }
}
