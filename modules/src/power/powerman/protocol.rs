//! What is said to `powermand`, a line for many plugs, and what it answers (`client_proto.h` of
//! powerman 2.3 and later).

use std::collections::BTreeMap;

use crate::power::driver::{Order, Reading};

/// What the daemon ends each answer with.
const PROMPT: &str = "powerman> ";
/// Bytes of the longest line that is sent; the daemon takes 8192.
const LINE_MAX: usize = 4000;

/// A line to the daemon, for any number of plugs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Instruction {
    /// Tells which have power.
    Status,
    /// Gives power.
    On,
    /// Takes it.
    Off,
    /// Takes and gives it.
    Cycle,
    /// Starts anew.
    Reset,
    /// Lights what people find it by.
    Flash,
    /// Ends that.
    Unflash,
}

impl Instruction {
    /// The word for an order, if there is one.
    pub(super) fn of(order: Order) -> Option<Self> {
        Some(match order {
            Order::On => Self::On,
            Order::Off => Self::Off,
            Order::Cycle => Self::Cycle,
            Order::Reset => Self::Reset,
            Order::Light(true) => Self::Flash,
            Order::Light(false) => Self::Unflash,
            Order::Shutdown | Order::BootFromNetwork => return None,
        })
    }

    fn text(self) -> &'static str {
        match self {
            Self::Status => "status",
            Self::On => "on",
            Self::Off => "off",
            Self::Cycle => "cycle",
            Self::Reset => "reset",
            Self::Flash => "flash",
            Self::Unflash => "unflash",
        }
    }

    /// Whether saying it twice does no harm.
    pub(super) fn is_repeatable(self) -> bool {
        !matches!(self, Self::Cycle | Self::Reset)
    }
}

/// Whether a name is one plug, and no more to the daemon than that.
pub(super) fn is_plug(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.:/@+".contains(c);
    !name.is_empty() && name.len() <= 255 && name.chars().all(is_plain)
}

/// How many of these plugs go into one line.
pub(super) fn fitting<'a>(plugs: impl Iterator<Item = &'a str>) -> usize {
    let lengths = plugs.scan(0, |sum, plug| {
        *sum += plug.len() + 1;
        Some(*sum)
    });
    lengths.take_while(|sum| *sum <= LINE_MAX).count()
}

/// The line.
pub(super) fn line<'a>(word: Instruction, plugs: impl Iterator<Item = &'a str>) -> String {
    format!("{} {}\r\n", word.text(), plugs.collect::<Vec<_>>().join(","))
}

/// What the daemon answers to a line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Answer {
    /// It was done; where states were asked, with those that are known.
    Done(BTreeMap<String, Reading>),
    /// One of the plugs, or more, does not exist, and nothing was done.
    NoSuch(String),
    /// A device has no such command, and nothing was done.
    Unsupported(String),
    /// It was done in part or not at all, for a reason.
    Failed(String),
}

/// Reads an answer; nothing if there is more to come.
pub(super) fn answer(text: &str) -> Option<Answer> {
    let lines = text.strip_suffix(PROMPT)?.lines();
    let (mut known, mut words) = (BTreeMap::new(), Vec::new());
    for line in lines {
        let (code, rest) = line.split_at_checked(3).unwrap_or((line, ""));
        let rest = rest.trim();
        match code {
            "303" => {
                let reading = |state| match state {
                    "on" => Some(Reading::On),
                    "off" => Some(Reading::Off),
                    _ => None,
                };
                let (plug, state) = rest.rsplit_once(": ").unwrap_or_default();
                known.extend(reading(state).map(|reading| (plug.to_owned(), reading)));
            }
            "209" => return Some(Answer::NoSuch(rest.to_owned())),
            "213" => return Some(Answer::Unsupported(rest.to_owned())),
            "308" => words.push(rest.to_owned()),
            // Some states are not known, which is told plug by plug.
            "211" => return Some(Answer::Done(known)),
            _ if code.starts_with('2') => {
                words.insert(0, rest.to_owned());
                return Some(Answer::Failed(words.join("; ")));
            }
            _ => {}
        }
    }
    Some(Answer::Done(known))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn answers_of_powermand_2_3_27_are_read() {
        let known = |states: &[(&str, Reading)]| {
            states.iter().map(|(p, r)| ((*p).to_owned(), *r)).collect()
        };
        for (text, expected) in [
            ("001 2.3.27\r\n", Some(Answer::Done(BTreeMap::new()))),
            ("105 Hostrange expansion ON\r\n", Some(Answer::Done(BTreeMap::new()))),
            ("102 Command completed successfully\r\n", Some(Answer::Done(BTreeMap::new()))),
            (
                "303 b1: on\r\n303 b3: off\r\n303 b4: unknown\r\n103 Query complete\r\n",
                Some(Answer::Done(known(&[("b1", Reading::On), ("b3", Reading::Off)]))),
            ),
            ("209 No such nodes: zz,yy\r\n", Some(Answer::NoSuch("No such nodes: zz,yy".into()))),
            (
                "308 v1: timed out\r\n210 Command completed with errors\r\n",
                Some(Answer::Failed("Command completed with errors; v1: timed out".into())),
            ),
        ] {
            assert_eq!(answer(&format!("{text}{PROMPT}")), expected, "{text}");
            assert_eq!(answer(text), None, "the prompt ends an answer");
        }
    }

    #[test]
    fn a_line_names_many_plugs_and_only_what_is_one() {
        assert_eq!(line(Instruction::On, ["b1", "b2"].into_iter()), "on b1,b2\r\n");
        for (name, expected) in [
            ("b1", true),
            ("pdu-3/7", true),
            ("b[1-9]", false),
            ("b1\r\noff b2", false),
            ("", false),
        ] {
            assert_eq!(is_plug(name), expected, "{name:?}");
        }
        let long = "x".repeat(99);
        assert_eq!(fitting(std::iter::repeat_n(long.as_str(), 100)), 40);
    }

    mod properties {
        use super::*;

        proptest! {
            #[test]
            fn no_answer_is_too_odd_to_be_read(
                text in "[ -~\r\n]{0,80}",
                lines in "(30[0-9] .{0,9}\r\n){0,4}",
            ) {
                let whole = lines + &text;
                prop_assert_eq!(answer(&whole), None);
                prop_assert!(answer(&(whole + PROMPT)).is_some());
            }
        }
    }
}
