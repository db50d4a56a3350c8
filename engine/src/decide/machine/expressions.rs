//! The status of a node that evaluates expressions.

use crate::model::{
    expression::{EVALUATION, FAILED, PENDING},
    reason::ReasonCode,
    state::State,
    status::{PhaseName, Status},
};

/// A node is not converged while one of its prototypes has no result. The code keeps the leader,
/// which sees no instances, from overruling that, or the status of a resource.
pub(super) fn qualify(mut status: Status, cfg: &State, is_of_resource: bool) -> Status {
    let is_idle = matches!(status.phase, PhaseName::Converged | PhaseName::Waiting);
    let code = Some(ReasonCode::Expression);
    if let Some(why) = cfg.texts(FAILED).next().filter(|_| is_idle) {
        (status.phase, status.reason_code) = (PhaseName::Stuck, code);
        (status.reason, status.last_error) = (Some(why.to_owned()), Some(why.to_owned()));
        (status.step, status.waits_for) = (None, None);
    } else if let Some(name) = cfg.texts(PENDING).next().filter(|_| is_idle) {
        (status.phase, status.reason_code) = (PhaseName::Waiting, code);
        status.reason = Some(format!("{name} reads facts that are not known yet"));
        (status.step, status.waits_for) = (None, Some("the module host to report".to_owned()));
    } else if is_of_resource
        && matches!(status.phase, PhaseName::Waiting | PhaseName::Stuck)
        && cfg.get(EVALUATION).is_some()
    {
        status.reason_code = status.reason_code.or(code);
    }
    status
}
