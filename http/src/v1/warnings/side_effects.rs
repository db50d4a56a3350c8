//! Warnings about resources and machines that a write stops or removes without naming them.

use std::{collections::BTreeMap, sync::Arc};

use kraken_engine::model::{
    batch, inherit,
    manifest::NODE_KIND,
    object::Object,
    resource,
    workload::{CLUSTER, GROUP, MACHINE, TEMPLATE_LABEL, TOSCA},
};
use kraken_engine::store::{Store, workload::template::is_undrainable};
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

/// Whether the group of a machine leaves it alone while it runs.
fn is_spared(store: &Store, machine: &Arc<Object>) -> bool {
    let nodes = store.owned_by(machine.uid).filter(|it| it.key.is_node());
    nodes.chain([machine]).any(|it| it.is_protected() || it.frozen.is_some())
        || is_undrainable(machine)
}

/// Says how many machines a group loses by a smaller size, as after a manifest that is out of date.
pub(super) fn shrinking(write: &Write<'_>, report: &mut Report) {
    let size = |group: &Object| {
        let size = group.cfg.count("/size").unwrap_or_default();
        let size = size.max(group.cfg.count("/sizeMin").unwrap_or_default());
        size.min(group.cfg.count("/sizeMax").unwrap_or(u64::MAX))
    };
    let is_machine = |it: &&Arc<Object>| {
        it.key.kind.as_str() == MACHINE && !it.deleting && it.label(TEMPLATE_LABEL).is_some()
    };
    for (old, new) in write.edits.iter().filter_map(|it| it.before.zip(it.after)) {
        if write.after.workload_kind(&new.key) == Some(GROUP)
            && new.cfg.get("/track/metric").is_none()
        {
            let had =
                size(old).min(write.after.owned_by(new.uid).filter(is_machine).count() as u64);
            let machines = write.after.owned_by(new.uid).filter(is_machine);
            let free = machines.filter(|it| !new.is_protected() && !is_spared(write.after, it));
            let free = free.count() as u64;
            let surplus = had.saturating_sub(size(new));
            if surplus.min(free) > 0 {
                let text = format!("this destroys {} of its {had} machines", surplus.min(free));
                report.object(&new.key, text);
            }
            if surplus > free {
                let text = "it keeps more machines than its size, because they are protected, \
                            frozen, or adopted and cannot be drained";
                report.object(&new.key, text.to_owned());
            }
        }
    }
}

/// Says how many machines go with a deleted group, also with one that is deleted by force.
pub(super) fn deleted_groups(write: &Write<'_>, report: &mut Report) {
    let deleted = write.edits.iter().filter(|it| it.after.is_none_or(|new| new.deleting));
    for group in deleted.filter_map(|it| it.before) {
        let is_lost = |it: &&Arc<Object>| {
            it.key.kind.as_str() == MACHINE
                && !it.deleting
                && write.after.object(it.uid).is_some_and(|new| new.deleting)
        };
        let lost = write.before.owned_by(group.uid).filter(is_lost).count();
        if lost > 0 && write.before.workload_kind(&group.key) == Some(GROUP) {
            report.object(&group.key, format!("this destroys {lost} of its machines"));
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
