//! What an uplink is told, and how it looks from outside.

use std::collections::BTreeMap;

use kraken_engine::{
    fleet::{
        order::{Answer, Holds},
        sync::frame::{Below, Frame, Left},
    },
    model::{
        dsc::Sighting,
        event::Event,
        id::{Revision, Uid},
    },
};
use serde::Serialize;

/// Something came from the connection, the node or the clock; answered with what to do.
pub enum Input {
    /// A connection to this parent stands.
    Connected(String),
    /// The connection is gone.
    Disconnected,
    /// A frame came.
    Frame(Box<Frame>),
    /// Observations for which this node speaks.
    Seen(Vec<(Uid, Vec<Sighting>)>),
    /// Events of this node.
    Happened(Vec<Event>),
    /// What became of attempts.
    Answers(Vec<Answer>),
    /// What a node below has in hand.
    Holds(Holds),
    /// A node says Hello to this relay, or is attached to it.
    Arrives(Box<Below>),
    /// A node is attached to this relay no longer.
    Leaves(Left),
    /// Time has passed.
    Tick,
}

/// An uplink as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct UplinkSnapshot {
    /// The parent it is connected to.
    pub parent: Option<String>,
    /// The members that it knows besides its configured parents.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub learned: Vec<String>,
    /// Why each parent that was tried since the last session has not taken it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failures: BTreeMap<String, String>,
    /// Whether the parent has said that it has no leader.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub leaderless: bool,
    /// Whether the parent has welcomed it.
    pub attached: bool,
    /// The revision of the Cfg that it holds.
    pub revision: Revision,
    /// Connections made since the start.
    pub connections: u64,
    /// Bytes sent since the start.
    pub bytes_sent: u64,
    /// Bytes received since the start.
    pub bytes_received: u64,
    /// Observations that wait to be sent.
    pub waiting_observations: usize,
    /// Events that wait to be sent.
    pub waiting_events: usize,
}
