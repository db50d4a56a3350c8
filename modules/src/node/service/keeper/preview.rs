//! Compares services with a desired state, for previews and drift reports. It changes nothing.

use std::{collections::BTreeMap, sync::Arc};

use kraken_actors::module::{ObjectView, resource::would_fail};
use kraken_engine::model::{id::Name, mutex::lock, resource::inspection::Comparison};

use super::Keeper;
use crate::node::service::{record::Folder, slot::Slot, spec::DesiredSpec};

impl Keeper {
    pub(in crate::node::service) async fn preview(
        &self,
        node: &Arc<ObjectView>,
        prefixes: Vec<String>,
    ) -> BTreeMap<String, Comparison> {
        let mut all = BTreeMap::new();
        for prefix in prefixes {
            let found = match Name::new(prefix.split('/').nth(2).unwrap_or_default()) {
                Ok(name) => self.preview_one(node, name).await,
                Err(error) => Comparison::failed(error),
            };
            all.insert(prefix, found);
        }
        all
    }

    /// The result has no state, because the steps of a service are planned from its reports.
    async fn preview_one(&self, node: &Arc<ObjectView>, name: Name) -> Comparison {
        let Some(should) = node.cfg_text(&format!("/services/{name}/state")) else {
            return Comparison::default();
        };
        let new = || Arc::new(Slot::new(name.clone(), Folder::new(&self.data, &name), &node.cfg));
        let slot = lock(&self.slots).get(&name).cloned().unwrap_or_else(new);
        let mut result = slot.compare(should, &DesiredSpec::read(&name, &node.cfg));
        if should == "RUN"
            && result.refreshes
            && let Err(why) = self.read_launch(&slot, node).await
        {
            result.warnings.push(would_fail(format!("it cannot start: {why}")));
        }
        result
    }
}
