//! What groups and applications would do after a write, including those that it does not change.

use std::collections::BTreeMap;

use kraken_engine::{
    explain::{Scene, change::ChangePlan},
    model::{
        id::{Name, Uid},
        object::Object,
        time::Moment,
        workload::{APPLICATION, CLUSTER, GROUP, METRIC, QUOTA},
    },
    store::Store,
};
use kraken_types::view::reference;

/// Lines of a plan, by the changed object below which they are shown.
pub(super) type Moves = BTreeMap<Uid, Vec<String>>;

fn deletions(lines: &[String]) -> impl Iterator<Item = &String> {
    lines.iter().filter(|line| line.starts_with("deletes "))
}

/// A change of a metric, cluster, node or quota can move or shrink other objects. Their lines are
/// shown below the first such change.
pub(super) fn of(
    before: &Store,
    plan: &ChangePlan,
    members: &BTreeMap<Name, bool>,
    now: Moment,
) -> Moves {
    let (scene, changed) = (&plan.scene, || plan.objects.iter().map(|it| &*it.object));
    let mut moves = scene.moves(changed(), members, now);
    let is_cause = |it: &&Object| {
        it.key.is_node() || matches!(before.workload_kind(&it.key), Some(METRIC | CLUSTER | QUOTA))
    };
    let Some(cause) = changed().find(is_cause) else { return moves };
    let others: Vec<&Object> = [APPLICATION, GROUP]
        .into_iter()
        .flat_map(|kind| scene.store.of_kind(kind))
        .map(AsRef::as_ref)
        .filter(|it| scene.store.shows(it) && !moves.contains_key(&it.uid))
        .collect();
    let mut after = scene.moves(others.iter().copied(), members, now);
    after.retain(|_, lines| deletions(lines).next().is_some());
    if after.is_empty() {
        return moves;
    }
    let present = Scene::new(before.clone(), scene.dsc.clone());
    let anyway = present.moves(others.iter().copied(), members, now);
    for other in others {
        let Some(lines) = after.get(&other.uid) else { continue };
        if anyway.get(&other.uid).is_none_or(|known| deletions(known).ne(deletions(lines))) {
            let shown = moves.entry(cause.uid).or_default();
            shown.push(format!("affects {}", reference(&other.key)));
            shown.extend(lines.iter().map(|line| format!("  {line}")));
        }
    }
    moves
}
