//! Bounds the memory that requests take: each by its expanded size, and all together by how many
//! large ones are processed at a time. Small requests never wait here.

use std::sync::Arc;

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::{
        command::{Op, Txn},
        footprint::EXPANDED_BYTES_MAX,
        state::SMALL_STATE_PATHS_MAX,
    },
    store::{
        Store,
        expansion::{Oversize, fans_out},
    },
};
use kraken_types::problem::Fault;
use tokio::{
    sync::{OnceCell, OwnedSemaphorePermit, Semaphore, SemaphorePermit},
    time::timeout,
};

use super::call::Call;
use crate::{problem::Problem, wire::offload::offload};

/// Bodies up to this many bytes are small.
pub(crate) const BODY_BYTES_SMALL: usize = 64 << 10;
/// Expanded sizes up to this many bytes are small.
const EXPANDED_BYTES_SMALL: usize = 1 << 20;
/// Most bytes of large bodies that are being received or wait for their turn.
const BODIES_BYTES_MAX: usize = 256 << 20;
/// Most large requests that are processed at a time.
const LARGE_REQUESTS_MAX: usize = 2;

/// What all requests of a server share.
pub(crate) struct Budget {
    bodies: Semaphore,
    turns: Arc<Semaphore>,
}

/// The place of a request among the large ones, once it has one. Free when all clones are dropped.
pub(crate) type Turn = OnceCell<Arc<OwnedSemaphorePermit>>;

/// The bytes of the budget that one body holds.
pub(crate) struct Reservation<'a> {
    budget: &'a Budget,
    permit: Option<SemaphorePermit<'a>>,
}

impl Budget {
    pub(crate) fn new() -> Self {
        let turns = Arc::new(Semaphore::new(LARGE_REQUESTS_MAX));
        Self { bodies: Semaphore::new(BODIES_BYTES_MAX), turns }
    }

    /// An empty reservation.
    pub(crate) fn reserve(&self) -> Reservation<'_> {
        Reservation { budget: self, permit: None }
    }
}

impl Reservation<'_> {
    /// Makes room for a body that has grown to this length.
    pub(crate) fn grow_to(&mut self, bytes: usize) -> Result<(), Problem> {
        if bytes <= BODY_BYTES_SMALL {
            return Ok(());
        }
        let held = self.permit.as_ref().map_or(0, SemaphorePermit::num_permits);
        let more = u32::try_from(bytes.saturating_sub(held)).map_err(|_| busy())?;
        let more = self.budget.bodies.try_acquire_many(more).map_err(|_| busy())?;
        match &mut self.permit {
            Some(permit) => permit.merge(more),
            None => self.permit = Some(more),
        }
        Ok(())
    }
}

fn busy() -> Problem {
    Problem::Overloaded("this member is busy with other large requests".to_owned())
}

/// Refuses a request that expands to this many bytes, if that is over the limit.
pub(crate) fn check_request(bytes: usize) -> Result<(), Problem> {
    if bytes > EXPANDED_BYTES_MAX { Err(Oversize::Write.into()) } else { Ok(()) }
}

/// Refuses a response that has no pages and would take this many bytes, if that is over the limit.
pub(crate) fn check_response(bytes: usize) -> Result<(), Problem> {
    if bytes > EXPANDED_BYTES_MAX {
        let what = "the bytes of the objects in the response".to_owned();
        return Err(Problem::TooMany { what, limit: EXPANDED_BYTES_MAX as u64 });
    }
    Ok(())
}

/// Whether a body seems to hold a YAML alias or a range of a node set.
fn may_expand(body: &[u8]) -> bool {
    let is_range = |pair: &[u8]| matches!(pair, [b'[', b'0'..=b'9']);
    body.contains(&b'*') && body.contains(&b'&')
        || body.contains(&b'[') && body.windows(2).any(is_range)
}

impl From<Oversize> for Problem {
    fn from(oversize: Oversize) -> Self {
        match oversize {
            Oversize::Write => Self::BodyTooLarge { limit: EXPANDED_BYTES_MAX },
            Oversize::Object(_) | Oversize::Replicas(_) => {
                Self::Invalid(vec![Fault::new(oversize)])
            }
        }
    }
}

impl Call {
    /// Waits until this request may be processed as a large one.
    pub(crate) async fn take_turn(&self) -> Result<(), Problem> {
        let wait = async || {
            let turn = self.shared.memory.turns.clone().acquire_owned();
            let turn = timeout(self.shared.limits.quorum_timeout, turn).await;
            turn.ok().and_then(Result::ok).map(Arc::new).ok_or_else(busy)
        };
        // In a box, so that the futures of small requests stay small.
        Box::pin(self.turn.get_or_try_init(wait)).await.map(drop)
    }

    /// Waits for a turn if the request is about to take many bytes.
    pub(crate) async fn admit_bytes(&self, bytes: usize) -> Result<(), Problem> {
        if bytes > EXPANDED_BYTES_SMALL { self.take_turn().await } else { Ok(()) }
    }

    /// Waits for a turn if parsing the body may take much memory.
    pub(crate) async fn admit_body(&self, body: &[u8]) -> Result<(), Problem> {
        if body.len() > BODY_BYTES_SMALL || may_expand(body) {
            self.take_turn().await
        } else {
            Ok(())
        }
    }

    /// Refuses a transaction that is too large for the objects that it applies to.
    pub(crate) async fn admit_txn(&self, txn: Txn) -> Result<Txn, Problem> {
        if txn.ops.iter().any(fans_out) {
            let store = self.read(Consistency::Linearizable, Store::clone).await?;
            self.take_turn().await?;
            return Ok(offload(move || store.check_expansion(&txn).map(|()| txn)).await??);
        }
        let is_large =
            |op: &Op| matches!(op, Op::Put { cfg, .. } if cfg.len() > SMALL_STATE_PATHS_MAX);
        if txn.ops.iter().any(|op| matches!(op, Op::Merge { .. }) || is_large(op)) {
            self.read(Consistency::Stale, |store| store.check_expansion(&txn)).await??;
        }
        Ok(txn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_accepted_up_to_the_limit() {
        for check in [check_request, check_response] {
            assert!(check(EXPANDED_BYTES_MAX).is_ok());
            assert!(check(EXPANDED_BYTES_MAX + 1).is_err());
        }
    }

    #[test]
    fn a_spent_budget_refuses_only_large_bodies_until_it_is_returned() {
        let budget = Budget::new();
        let (mut first, mut second) = (budget.reserve(), budget.reserve());
        first.grow_to(BODIES_BYTES_MAX / 2).unwrap();
        first.grow_to(BODIES_BYTES_MAX).unwrap();
        assert_eq!(first.grow_to(BODIES_BYTES_MAX + 1), Err(busy()));
        second.grow_to(BODY_BYTES_SMALL).unwrap();
        assert_eq!(second.grow_to(BODY_BYTES_SMALL + 1), Err(busy()));
        drop(first);
        second.grow_to(BODIES_BYTES_MAX).unwrap();
    }
}
