//! Admits a request's proposal on a copy of the store, before it is proposed.

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    decide::admission::{self, Observations},
    fleet::Fleet,
    model::{
        command::{Command, Outcome, Proposal, Refusal},
        id::{Revision, Term},
        security::{Proof, Verb},
    },
    store::Store,
};

use super::Call;
use crate::{problem::Problem, wire::offload::offload};

impl Call {
    /// Keeps out of the log who may write nothing at all, and counts what would be refused if
    /// security were required.
    pub(super) async fn judge_first(&self, proposal: &Proposal) -> Result<(), Problem> {
        let (security, by) = (self.shared.api.registrar.tls().registry(), &self.caller.by);
        if by.proof == Proof::Owner {
            return Ok(());
        }
        let (view, is_exempt) = (self.rights(&security)?, security.exempts(by));
        let mut verbs = view.grants.iter().flat_map(|grant| &grant.rule.verbs);
        let writes = verbs.any(|verb| !matches!(verb, Verb::Read | Verb::Audit | Verb::Plan));
        if is_exempt && view.grants.is_empty() || !is_exempt && writes {
            return Ok(());
        }
        // In a box, or the future of every write would have room for copies of the store.
        Box::pin(self.try_out(proposal, is_exempt)).await
    }

    /// What the guards of admission read, as this member has it.
    pub(crate) async fn observe(&self) -> Result<Observations, Problem> {
        let api = &self.shared.api;
        let members = api.quorum.status().members.into_iter().map(|it| it.name).collect();
        Ok(Observations { seen: api.state.read_current(Fleet::all_dsc).await?, members })
    }

    /// Fails if the quorum would refuse a command now.
    pub(crate) async fn try_first(&self, command: Command) -> Result<(), Problem> {
        self.try_out(&Proposal::trial(command, self.shared.api.clock.wall()), false).await
    }

    /// Admits a proposal on a copy of the store, with the caller's rights.
    async fn try_out(&self, proposal: &Proposal, is_exempt: bool) -> Result<(), Problem> {
        let consistency = if is_exempt { Consistency::Stale } else { Consistency::Linearizable };
        let store = self.read(consistency, Store::clone).await?;
        let (mut store, proposal) =
            (store.seen_by(self.rights(store.security())?), proposal.clone());
        let next = Revision::new(store.revision().get() + 1);
        let is_guarded = admission::is_guarded(&store, &proposal);
        let observed = if is_guarded { self.observe().await? } else { Observations::default() };
        let place = (next, Term::default());
        let admit = move || admission::admit(&mut store, &observed, place, &proposal).outcome;
        match offload(admit).await? {
            Outcome::Refused(refusal) if !is_exempt => return Err(refusal.into()),
            Outcome::Refused(Refusal::Forbidden(why)) => self.shared.tolerate(&self.caller, why),
            _ => {}
        }
        Ok(())
    }
}
