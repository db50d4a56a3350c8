//! Shows and steers staged rollouts.

use std::sync::Arc;

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    decide::staging::Survey,
    fleet::Fleet,
    model::{
        command::{Command, OPS_MAX, Txn},
        id::Name,
        nodeset,
        object::Object,
        time::Millis,
    },
    store::Store,
};
use kraken_types::view::{List, site::RolloutView};
use warp::{http::StatusCode, reply::Response};

use super::{
    Handlers,
    write::{WriteOptions, written},
};
use crate::{
    problem::Problem,
    request::call::Call,
    wire::{
        offload::offload,
        reply::{json, with_revision},
    },
};

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("rollouts.list", list);
    handlers.write("rollouts.pause", |call, _| pause(call, true));
    handlers.write("rollouts.resume", |call, _| pause(call, false));
    handlers.write("rollouts.undo", |call, _| undo(call));
}

async fn list(mut call: Call) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let store = call.read(Consistency::Linearizable, Store::clone).await?;
    let (seen, now) =
        (call.shared.api.state.read(Fleet::all_dsc).await?, call.shared.api.clock.wall());
    let list = move || {
        let policies = store.staging_policies().filter(|it| !store.hides(it.uid));
        let items: Vec<_> = policies.map(|it| view(&Survey::of(&store, &seen, it), now)).collect();
        let list = List { revision: store.revision().get(), items, r#continue: None };
        Ok(with_revision(json(&list)?, store.revision()))
    };
    offload(list).await?
}

fn view(survey: &Survey<'_>, now: Millis) -> RolloutView {
    let fold = |nodes: &[&Object]| nodeset::fold(nodes.iter().map(|it| it.key.name.as_str()));
    RolloutView {
        policy: survey.policy.name.to_string(),
        state: format!("{:?}", survey.committed_state(now)),
        revision: survey.revision().get(),
        updated: fold(&survey.updated),
        in_flight: fold(&survey.in_flight),
        waiting: fold(&survey.waiting),
        skipped: fold(&survey.skipped),
        failed: survey
            .failed
            .iter()
            .map(|(node, why)| (node.key.name.to_string(), why.clone()))
            .collect(),
    }
}

/// Such a policy exists only at a feature level at which all members know the commands for it.
async fn policy(call: &Call) -> Result<Arc<Object>, Problem> {
    let name =
        Name::new(call.name()).map_err(|_| Problem::NoSuchThing("such policy".to_owned()))?;
    Ok(call.read(Consistency::Linearizable, |store| store.staging_policy(&name).cloned()).await??)
}

async fn pause(mut call: Call, is_paused: bool) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let policy = policy(&call).await?.key.name.clone();
    written((call.propose(Command::Pause { policy, is_paused }).await?, Vec::new()), StatusCode::OK)
}

async fn undo(mut call: Call) -> Result<Response, Problem> {
    let options = WriteOptions::take(&mut call)?;
    std::mem::take(&mut call.query).done()?;
    let policy = policy(&call).await?;
    let txn = call.read(Consistency::Linearizable, |store| store.undo_rollout(policy.uid)).await?;
    let txn =
        txn.map_err(|_| Problem::TooMany { what: "objects".to_owned(), limit: OPS_MAX as u64 })?;
    let note = options.note().is_none().then(|| format!("undoes the rollout of {}", policy.key));
    options.write(&call, Txn { note, ..txn }, StatusCode::OK).await
}
