//! The way back: the transaction that makes objects what they were at an older revision.

use std::sync::Arc;

use super::Past;
use crate::{
    model::{
        command::{Command, Condition, Former, OPS_MAX, Op, Outcome, Precondition, Proposal, Txn},
        id::{Revision, Term},
        manifest::SetBy,
        object::{Object, ObjectRef, OnDelete},
        state::State,
        time::Millis,
        workload::{CLUSTER, TOSCA, is_managed},
    },
    plan::catalog::Catalog,
    store::Store,
};

/// Why a revision cannot be brought back in one write.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unrestorable {
    /// Too many objects have changed since.
    #[error("{count} objects have changed since, and one write is limited to {limit}")]
    TooMany {
        /// How many have.
        count: usize,
        /// How many one write may touch.
        limit: usize,
    },
}

/// A transaction that makes the objects that `wanted` chooses what they were: those that changed
/// are put, those that came are deleted, those that went are created anew, with another uid. It
/// touches what people set and nothing else, and is refused if they change an object meanwhile.
/// Nodes also restore their `former` resources.
pub fn rollback(
    past: &Past,
    store: &Store,
    former: Vec<Former>,
    wanted: impl Fn(&Object) -> bool,
) -> Result<Txn, Unrestorable> {
    let mut txn = Txn::default();
    for key in past.changed() {
        let now = store.find(key);
        let then = past.object(key, now);
        // Going back would destroy servers, and could not bring back their data.
        let has_servers =
            |it: &Object| store.workload_kind(key) == Some(CLUSTER) && it.cfg.get(TOSCA).is_some();
        if !now
            .or(then.as_ref())
            .is_some_and(|it| wanted(it) && !is_managed(it) && !has_servers(it))
        {
            continue;
        }
        let ops = restore(key, now, then.as_ref(), store);
        if ops.is_empty() {
            continue;
        }
        let is = now.map_or(Condition::Absent, |it| Condition::Written(store.written_digest(it)));
        txn.preconditions.push(Precondition { object: key.clone(), is });
        txn.ops.extend(ops);
    }
    let count = txn.ops.len();
    if count > OPS_MAX {
        return Err(Unrestorable::TooMany { count, limit: OPS_MAX });
    }
    let to = Some(past.at).filter(|it| it.get() > 0);
    if count > 0 || !former.is_empty() {
        txn.ops.push(Op::Undo { to, former, rollout: None });
    }
    Ok(txn)
}

/// A copy of the store after that rollback; `None` if it would be refused.
pub fn rolled_back(past: &Past, store: &Store, wanted: impl Fn(&Object) -> bool) -> Option<Store> {
    let (txn, mut after) = (rollback(past, store, Vec::new(), wanted).ok()?, store.clone());
    if txn.ops.is_empty() {
        return Some(after);
    }
    let proposal = Proposal::trial(Command::Txn(txn), Millis::ZERO);
    let next = Revision::new(store.revision().get().saturating_add(1));
    let outcome = after.admit(next, Term::default(), &proposal).outcome;
    (!matches!(outcome, Outcome::Refused(_))).then_some(after)
}

fn restore(
    key: &ObjectRef,
    now: Option<&Arc<Object>>,
    then: Option<&Arc<Object>>,
    store: &Store,
) -> Vec<Op> {
    let Some(then) = then.filter(|then| !then.deleting) else {
        let leaves = now.is_some_and(|now| !now.deleting);
        let delete = Op::Delete { object: key.clone(), force: false };
        return leaves.then_some(delete).into_iter().collect();
    };
    let catalog = store.catalog();
    let cfg = set_by_people(catalog, then);
    let same = now.is_some_and(|now| {
        !now.deleting && set_by_people(catalog, now) == cfg && now.labels == then.labels
    });
    let owned = now.map_or((None, OnDelete::default()), |now| (now.owner, now.on_delete));
    let (object, labels) = (key.clone(), Some(then.labels.clone()));
    let put = (!same).then_some(Op::Put { object, labels, owner: None, cfg });
    // An owner that is gone does not come back by its uid.
    let owner = then.owner.filter(|owner| store.object(*owner).is_some());
    let is_hidden = then.owner.into_iter().chain(owned.0).any(|owner| store.hides(owner));
    let own = (owned != (owner, then.on_delete) && !is_hidden).then(|| Op::Own {
        object: key.clone(),
        owner: owner.and_then(|owner| store.object(owner)).map(|owner| owner.key.clone()),
        on_delete: then.on_delete,
    });
    put.into_iter().chain(own).collect()
}

impl Store {
    /// See [`Condition::Written`].
    pub(in crate::store) fn written_digest(&self, object: &Object) -> u64 {
        let Object { uid, labels, owner, on_delete, deleting, .. } = object;
        let all = (uid, labels, owner, on_delete, deleting, set_by_people(self.catalog(), object));
        // Plain data always encodes.
        xxhash_rust::xxh3::xxh3_64(&rmp_serde::to_vec(&all).unwrap_or_default())
    }
}

/// What people have set of an object: decisions of modules are not theirs to bring back.
fn set_by_people(catalog: &Catalog, object: &Object) -> State {
    let kind = catalog.kind(&object.key.kind);
    let mut state = object.cfg.clone();
    for (path, _) in object.cfg.iter() {
        let rule = kind.and_then(|kind| kind.schema.rule(path));
        if rule.is_some_and(|(rule, _)| matches!(rule.set_by, SetBy::Module(_))) {
            state.unset(path);
        }
    }
    state
}
