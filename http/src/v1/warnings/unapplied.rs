//! Warns of removals and revocations that leave a node's Cfg before the node has made them.

use std::{cell::LazyCell, collections::BTreeMap, sync::Arc};

use kraken_engine::{
    model::{
        dsc::Dsc,
        id::Uid,
        inherit,
        manifest::NODE_KIND,
        object::Object,
        resource,
        schema::{Goal, Schema},
    },
    store::Store,
};

use super::{Report, report::list};

/// The revocations that a write takes from a node's Cfg, each with its goal.
fn dropped(schema: &Schema, [old, new]: [Arc<Object>; 2]) -> Vec<(String, Goal)> {
    let prefixes = resource::dropped_revocations(schema, &old.cfg, &new.cfg).into_iter();
    let goal = |it: &str| schema.goal(&old.cfg.section(it), false);
    prefixes.map(|it| (it.trim_matches('/').to_owned(), goal(it))).collect()
}

/// `seen` is called only if the write drops a revocation.
pub(crate) fn revocations(
    (before, after): (&Store, &Store),
    seen: impl FnOnce() -> BTreeMap<Uid, Arc<Dsc>>,
) -> Vec<String> {
    let Some(schema) = after.catalog().node_schema() else { return Vec::new() };
    let (seen, mut known) = (LazyCell::new(seen), BTreeMap::new());
    Report::collect(|report| {
        for new in after.of_kind(NODE_KIND).filter(|it| !it.deleting) {
            let Some(old) = before.object(new.uid).filter(|it| it.revision != new.revision) else {
                continue;
            };
            // Nodes with the same profiles and resources lose the same.
            let key = [old, new].map(|it| {
                let own = it.cfg.iter().filter(|it| schema.resource_type(it.0.as_str()).is_some());
                (it.cfg.get(inherit::PROFILES), own.collect::<Vec<_>>())
            });
            let find = || dropped(schema, [before.effective(old), after.effective(new)]);
            let pending = known.entry(key).or_insert_with(find).iter().filter(|(_, goal)| {
                // A node whose agent has never reported has nothing to revoke.
                let dsc = seen.get(&new.uid).filter(|it| it.section("/host/").next().is_some());
                dsc.is_some_and(|dsc| goal.iter().any(|it| dsc.value(it.0.as_str()) != Some(it.1)))
            });
            let names = list(pending.map(|it| it.0.as_str()));
            if !names.is_empty() {
                let text = format!(
                    "{names} is not yet as declared there, and will no longer be managed, so a \
                     removal or a revocation is lost; keep it declared until the node has converged"
                );
                report.object(&new.key, text);
            }
        }
    })
}
