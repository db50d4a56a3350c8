//! Puts the results of expressions into a plan, in place of their prototypes.

use std::{collections::BTreeMap, sync::Arc};

use kraken_engine::{
    explain::change::ChangePlan,
    model::{
        dsc::Dsc,
        expression::{self, FAILED, PENDING},
        id::Uid,
        nodeset,
        object::Object,
        resource::{self, OnLeave},
        state::State,
    },
    store::Store,
};

use super::moves::Moves;
use crate::v1::evaluation::{Evaluator, has_prototypes, reported_instances};

/// Most nodes that one plan evaluates.
const EVALUATED_NODES_MAX: usize = 256;

/// The nodes that have prototypes, evaluated before and after the write.
pub(super) type Evaluated = BTreeMap<Uid, (Option<Arc<Object>>, Arc<Object>)>;

/// Names the instances that leave after their prototype has failed. A member cannot compute those,
/// but the node still reports them.
fn leaving(store: &Store, (old, new): (&State, &State), dsc: &Dsc) -> Vec<String> {
    let is_mended = |name: &&str| expression::unknowns(new).all(|it| it.0 != *name);
    let mut lines = Vec::new();
    for name in expression::unknowns(old).map(|it| it.0).filter(is_mended) {
        let start = format!("/{name}");
        let of = store.catalog().node_schema().and_then(|it| it.resource_type(&start));
        let is_undo =
            new.get(expression::UNDO).is_some_and(|it| old.get(expression::UNDO) != Some(it));
        let fate = match of.map(|it| it.on_leave) {
            _ if is_undo && of.is_some_and(|it| !it.irreversible && !it.process) => {
                "it is restored from what the node has saved"
            }
            Some(OnLeave::Remove) => "it is removed if Kraken created it, unless it has an onLeave",
            _ => "it stays as it is, unless it has an onLeave",
        };
        for instance in reported_instances(dsc, &start).filter(|it| !resource::exists(new, it)) {
            lines.push(format!("{} is no longer managed: {fate}", instance.trim_matches('/')));
        }
    }
    lines
}

/// Returns those nodes, and the expressions that the write would break, each for its first node.
pub(super) fn add(
    before: &Store,
    plan: &mut ChangePlan,
    lines: &mut Moves,
) -> (Evaluated, Vec<String>) {
    let (mut all, mut evaluator) = (Evaluated::new(), Evaluator::new(&plan.scene));
    let (mut errors, mut remarks) = (BTreeMap::new(), BTreeMap::<String, Vec<&str>>::new());
    let nodes = || plan.objects.iter().filter(|it| it.object.key.is_node() && !it.removed);
    let are_inherited = [before, &plan.scene.store].iter().any(|it| it.has_inherited_prototypes());
    for change in nodes() {
        let (uid, name, store) = (change.object.uid, &change.object.key.name, &plan.scene.store);
        let (old, new) = match store.object(uid).filter(|_| change.is_brief) {
            Some(_) if all.len() >= EVALUATED_NODES_MAX => {
                let text =
                    format!("expressions are evaluated for the first {EVALUATED_NODES_MAX} nodes");
                remarks.entry(text).or_default().push(name.as_str());
                continue;
            }
            Some(_) if !are_inherited => continue,
            Some(new) => (before.object(uid).map(|it| before.effective(it)), store.effective(new)),
            None => (change.before.clone(), change.object.clone()),
        };
        if !old.iter().chain([&new]).any(|it| has_prototypes(&it.cfg)) {
            continue;
        }
        let (old, new) = evaluator.transition(old, new);
        let had = |it: &str| old.iter().flat_map(|old| old.cfg.texts(FAILED)).any(|old| old == it);
        for (resource, why) in
            new.cfg.texts(FAILED).filter(|it| !had(it)).filter_map(|it| it.split_once(": "))
        {
            errors
                .entry(resource.to_owned())
                .or_insert_with(|| format!("{resource} of {name}: {why}"));
        }
        let failed = new.cfg.texts(FAILED).map(|it| format!("nothing changes for {it}"));
        let pending = new
            .cfg
            .texts(PENDING)
            .map(|it| format!("{it} is unknown until the node reports its facts"));
        let skipped = expression::prototypes(&new.cfg)
            .take(1)
            .map(|_| "there was no time to evaluate expressions".to_owned());
        let dsc = plan.scene.dsc(uid);
        let left = old.iter().flat_map(|old| leaving(store, (&old.cfg, &new.cfg), dsc));
        for text in failed.chain(pending).chain(skipped).chain(left) {
            remarks.entry(text).or_default().push(name.as_str());
        }
        all.insert(uid, (old, new));
    }
    if let Some(first) = nodes().next() {
        let line =
            |(text, nodes): (String, Vec<&str>)| format!("on {}: {text}", nodeset::fold(nodes));
        lines.entry(first.object.uid).or_default().extend(remarks.into_iter().map(line));
    }
    for index in 0..plan.objects.len() {
        let change = &plan.objects[index];
        if let Some((old, new)) = all.get(&change.object.uid).filter(|_| !change.is_brief) {
            plan.set_evaluated(index, old.clone(), new.clone());
        }
    }
    (all, errors.into_values().collect())
}
