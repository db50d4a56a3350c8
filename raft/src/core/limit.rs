//! How many proposals may be under way. Who had to wait for room would wait without a bound, and is
//! told at once.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::types::Proposed;

/// Room for proposals, by number and by size.
pub(super) struct Limit {
    count: Arc<Semaphore>,
    kib: Arc<Semaphore>,
}

/// The room of one proposal. It is free again when the last clone is dropped, so that a proposal
/// counts while it is queued or sent, also where its caller has given up.
#[derive(Clone)]
pub(super) struct Permit {
    _room: Arc<[OwnedSemaphorePermit; 2]>,
}

impl Limit {
    pub(super) fn new(count: usize, kib: usize) -> Self {
        Self { count: Arc::new(Semaphore::new(count)), kib: Arc::new(Semaphore::new(kib)) }
    }

    pub(super) fn admit(&self, data: &Proposed) -> Option<Permit> {
        let kib = u32::try_from(data.bytes().len().div_ceil(1_024)).ok()?;
        let one = Arc::clone(&self.count).try_acquire_owned().ok()?;
        let size = Arc::clone(&self.kib).try_acquire_many_owned(kib).ok()?;
        Some(Permit { _room: Arc::new([one, size]) })
    }
}
