//! The scheduler: which nodes or clusters fit, and which is best.
//!
//! A place scores `(s * here + sum of w * v) / (s + sum of w)`: `s` is the stickiness, `here` is 1
//! where the work is now, and `v` is a metric from 0 to 1, or 0 if it is not known. Clusters may
//! bring weights of their own; the greatest sum divides all, so that scores can be compared.

mod places;
mod spread;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc};

use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(crate) use self::{
    places::{Load, Metric, Place, Places},
    spread::Spread,
};
use crate::{
    model::{
        id::{Name, Uid},
        manifest::NODE_KIND,
        object::{Object, ObjectRef},
        selector::Selector,
        workload::{CLUSTER, PROVIDER, SERVES, SYSTEM, called},
    },
    store::{
        Store,
        workload::{spec::Wishes, template::digest},
    },
};

/// Scores that are put on record.
const SCORES_SHOWN: usize = 5;
/// Characters of that record.
const RECORD_CHARS_MAX: usize = 1_024;
/// Places of all rankings that are kept.
const RANKED_MAX: usize = 1 << 20;

/// What is asked of a place.
#[derive(Debug, Clone)]
pub(crate) struct Ask {
    wishes: Wishes,
    namespace: Option<Name>,
    /// The kind of the places that it chooses from.
    kind: &'static str,
    /// What the quota of the namespace allows.
    within: Option<Selector>,
    /// The same for all that ask the same.
    pub(crate) class: String,
}

/// Why a place is left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Unfit {
    Member,
    Quota,
    Leaving,
    Label(usize),
    Resource(usize),
    Metric(usize),
    Unmeasured(usize),
    Frozen,
    Outdated,
    Away,
}

/// The places that fit, whatever room they have.
#[derive(Debug, Default)]
pub(crate) struct Ranking {
    /// Weighted sums with their places, the best first.
    fits: Vec<(f64, usize)>,
    divisor: f64,
    /// How many are left out for each reason, and one of them.
    unfit: BTreeMap<Unfit, (usize, usize)>,
}

impl Ask {
    pub(crate) fn of(store: &Store, object: &Object) -> Self {
        if object.key.kind.as_str() == CLUSTER {
            return Self::for_provider(object);
        }
        let (is_for_nodes, namespace) =
            (object.cfg.get("/manifest").is_none(), object.key.namespace.clone());
        let within = store
            .quota_of(&object.key)
            .and_then(|it| it.cfg.text(if is_for_nodes { "/nodes" } else { "/clusters" }));
        let said = object.cfg.filtered(|path| {
            matches!(
                path.segments().next(),
                Some("constraints" | "metrics" | "stickiness" | "onMembers")
            )
        });
        Self {
            class: digest(&(&said, &namespace, is_for_nodes, within)),
            wishes: Wishes::read(&said).unwrap_or_default(),
            within: within.and_then(|it| it.parse().ok()),
            namespace,
            kind: if is_for_nodes { NODE_KIND } else { CLUSTER },
        }
    }

    /// What a new cluster asks of its provider. Its own weights are for applications.
    fn for_provider(cluster: &Object) -> Self {
        let (constraints, namespace) = (
            cluster.cfg.filtered(|path| path.as_str().starts_with("/constraints/")),
            cluster.key.namespace.clone(),
        );
        Self {
            class: digest(&(&constraints, &namespace, PROVIDER)),
            wishes: Wishes::read(&constraints).unwrap_or_default(),
            within: None,
            namespace,
            kind: PROVIDER,
        }
    }

    fn sees(&self, place: &Place) -> bool {
        let key = &place.object.key;
        let is_visible = |it: &Name| self.namespace.as_ref() == Some(it) || it.as_str() == SYSTEM;
        let is_served = |it| self.namespace.as_ref().map(Name::as_str) == Some(it);
        key.kind.as_str() == self.kind
            && key.namespace.as_ref().is_none_or(is_visible)
            && (self.kind != PROVIDER || place.object.cfg.text(SERVES).is_none_or(is_served))
    }
}

/// An ask, with its metrics looked up.
struct Judge<'a> {
    ask: &'a Ask,
    places: &'a Places,
    bounded: Vec<Option<&'a Metric>>,
    weighted: Vec<(Option<&'a Metric>, f64)>,
}

impl<'a> Judge<'a> {
    fn new(places: &'a Places, ask: &'a Ask) -> Self {
        let metric = |name| places.metric(ask.namespace.as_ref(), name);
        Self {
            bounded: ask.wishes.metrics.iter().map(|(it, _)| metric(&it.metric)).collect(),
            weighted: ask
                .wishes
                .weights
                .iter()
                .map(|(name, weight)| (metric(name), *weight))
                .collect(),
            ask,
            places,
        }
    }

    /// What sends work away from a place comes before what only keeps new work from it.
    fn unfit(&self, at: usize) -> Option<Unfit> {
        let (place, wishes) = (&self.places.list[at], &self.ask.wishes);
        let labels = &place.object.labels;
        let values = || self.bounded.iter().map(|metric| metric.and_then(|it| it.at(at)));
        let lacks = |name: &String| place.is_up && !place.resources.contains(name);
        (place.is_member && !wishes.on_members)
            .then_some(Unfit::Member)
            .or_else(|| {
                self.ask.within.as_ref().filter(|it| !it.matches(labels)).map(|_| Unfit::Quota)
            })
            .or(place.is_leaving.then_some(Unfit::Leaving))
            .or_else(|| {
                wishes.labels.iter().position(|(it, _)| !it.holds(labels)).map(Unfit::Label)
            })
            .or_else(|| wishes.resources.iter().position(lacks).map(Unfit::Resource))
            .or_else(|| {
                values()
                    .zip(&wishes.metrics)
                    .position(|(value, (it, _))| value.is_some_and(|value| !it.holds(value)))
                    .map(Unfit::Metric)
            })
            .or((!place.is_up).then_some(Unfit::Away))
            .or_else(|| values().position(|value| value.is_none()).map(Unfit::Unmeasured))
            .or(place.object.frozen.as_ref().map(|_| Unfit::Frozen))
            .or(place.is_outdated.then_some(Unfit::Outdated))
    }

    /// Each weight at a place, with the score of its metric.
    fn terms(&self, at: usize) -> impl Iterator<Item = (f64, Option<f64>)> {
        let place = &self.places.list[at];
        let brought = place
            .weights
            .iter()
            .filter(|(name, _)| self.ask.wishes.weights.iter().all(|(own, _)| own != name));
        let brought = brought.map(|(name, weight)| {
            (self.places.metric(place.object.key.namespace.as_ref(), name), *weight)
        });
        self.weighted
            .iter()
            .copied()
            .chain(brought)
            .map(move |(metric, weight)| (weight, metric.and_then(|it| it.score(at))))
    }

    fn rank(&self) -> Ranking {
        let mut ranking = Ranking { divisor: f64::MIN_POSITIVE, ..Ranking::default() };
        for (at, _) in self.places.list.iter().enumerate().filter(|(_, place)| self.ask.sees(place))
        {
            if let Some(why) = self.unfit(at) {
                ranking.unfit.entry(why).or_insert((0, at)).0 += 1;
                continue;
            }
            let (sum, weights) =
                self.terms(at).fold((0.0, 0.0), |(sum, weights), (weight, score)| {
                    (sum + weight * score.unwrap_or_default(), weights + weight)
                });
            ranking.fits.push((sum, at));
            ranking.divisor = ranking.divisor.max(self.ask.wishes.stickiness + weights);
        }
        ranking.fits.sort_unstable_by(|one, other| other.0.total_cmp(&one.0));
        ranking
    }

    fn words(&self, why: Unfit, at: usize) -> String {
        let wishes = &self.ask.wishes;
        match why {
            Unfit::Member => "in the quorum (see onMembers)".to_owned(),
            Unfit::Quota => "outside the quota".to_owned(),
            Unfit::Leaving => "drained or being deleted".to_owned(),
            Unfit::Label(which) => format!("without {}", wishes.labels[which].1),
            Unfit::Resource(which) => format!("without {}", wishes.resources[which]),
            Unfit::Metric(which) => format!(
                "at {}, not {}",
                self.bounded[which].and_then(|it| it.at(at)).unwrap_or_default(),
                wishes.metrics[which].1
            ),
            Unfit::Unmeasured(which) => format!("with {} unknown", wishes.metrics[which].0.metric),
            Unfit::Frozen => "frozen".to_owned(),
            Unfit::Outdated => "with an agent that needs an upgrade".to_owned(),
            Unfit::Away => "not reached".to_owned(),
        }
    }
}

/// One search for places.
pub(crate) struct Search<'a> {
    pub(crate) ask: &'a Ask,
    /// What ties are drawn by.
    pub(crate) uid: Uid,
    pub(crate) needs: Load,
}

impl Search<'_> {
    /// Of places with one score: the least busy, then by lot.
    fn tie(&self, place: &Place) -> (u64, u64) {
        (place.used.count, xxh3_64_with_seed(&self.uid.to_bytes(), place.seed))
    }
}

impl Places {
    fn ranking(&mut self, ask: &Ask) -> Arc<Ranking> {
        if let Some(held) = self.rankings.get(&ask.class) {
            return held.clone();
        }
        if self.rankings.len() * self.list.len() > RANKED_MAX {
            self.rankings.clear();
        }
        let ranking = Arc::new(Judge::new(self, ask).rank());
        self.rankings.insert(ask.class.clone(), ranking.clone());
        ranking
    }

    /// Why work cannot stay at a place.
    pub(crate) fn eviction(&self, ask: &Ask, key: &ObjectRef) -> Option<String> {
        let (at, judge) = (*self.index.get(key)?, Judge::new(self, ask));
        let why = judge.unfit(at).filter(|why| *why < Unfit::Unmeasured(0))?;
        Some(format!("{} is {}", called(key), judge.words(why, at)))
    }

    /// Whether what asks may not run anything at a place.
    pub(crate) fn forbids(&self, ask: &Ask, key: &ObjectRef) -> bool {
        matches!(
            self.index.get(key).and_then(|at| Judge::new(self, ask).unfit(*at)),
            Some(Unfit::Member | Unfit::Quota)
        )
    }

    /// The best place with room, of those that are allowed.
    pub(crate) fn best(
        &mut self,
        search: &Search<'_>,
        allows: impl Fn(&ObjectRef) -> bool,
    ) -> Option<(f64, ObjectRef)> {
        let ranking = self.ranking(search.ask);
        let fits = ranking.fits.iter().map(|(sum, at)| (*sum, &self.list[*at]));
        let mut free = fits
            .filter(|(_, place)| place.room_for(search.needs) > 0 && allows(&place.object.key))
            .peekable();
        let top = free.peek()?.0;
        let (sum, place) =
            free.take_while(|(sum, _)| *sum >= top).min_by_key(|(_, place)| search.tie(place))?;
        Some((sum, place.object.key.clone()))
    }

    /// A place that is better by more than the stickiness. What is not known moves nothing.
    pub(crate) fn better(
        &mut self,
        search: &Search<'_>,
        here: &ObjectRef,
        allows: impl Fn(&ObjectRef) -> bool,
    ) -> Option<ObjectRef> {
        let (at, judge) = (*self.index.get(here)?, Judge::new(self, search.ask));
        let sum = judge
            .terms(at)
            .map(|(weight, score)| Some(weight * score?))
            .sum::<Option<f64>>()
            .filter(|_| judge.unfit(at).is_none())?;
        let bar = sum + search.ask.wishes.stickiness;
        self.ranking(search.ask).fits.first().filter(|(top, _)| *top > bar)?;
        self.best(search, allows).filter(|(sum, _)| *sum > bar).map(|(_, key)| key)
    }

    /// All places with room, the best first.
    pub(crate) fn candidates(&mut self, search: &Search<'_>) -> Vec<&Place> {
        let ranking = self.ranking(search.ask);
        let mut all = Vec::with_capacity(ranking.fits.len());
        for tied in ranking.fits.chunk_by(|one, other| one.0 <= other.0) {
            let from = all.len();
            all.extend(
                tied.iter()
                    .map(|(_, at)| &self.list[*at])
                    .filter(|place| place.room_for(search.needs) > 0),
            );
            all[from..].sort_by_cached_key(|place| search.tie(place));
        }
        all
    }

    /// The best scores, and how many places were left out by which rule.
    pub(crate) fn record(&mut self, search: &Search<'_>, here: Option<&ObjectRef>) -> String {
        let (ranking, ask) = (self.ranking(search.ask), search.ask);
        let (mut scores, mut full) = (Vec::new(), 0);
        let here = here.and_then(|key| self.index.get(key));
        for (sum, at) in &ranking.fits {
            let (place, is_here) = (&self.list[*at], here == Some(at));
            if !is_here && place.room_for(search.needs) == 0 {
                full += 1;
            } else if is_here || scores.len() < SCORES_SHOWN {
                let sum = if is_here { sum + ask.wishes.stickiness } else { *sum };
                scores.push(format!("{} {:.2}", called(&place.object.key), sum / ranking.divisor));
            }
        }
        let judge = Judge::new(self, ask);
        let unfit = ranking
            .unfit
            .iter()
            .map(|(why, (count, at))| format!("{count} {}", judge.words(*why, *at)));
        let unfit: Vec<String> =
            unfit.chain((full > 0).then(|| format!("{full} without room"))).collect();
        let parts = [("scores", scores), ("left out", unfit)]
            .into_iter()
            .filter(|(_, list)| !list.is_empty());
        let record = parts
            .map(|(what, list)| format!("{what}: {}", list.join(", ")))
            .reduce(|one, other| format!("{one}; {other}"));
        let none = match ask.kind {
            NODE_KIND => "no node runs tasks",
            PROVIDER => "there is no provider with module im",
            _ => "its namespace has no cluster",
        };
        record.as_deref().unwrap_or(none).chars().take(RECORD_CHARS_MAX).collect()
    }
}
