//! The status of an object: what its decider says about it, written as Dsc below `/engine/<lane>`,
//! so that it travels like everything else that is seen.

mod overridden;

use std::{fmt, sync::LazyLock};

use serde::{Deserialize, Serialize};

use crate::model::{
    batch,
    deferral::{CLOCK_AHEAD, is_deferred},
    dsc::{Dsc, Observed, Sighting},
    id::Revision,
    inherit,
    link::{LINK_PATH, Link, is_outdated},
    mutation::Lane,
    namesake::namesake_of,
    object::Object,
    path::Path,
    reason::ReasonCode,
    state::State,
    time::{Ahead, Millis, Moment},
    value::Value,
};

/// The author of the freeze of a node that is paused on its own machine.
pub(crate) const PAUSED_BY: &str = "root on the node";
/// The scope of that freeze. No name or selector has a space and no `=`.
pub(crate) const PAUSE_SCOPE: &str = "kraken agent pause";

/// Why an object waits while its host is disconnected.
pub(crate) const HOST_DOWN: &str = "its node is disconnected";
/// Why an object waits after its host was deleted.
pub(crate) const HOST_DELETED: &str = "its node has been deleted";
/// Why an object waits while its host gets no Cfg.
pub(crate) const HOST_OUTDATED: &str = "the agent of its node needs an upgrade";
/// How the reason in the status of a node begins while it gets no Cfg.
pub const AGENT_OUTDATED: &str = "its agent needs an upgrade";

/// The path of the power of a node's machine.
const PHYS_PATH: &str = "/physState";

/// Where an object stands on its way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum PhaseName {
    /// What is seen is what is asked.
    Converged,
    /// Something else must happen first.
    Waiting,
    /// A mutation is being carried out.
    InFlight,
    /// A mutation failed and is tried again by itself.
    BackingOff,
    /// No known mutation leads to what is asked.
    Stuck,
    /// Trying again would do harm each time; somebody must act.
    Quarantined,
    /// Nothing is dispatched until it is thawed.
    Frozen,
}

const PHASES: [(PhaseName, &str); 7] = [
    (PhaseName::Converged, "Converged"),
    (PhaseName::Waiting, "Waiting"),
    (PhaseName::InFlight, "InFlight"),
    (PhaseName::BackingOff, "BackingOff"),
    (PhaseName::Stuck, "Stuck"),
    (PhaseName::Quarantined, "Quarantined"),
    (PhaseName::Frozen, "Frozen"),
];

impl PhaseName {
    /// The phase as it stands in JSON and in Dsc.
    pub fn as_str(self) -> &'static str {
        PHASES.iter().find(|(phase, _)| *phase == self).map_or("", |(_, text)| text)
    }

    /// All phases.
    pub fn all() -> impl Iterator<Item = Self> {
        PHASES.iter().map(|(phase, _)| *phase)
    }

    fn from_str(text: &str) -> Option<Self> {
        PHASES.iter().find(|(_, name)| *name == text).map(|(phase, _)| *phase)
    }
}

impl fmt::Display for PhaseName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// What a decider says about an object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// Where it stands.
    pub phase: PhaseName,
    /// The Cfg revision that this speaks for.
    pub revision: Revision,
    /// The mutation in flight or next, `module/Name(bindings)`.
    pub step: Option<String>,
    /// Why it stands there.
    pub reason: Option<String>,
    /// The code of that reason, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason_code: Option<ReasonCode>,
    /// What it waits for.
    pub waits_for: Option<String>,
    /// Since when, in milliseconds since the Unix epoch.
    pub since: Millis,
    /// Failures of the present step.
    pub attempts: u32,
    /// The last error of the present step.
    pub last_error: Option<String>,
    /// When the present step is tried again, in milliseconds since the Unix epoch.
    pub next_retry: Option<Millis>,
}

/// The fields of a status, in the order of their paths.
#[derive(Debug, Clone, Copy)]
enum Field {
    Phase,
    Revision,
    Step,
    Reason,
    ReasonCode,
    WaitsFor,
    Since,
    Attempts,
    LastError,
    NextRetry,
}

const FIELDS: [&str; 10] = [
    "phase",
    "revision",
    "step",
    "reason",
    "reasonCode",
    "waitsFor",
    "since",
    "attempts",
    "lastError",
    "nextRetry",
];

/// The paths of all fields by lane: they are written and read for every object, all the time.
static PATHS: LazyLock<[[Path; 10]; 2]> = LazyLock::new(|| {
    [Lane::Itself, Lane::Quorum].map(|lane| {
        FIELDS.map(|field| Path::constant(&format!("/engine/{}/{field}", lane.as_str())))
    })
});

impl Lane {
    /// The lane's name below `/engine`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Itself => "self",
            Self::Quorum => "quorum",
        }
    }

    /// The path of the phase in this lane's status.
    pub(crate) fn phase_path(self) -> &'static Path {
        self.path(Field::Phase)
    }

    /// The path of a field of this lane's status.
    fn path(self, field: Field) -> &'static Path {
        let of = match self {
            Self::Itself => &PATHS[0],
            Self::Quorum => &PATHS[1],
        };
        &of[field as usize]
    }
}

impl Status {
    /// The same with its times as people read them.
    #[must_use]
    pub fn by_day(&self, ahead: Ahead) -> Self {
        let next_retry = self.next_retry.map(|at| ahead.day(at));
        Self { since: ahead.day(self.since), next_retry, ..self.clone() }
    }

    /// The status as observations below `/engine/<lane>`; `None`: unknown.
    pub fn to_values(&self, lane: Lane) -> Vec<(Path, Option<Value>)> {
        let number = |number: u64| Value::Int(in_dsc(number));
        let text = |text: &Option<String>| text.clone().map(Value::from);
        let fields = [
            (Field::Phase, Some(self.phase.as_str().into())),
            (Field::Revision, Some(number(self.revision.get()))),
            (Field::Step, text(&self.step)),
            (Field::Reason, text(&self.reason)),
            (Field::ReasonCode, self.reason_code.map(|code| code.as_str().into())),
            (Field::WaitsFor, text(&self.waits_for)),
            (Field::Since, Some(number(self.since.get()))),
            (Field::Attempts, Some(number(self.attempts.into()))),
            (Field::LastError, text(&self.last_error)),
            (Field::NextRetry, self.next_retry.map(|at| number(at.get()))),
        ];
        fields.into_iter().map(|(field, value)| (lane.path(field).clone(), value)).collect()
    }

    /// What a lane has said about an object, if anything.
    pub fn of_lane(dsc: &Dsc, lane: Lane) -> Option<Self> {
        let value = |field: Field| dsc.value(lane.path(field).as_str());
        let number = |field: Field| u64::try_from(value(field)?.as_int()?).ok();
        let text = |field: Field| Some(value(field)?.as_str()?.to_owned());
        Some(Self {
            phase: PhaseName::from_str(value(Field::Phase)?.as_str()?)?,
            revision: Revision::new(number(Field::Revision)?),
            step: text(Field::Step),
            reason: text(Field::Reason),
            reason_code: value(Field::ReasonCode).and_then(|it| ReasonCode::parse(it.as_str()?)),
            waits_for: text(Field::WaitsFor),
            since: Millis::new(number(Field::Since).unwrap_or_default()),
            attempts: number(Field::Attempts)
                .and_then(|n| u32::try_from(n).ok())
                .unwrap_or_default(),
            last_error: text(Field::LastError),
            next_retry: number(Field::NextRetry).map(Millis::new),
        })
    }

    /// The phase of [`of`](Self::of), found without reading the rest.
    pub fn phase_of(dsc: &Dsc) -> Option<PhaseName> {
        let phase = |lane: Lane| dsc.value(lane.path(Field::Phase).as_str());
        match (phase(Lane::Itself), phase(Lane::Quorum), dsc.get(LINK_PATH)) {
            _ if is_deferred(dsc) || is_outdated(dsc) => Self::of(dsc).map(|status| status.phase),
            (None, None, _) => None,
            (None, Some(one), None) | (Some(one), None, None) => PhaseName::from_str(one.as_str()?),
            _ => Self::of(dsc).map(|status| status.phase),
        }
    }

    /// Whether it is that of a node that is paused on its own machine.
    pub fn is_paused(&self) -> bool {
        self.phase == PhaseName::Frozen
            && self.reason.as_ref().is_some_and(|it| it.ends_with(&format!("({PAUSE_SCOPE})")))
    }

    /// The same by the node's last report, also while it is disconnected.
    pub(crate) fn is_paused_in(dsc: &Dsc) -> bool {
        let phase = dsc.value(Lane::Itself.path(Field::Phase).as_str()).and_then(Value::as_str);
        phase == Some(PhaseName::Frozen.as_str())
            && Self::of_lane(dsc, Lane::Itself).is_some_and(|it| it.is_paused())
    }

    /// Whether a lane's word in Dsc is this, or there is none yet. Another decider's word that came
    /// late may have won over it: then it must be said again.
    pub fn stands_in(&self, dsc: &Dsc, lane: Lane) -> bool {
        let held = |field: Field| dsc.value(lane.path(field).as_str());
        let text = |field: Field, said: Option<&str>| match (held(field), said) {
            (Some(Value::Str(held)), Some(said)) => **held == *said,
            (held, said) => held.is_none() && said.is_none(),
        };
        let number = |field: Field, said: Option<u64>| match (held(field), said) {
            (Some(Value::Int(held)), Some(said)) => *held == in_dsc(said),
            (held, said) => held.is_none() && said.is_none(),
        };
        held(Field::Phase).is_none()
            || (text(Field::Phase, Some(self.phase.as_str()))
                && number(Field::Revision, Some(self.revision.get()))
                && text(Field::Step, self.step.as_deref())
                && text(Field::Reason, self.reason.as_deref())
                && text(Field::ReasonCode, self.reason_code.map(ReasonCode::as_str))
                && text(Field::WaitsFor, self.waits_for.as_deref())
                && number(Field::Since, Some(self.since.get()))
                && number(Field::Attempts, Some(self.attempts.into()))
                && text(Field::LastError, self.last_error.as_deref())
                && number(Field::NextRetry, self.next_retry.map(Millis::get)))
    }

    /// The observation that withdraws a `Converged` from before an agent's `restart`. It wins over
    /// that report and loses to every report of the new process, whenever they arrive.
    pub(crate) fn withdrawal(dsc: &Dsc, restart: Millis, now: Millis) -> Option<Sighting> {
        let (path, Observed { mut stamp, .. }) =
            Self::converged_report(dsc).filter(|it| it.1.stamp.ms < restart.get())?;
        stamp.counter = stamp.counter.saturating_add(1);
        let value = Some(PhaseName::InFlight.as_str().into());
        Some((path, Observed { value, stamp, seen_at: now }))
    }

    /// Whether it is that of an object whose reports are deferred.
    pub(crate) fn is_deferred(&self) -> bool {
        self.reason.as_ref().is_some_and(|it| it.starts_with(CLOCK_AHEAD))
    }

    /// The observation by which a node says that it is converged.
    pub(crate) fn converged_report(dsc: &Dsc) -> Option<Sighting> {
        let path = Lane::Itself.phase_path();
        let report = dsc.get(path.as_str())?;
        let is_converged = report.value.as_ref()?.as_str() == Some(PhaseName::Converged.as_str());
        is_converged.then(|| (path.clone(), report.clone()))
    }

    /// What is known of where an object stands: what its deciders said, unless it is a node whose
    /// link is down. Then nobody knows how it is now.
    pub fn of(dsc: &Dsc) -> Option<Self> {
        let said = Self::said(dsc);
        let said = if is_outdated(dsc) { Some(Self::outdated(said, dsc)) } else { said };
        let said = if is_deferred(dsc) { Self::deferred(said, dsc) } else { said? };
        let down = dsc.get(LINK_PATH).filter(|link| link.value == Some(Link::Down.as_str().into()));
        let Some(link) = down else { return Some(said) };
        if let Some(starting) = Self::starting(dsc) {
            return Some(starting);
        }
        Some(Self {
            phase: PhaseName::Waiting,
            reason: Some("its link is down".to_owned()),
            reason_code: None,
            waits_for: Some("the node to attach again".to_owned()),
            since: link.seen_at,
            ..said
        })
    }

    /// What the leader says of a machine whose system is seen not to run yet: that its link is down
    /// is then no news, and what its last agent said is over.
    pub fn starting(dsc: &Dsc) -> Option<Self> {
        let is_not =
            |path, value: &str| dsc.value(path).is_some_and(|seen| seen.as_str() != Some(value));
        let is_down = is_not(PHYS_PATH, "POWER_ON") || is_not("/runState", "SYNC");
        Self::of_lane(dsc, Lane::Quorum)
            .filter(|said| is_down && said.phase != PhaseName::Converged)
    }

    /// The same of an object of which more is known than was seen: on its way from one host to
    /// another it has not arrived where its Cfg has it.
    pub fn of_object(object: &Object, dsc: &Dsc) -> Option<Self> {
        let status = Self::of_enforced(object, dsc)?;
        if status.phase != PhaseName::Converged {
            return Some(status);
        }
        Some(inherit::qualify(batch::qualify(status, &object.cfg, dsc), &object.cfg))
    }

    /// The status with regard to the desired state that the object's node has been given.
    pub(crate) fn of_enforced(object: &Object, dsc: &Dsc) -> Option<Self> {
        if let Some(off) = Self::off(&object.cfg, dsc) {
            return Some(off);
        }
        let said = super::confirmation::qualify(Self::of(dsc)?, &object.cfg, dsc);
        let Some(former) = object.former().filter(|_| said.phase == PhaseName::Converged) else {
            return Some(said);
        };
        if said.revision < object.revision {
            let reason = Some(format!("{former} was its host and has not reported a stop yet"));
            let waits_for = Some(format!("{former} to stop it"));
            return Some(Self { phase: PhaseName::Waiting, reason, waits_for, ..said });
        }
        Some(Self {
            phase: PhaseName::Waiting,
            reason: Some(format!("{former} was its host and has certainly stopped it")),
            waits_for: Some("the leader to assign it to its next host".to_owned()),
            ..said
        })
    }

    /// Where a node stands whose machine is off as it is asked to be. That its link is down, and
    /// that nothing runs there, is as it should be.
    fn off(cfg: &State, dsc: &Dsc) -> Option<Self> {
        let off = Value::from("POWER_OFF");
        let is_off = [cfg.get(PHYS_PATH), dsc.value(PHYS_PATH)] == [Some(&off); 2];
        let is_down = dsc.value(LINK_PATH) != Some(&Link::Up.as_str().into());
        let said = Self::of_lane(dsc, Lane::Quorum).filter(|_| is_off && is_down)?;
        Some(Self {
            phase: PhaseName::Converged,
            revision: said.revision,
            step: None,
            reason: None,
            reason_code: None,
            waits_for: None,
            since: said.since,
            attempts: 0,
            last_error: None,
            next_retry: None,
        })
    }

    /// The same as people are told of it: with times of day, and with what concerns the machine of
    /// a node and no decider.
    pub fn told(object: &Object, dsc: &Dsc, now: Moment) -> Option<Self> {
        let mut said = Self::of_object(object, dsc)?;
        let is_down = dsc.value(LINK_PATH) == Some(&Link::Down.as_str().into());
        if said.phase == PhaseName::Converged && dsc.is_orphaned() && !is_down {
            said.phase = PhaseName::Waiting;
            said.reason = Some("it is reconnecting, and has not reported yet".to_owned());
            said.waits_for = Some("the node to attach again".to_owned());
        }
        // When it was lost is noted here, and everything else by who says it.
        let is_lost = is_down && Self::starting(dsc).is_none();
        let since = if is_lost { now.ahead.day(said.since) } else { said.since };
        let reason = match (namesake_of(dsc, now.steady), said.reason) {
            (Some(clash), Some(reason)) => Some(format!("{reason}; besides, {clash}")),
            (Some(clash), None) => Some(clash.to_owned()),
            (None, reason) => reason,
        };
        Some(Self { reason, since, ..said })
    }

    /// What both lanes together say of an object: the word of the lane that is not done, of two
    /// such the one that asks for more attention. It speaks for the older of both revisions.
    ///
    /// The leader sees everything and a node only what is its own: where the leader says that all
    /// is reached, a node that waits, or sees no way, merely does not see that. But if it waits for
    /// a module, the leader's values may be from before the agent's restart.
    fn said(dsc: &Dsc) -> Option<Self> {
        let own = Self::of_lane(dsc, Lane::Itself);
        let quorum = Self::of_lane(dsc, Lane::Quorum);
        match (own, quorum) {
            (Some(own), Some(quorum)) => {
                let revision = own.revision.min(quorum.revision);
                let blind = matches!(own.phase, PhaseName::Waiting | PhaseName::Stuck)
                    && own.reason_code != Some(ReasonCode::Expression)
                    && !own.waits_for.as_ref().is_some_and(|it| it.starts_with("module "));
                if blind && quorum.is_converged_at(own.revision) {
                    return Some(Self { revision, ..quorum });
                }
                // A node that waits for the leader has no reason of its own to give.
                let rank = |it: &Self| {
                    (it.urgency(), it.phase == PhaseName::Waiting && it.reason.is_some())
                };
                let louder = if rank(&quorum) > rank(&own) { quorum } else { own };
                Some(Self { revision, ..louder })
            }
            (one, other) => one.or(other),
        }
    }

    /// Whether it says that all that was asked up to `revision` is so.
    pub fn is_converged_at(&self, revision: Revision) -> bool {
        self.phase == PhaseName::Converged && self.revision >= revision
    }

    /// Whether a step has failed, or no further one is tried.
    pub fn has_failed(&self) -> bool {
        self.attempts > 0 || matches!(self.phase, PhaseName::Stuck | PhaseName::Quarantined)
    }

    fn urgency(&self) -> u8 {
        match self.phase {
            PhaseName::Converged => 0,
            PhaseName::Waiting => 1,
            PhaseName::InFlight => 2,
            PhaseName::BackingOff => 3,
            PhaseName::Stuck => 4,
            PhaseName::Quarantined => 5,
            PhaseName::Frozen => 6,
        }
    }
}

/// A number as it stands in Dsc.
fn in_dsc(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{
        dsc::{HybridClock, Observed},
        id::Name,
    };

    fn status(phase: PhaseName, revision: u64) -> Status {
        Status {
            phase,
            revision: Revision::new(revision),
            step: Some("service/Start(web)".to_owned()),
            reason: None,
            reason_code: None,
            waits_for: None,
            since: Millis::new(7),
            attempts: 2,
            last_error: Some("no".to_owned()),
            next_retry: Some(Millis::new(9)),
        }
    }

    #[test]
    fn a_word_stands_only_where_all_of_it_is_held() {
        let said = Status { reason: Some("why".to_owned()), ..status(PhaseName::BackingOff, 5) };
        let dsc = written(&[(Lane::Quorum, &said)]);
        assert!(said.stands_in(&dsc, Lane::Quorum));
        assert!(said.stands_in(&dsc, Lane::Itself), "of which there is no word yet");
        for other in [
            Status { phase: PhaseName::Stuck, ..said.clone() },
            Status { revision: Revision::new(6), ..said.clone() },
            Status { step: None, ..said.clone() },
            Status { reason: Some("other".to_owned()), ..said.clone() },
            Status { waits_for: Some("it".to_owned()), ..said.clone() },
            Status { since: Millis::new(8), ..said.clone() },
            Status { attempts: 3, ..said.clone() },
            Status { last_error: None, ..said.clone() },
            Status { next_retry: None, ..said.clone() },
        ] {
            assert!(!other.stands_in(&dsc, Lane::Quorum), "{other:?}");
        }
    }

    #[test]
    fn of_a_node_whose_link_is_down_nothing_is_known() {
        let mut dsc = written(&[(Lane::Itself, &status(PhaseName::Converged, 9))]);
        let stamp = HybridClock::new(Name::new("m1").unwrap()).stamp(Millis::ZERO);
        let value = Some(Link::Down.as_str().into());
        dsc.merge(Path::new(LINK_PATH).unwrap(), Observed { value, stamp, seen_at: Millis::ZERO });
        let status = Status::of(&dsc).unwrap();
        assert_eq!(status.phase, PhaseName::Waiting);
        assert!(!status.is_converged_at(Revision::new(1)));
    }

    #[test]
    fn a_machine_that_boots_again_is_told_by_its_boot_and_not_by_its_link() {
        let boots = status(PhaseName::InFlight, 9);
        for (run, expected) in [("INIT", PhaseName::InFlight), ("SYNC", PhaseName::Waiting)] {
            let mut dsc =
                written(&[(Lane::Itself, &status(PhaseName::Stuck, 8)), (Lane::Quorum, &boots)]);
            for (path, value) in [(LINK_PATH, "DOWN"), (PHYS_PATH, "POWER_ON"), ("/runState", run)]
            {
                let stamp = HybridClock::new(Name::constant("m1")).stamp(Millis::ZERO);
                dsc.merge(
                    Path::constant(path),
                    Observed { value: Some(value.into()), stamp, seen_at: Millis::ZERO },
                );
            }
            assert_eq!(Status::phase_of(&dsc), Some(expected), "{run}");
        }
    }

    #[test]
    fn a_node_that_waits_for_what_it_cannot_see_is_done_when_the_leader_says_so() {
        let of = |own: &Status, quorum: &Status| {
            let both = Status::of(&written(&[(Lane::Itself, own), (Lane::Quorum, quorum)]));
            both.map(|status| (status.phase, status.revision.get()))
        };
        let done = status(PhaseName::Converged, 5);
        for (own, revision, expected) in [
            (PhaseName::Waiting, 5, (PhaseName::Converged, 5)),
            (PhaseName::Stuck, 4, (PhaseName::Converged, 4)),
            (PhaseName::Waiting, 6, (PhaseName::Waiting, 5)),
            (PhaseName::BackingOff, 5, (PhaseName::BackingOff, 5)),
            (PhaseName::Frozen, 5, (PhaseName::Frozen, 5)),
        ] {
            assert_eq!(of(&status(own, revision), &done), Some(expected), "{own} at {revision}");
        }
        let waiting = status(PhaseName::Waiting, 5);
        assert_eq!(of(&done, &waiting), Some((PhaseName::Waiting, 5)), "not the other way round");
    }

    fn written(statuses: &[(Lane, &Status)]) -> Dsc {
        let mut dsc = Dsc::new();
        let mut clock = HybridClock::new(Name::new("n1").unwrap());
        for (lane, status) in statuses {
            for (path, value) in status.to_values(*lane) {
                let stamp = clock.stamp(Millis::ZERO);
                dsc.merge(path, Observed { value, stamp, seen_at: Millis::ZERO });
            }
        }
        dsc
    }

    #[test]
    fn a_status_survives_being_written_as_dsc() {
        for (phase, name) in PHASES {
            assert_eq!(phase.as_str(), name);
            let status = status(phase, 3);
            let dsc = written(&[(Lane::Itself, &status)]);
            assert_eq!(Status::of_lane(&dsc, Lane::Itself), Some(status.clone()));
            assert_eq!(Status::of(&dsc), Some(status));
            assert_eq!(Status::phase_of(&dsc), Some(phase));
            assert_eq!(Status::of_lane(&dsc, Lane::Quorum), None);
        }
    }

    #[test]
    fn of_two_lanes_the_one_that_is_not_done_reports_the_older_revision() {
        let done = status(PhaseName::Converged, 9);
        let waiting = status(PhaseName::Waiting, 5);
        let both = Status::of(&written(&[(Lane::Itself, &done), (Lane::Quorum, &waiting)]));
        assert_eq!(both, Some(waiting));
        let both = Status::of(&written(&[
            (Lane::Itself, &status(PhaseName::Converged, 4)),
            (Lane::Quorum, &done),
        ]));
        assert_eq!(both.map(|s| (s.phase, s.revision.get())), Some((PhaseName::Converged, 4)));
    }

    #[test]
    fn a_node_whose_machine_is_off_as_asked_is_where_it_should_be() {
        let waits = status(PhaseName::Waiting, 7);
        let off = |asked: &str, link: &str| {
            let mut dsc = written(&[(Lane::Quorum, &waits)]);
            for (path, value) in [(LINK_PATH, link), (PHYS_PATH, "POWER_OFF")] {
                let stamp = HybridClock::new(Name::new("m1").unwrap()).stamp(Millis::ZERO);
                let seen = Observed { value: Some(value.into()), stamp, seen_at: Millis::ZERO };
                dsc.merge(Path::new(path).unwrap(), seen);
            }
            let mut cfg = State::new();
            cfg.set(Path::new(PHYS_PATH).unwrap(), asked.into()).unwrap();
            Status::off(&cfg, &dsc).map(|status| status.phase)
        };
        assert_eq!(off("POWER_OFF", "DOWN"), Some(PhaseName::Converged));
        assert_eq!(off("POWER_ON", "DOWN"), None);
        assert_eq!(off("POWER_OFF", "UP"), None, "its agent says otherwise");
    }
}
