//! Work that takes a while, off the threads that serve everybody.

use std::{fmt::Display, ops::ControlFlow};

use kraken_actors::{
    quorum::{QuorumError, Records},
    task,
};
use kraken_engine::store::history::Record;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::problem::Problem;

/// Runs work where it holds up nobody.
pub(crate) async fn offload<R: Send + 'static>(
    work: impl FnOnce() -> R + Send + 'static,
) -> Result<R, Problem> {
    let failed = |why: &dyn Display| Problem::Internal(format!("the work ended early: {why}"));
    // The result goes by a channel, so that one kind of task is compiled for all of them.
    let (done, result) = oneshot::channel();
    let ran = task::spawn_blocking(move || drop(done.send(work()))).await;
    ran.map_err(|error| failed(&error))?;
    result.await.map_err(|error| failed(&error))
}

/// The same for work that reads the history. The reading ends when nobody waits for it any more,
/// or a client that gives up and asks again would leave one more behind each time.
pub(crate) async fn offload_reading<R: Send + 'static>(
    records: Box<dyn Records>,
    work: impl FnOnce(Box<dyn Records>) -> R + Send + 'static,
) -> Result<R, Problem> {
    let abandoned = CancellationToken::new();
    let _waiting = abandoned.clone().drop_guard();
    offload(move || work(Box::new(Awaited { records, abandoned }))).await
}

struct Awaited {
    records: Box<dyn Records>,
    abandoned: CancellationToken,
}

impl Records for Awaited {
    fn each(&self, see: &mut dyn FnMut(Record) -> ControlFlow<()>) -> Result<(), QuorumError> {
        self.records.each(&mut |record| {
            if self.abandoned.is_cancelled() { ControlFlow::Break(()) } else { see(record) }
        })?;
        // Nobody may take a part of the history for all of it.
        if self.abandoned.is_cancelled() {
            return Err(QuorumError::Unavailable("the read was cancelled".to_owned()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures_util::FutureExt as _;
    use kraken_engine::model::{id::Revision, time::Millis};

    use super::*;

    #[tokio::test]
    async fn reading_ends_when_nobody_waits_for_it() {
        let (revision, at, author) = (Revision::new(1), Millis::ZERO, String::new());
        let record = Record {
            revision,
            at,
            author,
            by: None,
            note: None,
            undone: None,
            changes: Vec::new(),
        };
        let ((sees, seen), (go_on, goes_on)) = (mpsc::sync_channel(9), mpsc::sync_channel::<()>(0));
        let mut reading = Box::pin(offload_reading(Box::new(vec![record; 9]), move |records| {
            let read = records.each(&mut |_| {
                sees.send("a record").unwrap();
                goes_on.recv().unwrap_or_default();
                ControlFlow::Continue(())
            });
            sees.send(if read.is_ok() { "all records" } else { "an error" }).unwrap();
        }));
        assert!((&mut reading).now_or_never().is_none());
        seen.recv().unwrap();
        drop((reading, go_on));
        assert_eq!(Vec::from_iter(seen), ["an error"]);
    }
}
