//! The member's own threads.
//!
//! Its tasks hand small things to each other, which is cheapest on one thread. So a small machine
//! gets one, and whatever may take long first has another take over timers and heartbeats.

use std::{
    cell::Cell,
    io,
    num::NonZero,
    sync::{LockResult, TryLockError, TryLockResult},
    thread::available_parallelism,
};

use tokio::runtime::{Builder, Runtime};

/// Cores of the machine for each thread.
const CORES_EACH: usize = 4;
/// Consensus, applying and two connections: no more can be busy at once.
const WORKERS_MAX: usize = 4;
/// To decode or apply more bytes than this may take long.
pub(crate) const QUICK_BYTES_MAX: usize = 128 << 10;

thread_local! {
    static IS_OURS: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn build() -> io::Result<Runtime> {
    let cores = available_parallelism().map_or(1, NonZero::get);
    Builder::new_multi_thread()
        .worker_threads((cores / CORES_EACH).clamp(1, WORKERS_MAX))
        .thread_name("raft")
        .on_thread_start(|| IS_OURS.set(true))
        .enable_all()
        .build()
}

/// Does something here. If it may take long, the member's other tasks go on elsewhere.
pub(crate) fn blocking_if<T>(may_take_long: bool, work: impl FnOnce() -> T) -> T {
    if may_take_long && IS_OURS.get() { tokio::task::block_in_place(work) } else { work() }
}

/// A lock that was tried, and is waited for if it is taken. `None` if it is poisoned.
pub(crate) fn locked<G>(
    tried: TryLockResult<G>,
    wait: impl FnOnce() -> LockResult<G>,
) -> Option<G> {
    match tried {
        Ok(guard) => Some(guard),
        Err(TryLockError::WouldBlock) => blocking_if(true, wait).ok(),
        Err(TryLockError::Poisoned(_)) => None,
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{Arc, Mutex, mpsc::sync_channel},
        time::Duration,
    };

    use super::*;

    #[test]
    fn tasks_go_on_while_more_wait_for_a_lock_than_there_are_threads() {
        let (runtime, lock) = (build().unwrap(), Arc::new(Mutex::new(())));
        let _held = lock.lock().unwrap();
        for _ in 0..=WORKERS_MAX {
            let ((runs, ran), lock) = (sync_channel(1), lock.clone());
            runtime.spawn(async move {
                runs.send(()).unwrap();
                locked(lock.try_lock(), || lock.lock()).is_some()
            });
            ran.recv_timeout(Duration::from_secs(30)).unwrap();
        }
    }
}
