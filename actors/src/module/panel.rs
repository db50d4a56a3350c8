//! What a module shows of itself: its metrics, the end of its log, and why it has ended. The host
//! copies that into the Dsc of the node a few times a second, however often it changes.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use kraken_engine::model::{
    id::{Name, Uid},
    program::path_of,
    value::{Finite, Value},
};
use tokio::sync::Notify;

use super::authority::Values;

/// Metrics of one module.
const METRICS_MAX: usize = 100;
/// Lines of its log that are shown.
const LINES_MAX: usize = 40;
/// Characters of each.
const LINE_CHARS_MAX: usize = 200;

/// The panel of one module. It outlives restarts and releases.
#[derive(Debug, Default)]
pub(crate) struct Panel {
    shown: Mutex<Shown>,
    changed: Arc<Notify>,
}

#[derive(Debug, Default)]
struct Shown {
    metrics: BTreeMap<Name, Finite>,
    log: VecDeque<Value>,
    failure: Option<String>,
    /// Why it sees nothing, although it runs.
    blindness: Option<String>,
    /// The objects whose earlier values the last poll has left in place without checking them.
    missed: BTreeSet<Uid>,
}

impl Panel {
    pub(crate) fn new(changed: Arc<Notify>) -> Self {
        Self { shown: Mutex::default(), changed }
    }

    fn shown(&self) -> MutexGuard<'_, Shown> {
        self.shown.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn metric(&self, name: &str, value: f64) -> Result<(), String> {
        let name = Name::new(name).map_err(|why| why.to_string())?;
        let (value, metrics) =
            (Finite::new(value).ok_or("a metric must be finite")?, &mut self.shown().metrics);
        if metrics.len() >= METRICS_MAX && !metrics.contains_key(&name) {
            return Err(format!("a module may have at most {METRICS_MAX} metrics"));
        }
        if metrics.insert(name, value) != Some(value) {
            self.changed.notify_one();
        }
        Ok(())
    }

    pub(super) fn log(&self, line: &str) {
        let log = &mut self.shown().log;
        log.push_back(Value::Str(line.chars().take(LINE_CHARS_MAX).collect::<String>().into()));
        log.drain(..log.len().saturating_sub(LINES_MAX));
        self.changed.notify_one();
    }

    /// Exchanges why the module has ended.
    pub(crate) fn swap_failure(&self, why: Option<String>) -> Option<String> {
        std::mem::replace(&mut self.shown().failure, why)
    }

    pub(super) fn set_blindness(&self, why: Option<String>) {
        let mut shown = self.shown();
        if shown.blindness != why {
            shown.blindness = why;
            self.changed.notify_one();
        }
    }

    pub(crate) fn blindness(&self) -> Option<String> {
        self.shown().blindness.clone()
    }

    pub(super) fn miss(&self, uid: Uid) {
        self.shown().missed.insert(uid);
    }

    pub(crate) fn take_missed(&self) -> BTreeSet<Uid> {
        std::mem::take(&mut self.shown().missed)
    }

    /// A new release takes over the log alone.
    pub(crate) fn renew(&self) {
        self.set_blindness(None);
        self.shown().metrics.clear();
        self.changed.notify_one();
    }

    pub(crate) fn values(&self, module: &Name) -> Values {
        let Shown { metrics, log, .. } = &*self.shown();
        let lines = metrics
            .iter()
            .map(|(name, value)| Value::from(format!("{name} {}", value.get()).as_str()));
        let metrics = (!metrics.is_empty()).then(|| lines.collect());
        let log = (!log.is_empty()).then(|| log.iter().cloned().collect());
        vec![(path_of(module, "metrics"), metrics), (path_of(module, "log"), log)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_and_lines_are_bounded() {
        let panel = Panel::default();
        for number in 0..=METRICS_MAX {
            assert_eq!(panel.metric(&format!("m{number}"), 1.0).is_ok(), number < METRICS_MAX);
            panel.log(&"é".repeat(LINE_CHARS_MAX + 1));
        }
        assert!(panel.metric("m0", 2.0).is_ok() && panel.metric("m0", f64::NAN).is_err());
        assert_eq!(panel.shown().log, vec![Value::from("é".repeat(LINE_CHARS_MAX)); LINES_MAX]);
    }
}
