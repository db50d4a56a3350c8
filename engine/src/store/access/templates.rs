//! The permissions needed to change labels that other nodes' templates read through `nodes()`.

use std::collections::{BTreeMap, BTreeSet};

use super::{HIDDEN, forbidden};
use crate::{
    model::{
        command::Refusal,
        id::{Name, Uid},
        inherit,
        object::Object,
        security::{Verb, View},
        state::State,
        template::{self, NodeQueries},
    },
    store::Store,
};

impl Store {
    /// Refuses labels that would change a file on a node that the caller may not update.
    pub(super) fn permit_template_inputs(
        &self,
        view: &View,
        touched: &BTreeMap<Uid, Option<Object>>,
    ) -> Result<(), Refusal> {
        let relabelled: Vec<_> = touched
            .iter()
            .filter_map(|(uid, after)| self.objects.get(uid).zip(after.as_ref()))
            .filter(|(before, after)| after.key.is_node() && before.labels != after.labels)
            .collect();
        if relabelled.is_empty() || view.may(Verb::Update) {
            return Ok(());
        }
        let cause = |cfg: &State| {
            let mut queries = template::of_layer(cfg).filter_map(NodeQueries::of);
            queries.find_map(|it| {
                relabelled.iter().find(|(old, new)| it.depends_on(&old.labels, &new.labels))
            })
        };
        let may_update = |node: &Object| {
            view.grants.iter().any(|it| it.reaches(Verb::Update, &node.key, &node.labels))
        };
        let mut scanned = BTreeSet::new();
        for reader in self.objects.values().filter(|it| it.key.is_node() && !may_update(it)) {
            // While a rollout holds a node, it renders its previous templates.
            for version in self.staging.held.get(&reader.uid).into_iter().chain([reader]) {
                let list = version.cfg.get(inherit::PROFILES).filter(|list| scanned.insert(*list));
                let inherited = self.profiles.listed(list).into_iter().map(|it| &it.values);
                let Some((old, node)) = inherited.chain([&version.cfg]).find_map(cause) else {
                    continue;
                };
                let reader = if self.shows(reader) {
                    reader.key.to_string()
                } else {
                    format!("a {HIDDEN} node")
                };
                let labels = old.labels.keys().chain(node.labels.keys());
                let changed = labels.filter(|it| old.labels.get(*it) != node.labels.get(*it));
                let changed: BTreeSet<_> = changed.map(Name::as_str).collect();
                let changed = Vec::from_iter(changed).join(", ");
                let what = format!(
                    "change labels of {} ({changed}) without update on {reader}, where a template \
                     reads them through nodes()",
                    node.key
                );
                return Err(forbidden(view, &what));
            }
        }
        Ok(())
    }
}
