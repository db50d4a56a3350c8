//! Cfg as it comes to a node, from its parent or from the quorum: all that came together is taken
//! together, so that nothing is decided from a part of it.

use std::{collections::BTreeSet, sync::Arc};

use super::{Fleet, Touched, sync::child::Effect};
use crate::model::{
    dsc::Stamp,
    id::{Name, Revision, Uid},
    object::Object,
    time::Millis,
};

/// What came of Cfg.
#[derive(Debug, Default)]
pub struct CfgUpdate {
    /// Objects as they are now.
    pub set: Vec<Arc<Object>>,
    /// Objects that are no longer here.
    pub gone: Vec<Uid>,
    /// The nodes below a relay of which this is all that it is to hold.
    pub synced: Vec<Name>,
    /// The revision up to which this is all of what the node is to hold.
    pub reached: Option<Revision>,
    /// Contact with the quorum: its moment, and the revision that is to be held for it.
    pub contacts: Option<(Millis, Revision)>,
}

/// What an update has changed.
#[derive(Debug, Default)]
pub struct Updated {
    /// Observations that are to be told, or told again.
    pub touched: Touched,
    /// Objects that are to be looked at.
    pub objects: BTreeSet<Uid>,
}

impl CfgUpdate {
    /// Takes what an effect of a session says of Cfg; gives back every other effect.
    pub fn take(&mut self, effect: Effect) -> Option<Effect> {
        match effect {
            Effect::SetCfg(objects) => self.set.extend(objects),
            Effect::DropCfg(uids) => self.gone.extend(uids),
            Effect::Synced(nodes) => self.synced.extend(nodes),
            Effect::Reached(revision) => self.reached = Some(revision),
            Effect::QuorumContact(at, revision) => self.contacts = Some((at, revision)),
            other => return Some(other),
        }
        None
    }

    /// Whether nothing came.
    pub fn is_empty(&self) -> bool {
        let Self { set, gone, synced, reached, contacts } = self;
        let is_told = !set.is_empty() || !gone.is_empty() || !synced.is_empty();
        !is_told && reached.is_none() && contacts.is_none()
    }

    /// The moment beyond which the node's clock has to be: earlier hosts of these objects have said
    /// something up to then.
    pub fn floor_ms(&self) -> u64 {
        self.set.iter().map(|object| object.tenure.floor_ms).max().unwrap_or_default()
    }
}

impl Fleet {
    /// Takes what came of Cfg; `stamp` is that of what the node says to it.
    pub fn update(&mut self, update: CfgUpdate, stamp: &Stamp, now: Millis) -> Updated {
        let CfgUpdate { set, gone, synced, reached, contacts } = update;
        let mut updated = Updated::default();
        for uid in gone {
            updated.objects.extend(self.guests_of(uid));
            self.remove_object(uid);
            updated.objects.insert(uid);
        }
        let uids: Vec<Uid> = set.iter().map(|object| object.uid).collect();
        let own = set.iter().filter(|object| object.is_in_charge_of(&self.me));
        let own: Vec<Uid> = own.map(|object| object.uid).collect();
        let mut touched = Vec::new();
        for object in set {
            // What was said of it before it was known, as that it is attached, is told now.
            touched.extend(self.set_object(object).paths);
        }
        touched.extend(self.see_nothing(own, stamp, now).paths);
        updated.objects.extend(uids);
        if !synced.is_empty() {
            touched.extend(self.set_synced(synced).paths);
        }
        if let Some(revision) = reached {
            updated.objects.extend(self.set_revision(revision, now));
        }
        if let Some((at, revision)) = contacts {
            updated.objects.extend(self.note_contact(at, revision, now));
        }
        updated.touched.paths.extend(touched);
        updated
    }
}
