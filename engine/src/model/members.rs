//! How the members of the quorum are, and whether the next one may be restarted: what somebody
//! wants to know who goes from one to the next.

use crate::model::id::Name;

/// Who has not answered the leader for longer is away, in milliseconds.
pub const AWAY_AFTER_MS: u64 = 2_000;
/// Who lacks more entries of the log is behind. Fewer are on their way, or caught up with at once.
pub const BEHIND_ENTRIES: u64 = 1_000;

/// What is known of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its name.
    pub name: Name,
    /// Whether it votes.
    pub votes: bool,
    /// How it is.
    pub condition: Condition,
}

/// How a member is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// It answers, and has what the leader has.
    Up,
    /// It answers, and lacks so many entries of the log.
    Behind(u64),
    /// It has not answered for so many milliseconds.
    Away(u64),
    /// Nobody has said.
    Unknown,
}

impl Condition {
    /// Of a member that its leader has heard last so long ago, or not at all since it leads, and
    /// that lacks so much of the log.
    pub fn of(silent_ms: u64, is_heard: bool, lacks: u64) -> Self {
        if silent_ms > AWAY_AFTER_MS {
            Self::Away(silent_ms)
        } else if !is_heard {
            Self::Unknown
        } else if lacks > BEHIND_ENTRIES {
            Self::Behind(lacks)
        } else {
            Self::Up
        }
    }

    /// In one word.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Behind(_) => "behind",
            Self::Away(_) => "away",
            Self::Unknown => "unknown",
        }
    }
}

/// Whether another member may be restarted now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Advice {
    /// Whether the quorum goes on without any one of those that are up.
    pub may_restart: bool,
    /// In words, with what stands against it.
    pub text: String,
}

/// Says whether another member may be restarted now. `leads`: whether a leader has said how they
/// are.
pub fn advise(members: &[Member], leads: bool) -> Advice {
    // By name: they come in the order in which they joined, which tells people nothing.
    let mut members: Vec<&Member> = members.iter().collect();
    members.sort_by(|one, other| one.name.cmp(&other.name));
    let (voters, learners): (Vec<&Member>, Vec<&Member>) =
        members.into_iter().partition(|member| member.votes);
    let needed = voters.len() / 2 + 1;
    let (up, others): (Vec<&Member>, Vec<&Member>) =
        voters.iter().partition(|member| member.condition == Condition::Up);
    let unwell: Vec<String> = others.iter().map(|member| member.complaint()).collect();
    let may_restart = leads && up.len() > needed;
    let names: Vec<&str> = up.iter().map(|member| member.name.as_str()).collect();
    let text = if may_restart {
        let but =
            if unwell.is_empty() { String::new() } else { format!(", though {}", list(&unwell)) };
        format!("one of {} may be restarted now{but}", list(&names))
    } else if !unwell.is_empty() {
        format!("no other member may be restarted now: {}", list(&unwell))
    } else if !leads {
        "no member may be restarted now: there is no leader to report their health".to_owned()
    } else if voters.len() == 1 {
        format!("while {} restarts nothing can be written: it is the only voter", list(&names))
    } else {
        format!("while one of {} restarts nothing can be written: all are needed", list(&names))
    };
    let learners: Vec<&str> = learners.iter().map(|member| member.name.as_str()).collect();
    let besides = match learners.len() {
        0 => String::new(),
        1 => format!("; {} does not vote, and may be restarted at any time", list(&learners)),
        _ => format!("; {} do not vote, and may be restarted at any time", list(&learners)),
    };
    Advice { may_restart, text: text + &besides }
}

impl Member {
    /// What is wrong with it.
    fn complaint(&self) -> String {
        let name = &self.name;
        match self.condition {
            Condition::Up => format!("{name} is up"),
            Condition::Behind(entries) => format!("{name} is {entries} log entries behind"),
            Condition::Away(ms) if ms < 120_000 => {
                format!("{name} has not answered for {} s", ms / 1_000)
            }
            Condition::Away(ms) => format!("{name} has not answered for {} min", ms / 60_000),
            Condition::Unknown => format!("{name} has not been contacted yet"),
        }
    }
}

/// `a`, `a and b`, `a, b and c`.
fn list(words: &[impl AsRef<str>]) -> String {
    let words: Vec<&str> = words.iter().map(AsRef::as_ref).collect();
    match words.split_last() {
        None => "nobody".to_owned(),
        Some((last, [])) => (*last).to_owned(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_away_behind_or_up() {
        for (silent_ms, is_heard, lacks, expected) in [
            (90, true, 7, Condition::Up),
            (AWAY_AFTER_MS, true, BEHIND_ENTRIES, Condition::Up),
            (90, true, BEHIND_ENTRIES + 1, Condition::Behind(BEHIND_ENTRIES + 1)),
            (AWAY_AFTER_MS + 1, true, 0, Condition::Away(AWAY_AFTER_MS + 1)),
            // The leader has just begun, or has led for a while and never heard of it.
            (500, false, 9_999, Condition::Unknown),
            (9_000, false, 9_999, Condition::Away(9_000)),
        ] {
            let condition = Condition::of(silent_ms, is_heard, lacks);
            assert_eq!(condition, expected, "{silent_ms} {is_heard} {lacks}");
        }
    }

    #[test]
    fn the_next_member_may_be_restarted_where_the_others_are_a_majority() {
        use Condition::{Away, Behind, Unknown, Up};
        for (voters, learners, leads, expected) in [
            (&[Up, Up, Up][..], 0, true, (true, "one of m1, m2 and m3 may be restarted now")),
            (
                &[Up, Up, Away(12_345)],
                0,
                true,
                (false, "no other member may be restarted now: m3 has not answered for 12 s"),
            ),
            (
                &[Up, Behind(5_000), Up],
                0,
                true,
                (false, "no other member may be restarted now: m2 is 5000 log entries behind"),
            ),
            (
                &[Up, Up, Up, Up, Away(600_000)],
                0,
                true,
                (
                    true,
                    "one of m1, m2, m3 and m4 may be restarted now, though m5 has not answered for \
                     10 min",
                ),
            ),
            (
                &[Up, Up, Unknown],
                0,
                true,
                (false, "no other member may be restarted now: m3 has not been contacted yet"),
            ),
            (
                &[Up, Up, Up],
                0,
                false,
                (
                    false,
                    "no member may be restarted now: there is no leader to report their health",
                ),
            ),
            (
                &[Up],
                0,
                true,
                (false, "while m1 restarts nothing can be written: it is the only voter"),
            ),
            (
                &[Up, Up],
                1,
                true,
                (
                    false,
                    "while one of m1 and m2 restarts nothing can be written: all are needed; m3 \
                     does not vote, and may be restarted at any time",
                ),
            ),
        ] {
            let votes = (0..voters.len() + learners).map(|at| at < voters.len());
            let conditions = voters.iter().copied().chain(std::iter::repeat(Up));
            let members: Vec<Member> = votes
                .zip(conditions)
                .zip(1..)
                .map(|((votes, condition), number)| {
                    let name = Name::new(format!("m{number}")).unwrap();
                    Member { name, votes, condition }
                })
                .collect();
            let Advice { may_restart, text } = advise(&members, leads);
            assert_eq!((may_restart, text.as_str()), expected);
        }
    }
}
