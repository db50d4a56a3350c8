//! Why an object waits, as a code. Programs decide by the code; the reason's text is for people.

use serde::{Deserialize, Serialize};

/// What follows the name of a file that is not repaired.
pub(crate) const REPORTED_DRIFT: &str = "was changed on the node, and its onDrift is REPORT";

/// The causes of waiting that call for different actions, the most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ReasonCode {
    /// No node, provider or cluster fits.
    NoPlace,
    /// The activity is listed in `suspend`.
    Suspended,
    /// A policy or a guard holds the step back. The reason says who can release it.
    Held,
    /// The wait ends by itself.
    Scheduled,
    /// The cause lies in expressions, or in their results, which only the node knows.
    Expression,
}

impl ReasonCode {
    /// The code as it stands in Dsc.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NoPlace => "NoPlace",
            Self::Suspended => "Suspended",
            Self::Held => "Held",
            Self::Scheduled => "Scheduled",
            Self::Expression => "Expression",
        }
    }

    /// `None` for a code of a later release.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let all = [Self::NoPlace, Self::Suspended, Self::Held, Self::Scheduled, Self::Expression];
        all.into_iter().find(|code| code.as_str() == text)
    }
}
