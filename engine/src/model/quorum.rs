//! What a member says of its quorum.

use serde::{Deserialize, Serialize};

use super::{
    id::{MemberId, Term},
    members::Condition,
};

/// How fresh a read is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Consistency {
    /// Never older than anything that was answered before it began, at whichever member. No clock
    /// is involved.
    #[default]
    Linearizable,
    /// As above as long as clocks run at nearly the same rate: the leader relies on its lease and
    /// asks nobody.
    Leader,
    /// What this member has, at once.
    Stale,
}

/// Why a member has no leader, by the word of other members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Exclusion {
    /// It is no longer a member.
    Removed,
    /// The others have a leader, and do not accept its name or address, for this reason.
    Refused(String),
    /// The others have a leader, whose messages do not arrive.
    Unreached,
}

impl Exclusion {
    /// The condition of the member with this name.
    pub fn cause(&self, name: &str) -> String {
        match self {
            Self::Removed => format!("{name} was removed from its cluster"),
            Self::Refused(why) => format!("the quorum works without {name}: {why}"),
            Self::Unreached => format!("the quorum works, but its leader does not reach {name}"),
        }
    }

    /// What to do about it.
    pub fn remedy(&self) -> &'static str {
        match self {
            Self::Removed => {
                "stop it; or, to make it a member again, run `kraken setup server --rejoin` on its \
                 machine"
            }
            Self::Refused(_) | Self::Unreached => {
                "check its node.name, raft.listen and raft.advertise, and its firewall"
            }
        }
    }
}

/// Who leads, as a member sees it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Leadership {
    /// The leader, if one is known.
    pub leader: Option<MemberId>,
    /// Whether it is this member.
    pub is_me: bool,
    /// The term.
    pub term: Term,
    /// This member leads, has applied the first entry of its term, and a quorum answered it within
    /// the lease, less a tenth for clocks of different rates. Only then may it decide anything.
    pub is_ready: bool,
}

/// How the members stand to their leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standings {
    /// The leader that says so.
    pub leader: MemberId,
    /// The last entry in its log.
    pub last_log: u64,
    /// All members, the leader too, in order of id.
    pub members: Vec<Standing>,
}

/// How one member stands to its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// The member.
    pub id: MemberId,
    /// How long ago it answered last, in milliseconds; as long as this one leads where it has not.
    pub silent_ms: u64,
    /// Whether it has answered this leader.
    pub is_heard: bool,
    /// The last entry that it is known to have.
    pub matched: Option<u64>,
}

impl Standings {
    /// The condition of a member, if the leader knows that member.
    pub fn condition(&self, member: MemberId) -> Option<Condition> {
        let standing = self.of(member)?;
        let lacks = self.last_log.saturating_sub(standing.matched.unwrap_or_default());
        Some(Condition::of(standing.silent_ms, standing.is_heard, lacks))
    }

    /// How a member stands.
    pub fn of(&self, member: MemberId) -> Option<&Standing> {
        self.members.iter().find(|standing| standing.id == member)
    }
}
