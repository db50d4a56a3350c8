//! The processor time of a thread, by the part of a put that it was spent on.

use std::{collections::BTreeMap, time::Duration};

use rustix::time::{ClockId, clock_gettime};

/// A part of a put.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The client's socket, the request and the response.
    Http,
    /// Reading the body.
    Admission,
    /// Encoding and decoding the entry.
    Codec,
    /// Sending it, and its acknowledgement.
    Replication,
    /// Writing it to the log.
    Write,
    /// Making that durable.
    Sync,
    /// Putting it into the map.
    Apply,
    /// Going from one thread to the other.
    Wake,
}

/// What puts took.
#[derive(Debug, Clone, Default)]
pub struct Spent {
    /// How many were answered.
    pub puts: u64,
    /// Processor time by part.
    pub parts: BTreeMap<Part, Duration>,
}

impl Spent {
    pub(super) fn add(&mut self, other: &Self) {
        self.puts += other.puts;
        for (part, time) in &other.parts {
            *self.parts.entry(*part).or_default() += *time;
        }
    }
}

/// A stopwatch on the processor time of the thread that starts it.
pub(super) struct Meter {
    last: Duration,
    pub(super) spent: Spent,
}

impl Meter {
    pub(super) fn start() -> Self {
        Self { last: thread_time(), spent: Spent::default() }
    }

    /// All since the last lap was spent on this.
    pub(super) fn lap(&mut self, part: Part) {
        let before = std::mem::replace(&mut self.last, thread_time());
        *self.spent.parts.entry(part).or_default() += self.last.saturating_sub(before);
    }
}

fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}
