//! Warnings about profiles, and about the references between resources.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kraken_engine::{
    model::{
        inherit, manifest::NODE_KIND, object::Object, path::Path, resource, selector::Selector,
    },
    store::Store,
};

use super::{Finding, OBJECT_SOURCES, Write, report::Report};

/// A node with what it inherits, without which its own settings would look incomplete. Inherited
/// resources are checked when their profile is written, unless the node has resources too.
pub(super) fn with_inherited(store: &Store, node: &Object) -> Option<Object> {
    let cfg = node.cfg.get(inherit::PROFILES).and_then(|_| store.effective_cfg(node))?;
    let is_other = |path: &Path| {
        store.catalog().node_schema().is_none_or(|it| it.resource_type(path.as_str()).is_none())
    };
    Some(node.with_cfg(if node.cfg.iter().all(|it| is_other(it.0)) {
        cfg.filtered(is_other)
    } else {
        cfg
    }))
}

/// Checks a written profile on the first node that it selects.
pub(super) fn inherited(write: &Write<'_>, report: &mut Report) {
    let store = write.after;
    for profile in write
        .edits
        .iter()
        .filter_map(|it| it.after)
        .filter(|it| store.catalog().is_profile(&it.key.kind))
    {
        let selector = profile.cfg.text("/selector").and_then(|it| it.parse::<Selector>().ok());
        let selects =
            |node: &&Arc<Object>| selector.as_ref().is_none_or(|it| it.matches(&node.labels));
        let Some(node) = store.of_kind(NODE_KIND).find(selects) else {
            report.object(&profile.key, "it selects no node yet".to_owned());
            continue;
        };
        let (node, mut found) = (store.effective(node), Vec::new());
        for source in OBJECT_SOURCES {
            source(store, &node, &mut found);
        }
        found.retain(|it| !it.is_of_expression(&node.cfg));
        for finding in found
            .into_iter()
            .filter(|it| resource::exists(&profile.cfg, &format!("/node{}", it.prefix)))
        {
            report.object(&profile.key, format!("on {}, {}", node.key.name, finding.text));
        }
    }
}

/// The changed nodes before and after a write. One stands for all that inherit the same change.
fn changed_nodes<'a>(write: &'a Write<'_>) -> impl Iterator<Item = [&'a Arc<Object>; 2]> {
    let mut compared = BTreeSet::new();
    write.after.of_kind(NODE_KIND).filter_map(move |new| {
        let old = write.before.object(new.uid).filter(|it| it.revision != new.revision)?;
        let profiles =
            [(old, inherit::PROFILES), (new, inherit::PROFILES), (new, inherit::DEPARTURES)]
                .map(|(node, path)| node.cfg.get(path));
        (!old.has_same_own_values(new) || compared.insert(profiles)).then_some([old, new])
    })
}

/// The effects that a rollback or an undo does not take back.
pub(super) fn not_undone(write: &Write<'_>, report: &mut Report) {
    let Some(schema) = write.after.catalog().node_schema().filter(|_| write.scope.is_undo) else {
        return;
    };
    for [old, new] in changed_nodes(write) {
        let (old, new) = (write.before.effective(old), write.after.effective(new));
        for part in resource::irreversible(schema, &old.cfg, &new.cfg) {
            report.general(format!("the effects of {part} are not undone"));
        }
        if schema.is_observing(&old.cfg) && schema.is_observing(&new.cfg) {
            report.general("nothing is restored on a node that stays in observe mode".to_owned());
        }
    }
}

/// The resources that a rollback restores although they have left before it.
pub(super) fn restored_late(write: &Write<'_>, report: &mut Report) {
    for [old, new] in changed_nodes(write).take_while(|_| write.scope.is_undo) {
        let (old, new) = (write.before.effective(old), write.after.effective(new));
        // The tombstone of its removal stays until the leader has seen the node converge.
        let has_left = |it: &str| {
            !resource::exists(&old.cfg, it)
                || resource::is_leaving(&old.cfg, it) && !resource::is_restored(&old.cfg, it)
        };
        let mut prefixes = resource::prefixes(&new.cfg);
        prefixes.retain(|it| resource::is_restored(&new.cfg, it) && has_left(it));
        if !prefixes.is_empty() {
            let names = super::report::list(prefixes.iter().map(|it| it.trim_matches('/')));
            report.general(format!(
                "this also restores any saved originals of {names}, which Kraken managed earlier"
            ));
        }
    }
}

/// The nodes on which a write keeps an earlier undo from restoring resources.
pub(super) fn overtaken_undo(write: &Write<'_>, report: &mut Report) {
    let mut known = BTreeMap::new();
    for new in write.after.of_kind(NODE_KIND).take_while(|_| !write.scope.is_undo) {
        let old = write.before.object(new.uid).filter(|it| it.revision != new.revision);
        let Some(old) = old.filter(|it| it.cfg.get(inherit::DEPARTURES).is_some()) else {
            continue;
        };
        let key =
            [(old, inherit::DEPARTURES), (new, inherit::DEPARTURES), (new, inherit::PROFILES)]
                .map(|(node, path)| node.cfg.get(path));
        let own = (!old.has_same_own_values(new)).then_some(new.uid);
        let names = known
            .entry((key, own))
            .or_insert_with(|| write.after.dropped_from_undo(new, write.before, old));
        if !names.is_empty() {
            let text = format!(
                "it has not confirmed an earlier undo, which after this write no longer restores \
                 {}; `kraken resource saved NODE RESOURCE` finds the originals",
                super::report::list(&*names)
            );
            report.object(&new.key, text);
        }
    }
}

/// The changes of enforcing profiles that a profile in observe mode holds back.
pub(super) fn only_observed(write: &Write<'_>, report: &mut Report) {
    let observes = |it: &Object| it.cfg.text(inherit::MODE) == Some(inherit::OBSERVE);
    if !write.after.of_kind(inherit::PROFILE_KIND).any(|it| observes(it)) {
        return;
    }
    let written = write.edits.iter().filter_map(|it| it.after);
    let profiles: Vec<_> = written
        .filter(|it| write.after.catalog().is_profile(&it.key.kind) && !observes(it))
        .collect();
    for [_, node] in changed_nodes(write).filter(|it| !profiles.is_empty() && !observes(it[1])) {
        let node = write.after.effective(node);
        let mut prefixes = resource::prefixes(&node.cfg);
        prefixes.retain(|prefix| {
            resource::is_observed(&node.cfg, prefix)
                && profiles.iter().any(|it| resource::exists(&it.cfg, &format!("/node{prefix}")))
        });
        if !prefixes.is_empty() {
            let names = super::report::list(prefixes.iter().map(|it| it.trim_matches('/')));
            report.general(format!("a profile in observe mode keeps {names} from being enforced"));
        }
    }
}

/// The enforced resources that a profile in observe mode takes over.
pub(super) fn suspended(write: &Write<'_>, report: &mut Report) {
    let observes = |it: &Arc<Object>| it.cfg.text(inherit::MODE) == Some(inherit::OBSERVE);
    if write.scope.is_undo || !write.after.of_kind(inherit::PROFILE_KIND).any(observes) {
        return;
    }
    for [old, new] in changed_nodes(write).filter(|it| !observes(it[1])) {
        let (old, new) = (write.before.effective(old), write.after.effective(new));
        let mut prefixes = resource::prefixes(&old.cfg);
        prefixes.retain(|it| {
            resource::is_observed(&new.cfg, it) && resource::is_enforced(&old.cfg, it)
        });
        if !prefixes.is_empty() {
            let names = super::report::list(prefixes.iter().map(|it| it.trim_matches('/')));
            report.general(format!("a profile in observe mode ends the enforcement of {names}"));
        }
    }
}

/// References to resources that the node does not have, and settings that exclude each other.
pub(super) fn references(store: &Store, node: &Object, found: &mut Vec<Finding>) {
    let Some(schema) = node.key.is_node().then(|| store.catalog().node_schema()).flatten() else {
        return;
    };
    for (path, value) in node.cfg.iter().filter(|it| schema.resource_type(it.0.as_str()).is_some())
    {
        let Some((prefix, key)) = resource::split(path.as_str()) else { continue };
        let has = |key| node.cfg.get(&format!("{prefix}{key}")).is_some();
        let why = match key {
            _ if resource::is_reference(key) && !resource::is_leaving(&node.cfg, prefix) => {
                let fault = |reference: &str| {
                    let of =
                        schema.resource_type(&format!("/{}", reference.trim_start_matches('/')));
                    let notifies = resource::NOTIFY_KEYS.iter().any(|it| it.0 == key);
                    match key {
                        _ if resource::resolve(&node.cfg, reference).is_empty() => {
                            Some(format!("the node has no resource {reference:?}"))
                        }
                        "after" => None,
                        _ if notifies => of
                            .is_none_or(|it| !it.refresh)
                            .then(|| format!("{reference} cannot be notified")),
                        _ => of
                            .is_none_or(|it| it.process && !it.refresh)
                            .then(|| format!("{reference} cannot be watched")),
                    }
                };
                let Some(why) = value.texts().find_map(fault) else { continue };
                why
            }
            "mode" if has("link") => "a link has no mode".to_owned(),
            _ => continue,
        };
        found.push(Finding::new(path.as_str(), format!("{path} has no effect: {why}")));
    }
}
