//! The types with which openraft is instantiated. Nothing in here is public, so that no other crate
//! compiles openraft's generics again.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use kraken_engine::{
    model::command::{Command, Op, Proposal, Target},
    store::{Effect, Mismatch, concerns_others, level_first},
};
use openraft::{impls::leader_id_std, vote::RaftLeaderId};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::runtime::QUICK_BYTES_MAX;

openraft::declare_raft_types!(
    /// Standard Raft: at most one leader a term, so that a term alone is a fence.
    pub(crate) Types:
        D = Data,
        R = Answer,
        NodeId = u64,
        Node = Peer,
        Term = u64,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = openraft_rt_tokio::TokioRuntime,
);

pub(crate) type Entry = openraft::alias::EntryOf<Types>;
pub(crate) type LogId = openraft::alias::LogIdOf<Types>;
pub(crate) type Vote = openraft::alias::VoteOf<Types>;
pub(crate) type Membership = openraft::Membership<u64, Peer>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<Types>;
pub(crate) type Payload = openraft::alias::PayloadOf<Types>;

/// The log id of `index` in `term`.
pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    let leader = leader_id_std::LeaderId::new(term, 0).to_committed();
    LogId::new(leader, index)
}

/// Where a member is found and what it is called; replicated with the membership.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Peer {
    /// Its name among the members.
    pub(crate) name: String,
    /// Its address for Raft, as `host:port`.
    pub(crate) address: String,
    /// Its HTTP URL, opaque here.
    pub(crate) http: String,
    /// Its address for leaves and relays, opaque here.
    pub(crate) sync: String,
    /// The feature level that it knows.
    #[serde(default = "level_first", skip_serializing_if = "is_level_first")]
    pub(crate) level: u32,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes fields by reference")]
fn is_level_first(level: &u32) -> bool {
    *level == level_first()
}

impl Default for Peer {
    fn default() -> Self {
        let nothing = String::new;
        let (name, address, http, sync) = (nothing(), nothing(), nothing(), nothing());
        Self { name, address, http, sync, level: level_first() }
    }
}

/// A proposal on its way to the leader, with its encoding.
#[derive(Clone)]
pub(crate) struct Proposed {
    bytes: Bytes,
    proposal: Arc<Proposal>,
}

impl Proposed {
    /// A proposal with its encoding.
    pub(crate) fn new(bytes: Bytes, proposal: Proposal) -> Self {
        Self { bytes, proposal: Arc::new(proposal) }
    }

    /// Encodes a proposal.
    #[cfg(test)]
    pub(crate) fn encode(proposal: Proposal) -> Result<Self, rmp_serde::encode::Error> {
        let mut bytes = Vec::new();
        proposal.encode(&mut bytes)?;
        Ok(Self::new(bytes.into(), proposal))
    }

    /// Decodes a proposal and keeps its bytes.
    pub(crate) fn decode(bytes: Bytes) -> Result<Self, rmp_serde::decode::Error> {
        let proposal = Arc::new(Proposal::decode(&bytes)?);
        Ok(Self { bytes, proposal })
    }

    /// The encoded proposal.
    pub(crate) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Whether to admit it may take long: it is large, or may concern objects that it does not
    /// name.
    pub(crate) fn may_take_long(&self) -> bool {
        let is_narrow = |op: &Op| match op {
            Op::Put { object, .. }
            | Op::Merge { target: Target::One(object), .. }
            | Op::Label { target: Target::One(object), .. } => !concerns_others(&object.kind),
            _ => false,
        };
        self.bytes.len() > QUICK_BYTES_MAX
            || !matches!(&self.proposal.command, Command::Txn(txn) if txn.ops.iter().all(is_narrow))
    }

    /// The proposal.
    pub(crate) fn proposal(&self) -> &Proposal {
        &self.proposal
    }
}

impl fmt::Debug for Proposed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes by {}", self.bytes.len(), self.proposal.author)
    }
}

impl Serialize for Proposed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.bytes)
    }
}

impl<'de> Deserialize<'de> for Proposed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = serde_bytes::ByteBuf::deserialize(deserializer)?;
        Self::decode(bytes.into_vec().into()).map_err(de::Error::custom)
    }
}

/// An effect as it stands in the log: encoded once by the leader, decoded once by each follower.
#[derive(Clone)]
pub(crate) struct Data {
    bytes: Bytes,
    /// `None` if it was read from disk, which is mostly to send it.
    effect: Option<Arc<Effect>>,
}

impl Data {
    /// An effect with its encoding.
    pub(crate) fn new(bytes: Bytes, effect: Effect) -> Self {
        Self { bytes, effect: Some(Arc::new(effect)) }
    }

    /// Encodes an effect.
    pub(crate) fn of(effect: Effect) -> Self {
        Self::new(effect.encode().into(), effect)
    }

    /// The bytes of an entry on disk.
    pub(crate) fn stored(bytes: Bytes) -> Self {
        Self { bytes, effect: None }
    }

    pub(crate) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub(crate) fn effect(&self) -> Result<Arc<Effect>, Mismatch> {
        self.effect.clone().map_or_else(|| Effect::decode(&self.bytes).map(Arc::new), Ok)
    }
}

impl PartialEq for Data {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl fmt::Debug for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an effect of {} bytes", self.bytes.len())
    }
}

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl Serialize for Data {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.bytes)
    }
}

impl<'de> Deserialize<'de> for Data {
    /// An entry that cannot be decoded is refused here, before it is in the log.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = serde_bytes::ByteBuf::deserialize(deserializer)?;
        let effect = Effect::decode(&bytes).map_err(de::Error::custom)?;
        Ok(Self::new(bytes.into_vec().into(), effect))
    }
}

/// What has become of an entry.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Answer {
    Applied,
    /// Its effect was computed from a write that is not in the log.
    Skipped,
}
