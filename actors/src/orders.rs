//! Orders between nodes: what a leader decided, on its way to the node that carries it out, and
//! what became of it, on the way back to whoever leads now.
//!
//! One task on every node (`driver`), which never waits for a child, a parent or a module, so that
//! none can hold up the orders of another: what a full queue does not take is answered as busy.
//! What it does with each is decided by `kraken_engine::fleet::order::router`, until when an order
//! may be started by `kraken_engine::fleet::sync::orders`.
//!
//! The task ends with the node. What it knows of attempts in hand is lost then, and so are they.

mod connections;
mod driver;
mod starting;

pub(crate) use kraken_engine::fleet::{node::reconciler::OrderUpdate, order::router::Input};
use kraken_engine::{fleet::order::Holds, model::id::AttemptId};
use tokio::sync::mpsc;

pub(crate) use self::{
    connections::{Connections, DownQueue, Up},
    driver::{DriverOptions, start},
};
use crate::host::AttemptEnded;

/// What waits for the task; at the bound those who tell it wait.
pub(crate) const ORDERS_QUEUE_MAX: usize = 8_192;
/// Orders that wait for one child's session; at the bound an order is answered as busy.
pub(crate) const DOWN_QUEUE_MAX: usize = 4_096;
/// Times that answers were given for one parent and wait for it to be there; at the bound an answer
/// is dropped.
pub(crate) const UP_QUEUE_MAX: usize = 65_536;

/// What the task is told.
#[derive(Debug)]
pub(crate) enum Message {
    /// Something about an order.
    Order(Input),
    /// A child said what it has in hand.
    Holds(Holds),
    /// Here an attempt ended.
    Ended(AttemptEnded),
    /// Here an attempt moves on.
    Progress(AttemptId, String),
}

impl From<Input> for Message {
    fn from(input: Input) -> Self {
        Self::Order(input)
    }
}

/// Speaks to the task. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Orders {
    messages: mpsc::Sender<Message>,
    connections: Connections,
}

impl Orders {
    /// A handle, and what its task takes from.
    pub(crate) fn new() -> (Self, mpsc::Receiver<Message>) {
        let (messages, taken) = mpsc::channel(ORDERS_QUEUE_MAX);
        (Self { messages, connections: Connections::default() }, taken)
    }

    /// Tells the task; waits while it has too much to do.
    pub(crate) async fn tell(&self, message: impl Into<Message>) {
        if self.messages.send(message.into()).await.is_err() {
            tracing::debug!("an order arrived after the node stopped");
        }
    }

    /// Tells the task, unless it has too much to do; says whether it took it.
    pub(crate) fn try_tell(&self, input: Input) -> bool {
        self.messages.try_send(input.into()).is_ok()
    }

    /// The connections to children and parents.
    pub(crate) fn connections(&self) -> &Connections {
        &self.connections
    }
}
