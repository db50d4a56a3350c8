//! What is counted of callers: failed logins, and what would be refused if security were required.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Mutex, PoisonError},
};

use kraken_engine::model::time::Millis;
use kraken_types::{time, view::security::ToleratedView};

use super::Caller;
use crate::problem::Problem;

/// Failed logins of one address in one second; more are answered without a second look.
pub(crate) const FAILURES_PER_S_MAX: u32 = 10;
/// Addresses of which failures are counted in one second; likewise tolerated callers.
const CALLERS_MAX: usize = 4_096;
/// How long a tolerated caller is remembered, in milliseconds.
const TOLERATED_MS: u64 = 600_000;

/// The failed logins of this second. A right credential passes whatever others at its address do.
#[derive(Default)]
pub(super) struct Failures(Mutex<(u64, BTreeMap<IpAddr, u32>)>);

impl Failures {
    fn with<R>(&self, now: Millis, look: impl FnOnce(&mut BTreeMap<IpAddr, u32>) -> R) -> R {
        let (mut held, second) =
            (self.0.lock().unwrap_or_else(PoisonError::into_inner), now.get() / 1_000);
        if held.0 < second {
            *held = (second, BTreeMap::new());
        }
        look(&mut held.1)
    }

    pub(super) fn check(&self, from: IpAddr, now: Millis) -> Result<(), Problem> {
        let is_over = self.with(now, |all| {
            all.len() >= CALLERS_MAX || all.get(&from).is_some_and(|it| *it >= FAILURES_PER_S_MAX)
        });
        if is_over { Err(Problem::TooManyLogins) } else { Ok(()) }
    }

    pub(super) fn count(&self, from: IpAddr, now: Millis) {
        self.with(now, |all| *all.entry(from).or_default() += 1);
    }
}

/// How often, when last, and what.
type Requests = (u64, Millis, String);

/// Callers that get through only because security is not required yet.
#[derive(Default)]
pub(crate) struct Tolerated(Mutex<BTreeMap<(String, IpAddr), Requests>>);

impl Tolerated {
    pub(crate) fn count(&self, caller: &Caller, what: &str, now: Millis) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= CALLERS_MAX {
            all.pop_first();
        }
        let held = all.entry((caller.by.subject.clone(), caller.from)).or_default();
        *held = (held.0 + 1, now, what.chars().take(256).collect());
    }

    /// Those of the last ten minutes.
    pub(crate) fn recent(&self, now: Millis) -> Vec<ToleratedView> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, (_, at, _)| now.since_ms(*at) < TOLERATED_MS);
        let view =
            |((subject, from), (count, at, last)): (&(String, IpAddr), &Requests)| ToleratedView {
                subject: subject.clone(),
                from: from.to_string(),
                count: *count,
                at: time::format(*at),
                last: last.clone(),
            };
        all.iter().map(view).collect()
    }
}
