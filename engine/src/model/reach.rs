//! What a module may do besides looking and changing, and the requests by which it does that.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{
    id::{Name, Revision, Uid},
    object::{Labels, Object, ObjectRef},
    path::{Path, Pattern},
    selector::Selector,
    state::State,
    value::Value,
};
use crate::model::template::NodeEntry;

/// Most objects of one watch.
pub const WATCHED_MAX: usize = 10_000;
/// Most objects of one write of a module.
pub const WRITES_MAX: usize = 1_000;
/// The label that names the module which has made an object.
pub const MADE_BY: &str = "madeBy";

/// What a module declares that it needs. All else is refused.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Reach {
    /// Secrets that it opens; a name may end with `*`.
    pub secrets: Vec<String>,
    /// Kinds that it watches.
    pub watches: Vec<Name>,
    /// Kinds, declared by itself, of which it makes objects.
    pub owns: Vec<Name>,
    /// Paths, with `setBy` this module, that it decides.
    pub proposes: Vec<Pattern>,
}

pub(crate) fn need(
    is_declared: bool,
    key: &str,
    what: impl std::fmt::Display,
) -> Result<(), String> {
    is_declared.then_some(()).ok_or_else(|| format!("{what} is not in reach.{key} of the module"))
}

impl Reach {
    /// What either may do.
    pub(crate) fn with(mut self, other: Self) -> Self {
        self.secrets.extend(other.secrets);
        self.watches.extend(other.watches);
        self.owns.extend(other.owns);
        self.proposes.extend(other.proposes);
        self
    }

    /// Refuses what it does not cover.
    pub fn check(&self, request: &Request) -> Result<(), String> {
        match request {
            Request::Package(..) | Request::Nodes { .. } => Ok(()),
            Request::Changes(kind, ..) => {
                need(self.watches.contains(kind) || self.owns.contains(kind), "watches", kind)
            }
            Request::Write(writes) => writes
                .iter()
                .map(|write| &write.object.kind)
                .try_for_each(|kind| need(self.owns.contains(kind), "owns", kind)),
            Request::Propose(_, path, ..) => {
                need(self.proposes.iter().any(|it| it.matches(path).is_some()), "proposes", path)
            }
        }
    }

    /// Whether it may open a secret.
    pub fn has_secret(&self, name: &str) -> bool {
        self.secrets
            .iter()
            .any(|it| it.strip_suffix('*').map_or(it == name, |start| name.starts_with(start)))
    }
}

/// One object of a module's write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// Which.
    pub object: ObjectRef,
    /// Its labels and its whole Cfg; absent: it is deleted.
    pub content: Option<(Labels, State)>,
    /// The revision that it must have; 0: it must not exist.
    pub expect: Option<Revision>,
}

/// What a node asks of a member for one of its modules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// The node.
    pub node: Name,
    /// The module.
    pub module: Name,
    /// What it asks.
    pub request: Request,
}

/// What may be asked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// A piece of a release of the module's program, from an offset in its archive. Or a piece of
    /// a blob: see [`BlobRef::request`](super::blob::BlobRef::request).
    Package(String, usize),
    /// The objects of a kind that have changed after a revision.
    Changes(Name, Option<Selector>, Revision),
    /// Writes objects, all or none.
    Write(Vec<Write>),
    /// Sets or unsets a decision, for a reason.
    Propose(Uid, Path, Option<Value>, String),
    /// What the node needs for one of its templates that calls `nodes()`.
    Nodes {
        /// The name of the file.
        file: String,
        /// The digest of the template and its variables, as the node has them.
        template: u64,
        /// The digest in the last response.
        known: Option<u64>,
    },
}

/// What is answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The description, with the first piece only, and the piece. That is empty at the end.
    Package(ByteBuf, ByteBuf),
    /// Nothing was written after that revision.
    Unchanged,
    /// The revision now, what has changed, and how many objects match in all.
    Changes(Revision, Vec<Arc<Object>>, usize),
    /// The revision of the write.
    Written(Revision),
    /// A template that is the same on all nodes, with a digest.
    Rendered(u64, Arc<str>),
    /// All nodes, with a digest, for a template that the node renders itself.
    Nodes(u64, Arc<[NodeEntry]>),
}

/// Why a request has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum ReachError {
    /// Asking the same again does not help.
    #[error("{0}")]
    Refused(String),
    /// No member has answered. A write may have been made all the same.
    #[error("{0}")]
    Unavailable(String),
}
