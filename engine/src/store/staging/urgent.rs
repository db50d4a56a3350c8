//! Lets a write with `--now` pass the changes that its nodes wait for, without taking those along.

use std::{collections::BTreeMap, sync::Arc};

use super::{steer::permit_resume, undo::carry};
use crate::{
    model::{
        command::Refusal,
        inherit,
        object::Object,
        security::{Pin, View},
        value::Value,
    },
    store::Store,
};

/// The ids of a node's profiles, by name.
fn profiles_of(node: &Object) -> BTreeMap<&str, &str> {
    node.cfg.texts(inherit::PROFILES).map(|id| (id.split('@').next().unwrap_or(id), id)).collect()
}

impl Store {
    /// Refuses a caller who may not resume all rollouts.
    pub(in crate::store) fn permit_urgency(&self, view: &View) -> Result<(), Refusal> {
        let stepping = self.step_policies().filter_map(|it| self.objects.get(&it.uid));
        let mut all = self.governing_objects().chain(stepping);
        all.try_for_each(|it| permit_resume(view, it, "skip the stages of"))
    }

    /// Does the write to what a node enforces while it is held, and to what a revert gives it.
    pub(super) fn overtake(&mut self, before: &Arc<Object>, after: &Arc<Object>, is_undo: bool) {
        let uid = after.uid;
        if let Some(held) = self.staging.held.get(&uid).cloned() {
            let next = self.rebased(&held, before, after);
            let cfg = self.with_departures(self.revision, &held, &next.cfg, is_undo);
            self.staging.held.insert(uid, Arc::new(next.with_cfg(cfg)));
        }
        let mut rollouts = std::mem::take(&mut self.staging.rollouts);
        for change in rollouts.values_mut().flat_map(|it| &mut it.changes) {
            let tried = change.trials.get_mut(&uid).map(|it| &mut it.previous);
            for previous in tried.into_iter().chain(change.exposed.get_mut(&uid)).flatten() {
                *previous = Arc::new(self.rebased(previous, before, after));
            }
        }
        self.staging.rollouts = rollouts;
    }

    /// An earlier version of a node with what a write has changed. A profile of which it has an
    /// earlier version stays so, as the write's version may have a change that is not proven.
    fn rebased(&self, earlier: &Arc<Object>, before: &Arc<Object>, after: &Arc<Object>) -> Object {
        let [from, to, onto] = [before, after, earlier].map(|it| Some(it.clone()));
        let mut next = Object::clone(carry(&from, &to, &onto).0.as_ref().unwrap_or(earlier));
        let [old, new, mut ids] = [before, after, earlier].map(|it| profiles_of(it));
        for name in old.keys().chain(new.keys()) {
            if ids.get(name) == old.get(name) || !old.contains_key(name) {
                ids.remove(name);
                ids.extend(new.get_key_value(name));
            }
        }
        let mut ids = ids.into_values().collect::<Vec<_>>();
        ids.sort_by_key(|id| self.profiles.version(id).map(|it| it.priority));
        next.cfg.put(
            inherit::PROFILES,
            (!ids.is_empty()).then(|| ids.into_iter().map(Value::from).collect()),
        );
        for name in Pin::changed(&before.cfg, &after.cfg) {
            Pin::put(&mut next.cfg, name, Pin::of(&after.cfg, name));
        }
        next
    }
}
