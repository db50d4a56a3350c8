//! Collects concurrent requests so that they can be handled together.

use std::time::Duration;

use tokio::{
    sync::{mpsc, oneshot},
    task,
    time::timeout,
};

use crate::module::MutateError;

/// Most requests in one batch.
const BATCH_MAX: usize = 4_096;

type Request<T> = (T, oneshot::Sender<Result<(), MutateError>>);

/// Handles one batch at a time. Requests that arrive meanwhile form the next.
pub struct Batcher<T>(mpsc::Sender<Request<T>>);

impl<T: 'static> Batcher<T> {
    /// Starts a task on this thread. A batch begins when no request has come for `quiet`, and
    /// `handle` returns a result for each of its requests.
    pub fn start(
        quiet: Duration,
        handle: impl AsyncFn(Vec<T>) -> Vec<Result<(), MutateError>> + 'static,
    ) -> Self {
        let (sender, mut queue) = mpsc::channel::<Request<T>>(BATCH_MAX);
        task::spawn_local(async move {
            while let Some(first) = queue.recv().await {
                let mut batch = vec![first];
                while batch.len() < BATCH_MAX
                    && let Ok(Some(next)) = timeout(quiet, queue.recv()).await
                {
                    batch.push(next);
                }
                let (items, senders): (Vec<_>, Vec<_>) =
                    batch.into_iter().filter(|it| !it.1.is_closed()).unzip();
                for (result, sender) in handle(items).await.into_iter().zip(senders) {
                    drop(sender.send(result));
                }
            }
        });
        Self(sender)
    }

    /// A request that is dropped before its batch begins is not handled.
    pub fn submit(&self, item: T) -> impl Future<Output = Result<(), MutateError>> + use<T> {
        let (queue, (sender, result)) = (self.0.clone(), oneshot::channel());
        async move {
            queue.send((item, sender)).await.map_err(|_| MutateError::Cancelled)?;
            result.await.unwrap_or(Err(MutateError::Cancelled))
        }
    }
}
