//! The modules of one node: they carry out attempts with latencies, errors, hangs and lies.

use super::{
    chance::Chance,
    modules::{DRAIN, DUTY, LIGHT, MOTD, PHYS, RUN},
    things::{self, DAMAGED},
    work::Start,
};
use kraken_engine::{
    fleet::order::hosted::{Decision, HostedAttempts, Readiness, Request, Running},
    model::{
        attempt::Attempted,
        id::AttemptId,
        manifest::{From, To},
        mutation::Instance,
        path::Path,
        state::State,
        time::{Millis, whole_ms},
        value::Value,
    },
};

/// Attempts that a module has in hand at most; of more its host says that it is busy.
const RUNNING_MAX: usize = 3;

/// How an attempt will go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// It does what it should.
    Succeeds,
    /// It does so long before it says so.
    Lingers,
    /// It ends with an error, and leaves something else behind.
    Fails {
        /// Trying again cannot help.
        permanent: bool,
    },
    /// It does not end.
    Hangs,
    /// It says that it has succeeded, and has done nothing.
    Lies,
    /// It does what it should, and says that it has failed.
    Denies,
}

/// How badly things go.
#[derive(Debug, Clone, Copy)]
pub(super) struct Faults {
    /// Of a hundred attempts, so many do not succeed.
    pub(super) attempts_percent: u64,
    /// Of a hundred messages between a decider and its host, so many are lost, and so many come
    /// twice.
    pub(super) lost_percent: u64,
    /// Of a hundred reports, so many tell of a value that is not.
    pub(super) untrue_percent: u64,
}

impl Faults {
    /// Nothing goes wrong.
    pub(super) const NONE: Self = Self { attempts_percent: 0, lost_percent: 0, untrue_percent: 0 };
}

/// The modules of one node, and what they carry out.
pub(super) struct Host {
    attempts: HostedAttempts<Run, Attempted>,
    /// Until then no module runs.
    pub(super) down_until: u64,
    /// Until then every module takes long.
    pub(super) slow_until: u64,
}

/// How one attempt goes.
#[derive(Debug, Clone)]
pub(super) struct Run {
    pub(super) fate: Fate,
    /// When it is ended if it has not done so itself; it never acts after that.
    pub(super) until: u64,
    pub(super) changes: Vec<(Path, Option<Value>)>,
}

impl Default for Host {
    fn default() -> Self {
        Self { attempts: HostedAttempts::new(RUNNING_MAX), down_until: 0, slow_until: 0 }
    }
}

impl Host {
    /// Takes an attempt, or tells why not.
    pub(super) fn admit(
        &mut self,
        Start { dispatch, start_by, .. }: &Start,
        cfg: &State,
        (faults, now): (Faults, u64),
        chance: &mut Chance,
    ) -> Decision<Attempted> {
        let mutation = &dispatch.instance.mutation;
        let readiness = if now < self.down_until { Readiness::Absent } else { Readiness::Ready };
        let request = Request {
            attempt: &dispatch.attempt,
            module: &mutation.id.module,
            object: dispatch.uid,
            lane: mutation.context.lane(),
            start_by: Millis::new(*start_by),
        };
        let decision = self.attempts.admit(request, Some(readiness), Millis::new(now));
        if matches!(decision, Decision::Start) {
            let run = Run {
                fate: fate(faults, chance),
                until: now.saturating_add(whole_ms(dispatch.timeout)),
                changes: changes(&dispatch.instance, cfg),
            };
            let running = Running {
                mutation: mutation.id.clone(),
                object: dispatch.uid,
                since: Millis::new(now),
                lane: mutation.context.lane(),
                cancellable: mutation.cancellable,
                run,
            };
            self.attempts.begin(dispatch.attempt.clone(), running);
        }
        decision
    }

    /// Has an attempt never start, unless it runs; says whether it does not.
    pub(super) fn fence(&mut self, attempt: &AttemptId) -> bool {
        self.attempts.fence(attempt)
    }

    pub(super) fn running(&self, attempt: &AttemptId) -> Option<&Running<Run>> {
        self.attempts.get(attempt)
    }

    /// All attempts that run.
    pub(super) fn all_running(&self) -> impl Iterator<Item = (&AttemptId, &Running<Run>)> {
        self.attempts.running()
    }

    pub(super) fn may_cancel(&self, attempt: &AttemptId) -> bool {
        self.attempts.cancellable(attempt).is_some()
    }

    /// An attempt has ended; `None` where it does not run.
    pub(super) fn end(&mut self, attempt: &AttemptId, how: &Attempted) -> Option<Running<Run>> {
        self.attempts.get(attempt)?;
        self.attempts.end(attempt, how.clone())
    }
}

/// What becomes of the paths that an instance changes, where it does what it should.
fn changes(instance: &Instance, cfg: &State) -> Vec<(Path, Option<Value>)> {
    if let Some(prefix) = things::changed_by(instance) {
        return things::apply(&prefix, cfg);
    }
    let changes = instance.changes().map(|(path, change)| {
        let to = match (&change.from, &change.to) {
            // A discovery looks and changes nothing.
            (From::Unknown, _) => None,
            (_, To::Cfg) => cfg.get(path.as_str()).cloned(),
            (_, To::Value(value)) => Some(value.clone()),
        };
        (path, to)
    });
    changes.collect()
}

fn fate(faults: Faults, chance: &mut Chance) -> Fate {
    if !chance.percent(faults.attempts_percent) {
        let lingers = faults.attempts_percent > 0 && chance.percent(10);
        return if lingers { Fate::Lingers } else { Fate::Succeeds };
    }
    match chance.between(0, 9) {
        0..=4 => Fate::Fails { permanent: chance.percent(5) },
        5..=6 => Fate::Hangs,
        7 => Fate::Denies,
        _ => Fate::Lies,
    }
}

/// A value that may be told of a path though it is not so.
pub(super) fn untruth(path: &Path, chance: &mut Chance) -> Option<Value> {
    let told: &[&str] = match path.as_str() {
        PHYS => &["ON", "OFF", "HANG"],
        RUN => &["INIT", "SYNC"],
        LIGHT => &["DARK", "BRIGHT", "BROKEN"],
        MOTD => &["lies"],
        DRAIN => &["NO", "DRAINED", "STUCK"],
        DUTY => &["OFF", "ON", "FAILED"],
        _ => &["RUN", "STOP", "FAILED"],
    };
    chance.pick(told).map(|value| (*value).into())
}

/// What a failing attempt leaves behind at a path.
pub(super) fn debris(path: &Path, chance: &mut Chance) -> Option<Value> {
    let of_service = path.as_str().starts_with("/services/");
    let left = match (of_service, path.as_str()) {
        (true, _) => ["FAILED", "STARTING", "STOP"],
        (_, PHYS) => ["HANG", "CYCLE", "OFF"],
        (_, DRAIN) => ["STUCK", "NO", "DRAINED"],
        (_, LIGHT) => ["BROKEN", "DARK", "BRIGHT"],
        (_, DUTY) => ["FAILED", "OFF", "ON"],
        _ if things::prefix_of(path).is_some() => [DAMAGED, DAMAGED, things::ABSENT],
        _ => return None,
    };
    chance.percent(50).then(|| chance.pick(&left).map(|value| (*value).into())).flatten()
}
