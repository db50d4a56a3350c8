//! Finds the effect of each command of an earlier log.

use std::{collections::BTreeSet, ops::ControlFlow};

use kraken_engine::{
    model::{
        command::{Command, Outcome, Proposal},
        id::{Revision, Term},
        inherit::REGISTRATION_NOTE,
        security::{By, Proof},
    },
    store::{Applied, Effect, Store, level_first},
};

use crate::{forced::Evidence, recorded::Recorded};

/// From this feature level on, a transaction that changes nothing leaves the revision as it is.
const LEVEL_4: u32 = 4;

/// The store after the commands so far.
pub(crate) struct Replay<H> {
    store: Store,
    history: H,
    /// The revisions that the history has.
    recorded: BTreeSet<Revision>,
}

fn is_refused(applied: &Applied) -> bool {
    matches!(applied.outcome, Outcome::Refused(_))
}

impl<H: Recorded> Replay<H> {
    pub(crate) fn new(snapshot: Option<Store>, history: H) -> Result<Self, String> {
        let mut recorded = BTreeSet::new();
        history.each(&mut |record| {
            recorded.insert(record.revision);
            ControlFlow::Continue(())
        })?;
        let store = snapshot.unwrap_or_else(|| Store::at_level(level_first()));
        Ok(Self { store, history, recorded })
    }

    /// The effect of the next command.
    pub(crate) fn next(
        &mut self,
        index: Revision,
        term: Term,
        proposal: &Proposal,
    ) -> Result<Effect, String> {
        let registration = self.as_registration(proposal);
        let (mut after, mut applied) =
            self.admit(index, term, registration.as_ref().unwrap_or(proposal));
        let is_covered = index > self.history.after() && Some(&index) <= self.recorded.last();
        let is_repeated = proposal.request.as_ref().and_then(|it| self.store.answer(it)).is_some();
        if self.recorded.contains(&index) {
            if is_refused(&applied) {
                (after, applied) = self.force(index, term, proposal)?;
            }
        } else if is_covered && !applied.changes.is_empty() && after.revision() == index {
            tracing::info!(%index, "skipping a write that the earlier release has refused");
            return Ok(Effect::default());
        } else if self.store.level() < LEVEL_4
            && proposal.command.txn().is_some()
            && !(is_repeated || is_refused(&applied) || after.revision() == index)
        {
            applied = after.overwrite(index, proposal, [].into());
        }
        let effect = Effect::between(&self.store, &after, index, proposal, &applied);
        self.store.apply(term, &effect).map_err(|error| error.to_string())?;
        Ok(effect)
    }

    /// Below level 4, a note marked the registration of a node. Today, only its author does.
    fn as_registration(&self, proposal: &Proposal) -> Option<Proposal> {
        let note = proposal.command.txn().and_then(|it| it.note.as_deref());
        (self.store.level() < LEVEL_4 && note == Some(REGISTRATION_NOTE)).then(|| {
            let subject = proposal.by.as_ref().map_or("", |it| &it.subject);
            Proposal { by: Some(By::new(subject, Proof::Engine)), ..proposal.clone() }
        })
    }

    fn admit(&self, index: Revision, term: Term, proposal: &Proposal) -> (Store, Applied) {
        let mut after = self.store.clone();
        let applied = after.admit(index, term, proposal);
        (after, applied)
    }

    /// Makes a write that was acknowledged, and that today's rules refuse.
    fn force(
        &self,
        index: Revision,
        term: Term,
        proposal: &Proposal,
    ) -> Result<(Store, Applied), String> {
        tracing::info!(%index, "keeping an acknowledged write that this release would refuse");
        let evidence = Evidence::read(&self.history, index)?;
        let subject = proposal.by.as_ref().map_or("", |it| &it.subject);
        let as_admin = Proposal { by: Some(By::new(subject, Proof::Owner)), ..proposal.clone() };
        let (after, applied) = self.admit(index, term, &as_admin);
        // An admin's selectors may match objects that were hidden from the caller.
        if evidence.has_objects_of(&applied) {
            return Ok((after, applied));
        }
        let ops = match &proposal.command {
            Command::Packed(packed) => packed.unpack().ops,
            command => command.txn().map_or_default(|it| it.ops.clone()),
        };
        let mut after = self.store.clone();
        let objects = evidence.objects(&self.store, &ops)?;
        let applied = after.overwrite(index, proposal, objects);
        Ok((after, applied))
    }
}

#[cfg(test)]
mod tests;
