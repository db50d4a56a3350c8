//! Work that takes a while, off the threads that serve everybody.

use crate::problem::Problem;

/// Runs work where it holds up nobody.
pub(crate) async fn offload<R: Send + 'static>(
    work: impl FnOnce() -> R + Send + 'static,
) -> Result<R, Problem> {
    let failed = |error| Problem::Internal(format!("the work ended early: {error}"));
    // One kind of task is compiled for each result, not for each caller.
    let work: Box<dyn FnOnce() -> R + Send> = Box::new(work);
    tokio::task::spawn_blocking(work).await.map_err(failed)
}
