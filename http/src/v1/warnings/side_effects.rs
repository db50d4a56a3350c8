//! Warnings about resources and servers that a write stops or removes without naming them.

use std::{collections::BTreeMap, sync::Arc};

use kraken_engine::model::{
    batch, inherit,
    manifest::NODE_KIND,
    object::Object,
    resource,
    workload::{CLUSTER, TOSCA},
};
use kraken_engine::store::Store;
use kraken_manifest::kubernetes::tosca::pool_sizes;

use super::{Report, Write, report::list};

/// The resources that a node is to clean up because they leave it; `None` if there are none.
fn cleaned_up(write: &Write<'_>, [old, new]: [&Arc<Object>; 2]) -> Option<String> {
    let schema = write.after.catalog().node_schema()?;
    let (old, new) = (write.before.effective(old), write.after.effective(new));
    let mut prefixes = resource::prefixes(&new.cfg);
    prefixes.retain(|it| {
        resource::is_leaving(&new.cfg, it)
            && resource::is_enforced(&old.cfg, it)
            && schema.resource_type(it).is_some_and(|of| !of.is_absent(&old.cfg, it))
    });
    (!prefixes.is_empty()).then(|| list(prefixes.iter().map(|it| it.trim_matches('/'))))
}

/// Names the resources that leave nodes, as by a label, a selector or a deleted profile.
pub(super) fn departures(write: &Write<'_>, report: &mut Report) {
    // That is what an undo is for.
    if !write.scope.is_undo {
        all_departures(write, report);
    }
}

/// The same for an undo too, whose revision may be mistyped.
pub(super) fn all_departures(write: &Write<'_>, report: &mut Report) {
    let mut known = BTreeMap::new();
    for new in write.after.of_kind(NODE_KIND) {
        let departures = new.cfg.get(inherit::DEPARTURES);
        let is_changed = |it: &&Arc<Object>| it.cfg.get(inherit::DEPARTURES) != departures;
        let Some(old) = departures.and_then(|_| write.before.object(new.uid)).filter(is_changed)
        else {
            continue;
        };
        // Nodes with the same departures lose the same.
        let key = (old.cfg.get(inherit::DEPARTURES), departures);
        if let Some(names) = known.entry(key).or_insert_with(|| cleaned_up(write, [old, new])) {
            report.object(
                &new.key,
                format!(
                    "this takes away {names}; what Kraken started or created is stopped or removed"
                ),
            );
        }
    }
}

/// What a node that leaves its batch scheduler waits for.
const LEAVES_SCHEDULER: &str = "the node leaves its batch scheduler; while it may get jobs, its \
    resources are not removed and nodes() shows its earlier labels; drain it in its scheduler, or \
    set scheduler/driver=none on it";

/// For `why`: the same about an effective node.
pub(super) fn leaving_scheduler(node: &Object) -> Option<String> {
    (batch::is_leaving(&node.cfg) && batch::has_driver(&node.cfg))
        .then(|| LEAVES_SCHEDULER.to_owned())
}

/// Names the nodes that a write takes out of their batch scheduler.
pub(super) fn unscheduled(write: &Write<'_>, report: &mut Report) {
    let is_leaving = |store: &Store, node: &Arc<Object>| {
        node.cfg.get(inherit::DEPARTURES).is_some()
            && leaving_scheduler(&store.effective(node)).is_some()
    };
    for new in write.after.of_kind(NODE_KIND) {
        let Some(old) = write.before.object(new.uid).filter(|it| it.revision != new.revision)
        else {
            continue;
        };
        if is_leaving(write.after, new) && !is_leaving(write.before, old) {
            report.object(&new.key, LEAVES_SCHEDULER.to_owned());
        }
    }
}

/// Says how many servers a created cluster loses by a new template.
pub(super) fn scaling_down(write: &Write<'_>, report: &mut Report) {
    for (old, new) in write.edits.iter().filter_map(|it| it.before.zip(it.after)) {
        let templates = [old, new].map(|it| it.cfg.text(TOSCA).unwrap_or_default());
        if write.after.workload_kind(&new.key) != Some(CLUSTER) || templates[0] == templates[1] {
            continue;
        }
        let [before, after] = templates.map(pool_sizes);
        for (pool, had) in before {
            if let Some(lost) = after.get(&pool).filter(|it| **it < had).map(|it| had - it) {
                let text =
                    format!("this drains and destroys {lost} of the {had} servers of {pool}");
                report.object(&new.key, text);
            }
        }
    }
}
