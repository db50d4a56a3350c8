//! How a node confirms that an unproven change has not cut it off.
//!
//! The store gives such a node a [`Mark`]. Its agent then keeps opening new connections to its
//! parents, reports the result as a [`Confirmation`], and returns to its previous Cfg if none
//! succeeds in time. Members report nothing, and count as confirmed.

use serde::{Deserialize, Serialize};

use super::{
    dsc::Dsc,
    id::Revision,
    inherit::CONFIRM,
    state::State,
    status::{PhaseName, Status},
    value::Value,
};

/// The path at which a node reports its [`Confirmation`], with the release that it is about.
pub const CONFIRMATION_PATH: &str = "/engine/self/confirmation";

/// The least and the most time between two probes, in milliseconds.
const PROBE_MS: (u64, u64) = (1_000, 15_000);
/// How many probes the time of a mark has, within those limits.
const PROBES: u64 = 8;
/// How long a new connection may take, in milliseconds.
pub const PROBE_TIMEOUT_MS: u64 = 3_000;

/// The time between two probes of a node that may be without a new connection for so long.
pub(crate) fn probe_pause_ms(within_ms: u64) -> u64 {
    (within_ms / PROBES).clamp(PROBE_MS.0, PROBE_MS.1)
}

/// How long it may take until such a node has reported that it cannot connect.
pub(crate) fn notice_ms(within_ms: u64) -> u64 {
    probe_pause_ms(within_ms) + PROBE_TIMEOUT_MS + PROBE_MS.0
}

/// Says that a node has an unproven change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The revision at which it was released.
    pub release: Revision,
    /// How long it may be without a new connection, in milliseconds.
    pub within_ms: u64,
}

/// What a node has found since it got its mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Confirmation {
    /// It has opened no connection since it converged, or its last attempt has failed.
    Pending,
    /// It can open one.
    Confirmed,
    /// It has returned to its previous Cfg.
    Returned,
}

impl Mark {
    /// The mark in a node's Cfg.
    pub fn of(cfg: &State) -> Option<Self> {
        let (release, within_ms) = cfg.text(CONFIRM)?.split_once(' ')?;
        Some(Self {
            release: Revision::new(release.parse().ok()?),
            within_ms: within_ms.parse().ok()?,
        })
    }

    /// Marks a node that gets another Cfg at a revision. One that has a mark stays protected.
    pub(crate) fn renew(cfg: &mut State, release: Revision, within_ms: Option<u64>) {
        let within_ms = within_ms.or(Self::of(cfg).map(|it| it.within_ms));
        cfg.put(CONFIRM, within_ms.map(|ms| format!("{release} {ms}").into()));
    }

    /// The value at [`CONFIRMATION_PATH`].
    pub fn report(self, confirmation: Confirmation) -> String {
        format!("{} {confirmation:?}", self.release)
    }
}

impl Confirmation {
    /// What a node has reported about its present mark.
    pub fn of(cfg: &State, dsc: &Dsc) -> Option<Self> {
        let (mark, reported) =
            (Mark::of(cfg)?, dsc.value(CONFIRMATION_PATH).and_then(Value::as_str)?);
        [Self::Pending, Self::Confirmed, Self::Returned]
            .into_iter()
            .find(|it| mark.report(*it) == reported)
    }
}

/// The status of a node, which has not converged on its Cfg until it has confirmed it.
pub(crate) fn qualify(status: Status, cfg: &State, dsc: &Dsc) -> Status {
    let (phase, reason) = match Confirmation::of(cfg, dsc) {
        Some(Confirmation::Returned) => (
            PhaseName::Stuck,
            "it could not open a new connection after the change, and has returned to its \
             previous state",
        ),
        Some(Confirmation::Pending) if status.phase == PhaseName::Converged => {
            (PhaseName::Waiting, "it has yet to open a new connection to a parent after the change")
        }
        _ => return status,
    };
    // A rollout blames the step of a failing node, so one that merely runs must not be named.
    let step = status.step.filter(|_| status.attempts > 0);
    Status { phase, reason: Some(reason.to_owned()), step, ..status }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{
        dsc::{HybridClock, Observed},
        id::Name,
        path::Path,
        time::Millis,
    };

    #[test]
    fn a_node_that_has_returned_names_only_a_step_that_fails() {
        let (mut cfg, mut dsc, revision) = (State::new(), Dsc::new(), Revision::new(7));
        Mark::renew(&mut cfg, revision, Some(5_000));
        let value = Some(Mark::of(&cfg).unwrap().report(Confirmation::Returned).into());
        let stamp = HybridClock::new(Name::constant("n1")).stamp(Millis::ZERO);
        dsc.merge(
            Path::constant(CONFIRMATION_PATH),
            Observed { value, stamp, seen_at: Millis::ZERO },
        );
        for (attempts, is_named) in [(0, false), (1, true)] {
            let status = Status {
                phase: PhaseName::InFlight,
                revision,
                step: Some("file/Create(key)".to_owned()),
                reason: None,
                reason_code: None,
                waits_for: None,
                since: Millis::ZERO,
                attempts,
                last_error: None,
                next_retry: None,
            };
            let shown = qualify(status, &cfg, &dsc);
            assert_eq!((shown.phase, shown.step.is_some()), (PhaseName::Stuck, is_named));
        }
    }
}
