//! What a node needs to recognise members and relays: all of security that flows to leaves.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::Fingerprint;
use crate::model::{
    id::{ClusterId, Name},
    time::Millis,
};

/// How strict a cluster is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// Nodes need no key.
    #[default]
    Open,
    /// Nodes get keys and use TLS. Whoever may connect without TLS may still do everything.
    Enabled,
    /// Roles hold for everybody, and only HTTP on loopback is without TLS.
    Required,
}

/// What the holder of a key is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Class {
    /// A node without children.
    Leaf,
    /// A node that serves others.
    Relay,
    /// A member of the quorum.
    Member,
    /// A person.
    User,
}

/// The trust anchors of a cluster. All of it is public.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Anchors {
    /// The cluster.
    pub cluster: ClusterId,
    /// The index of the entry that changed them last.
    pub version: u64,
    /// How strict it is.
    pub mode: Mode,
    /// The certificate of its CA, as DER; empty before there is one.
    pub ca: ByteBuf,
    /// The CA before that, unless it was compromised.
    pub former: Option<FormerCa>,
    /// The keys of members and relays, which count whatever a clock says.
    pub pins: BTreeMap<Fingerprint, (Name, Class)>,
    /// Keys that members and relays had once, whose certificates may still look valid.
    pub revoked: BTreeSet<Fingerprint>,
}

/// A CA that was rotated out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerCa {
    /// Its certificate.
    pub ca: ByteBuf,
    /// The certificate of its successor, signed by it.
    pub cross: ByteBuf,
    /// When the last certificate that it issued expires.
    pub until: Millis,
}

impl Class {
    /// What bindings and the audit call one of this class.
    pub fn subject(self, name: &str) -> String {
        format!("{}/{name}", if self == Self::User { "user" } else { "node" })
    }

    /// Whether others connect to it.
    pub fn serves(self) -> bool {
        matches!(self, Self::Relay | Self::Member)
    }

    /// Whether its key is good for a node that runs as `other`.
    pub fn includes(self, other: Self) -> bool {
        self == other || (self, other) == (Self::Relay, Self::Leaf)
    }
}

impl fmt::Display for Class {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}
