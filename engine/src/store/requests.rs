//! The answers given lately, so that a request that comes again is answered and not applied again.

use std::sync::Arc;

use imbl::{OrdMap, Vector};
use serde::{Deserialize, Serialize, Serializer};

use crate::model::{
    command::{Outcome, RequestId},
    id::{Revision, Uid},
    time::Millis,
};

/// Answers kept for repeated requests.
pub const REQUESTS_MAX: usize = 200_000;
/// How long an answer is kept by the times of entries, in milliseconds: longer than any client goes
/// on trying.
pub const REQUESTS_AGE_MS: u64 = 120_000;
/// Most time that counts as passed between two entries, in milliseconds: more may be the clock of
/// one proposer, set to what it should be or should not be.
pub const REQUESTS_GAP_MS: u64 = 10_000;
/// Changed objects that all kept answers name together.
pub const REQUESTS_UIDS_MAX: usize = 1_000_000;

/// An outcome in little room. It is stored as the outcome.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "Outcome")]
pub(super) enum Packed {
    /// A write that changed one object, as most do.
    One(Revision, Uid),
    Other(Arc<Outcome>),
}

impl Packed {
    fn new(outcome: &Outcome) -> Self {
        if let Outcome::Applied { revision, changed, refused_intents, warnings } = outcome
            && let ([uid], [], []) = (&changed[..], &refused_intents[..], &warnings[..])
        {
            return Self::One(*revision, *uid);
        }
        Self::Other(Arc::new(outcome.clone()))
    }

    fn unpack(&self) -> Outcome {
        match *self {
            Self::One(revision, uid) => Outcome::applied(revision, vec![uid]),
            Self::Other(ref outcome) => Outcome::clone(outcome),
        }
    }

    fn uids(&self) -> usize {
        match self {
            Self::One(..) => 1,
            Self::Other(outcome) => match &**outcome {
                Outcome::Applied { changed, .. } => changed.len(),
                Outcome::Refused(_) => 0,
            },
        }
    }
}

impl From<Outcome> for Packed {
    fn from(outcome: Outcome) -> Self {
        Self::new(&outcome)
    }
}

impl Serialize for Packed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::One(..) => self.unpack().serialize(serializer),
            Self::Other(outcome) => outcome.serialize(serializer),
        }
    }
}

/// An answer that is kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CachedOutcome {
    pub(super) request: RequestId,
    pub(super) outcome: Packed,
    /// The time of its entry; that of a release which wrote no times has none, and goes by its
    /// number alone.
    pub(super) at: Option<Millis>,
}

/// Answers by request; the oldest go first. Copies share what neither has changed.
#[derive(Debug, Clone, Default)]
pub(super) struct Requests {
    /// In order.
    order: Vector<CachedOutcome>,
    /// Where each stands in that order, counting those that are gone.
    places: OrdMap<RequestId, u64>,
    gone: u64,
    uids: usize,
    /// The latest time in any entry. Clocks of proposers differ, this does not go back.
    now: Millis,
}

impl Requests {
    /// The answer given to a request, while it is kept.
    pub(super) fn answer(&self, request: &RequestId) -> Option<Outcome> {
        let place = usize::try_from(self.place(request)? - self.gone).ok()?;
        Some(self.order.get(place)?.outcome.unpack())
    }

    pub(super) fn contains(&self, request: &RequestId) -> bool {
        self.place(request).is_some()
    }

    fn place(&self, request: &RequestId) -> Option<&u64> {
        self.places.get(request).or_else(|| self.places.get(&request.part()?))
    }

    /// Whether the key of a request is remembered with another fingerprint.
    pub(super) fn is_reused(&self, request: &RequestId) -> bool {
        request.key().is_some_and(|(key, whole)| {
            let later = self.places.range(RequestId(key.into())..).map(|it| &it.0.0);
            later.take_while(|it| it.starts_with(key)).any(|it| !it.starts_with(whole))
        })
    }

    /// Keeps an answer to an entry of a time, and lets go of what is too old or too much.
    pub(super) fn keep(&mut self, request: RequestId, outcome: &Outcome, at: Millis) {
        self.pass_time(at);
        self.push(CachedOutcome { request, outcome: Packed::new(outcome), at: Some(self.now) });
        while self.is_over() {
            let Some(oldest) = self.order.pop_front() else { return };
            self.places.remove(&oldest.request);
            self.gone += 1;
            self.uids -= oldest.outcome.uids();
        }
    }

    /// Goes on to the time of an entry. Of a jump only so much counts: the rest is added to the
    /// times of all that is kept.
    fn pass_time(&mut self, at: Millis) {
        let jump = at.since_ms(self.now).saturating_sub(REQUESTS_GAP_MS);
        if jump > 0 {
            let times = self.order.iter_mut().filter_map(|kept| kept.at.as_mut());
            times.for_each(|at| *at = at.after_ms(jump));
        }
        self.now = self.now.max(at);
    }

    fn push(&mut self, kept: CachedOutcome) {
        self.uids += kept.outcome.uids();
        self.places.insert(kept.request.clone(), self.gone + self.order.len() as u64);
        self.order.push_back(kept);
    }

    fn is_over(&self) -> bool {
        let is_old = |at: Millis| at.after_ms(REQUESTS_AGE_MS) < self.now;
        self.order.len() > REQUESTS_MAX
            || (self.uids > REQUESTS_UIDS_MAX && self.order.len() > 1)
            || self.order.front().is_some_and(|kept| kept.at.is_some_and(is_old))
    }

    /// What is kept, oldest first.
    pub(super) fn kept(&self) -> impl ExactSizeIterator<Item = &CachedOutcome> {
        self.order.iter()
    }
}

impl FromIterator<CachedOutcome> for Requests {
    fn from_iter<I: IntoIterator<Item = CachedOutcome>>(all: I) -> Self {
        let mut requests = Self::default();
        for kept in all {
            requests.now = requests.now.max(kept.at.unwrap_or_default());
            requests.push(kept);
        }
        requests
    }
}

#[cfg(test)]
impl Requests {
    /// How many answers stand in leaves that an earlier copy does not share.
    pub(super) fn unshared(&self, copy: &Self) -> usize {
        let is_shared = |(own, other): &(&CachedOutcome, &CachedOutcome)| {
            let places = self.places.get(&own.request).zip(copy.places.get(&own.request));
            std::ptr::eq(*own, *other) && places.is_some_and(|(one, two)| std::ptr::eq(one, two))
        };
        self.kept().zip(copy.kept()).filter(|both| !is_shared(both)).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{
        command::Refusal,
        id::{AttemptId, ClusterId, Name},
    };

    /// Outcomes of every shape, no two alike.
    fn outcome(number: u32) -> Outcome {
        let revision = Revision::new(number.into());
        let changed = (0..number % 3).map(|at| Uid::derive(ClusterId::new(1), revision, at));
        let refused = (AttemptId::derive(&Name::constant("m1"), 1, 1), "busy".to_owned());
        let refused_intents = vec![refused; number as usize % 2];
        match number % 7 {
            0 => Outcome::Refused(Refusal::Unfit(number.to_string())),
            _ => Outcome::Applied {
                revision,
                changed: changed.collect(),
                refused_intents,
                warnings: Vec::new(),
            },
        }
    }

    #[test]
    fn a_packed_outcome_is_stored_as_the_outcome() {
        for outcome in (0..7).map(outcome) {
            let (packed, bytes) =
                (Packed::new(&outcome), rmp_serde::to_vec_named(&outcome).unwrap());
            assert_eq!(rmp_serde::to_vec_named(&packed).unwrap(), bytes);
            assert_eq!(rmp_serde::from_slice::<Packed>(&bytes).unwrap(), packed);
        }
    }

    #[test]
    fn each_request_keeps_its_own_answer_while_older_ones_go() {
        let id = |number: u32| RequestId(number.to_string().into());
        let ms = |number: u32| u64::from(number) * REQUESTS_GAP_MS;
        let mut requests = Requests::default();
        for last in 0..100 {
            requests.keep(id(last), &outcome(last), Millis::new(ms(last)));
            for number in 0..=last {
                let expected = (ms(last - number) <= REQUESTS_AGE_MS).then(|| outcome(number));
                assert_eq!(requests.answer(&id(number)), expected, "{number} of {last}");
            }
        }
    }
}
