//! Warnings about profiles, and about the references between resources.

use std::sync::Arc;

use kraken_engine::{
    model::{
        dsc::Dsc,
        inherit,
        manifest::NODE_KIND,
        object::Object,
        path::Path,
        resource::{self, ResourceType},
        selector::Selector,
        status::Status,
    },
    store::Store,
};

use super::{Finding, OBJECT_SOURCES, Write, report::Report};

/// The remedy for resources that are withheld from an agent of an earlier release.
pub(super) fn old_agent(dsc: &Dsc) -> Option<String> {
    let remedy = "some resources need a newer release; upgrade the node's agent, and its relay";
    Status::of(dsc)?.reason?.contains(inherit::UPGRADE).then(|| remedy.to_owned())
}

/// A node with what it inherits, without which its own settings would look incomplete. Inherited
/// resources are checked when their profile is written, unless the node has resources too.
pub(super) fn with_inherited(store: &Store, node: &Object) -> Option<Object> {
    let cfg = node.cfg.get(inherit::PROFILES).and_then(|_| store.effective_cfg(node))?;
    let is_other = |path: &Path| ResourceType::of(path.as_str()).is_none();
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
        for finding in found
            .into_iter()
            .filter(|it| resource::exists(&profile.cfg, &format!("/node{}", it.prefix)))
        {
            report.object(&profile.key, format!("on {}, {}", node.key.name, finding.text));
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
            "after" | "restartOn" | "reloadOn" => {
                let missing = value.texts().find(|it| resource::resolve(&node.cfg, it).is_empty());
                let Some(missing) = missing else { continue };
                format!("the node has no resource {missing:?}")
            }
            "mode" if has("link") => "a link has no mode".to_owned(),
            _ => continue,
        };
        found.push(Finding::new(path.as_str(), format!("{path} has no effect: {why}")));
    }
}
