//! The queue in which the large frames of leaves wait to be decoded.
//!
//! A decoded report takes many times the memory of its frame. When a whole fleet reports at once,
//! only a few are decoded at a time, and small frames such as heartbeats pass the others.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

/// Frames of at most this size do not queue.
pub(super) const SMALL_BYTES_MAX: usize = 1_024;
/// Large frames that are decoded and not yet merged.
const FRAMES_MAX: usize = 16;

/// Shared by all sessions of a node. Cheap to clone.
#[derive(Clone)]
pub(super) struct Intake {
    permits: Arc<Semaphore>,
    /// How many frames have left the queue.
    passed: Arc<AtomicU64>,
}

impl Intake {
    pub(super) fn new() -> Self {
        Self { permits: Arc::new(Semaphore::new(FRAMES_MAX)), passed: Arc::default() }
    }

    /// Waits for a frame's turn, in order of arrival. After each `period` in which the queue has
    /// advanced, it calls `on_progress`. So leaves wait for a busy parent and leave one that hangs.
    pub(super) async fn turn(
        &self,
        period: Duration,
        mut on_progress: impl FnMut(),
    ) -> Option<OwnedSemaphorePermit> {
        let mut permit = pin!(self.permits.clone().acquire_owned());
        loop {
            let before = self.passed.load(Ordering::Relaxed);
            if let Ok(permit) = timeout(period, &mut permit).await {
                self.passed.fetch_add(1, Ordering::Relaxed);
                return permit.ok();
            }
            if self.passed.load(Ordering::Relaxed) != before {
                on_progress();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;

    const PERIOD: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn frames_pass_in_order_and_their_senders_hear_of_the_progress() {
        let (intake, start, inside) = (Intake::new(), Instant::now(), Cell::new(0));
        let frame = async || {
            let mut heard = Instant::now();
            let permit = intake.turn(PERIOD, || heard = Instant::now()).await;
            assert!(heard.elapsed() <= PERIOD);
            inside.set(inside.get() + 1);
            assert!(inside.get() <= FRAMES_MAX);
            sleep(Duration::from_millis(310)).await;
            inside.set(inside.get() - 1);
            drop(permit);
            start.elapsed()
        };
        let ends = join_all((0..100 * FRAMES_MAX).map(|_| frame())).await;
        assert!(ends.is_sorted() && start.elapsed() > 30 * PERIOD);
    }

    #[tokio::test(start_paused = true)]
    async fn a_queue_that_hangs_reports_no_progress() {
        let intake = Intake::new();
        let _held = join_all((0..FRAMES_MAX).map(|_| intake.turn(PERIOD, || ()))).await;
        let waiting = intake.turn(PERIOD, || panic!("nothing has passed"));
        assert!(timeout(60 * PERIOD, waiting).await.is_err());
    }
}
