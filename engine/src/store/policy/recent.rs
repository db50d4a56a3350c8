//! The last intent of an object, and whether it holds a place under the policies for it.

use std::sync::Arc;

use super::{
    gate::Standing,
    ledger::{Opened, PLACE_HELD_MS},
};
use crate::{
    model::{
        batch,
        id::{AttemptId, Name, Uid},
        object::Object,
        time::Millis,
    },
    store::policy::ledger::Cover,
};

/// The last intent of an object in the ledger.
#[derive(Debug)]
pub(super) struct Recent {
    pub(super) opened: Arc<Opened>,
    /// Where the object stood when it was looked at last, if it was since the intent is known.
    pub(super) standing: Option<Standing>,
    /// Whether it keeps its place without a time limit, even if it has failed.
    pub(super) is_out_of_service: bool,
    pub(super) claim: Claim,
}

/// Whether an intent still entitles its object to a place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Claim {
    /// The object has not converged since.
    Held,
    /// An earlier leader opened the intent, so the object may have converged since.
    Presumed,
    /// The object has converged since, and needs a new place for its next disruption.
    Released,
}

impl Recent {
    /// Stands in for the intent of a drain that has left the ledger. Jobs can run for days.
    pub(super) fn expired(uid: Uid, under: Vec<Cover>) -> Self {
        let (module, at) = (Name::constant(batch::MODULE), Millis::ZERO);
        let opened = Opened {
            attempt: AttemptId::derive(&module, 0, 0),
            uid,
            module,
            at,
            closed: true,
            under,
        };
        Self {
            opened: Arc::new(opened),
            standing: None,
            is_out_of_service: false,
            claim: Claim::Released,
        }
    }

    /// Whether its node has converged on a write that takes it out of its batch scheduler. Nothing
    /// resumes such a node, so it holds no place for being drained.
    pub(super) fn has_left_scheduler(&self, node: &Object) -> bool {
        self.standing == Some(Standing::Settled) && batch::is_leaving(&node.cfg)
    }

    /// Whether the object holds a place: its attempt is open, or it has not arrived since.
    pub(super) fn holds(&self, now: Millis) -> bool {
        let lately = self.opened.at.after_ms(PLACE_HELD_MS) > now;
        self.is_out_of_service
            || !self.opened.closed
            || (lately
                && self.claim != Claim::Released
                && matches!(self.standing, None | Some(Standing::UnderWay)))
    }
}
