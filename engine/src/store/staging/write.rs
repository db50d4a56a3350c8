//! What staging has to know of a write besides the objects that it changes.

use crate::{
    model::{
        command::{Command, Op, Proposal, Txn},
        id::{Name, Revision, Uid},
        security::Operation,
    },
    store::Store,
};

/// A write that may start a rollout.
pub(in crate::store) struct Write<'a> {
    pub(super) proposal: &'a Proposal,
    /// The policy and the write that it undoes.
    pub(super) undone: Option<(Uid, Revision)>,
    /// Whether it skips the stages.
    pub(super) is_urgent: bool,
    /// Whether it takes back only writes that have skipped them.
    pub(super) undoes_urgent: bool,
    /// The secret that it sets, and the version which that had, if any.
    pub(super) secret: Option<(&'a Name, Option<u64>)>,
}

/// Whether a write was made with `--now`.
pub(super) fn is_urgent(proposal: &Proposal) -> bool {
    matches!(&proposal.command, Command::Secure(it) if matches!(**it, Operation::SecretNow(..)))
        || proposal.command.txn().is_some_and(Txn::is_urgent)
}

impl<'a> Write<'a> {
    /// `store` is as it was before the write.
    pub(in crate::store) fn of(proposal: &'a Proposal, store: &Store) -> Self {
        let operation =
            if let Command::Secure(it) = &proposal.command { Some(&**it) } else { None };
        let undone = match (proposal.command.undo(), operation) {
            (Some(Op::Undo { rollout, .. }), _)
            | (_, Some(Operation::RestoreSecret { rollout, .. })) => *rollout,
            _ => None,
        };
        let name = operation.and_then(Operation::written_secret);
        let secret = name.map(|name| {
            let current = store.security.secrets.get(name).map(|it| it.version);
            (name, current.or_else(|| store.security.deleted_version(name)))
        });
        let undoes_urgent = proposal.command.undo().is_some()
            && undone.is_some_and(|(policy, write)| {
                let mut records = store.undone_records(policy, write).peekable();
                records.peek().is_some() && records.all(|it| it.is_urgent)
            });
        Self { proposal, undone, is_urgent: is_urgent(proposal), undoes_urgent, secret }
    }
}
