//! The history on disk, which shows what an earlier release has acknowledged.

use std::ops::ControlFlow;

use kraken_engine::{model::id::Revision, store::history::Record};
use kraken_raft::Reading;

/// The history of a member, which may end before its log does.
pub(crate) trait Recorded {
    /// The revision after which it has every write that changed an object.
    fn after(&self) -> Revision;

    /// Passes these writes, oldest first.
    fn each(&self, see: &mut dyn FnMut(Record) -> ControlFlow<()>) -> Result<(), String>;
}

impl Recorded for Reading {
    fn after(&self) -> Revision {
        Self::after(self)
    }

    fn each(&self, see: &mut dyn FnMut(Record) -> ControlFlow<()>) -> Result<(), String> {
        Self::each(self, see).map_err(|error| error.to_string())
    }
}
