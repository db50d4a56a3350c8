//! The node's own object with instances in place of its prototypes.
//!
//! Expressions are evaluated outside the engine, which takes time. Meanwhile the node goes on with
//! its previous Cfg, as if the new one had not arrived, and so reports nothing about the new one.

use std::sync::Arc;

use super::Fleet;
use crate::model::{expression, id::Uid, object::Object};

/// Which version of its own object a node acts on.
#[derive(Debug, Default)]
pub(super) enum Own {
    /// The one that it was given. It has had no prototype since its start.
    #[default]
    Given,
    /// None, until the first evaluation.
    Awaited,
    Evaluated(Arc<Object>),
}

impl Fleet {
    /// An object as this node and its modules act on it.
    pub fn acted_on(&self, uid: Uid) -> Option<&Arc<Object>> {
        let object = self.object(uid)?;
        match &self.own {
            Own::Evaluated(own) if own.uid == uid => Some(own),
            Own::Awaited | Own::Evaluated(_) if object.is_node(&self.me) => None,
            _ => Some(object),
        }
    }

    /// The uid of this node, if each of its versions has to be evaluated.
    pub fn evaluating(&self) -> Option<Uid> {
        self.nodes.get(&self.me).copied().filter(|_| !matches!(self.own, Own::Given))
    }

    /// Has each version evaluated from the start, as an earlier process has left instances.
    pub fn await_evaluation(&mut self) {
        self.own = Own::Awaited;
    }

    /// Takes the result of an evaluation.
    pub(super) fn set_evaluated(&mut self, mut object: Arc<Object>) {
        if let Some(latest) = self.object(object.uid).filter(|it| it.frozen != object.frozen) {
            Arc::make_mut(&mut object).frozen.clone_from(&latest.frozen);
        }
        self.own = Own::Evaluated(object);
    }

    /// Takes the freeze of the node's own object at once. A thaw waits for a pending evaluation.
    pub(super) fn note_freeze(&mut self, new: &Object) {
        if let Own::Evaluated(own) = &mut self.own
            && (new.frozen.is_some() || own.revision == new.revision)
        {
            Arc::make_mut(own).frozen.clone_from(&new.frozen);
        }
    }

    /// Takes a new version of the node's own object. A freeze does not wait for the evaluation.
    pub(super) fn note_own(&mut self, held: Option<&Arc<Object>>, new: &Object) {
        if matches!(self.own, Own::Given) && expression::prototypes(&new.cfg).next().is_some() {
            self.own = held.cloned().map_or(Own::Awaited, Own::Evaluated);
        }
        if new.frozen.is_some() {
            self.note_freeze(new);
        }
    }
}
