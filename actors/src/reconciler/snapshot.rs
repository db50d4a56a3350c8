//! The reconciler as people see it who look for a fault.

use std::collections::BTreeMap;

use kraken_engine::{
    decide::decider::Decider,
    fleet::node::reconciler::Reconciler,
    model::{
        id::{AttemptId, Term},
        time::Millis,
    },
};
use serde::Serialize;

/// The reconciler as it is.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ReconcilerSnapshot {
    /// The lanes decided here.
    pub lanes: BTreeMap<&'static str, LaneSnapshot>,
    /// The term in which this member leads.
    pub term: Option<Term>,
    /// Whether the own object was removed.
    pub released: bool,
}

impl ReconcilerSnapshot {
    pub(super) fn of(core: &Reconciler) -> Self {
        let lane = |decider: &Decider| {
            let (objects, wake_at) = (decider.objects(), decider.wake_at());
            let attempts = decider.attempts().cloned().collect();
            (decider.lane().as_str(), LaneSnapshot { objects, attempts, wake_at })
        };
        let lanes = core.deciders().map(lane).collect();
        Self { lanes, term: core.term(), released: core.is_released() }
    }
}

/// One lane as it is.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LaneSnapshot {
    /// How many objects are decided.
    pub objects: usize,
    /// The attempts in flight.
    pub attempts: Vec<AttemptId>,
    /// When a timer fires next, in milliseconds since the Unix epoch.
    pub wake_at: Millis,
}
