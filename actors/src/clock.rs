//! The node's clocks, in one place: everything else is handed one, so that tests can hold time.
//!
//! Deadlines and leases go by [`Clock::steady`], which nobody sets and which goes on while the
//! machine is suspended. What people read and plan with is [`Clock::wall`], the machine's own:
//! where that is put right, it follows. Both show the same until then.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use kraken_engine::{
    fleet::{node, stamper::Stamper},
    model::{
        dsc::Stamp,
        id::Name,
        mutex::lock,
        span::Micros,
        time::{Ahead, Millis, Moment, whole_ms},
    },
};
use rustix::time::{ClockId, Timespec, clock_gettime};
use tokio::time::Instant;

/// Wall time for people and stamps, steady time for deadlines.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    started: Instant,
    /// The same moment for tests, in which time may be held.
    really_started: std::time::Instant,
    started_wall: Duration,
    asleep_before: Duration,
}

impl Default for Clock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock {
    /// A clock that starts now.
    pub fn new() -> Self {
        Self {
            started: Instant::now(),
            really_started: std::time::Instant::now(),
            started_wall: since_epoch(),
            asleep_before: asleep(),
        }
    }

    /// Milliseconds since the Unix epoch by the machine's clock. Where that is put back, this goes
    /// back too: what has to be in order goes by something else.
    pub fn wall(&self) -> Millis {
        Millis::ZERO.after(self.wall_time())
    }

    /// The same in microseconds.
    pub fn micros(&self) -> Micros {
        Micros::new(u64::try_from(self.wall_time().as_micros()).unwrap_or(u64::MAX))
    }

    /// Milliseconds since the Unix epoch as they were at the start, moved on by all time that has
    /// passed since, also while the machine was suspended. Never goes back.
    pub fn steady(&self) -> Millis {
        self.steady_after(asleep())
    }

    /// The same, where the machine was suspended for so long since it started.
    fn steady_after(&self, asleep: Duration) -> Millis {
        let asleep = asleep.saturating_sub(self.asleep_before);
        Millis::ZERO.after(self.started_wall + self.started.elapsed() + asleep)
    }

    /// What [`steady`](Self::steady) read at the start.
    pub(crate) fn origin(&self) -> Millis {
        Millis::ZERO.after(self.started_wall)
    }

    /// Now, by both.
    pub fn moment(&self) -> Moment {
        let steady = self.steady();
        Moment { steady, ahead: Ahead::between(self.wall(), steady) }
    }

    /// How far the one is ahead of the other.
    pub fn ahead(&self) -> Ahead {
        Ahead::between(self.wall(), self.steady())
    }

    /// The later of both: what comes from a node whose clock is right is not ahead of it.
    pub fn latest(&self) -> Millis {
        self.wall().max(self.steady())
    }

    fn wall_time(&self) -> Duration {
        let before = self.really_started.elapsed();
        let elapsed = self.started.elapsed();
        let after = self.really_started.elapsed();
        // Nothing but where a test holds time, or lets it pass at once.
        let (held, passed) = (before.saturating_sub(elapsed), elapsed.saturating_sub(after));
        (since_epoch() + passed).saturating_sub(held)
    }
}

fn since_epoch() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO)
}

/// How long the machine was suspended since it started; never less than before.
fn asleep() -> Duration {
    static MOST_MS: AtomicU64 = AtomicU64::new(0);
    // In this order what passes in between makes it less, and never more.
    let all = since_start(clock_gettime(ClockId::Boottime));
    let awake = since_start(clock_gettime(ClockId::Monotonic));
    let ms = whole_ms(all.saturating_sub(awake));
    Duration::from_millis(MOST_MS.fetch_max(ms, Ordering::Relaxed).max(ms))
}

fn since_start(time: Timespec) -> Duration {
    Duration::try_from(time).unwrap_or_default()
}

/// The node's hybrid clock, shared by all that look.
#[derive(Debug, Clone)]
pub struct Stamps {
    stamper: Arc<Mutex<Stamper>>,
    pub(crate) clock: Clock,
}

impl Stamps {
    /// The stamps of a node.
    pub fn new(node: Name, clock: Clock) -> Self {
        Self { stamper: Arc::new(Mutex::new(Stamper::new(node))), clock }
    }

    /// The next stamp; later than all before.
    pub fn next(&self) -> Stamp {
        self.since(Duration::ZERO)
    }

    /// The stamp of a look that began so long ago.
    pub(crate) fn since(&self, age: Duration) -> Stamp {
        let mut stamper = lock(&self.stamper);
        let now = stamper.physical(self.clock.moment());
        stamper.hybrid().stamp_since(now, whole_ms(age))
    }

    /// Moves the clock beyond a stamp that was seen elsewhere.
    pub fn advance_to(&self, ms: u64) {
        lock(&self.stamper).hybrid().advance_to(ms);
    }

    /// The highest time given or shown.
    pub fn reading(&self) -> Millis {
        Millis::new(lock(&self.stamper).hybrid().reading())
    }

    /// How far the physical time of stamps is ahead of the steady clock.
    pub(crate) fn ahead(&self) -> Ahead {
        let now = self.clock.moment();
        Ahead::between(lock(&self.stamper).physical(now), now.steady)
    }

    /// Whether the machine's clock was set back since this was last true.
    pub(crate) fn went_back(&self) -> bool {
        lock(&self.stamper).went_back(self.clock.moment())
    }

    /// Whether a stamp is from before the hybrid clock was taken back.
    pub(crate) fn is_void(&self, stamp: &Stamp) -> bool {
        lock(&self.stamper).is_void(stamp)
    }
}

impl node::Clock for Stamps {
    fn now(&self) -> Millis {
        self.clock.steady()
    }

    fn latest(&self) -> Millis {
        lock(&self.stamper).physical(self.clock.moment())
    }

    fn stamp(&mut self) -> Stamp {
        self.next()
    }

    fn advance_to(&mut self, ms: u64) {
        Self::advance_to(self, ms);
    }

    fn hybrid_ms(&self) -> u64 {
        self.reading().get()
    }

    fn rewind(&mut self, floor_ms: u64) -> bool {
        lock(&self.stamper).rewind(floor_ms, self.clock.moment())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn both_clocks_go_on_together_until_the_machines_is_set() {
        let clock = Clock::new();
        let day = Duration::from_hours(24);
        let (wall, steady) = (clock.wall(), clock.steady());
        tokio::time::advance(day).await;
        assert!(clock.wall() >= wall.after(day) && clock.steady() >= steady.after(day));
        assert!(!clock.ahead().is_step_from(Ahead::default()), "{:?}", clock.ahead());
        // Two hours slow when it started, and right now.
        let slow = Duration::from_hours(2);
        let late = Clock { started_wall: clock.started_wall.saturating_sub(slow), ..clock };
        assert_eq!(late.wall().since(clock.wall()).as_secs(), 0);
        assert_eq!(clock.steady().since(late.steady()).as_secs(), slow.as_secs());
        assert_eq!(late.ahead().day(late.steady()).since(clock.steady()).as_secs(), 0);
        assert!(late.latest() >= clock.steady());
    }

    #[tokio::test(start_paused = true)]
    async fn time_in_which_the_machine_was_suspended_has_passed() {
        let clock = Clock::new();
        let night = Duration::from_hours(8);
        let woken = clock.steady_after(clock.asleep_before + night);
        assert_eq!(woken, clock.steady_after(clock.asleep_before).after(night));
    }
}
