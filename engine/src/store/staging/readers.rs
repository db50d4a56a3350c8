//! A node proves a secret or a list of nodes only while it reads that.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    StagedChange,
    change::{Loss, Unit},
    difference::is_context,
    node_lists, secrets,
};
use crate::{
    model::{inherit, object::Object, security::Pin, state::State, template},
    store::Store,
};

/// Whether a unit stands for a secret or an entry of the node list.
pub(super) fn is_input(unit: &Unit) -> bool {
    [node_lists::UNIT_PREFIX, secrets::UNIT_PREFIX].iter().any(|it| unit.0.as_str().starts_with(it))
}

fn secret_of(unit: &Unit) -> Option<&str> {
    unit.0.as_str().strip_prefix(secrets::UNIT_PREFIX)
}

impl StagedChange {
    /// Whether it has stages to pass, and changes nothing but the inputs of templates and files.
    fn is_of_inputs(&self) -> bool {
        self.is_staged()
            && self.units.iter().all(|it| is_input(it) || is_context(&it.0))
            && self.units.iter().any(is_input)
    }
}

impl Store {
    /// Takes a node that is about to be released out of the changes whose inputs it no longer
    /// reads. Its `cfg` loses their versions, so it gets the proven ones if it reads them again.
    pub(super) fn leave_unread_inputs(&mut self, node: &Arc<Object>, cfg: &mut State) {
        let uid = node.uid;
        let has_it = |it: &StagedChange| {
            (it.waiting.contains(&uid) || it.trials.contains_key(&uid)) && it.is_of_inputs()
        };
        let schema = self.catalog.node_schema().filter(|_| self.staging.changes().any(has_it));
        let Some((schema, wanted)) = schema.map(|it| (it, self.effective(node))) else { return };
        let used: BTreeSet<_> =
            template::secrets_of(schema, &wanted.cfg).into_iter().map(|it| it.1).collect();
        let reads_list =
            template::templates(&wanted.cfg).any(|it| template::mentions(it.1, "nodes"));
        let is_read = |unit: &Unit| match secret_of(unit) {
            Some(name) => used.iter().any(|it| it.as_str() == name),
            None => reads_list && is_input(unit),
        };
        for rollout in self.staging.rollouts.values_mut() {
            let is_unread = |it: &StagedChange| has_it(it) && !it.units.iter().any(is_read);
            if rollout.changes.iter().any(is_unread) {
                let awaited = rollout.changes.iter().filter(|it| it.waiting.contains(&uid));
                rollout.hides_inputs.extend(awaited.filter(|it| !is_unread(it)).map(|it| it.write));
            }
            for change in rollout.changes.iter_mut().filter(|it| is_unread(it)) {
                change.stop_waiting(uid);
                if let Some(trial) = change.trials.get_mut(&uid) {
                    trial.loss = Some(Loss::Hidden);
                }
                for name in change.units.iter().filter_map(secret_of) {
                    Pin::put(cfg, name, None);
                }
                if change.has_list() {
                    cfg.put(inherit::NODES, None);
                }
            }
        }
    }
}
