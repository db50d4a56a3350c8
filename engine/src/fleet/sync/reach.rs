//! Through which child each node is reached: itself, or a relay that it is below.

use std::collections::{BTreeMap, BTreeSet};

use super::frame::Role;
use crate::{
    fleet::order::in_flight::Connection,
    model::id::{Name, SessionEpoch},
};

/// Most children of one node. More are refused, and try another parent.
pub const CHILDREN_MAX: usize = 18_000;

/// The children of a node and all that is below them. `T` is what the node keeps of each child.
#[derive(Debug)]
pub struct Reach<T> {
    attached: BTreeMap<Name, Child<T>>,
    members: BTreeSet<Name>,
    below: BTreeMap<Name, Below>,
}

/// A child in its newest session.
#[derive(Debug)]
pub struct Child<T> {
    /// The session, as orders name it.
    pub connection: Connection,
    /// The same, as the child names it.
    pub epoch: SessionEpoch,
    /// What the child is.
    pub role: Role,
    /// What the node keeps of it.
    pub with: T,
}

/// A node below a relay.
#[derive(Debug)]
struct Below {
    child: Name,
    connection: Connection,
    epoch: SessionEpoch,
}

impl<T> Default for Reach<T> {
    fn default() -> Self {
        Self { attached: BTreeMap::new(), members: BTreeSet::new(), below: BTreeMap::new() }
    }
}

impl<T> Reach<T> {
    /// Whether a node may attach: there is room, and no session of it here is as new.
    pub fn takes(&self, node: &Name, epoch: SessionEpoch) -> bool {
        let has_room = self.attached.len() < CHILDREN_MAX;
        self.child(node).map_or(has_room, |held| held.epoch < epoch)
            && self.below.get(node).is_none_or(|held| held.epoch < epoch)
    }

    /// A child is attached; this session takes the place of an older one, which is returned.
    pub fn attach(&mut self, node: &Name, child: Child<T>) -> Option<Child<T>> {
        self.below.remove(node);
        if child.role == Role::Member {
            self.members.insert(node.clone());
        } else {
            self.members.remove(node);
        }
        self.attached.insert(node.clone(), child)
    }

    /// A session of a child is over; says whether it was its newest.
    pub fn detach(&mut self, node: &Name, connection: Connection) -> bool {
        let is_newest = self.child(node).is_some_and(|child| child.connection == connection);
        if is_newest {
            self.attached.remove(node);
            self.members.remove(node);
        }
        is_newest
    }

    /// A node is attached below a child, which is a relay; says whether no newer session of it is
    /// below another.
    pub fn arrive(
        &mut self,
        (node, epoch): (&Name, SessionEpoch),
        child: &Name,
        connection: Connection,
    ) -> bool {
        let is_newest = self.below.get(node).is_none_or(|held| held.epoch <= epoch);
        if is_newest {
            self.below.insert(node.clone(), Below { child: child.clone(), connection, epoch });
        }
        is_newest
    }

    /// It is there no longer; says whether that was where it was last.
    pub fn leave(&mut self, node: &Name, connection: Connection) -> bool {
        let is_there = self.below.get(node).is_some_and(|held| held.connection == connection);
        if is_there {
            self.below.remove(node);
        }
        is_there
    }

    /// A child that is attached here itself.
    pub fn child(&self, node: &Name) -> Option<&Child<T>> {
        self.attached.get(node)
    }

    /// Those of them that are members.
    pub fn members(&self) -> &BTreeSet<Name> {
        &self.members
    }

    /// The child through which a node is reached, which may be the node itself. Of a node that is
    /// below a child its own session here is the older one, and over without anybody having
    /// noticed.
    pub fn via(&self, node: &Name) -> Option<&Child<T>> {
        match self.below.get(node) {
            Some(below) => self.attached.get(&below.child),
            None => self.attached.get(node),
        }
    }

    /// Whether a node is attached here, or below a relay that is.
    pub fn has(&self, node: &Name) -> bool {
        self.below.contains_key(node) || self.attached.contains_key(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> Name {
        Name::new(text).unwrap()
    }

    fn child(number: u64, role: Role) -> Child<()> {
        let (connection, epoch) = (Connection(number), SessionEpoch::new(number));
        Child { connection, epoch, role, with: () }
    }

    #[test]
    fn a_node_is_reached_through_its_newest_session() {
        let (leaf, relay, mut reach) = (name("n1"), name("r1"), Reach::default());
        let via = |reach: &Reach<()>| reach.via(&leaf).map(|child| child.connection.0);
        assert!(reach.attach(&leaf, child(1, Role::Leaf)).is_none());
        assert!(reach.attach(&relay, child(2, Role::Relay)).is_none());
        assert_eq!(via(&reach), Some(1));
        assert!(reach.arrive((&leaf, SessionEpoch::new(3)), &relay, Connection(2)));
        assert_eq!(via(&reach), Some(2), "it has moved below the relay");
        assert!(!reach.arrive((&leaf, SessionEpoch::new(2)), &relay, Connection(9)));
        assert!(!reach.leave(&leaf, Connection(9)) && reach.leave(&leaf, Connection(2)));
        assert_eq!(via(&reach), Some(1));
        let older = reach.attach(&leaf, child(4, Role::Leaf));
        assert_eq!(older.map(|older| older.connection), Some(Connection(1)));
        assert!(!reach.detach(&leaf, Connection(1)) && reach.has(&leaf));
        assert!(reach.detach(&leaf, Connection(4)) && !reach.has(&leaf));
    }

    #[test]
    fn what_is_below_a_relay_that_is_gone_is_not_reached() {
        let (leaf, relay, mut reach) = (name("n1"), name("r1"), Reach::default());
        reach.attach(&relay, child(2, Role::Relay));
        reach.arrive((&leaf, SessionEpoch::new(3)), &relay, Connection(2));
        assert!(reach.detach(&relay, Connection(2)));
        assert!(reach.via(&leaf).is_none());
        assert!(
            !reach.takes(&leaf, SessionEpoch::new(3)) && reach.takes(&leaf, SessionEpoch::new(4))
        );
    }

    #[test]
    fn a_full_node_takes_only_newer_sessions_of_its_children() {
        let (mut reach, epoch) = (Reach::default(), SessionEpoch::new);
        for number in 0..CHILDREN_MAX {
            let node = name(&format!("n{number}"));
            assert!(reach.takes(&node, epoch(2)));
            reach.attach(&node, child(2, Role::Leaf));
        }
        assert!(!reach.takes(&name("new"), epoch(2)));
        assert!(!reach.takes(&name("n1"), epoch(2)) && reach.takes(&name("n1"), epoch(3)));
    }
}
