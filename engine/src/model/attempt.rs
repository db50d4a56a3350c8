//! One attempt at a mutation: what its host is asked, and what becomes of it.

use std::time::Duration;

use crate::model::{
    id::{AttemptId, Name, Revision, Uid},
    mutation::Instance,
};

/// How long a dispatched attempt may wait to be started; its host drops it after that.
pub const START_WITHIN_MS: u64 = 2_000;
/// How long a step that is done waits for its attempt to end before it is cancelled.
pub const CLOSE_MS: u64 = 2_000;

/// One attempt on its way to a module.
#[derive(Debug, Clone, PartialEq)]
pub struct Dispatch {
    /// The attempt.
    pub attempt: AttemptId,
    /// The object.
    pub uid: Uid,
    /// What is to be done.
    pub instance: Instance,
    /// How long it may take.
    pub timeout: Duration,
    /// The Cfg revision that it was decided from.
    pub revision: Revision,
}

/// What happened to an attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Attempted {
    /// It is on its way to this node.
    Handed(Name),
    /// Its node has taken it.
    Acknowledged,
    /// How far it is, in words.
    Progressed(String),
    /// Not started: what it was decided from has moved.
    Moved(String),
    /// Every way to its node is over: what was not started by now never is.
    Lost,
    /// The module's queue is full.
    Busy,
    /// No module carries it out that can be reached and runs.
    NoService(String),
    /// It ended well, says the module.
    Succeeded,
    /// The same, and the machine was already as it was to be.
    FoundDone,
    /// It ended with an error; `permanent`: trying again cannot help.
    Failed {
        /// The error.
        error: String,
        /// Whether trying again cannot help.
        permanent: bool,
    },
    /// It ended because it was cancelled, or its host restarted: nothing is known.
    Abandoned,
    /// Its intent is committed.
    IntentOpened,
    /// Its intent was refused.
    IntentRefused(String),
}
