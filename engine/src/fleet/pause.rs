//! A pause: root on a node freezes it there, without the quorum.
//!
//! Only the node's own object is frozen, as by `kraken freeze`. The leader does not know of a pause
//! while the node is disconnected, so a frozen singleton could run twice.

use std::sync::Arc;

use super::Fleet;
use crate::model::{
    id::{Revision, Uid},
    object::{Frozen, Object},
    status::{PAUSE_SCOPE, PAUSED_BY},
    time::Millis,
};

impl Fleet {
    /// Pauses or resumes this node. Returns its object, if that has to be decided again.
    pub(super) fn set_paused(&mut self, is_paused: bool) -> Option<Uid> {
        let has_changed = std::mem::replace(&mut self.is_paused, is_paused) != is_paused;
        let own = self.node(&self.me).filter(|_| has_changed)?.clone();
        let own = self.with_pause(own);
        self.note_freeze(&own);
        self.objects.insert(own.uid, own.clone());
        Some(own.uid)
    }

    /// An object with the freeze of a pause added or removed. A freeze of the quorum stays.
    pub(super) fn with_pause(&self, mut object: Arc<Object>) -> Arc<Object> {
        let is_marked = object.frozen.as_ref().is_some_and(|it| it.scope == PAUSE_SCOPE);
        if self.is_paused && object.frozen.is_none() && object.is_node(&self.me) {
            let (by, scope) = (PAUSED_BY.to_owned(), PAUSE_SCOPE.to_owned());
            Arc::make_mut(&mut object).frozen =
                Some(Frozen { revision: Revision::default(), since: Millis::ZERO, by, scope });
        } else if is_marked && !self.is_paused {
            Arc::make_mut(&mut object).frozen = None;
        }
        object
    }
}
