//! Named sets of manifests: marks the objects that a set creates, and deletes those it has lost.

use std::{collections::BTreeSet, sync::Arc};

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::{
        command::{Condition, Op, Precondition, Txn},
        id::Name,
        object::Object,
        workload::is_managed,
    },
    store::Store,
};

use crate::{
    problem::Problem,
    request::call::Call,
    wire::{offload::offload, query::Query},
};

/// The label that names the set which created an object.
const SET_LABEL: &str = "kraken.set";

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct SetOptions {
    set: Option<Name>,
    prune: bool,
    delete: bool,
    force: bool,
}

impl SetOptions {
    pub(super) fn take(query: &mut Query) -> Result<Self, Problem> {
        let (set, prune) = (query.parse::<Name>("set")?, query.flag("prune")?);
        let (delete, force) = (query.flag("delete")?, query.flag("force")?);
        match &set {
            None if prune => Err(Problem::query("prune", "it needs `set`")),
            Some(_) if delete => Err(Problem::query("delete", "it cannot be combined with `set`")),
            _ if force && !delete => Err(Problem::query("force", "it needs `delete`")),
            _ => Ok(Self { set, prune, delete, force }),
        }
    }

    pub(super) fn deletes(&self) -> bool {
        self.delete
    }

    /// Turns the puts of manifests into what the options ask for.
    pub(super) async fn adjust(
        self,
        call: &Call,
        txn: Txn,
        warnings: &mut Vec<String>,
    ) -> Result<Txn, Problem> {
        if self == Self::default() {
            return Ok(txn);
        }
        if self.prune && txn.ops.is_empty() {
            return Err(Problem::body("the manifests have no objects, so nothing is pruned"));
        }
        let store = Box::new(call.read(Consistency::Linearizable, Store::clone).await?);
        let work = move || match &self.set {
            Some(set) => mark(&store, txn, set, self.prune),
            None => (deletions(&store, txn, self.force), None),
        };
        let (txn, warning) = offload(work).await?;
        warnings.extend(warning);
        Ok(txn)
    }
}

/// Owned objects go first, and each may take others along.
fn delete_all(mut objects: Vec<&Arc<Object>>, force: bool) -> impl Iterator<Item = Op> {
    objects.sort_by_key(|it| (it.owner.is_none(), std::cmp::Reverse(it.uid)));
    objects.into_iter().map(move |it| Op::Delete { object: it.key.clone(), force })
}

fn deletions(store: &Store, txn: Txn, force: bool) -> Txn {
    let existing = txn.ops.iter().filter_map(|op| match op {
        Op::Put { object, .. } => store.find(object),
        _ => None,
    });
    Txn { ops: delete_all(existing.collect(), force).collect(), ..txn }
}

fn mark(store: &Store, mut txn: Txn, set: &Name, prunes: bool) -> (Txn, Option<String>) {
    let (label, mut declared, mut foreign) =
        (Name::constant(SET_LABEL), BTreeSet::new(), Vec::new());
    for op in &mut txn.ops {
        let Op::Put { object, labels, .. } = op else { continue };
        declared.insert(object.clone());
        let Some(existing) = store.find(object) else {
            labels.get_or_insert_default().insert(label.clone(), set.to_string());
            txn.preconditions.push(Precondition { object: object.clone(), is: Condition::Absent });
            continue;
        };
        if let Some((labels, owner)) = labels.as_mut().zip(existing.labels.get(&label)) {
            labels.insert(label.clone(), owner.clone());
        }
        // Nodes usually register themselves.
        if existing.label(SET_LABEL) != Some(set.as_str()) && !object.is_node() {
            foreign.push(&existing.key);
        }
    }
    let is_lost = |it: &&Arc<Object>| {
        it.label(SET_LABEL) == Some(set.as_str())
            && !it.deleting
            && !is_managed(it)
            && !declared.contains(&it.key)
    };
    let lost: Vec<_> = store.objects().filter(|it| prunes && is_lost(it)).collect();
    let unchanged = |it: &&Arc<Object>| Precondition {
        object: it.key.clone(),
        is: Condition::Revision(it.revision),
    };
    txn.preconditions.extend(lost.iter().map(unchanged));
    txn.is_prune = !lost.is_empty();
    txn.ops.extend(delete_all(lost, false));
    let warning = foreign.first().map(|first| {
        format!(
            "objects that set {set} did not create are never pruned ({}, such as {first}); to hand \
             them over, label them {SET_LABEL}={set}",
            foreign.len()
        )
    });
    (txn, warning)
}
