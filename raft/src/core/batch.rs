//! Group commit: proposals that come while others are under way go on together, and share wake-ups,
//! messages and a sync. One that comes alone goes at once.

use std::{pin::pin, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use kraken_engine::model::command::Outcome;
use tokio::{
    sync::{mpsc, oneshot},
    time::sleep,
};

use super::{FORWARDED_MAX, PROPOSALS_MAX, limit::Permit, propose::Missed};
use crate::types::Proposed;

/// Proposals in a batch. One that is full when the last has left follows it at once.
const BATCH_MAX: usize = 256;
/// The longest that a batch waits for those before it.
const LINGER: Duration = Duration::from_millis(5);

/// Who waits for what becomes of a proposal.
pub(super) struct Proposer {
    answer: oneshot::Sender<Result<Outcome, Missed>>,
    _permit: Permit,
}

pub(super) type Batch = Vec<(Proposed, Proposer)>;

/// Where proposals are handed in.
pub(super) struct Queue(mpsc::Sender<(Proposed, Proposer)>);
/// Where they are taken out.
pub(super) struct Batcher(mpsc::Receiver<(Proposed, Proposer)>);

pub(super) fn queue() -> (Queue, Batcher) {
    let (sender, receiver) = mpsc::channel(PROPOSALS_MAX + FORWARDED_MAX);
    (Queue(sender), Batcher(receiver))
}

impl Proposer {
    pub(super) fn tell(self, result: Result<Outcome, Missed>) {
        // Who asked may have given up.
        drop(self.answer.send(result));
    }
}

impl Queue {
    pub(super) async fn submit(&self, data: Proposed, permit: Permit) -> Result<Outcome, Missed> {
        let (answer, answered) = oneshot::channel();
        let proposer = Proposer { answer, _permit: permit };
        self.0
            .try_send((data, proposer))
            .map_err(|_| Missed::clean("the member accepts no more proposals"))?;
        answered.await.unwrap_or_else(|_| Err(Missed::unanswered()))
    }
}

impl Batcher {
    /// Has each batch sent. A proposer that `send` drops learns that the outcome is unknown.
    pub(super) async fn run<F: Future>(mut self, send: impl Fn(Batch) -> F) {
        let mut in_flight = FuturesUnordered::new();
        loop {
            // While something is under way, arrivals wake nobody.
            let mut linger = pin!(sleep(LINGER));
            while !in_flight.is_empty() && self.0.len() < BATCH_MAX {
                tokio::select! {
                    biased;
                    _ = in_flight.next() => {}
                    () = &mut linger => break,
                }
            }
            let mut batch = Vec::new();
            while batch.is_empty() {
                tokio::select! {
                    biased;
                    Some(_) = in_flight.next() => {}
                    count = self.0.recv_many(&mut batch, BATCH_MAX) => if count == 0 { return },
                }
            }
            in_flight.push(send(batch));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use kraken_engine::model::{
        command::{Command, Proposal},
        time::Millis,
    };
    use tokio::time::Instant;

    use super::{super::limit::Limit, *};

    fn data() -> Proposed {
        let (author, command) = (String::new(), Command::Mark);
        Proposed::encode(Proposal { request: None, by: None, author, at: Millis::ZERO, command })
            .unwrap()
    }

    #[test]
    fn a_proposal_counts_until_it_is_answered_although_its_caller_has_given_up() {
        for limit in [Limit::new(1, 9), Limit::new(9, 1)] {
            let (queue, mut batcher) = queue();
            assert!(queue.submit(data(), limit.admit(&data()).unwrap()).now_or_never().is_none());
            let (data, proposer) = batcher.0.try_recv().unwrap();
            assert!(limit.admit(&data).is_none());
            proposer.tell(Err(Missed::unanswered()));
            assert!(limit.admit(&data).is_some());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_waits_for_the_one_before_it_but_not_for_long() {
        let (permit, (queue, batcher)) = (Limit::new(1, 1).admit(&data()).unwrap(), queue());
        let (sends, mut sent) = mpsc::channel(9);
        tokio::spawn(batcher.run(move |batch| {
            let (done, answered) = oneshot::channel::<()>();
            sends.try_send((batch.len(), done)).unwrap();
            answered
        }));
        let mut step = async |proposals, expected| {
            let since = Instant::now();
            for _ in 0..proposals {
                assert!(queue.submit(data(), permit.clone()).now_or_never().is_none());
            }
            let (size, done) = sent.recv().await.unwrap();
            assert_eq!((size, since.elapsed() >= LINGER), expected);
            done
        };
        drop(step(1, (1, false)).await);
        let _unanswered = step(3, (3, false)).await;
        step(2 * BATCH_MAX + 1, (BATCH_MAX, true)).await;
        step(0, (BATCH_MAX, false)).await;
        step(0, (1, true)).await;
    }
}
