//! Runs a proposal through the store's rules, and computes its effect. `decide::admission` adds the
//! guards.
//!
//! Only a leader admits writes, on a copy of the store that has its uncommitted effects. A plan is
//! the same admission on a copy that is thrown away. A proposal is admitted whole or refused whole.

use std::collections::BTreeMap;

use super::{
    Applied, Change, EFFECT_BYTES_MAX, Effect, Store, staging,
    txn::{self, Decided},
};
use crate::model::{
    command::{Command, Outcome, Proposal, Refusal, Txn},
    id::{ClusterId, Revision, Term, Uid},
    object::Object,
};

/// An admitted or refused proposal, ready for the log.
#[derive(Debug, Clone)]
pub struct Prepared {
    /// What every member will do. For a refusal, it only remembers the answer.
    pub effect: Effect,
    /// The encoded effect.
    pub bytes: Vec<u8>,
    /// The answer and the changes, which hold only once the effect is committed and applied.
    pub applied: Applied,
}

impl Applied {
    pub(crate) fn unchanged(outcome: Outcome) -> Self {
        Self { outcome, changes: Vec::new(), declared: false }
    }
}

impl Store {
    /// Admits a proposal as the leader of `term`, and leaves this copy as its effect will leave the
    /// store. `index` must be higher than that of all effects before, also uncommitted ones.
    pub fn prepare(&mut self, index: Revision, term: Term, proposal: &Proposal) -> Prepared {
        self.prepare_with(index, term, proposal, |store| store.admit(index, term, proposal))
    }

    /// The same with an admission that adds guards to [`admit`](Self::admit).
    pub fn prepare_with(
        &mut self,
        index: Revision,
        term: Term,
        proposal: &Proposal,
        admit: impl FnOnce(&mut Self) -> Applied,
    ) -> Prepared {
        // Without the large trees, which would otherwise be copied on write.
        let (objects, keys, requests, owned) = <_>::default();
        let before = Self { objects, keys, requests, owned, ..self.clone() };
        let encoded = |after: &Self, applied| {
            let mut effect = Effect::between(&before, after, index, proposal, &applied);
            effect.basis = Some((term, before.sequence));
            Prepared { bytes: effect.encode(), effect, applied }
        };
        let applied = admit(self);
        let mut prepared = encoded(self, applied);
        if prepared.bytes.len() > EFFECT_BYTES_MAX {
            let earlier = prepared.applied.changes.iter();
            self.place(earlier.map(|it| (it.object().uid, it.before().cloned())).collect());
            let Self { objects, keys, requests, owned, .. } = std::mem::take(self);
            *self = Self { objects, keys, requests, owned, ..before.clone() };
            let what = "the size in bytes of what one write changes".to_owned();
            let refusal = Refusal::Limit { what, limit: EFFECT_BYTES_MAX as u64 };
            prepared = encoded(self, Applied::unchanged(Outcome::Refused(refusal)));
        }
        self.advance_past(&prepared.effect, &prepared.applied.changes);
        prepared
    }

    /// Does both parts of a write, for tests and simulations that have only one store: a leader's
    /// admission, and a follower's apply of the encoded effect.
    ///
    /// # Panics
    ///
    /// If the follower does not end with the leader's objects and records.
    pub fn replicate(&mut self, index: Revision, term: Term, proposal: &Proposal) -> Applied {
        let mut leader = self.clone();
        let Prepared { bytes, applied, .. } = leader.prepare(index, term, proposal);
        let commit =
            Effect::decode(&bytes).map_err(Into::into).and_then(|it| self.apply(term, &it));
        let changes = commit.map(|it| it.map_or_default(|it| it.changes));
        assert_eq!(changes.as_ref(), Ok(&applied.changes), "{proposal:?}");
        assert!(self.has_records_of(&leader), "a record is not replicated: {proposal:?}");
        applied
    }

    /// Runs a proposal through all rules, and changes this copy as its effect would. It reads
    /// neither a clock nor randomness.
    pub fn admit(&mut self, index: Revision, term: Term, proposal: &Proposal) -> Applied {
        if let Some(outcome) = proposal.request.as_ref().and_then(|it| self.requests.answer(it)) {
            return Applied::unchanged(outcome);
        }
        if proposal.request.as_ref().is_some_and(|it| self.requests.is_reused(it)) {
            return Applied::unchanged(Outcome::Refused(Refusal::RequestReused));
        }
        let write = staging::Write::of(proposal, self);
        let mut applied = match self.execute_as_caller(index, term, proposal) {
            Ok(applied) => applied,
            Err(refusal) => return Applied::unchanged(Outcome::Refused(refusal)),
        };
        self.follow_steps(&mut applied.changes, &write);
        self.follow_policies(&applied.changes, proposal.at);
        let is_advance = matches!(proposal.command, Command::Advance(_));
        if !is_advance {
            self.hold_changes(&mut applied.changes, &write);
        }
        let is_profile = |it: &Change| self.catalog.is_profile(&it.object().key.kind);
        if is_advance || applied.changes.iter().any(is_profile) {
            self.retain_used_profiles();
        }
        if is_advance || matches!(proposal.command, Command::Secure(_)) {
            self.retain_used_secrets();
            self.retain_used_lists();
        }
        self.follow_nodes(&applied.changes);
        Applied { outcome: applied.outcome.with(&applied.changes), ..applied }
    }

    /// Stores objects as they are, or removes them, without any check. This is for writes that an
    /// earlier release has acknowledged. Profiles and programs cannot be written like this.
    pub fn overwrite(
        &mut self,
        index: Revision,
        proposal: &Proposal,
        objects: BTreeMap<Uid, Option<Object>>,
    ) -> Applied {
        let changes = self.lay(objects);
        self.follow_policies(&changes, proposal.at);
        self.applied(index, changes)
    }

    fn execute_as_caller(
        &mut self,
        index: Revision,
        term: Term,
        proposal: &Proposal,
    ) -> Result<Applied, Refusal> {
        let view = self.view_of(proposal)?;
        let own = std::mem::replace(&mut self.view, view);
        let applied =
            self.permit(&proposal.command).and_then(|()| self.execute(index, term, proposal));
        let applied = applied.map_err(|refusal| self.discreet(refusal));
        self.view = own;
        applied
    }

    fn execute(
        &mut self,
        index: Revision,
        term: Term,
        proposal: &Proposal,
    ) -> Result<Applied, Refusal> {
        match &proposal.command {
            Command::Found { cluster } if self.cluster == ClusterId::default() => {
                self.cluster = *cluster;
                Ok(self.applied(index, Vec::new()))
            }
            Command::Found { .. } => Err(Refusal::Founded),
            Command::Mark => Ok(self.applied(self.revision, Vec::new())),
            Command::Raise { level } => {
                self.level = self.level.max(*level);
                Ok(self.applied(self.revision, Vec::new()))
            }
            Command::Txn(txn) => self.execute_txn(index, proposal, txn),
            Command::Packed(packed) => self.execute_txn(index, proposal, &packed.unpack()),
            Command::Advance(advance) => Ok(self.advance(index, advance)),
            Command::Pause { policy, is_paused } => {
                self.pause((index, proposal.at), policy, *is_paused)
            }
            Command::RetryRollout { policy } => self.retry_rollout(index, policy),
            Command::Declare { manifests } => self.declare(index, manifests),
            Command::Freeze { targets } => {
                let changes = self.freeze(index, proposal, targets)?;
                Ok(self.applied(index, changes))
            }
            Command::Thaw { targets } => {
                let changes = self.thaw(index, targets)?;
                Ok(self.applied(index, changes))
            }
            Command::ConfirmRestore => self.confirm_restore(index, proposal),
            Command::OpenIntents { term: intended, intents } => {
                same_term(*intended, term)?;
                Ok(self.open_intents(intents, proposal.at))
            }
            Command::CloseIntents { attempts } => {
                for attempt in attempts {
                    self.intents.remove(attempt);
                }
                self.close_under_policies(attempts);
                Ok(self.applied(self.revision, Vec::new()))
            }
            Command::Retry { targets } => {
                let changes = self.retry(index, targets)?;
                Ok(self.applied(index, changes))
            }
            Command::Secure(operation) => {
                self.secure(index, proposal, operation)?;
                let changes = operation.written_secret().map(|it| self.pin_secret(index, it));
                Ok(self.applied_if_changed(index, changes.unwrap_or_default()))
            }
            Command::Add { manifests } => {
                self.check_no_program(manifests).and_then(|()| self.add(index, manifests))
            }
            Command::Withdraw { modules, force } => {
                self.atomically(|store| store.uninstall((index, proposal.at), modules, *force))
            }
            Command::Steer(steer) => {
                same_term(steer.term, term).and_then(|()| self.steer(index, proposal.at, steer))
            }
            Command::Install(declared) => {
                self.atomically(|store| store.install(index, proposal.at, declared))
            }
            Command::Decide { term: decided, module, uid, revision, set, unset } => {
                same_term(*decided, term)?;
                let decided = Decided { module, uid: *uid, revision: *revision, set, unset };
                let changes = txn::decide(self, index, proposal.at, &decided)?;
                Ok(self.applied(index, changes))
            }
        }
    }

    fn execute_txn(
        &mut self,
        index: Revision,
        proposal: &Proposal,
        txn: &Txn,
    ) -> Result<Applied, Refusal> {
        txn.checkout.iter().try_for_each(|it| self.check_checkout(it))?;
        let applied = self.transact(index, proposal, txn)?;
        if let Some(checkout) = &txn.checkout {
            self.record_checkout(index, proposal, checkout);
        }
        Ok(applied)
    }

    /// The revision moves only if an object has changed.
    pub(super) fn applied_if_changed(&mut self, index: Revision, changes: Vec<Change>) -> Applied {
        self.applied(if changes.is_empty() { self.revision } else { index }, changes)
    }

    pub(super) fn applied(&mut self, revision: Revision, changes: Vec<Change>) -> Applied {
        self.revision = revision;
        let changed = changes.iter().map(|change| change.object().uid).collect();
        Applied { outcome: Outcome::applied(revision, changed), changes, declared: false }
    }
}

/// Refuses what was decided in another term than its entry's.
fn same_term(decided: Term, entry: Term) -> Result<(), Refusal> {
    if decided == entry { Ok(()) } else { Err(Refusal::StaleTerm { intent: decided, entry }) }
}
