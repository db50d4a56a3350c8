//! Warnings about the machines that a group destroys after a write.

use std::{collections::BTreeSet, sync::Arc};

use kraken_engine::{
    decide::hazards::may_destroy,
    model::{
        id::Uid,
        object::Object,
        workload::{DIGEST, GROUP, MACHINE, TEMPLATE_LABEL},
    },
    store::{Store, workload::spec::size_at},
};

use super::{Report, Write};

fn node_of<'a>(store: &'a Store, machine: &Object) -> Option<&'a Object> {
    store.owned_by(machine.uid).find(|it| it.key.is_node()).map(Arc::as_ref)
}

fn size(group: &Object) -> u64 {
    let size = group.cfg.count("/size").unwrap_or_default();
    let size = size.max(group.cfg.count("/sizeMin").unwrap_or_default());
    size.min(group.cfg.count("/sizeMax").unwrap_or(u64::MAX))
}

/// The machines of a group, also those that are being deleted.
fn machines<'a>(store: &'a Store, group: &Object) -> Vec<&'a Arc<Object>> {
    let is_machine =
        |it: &&Arc<Object>| it.key.kind.as_str() == MACHINE && it.label(TEMPLATE_LABEL).is_some();
    store.owned_by(group.uid).filter(is_machine).collect()
}

fn count<T>(all: impl Iterator<Item = T>) -> u64 {
    all.count() as u64
}

/// Says how many machines a group loses by a smaller size, as after a manifest that is out of date,
/// or by a change of its schedule or metric.
pub(super) fn shrinking(write: &Write<'_>, report: &mut Report) {
    for (old, new) in write.edits.iter().filter_map(|it| it.before.zip(it.after)) {
        if write.after.workload_kind(&new.key) == Some(GROUP) {
            let mut all = machines(write.after, new);
            all.retain(|it| !it.deleting);
            let present = |it| size_at(it, write.scope.now).map(|size| size as u64);
            // A smaller `size` takes effect once no window is open.
            let later = new.cfg.get("/track/metric").is_none().then(|| (size(old), size(new)));
            let losses =
                later.into_iter().chain(present(old).zip(present(new))).map(|(was, is)| {
                    let had = was.min(count(all.iter()));
                    (had.saturating_sub(is), had)
                });
            let (surplus, had) = losses.max().unwrap_or_default();
            let free = count(all.iter().filter(|it| may_destroy(write.after, new, it)));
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

/// The groups for which a write changes the label `protect`: on them, a machine or its node.
fn relabelled_groups(write: &Write<'_>) -> BTreeSet<Uid> {
    let edits = write.edits.iter().filter_map(|it| it.before.zip(it.after));
    let changed = edits.filter(|(old, new)| old.label("protect") != new.label("protect"));
    let owners = |object| {
        std::iter::successors(Some(object), |it: &&Object| Some(&**write.after.object(it.owner?)?))
    };
    let all = changed.flat_map(|it| owners(it.1).take(3));
    all.filter(|it| write.after.workload_kind(&it.key) == Some(GROUP)).map(|it| it.uid).collect()
}

/// Says what a group does to machines that lose their protection.
pub(super) fn unprotected(write: &Write<'_>, report: &mut Report) {
    for uid in relabelled_groups(write) {
        let Some((old, new)) = write.before.object(uid).zip(write.after.object(uid)) else {
            continue;
        };
        let was_free = |machine: &Object| {
            write.before.object(machine.uid).is_some_and(|it| may_destroy(write.before, old, it))
        };
        let all = machines(write.after, new);
        let freed = all.iter().filter(|it| may_destroy(write.after, new, it) && !was_free(it));
        let (deleted, freed): (Vec<&&Arc<Object>>, Vec<_>) = freed.partition(|it| it.deleting);
        // The group takes those first that were free already.
        let kept = count(all.iter().filter(|it| !it.deleting && !was_free(it)));
        let is_tracking = new.cfg.get("/track/metric").is_some();
        let surplus = if is_tracking { 0 } else { kept.saturating_sub(size(new)) };
        let lost = count(deleted.iter()) + surplus.min(count(freed.iter()));
        let outdated = freed.iter().filter(|it| it.label(TEMPLATE_LABEL) != new.cfg.text(DIGEST));
        let outdated = count(outdated).saturating_sub(surplus);
        if lost > 0 {
            report.object(
                &new.key,
                format!("without the label protect=true, it destroys {lost} of its machines"),
            );
        }
        if outdated > 0 {
            let text = format!(
                "without the label protect=true, it may replace {outdated} of its machines, \
                 which have an earlier template"
            );
            report.object(&new.key, text);
        }
    }
}

/// Says how many machines go with a deleted group, also with one that is deleted by force.
pub(super) fn deleted_groups(write: &Write<'_>, report: &mut Report) {
    let deleted = write.edits.iter().filter(|it| it.after.is_none_or(|new| new.deleting));
    let groups = deleted.filter_map(|it| it.before);
    for group in groups.filter(|it| write.before.workload_kind(&it.key) == Some(GROUP)) {
        let is_lost = |it: &&Arc<Object>| {
            it.key.kind.as_str() == MACHINE
                && !it.deleting
                && write.after.object(it.uid).is_some_and(|new| new.deleting)
        };
        let is_held =
            |it: &&Arc<Object>| node_of(write.after, it).is_some_and(|it| it.frozen.is_some());
        let (held, lost): (Vec<_>, Vec<_>) =
            write.before.owned_by(group.uid).filter(is_lost).partition(is_held);
        if !lost.is_empty() {
            report.object(&group.key, format!("this destroys {} of its machines", lost.len()));
        }
        if !held.is_empty() {
            let text = format!("this destroys {} of its machines after `kraken thaw`", held.len());
            report.object(&group.key, text);
        }
    }
}
