//! Finds the writes that would release the disruptive steps which a policy with the default scope
//! holds back. Such steps are in Cfg already, so no earlier version of the policy can hold them.
//! With either scope, it also finds a new selector that would pass a failure or a pause.

use std::cell::LazyCell;

use super::{Facts, Overview};
use crate::{
    model::{
        command::{Op, Target, Txn},
        id::{Name, Revision, Uid},
        object::Object,
        state::State,
    },
    store::{
        Change, Store,
        policy::{POLICY_KIND, Policy, Position},
        staging::changes_only_policies,
    },
};

/// Whether a policy may hold steps for a stage or a pause.
fn is_staging(store: &Store, policy: &Policy) -> bool {
    policy.position.as_ref().is_some_and(|it| it.is_held || it.is_staging(policy))
        || store.pending_write(policy.uid).is_some()
}

/// Whether it is worth asking [`unguarded_by`] about a transaction.
pub(in crate::decide) fn may_unguard(store: &Store, txn: &Txn) -> bool {
    let is_same = |old: &Object, new: &State| {
        ["/canary", "/selector", "/scope"].iter().all(|it| old.cfg.get(it) == new.get(it))
    };
    let changes_policy = |op: &Op| match op {
        Op::Put { object, cfg, .. } if object.kind.as_str() == POLICY_KIND => {
            store.find(object).map_or(cfg.text("/scope") == Some("all"), |it| !is_same(it, cfg))
        }
        Op::Delete { object, .. } | Op::Merge { target: Target::One(object), .. } => {
            object.kind.as_str() == POLICY_KIND
        }
        Op::Merge { target: Target::Matching { kind, .. }, .. } => kind.as_str() == POLICY_KIND,
        _ => false,
    };
    let relabels = |op: &Op| match op {
        Op::Put { object, labels: Some(labels), .. } => {
            store.find(object).is_some_and(|it| it.labels != *labels)
        }
        op => matches!(op, Op::Label { .. }),
    };
    (store.step_policies().next().is_some() || store.staging().is_under_way())
        && txn.ops.iter().any(changes_policy)
        || store.step_policies().any(|it| is_staging(store, it)) && txn.ops.iter().any(relabels)
}

/// A policy whose waiting steps a write would release.
#[derive(Debug, Clone)]
pub(in crate::decide) struct Unguarded {
    /// Its name.
    pub(in crate::decide) policy: Name,
    /// Whether the write does nothing but delete or loosen policies.
    pub(in crate::decide) is_meant: bool,
}

/// A policy with `scope: all` whose new selector frees nodes that wait for a failure or a pause, or
/// frees any and selects none.
fn deselecting(before: &Store, after: &Store) -> Option<Name> {
    let governors = after.governors();
    let is_freed = |uid: Uid| {
        let versions = || after.object(uid).into_iter().chain(after.staging().held.get(&uid));
        after.staging().held.contains_key(&uid)
            && !governors.iter().any(|policy| versions().any(|it| policy.covers(it)))
    };
    let is_deselecting = |old: &&Policy| {
        let new = after.rules().policy(old.uid);
        new.is_some_and(|it| it.limits.selector != old.limits.selector)
            && (before.rollout_obstacle(old.uid, is_freed).is_some()
                || after.rules().total(old.uid) == 0
                    && before.staging().held.iter().any(|it| old.covers(it.1) && is_freed(*it.0)))
    };
    before.staging_policies().find(is_deselecting).map(|it| it.name.clone())
}

/// A policy with the default scope whose waiting nodes come under another with `scope: all`. That
/// would keep a correction from them, while the recovery of their canary lets them go on.
fn overlaid(facts: Facts<'_>, after: &Store) -> Option<Name> {
    let holds = |store: &Store, uid: Uid| {
        store.object(uid).is_some_and(|node| store.staging_policies().any(|it| it.covers(node)))
    };
    let is_overlaid = |policy: &&Policy| {
        let waiting = Overview::of_steps(facts, policy).waiting;
        waiting.iter().any(|it| holds(after, *it) && !holds(facts.store, *it))
    };
    let staging = facts.store.step_policies().filter(|it| is_staging(facts.store, it));
    staging
        .take_while(|_| after.staging_policies().next().is_some())
        .find(is_overlaid)
        .map(|it| it.name.clone())
}

/// The staged write whose nodes still wait, if a transaction repeats one of its values.
pub(in crate::decide) fn repeated_by(facts: Facts<'_>, txn: &Txn) -> Option<Revision> {
    facts.store.repeated_writes(txn).next()?;
    let all = Overview::all(facts);
    let waits = |policy: Uid| {
        let name = facts.store.object(policy).map(|it| &it.key.name);
        all.iter().any(|it| Some(&it.policy) == name && it.waiting.len() + it.skipped.len() > 0)
    };
    facts.store.repeated_writes(txn).find(|it| waits(it.0)).map(|it| it.1)
}

/// Says so if a write would release waiting steps, by a label or by a change of their policy.
pub(in crate::decide) fn unguarded_by(
    facts: Facts<'_>,
    after: &Store,
    changes: &[Change],
) -> Option<Unguarded> {
    let store = facts.store;
    let is_unguarded = |policy: &&Policy| {
        let new = after.rules().policy(policy.uid).filter(|it| !it.limits.canary.is_empty());
        let is_freed = |uid: &Uid| {
            after.object(*uid).is_some_and(|node| new.is_none_or(|it| !it.covers(node)))
        };
        let leaves =
            |it: &&Change| it.before().is_some_and(|old| policy.covers(old) && is_freed(&old.uid));
        let mut leavers = changes.iter().filter(leaves).filter(|_| is_staging(store, policy));
        let waiting = LazyCell::new(|| {
            let Overview { mut waiting, in_flight, .. } = Overview::of_steps(facts, policy);
            // One that is at work may have a later write before it.
            let pending = store.pending_write(policy.uid);
            let is_behind = |uid: &Uid| {
                store.object(*uid).zip(pending).is_some_and(|(it, write)| write <= it.revision)
            };
            waiting.extend(in_flight.into_iter().filter(is_behind));
            waiting
        });
        // The policy would hold all its nodes for this write, and so keep a correction from them.
        let is_held = |uid: &Uid| after.staging().held.contains_key(uid) && !waiting.is_empty();
        new.is_none_or(|it| it.limits.selector != policy.limits.selector)
            && waiting.iter().any(is_freed)
            || leavers.any(|it| waiting.contains(&it.object().uid) || is_held(&it.object().uid))
    };
    if let Some(policy) = deselecting(store, after).or_else(|| overlaid(facts, after)) {
        return Some(Unguarded { policy, is_meant: false });
    }
    let policy = store.step_policies().find(is_unguarded)?;
    // A new selector may be a typo, and must not pass a failure or a pause.
    let is_doubtful = (policy.position.as_ref().is_some_and(Position::awaits_operator)
        || after.rules().total(policy.uid) == 0)
        && after
            .rules()
            .policy(policy.uid)
            .is_some_and(|it| it.limits.selector != policy.limits.selector);
    // `scope: all` holds only the changes that come after it.
    let is_tightened = after.staging_policies().any(|it| it.uid == policy.uid);
    let is_meant = changes_only_policies(changes) && !is_tightened && !is_doubtful;
    Some(Unguarded { policy: policy.name.clone(), is_meant })
}
