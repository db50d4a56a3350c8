//! Gives the engine's decisions both Cfg and Dsc, as this member has them.

use std::{collections::BTreeMap, sync::Arc};

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    decide::{hazards, staging::Facts},
    fleet::Fleet,
    model::{
        command::{Condition, Op, Precondition, Txn},
        dsc::Dsc,
        id::Uid,
        time::Millis,
        workload::{GROUP, MACHINE},
    },
    store::Store,
};

use super::call::Call;
use crate::{problem::Problem, wire::offload::offload};

/// What a member knows without the leader's checks.
pub(crate) fn facts<'a>(
    store: &'a Store,
    seen: &'a BTreeMap<Uid, Arc<Dsc>>,
    now: Millis,
) -> Facts<'a> {
    Facts { store, seen, checks: const { &BTreeMap::new() }, now, watched_since: Millis::ZERO }
}

pub(crate) async fn with_facts<T: Send + 'static>(
    call: &Call,
    read: impl FnOnce(Facts<'_>) -> T + Send + 'static,
) -> Result<T, Problem> {
    let store = call.read(Consistency::Linearizable, Store::clone).await?;
    let (seen, now) =
        (call.shared.api.state.read_current(Fleet::all_dsc).await?, call.shared.api.clock.wall());
    offload(move || read(facts(&store, &seen, now))).await
}

/// Refuses a write that has one of the [`hazards`].
pub(crate) async fn check_hazards(call: &Call, txn: &Txn, is_urgent: bool) -> Result<(), Problem> {
    if !hazards::may_have(txn) {
        return Ok(());
    }
    let txn = txn.clone();
    let found = Box::pin(with_facts(call, move |it| hazards::find(it, &txn, is_urgent))).await?;
    found.map_or(Ok(()), |why| {
        let text = format!("nothing was written, because {why}");
        Err(Problem::InUse { text, faults: Vec::new(), more: 0 })
    })
}

/// Makes a write that gives a machine to a group depend on the group's present revision. Call it
/// before [`check_hazards`]: concurrent adoptions would otherwise all count on the same free place.
pub(crate) async fn pin_adopting_groups(call: &Call, txn: &mut Txn) -> Result<(), Problem> {
    let adoptions = txn.ops.iter().filter_map(|op| match op {
        Op::Put { object, owner: Some(owner), .. } | Op::Own { object, owner: Some(owner), .. } => {
            (object.kind.as_str() == MACHINE && owner.kind.as_str() == GROUP)
                .then_some((object, owner))
        }
        _ => None,
    });
    let adoptions: Vec<_> = adoptions.collect();
    if adoptions.is_empty() {
        return Ok(());
    }
    let revisions = |store: &Store| {
        let revisions = adoptions.iter().filter_map(|(machine, owner)| {
            let group = store.find(owner)?;
            let is_new = store.find(machine).is_none_or(|it| it.owner != Some(group.uid));
            is_new.then(|| (group.key.clone(), group.revision))
        });
        revisions.collect::<BTreeMap<_, _>>()
    };
    let revisions = call.read(Consistency::Linearizable, revisions).await?;
    let pin = |(object, revision)| Precondition { object, is: Condition::Revision(revision) };
    txn.preconditions.extend(revisions.into_iter().map(pin));
    Ok(())
}
