//! The connections to the children and parents that are attached now: bounded queues that their
//! sessions take from.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
};

use kraken_engine::{
    fleet::{
        node::downlink::Down,
        order::{
            Answer, Holds, LookAt, Order, Recall, Said, in_flight::Connection, router::Children,
        },
        sync::reach::Reach,
    },
    model::{id::Name, mutex::lock},
};
use tokio::sync::mpsc;

use super::UP_QUEUE_MAX;

/// What goes down to a child is queued in a box, as even an empty queue has room for 32.
pub(crate) type DownQueue = mpsc::Sender<Box<Down>>;

/// What goes up to a parent.
#[derive(Debug)]
pub(crate) enum Up {
    Answers(Vec<Answer>),
    Holds(Holds),
}

/// The connections that are open. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Connections(Arc<Mutex<Open>>);

#[derive(Debug, Default)]
struct Open {
    children: Reach<DownQueue>,
    /// Counts the sessions that were opened.
    opened: u64,
    /// By the member at the other end; a leaf's only one by no name.
    parents: BTreeMap<Option<Name>, mpsc::Sender<Up>>,
}

impl Connections {
    fn open(&self) -> MutexGuard<'_, Open> {
        lock(&self.0)
    }

    /// A number for a connection that was accepted.
    pub(crate) fn number(&self) -> Connection {
        let mut open = self.open();
        open.opened += 1;
        Connection(open.opened)
    }

    /// Lends who is attached.
    pub(crate) fn with_children<R>(&self, work: impl FnOnce(&mut Reach<DownQueue>) -> R) -> R {
        work(&mut self.open().children)
    }

    /// The members that are attached.
    pub(crate) fn members(&self) -> BTreeSet<Name> {
        self.open().children.members().clone()
    }

    /// Sends something down; says by which connection, or why that cannot be.
    pub(crate) fn down(&self, node: &Name, what: Down) -> Result<Connection, Blocked> {
        let open = self.open();
        let child = open.children.via(node);
        let (connection, sender) =
            child.map(|child| (child.connection, child.with.clone())).ok_or(Blocked::Gone)?;
        drop(open);
        sender.try_send(Box::new(what)).map(|()| connection).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => Blocked::Full,
            mpsc::error::TrySendError::Closed(_) => Blocked::Gone,
        })
    }

    /// An uplink begins.
    pub(crate) fn parent(&self, toward: Option<Name>) -> mpsc::Receiver<Up> {
        let (sender, taken) = mpsc::channel(UP_QUEUE_MAX);
        self.open().parents.insert(toward, sender);
        taken
    }

    /// Sends something up; tells whether it was taken.
    pub(crate) fn up(&self, toward: Option<&Name>, what: Up) -> bool {
        let sender = self.open().parents.get(&toward.cloned()).cloned();
        sender.is_some_and(|sender| sender.try_send(what).is_ok())
    }
}

/// Why something cannot be sent down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Blocked {
    /// The child is not attached here.
    Gone,
    /// Too much waits for it.
    Full,
}

impl Children for Connections {
    fn send_order(&mut self, first: &Name, order: &Order) -> Result<Connection, Said> {
        let sent = self.down(first, Down::Order(Box::new(order.clone())));
        sent.map_err(|blocked| match blocked {
            Blocked::Gone => Said::Declined(format!("{first} is not attached")),
            Blocked::Full => Said::Busy(format!("the send queue for {first} is full")),
        })
    }

    fn send_recall(&mut self, first: &Name, recall: Recall) {
        self.down(first, Down::Recall(recall)).ok();
    }

    fn send_look(&mut self, first: &Name, look: LookAt) {
        self.down(first, Down::Look(look)).ok();
    }

    fn has(&self, node: &Name) -> bool {
        self.open().children.has(node)
    }
}
