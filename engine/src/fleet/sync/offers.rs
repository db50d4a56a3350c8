//! What a parent offers a child of the fleet: its own object, what it hosts and what is reached
//! through it; a relay also what those below it may know. A member knows everything already.
//!
//! | when something is to be offered | what follows |
//! |---|---|
//! | this relay does not hold all of it yet | nothing; all of it once it does |
//! | a newer session of the child was heard of: it has moved, or its clock went back | it is over |
//! | the child's node was removed, and one of its name was made | it is over |
//! | a relay that was told all | it is told what has changed |
//! | else | the child is told all |

use std::{collections::BTreeSet, sync::Arc};

use super::{
    frame::Role,
    parent::{Effect, Session},
    subscriptions::{Change, Subscriptions},
    views::RELATED_OBJECTS_MAX,
};
use crate::{
    fleet::Fleet,
    model::{
        id::{Name, SessionEpoch, Uid},
        time::Millis,
    },
    plan::{catalog::Catalog, singleton::QuorumContacts},
};

/// Who is at the lower end of a session.
#[derive(Debug, Clone)]
pub struct Attached {
    /// Its object.
    pub uid: Uid,
    /// Its name.
    pub node: Name,
    /// Its session.
    pub epoch: SessionEpoch,
    /// What it is.
    pub role: Role,
}

/// What was offered in a session.
#[derive(Debug, Default)]
pub struct Offers {
    /// Of whom the child is told.
    pub subscriptions: Subscriptions,
    /// Whether it was told all.
    is_offered: bool,
    /// Whether the child's own object was removed: one of its name may be made.
    object_deleted: bool,
    /// Whether it was said that too many objects count for what the child hosts.
    is_left_out_said: bool,
}

/// What a child is to be told at one moment.
#[derive(Debug)]
pub struct Offer {
    change: Change,
    catalog: Arc<Catalog>,
    contacts: QuorumContacts,
    is_all: bool,
    alarm: Option<String>,
}

impl Offers {
    /// Whether the child was told all at least once.
    pub fn is_offered(&self) -> bool {
        self.is_offered
    }

    /// Whether something may come to be that the child is to be told of, and nothing will say so.
    pub fn lacks(&self) -> bool {
        self.object_deleted || self.subscriptions.lacks()
    }

    /// Gathers what the child is to be told, `changed` being all objects that have changed since
    /// this was asked last; `None`: nothing. An error says why the session is over.
    pub fn gather(
        &mut self,
        child: &Attached,
        fleet: &Fleet,
        changed: &BTreeSet<Uid>,
    ) -> Result<Option<Offer>, &'static str> {
        if child.role == Role::Leaf || !fleet.is_synced(&child.node) {
            // Who says what changes for a leaf hears of it a moment later than the fleet has it.
            self.subscriptions.renew();
        }
        if !fleet.is_synced(&child.node) {
            return Ok(None);
        }
        let change = self.subscriptions.gather(fleet, changed);
        self.object_deleted = fleet.object(child.uid).is_none();
        if fleet.link_epoch(child.uid) > child.epoch {
            return Err("a newer session of it was reported");
        }
        if self.object_deleted && fleet.node(&child.node).is_some() {
            return Err("its node was deleted and created again");
        }
        let was_offered = std::mem::replace(&mut self.is_offered, true);
        Ok(Some(Offer {
            change,
            catalog: fleet.catalog().clone(),
            contacts: fleet.contacts(),
            is_all: !was_offered || child.role == Role::Leaf,
            alarm: self.alarm(&child.node),
        }))
    }

    /// Said once in a session.
    fn alarm(&mut self, node: &Name) -> Option<String> {
        let left_out = self.subscriptions.left_out();
        if left_out == 0 || std::mem::replace(&mut self.is_left_out_said, true) {
            return None;
        }
        Some(format!(
            "the objects on {node} refer to more than {RELATED_OBJECTS_MAX} objects elsewhere: \
             {left_out} are not sent to it, so requirements on them are not met there"
        ))
    }
}

impl Offer {
    /// Has the session tell the child.
    pub fn tell(self, session: &mut Session, hybrid_ms: u64, now: Millis) -> Vec<Effect> {
        let Change { revision, set, gone, sights, newest } = self.change;
        session.gathered(newest.iter().map(|(uid, _)| *uid));
        let mut effects = session.expel_outdated(newest);
        session.declare(&self.catalog);
        session.note_contact(self.contacts, hybrid_ms, now);
        if self.is_all {
            effects.extend(session.offer(revision, set));
            effects.extend(session.offer_views(sights));
        } else {
            effects.extend(session.offer_changes(revision, set, gone));
            effects.extend(session.offer_view_changes(sights));
        }
        effects.extend(self.alarm.map(Effect::Alarm));
        effects
    }
}

impl Fleet {
    /// What a child may be told of the quorum: only with the Cfg that this node has for it by then.
    pub fn contacts_for(&self, child: Option<&Name>) -> QuorumContacts {
        let is_complete = child.is_some_and(|child| self.is_synced(child));
        if is_complete { self.contacts() } else { QuorumContacts::default() }
    }
}
