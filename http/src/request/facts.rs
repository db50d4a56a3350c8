//! Gives the engine's decisions both Cfg and Dsc, as this member has them.

use std::{collections::BTreeMap, sync::Arc};

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    decide::{hazards, staging::Facts},
    fleet::Fleet,
    model::{command::Txn, dsc::Dsc, id::Uid, time::Millis},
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
