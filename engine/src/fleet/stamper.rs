//! The source of a node's stamps, which follows the machine's clock forward at once, and back only
//! when a parent says how far.

use crate::{
    fleet::sync::STAMP_AHEAD_MS_MAX,
    model::{
        dsc::{HybridClock, Stamp},
        id::Name,
        time::{Millis, Moment},
    },
};

/// A hybrid clock, and what is known about the steps of the machine's clock.
#[derive(Debug)]
pub struct Stamper {
    hybrid: HybridClock,
    /// The time of day and the steady time, when the one was furthest ahead of the other.
    peak: (Millis, Millis),
    /// Whether the machine's clock was set back since the last rewind.
    is_set_back: bool,
    /// How far the steady clock was ahead at the last rewind, in milliseconds.
    steady_ahead_ms: Option<u64>,
}

impl Stamper {
    /// That of a node whose clocks show the same.
    pub fn new(writer: Name) -> Self {
        let (hybrid, peak) = (HybridClock::new(writer), (Millis::ZERO, Millis::ZERO));
        Self { hybrid, peak, is_set_back: false, steady_ahead_ms: None }
    }

    /// The hybrid clock.
    pub fn hybrid(&mut self) -> &mut HybridClock {
        &mut self.hybrid
    }

    /// The physical time of a stamp: the later of both clocks.
    pub fn physical(&mut self, now: Moment) -> Millis {
        let day = now.ahead.day(now.steady);
        if self.behind_peak_ms(now) == 0 {
            self.peak = (day, now.steady);
        }
        day.max(Millis::new(now.steady.get().saturating_sub(self.steady_ahead_ms.unwrap_or(0))))
    }

    fn behind_peak_ms(&self, now: Moment) -> u64 {
        let (day, steady) = self.peak;
        day.after_ms(now.steady.since_ms(steady)).since_ms(now.ahead.day(now.steady))
    }

    /// Whether the machine's clock was set back, by more than a parent tolerates, since this was
    /// last true.
    pub fn went_back(&mut self, now: Moment) -> bool {
        let went_back = self.behind_peak_ms(now) > STAMP_AHEAD_MS_MAX;
        if went_back {
            (self.peak, self.is_set_back) = ((now.ahead.day(now.steady), now.steady), true);
        }
        went_back
    }

    /// Follows a clock that was set back, as a restart would, if a parent whose time is `floor_ms`
    /// would defer the next stamp. Returns whether it did.
    pub fn rewind(&mut self, floor_ms: u64, now: Moment) -> bool {
        self.went_back(now);
        let to = now.ahead.day(now.steady).max(Millis::new(floor_ms));
        let next = self.physical(now).max(Millis::new(self.hybrid.reading()));
        if !self.is_set_back || next.since_ms(to) <= STAMP_AHEAD_MS_MAX {
            return false;
        }
        self.hybrid.move_to(to.get());
        (self.is_set_back, self.steady_ahead_ms) = (false, Some(now.steady.since_ms(to)));
        true
    }

    /// Whether a stamp was taken before a rewind, and would win over all that follow it.
    pub fn is_void(&self, stamp: &Stamp) -> bool {
        self.steady_ahead_ms.is_some() && stamp.ms > self.hybrid.reading()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::time::Ahead;

    const DAY: u64 = 86_400_000;
    const RIGHT: u64 = 100 * DAY;

    fn at(steady: u64, day: u64) -> Moment {
        let steady = Millis::new(steady);
        Moment { steady, ahead: Ahead::between(Millis::new(day), steady) }
    }

    fn stamp(stamper: &mut Stamper, now: Moment) -> Stamp {
        let physical = stamper.physical(now);
        stamper.hybrid().stamp(physical)
    }

    #[test]
    fn stamps_follow_a_clock_that_was_set_back_as_far_as_the_parent_allows() {
        // The machine's clock at the start, before and after; the parent's; the next stamp.
        for (start, before, after, parent, expected) in [
            (RIGHT, RIGHT + DAY, RIGHT, RIGHT, RIGHT),
            (RIGHT, RIGHT + DAY, RIGHT - DAY, RIGHT, RIGHT),
            (RIGHT + DAY, RIGHT + DAY, RIGHT, RIGHT, RIGHT),
            (RIGHT, RIGHT + DAY, RIGHT, RIGHT + DAY, RIGHT + DAY),
            (RIGHT, RIGHT + DAY, RIGHT + DAY, RIGHT, RIGHT + DAY),
            (RIGHT, RIGHT, RIGHT - DAY, RIGHT, RIGHT),
        ] {
            let mut stamper = Stamper::new(Name::constant("n1"));
            let (old, now) = (stamp(&mut stamper, at(start, before)), at(start, after));
            assert_eq!([stamper.went_back(now), stamper.went_back(now)], [after < before, false]);
            assert_eq!(stamper.rewind(parent, now), expected < before);
            assert_eq!(stamp(&mut stamper, now).ms, expected);
            assert_eq!(stamper.is_void(&old), expected < before);
        }
    }
}
