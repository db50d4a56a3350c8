//! The objects that a child holds. A relay has those of thousands of nodes, and finds those of one
//! without looking at the others.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::model::{
    id::{Name, Uid},
    object::Object,
};

#[derive(Debug, Default)]
pub(super) struct Held {
    objects: BTreeMap<Uid, Arc<Object>>,
    /// Each object under the nodes that have it in their charge.
    charges: BTreeSet<(Name, Uid)>,
}

impl Held {
    pub(super) fn get(&self, uid: Uid) -> Option<&Arc<Object>> {
        self.objects.get(&uid)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.objects.values()
    }

    /// The objects that a node hosts, itself among them, and those that are reached through it.
    pub(super) fn of<'a>(&'a self, node: &'a Name) -> impl Iterator<Item = &'a Arc<Object>> {
        let from = self.charges.range((node.clone(), Uid::from_bytes([0; 16]))..);
        from.take_while(move |(of, _)| of == node).filter_map(|(_, uid)| self.objects.get(uid))
    }

    pub(super) fn remove(&mut self, uid: Uid) {
        let Some(object) = self.objects.remove(&uid) else { return };
        for node in object.in_charge_of() {
            self.charges.remove(&(node, uid));
        }
    }
}

impl Extend<Arc<Object>> for Held {
    fn extend<I: IntoIterator<Item = Arc<Object>>>(&mut self, objects: I) {
        for object in objects {
            self.remove(object.uid);
            self.charges.extend(object.in_charge_of().map(|node| (node, object.uid)));
            self.objects.insert(object.uid, object);
        }
    }
}

impl FromIterator<Arc<Object>> for Held {
    fn from_iter<I: IntoIterator<Item = Arc<Object>>>(objects: I) -> Self {
        let mut held = Self::default();
        held.extend(objects);
        held
    }
}
