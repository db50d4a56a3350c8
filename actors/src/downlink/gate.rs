//! The limits on what leaves ask of a node at once, as its sessions share them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kraken_engine::{
    fleet::sync::admission_limiter::{AdmissionLimiter, INSIDE_MS_MAX},
    model::time::Millis,
};

use super::intake::Intake;
use crate::clock::Clock;

/// Where leaves come in. Cheap to clone.
#[derive(Clone)]
pub(super) struct Gate {
    limiter: Arc<Mutex<AdmissionLimiter>>,
    clock: Clock,
    pub(super) intake: Intake,
}

/// A leaf that is being taken in, until dropped.
pub(super) struct Place {
    gate: Gate,
    since: Millis,
}

impl Gate {
    pub(super) fn new(clock: Clock) -> Self {
        Self { limiter: Arc::default(), clock, intake: Intake::new() }
    }

    fn limiter(&self) -> MutexGuard<'_, AdmissionLimiter> {
        self.limiter.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes a leaf in, or says how many milliseconds later it is to come back.
    pub(super) fn pass(&self) -> Result<Place, u64> {
        let since = self.clock.steady();
        self.limiter().pass(since).map(|()| Place { gate: self.clone(), since })
    }

    /// How often a leaf was told to come back.
    pub(super) fn deferred(&self) -> u64 {
        self.limiter().deferred()
    }
}

impl Place {
    /// Whether it has had the place for as long as it may.
    pub(super) fn is_overdue(&self) -> bool {
        self.gate.clock.steady().since_ms(self.since) > INSIDE_MS_MAX
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let now = self.gate.clock.steady();
        self.gate.limiter().leave(self.since, now);
    }
}
