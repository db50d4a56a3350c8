//! How often each step of an object has failed, and when it may be tried again.

use xxhash_rust::xxh3::xxh3_64;

use super::{CLOSE_MS, STUCK_LOOK_MS};
use crate::model::{
    id::Uid,
    manifest::Retry,
    mutation::Mutation,
    path::Path,
    status::{PhaseName, Status},
    time::Millis,
    value::Value,
    workload::DIGEST,
};

/// A step that is needed again this soon after its success did not last, and counts as failed; so
/// does one that leads elsewhere, or ends without a word of how, twice within this time.
pub const RELAPSE_MS: u64 = 10_000;
/// The longest pause before a step that disrupts nothing is tried again.
pub const PAUSE_MS_MAX: u64 = 300_000;

/// The longest pause before a step that disrupts nothing is done again because what it had reached
/// did not last: it works, and a worker that ends after each batch is to have its next one.
pub const RELAPSE_PAUSE_MS_MAX: u64 = 15_000;

/// The pauses of a step that goes on failing after its module's own tries: this long at first, then
/// doubled, whatever shorter pauses the module asks for.
const LASTING_PAUSE_MS: (u64, u64) = (1_000, 60_000);

/// How a step that fails is repeated. What disrupts nothing is tried for as long as it is wanted,
/// because its cause may pass by itself; what does harm each time, is given up.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tries {
    retry: Retry,
    disruptive: bool,
    /// A permanent error ends its tries: a Kubernetes cluster would refuse an invalid manifest
    /// again, and a shutdown hook has a number of tries of its own.
    may_give_up: bool,
}

impl Tries {
    pub(super) fn of(mutation: &Mutation) -> Self {
        let name = mutation.id.name.as_str();
        let applies_manifest = matches!(name, "Deploy" | "Update")
            && mutation.changes.iter().any(|change| change.path.as_str() == DIGEST);
        let may_give_up =
            mutation.id.module.as_str() == "kubernetes" && (applies_manifest || name == "Undeploy");
        Self { retry: mutation.retry, disruptive: mutation.disruptive, may_give_up }
    }

    /// Whether so many failures are more than an accident: the object counts as failed.
    pub(super) fn are_many(self, failures: u32) -> bool {
        failures >= self.retry.attempts_max
    }

    /// The pause after so many failures in a row, before chance shortens it.
    fn pause_ms(self, failures: u32) -> u64 {
        let doubled = |first: u64, longest: u64, since: u32| {
            first.saturating_mul(1 << failures.saturating_sub(since).min(20)).min(longest)
        };
        let Retry { attempts_max, backoff_initial_ms, backoff_max_ms } = self.retry;
        let own = doubled(backoff_initial_ms, backoff_max_ms, 1);
        if self.disruptive {
            return own;
        }
        let (first, longest) = LASTING_PAUSE_MS;
        let lasting =
            if self.are_many(failures) { doubled(first, longest, attempts_max) } else { 0 };
        own.max(lasting).min(PAUSE_MS_MAX)
    }
}

/// Failures by step, `module/Name(bindings)`: of few steps, for very many objects.
#[derive(Debug, Clone, Default)]
pub(super) struct Counts(Vec<(String, Count)>);

/// Paths with the values at which they are no news.
pub(super) type Marks = Vec<(Path, Vec<Option<Value>>)>;

/// The failures of one step.
#[derive(Debug, Clone, Default)]
pub(super) struct Count {
    pub(super) failures: u32,
    pub(super) error: String,
    pub(super) retry_at: Millis,
    failed_at: Millis,
    /// Trying again cannot help.
    permanent: bool,
    /// What was seen round the last failure: what is seen later and is not among it is news.
    marks: Marks,
    /// How often in a row a success did not last.
    relapses: u32,
    succeeded_at: Option<Millis>,
    strayed_at: Option<Millis>,
}

/// A failure as it is counted.
pub(super) struct Failure<'a> {
    pub(super) step: &'a str,
    pub(super) error: &'a str,
    pub(super) tries: Tries,
    pub(super) uid: Uid,
    pub(super) now: Millis,
}

impl Counts {
    /// Forgets everything: Cfg has changed, or somebody asked for a retry.
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    pub(super) fn forget(&mut self, step: &str) {
        self.0.retain(|(of, _)| of != step);
    }

    pub(super) fn get(&self, step: &str) -> Option<&Count> {
        self.0.iter().find(|(of, _)| of == step).map(|(_, count)| count)
    }

    /// That of a step, new where there was none.
    fn of(&mut self, step: &str) -> &mut Count {
        let place = self.0.iter().position(|(of, _)| of == step).unwrap_or(self.0.len());
        if place == self.0.len() {
            self.0.reserve_exact(1);
            self.0.push((step.to_owned(), Count::default()));
        }
        &mut self.0[place].1
    }

    /// Takes over what a decider before this one has said, but for waits that only a clock that
    /// runs ahead could have named.
    pub(super) fn resume(&mut self, said: Option<&Status>, now: Millis) {
        let Some(said) = said else { return };
        let Some(step) = said.step.clone().filter(|_| said.attempts > 0) else { return };
        let count = Count {
            failures: said.attempts,
            error: said.last_error.clone().unwrap_or_default(),
            retry_at: said.next_retry.unwrap_or_default().min(now.after_ms(STUCK_LOOK_MS)),
            permanent: said.phase == PhaseName::Quarantined,
            ..Count::default()
        };
        *self.of(&step) = count;
    }

    /// The step is wanted now. True where it succeeded a moment ago, and that did not last.
    pub(super) fn has_relapsed(&mut self, step: &str, now: Millis) -> bool {
        let held = self.0.iter_mut().find(|(of, _)| of == step);
        let Some((_, count)) = held else { return false };
        let Some(succeeded_at) = count.succeeded_at.take() else { return false };
        let relapsed = now < succeeded_at.after_ms(RELAPSE_MS);
        if !relapsed {
            *count = Count::default();
        }
        relapsed
    }

    /// Lets the steps that succeeded until a time be wanted again without a relapse.
    pub(super) fn forget_successes(&mut self, until: Millis) {
        for (_, count) in &mut self.0 {
            count.succeeded_at.take_if(|at| *at <= until);
        }
    }

    /// Counts a success that did not last as a failure, after those before it that did not.
    pub(super) fn relapse(&mut self, failure: &Failure<'_>) {
        let count = self.of(failure.step);
        count.relapses = count.relapses.saturating_add(1);
        count.failures = count.relapses - 1;
        self.fail(failure);
    }

    /// The step has succeeded: its failures are forgotten, but not how often it did not last.
    pub(super) fn succeed(&mut self, step: &str, now: Millis) {
        let count = self.of(step);
        *count = Count { relapses: count.relapses, succeeded_at: Some(now), ..Count::default() };
    }

    /// The step ended in a way that is no failure, unless it does so again at once.
    pub(super) fn stray(&mut self, failure: &Failure<'_>) -> Option<Count> {
        let count = self.of(failure.step);
        let before = count.strayed_at.replace(failure.now);
        let again = before.is_some_and(|before| failure.now < before.after_ms(RELAPSE_MS));
        again.then(|| self.fail(failure))
    }

    /// Counts a failure and says when to try again: exponential, with jitter that is the same on
    /// every machine, between a half and the whole of the wait.
    pub(super) fn fail(&mut self, failure: &Failure<'_>) -> Count {
        let Failure { step, error, tries, uid, now } = failure;
        let count = self.of(step);
        count.succeeded_at = None;
        count.failures = count.failures.saturating_add(1);
        (*error).clone_into(&mut count.error);
        let has_worked = count.relapses > 0 && !tries.disruptive;
        let longest_ms = if has_worked { RELAPSE_PAUSE_MS_MAX } else { u64::MAX };
        let wait = tries.pause_ms(count.failures).min(longest_ms);
        let seed = format!("{uid} {step} {}", count.failures);
        let jitter = xxh3_64(seed.as_bytes()) % (wait / 2).saturating_add(1);
        count.failed_at = *now;
        count.retry_at = now.after_ms(wait - jitter);
        count.clone()
    }

    /// Trying the step again cannot help, says its module.
    pub(super) fn give_up(&mut self, step: &str) {
        self.of(step).permanent = true;
    }

    /// Notes more of what was seen round a failure.
    pub(super) fn widen(&mut self, step: &str, more: Marks) {
        let marks = &mut self.of(step).marks;
        for (path, values) in more {
            match marks.iter_mut().find(|(marked, _)| *marked == path) {
                Some((_, held)) => held.extend(values),
                None => marks.push((path, values)),
            }
        }
    }

    /// Notes what was seen round a failure, in place of what was noted before.
    pub(super) fn mark(&mut self, step: &str, marks: Marks) {
        self.of(step).marks = marks;
    }
}

impl Count {
    /// Whether the step is not to be tried again as things are.
    pub(super) fn is_spent(&self, tries: Tries) -> bool {
        tries.disruptive && (self.permanent || tries.are_many(self.failures))
            || tries.may_give_up && self.permanent
    }

    /// Why the step is not to be tried again.
    pub(super) fn reason(&self, step: &str) -> String {
        if self.permanent && self.failures <= 1 {
            format!("{step} cannot succeed in the current state: {}", self.error)
        } else {
            format!("{step} failed {} times: {}", self.failures, self.error)
        }
    }

    /// Whether what is seen now may still come of the attempt that failed.
    pub(super) fn is_fresh(&self, now: Millis) -> bool {
        self.failures > 0 && now < self.failed_at.after_ms(CLOSE_MS)
    }

    /// Whether something was noted round the last failure.
    pub(super) fn is_marked(&self) -> bool {
        !self.marks.is_empty()
    }

    /// Whether this is not among what was seen round the last failure.
    pub(super) fn is_news(&self, path: &Path, seen: Option<&Value>) -> bool {
        let marks = self.marks.iter().find(|(marked, _)| marked == path);
        marks.is_some_and(|(_, values)| !values.iter().any(|value| value.as_ref() == seen))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::id::{ClusterId, Revision};

    const RETRY: Retry =
        Retry { attempts_max: 3, backoff_initial_ms: 1_000, backoff_max_ms: 10_000 };
    const TRIES: Tries = Tries { retry: RETRY, disruptive: true, may_give_up: false };

    fn uid() -> Uid {
        Uid::derive(ClusterId::new(1), Revision::new(1), 0)
    }

    fn failure(tries: Tries, now: u64) -> Failure<'static> {
        Failure { step: "m/A", error: "no", tries, uid: uid(), now: Millis::new(now) }
    }

    #[test]
    fn waits_double_up_to_the_longest_with_jitter_of_at_most_a_half() {
        let mut counts = Counts::default();
        for wait in [1_000, 2_000, 4_000, 8_000, 10_000, 10_000] {
            let waited = counts.fail(&failure(TRIES, 0)).retry_at.get();
            assert!((wait / 2..=wait).contains(&waited), "{waited} of {wait}");
        }
    }

    #[test]
    fn waits_that_are_too_long_to_double_are_the_longest() {
        let retry = Retry { backoff_initial_ms: u64::MAX, backoff_max_ms: u64::MAX, ..RETRY };
        let mut counts = Counts::default();
        for _ in 0..30 {
            let tries = Tries { retry, ..TRIES };
            assert!(counts.fail(&failure(tries, 0)).retry_at.get() >= u64::MAX / 2);
        }
        let none = Retry { backoff_initial_ms: 0, backoff_max_ms: 0, ..RETRY };
        let none = Tries { retry: none, ..TRIES };
        assert_eq!(counts.fail(&failure(none, 7)).retry_at, Millis::new(7));
    }

    #[test]
    fn what_disrupts_nothing_has_growing_pauses_of_a_second_to_five_minutes_for_ever() {
        for (retry, expected) in [
            (RETRY, [1_000, 2_000, 4_000, 8_000, 10_000, 10_000, 16_000, 32_000, 60_000, 60_000]),
            (
                Retry { attempts_max: 2, backoff_initial_ms: 0, backoff_max_ms: 0 },
                [0, 1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 60_000, 60_000, 60_000],
            ),
            (
                Retry { attempts_max: 5, backoff_initial_ms: 200_000, backoff_max_ms: u64::MAX },
                [
                    200_000, 300_000, 300_000, 300_000, 300_000, 300_000, 300_000, 300_000,
                    300_000, 300_000,
                ],
            ),
        ] {
            let tries = Tries { retry, disruptive: false, ..TRIES };
            let pauses: Vec<u64> = (1..=10).map(|failures| tries.pause_ms(failures)).collect();
            assert_eq!(pauses, expected, "{retry:?}");
            assert!((1_000..=PAUSE_MS_MAX).contains(&tries.pause_ms(u32::MAX)), "{retry:?}");
            let mut count = Count { failures: u32::MAX, permanent: true, ..Count::default() };
            assert!(!count.is_spent(tries), "{retry:?}");
            let harmful = Tries { disruptive: true, ..tries };
            assert!(count.is_spent(harmful), "{retry:?}");
            count = Count { failures: retry.attempts_max, ..Count::default() };
            assert!(count.is_spent(harmful) && tries.are_many(count.failures), "{retry:?}");
        }
    }

    /// The failures of the step once it is wanted again.
    fn wanted(counts: &mut Counts, now: u64) -> u32 {
        if counts.has_relapsed("m/A", Millis::new(now)) {
            counts.relapse(&failure(TRIES, now));
        }
        counts.get("m/A").unwrap().failures
    }

    #[test]
    fn a_success_that_does_not_last_counts_as_a_failure() {
        let mut counts = Counts::default();
        counts.succeed("m/A", Millis::new(100));
        assert_eq!(wanted(&mut counts, 200), 1);
        counts.succeed("m/A", Millis::new(300));
        assert_eq!(wanted(&mut counts, 400), 2);
        counts.succeed("m/A", Millis::new(500));
        assert_eq!(wanted(&mut counts, 500 + RELAPSE_MS), 0);
    }

    #[test]
    fn a_success_zeroes_the_failures_before_it() {
        let mut counts = Counts::default();
        counts.fail(&failure(TRIES, 0));
        counts.fail(&failure(TRIES, 0));
        counts.succeed("m/A", Millis::new(100));
        assert_eq!(wanted(&mut counts, 200), 1);
    }

    #[test]
    fn straying_twice_in_a_row_counts_as_a_failure() {
        let mut counts = Counts::default();
        assert!(counts.stray(&failure(TRIES, 0)).is_none());
        assert!(counts.stray(&failure(TRIES, RELAPSE_MS)).is_none());
        let counted = counts.stray(&failure(TRIES, 2 * RELAPSE_MS - 1));
        assert_eq!(counted.map(|count| count.failures), Some(1));
    }
}
