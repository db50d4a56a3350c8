//! Attempts wait for their turn, go to the program in batches, and end after the look that follows.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, VecDeque},
    future::pending,
    rc::Rc,
    time::Duration,
};

use futures_util::{FutureExt as _, future::join_all};
use kraken_actors::module::{Mutate, MutateError, attempt::TIMEOUT_MAX};
use kraken_engine::model::{
    id::{AttemptId, Name},
    path::{Bindings, Path},
    time::whole_ms,
    value::Value,
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, sleep_until},
};
use tokio_util::sync::CancellationToken;

use super::{
    session::Session,
    wire::{Ended, Shown, targets},
};

/// How long an attempt waits for others to join its batch.
const BATCH_WITHIN: Duration = Duration::from_millis(5);
/// Time to answer after the deadline: just within the second that the host gives.
const GRACE: Duration = Duration::from_millis(900);

type Outcome = Result<(), MutateError>;

struct Attempt {
    mutate: Mutate,
    to: BTreeMap<Path, Value>,
    /// Taken when it ends.
    answer: RefCell<Option<oneshot::Sender<Outcome>>>,
    stage: Cell<Stage>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Waiting,
    Sent,
    Answered,
}

/// The attempts of one run.
#[derive(Default)]
pub(super) struct Attempts {
    waiting: RefCell<BTreeMap<Name, VecDeque<Rc<Attempt>>>>,
    sent: RefCell<BTreeMap<String, Rc<Attempt>>>,
}

#[derive(Serialize)]
struct Request<'a> {
    mutation: &'a Name,
    items: Vec<Item<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Item<'a> {
    attempt: &'a AttemptId,
    within_ms: u64,
    bindings: &'a Bindings,
    to: &'a BTreeMap<Path, Value>,
    object: Shown<'a>,
}

#[derive(Deserialize)]
struct Answer {
    ended: Vec<Ended>,
}

impl Attempts {
    /// The id of one that the program has.
    pub(super) fn id(&self, attempt: &str) -> Option<AttemptId> {
        Some(self.sent.borrow().get(attempt)?.mutate.attempt.clone())
    }

    fn take_batch(&self, mutation: &Name, most: usize) -> Vec<Rc<Attempt>> {
        let mut waiting = self.waiting.borrow_mut();
        let next = std::iter::from_fn(|| waiting.get_mut(mutation)?.pop_front());
        let batch: Vec<_> = next.filter(|it| !it.mutate.cancel.is_cancelled()).take(most).collect();
        for attempt in &batch {
            attempt.stage.set(Stage::Sent);
            self.sent.borrow_mut().insert(attempt.mutate.attempt.to_string(), attempt.clone());
        }
        batch
    }
}

impl Session {
    pub(super) async fn attempt(self: Rc<Self>, mutate: Mutate) -> Outcome {
        let to = targets(&self.program.manifest, &mutate);
        let to = to.ok_or_else(|| {
            MutateError::permanent(format!("there is no mutation {}", mutate.mutation))
        })?;
        let ((answer, answered), mutation) = (oneshot::channel(), mutate.mutation.clone());
        let attempt = Rc::new(Attempt {
            mutate,
            to,
            answer: RefCell::new(Some(answer)),
            stage: Cell::new(Stage::Waiting),
        });
        self.attempts
            .waiting
            .borrow_mut()
            .entry(mutation.clone())
            .or_default()
            .push_back(attempt.clone());
        self.spawn(self.clone().run_batch(mutation));
        tokio::select! {
            biased;
            Ok(outcome) = answered => outcome,
            () = self.follow_cancel(&attempt) => Err(MutateError::Cancelled),
        }
    }

    /// Ends if the attempt is cancelled before the program has it.
    async fn follow_cancel(&self, attempt: &Attempt) {
        let Mutate { attempt: id, cancel, deadline, mutation, .. } = &attempt.mutate;
        cancel.cancelled().await;
        match attempt.stage.get() {
            Stage::Waiting => return,
            Stage::Sent => {}
            Stage::Answered => pending().await,
        }
        let late = async {
            sleep_until(*deadline + GRACE).await;
            if attempt.stage.get() == Stage::Sent {
                self.give_up::<()>(format!("it did not finish {mutation} by its deadline")).await;
            }
        };
        tokio::join!(
            self.connection.notify("cancel", json!({ "attempts": [id] })),
            late,
            pending::<()>()
        );
    }

    /// Each attempt has one of these, which finds nothing to do if another has taken it along.
    async fn run_batch(self: Rc<Self>, mutation: Name) {
        let most = self.program.spec.batch.unwrap_or(1);
        if most > 1 {
            sleep(BATCH_WITHIN).await;
        }
        let _turn = self.turns.acquire().await;
        let (batch, now) = (self.attempts.take_batch(&mutation, most), Instant::now());
        let Some(last) = batch.iter().map(|it| it.mutate.deadline).max() else { return };
        let items = batch.iter().map(|it| Item {
            attempt: &it.mutate.attempt,
            within_ms: whole_ms(it.mutate.deadline - now),
            bindings: &it.mutate.bindings,
            to: &it.to,
            object: self.named.show(&it.mutate.object),
        });
        let request = Request { mutation: &mutation, items: items.collect() };
        let ended =
            match self.ask("mutate", request, (last - now).min(TIMEOUT_MAX) + 2 * GRACE).await {
                Ok(Answer { ended }) if ended.len() == batch.len() => ended,
                Ok(Answer { ended }) => {
                    self.give_up(format!(
                        "it was given {} attempts, and finished {}",
                        batch.len(),
                        ended.len()
                    ))
                    .await
                }
                Err(why) => vec![Ended { error: Some(why), ..Ended::default() }; batch.len()],
            };
        let mut objects = Vec::with_capacity(batch.len());
        for Attempt { mutate, stage, .. } in batch.iter().map(Rc::as_ref) {
            stage.set(Stage::Answered);
            self.attempts.sent.borrow_mut().remove(mutate.attempt.as_str());
            objects.push(
                self.unseen
                    .borrow_mut()
                    .remove(&mutate.object.uid)
                    .unwrap_or_else(|| mutate.object.clone()),
            );
        }
        // An attempt that is cancelled has a second to end, and a look may take longer.
        let looked = CancellationToken::new();
        let ends = batch.iter().zip(ended).map(async |(attempt, ended)| {
            attempt.mutate.cancel.run_until_cancelled(looked.cancelled()).await;
            self.end(attempt, ended);
        });
        tokio::join!(self.discover(&objects).map(|()| looked.cancel()), join_all(ends));
    }

    /// Ends one attempt before the rest of its batch.
    pub(super) fn end_early(&self, ended: Ended) {
        if let Some(attempt) = self.attempts.sent.borrow().get(&ended.attempt) {
            self.end(attempt, ended);
        }
    }

    fn end(&self, attempt: &Attempt, Ended { error, permanent, .. }: Ended) {
        let outcome = match error {
            None => Ok(()),
            Some(why) if why == "cancelled" && attempt.mutate.cancel.is_cancelled() => {
                Err(MutateError::Cancelled)
            }
            Some(why) if permanent => Err(MutateError::Permanent(self.log.clean(&why))),
            Some(why) => Err(MutateError::Transient(self.log.clean(&why))),
        };
        drop(attempt.answer.take().map(|answer| answer.send(outcome)));
    }
}
