//! Finds the nodes that cannot prove a change, because they do not run all of it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    model::{id::Uid, inherit, object::Object, path::Path, program, resource, value::Value},
    store::{
        Store,
        staging::{StagedChange, is_idle},
    },
};

/// The [`gaps`] of a node that runs nothing of a change.
const ALL: usize = usize::MAX;

/// The values of a node that determine its [`gaps`]. Most nodes have the same.
fn determinants(node: &Object) -> Vec<(&Path, &Value)> {
    let matters = |(path, _): &(&Path, &Value)| match resource::split(path.as_str()) {
        Some((_, key)) => key == "state" || resource::is_reference(key),
        None => [inherit::MODE, inherit::PROFILES].contains(&path.as_str()),
    };
    node.cfg.iter().filter(matters).collect()
}

/// How many resources and modules of a change, and of those that it restarts or reloads, a node
/// only observes or keeps stopped, and how many of its values it hides.
fn gaps(store: &Store, change: &StagedChange, node: &Arc<Object>) -> usize {
    let Some(schema) = store.catalog().node_schema() else { return 0 };
    let cfg = &store.effective(node).cfg;
    if schema.is_observing(cfg) || change.resources().iter().all(|it| program::is_stopped(cfg, it))
    {
        return ALL;
    }
    let is_idle = |prefix: &str| is_idle(schema, cfg, prefix);
    let (changed, followers) = (change.resources(), resource::followers(cfg, is_idle));
    let refreshed = changed.iter().filter_map(|it| followers.get(*it)).flatten();
    let idle = changed.iter().copied().filter(|it| is_idle(it));
    idle.chain(refreshed.map(|it| it.0.as_str())).collect::<BTreeSet<_>>().len()
        + change.hidden_by(node)
}

/// The nodes of a change that run less of it than one of those that wait for it. That one may be
/// unavailable, so once more than `stage_size` of them run a part of it, they count as canaries.
pub(super) fn poor_canaries(
    store: &Store,
    change: &StagedChange,
    stage_size: usize,
) -> BTreeSet<Uid> {
    let enforced = |uid: &Uid| store.staging().held.get(uid).or_else(|| store.object(*uid));
    let waiting = change.waiting.iter().filter_map(|it| store.object(*it));
    let mut alike = BTreeMap::<_, Vec<&Arc<Object>>>::new();
    for node in waiting.chain(change.trials.keys().filter_map(enforced)) {
        alike.entry((determinants(node), change.hidden_by(node))).or_default().push(node);
    }
    if alike.len() < 2 {
        return BTreeSet::new();
    }
    let groups: Vec<_> = alike.into_values().map(|it| (gaps(store, change, it[0]), it)).collect();
    let waits = |nodes: &[&Arc<Object>]| nodes.iter().any(|it| change.waiting.contains(&it.uid));
    let least = groups.iter().filter(|it| waits(&it.1)).map(|it| it.0).min().unwrap_or(ALL);
    let poor = groups.into_iter().filter(|it| it.0 > least);
    let poor: Vec<_> = poor
        .flat_map(|(gaps, nodes)| nodes.into_iter().map(move |it| (it.uid, gaps == ALL)))
        .collect();
    let exposed = poor.iter().filter(|(uid, is_idle)| !is_idle && change.trials.contains_key(uid));
    let is_bounded = exposed.count() <= stage_size;
    poor.into_iter().filter(|it| is_bounded || it.1).map(|it| it.0).collect()
}
