//! Time as the engine sees it: milliseconds that its caller passes in. The engine never asks a
//! clock.

use std::{fmt, time::Duration};

use serde::{Deserialize, Serialize};

/// Milliseconds since the Unix epoch where people read it; where only differences matter, those of
/// a clock of the caller that nobody sets, see [`Ahead`].
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Millis(u64);

impl Millis {
    /// The beginning.
    pub const ZERO: Self = Self(0);
    /// A moment that never comes.
    pub const NEVER: Self = Self(u64::MAX);

    /// Wraps a number of milliseconds.
    pub const fn new(ms: u64) -> Self {
        Self(ms)
    }

    /// The number of milliseconds.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// This moment and `duration` more; never past [`Millis::NEVER`].
    pub fn after(self, duration: Duration) -> Self {
        self.after_ms(whole_ms(duration))
    }

    /// This moment and `ms` milliseconds more; never past [`Millis::NEVER`].
    pub const fn after_ms(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// How long since `earlier`; zero where that lies ahead.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.since_ms(earlier))
    }

    /// So many milliseconds later, or earlier; what never comes does not.
    fn moved(self, by_ms: i64) -> Self {
        if self == Self::NEVER { self } else { Self(self.0.saturating_add_signed(by_ms)) }
    }

    /// The same in milliseconds.
    pub const fn since_ms(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// How far the time of day is ahead of the clock that deadlines go by, in milliseconds. Both show
/// the same until the machine's clock is put right.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ahead(i64);

impl Ahead {
    /// Of what both clocks show at one moment.
    pub fn between(day: Millis, steady: Millis) -> Self {
        let ms = i128::from(day.0) - i128::from(steady.0);
        Self(i64::try_from(ms).unwrap_or_default())
    }

    /// The time of day at a moment of the other clock.
    pub fn day(self, steady: Millis) -> Millis {
        steady.moved(self.0)
    }

    /// The moment of the other clock at a time of day.
    pub fn steady(self, day: Millis) -> Millis {
        day.moved(self.0.saturating_neg())
    }

    /// Whether it is so different from another that the clock has been set in between.
    pub fn is_step_from(self, other: Self) -> bool {
        self.0.abs_diff(other.0) >= STEP_MS
    }
}

/// One moment, by both clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Moment {
    /// By the one that deadlines go by, and by which it is noted when something was seen.
    pub steady: Millis,
    /// How far the time of day is ahead of that.
    pub ahead: Ahead,
}

impl From<Millis> for Moment {
    /// By two clocks that show the same.
    fn from(steady: Millis) -> Self {
        Self { steady, ahead: Ahead::default() }
    }
}

/// By how much a clock moves at least that counts as set, in milliseconds.
const STEP_MS: u64 = 1_000;

/// The whole milliseconds of a duration; what is longer than `u64` can say is cut.
pub fn whole_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl fmt::Display for Millis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_was_set_is_followed_either_way() {
        // The time of day, the steady one, the time of day a second later.
        for (day, steady, later) in [(9_000, 2_000, 10_000), (2_000, 9_000, 3_000), (5, 5, 1_005)] {
            let (day, steady) = (Millis::new(day), Millis::new(steady));
            let ahead = Ahead::between(day, steady);
            assert_eq!(ahead.day(steady.after_ms(1_000)), Millis::new(later));
            assert_eq!(ahead.steady(Millis::new(later)), steady.after_ms(1_000));
            assert_eq!(ahead.day(Millis::NEVER), Millis::NEVER);
            assert_eq!(ahead.steady(Millis::NEVER), Millis::NEVER);
            assert_eq!(ahead.is_step_from(Ahead::default()), day != steady);
        }
    }
}
