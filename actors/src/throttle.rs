//! Limits how much blocking work runs at once, and so how many threads it takes.

use std::{pin::pin, time::Duration};

use tokio::{sync::Semaphore, task::JoinError, time::timeout};

use crate::task;

/// How many pieces of work a throttle lets run at once.
pub const SLOTS: usize = 4;

/// A queue for work of one kind.
#[derive(Debug)]
pub struct Throttle(Semaphore);

impl Default for Throttle {
    fn default() -> Self {
        Self(Semaphore::new(SLOTS))
    }
}

impl Throttle {
    /// Starts `work` once a slot is free. After `patience` it continues without its slot, so that
    /// work which hangs does not stop all other work.
    pub async fn run<T>(&self, patience: Duration, work: impl Future<Output = T>) -> T {
        let (slot, mut work) = (self.0.acquire().await, pin!(work));
        if let Ok(result) = timeout(patience, &mut work).await {
            return result;
        }
        drop(slot);
        work.await
    }
}

/// Runs a computation, such as a template, on another thread. The process has one queue for them.
pub async fn compute<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    static QUEUE: Throttle = Throttle(Semaphore::const_new(SLOTS));
    QUEUE.run(Duration::from_secs(2), async { task::spawn_blocking(work).await }).await
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn work_waits_for_a_slot_but_not_for_work_that_hangs() {
        for (seconds, starts) in [(1, [0, 1, 2]), (1_000, [0, 5, 10])] {
            let (throttle, begin) = (Throttle::default(), Instant::now());
            let work = async || {
                let start = begin.elapsed().as_secs();
                sleep(Duration::from_secs(seconds)).await;
                start
            };
            let all = (0..3 * SLOTS).map(|_| throttle.run(Duration::from_secs(5), work()));
            assert_eq!(join_all(all).await, starts.map(|it| [it; SLOTS]).concat());
        }
    }
}
