//! What one applied entry did, as those who follow the store are told.

use std::sync::Arc;

use super::{Change, history::Undone};
use crate::model::{id::Revision, object::Object, time::Millis};

/// One entry of the log that was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Commit {
    /// The store's revision after it.
    pub revision: Revision,
    /// Who asked for it.
    pub author: String,
    /// Who it was, as a member has verified.
    pub by: Option<String>,
    /// When, in milliseconds since the Unix epoch, by the proposer's clock.
    pub at: Millis,
    /// The proposer's note to those who read the history.
    pub note: Option<String>,
    /// What it took back, if it is a rollback or an undo.
    pub undone: Option<Undone>,
    /// The objects that changed, in order of uid.
    pub changes: Vec<Change>,
    /// The changed nodes whose agents get another Cfg than the node's own, in order of uid.
    pub enforced: Vec<Arc<Object>>,
    /// Whether the catalog changed.
    pub declared: bool,
    /// The whole store was replaced by a snapshot: what came before is void, read everything anew.
    pub reset: bool,
}
