//! What a child has to send: observations that replace each other until they are sent, events that
//! do not, and the digest by which its parent finds out that something is amiss.

use std::collections::{BTreeMap, VecDeque};

use super::{
    BATCH_MS, DELTA_BYTES_MAX, DELTA_PATHS_MAX, EVENTS_FRAME_MAX, EVENTS_PENDING_MAX,
    SIGHTING_BYTES_MAX, WINDOW_FRAMES, digest::Digest, frame::DscDelta,
};
use crate::model::{
    dsc::{Observed, Sighting},
    event::Event,
    id::Uid,
    path::Path,
    time::Millis,
    value::Value,
};

/// What an observation takes on the wire beside path, value and writer, in bytes.
const SIGHTING_OVERHEAD_BYTES: usize = 64;

/// What waits to be sent, and what was.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    /// Each list is in order of path, has a path once, and is not empty.
    pending: BTreeMap<Uid, Vec<Sighting>>,
    events: VecDeque<Event>,
    /// What could not be kept or sent, ever and since the last delta.
    dropped: u64,
    untold: u64,
    sent: u64,
    acknowledged: u64,
    unacknowledged: VecDeque<(u64, Vec<Event>)>,
    digest: Digest,
    afresh: bool,
    sent_at: Millis,
    /// Since when something is on its way and nothing was acknowledged.
    unanswered_since: Millis,
}

impl Outbox {
    /// A session begins: nothing counts as sent, events that were not acknowledged go again.
    pub(super) fn begin(&mut self) {
        for (_, events) in std::mem::take(&mut self.unacknowledged).into_iter().rev() {
            for event in events.into_iter().rev() {
                self.events.push_front(event);
            }
        }
        self.cut_events();
        self.sent = 0;
        self.acknowledged = 0;
        self.count_afresh();
        self.afresh = false;
    }

    /// The parent asks for everything: digests count from the next delta on. What is on its way
    /// stays so, and its acknowledgements still come.
    pub(super) fn count_afresh(&mut self) {
        self.digest.clear();
        self.afresh = true;
        self.sent_at = Millis::ZERO;
    }

    pub(super) fn offer(&mut self, uid: Uid, mut sightings: Vec<Sighting>) {
        let too_large =
            sightings.extract_if(.., |it| sighting_bytes(&it.0, &it.1) > SIGHTING_BYTES_MAX);
        for _ in 0..too_large.count() {
            self.drop_one();
        }
        if let Some(mut waiting) = self.pending.remove(&uid) {
            waiting.append(&mut sightings);
            sightings = waiting;
        }
        if !sightings.is_sorted_by(|a, b| a.0 < b.0) {
            sightings.sort_by(|a, b| a.0.cmp(&b.0));
            // Of two with one path, the later one stays.
            sightings.dedup_by(|later, kept| {
                let is_same = later.0 == kept.0;
                if is_same {
                    std::mem::swap(later, kept);
                }
                is_same
            });
        }
        if !sightings.is_empty() {
            self.pending.insert(uid, sightings);
        }
    }

    pub(super) fn record(&mut self, events: Vec<Event>) {
        self.events.extend(events);
        self.cut_events();
    }

    fn cut_events(&mut self) {
        while self.events.len() > EVENTS_PENDING_MAX {
            self.events.pop_front();
            self.drop_one();
        }
    }

    fn drop_one(&mut self) {
        self.dropped = self.dropped.saturating_add(1);
        self.untold = self.untold.saturating_add(1);
    }

    pub(super) fn withdraw(&mut self, uid: Uid) {
        self.pending.remove(&uid);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty() && self.events.is_empty()
    }

    pub(super) fn backlog(&self) -> (usize, usize) {
        (self.pending.values().map(Vec::len).sum(), self.events.len())
    }

    pub(super) fn dropped(&self) -> u64 {
        self.dropped
    }

    pub(super) fn acknowledge(&mut self, seq: u64, now: Millis) {
        let seq = seq.min(self.sent);
        self.acknowledged = self.acknowledged.max(seq);
        self.unanswered_since = now;
        while self.unacknowledged.front().is_some_and(|(sent, _)| *sent <= seq) {
            self.unacknowledged.pop_front();
        }
    }

    /// Whether a delta has waited for this long without any acknowledgement.
    pub(super) fn is_stalled(&self, now: Millis, limit_ms: u64) -> bool {
        self.sent > self.acknowledged && now >= self.unanswered_since.after_ms(limit_ms)
    }

    /// The next delta, if something waits, the window has room and the batch is due: at once after
    /// a pause, else [`BATCH_MS`] after the last one.
    pub(super) fn next(&mut self, now: Millis) -> Option<DscDelta> {
        let idle = self.is_empty() && self.untold == 0 && !self.afresh;
        let full = self.sent - self.acknowledged >= WINDOW_FRAMES;
        if idle || full || now < self.sent_at.after_ms(BATCH_MS) {
            return None;
        }
        let changes = self.next_changes();
        let count = self.events.len().min(EVENTS_FRAME_MAX);
        let events: Vec<Event> = self.events.drain(..count).collect();
        if self.events.is_empty() {
            // The room of a burst is not kept.
            self.events.shrink_to_fit();
        }
        if self.sent == self.acknowledged {
            self.unanswered_since = now;
        }
        self.sent += 1;
        if self.is_empty() {
            self.sent_at = now;
        }
        self.unacknowledged.push_back((self.sent, events.clone()));
        let afresh = std::mem::take(&mut self.afresh);
        let dropped = std::mem::take(&mut self.untold);
        Some(DscDelta { seq: self.sent, afresh, dropped, changes, events })
    }

    fn next_changes(&mut self) -> Vec<(Uid, Vec<Sighting>)> {
        let mut changes: Vec<(Uid, Vec<Sighting>)> = Vec::new();
        let (mut bytes, mut paths) = (0, 0);
        while let Some(mut waiting) = self.pending.first_entry() {
            let fits = |(path, observed): &&Sighting| {
                let has_room = bytes < DELTA_BYTES_MAX && paths < DELTA_PATHS_MAX;
                (bytes, paths) = (bytes + sighting_bytes(path, observed), paths + 1);
                has_room
            };
            let count = waiting.get().iter().take_while(fits).count();
            if count < waiting.get().len() {
                let uid = *waiting.key();
                changes
                    .extend((count > 0).then(|| (uid, waiting.get_mut().drain(..count).collect())));
                break;
            }
            changes.push(waiting.remove_entry());
        }
        for (uid, sightings) in &changes {
            self.digest.count(*uid, sightings);
        }
        changes
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest.whole()
    }
}

/// What an observation takes on the wire, in bytes; an upper bound.
fn sighting_bytes(path: &Path, observed: &Observed) -> usize {
    let value = observed.value.as_ref().map_or(1, value_bytes);
    let writer = observed.stamp.writer.as_str().len();
    SIGHTING_OVERHEAD_BYTES + path.as_str().len() + writer + value
}

fn value_bytes(value: &Value) -> usize {
    match value {
        Value::Bool(_) | Value::Int(_) | Value::Float(_) => 9,
        // Either may be encoded as a map with one key.
        Value::Str(text) => text.len() + if text.starts_with('\0') { 24 } else { 5 },
        Value::Data(data) => 24 + data.text().len(),
        Value::List(items) => 5 + items.iter().map(value_bytes).sum::<usize>(),
    }
}
