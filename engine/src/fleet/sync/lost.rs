//! Nodes whose parent is gone: they attach elsewhere within a while, or were lost with it.
//!
//! | what happened | nodes that may be lost | unless meanwhile |
//! |---|---|---|
//! | another member is gone | those that it said to be attached to it | it is back |
//! | a relay is gone | those below it | it is attached somewhere |
//! | a relay has attached, here or below | those that were below it before | it is gone |
//! | this member heard what it said in an earlier life | those that were attached to it then | |
//!
//! Each node has the time in which it misses its parent, by its pace, and [`RE_ATTACH_MS`].

use super::{admission_limiter::DEFER_MS_MAX, pace::Pace};
use crate::{
    fleet::Fleet,
    model::{id::Name, time::Millis},
};

/// How long a node that misses its parent may take to attach elsewhere, in milliseconds.
pub const RE_ATTACH_MS: u64 = 2_000 + 2 * DEFER_MS_MAX;
/// How often it has to be looked at, in milliseconds. Whoever is gone or back for less than that
/// is taken for what it was before.
pub const LOOK_MS: u64 = 1_000;

/// Why nodes that a parent said to be attached to it may not be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The parent is a member, and gone.
    Member,
    /// It is a relay, and gone.
    Relay,
    /// It is a relay that has attached, perhaps in another life.
    Back,
    /// It is this member itself, which has heard what it said in an earlier life.
    Own,
}

impl Cause {
    /// Why a node was lost, for people.
    pub fn text(self) -> &'static str {
        match self {
            Self::Member => "its parent is gone and it has not reattached",
            Self::Relay => "its relay is gone and it has not reattached",
            Self::Back => "its relay restarted and it has not reattached",
            Self::Own => "its parent restarted and it has not reattached",
        }
    }

    /// Whether it is still so. `is_here`: whether the parent is attached to this node.
    fn holds(self, fleet: &Fleet, parent: &Name, is_here: bool) -> bool {
        match self {
            Self::Member => !is_here,
            Self::Relay => fleet.node(parent).is_none_or(|node| !fleet.is_up(node.uid)),
            Self::Back => is_here,
            Self::Own => true,
        }
    }
}

/// Nodes that have had their time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Overdue {
    /// Who said that they are attached to it.
    pub parent: Name,
    /// Why they may not be.
    pub cause: Cause,
    /// Those of this pace, or a faster one.
    pub pace: Pace,
}

/// Parents whose nodes are waited for.
#[derive(Debug, Default)]
pub struct Orphans(Vec<Waiting>);

#[derive(Debug)]
struct Waiting {
    parent: Name,
    cause: Cause,
    since: Millis,
    /// How many paces have had their time.
    over: usize,
}

impl Orphans {
    /// Nodes of a parent may be lost from now on.
    pub fn wait(&mut self, parent: Name, cause: Cause, now: Millis) {
        self.0.push(Waiting { parent, cause, since: now, over: 0 });
    }

    /// Whether nobody is waited for.
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Says who has had their time, and forgets those parents of whom it is otherwise. `is_here`:
    /// whether a node is attached to this one.
    pub fn look(
        &mut self,
        fleet: &Fleet,
        is_here: impl Fn(&Name) -> bool,
        now: Millis,
    ) -> Vec<Overdue> {
        let mut overdue = Vec::new();
        self.0.retain_mut(|waiting| {
            let Waiting { parent, cause, since, over } = waiting;
            if !cause.holds(fleet, parent, is_here(parent)) {
                return false;
            }
            let left = Pace::ALL.iter().skip(*over);
            let due = |pace: &&Pace| now.since_ms(*since) >= pace.dead_after_ms() + RE_ATTACH_MS;
            for pace in left.take_while(due) {
                *over += 1;
                overdue.push(Overdue { parent: parent.clone(), cause: *cause, pace: *pace });
            }
            *over < Pace::ALL.len()
        });
        overdue
    }
}
