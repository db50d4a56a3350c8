//! The status of an object whose last report cannot be taken as it stands.

use super::{AGENT_OUTDATED, PhaseName, Status};
use crate::model::{
    deferral::{CLOCK_AHEAD, marked_at},
    dsc::Dsc,
    link::OUTDATED_PATH,
    time::Millis,
};

impl Status {
    /// The status of an object whose reports are deferred. Of the last one that was accepted, only
    /// a failure or a freeze stays visible.
    pub(super) fn deferred(last: Option<Self>, dsc: &Dsc) -> Self {
        let Some(last) = last else {
            return Self { since: marked_at(dsc), ..Self::waiting(CLOCK_AHEAD, None) };
        };
        if matches!(last.phase, PhaseName::Converged | PhaseName::InFlight | PhaseName::Waiting) {
            return Self::waiting(CLOCK_AHEAD, Some(&last));
        }
        last.because(CLOCK_AHEAD)
    }

    /// The status of a node that gets no Cfg. What it reports is about its cached Cfg, so it is
    /// never converged. A step, a failure or a freeze stays visible.
    pub(super) fn outdated(last: Option<Self>, dsc: &Dsc) -> Self {
        let Some(last) = last else {
            let since = Millis::new(dsc.get(OUTDATED_PATH).map_or(0, |it| it.stamp.ms));
            return Self { since, ..Self::waiting(AGENT_OUTDATED, None) };
        };
        match last.phase {
            PhaseName::InFlight if last.step.is_some() => last,
            PhaseName::Converged | PhaseName::InFlight => {
                Self::waiting(AGENT_OUTDATED, Some(&last))
            }
            _ => last.because(AGENT_OUTDATED),
        }
    }

    /// `Waiting` in place of an earlier status.
    fn waiting(reason: &str, last: Option<&Self>) -> Self {
        Self {
            phase: PhaseName::Waiting,
            revision: last.map_or_default(|it| it.revision),
            step: None,
            reason: Some(reason.to_owned()),
            reason_code: None,
            waits_for: None,
            since: last.map_or(Millis::ZERO, |it| it.since),
            attempts: 0,
            last_error: None,
            next_retry: None,
        }
    }

    /// The same with another reason before its own.
    fn because(self, reason: &str) -> Self {
        let rest = self.reason.as_ref().map_or_default(|it| format!("; {it}"));
        Self { reason: Some(format!("{reason}{rest}")), ..self }
    }
}
