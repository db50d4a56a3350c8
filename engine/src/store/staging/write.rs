//! What staging has to know of a write besides the objects that it changes.

use crate::model::{
    command::{Op, Proposal},
    id::{Revision, Uid},
};

/// A write that may start a rollout.
pub(in crate::store) struct Write<'a> {
    pub(super) proposal: &'a Proposal,
    /// The policy and the write that it undoes.
    pub(super) undone: Option<(Uid, Revision)>,
}

impl<'a> Write<'a> {
    pub(in crate::store) fn of(proposal: &'a Proposal) -> Self {
        let undone = match proposal.command.undo() {
            Some(Op::Undo { rollout, .. }) => *rollout,
            _ => None,
        };
        Self { proposal, undone }
    }
}
