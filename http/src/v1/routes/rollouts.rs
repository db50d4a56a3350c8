//! Shows and steers staged rollouts.

mod undo;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    decide::staging::{Facts, Overview, Survey},
    model::{
        command::{Command, Op, Targets, Txn},
        id::{Name, Revision, Uid},
        manifest::NODE_KIND,
        nodeset,
        object::Object,
    },
    store::{Store, concerns_others, staging::Record},
};
use kraken_types::view::{
    List,
    site::{RolloutRecordView, RolloutView},
};
use tokio::time::{Instant, sleep};
use warp::{http::StatusCode, reply::Response};

use super::{Handlers, write::written};
use crate::{
    problem::Problem,
    request::{call::Call, facts::with_facts},
    wire::reply::{json, with_revision},
};

/// The leader commits a failure within this time, unless it judges the node differently.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(5);
const VERDICT_POLL: Duration = Duration::from_millis(100);

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("rollouts.list", list);
    handlers.write("rollouts.pause", |call, _| pause(call, true));
    handlers.write("rollouts.resume", |call, _| pause(call, false));
    handlers.read("rollouts.history", history);
    handlers.write("rollouts.retry", |call, _| retry(call));
    handlers.write("rollouts.undo", |call, _| undo::undo(call));
}

async fn list(mut call: Call) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let list = |facts: Facts<'_>| {
        let (items, revision) =
            (overviews(facts).map(|it| view(facts.store, it)), facts.store.revision());
        let list = List { revision: revision.get(), items: items.collect(), r#continue: None };
        Ok(with_revision(json(&list)?, revision))
    };
    with_facts(&call, list).await?
}

/// The rollout of each policy that the caller may see.
pub(super) fn overviews(facts: Facts<'_>) -> impl Iterator<Item = Overview> {
    let is_shown = move |it: &Overview| {
        facts.store.staging_policy(&it.policy).is_ok_and(|it| facts.store.shows(it))
    };
    Overview::all(facts).into_iter().filter(is_shown)
}

/// The rollout of a policy with the default scope; `None` for one with `scope: all`.
async fn of_steps(call: &Call, policy: &Object) -> Result<Option<Overview>, Problem> {
    if policy.cfg.text("/scope") == Some("all") {
        return Ok(None);
    }
    let name = policy.key.name.clone();
    with_facts(call, move |facts| overviews(facts).find(|it| it.policy == name)).await
}

fn view(store: &Store, overview: Overview) -> RolloutView {
    let fold = |all: &BTreeSet<Uid>| {
        nodeset::fold(all.iter().filter_map(|it| store.object(*it)).map(|it| it.key.name.as_str()))
    };
    RolloutView {
        policy: overview.policy.to_string(),
        scope: (!overview.holds_nodes).then(|| "disruptive".to_owned()),
        state: format!("{:?}", overview.state),
        revision: overview.revision.get(),
        updated: fold(&overview.updated),
        in_flight: fold(&overview.in_flight),
        waiting: fold(&overview.waiting),
        skipped: fold(&overview.skipped),
        failed: overview.failed.into_iter().map(|(node, why)| (node.to_string(), why)).collect(),
        reason: overview.reason,
    }
}

async fn policy(call: &Call) -> Result<Arc<Object>, Problem> {
    let name =
        Name::new(call.name()).map_err(|_| Problem::NoSuchThing("such policy".to_owned()))?;
    Ok(call.read(Consistency::Linearizable, |store| store.staging_policy(&name).cloned()).await??)
}

/// Lets the leader commit a canary's failure before a write reaches that node. Otherwise a fix for
/// the canary alone would make the change look healthy.
pub(super) async fn await_verdicts_for(call: &Call, txn: &Txn) -> Result<(), Problem> {
    if txn.ops.iter().any(may_change_nodes)
        && call.read(Consistency::Stale, Store::has_canaries).await?
    {
        Box::pin(await_verdicts(call, None)).await?;
    }
    Ok(())
}

fn may_change_nodes(op: &Op) -> bool {
    op.kind().is_some_and(|it| it.as_str() == NODE_KIND || concerns_others(it))
}

/// Waits until the leader has committed the failures that `rollout status` already shows, for one
/// policy or for all. Writes act on the committed ones.
async fn await_verdicts(call: &Call, policy: Option<Uid>) -> Result<(), Problem> {
    let is_due = move |facts: Facts<'_>| {
        let governors = facts.store.governors();
        let mut own = governors.iter().filter(|it| policy.is_none_or(|uid| it.uid == uid));
        own.any(|it| Survey::of(facts, it).has_unrecorded_failure())
    };
    let deadline = Instant::now() + VERDICT_TIMEOUT;
    while with_facts(call, is_due).await? && Instant::now() < deadline {
        sleep(VERDICT_POLL).await;
    }
    Ok(())
}

async fn pause(mut call: Call, is_paused: bool) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let policy = policy(&call).await?;
    if !is_paused {
        await_verdicts(&call, Some(policy.uid)).await?;
    }
    let done = call.propose(Command::Pause { policy: policy.key.name.clone(), is_paused }).await?;
    let left = |store: &Store| store.rollout_obstacle(policy.uid, |_| !is_paused);
    let left = call.read(Consistency::Linearizable, left).await.ok().flatten();
    let steps = of_steps(&call, &policy).await.ok().flatten().filter(|_| !is_paused);
    let left = left.or(steps.and_then(|it| it.reason));
    written((done, Vec::from_iter(left)), StatusCode::OK)
}

async fn retry(mut call: Call) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let policy = policy(&call).await?;
    await_verdicts(&call, Some(policy.uid)).await?;
    let is_of_nodes = policy.cfg.text("/kind").is_none_or(|it| it == NODE_KIND);
    let command = match of_steps(&call, &policy).await?.filter(|it| !it.failed.is_empty()) {
        Some(it) if is_of_nodes => {
            Command::Retry { targets: Targets::Names(it.failed.into_keys().collect()) }
        }
        Some(_) => {
            let text = "only nodes can be retried; correct or undo the change".to_owned();
            return Err(Problem::InUse { text, faults: Vec::new(), more: 0 });
        }
        None => Command::RetryRollout { policy: policy.key.name.clone() },
    };
    written((call.propose(command).await?, Vec::new()), StatusCode::OK)
}

async fn history(mut call: Call) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let policy = policy(&call).await?;
    let list = move |facts: Facts<'_>| {
        let (store, now) = (facts.store, overviews(facts).find(|it| it.policy == policy.key.name));
        let late = now.as_ref().map_or_default(|it| it.late_failures(facts, policy.uid));
        let view = |it: &Record| RolloutRecordView {
            revision: it.revision.get(),
            at: kraken_types::time::format(it.at),
            author: it.author.clone(),
            // It may speak of objects that the caller cannot see.
            note: it.note.clone().filter(|_| store.shows_all()),
            paths: it.paths.clone(),
            more_paths: it.more_paths,
            nodes: it.nodes,
            result: if late.contains_key(&it.revision) {
                "Failing".to_owned()
            } else {
                format!("{:?}", now.as_ref().map_or(it.ending, |now| now.ending(it)))
            },
            failure: late.get(&it.revision).or(it.failure.as_ref()).cloned(),
        };
        let items = store.rollout_history(policy.uid).map(view).collect();
        List { revision: store.revision().get(), items, r#continue: None }
    };
    let list = with_facts(&call, list).await?;
    Ok(with_revision(json(&list)?, Revision::new(list.revision)))
}
