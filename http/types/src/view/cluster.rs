//! The status of the quorum and its members.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What the confirmation of a restore would change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Restore")]
pub struct RestoreView {
    /// Whether a restore awaits its confirmation. If not, the other fields are empty.
    pub pending: bool,
    /// The planned steps, by the node set or the other object that they change.
    pub steps: BTreeMap<String, Vec<String>>,
    /// The nodes that are not connected, as a node set. They may need more steps.
    pub disconnected: String,
    /// The disabled credentials and the bindings. Absent without the verb `audit`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<Vec<String>>,
}

/// How the quorum is, seen from one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Cluster")]
pub struct ClusterView {
    /// The node that answered.
    pub node: String,
    /// The version of its binary.
    pub version: String,
    /// The cluster; absent before it is founded or joined.
    pub cluster: Option<u64>,
    /// The history that revisions belong to.
    pub epoch: u64,
    /// The answering member.
    pub member: Option<u64>,
    /// `LEADER`, `FOLLOWER`, `CANDIDATE`, `LEARNER` or `UNINITIALISED`.
    pub role: String,
    /// The term.
    pub term: u64,
    /// The leading member.
    pub leader: Option<u64>,
    /// Its node.
    pub leader_name: Option<String>,
    /// The feature level that is in use.
    pub level: u32,
    /// The revision of the answering member.
    pub revision: u64,
    /// The last log index that is applied there.
    pub applied: u64,
    /// The last log index that is held there.
    pub last_log: u64,
    /// The members.
    pub members: Vec<MemberView>,
    /// Whether any one of the members that are up may be restarted now: the quorum goes on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub may_restart: Option<bool>,
    /// The same in words, with what stands against it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart_advice: Option<String>,
    /// What needs attention on the answering member, such as backups that fail.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub concerns: Vec<Concern>,
    /// Why the answering member has no leader, if other members have said so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exclusion: Option<Concern>,
}

/// A fault of a member that does not affect the quorum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Concern {
    /// What is wrong.
    pub message: String,
    /// What to do about it.
    pub fix: String,
}

/// One member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Member")]
pub struct MemberView {
    /// Its identity in the quorum.
    pub id: u64,
    /// Its node.
    pub name: String,
    /// Where other members reach it.
    pub raft: String,
    /// Where clients reach it.
    pub http: String,
    /// Where leaves attach to it.
    pub sync: String,
    /// The feature level that it knows.
    pub level: u32,
    /// Whether it votes.
    pub voter: bool,
    /// The last log index known to be held there, by the leader.
    pub matched: Option<u64>,
    /// How it is: `up`, `behind` with the log, `away`, or `unknown`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// When it answered last, RFC 3339, where it is away.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub away_since: Option<String>,
    /// The version and the commit of its program, if it has reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}
