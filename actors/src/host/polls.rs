//! When a module is polled: for everything on its interval, for what changed soon after it did, and
//! never while its last poll runs. Pure.
//!
//! All modules of a node count their intervals from the same moment, so that an idle agent wakes
//! once for several of them. Each node has a slightly different pace, so that nodes drift apart.

use std::{ops::Range, time::Duration};

use kraken_engine::model::time::{Millis, whole_ms};

/// What happens within this time is looked at once; also the least pause between two looks.
pub const POLL_GAP: Duration = Duration::from_millis(50);

/// How many times longer the interval is if a module has nothing to observe, or is to be quiet.
const SLOW_TIMES: u64 = 60;
/// How long a poll's reports may take to reach the status of their node, in milliseconds.
const SETTLE_MS: u64 = 200;
/// How much longer than its interval a poll's result counts as current, in milliseconds.
const GRACE_MS: u64 = 1_000;
/// How long that is at most once the next poll has begun, in milliseconds. That one may hang.
const RUNNING_MS: u64 = 10_000;
/// The pause before a failed poll is repeated for a confirmation, in milliseconds. Quick repeats
/// would use up the failures that a module tolerates.
const RETRY_MS: u64 = 5_000;

/// The looks of one module.
#[derive(Debug, Clone)]
pub(crate) struct Polls {
    every_ms: Option<u64>,
    origin: Millis,
    count: u64,
    phase: Phase,
    /// When it is to look at everything again.
    whole_at: Millis,
    /// While the status of its node reflects a recent poll.
    current: Range<Millis>,
    /// How many polls had begun when their results were found to be outdated.
    outdated: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The module does not run.
    Off,
    /// It will look then; never, if nothing happens.
    Idle { next: Millis },
    /// It looks; the moment is of the look after.
    Looking { next: Millis },
}

impl Polls {
    /// The polls of a module that does not run yet. With an `every` of zero, it is polled only when
    /// something has changed. `seed` and `origin` are those of its node.
    pub(crate) fn new(every: Duration, seed: u64, origin: Millis) -> Self {
        // From 90 to 100 % of the interval. That is exact for whole seconds, so they stay in step.
        let every_ms = whole_ms(every) - whole_ms(every).saturating_mul(seed % 101) / 1_000;
        let every_ms = (every_ms > 0).then_some(every_ms);
        let (phase, whole_at, current) = (Phase::Off, Millis::NEVER, Millis::ZERO..Millis::ZERO);
        Self { every_ms, origin, count: 0, phase, whole_at, current, outdated: 0 }
    }

    /// The module runs now: it looks at once.
    pub(crate) fn started(&mut self, now: Millis) {
        self.phase = Phase::Idle { next: now };
        self.whole_at = now;
    }

    /// The module does not run any more.
    pub(crate) fn stopped(&mut self) {
        self.phase = Phase::Off;
    }

    /// Something changed that the module should look at.
    pub(crate) fn hint(&mut self, now: Millis) {
        let soon = now.after(POLL_GAP);
        match &mut self.phase {
            Phase::Off => {}
            Phase::Idle { next } | Phase::Looking { next } => *next = soon.min(*next),
        }
    }

    /// Whether a look is due.
    pub(crate) fn is_due(&self, now: Millis) -> bool {
        self.wake().is_some_and(|next| next <= now)
    }

    /// When the next look is due, while none runs.
    pub(crate) fn wake(&self) -> Option<Millis> {
        match self.phase {
            Phase::Idle { next } => (next != Millis::NEVER).then_some(next),
            Phase::Off | Phase::Looking { .. } => None,
        }
    }

    /// A poll begins; with `is_slow`, the next is due much later. Returns whether it is one of all
    /// objects.
    pub(crate) fn begin(&mut self, now: Millis, is_slow: bool) -> bool {
        self.count += 1;
        let is_complete = self.whole_at <= now;
        let every = self.every_ms.map(|it| it * if is_slow { SLOW_TIMES } else { 1 });
        let next = every.map(|it| now.after_ms(it - now.since_ms(self.origin) % it));
        let next = next.unwrap_or(Millis::NEVER);
        self.whole_at = if is_complete { next } else { next.min(self.whole_at) };
        self.phase = Phase::Looking { next: self.whole_at };
        is_complete
    }

    /// The look has ended, or is not waited for any more.
    pub(crate) fn ended(&mut self, now: Millis) {
        if let Phase::Looking { next } = self.phase {
            self.phase = Phase::Idle { next: next.max(now.after(POLL_GAP)) };
        }
    }

    /// The running poll includes the module's own node.
    pub(crate) fn begin_own(&mut self, now: Millis) {
        self.current.end = self.current.end.min(now.after_ms(RUNNING_MS));
    }

    /// The module has answered that poll.
    pub(crate) fn answered_own(&mut self, now: Millis) {
        if self.count > self.outdated {
            let goes_on = now < self.current.end && !self.current.is_empty();
            let start = if goes_on { self.current.start } else { now.after_ms(SETTLE_MS) };
            let end = self.every_ms.map_or(Millis::NEVER, |it| now.after_ms(it + GRACE_MS));
            self.current = start..end;
        }
    }

    /// The module has answered that poll without observing the node.
    pub(crate) fn missed_own(&mut self, now: Millis) {
        self.current = now.after_ms(RETRY_MS)..now.after_ms(RETRY_MS);
    }

    /// A comparison has found a difference that the polls so far may have missed.
    pub(crate) fn outdate(&mut self) {
        (self.outdated, self.current.end) = (self.count, Millis::ZERO);
    }

    /// Whether the node's status reflects a poll that is as recent as the usual interval.
    pub(crate) fn is_current(&self, now: Millis) -> bool {
        self.current.contains(&now)
    }

    /// Whether it takes another poll to get there.
    pub(crate) fn needs_poll(&self, now: Millis) -> bool {
        now >= self.current.end && matches!(self.phase, Phase::Idle { .. })
    }

    /// Whether the module runs, and has ended a look.
    pub(crate) fn has_looked(&self) -> bool {
        match self.phase {
            Phase::Off => false,
            Phase::Idle { .. } => self.count > 0,
            Phase::Looking { .. } => self.count > 1,
        }
    }

    /// How many looks have begun.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const T0: Millis = Millis::new(1_000);
    const EVERY: Duration = Duration::from_secs(10);

    fn looked_once() -> Polls {
        let mut polls = Polls::new(EVERY, 5, T0);
        polls.started(T0);
        assert!(polls.is_due(T0));
        polls.begin(T0, false);
        polls.ended(T0);
        polls
    }

    #[test]
    fn a_started_module_looks_at_once_and_then_on_its_interval() {
        let polls = looked_once();
        let wait = polls.wake().unwrap().since(T0);
        assert!((9_000..=11_000).contains(&wait.as_millis()), "{wait:?}");
    }

    #[test]
    fn the_modules_of_a_node_are_polled_together_and_never_late() {
        let times = |seconds, seed, start_ms| {
            let mut polls = Polls::new(Duration::from_secs(seconds), seed, T0);
            polls.started(T0.after_ms(start_ms));
            let mut next = || {
                // A timer is never exactly on time.
                let (due, now) = (polls.wake().unwrap(), polls.wake().unwrap().after_ms(3));
                polls.begin(now, false);
                polls.ended(now);
                assert!(polls.wake().unwrap().since(due) <= Duration::from_secs(seconds));
                polls.wake().unwrap()
            };
            std::iter::repeat_with(&mut next).take(100).collect::<Vec<_>>()
        };
        for seed in [0, 7, 100] {
            let (often, seldom) = (times(2, seed, 10), times(10, seed, 700));
            assert!(seldom[..15].iter().all(|it| often.contains(it)), "{seed}");
        }
        assert_ne!(times(10, 1, 0), times(10, 2, 0));
    }

    #[test]
    fn a_slow_module_returns_to_its_interval_with_its_next_poll() {
        let mut polls = looked_once();
        let mut poll = |is_slow, now: Millis| {
            polls.begin(now, is_slow);
            polls.ended(now);
            polls.wake().unwrap().since(now)
        };
        assert!(poll(true, T0.after(EVERY)) > EVERY * 50);
        assert!(poll(false, T0.after(EVERY * 2)) <= EVERY);
    }

    #[test]
    fn a_result_is_current_for_the_usual_interval_unless_it_is_outdated() {
        let mut polls = looked_once();
        assert!(polls.needs_poll(T0), "no poll has included the node");
        polls.begin(T0, true);
        polls.answered_own(T0);
        polls.ended(T0);
        assert!(!polls.is_current(T0) && !polls.needs_poll(T0), "its reports are on their way");
        let (soon, late) = (T0.after_ms(SETTLE_MS), T0.after(EVERY * 2));
        assert!(polls.is_current(soon) && !polls.is_current(late) && polls.needs_poll(late));

        polls.begin(soon, true);
        polls.outdate();
        assert!(!polls.is_current(soon) && !polls.needs_poll(soon));
        polls.answered_own(soon);
        polls.ended(soon);
        assert!(polls.needs_poll(soon), "that poll began too early");
    }

    #[test]
    fn a_failed_poll_ends_the_result_and_is_repeated_after_a_pause() {
        let (mut polls, soon) = (looked_once(), T0.after_ms(SETTLE_MS));
        polls.answered_own(T0);
        polls.missed_own(soon);
        assert!(!polls.is_current(soon) && !polls.needs_poll(soon));
        assert!(polls.needs_poll(soon.after_ms(RETRY_MS)));
        polls.answered_own(soon);
        assert!(polls.is_current(soon.after_ms(SETTLE_MS)));
    }

    #[test]
    fn a_hanging_poll_ends_the_result_of_a_module_without_interval() {
        let mut polls = Polls::new(Duration::ZERO, 5, T0);
        polls.started(T0);
        polls.begin(T0, false);
        polls.answered_own(T0);
        let late = T0.after(EVERY * 100);
        assert!(polls.is_current(late));
        polls.begin_own(late);
        assert!(polls.is_current(late) && !polls.is_current(late.after_ms(RUNNING_MS)));
    }

    #[test]
    fn many_hints_make_one_look_soon() {
        let mut polls = looked_once();
        for ms in 0..10 {
            polls.hint(T0.after_ms(ms));
        }
        assert_eq!(polls.wake(), Some(T0.after(POLL_GAP)));
    }

    #[test]
    fn what_changed_is_looked_at_without_putting_off_the_look_at_everything() {
        let mut polls = Polls::new(EVERY, 5, T0);
        polls.started(T0);
        assert!(polls.begin(T0, false), "the first is at everything");
        polls.ended(T0);
        let whole_at = polls.wake().unwrap();
        let early = T0.after_ms(60);
        polls.hint(early);
        let soon = polls.wake().unwrap();
        assert!(soon < whole_at && !polls.begin(soon, false));
        polls.ended(soon);
        assert_eq!(polls.wake(), Some(whole_at));
        assert!(polls.begin(whole_at, false));
    }

    #[test]
    fn no_look_begins_while_one_runs_and_a_hint_meanwhile_is_not_forgotten() {
        let mut polls = looked_once();
        polls.begin(T0, false);
        polls.hint(T0);
        assert!(!polls.is_due(Millis::NEVER));
        let end = T0.after(Duration::from_secs(3));
        polls.ended(end);
        assert_eq!(polls.wake(), Some(end.after(POLL_GAP)));
    }

    #[test]
    fn a_look_longer_than_the_interval_leaves_a_pause() {
        let mut polls = looked_once();
        polls.begin(T0, false);
        let end = T0.after(EVERY * 3);
        polls.ended(end);
        assert_eq!(polls.wake(), Some(end.after(POLL_GAP)));
    }

    #[test]
    fn a_module_without_interval_looks_only_when_something_changed() {
        let mut polls = Polls::new(Duration::ZERO, 5, T0);
        polls.started(T0);
        polls.begin(T0, false);
        polls.ended(T0);
        assert_eq!(polls.wake(), None);
        polls.hint(T0);
        assert!(polls.wake().is_some());
    }

    #[test]
    fn a_module_that_does_not_run_never_looks() {
        let mut polls = looked_once();
        polls.stopped();
        polls.hint(T0);
        polls.ended(T0);
        assert_eq!(polls.wake(), None);
    }
}
