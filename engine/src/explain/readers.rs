//! The files that a change of some nodes changes on others, through `nodes()`.

use std::{collections::BTreeMap, sync::Arc};

use super::change::ChangePlan;
use crate::model::{
    inherit,
    manifest::NODE_KIND,
    object::Object,
    template::{self, NodeEntry},
};

impl ChangePlan {
    /// Each file whose template may give another result, by its name and its source, with the
    /// nodes that have it. They have their own Cfg.
    pub fn readers(&self) -> BTreeMap<(String, String), Vec<&Arc<Object>>> {
        let mut changed = Vec::new();
        for change in self.objects.iter().filter(|it| it.object.key.is_node()) {
            let after = Some(&*change.object).filter(|it| !change.removed && !it.deleting);
            let [old, new] =
                [change.before.as_deref(), after].map(|it| it.map(|it| NodeEntry::of(it, None)));
            changed.extend((old != new).then_some((old, new)));
        }
        let (store, mut known, mut found) =
            (&self.scene.store, BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
        for node in
            store.of_kind(NODE_KIND).take_while(|_| !changed.is_empty()).filter(|it| !it.deleting)
        {
            // Nodes without files of their own share the result.
            let own = node.cfg.below("/files/").next().map(|_| node.uid);
            let files = known.entry((node.cfg.get(inherit::PROFILES), own)).or_insert_with(|| {
                let cfg = &store.effective(node).cfg;
                let files =
                    template::templates(cfg).filter(|it| template::reads_changes(it.1, &changed));
                files.map(|it| (it.0.to_owned(), it.1.to_owned())).collect::<Vec<_>>()
            });
            for file in files {
                found.entry(file.clone()).or_default().push(node);
            }
        }
        found
    }
}
