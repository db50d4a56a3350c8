//! The connections to the children and parents that are attached now: bounded queues that their
//! sessions take from.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use kraken_engine::{
    fleet::{
        order::{
            Answer, Holds, LookAt, Order, Recall, Said, in_flight::Connection, router::Children,
        },
        sync::{
            frame::{Left, Role},
            reach::{Child, Reach},
        },
    },
    model::id::{Name, SessionEpoch},
};
use tokio::sync::mpsc;

use super::{DOWN_QUEUE_MAX, UP_QUEUE_MAX};

/// What goes down to a child. It is queued in a box, as even an empty queue has room for 32.
#[derive(Debug)]
pub(crate) enum Down {
    Order(Box<Order>),
    Recall(Recall),
    Look(LookAt),
    /// A session of the node or of one below it is over: there is a newer one.
    Expel(Left, SessionEpoch),
}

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
    children: Reach<mpsc::Sender<Box<Down>>>,
    /// Counts the sessions that were opened.
    opened: u64,
    /// By the member at the other end; a leaf's only one by no name.
    parents: BTreeMap<Option<Name>, mpsc::Sender<Up>>,
}

/// The queue of one session of a child.
#[derive(Debug)]
pub(crate) struct ChildConnection {
    /// Its number.
    pub(crate) id: Connection,
    /// What goes down to the child.
    pub(crate) taken: mpsc::Receiver<Box<Down>>,
}

impl Connections {
    fn open(&self) -> MutexGuard<'_, Open> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A child is attached; its newest session takes the place of an older one.
    pub(crate) fn child(&self, node: &Name, role: Role, epoch: SessionEpoch) -> ChildConnection {
        let (sender, taken) = mpsc::channel(DOWN_QUEUE_MAX);
        let mut open = self.open();
        open.opened += 1;
        let connection = Connection(open.opened);
        open.children.attach(node, Child { connection, epoch, role, with: sender });
        ChildConnection { id: connection, taken }
    }

    /// A session of a child is over: takes what was not sent any more. Nothing is changed where a
    /// newer session has taken its place.
    pub(crate) fn child_gone(&self, node: &Name, connection: &mut ChildConnection) -> Vec<Order> {
        self.open().children.detach(node, connection.id);
        connection.taken.close();
        let mut unsent = Vec::new();
        while let Ok(down) = connection.taken.try_recv() {
            if let Down::Order(order) = *down {
                unsent.push(*order);
            }
        }
        unsent
    }

    /// A node is attached in a session below a child, which is a relay, in its session on this
    /// connection; says whether no newer one is below another.
    pub(crate) fn child_below(
        &self,
        session: (&Name, SessionEpoch),
        child: &Name,
        connection: Connection,
    ) -> bool {
        self.open().children.arrive(session, child, connection)
    }

    /// Whether a node is below a child in a session that is not older.
    pub(crate) fn is_below_since(&self, node: &Name, epoch: SessionEpoch) -> bool {
        self.open().children.is_below_since(node, epoch)
    }

    /// It is no longer; says whether that was where it was last.
    pub(crate) fn child_below_gone(&self, node: &Name, connection: Connection) -> bool {
        self.open().children.leave(node, connection)
    }

    /// Whether a node is attached here, or below a relay that is.
    pub(crate) fn has_child(&self, node: &Name) -> bool {
        self.open().children.has(node)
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
            Blocked::Full => Said::Busy(format!("too much waits for {first}")),
        })
    }

    fn send_recall(&mut self, first: &Name, recall: Recall) {
        self.down(first, Down::Recall(recall)).ok();
    }

    fn send_look(&mut self, first: &Name, look: LookAt) {
        self.down(first, Down::Look(look)).ok();
    }

    fn has(&self, node: &Name) -> bool {
        self.has_child(node)
    }
}
