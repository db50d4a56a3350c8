//! The changes that need confirmation, and which of them a script may make without `--yes`.

use crate::exit::{Exit, Failure};

/// A change to confirm. A person at a terminal is always asked.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Risk {
    /// The command line itself asks for the change, so a script proceeds.
    Requested { question: &'static str },
    /// It may do unexpected and lasting harm, so a script needs `--yes` to do `action`.
    Irreversible { question: &'static str, action: &'static str },
    /// It comes from an editor. A script needs `--yes`, and a person may edit it again.
    Edited,
}

/// An answer other than no.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Yes,
    /// Only for [`Risk::Edited`].
    EditAgain,
}

impl Risk {
    pub(super) fn prompt(self) -> String {
        match self {
            Self::Requested { question } | Self::Irreversible { question, .. } => {
                format!("{question} [y/N]")
            }
            Self::Edited => "write this? y: yes, e: edit it again, anything else: no:".to_owned(),
        }
    }

    /// Decides by what a person has typed, which is `None` if there is no terminal.
    pub(super) fn decide(self, typed: Option<&str>) -> Result<Answer, Failure> {
        let declined = || Failure::failed("nothing was changed");
        match (self, typed.map(str::to_ascii_lowercase).as_deref()) {
            (Self::Requested { .. }, None) | (Self::Edited, Some("y" | "yes")) => Ok(Answer::Yes),
            (Self::Irreversible { action, .. }, None) => {
                Err(declined().hint(format!("to {action} without a terminal, add --yes")))
            }
            (Self::Edited, None) => {
                let hint = "without a terminal, confirm in advance: kraken edit --yes";
                Err(Failure::new(Exit::Refused, "there is no terminal to confirm it").hint(hint))
            }
            (Self::Edited, Some("e" | "edit")) => Ok(Answer::EditAgain),
            (Self::Edited, Some(_)) => {
                Err(Failure::new(Exit::Refused, "it was not confirmed; nothing was changed"))
            }
            (_, Some(typed)) => typed.starts_with('y').then_some(Answer::Yes).ok_or_else(declined),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        Answer::{EditAgain, Yes},
        Risk,
    };

    #[test]
    fn only_a_requested_change_proceeds_without_a_yes() {
        let (question, action) = ("Delete?", "delete");
        let risks =
            [Risk::Requested { question }, Risk::Irreversible { question, action }, Risk::Edited];
        for (typed, expected) in [
            (None, [Some(Yes), None, None]),
            (Some("Y"), [Some(Yes), Some(Yes), Some(Yes)]),
            (Some("e"), [None, None, Some(EditAgain)]),
            (Some("no"), [None, None, None]),
            (Some(""), [None, None, None]),
        ] {
            assert_eq!(risks.map(|risk| risk.decide(typed).ok()), expected, "{typed:?}");
        }
    }
}
