//! Starts tasks, as tokio's functions of the same names do.
//!
//! Tokio compiles its machinery up to four times for each type of work. Work is boxed here, so that
//! it does so only for each type of result.

use futures_util::future::{BoxFuture, LocalBoxFuture};
use tokio::task::JoinHandle;

/// Runs work on the runtime of this thread.
#[track_caller]
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let work: BoxFuture<'static, T> = Box::pin(work);
    tokio::spawn(work)
}

/// Runs work on this thread, which is that of an arbiter.
#[track_caller]
pub fn spawn_local<T: 'static>(work: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    let work: LocalBoxFuture<'static, T> = Box::pin(work);
    actix_rt::spawn(work)
}

/// Runs work that blocks on a thread where it holds up nobody.
#[track_caller]
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    tokio::task::spawn_blocking(work)
}
