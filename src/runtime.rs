//! The async runtime of commands that run no actors.

use anyhow::Context as _;
use futures_util::FutureExt as _;

use crate::exit::Failure;

/// Runs what needs no actors on a runtime of one thread.
pub(crate) fn on_tokio<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("cannot start the runtime")?;
    // Boxed, as tasks are: the runtime is not compiled anew for each verb.
    let done = runtime.block_on(work.boxed_local());
    // What is left may wait for an answer that nobody needs any more.
    runtime.shutdown_background();
    done
}
