//! Admission at the leader: proposals become effects, in the order in which they enter the log.
//!
//! The leader admits on a copy of the store that has its uncommitted effects. Each effect names its
//! term and its predecessor, so one that was computed from a lost write is skipped by every member.
//! An answer is given only after its effect is applied. That also holds for refusals and repeated
//! requests, so a deposed leader never answers from its copy.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use futures_util::StreamExt as _;
use kraken_engine::{
    decide::admission::{self, Observations},
    model::{
        command::{Command, Outcome, Proposal},
        id::{ClusterId, Name, Revision, Term},
        time::Millis,
    },
    store::{Effect, Prepared, Store},
};
use openraft::{
    ServerState, async_runtime::watch::WatchReceiver as _, errors::ClientWriteError,
    raft::WriteOption,
};
use tokio::{sync::Mutex, time::Instant};

use super::{Node, batch::Batch, propose::Missed, write::reject};
use crate::{
    runtime::blocking_if,
    types::{Answer, Data},
};

/// After this time the copy is taken again, so that it shares its memory with the store.
const REFRESH_AFTER: Duration = Duration::from_secs(1);

/// The leader's state of admission.
#[derive(Default)]
pub(super) struct Admission {
    /// Locked until the effects are queued for the log, which keeps them in order.
    state: Mutex<State>,
    /// The highest number of an effect that was not applied.
    lost: AtomicU64,
}

#[derive(Default)]
struct State {
    /// The number of the latest effect. It never goes back.
    index: u64,
    copy: Option<Speculative>,
}

/// The store with all effects that were admitted since it was copied.
struct Speculative {
    store: Store,
    term: u64,
    /// The number of the latest effect before it was copied.
    after: u64,
    copied_at: Instant,
}

impl Speculative {
    /// Admits a proposal under the next number, unless its guards need what was not observed.
    fn prepare(
        &mut self,
        latest: &mut u64,
        proposal: &Proposal,
        observed: Option<&Observations>,
    ) -> Option<(Data, Outcome)> {
        if observed.is_none() && admission::is_guarded(&self.store, proposal) {
            return None;
        }
        *latest += 1;
        let (index, term) = (Revision::new(*latest), Term::new(self.term));
        let admit = |store: &mut Store| match observed {
            Some(observed) => admission::admit(store, observed, (index, term), proposal),
            None => store.admit(index, term, proposal),
        };
        let Prepared { effect, bytes, applied } =
            self.store.prepare_with(index, term, proposal, admit);
        Some((Data::new(bytes.into(), effect), applied.outcome))
    }
}

/// The entry that gives a cluster its id. It needs no admission, and may be in the log twice: its
/// number is no higher than that of the first term's entry, so it outdates no other effect.
pub(super) fn founding_entry(cluster: ClusterId, author: String) -> Data {
    let command = Command::Found { cluster };
    let proposal = Proposal { request: None, by: None, author, at: Millis::ZERO, command };
    let (before, mut after, index) = (Store::new(), Store::new(), Revision::new(1));
    let applied = after.admit(index, Term::default(), &proposal);
    Data::of(Effect::between(&before, &after, index, &proposal, &applied))
}

impl Admission {
    /// Frees the copy, unless it is in use.
    pub(super) fn release(&self) {
        if let Ok(mut state) = self.state.try_lock() {
            state.copy = None;
        }
    }
}

impl Node {
    /// The term of this leader, once its store has all writes of earlier terms.
    fn admitting_term(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let term = (metrics.state == ServerState::Leader).then_some(metrics.current_term);
        drop(metrics);
        term.filter(|term| self.shared.applied().is_some_and(|id| *id.leader_id == *term))
    }

    /// The copy on which the next proposals are admitted.
    fn take_copy(&self, state: &mut State) -> Option<Speculative> {
        let (copy, term) = (state.copy.take(), self.admitting_term()?);
        let lost = self.admission.lost.load(Ordering::SeqCst);
        let is_applied = |copy: &Store| self.shared.with(Store::sequence) == Some(copy.sequence());
        let is_usable = |it: &Speculative| {
            let is_due = it.copied_at.elapsed() > REFRESH_AFTER && is_applied(&it.store);
            it.term == term && lost <= it.after && !is_due
        };
        copy.filter(is_usable).or_else(|| {
            let store = self.shared.with(Store::clone)?;
            Some(Speculative { store, term, after: state.index, copied_at: Instant::now() })
        })
    }

    async fn observe(&self) -> Option<Observations> {
        let seen = self.shared.observer.get()?().await?;
        let membership = self.metrics().membership_config;
        let members = membership.nodes().filter_map(|it| Name::new(&it.1.name).ok()).collect();
        Some(Observations { seen, members })
    }

    /// The entry of each proposal, and the answer for when that is applied.
    async fn admit(
        &self,
        state: &mut State,
        batch: &Batch,
    ) -> Result<Vec<(Data, Outcome)>, Missed> {
        let not_ready = || Missed::clean("the leader changed");
        let mut copy = self.take_copy(state).ok_or_else(not_ready)?;
        // Uids and the CA depend on the cluster's id, so nothing may come before it.
        if copy.store.cluster() == ClusterId::default() {
            return Err(Missed::clean("the cluster is being created"));
        }
        // Revisions follow the indices of the log.
        let logged = self.log.last().map_or(0, |id| id.index);
        state.index = state.index.max(copy.store.sequence().get()).max(logged);
        let is_long = batch.iter().any(|it| it.0.may_take_long());
        let (mut admitted, mut observed) = (Vec::with_capacity(batch.len()), None);
        loop {
            let rest = batch[admitted.len()..].iter().map(|it| it.0.proposal());
            let admit = || {
                let prepare = |it| copy.prepare(&mut state.index, it, observed.as_ref());
                admitted.extend(rest.map_while(prepare));
            };
            // After a panic only the copy is half changed, and it is dropped.
            catch_unwind(AssertUnwindSafe(|| blocking_if(is_long || observed.is_some(), admit)))
                .map_err(|_| Missed::clean("the leader has hit a bug; see its log"))?;
            if admitted.len() == batch.len() {
                break;
            }
            let unknown = || Missed::clean("the leader has not read the actual state yet");
            observed = Some(self.observe().await.ok_or_else(unknown)?);
        }
        state.copy = Some(copy);
        Ok(admitted)
    }

    /// Admits proposals, appends their effects, and answers each when its effect is applied.
    pub(super) async fn append(&self, batch: Batch) -> Option<()> {
        let mut state = self.admission.state.lock().await;
        let (entries, outcomes): (Vec<_>, Vec<_>) = match self.admit(&mut state, &batch).await {
            Ok(admitted) => admitted.into_iter().unzip(),
            Err(missed) => {
                reject(batch, &missed);
                return None;
            }
        };
        let last = state.index;
        let results = self.raft.client_write_many(entries, WriteOption::default()).await;
        drop(state);
        let mut results = results.ok()?;
        for ((_, proposer), outcome) in batch.into_iter().zip(outcomes) {
            let result = match results.next().await?.ok()?.map(|it| it.response) {
                Ok(Answer::Applied) => Ok(outcome),
                Ok(Answer::Skipped) => Err(Missed::clean("an earlier write was not committed")),
                Err(ClientWriteError::LogEntryDiscarded(_)) => {
                    Err(Missed::unknown("the leader changed"))
                }
                Err(ClientWriteError::ForwardToLeader(_)) => {
                    Err(Missed::clean("no leader is known"))
                }
                Err(error) => Err(Missed::clean(error.to_string())),
            };
            if result.is_err() {
                self.admission.lost.fetch_max(last, Ordering::SeqCst);
            }
            proposer.tell(result);
        }
        Some(())
    }
}

#[cfg(test)]
mod tests;
