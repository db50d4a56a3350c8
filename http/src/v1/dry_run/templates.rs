//! Finds the templates that a write would leave unrenderable.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kraken_engine::{
    explain::change::{ChangePlan, ObjectChange},
    model::{inherit, object::Object, state::State, template},
    store::Store,
};

use super::{instances::Evaluated, preview::changed, resources::processes_secret};
use crate::v1::{contents, evaluation::has_prototypes};

/// Most templates that one plan renders in order to find errors.
const TRIED_TEMPLATES_MAX: usize = 2_000;
/// Most nodes that it tries besides those that it shows in detail.
const TRIED_NODES_MAX: usize = 256;

/// A node with its effective Cfg, before and after the write.
type Transition = (Option<Arc<Object>>, Arc<Object>);

/// The nodes to try. Those that differ from all before them in their profiles or the keys of their
/// labels come first, because a template is most likely to fail there.
fn sample(before: &Store, plan: &ChangePlan, evaluated: &Evaluated) -> Vec<Transition> {
    let store = &plan.scene.store;
    let nodes = plan.objects.iter().filter(|it| it.object.key.is_node() && !it.removed);
    let (brief, detailed): (Vec<&ObjectChange>, Vec<_>) = nodes.partition(|it| it.is_brief);
    let mut kinds = BTreeSet::new();
    let (unusual, usual): (Vec<&ObjectChange>, Vec<_>) = brief.into_iter().partition(|it| {
        let Object { cfg, labels, .. } = &*it.object;
        let profiles: Vec<&str> = cfg.texts(inherit::PROFILES).collect();
        kinds.len() < TRIED_NODES_MAX && kinds.insert((profiles, labels.keys().collect::<Vec<_>>()))
    });
    let effective = |change: &ObjectChange| {
        let uid = change.object.uid;
        evaluated.get(&uid).cloned().or_else(|| {
            let new =
                Some(store.effective(store.object(uid)?)).filter(|it| !has_prototypes(&it.cfg))?;
            Some((before.object(uid).map(|it| before.effective(it)), new))
        })
    };
    let others = unusual.into_iter().chain(usual).take(TRIED_NODES_MAX).filter_map(effective);
    detailed.iter().map(|it| (it.before.clone(), it.object.clone())).chain(others).collect()
}

/// The changed templates that fail, each for the first node. One that lacks only the facts of a
/// node that has not reported yet does not count.
pub(super) fn unrenderable(
    before: &Store,
    plan: &ChangePlan,
    evaluated: &Evaluated,
) -> Vec<String> {
    let (scene, empty) = (&plan.scene, State::new());
    let Some(schema) = scene.store.catalog().node_schema() else { return Vec::new() };
    let nodes = sample(before, plan, evaluated);
    let (mut all, mut errors) = (Vec::new(), BTreeMap::new());
    for (old, node) in &nodes {
        let node = &**node;
        let changed =
            LazyCell::new(|| changed(schema, old.as_ref().map_or(&empty, |it| &it.cfg), &node.cfg));
        let has_facts = || scene.dsc(node.uid).section("/host/").next().is_some();
        let is_due = |(prefix, key, source): &(&str, &str, &str)| {
            changed.contains(prefix)
                && schema.resource_type(prefix).is_some_and(|it| !it.is_absent(&node.cfg, prefix))
                && (!template::mentions(source, "facts") || has_facts())
                && !processes_secret(&node.cfg, prefix, key)
        };
        let due = template::of_resources(schema, &node.cfg).into_iter().filter(is_due);
        all.extend(
            due.map(|(prefix, key, _)| (node, prefix, key)).take(TRIED_TEMPLATES_MAX - all.len()),
        );
    }
    for ((node, prefix, _), result) in all.iter().zip(contents::render(scene, &scene.store, &all)) {
        if let Some(Err(why)) = result {
            errors.entry(prefix).or_insert_with(|| {
                format!("{} of {}: {why}", prefix.trim_matches('/'), node.key.name)
            });
        }
    }
    errors.into_values().collect()
}
