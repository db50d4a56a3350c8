//! What openraft names of the crate `base2histogram`, and nothing behind it.
//!
//! openraft counts the sizes of its batches even without its feature `runtime-stats`, which alone
//! can read them. The real crate, up to 0.2.4, builds 27 MB of tables for that in every member.
//! This one goes when either of them changes.

use std::{fmt, marker::PhantomData};

/// A histogram that keeps nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// A new one.
    pub fn new() -> Self {
        Self(PhantomData)
    }

    /// Drops a value.
    pub fn record(&mut self, _value: u64) {}

    /// Drops a value that occurred several times.
    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    /// Says that there are no samples.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// The percentiles of no samples.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "all are 0")]
pub struct PercentileStats {
    pub samples: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not recorded")
    }
}

/// A chart of nothing.
#[derive(Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// A new one.
    pub fn new() -> Self {
        Self
    }

    /// Drops a histogram.
    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }
}
