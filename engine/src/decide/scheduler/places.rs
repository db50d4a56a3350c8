//! The nodes and clusters that work can go to, their metrics, and what is reserved on them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::Ranking;
use crate::model::{
    dsc::Dsc,
    id::Name,
    link::is_outdated,
    object::{Object, ObjectRef},
    state::State,
    time::Millis,
    value::Value,
    workload::{DIGEST, SYSTEM, kinds::METRIC_TTL_MS},
};

/// Thousandths of a processor, bytes of memory, and pieces of work.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Load {
    pub(crate) cpu: u64,
    pub(crate) memory: u64,
    pub(crate) count: u64,
}

/// A node or a cluster.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(crate) struct Place {
    pub(crate) object: Arc<Object>,
    pub(crate) is_up: bool,
    pub(super) is_member: bool,
    pub(super) is_leaving: bool,
    pub(super) is_outdated: bool,
    pub(super) resources: BTreeSet<String>,
    pub(super) weights: Vec<(Name, f64)>,
    pub(super) seed: u64,
    capacity: Load,
    pub(super) used: Load,
}

/// A metric as it is known now.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Metric {
    range: (f64, f64),
    /// By the name of a place; the empty name stands for all others.
    values: BTreeMap<String, f64>,
    /// The same in the order of the places.
    column: Vec<Option<f64>>,
}

#[derive(Debug, Default)]
pub(crate) struct Places {
    pub(super) list: Vec<Place>,
    pub(super) index: BTreeMap<ObjectRef, usize>,
    metrics: BTreeMap<(Option<Name>, Name), Metric>,
    /// Also of places that are not known.
    used: BTreeMap<ObjectRef, Load>,
    pub(super) rankings: BTreeMap<String, Arc<Ranking>>,
    /// Counts changes of all but what is reserved.
    pub(crate) version: u64,
}

impl Load {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
    fn new(cpu: Option<f64>, memory: Option<f64>) -> Self {
        Self {
            cpu: (cpu.unwrap_or_default() * 1e3).round() as u64,
            memory: memory.unwrap_or_default() as u64,
            count: 1,
        }
    }

    pub(crate) fn needed_by(cfg: &State) -> Self {
        Self::new(cfg.number("/needs/cpu"), cfg.number("/needs/memoryBytes"))
    }

    pub(crate) fn with(self, other: Self, each: fn(u64, u64) -> u64) -> Self {
        Self {
            cpu: each(self.cpu, other.cpu),
            memory: each(self.memory, other.memory),
            count: each(self.count, other.count),
        }
    }
}

impl Place {
    pub(crate) fn new(object: Arc<Object>, dsc: &Dsc, is_up: bool) -> Self {
        let (number, cfg) = (|path| dsc.value(path).and_then(Value::as_number), &object.cfg);
        let (capacity, is_drained) = if object.key.is_node() {
            (
                Load::new(number("/host/cpu/count"), number("/host/memory/totalBytes")),
                cfg.text("/drainState") == Some("DRAINED") || object.label("drain") == Some("true"),
            )
        } else {
            (
                Load::new(number("/capacity/cpu"), number("/capacity/memoryBytes")),
                cfg.is_true("/drain"),
            )
        };
        let weights = cfg.below("/metrics/").filter(|_| !object.key.is_node());
        Self {
            resources: dsc.texts("/resources").map(str::to_owned).collect(),
            weights: weights
                .filter_map(|(name, weight)| Name::new(name).ok().zip(weight.as_number()))
                .collect(),
            seed: xxhash_rust::xxh3::xxh3_64(object.key.name.as_str().as_bytes()),
            is_leaving: object.deleting || is_drained,
            is_outdated: is_outdated(dsc),
            used: Load::default(),
            capacity,
            is_up,
            is_member: false,
            object,
        }
    }

    /// How many of such work it can take.
    pub(crate) fn room_for(&self, needs: Load) -> u64 {
        let fits = self
            .capacity
            .with(self.used, u64::saturating_sub)
            .with(needs, |free, each| free.checked_div(each).unwrap_or(u64::MAX));
        fits.cpu.min(fits.memory)
    }

    pub(crate) fn of_quorum(self, is_member: bool) -> Self {
        Self { is_member, ..self }
    }

    fn is_as(&self, other: &Self) -> bool {
        let facts = |it: &Self| {
            (it.is_up, it.is_member, it.is_leaving, it.capacity, it.object.frozen.is_some())
        };
        facts(self) == facts(other)
            && self.is_outdated == other.is_outdated
            && (&self.object.labels, &self.resources, &self.weights)
                == (&other.object.labels, &other.resources, &other.weights)
    }
}

impl Metric {
    /// `now` is the time of day.
    pub(crate) fn new(cfg: &State, dsc: &Dsc, now: Millis) -> Self {
        let fetched =
            dsc.value("/fetchedMs").and_then(Value::as_int).and_then(|ms| u64::try_from(ms).ok());
        let is_fresh = fetched.is_some_and(|ms| {
            ms.abs_diff(now.get()) <= cfg.count("/ttlMs").unwrap_or(METRIC_TTL_MS)
        });
        let is_of_query =
            cfg.get(DIGEST).is_some_and(|asked| dsc.value(DIGEST).is_none_or(|seen| seen == asked));
        let samples =
            dsc.texts("/samples").filter(|_| is_fresh && is_of_query).filter_map(|sample| {
                let (value, place) = sample.split_once(' ')?;
                Some((place, value.parse().ok().filter(|it: &f64| it.is_finite())?))
            });
        let written = cfg.below("/values/").chain(cfg.get("/value").map(|value| ("", value)));
        let values =
            samples.chain(written.filter_map(|(place, value)| Some((place, value.as_number()?))));
        Self {
            range: (cfg.number("/min").unwrap_or(0.0), cfg.number("/max").unwrap_or(1.0)),
            values: values.map(|(place, value)| (place.to_owned(), value)).collect(),
            column: Vec::new(),
        }
    }

    fn of(&self, place: &Place) -> Option<f64> {
        self.values.get(place.object.key.name.as_str()).or(self.values.get("")).copied()
    }

    pub(super) fn at(&self, place: usize) -> Option<f64> {
        *self.column.get(place)?
    }

    pub(super) fn score(&self, place: usize) -> Option<f64> {
        Some(((self.at(place)? - self.range.0) / (self.range.1 - self.range.0)).clamp(0.0, 1.0))
    }

    /// All its values together, if it has any.
    pub(crate) fn sum(&self) -> Option<f64> {
        self.values.values().copied().reduce(|one, other| one + other)
    }
}

impl Places {
    pub(crate) fn get(&self, key: &ObjectRef) -> Option<&Place> {
        self.list.get(*self.index.get(key)?)
    }

    pub(crate) fn metric(&self, namespace: Option<&Name>, name: &Name) -> Option<&Metric> {
        self.metrics
            .get(&(namespace.cloned(), name.clone()))
            .or_else(|| self.metrics.get(&(Some(Name::constant(SYSTEM)), name.clone())))
    }

    pub(crate) fn invalidate(&mut self) {
        self.rankings.clear();
        self.version += 1;
    }

    pub(crate) fn set(&mut self, key: &ObjectRef, place: Option<Place>) {
        if self.get(key).zip(place.as_ref()).is_some_and(|(held, place)| held.is_as(place)) {
            return;
        }
        if let Some(at) = self.index.remove(key) {
            self.list.swap_remove(at);
            for metric in self.metrics.values_mut() {
                metric.column.swap_remove(at);
            }
            self.index.extend(self.list.get(at).map(|moved| (moved.object.key.clone(), at)));
            self.invalidate();
        }
        if let Some(place) = place {
            for metric in self.metrics.values_mut() {
                metric.column.push(metric.of(&place));
            }
            self.index.insert(key.clone(), self.list.len());
            self.list
                .push(Place { used: self.used.get(key).copied().unwrap_or_default(), ..place });
            self.invalidate();
        }
    }

    pub(crate) fn set_metric(&mut self, key: &ObjectRef, metric: Option<Metric>) {
        let key = (key.namespace.clone(), key.name.clone());
        if self.metrics.get(&key).map(|it| (it.range, &it.values))
            == metric.as_ref().map(|it| (it.range, &it.values))
        {
            return;
        }
        self.metrics.remove(&key);
        self.metrics.extend(metric.map(|it| {
            (key, Metric { column: self.list.iter().map(|place| it.of(place)).collect(), ..it })
        }));
        self.invalidate();
    }

    pub(crate) fn reserve(&mut self, key: &ObjectRef, load: Load) {
        self.count(key, load, u64::wrapping_add);
    }

    pub(crate) fn release(&mut self, key: &ObjectRef, load: Load) {
        self.count(key, load, u64::wrapping_sub);
    }

    fn count(&mut self, key: &ObjectRef, load: Load, each: fn(u64, u64) -> u64) {
        let used = self.used.remove(key).unwrap_or_default().with(load, each);
        if used != Load::default() {
            self.used.insert(key.clone(), used);
        }
        if let Some(at) = self.index.get(key) {
            self.list[*at].used = used;
        }
    }
}
