//! The frames of the sync protocol: plain data, encoded with named fields so that later versions
//! may add to them.

use serde::{Deserialize, Serialize, Serializer, ser::SerializeStruct as _};

use super::{delta::ObjectDelta, pace::Pace, views::ViewDelta};
use crate::{
    fleet::order::{Answer, Holds, LookAt, Order, Recall},
    model::{
        dsc::Sighting,
        event::Event,
        id::{ClusterId, Epoch, Name, Revision, SessionEpoch, Uid},
        installation::Installation,
        object::Labels,
        reach::{Call, ReachError, Response},
        security::{Anchors, Class, Fingerprint},
        shell::{ShellCall, ShellReply},
        time::Millis,
    },
    plan::{
        catalog::declared::{Declared, Digests},
        singleton::QuorumContact,
    },
};

/// One frame, either way.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Frame {
    /// Child to parent, first: who I am and what I hold.
    Hello(Hello),
    /// Parent to child: attached.
    Welcome(Welcome),
    /// Parent to child, in place of a Welcome; the connection ends.
    Refused(Refused),
    /// Parent to child: your Cfg has changed.
    CfgDelta(CfgDelta),
    /// Child to parent: the Cfg up to this delta is applied.
    CfgAck {
        /// The delta's number.
        seq: u64,
    },
    /// Child to parent: what was seen, and what happened.
    DscDelta(DscDelta),
    /// Parent to child: deltas up to this one are merged.
    DscAck {
        /// The delta's number.
        seq: u64,
    },
    /// Child to parent, a heartbeat: its number in the session, and the digest of all observations
    /// sent since the session began or the last Resync was answered, of each path the last.
    #[serde(rename = "b")]
    Beat(u64, u64),
    /// Parent to child: the number of the Beat that is echoed, and what an echo says of the quorum.
    #[serde(rename = "e")]
    Echo(u64, Option<QuorumContact>),
    /// Child to parent: the child is alive, but too busy for a heartbeat.
    KeepAlive,
    /// Parent to child: send a heartbeat now.
    Ping,
    /// Parent to child: our digests differ; send all that you hold, and count digests afresh.
    Resync,
    /// Parent to child: carry these out, or hand them on to who does.
    Dispatch(Vec<Order>),
    /// Parent to child: give an attempt up.
    Cancel(Recall),
    /// Parent to child: look at an object, and tell it afresh.
    Look(LookAt),
    /// Child to parent: what became of attempts.
    Answers(Vec<Answer>),
    /// Child to parent, first after its Welcome: what it has in hand.
    Holds(Holds),
    /// Parent to child: what its decisions need of elsewhere.
    ViewDelta(ViewDelta),
    /// Child to parent: views up to this delta are held.
    ViewAck {
        /// The delta's number.
        seq: u64,
    },
    /// Relay to parent: a node wants to attach to me, or has.
    Below(Box<Below>),
    /// Parent to relay: what became of that.
    Admitted(Box<Admitted>),
    /// Relay to parent: a node is attached to me no longer.
    Left(Left),
    /// Parent to a child that said which it holds: newer trust anchors.
    Anchors(Box<Anchors>),
    /// Child to parent: a request for a module, with its number in the session.
    Call(u64, Box<Call>),
    /// Parent to child: the answer to the call of that number.
    Return(u64, Box<Result<Response, ReachError>>),
    /// Parent to child: a request of `kraken run` or `logs`, with a number.
    Shell(u64, Box<ShellCall>),
    /// Child to parent: the reply to the request of that number.
    ShellReply(u64, Box<ShellReply>),
    /// Member that has a leader to a leaf or relay: the sync addresses of all members.
    Members(Vec<String>),
    /// Child to parent, in place of a Hello: do you have a leader?
    AskLeader,
    /// The answer; a relay gives that of its parent. A leaf or relay also gets it unasked
    /// when it changes. A list of members implies `true`.
    HasLeader(bool),
}

impl Frame {
    /// Says that a parent lives, but is busy. It acknowledges nothing and renews no lease, and
    /// children wait for another [`STALLED_AFTER_MS`](super::STALLED_AFTER_MS).
    pub const PARENT_BUSY: Self = Self::DscAck { seq: 0 };

    /// Whether it is a child's heartbeat.
    pub fn is_heartbeat(&self) -> bool {
        matches!(self, Self::Beat(..))
    }
}

/// A node that says Hello to a relay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Below {
    /// What it says.
    pub hello: Hello,
    /// Relays between it and whoever sends this.
    pub hops: u32,
}

/// What becomes of a node that said Hello to a relay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admitted {
    /// The node.
    pub node: Name,
    /// Its session.
    pub epoch: SessionEpoch,
    /// What it is to be answered.
    pub answer: Admission,
}

/// What a Hello is answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Admission {
    /// It is attached.
    Welcome(Welcome),
    /// It is not.
    Refused(Refused),
}

/// The end of a session with a relay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Left {
    /// The node.
    pub node: Name,
    /// The session.
    pub epoch: SessionEpoch,
}

/// What a child says first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// [`PROTOCOL_VERSION`](super::PROTOCOL_VERSION).
    pub version: u32,
    /// The child's name.
    pub node: Name,
    /// What it is.
    pub role: Role,
    /// Orders this session among all of the child.
    pub epoch: SessionEpoch,
    /// The cluster of the Cfg that it holds; 0: none yet.
    pub cluster: ClusterId,
    /// The revision of the Cfg that it holds: it will take none from before.
    pub revision: Revision,
    /// The uid that it knows itself by.
    pub uid: Option<Uid>,
    /// The labels that it would be registered with.
    pub labels: Labels,
    /// The epoch of the Cfg that it holds.
    #[serde(default = "Epoch::first", skip_serializing_if = "Epoch::is_first")]
    pub cfg_epoch: Epoch,
    /// The manifests that it holds, by their digests; absent: it takes none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declared: Option<Digests>,
    /// How often it will be heard of.
    #[serde(default, skip_serializing_if = "Pace::is_normal")]
    pub pace: Pace,
    /// Where it is installed, by which it is told from another of its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub installation: Option<Installation>,
    /// The version of the trust anchors that it holds; absent if it takes none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anchors: Option<u64>,
    /// The key that it has proved. Its parent sets this, whatever the child has said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Fingerprint>,
    /// The feature level of its release; 0 if it sends none. See [`super::levels`].
    #[serde(default)]
    pub level: u32,
    /// The child's time, if its process has had no session yet. Its reports with older stamps are
    /// from an earlier process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_at: Option<Millis>,
}

/// What a child is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Role {
    /// Speaks for itself.
    Leaf,
    /// Another member: speaks for what is attached to it.
    Member,
    /// Speaks for itself and for what is attached to it, as far as its parent let that in.
    Relay,
}

impl Role {
    /// The class of key that it needs.
    pub fn class(self) -> Class {
        match self {
            Self::Leaf => Class::Leaf,
            Self::Member => Class::Member,
            Self::Relay => Class::Relay,
        }
    }

    /// Whether it lives on what its parent tells it, and knows no quorum of its own.
    pub fn is_below(self) -> bool {
        match self {
            Self::Leaf | Self::Relay => true,
            Self::Member => false,
        }
    }
}

/// What a parent answers to a Hello that it accepts.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Welcome {
    /// The cluster.
    pub cluster: ClusterId,
    /// The child's object.
    pub uid: Option<Uid>,
    /// Beyond every stamp that the parent holds of the child: its clock starts here.
    pub hybrid_ms: u64,
    /// The latest stamp that the parent holds in the child's name of the child's object; 0: none.
    #[serde(default)]
    pub spoken_ms: u64,
    /// The epoch of the Cfg that it will send.
    #[serde(default = "Epoch::first")]
    pub cfg_epoch: Epoch,
    /// The feature level of the parent's release; 0 if it, or a relay on the way, sends none.
    #[serde(default)]
    pub level: u32,
}

impl Serialize for Welcome {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Without these, an agent of feature level 4 sends a heartbeat that cannot be decoded here,
        // and does not ask for the secrets of its cached Cfg.
        const CONSTANTS: [&str; 3] = ["takes_answers", "takes_beats", "takes_calls"];
        let Self { cluster, uid, hybrid_ms, spoken_ms, cfg_epoch, level } = self;
        let mut fields = serializer.serialize_struct("Welcome", 6 + CONSTANTS.len())?;
        fields.serialize_field("cluster", cluster)?;
        fields.serialize_field("uid", uid)?;
        fields.serialize_field("hybrid_ms", hybrid_ms)?;
        fields.serialize_field("spoken_ms", spoken_ms)?;
        fields.serialize_field("cfg_epoch", cfg_epoch)?;
        fields.serialize_field("level", level)?;
        CONSTANTS.into_iter().try_for_each(|name| fields.serialize_field(name, &true))?;
        fields.end()
    }
}

/// What a parent answers to a Hello that it does not accept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refused {
    /// Why.
    pub reason: RefusedReason,
    /// In words, for the child's log.
    pub text: String,
}

/// Why a child was not accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum RefusedReason {
    /// Another protocol version, or a release that is too old.
    Version,
    /// The child holds Cfg of another cluster, or of a later epoch.
    Cluster,
    /// The epoch is not beyond the last one: try again with a higher one.
    Epoch(SessionEpoch),
    /// The parent cannot serve now: try another, or later.
    NotReady,
    /// The child's object has been removed: stop deciding for it.
    Gone,
    /// Too many come at once: come back to this parent after so many milliseconds.
    Busy(u64),
    /// Another machine has its name. Said only to who says where it is installed.
    Taken,
}

/// A change of the Cfg that a child may see. The first of a session is all of it: what the child
/// holds besides is no longer its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CfgDelta {
    /// Counts deltas of the session, from 1.
    pub seq: u64,
    /// The revision that the child holds after this.
    pub revision: Revision,
    /// What changed, by object.
    pub objects: Vec<ObjectDelta>,
    /// What is declared besides what the child holds, if it takes that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declared: Option<Declared>,
    /// That the quorum has this Cfg, for a child that needs to know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assurance: Option<QuorumContact>,
    /// Nodes that were let in below the child, a relay, and of whose objects this has all that the
    /// child does not hold for other nodes: what it held of them besides is no longer there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub whole_of: Vec<Name>,
    /// Where an object comes into the child's charge: beyond every stamp that the parent holds of
    /// it. The child's clock goes on from here. 0: it need not.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub hybrid_ms: u64,
}

/// What a child has seen since its last delta.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DscDelta {
    /// Counts deltas of the session, from 1.
    pub seq: u64,
    /// The answer to a Resync: digests count from this delta on.
    #[serde(default, skip_serializing_if = "is_false")]
    pub afresh: bool,
    /// What the child could not keep or send since its last delta: events and too large
    /// observations.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub dropped: u64,
    /// Observations by object.
    pub changes: Vec<(Uid, Vec<Sighting>)>,
    /// Events, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<Event>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn is_false(truth: &bool) -> bool {
    !truth
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}
