//! The attempts that a node's modules carry out: which run, and which have ended of late, so that
//! an attempt that is asked for twice starts once.
//!
//! | an attempt is asked for | what follows |
//! |---|---|
//! | it was refused before | the same again: whoever decided it has gone on |
//! | no module here carries it out | `NoModule` |
//! | it runs | `Accepted` |
//! | it has ended | `Accepted`, and its end is told again: the news may have been lost |
//! | its time to start is over | `Late` |
//! | its module has as many in hand as it may | `Busy` |
//! | another attempt of the quorum's lane runs on its object | `Busy`: an earlier leader began it |
//! | its module is being started | `Busy` |
//! | its module was stopped, or given up with an error | `NoModule` |
//! | else | it starts |

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Said, latest::Latest};
use crate::model::{
    attempt::Attempted,
    id::{AttemptId, Name, Uid},
    mutation::{Lane, MutationId},
    time::Millis,
};

/// Refused attempts that are remembered: whoever decided one sends it again for seconds at most.
pub const ATTEMPTS_REFUSED_MAX: usize = 65_536;
/// Ended attempts that are remembered; older ones would be started again if they were asked for.
pub const ATTEMPTS_KEPT_MAX: usize = 65_536;

/// Whether an attempt was taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Admission {
    /// It runs or has run; its end is told.
    Accepted,
    /// Not now: the module has as many in hand as it may, or is being started. Ask again soon.
    Busy,
    /// Not any more: the time in which it might be started is over.
    Late,
    /// Not here: no module here carries out this mutation, or it was stopped or given up.
    NoModule,
}

impl Admission {
    /// What a node says of an order to whoever leads.
    pub fn answers(self, module: &Name, node: &Name) -> Vec<Said> {
        match self {
            Self::Accepted => vec![Said::Acknowledged, Said::Started],
            Self::Busy => vec![Said::Busy(format!("the queue of module {module} is full"))],
            Self::Late => vec![Said::Declined("its start deadline has passed".to_owned())],
            Self::NoModule => {
                vec![Said::Declined(format!("module {module} does not run on {node}"))]
            }
        }
    }

    /// What it means to the decider of the same node.
    pub fn attempted(self, module: &Name) -> Attempted {
        match self {
            Self::Accepted => Attempted::Acknowledged,
            Self::Busy | Self::Late => Attempted::Busy,
            Self::NoModule => Attempted::NoService(format!("module {module} does not run here")),
        }
    }
}

/// How a module that carries out mutations is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readiness {
    /// It runs.
    Ready,
    /// It is being started, or its host stops.
    Starting,
    /// It was stopped, or failed too often.
    Absent,
}

/// An attempt that is asked for.
#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    /// The attempt.
    pub attempt: &'a AttemptId,
    /// The module that is to carry it out.
    pub module: &'a Name,
    /// Its object.
    pub object: Uid,
    /// Who decided it.
    pub lane: Lane,
    /// It is not started later than this.
    pub start_by: Millis,
}

/// What is to be done with an attempt that is asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision<E> {
    /// Start it.
    Start,
    /// It runs; nothing is to be done.
    Runs,
    /// It has ended thus; tell so again.
    Ended(E),
    /// Do not start it; it never starts.
    Refused(Admission),
}

/// One attempt that runs.
#[derive(Debug, Clone)]
pub struct Running<T> {
    /// What is done.
    pub mutation: MutationId,
    /// The object.
    pub object: Uid,
    /// Since when.
    pub since: Millis,
    /// Who decided it.
    pub lane: Lane,
    /// Whether it may be cancelled.
    pub cancellable: bool,
    /// What its host needs besides.
    pub run: T,
}

/// The attempts of a node. `T` is what the host needs of one that runs, `E` how one has ended.
#[derive(Debug)]
pub struct HostedAttempts<T, E> {
    /// Attempts that one module may have in hand.
    running_max: usize,
    running: BTreeMap<AttemptId, Running<T>>,
    /// Those of the quorum's lane, by object.
    of_quorum: BTreeMap<Uid, BTreeSet<AttemptId>>,
    /// How many run, by module.
    counts: BTreeMap<Name, usize>,
    ended: Latest<E, ATTEMPTS_KEPT_MAX>,
    refused: Latest<Admission, ATTEMPTS_REFUSED_MAX>,
}

impl<T, E: Clone> HostedAttempts<T, E> {
    /// No attempts; one module may have so many in hand.
    pub fn new(running_max: usize) -> Self {
        Self {
            running_max,
            running: BTreeMap::new(),
            of_quorum: BTreeMap::new(),
            counts: BTreeMap::new(),
            ended: Latest::default(),
            refused: Latest::default(),
        }
    }

    /// Decides about an attempt that is asked for. `module`: how the one is that carries it out.
    pub fn admit(
        &mut self,
        request: Request<'_>,
        module: Option<Readiness>,
        now: Millis,
    ) -> Decision<E> {
        if let Some(refused) = self.refused.get(request.attempt) {
            return Decision::Refused(*refused);
        }
        let decision = self.consider(request, module, now);
        if let Decision::Refused(admission) = decision {
            self.refused.put(request.attempt.clone(), admission);
        }
        decision
    }

    fn consider(
        &self,
        request: Request<'_>,
        module: Option<Readiness>,
        now: Millis,
    ) -> Decision<E> {
        let Some(module) = module else { return Decision::Refused(Admission::NoModule) };
        if self.running.contains_key(request.attempt) {
            return Decision::Runs;
        }
        if let Some(ended) = self.ended.get(request.attempt) {
            return Decision::Ended(ended.clone());
        }
        if now > request.start_by {
            return Decision::Refused(Admission::Late);
        }
        let is_full = self.running_of(request.module) >= self.running_max;
        if is_full || request.lane == Lane::Quorum && self.has_rival(request) {
            return Decision::Refused(Admission::Busy);
        }
        match module {
            Readiness::Ready => Decision::Start,
            Readiness::Starting => Decision::Refused(Admission::Busy),
            Readiness::Absent => Decision::Refused(Admission::NoModule),
        }
    }

    /// Whether another attempt of the quorum's lane runs on the object.
    fn has_rival(&self, request: Request<'_>) -> bool {
        let mut of_object = self.of_quorum.get(&request.object).into_iter().flatten();
        of_object.any(|other| other != request.attempt)
    }

    /// An attempt is not to start any more; says whether it does not run.
    pub fn fence(&mut self, attempt: &AttemptId) -> bool {
        let runs = self.running.contains_key(attempt);
        if !runs {
            self.refused.put(attempt.clone(), Admission::Late);
        }
        !runs
    }

    /// An attempt begins.
    pub fn begin(&mut self, attempt: AttemptId, running: Running<T>) {
        let module = running.mutation.module.clone();
        if running.lane == Lane::Quorum {
            self.of_quorum.entry(running.object).or_default().insert(attempt.clone());
        }
        if self.running.insert(attempt, running).is_none() {
            *self.counts.entry(module).or_default() += 1;
        }
    }

    /// An attempt has ended; `None` where it did not run.
    pub fn end(&mut self, attempt: &AttemptId, how: E) -> Option<Running<T>> {
        let ran = self.running.remove(attempt);
        if let Some(ran) = &ran {
            if let Some(of_object) = self.of_quorum.get_mut(&ran.object) {
                of_object.remove(attempt);
                if of_object.is_empty() {
                    self.of_quorum.remove(&ran.object);
                }
            }
            if let Some(count) = self.counts.get_mut(&ran.mutation.module) {
                *count = count.saturating_sub(1);
            }
        }
        self.ended.put(attempt.clone(), how);
        ran
    }

    /// An attempt that runs.
    pub fn get(&self, attempt: &AttemptId) -> Option<&Running<T>> {
        self.running.get(attempt)
    }

    /// An attempt that runs and may be cancelled.
    pub fn cancellable(&self, attempt: &AttemptId) -> Option<&Running<T>> {
        self.get(attempt).filter(|running| running.cancellable)
    }

    /// How many attempts a module has in hand.
    pub fn running_of(&self, module: &Name) -> usize {
        self.counts.get(module).copied().unwrap_or_default()
    }

    /// The attempts that run.
    pub fn running(&self) -> impl Iterator<Item = (&AttemptId, &Running<T>)> {
        self.running.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: usize = 3;
    const NOW: Millis = Millis::new(1_000);

    type Attempts = HostedAttempts<(), &'static str>;

    fn id(count: usize) -> AttemptId {
        AttemptId::derive(&Name::new("n1").unwrap(), 1, count as u64)
    }

    fn module(name: &str) -> Name {
        Name::new(name).unwrap()
    }

    fn object(number: u8) -> Uid {
        Uid::from_bytes([number; 16])
    }

    fn running(object: Uid, lane: Lane) -> Running<()> {
        let mutation = MutationId::new(module("lamp"), module("SwitchOn"));
        Running { mutation, object, since: NOW, lane, cancellable: true, run: () }
    }

    /// Asks for an attempt of module `lamp` on an object of its own.
    fn ask(attempts: &mut Attempts, count: usize, readiness: Readiness) -> Decision<&'static str> {
        let (attempt, lamp) = (id(count), module("lamp"));
        let object = object(u8::try_from(count % 200).unwrap());
        let (lane, start_by) = (Lane::Quorum, NOW);
        let request = Request { attempt: &attempt, module: &lamp, object, lane, start_by };
        attempts.admit(request, Some(readiness), NOW)
    }

    #[test]
    fn an_attempt_starts_once_and_its_end_is_told_again() {
        let mut attempts = Attempts::new(MAX);
        assert_eq!(ask(&mut attempts, 1, Readiness::Ready), Decision::Start);
        attempts.begin(id(1), running(object(1), Lane::Quorum));
        assert_eq!(ask(&mut attempts, 1, Readiness::Ready), Decision::Runs);
        assert!(attempts.end(&id(1), "well").is_some());
        assert_eq!(ask(&mut attempts, 1, Readiness::Absent), Decision::Ended("well"));
        assert!(attempts.end(&id(1), "well").is_none(), "it does not run any more");
    }

    #[test]
    fn a_module_that_is_not_ready_refuses_and_what_was_refused_never_starts() {
        for (readiness, admission) in
            [(Readiness::Starting, Admission::Busy), (Readiness::Absent, Admission::NoModule)]
        {
            let mut attempts = Attempts::new(MAX);
            assert_eq!(ask(&mut attempts, 1, readiness), Decision::Refused(admission));
            assert_eq!(ask(&mut attempts, 1, Readiness::Ready), Decision::Refused(admission));
        }
    }

    #[test]
    fn what_is_late_or_has_no_module_here_is_refused() {
        let mut attempts = Attempts::new(MAX);
        let (lamp, lane) = (module("lamp"), Lane::Itself);
        let mut ask = |count, start_by, module| {
            let attempt = id(count);
            let object = object(1);
            let request = Request { attempt: &attempt, module: &lamp, object, lane, start_by };
            attempts.admit(request, module, NOW)
        };
        let past = Millis::new(NOW.get() - 1);
        assert_eq!(ask(1, past, Some(Readiness::Ready)), Decision::Refused(Admission::Late));
        assert_eq!(ask(2, NOW, None), Decision::Refused(Admission::NoModule));
        assert_eq!(ask(3, NOW, Some(Readiness::Ready)), Decision::Start);
    }

    #[test]
    fn the_oldest_refused_and_ended_attempts_are_forgotten() {
        let mut attempts = Attempts::new(MAX);
        for count in 0..=ATTEMPTS_REFUSED_MAX {
            assert!(attempts.fence(&id(count)) && attempts.fence(&id(count)));
        }
        assert_eq!(ask(&mut attempts, 0, Readiness::Ready), Decision::Start);
        let late = Decision::Refused(Admission::Late);
        assert_eq!(ask(&mut attempts, 1, Readiness::Ready), late);

        let mut attempts = Attempts::new(MAX);
        for count in 0..=ATTEMPTS_KEPT_MAX {
            attempts.end(&id(count), "well");
            attempts.end(&id(count), "well");
        }
        assert_eq!(ask(&mut attempts, 0, Readiness::Ready), Decision::Start);
        assert_eq!(ask(&mut attempts, 1, Readiness::Ready), Decision::Ended("well"));
    }

    #[test]
    fn what_is_fenced_never_starts_and_what_runs_is_not_fenced() {
        let mut attempts = Attempts::new(MAX);
        attempts.begin(id(1), running(object(1), Lane::Quorum));
        assert!(!attempts.fence(&id(1)));
        assert_eq!(ask(&mut attempts, 1, Readiness::Ready), Decision::Runs);
        assert!(attempts.fence(&id(2)));
        let late = Decision::Refused(Admission::Late);
        assert_eq!(ask(&mut attempts, 2, Readiness::Ready), late);
    }

    #[test]
    fn a_module_has_a_bound_of_its_own() {
        let mut attempts = Attempts::new(MAX);
        for number in 0..3 {
            let count = usize::from(number);
            assert_eq!(ask(&mut attempts, count, Readiness::Ready), Decision::Start);
            attempts.begin(id(count), running(object(number), Lane::Quorum));
        }
        let busy = Decision::Refused(Admission::Busy);
        assert_eq!(ask(&mut attempts, MAX, Readiness::Ready), busy);
        let (attempt, other) = (id(99), module("other"));
        let (object, lane, start_by) = (object(99), Lane::Itself, NOW);
        let request = Request { attempt: &attempt, module: &other, object, lane, start_by };
        assert_eq!(attempts.admit(request, Some(Readiness::Ready), NOW), Decision::Start);
        attempts.end(&id(0), "well");
        assert_eq!(ask(&mut attempts, MAX + 1, Readiness::Ready), Decision::Start);
    }

    #[test]
    fn an_object_has_one_attempt_of_the_quorum_at_a_time() {
        let mut attempts = Attempts::new(MAX);
        attempts.begin(id(101), running(object(1), Lane::Itself));
        assert_eq!(ask(&mut attempts, 1, Readiness::Ready), Decision::Start);
        attempts.begin(id(102), running(object(2), Lane::Quorum));
        let busy = Decision::Refused(Admission::Busy);
        assert_eq!(ask(&mut attempts, 2, Readiness::Ready), busy);
        attempts.end(&id(102), "well");
        assert_eq!(ask(&mut attempts, 202, Readiness::Ready), Decision::Start);
    }

    #[test]
    fn only_what_may_be_cancelled_is() {
        let mut attempts = Attempts::new(MAX);
        attempts.begin(id(1), running(object(1), Lane::Quorum));
        attempts.begin(id(2), Running { cancellable: false, ..running(object(2), Lane::Quorum) });
        let may = |count| attempts.cancellable(&id(count)).is_some();
        assert_eq!([may(1), may(2), may(3)], [true, false, false]);
    }
}
