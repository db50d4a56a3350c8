//! The task of a node that drives its [`OrderRouter`].

use std::sync::Arc;

use kraken_engine::{
    fleet::order::{
        Answer, Holds, Order, Said,
        router::{Effect, OrderRouter},
    },
    model::{
        event::{EventKind, Happening},
        id::{AttemptId, Name},
        time::Millis,
    },
};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{Input, Message, OrderUpdate, Orders, Up};
use crate::{
    clock::Clock,
    host::{AttemptEnded, HostHandle},
    module::attempt::Fault,
    quorum::Quorum,
    state::StateHandle,
    task,
};

/// Messages that are taken at one time.
const BATCH_MAX: usize = 512;

/// What the task is made of.
pub(crate) struct DriverOptions {
    pub(crate) node: Name,
    pub(crate) state: StateHandle,
    pub(crate) host: HostHandle,
    /// On a member.
    pub(crate) quorum: Option<Arc<dyn Quorum>>,
    pub(crate) clock: Clock,
    /// Ends of attempts that this node decided itself.
    pub(crate) ends: mpsc::Sender<AttemptEnded>,
    /// News for the reconciler.
    pub(crate) updates: mpsc::Sender<OrderUpdate>,
    pub(crate) stop: CancellationToken,
}

/// Starts the task of a handle on the present arbiter.
pub(crate) fn start(
    orders: Orders,
    mut messages: mpsc::Receiver<Message>,
    mut ends: mpsc::Receiver<AttemptEnded>,
    options: DriverOptions,
) {
    let stop = options.stop.clone();
    let router = OrderRouter::new(options.node.clone());
    let mut driver = Driver { orders, options, router };
    task::spawn_local(async move {
        let (mut batch, mut ended) = (Vec::new(), Vec::new());
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                _ = ends.recv_many(&mut ended, BATCH_MAX) => {
                    batch.extend(ended.drain(..).map(Message::Ended));
                }
                _ = messages.recv_many(&mut batch, BATCH_MAX) => {}
            }
            driver.take_all(&mut batch).await;
        }
    });
}

pub(super) struct Driver {
    pub(super) orders: Orders,
    pub(super) options: DriverOptions,
    router: OrderRouter,
}

impl Driver {
    /// Takes messages in their order; orders for this node that follow each other are started
    /// together.
    async fn take_all(&mut self, batch: &mut Vec<Message>) {
        let mut starts = Vec::new();
        for message in batch.drain(..) {
            let input = match message {
                Message::Order(input) => input,
                Message::Holds(holds) => {
                    self.pass_on(holds).await;
                    continue;
                }
                Message::Ended(ended) => {
                    self.ended(ended).await;
                    continue;
                }
                Message::Progress(attempt, text) => {
                    self.progress(attempt, text).await;
                    continue;
                }
            };
            for effect in self.route(input) {
                match effect {
                    Effect::Start(order, start_by) => starts.push((*order, start_by)),
                    other => {
                        self.start_all(std::mem::take(&mut starts)).await;
                        self.carry_out(other).await;
                    }
                }
            }
        }
        self.start_all(starts).await;
    }

    fn route(&mut self, input: Input) -> Vec<Effect> {
        if let Some(quorum) = &self.options.quorum {
            self.router.see_term(quorum.leadership().borrow().term);
        }
        let now = self.options.clock.steady();
        self.router.take(input, &mut self.orders.connections().clone(), now)
    }

    async fn start_all(&mut self, starts: Vec<(Order, Millis)>) {
        let refused = self.start_ready(starts).await;
        if !refused.is_empty() {
            for effect in self.route(Input::Answers(refused)) {
                self.carry_out(effect).await;
            }
        }
    }

    async fn carry_out(&self, effect: Effect) {
        match effect {
            // They were taken out before, to be started together.
            Effect::Start(..) => {}
            Effect::Cancel(attempt) => {
                let host = self.options.host.clone();
                task::spawn_local(async move { host.cancel(attempt).await });
            }
            Effect::Fence(answer) => {
                let (host, orders) = (self.options.host.clone(), self.orders.clone());
                task::spawn_local(async move {
                    // Without an answer, and for what runs, the leader asks again.
                    if host.fence(answer.attempt.clone()).await == Some(true) {
                        orders.tell(Input::Answers(vec![answer])).await;
                    }
                });
            }
            Effect::Look(uid) => {
                self.options.state.renew(uid).await;
                self.options.host.look(uid);
            }
            Effect::Answer(answers) => self.answer(answers).await,
        }
    }

    /// Takes answers to whoever leads: only that one may still wait for them.
    async fn answer(&self, answers: Vec<Answer>) {
        let count = answers.len();
        let taken = match self.leader() {
            Leader::Me => {
                for answer in answers {
                    // Fails only when the node stops.
                    self.options.updates.send(OrderUpdate::Answer(answer)).await.ok();
                }
                true
            }
            Leader::At(node) => self.orders.connections().up(node.as_ref(), Up::Answers(answers)),
            Leader::Nobody => false,
        };
        if !taken {
            tracing::debug!(count, "results were not collected");
        }
    }

    async fn pass_on(&self, holds: Holds) {
        match self.leader() {
            Leader::Me => {
                // Fails only when the node stops.
                self.options.updates.send(OrderUpdate::Holds(holds)).await.ok();
            }
            Leader::At(node) => {
                self.orders.connections().up(node.as_ref(), Up::Holds(holds));
            }
            Leader::Nobody => {}
        }
    }

    fn leader(&self) -> Leader {
        let Some(quorum) = &self.options.quorum else { return Leader::At(None) };
        if quorum.leadership().borrow().is_me {
            return Leader::Me;
        }
        let status = quorum.status();
        let leader = status.members.into_iter().find(|member| Some(member.id) == status.leader);
        leader.map_or(Leader::Nobody, |leader| Leader::At(Some(leader.name)))
    }

    async fn ended(&mut self, ended: AttemptEnded) {
        let said = match &ended.outcome {
            Ok(()) => Said::Succeeded,
            Err(error) if error.fault == Fault::Cancelled => Said::Abandoned,
            Err(error) => Said::Failed { error: error.text.clone(), permanent: error.permanent },
        };
        match self.router.answer_of(&ended.attempt, said) {
            Some(answer) => self.answer(vec![answer]).await,
            // Fails only when the node stops.
            None => drop(self.options.ends.send(ended).await),
        }
    }

    async fn progress(&mut self, attempt: AttemptId, text: String) {
        let uid = self.router.object_of(&attempt);
        let Some(answer) = self.router.answer_of(&attempt, Said::Progress(text.clone())) else {
            // Fails only when the node stops.
            self.options.updates.send(OrderUpdate::Progress(attempt, text)).await.ok();
            return;
        };
        let (kind, attempt) = (EventKind::AttemptProgressed, Some(attempt));
        let happening = Happening { kind, uid, revision: None, attempt, text };
        self.options.state.record(happening).await;
        self.answer(vec![answer]).await;
    }
}

/// Who leads, seen from here.
enum Leader {
    Me,
    /// By the connection to this parent; `None`: a leaf's only one.
    At(Option<Name>),
    Nobody,
}
