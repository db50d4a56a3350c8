//! What a node knows of the latest restore or recovery.

use super::Fleet;
use crate::model::{
    id::{Epoch, Revision},
    object::Object,
};

impl Fleet {
    /// The epoch of the Cfg that the node receives.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Sets the epoch of the Cfg that the node receives.
    pub fn set_epoch(&mut self, epoch: Epoch) {
        self.epoch = epoch;
    }

    /// A revision that separates the writes before the latest restore or recovery from those after
    /// it. It is known once the node has received Cfg of that epoch.
    pub fn restored_at(&self) -> Option<Revision> {
        self.epoch.start(self.revision).max(self.epoch_start)
    }

    /// Whether an object was created before the latest restore or recovery, which may have lost
    /// its actual state. An order can arrive before the Cfg, so the time of creation counts too.
    pub fn is_restored(&self, object: &Object) -> bool {
        let is_older = !self.epoch.is_first() && object.created.get() / 1_000 <= self.epoch.get();
        let start = self.restored_at().max(is_older.then(|| self.epoch.revision_floor()));
        start.is_some_and(|it| !object.uid.is_after(it))
    }
}
