//! Creations that have failed. They are decisions in Cfg, so that the next leader goes on counting;
//! any write of a person ends them.

use super::Member;
use crate::{
    model::{object::Object, time::Millis, value::Value},
    store::workload::spec::Spec,
};

pub(super) const GENERATION: &str = "/tries/generation";
/// The first back-off, and the longest, in milliseconds.
const BACKOFF_MS: (u64, u64) = (60_000, 3_600_000);
/// Places that are kept in mind.
const PLACES_MAX: usize = 64;
const ERROR_CHARS_MAX: usize = 512;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Tries {
    pub(super) count: u64,
    /// The time of day of the last.
    at: Millis,
    pub(super) error: String,
    pub(super) places: Vec<String>,
}

impl Tries {
    pub(super) fn read(group: &Object) -> Self {
        let cfg = &group.cfg;
        if cfg.count(GENERATION) != Some(group.generation) {
            return Self::default();
        }
        Self {
            count: cfg.count("/tries/count").unwrap_or_default(),
            at: Millis::new(cfg.count("/tries/atMs").unwrap_or_default()),
            error: cfg.text("/tries/error").unwrap_or_default().to_owned(),
            places: cfg.texts("/tries/places").map(str::to_owned).collect(),
        }
    }

    pub(super) fn values(&self) -> [(&'static str, Option<Value>); 4] {
        [
            ("/tries/count", Value::count(self.count)),
            ("/tries/atMs", Value::count(self.at.get())),
            ("/tries/error", self.error.as_str().into()),
            ("/tries/places", self.places.iter().cloned().map(Value::from).collect()),
        ]
        .map(|(path, value)| (path, self.is_any().then_some(value)))
    }

    pub(super) fn is_any(&self) -> bool {
        self.at > Millis::ZERO
    }

    /// Whether a member was raised after the last failure.
    pub(super) fn is_before(&self, member: &Member) -> bool {
        member.object.created >= self.at
    }

    /// Those that were raised together are one try.
    pub(super) fn add(&mut self, failed: &Member, place_path: Option<&str>, today: Millis) {
        if self.is_before(failed) {
            (self.count, self.at) = (self.count + 1, today.max(failed.object.created.after_ms(1)));
            self.error = failed.health.why().chars().take(ERROR_CHARS_MAX).collect();
        }
        if let Some(place) = place_path.and_then(|path| failed.object.cfg.text(path)) {
            self.places.retain(|held| held != place);
            self.places.insert(0, place.to_owned());
            self.places.truncate(PLACES_MAX);
        }
    }

    /// The time of day until which nothing is raised.
    pub(super) fn backs_off_until(&self, spec: &Spec, today: Millis) -> Option<Millis> {
        let rounds = (self.count / spec.tries_max)
            .checked_sub(1)
            .filter(|_| self.count.is_multiple_of(spec.tries_max))?;
        let pause = (BACKOFF_MS.0 << rounds.min(6)).min(BACKOFF_MS.1);
        // A time further ahead was that of a wrong clock.
        Some(self.at.after_ms(pause))
            .filter(|until| today < *until && self.at < today.after_ms(pause))
    }

    /// An application that has found another place is not to go back at once.
    pub(super) fn is_remembered(&self, spec: &Spec, today: Millis) -> bool {
        spec.is_application && today < self.at.after_ms(BACKOFF_MS.1)
    }
}
