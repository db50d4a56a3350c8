//! Whether the process lives, and whether it can serve.

use kraken_actors::quorum::Consistency;
use kraken_engine::store::Store;
use kraken_types::view::{HealthView, ReadyView};
use warp::reply::Response;

use super::handlers::Handlers;
use crate::{problem::Problem, request::call::Call, wire::reply};

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("healthz", |call| std::future::ready(health(call)));
    handlers.read("readyz", ready);
}

fn health(mut call: Call) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let api = &call.shared.api;
    reply::json(&HealthView {
        status: "alive".to_owned(),
        node: api.node.to_string(),
        version: api.version.to_owned(),
    })
}

async fn ready(mut call: Call) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let api = &call.shared.api;
    let look = |store: &Store| (store.revision(), store.catalog().kinds().next().is_some());
    let (revision, is_declared) = call.read(Consistency::Stale, look).await?;
    if api.quorum.status().cluster.is_none() {
        let why = "this member is not in a cluster yet; create one with cluster init, or join one";
        return Err(Problem::Unavailable(why.to_owned()));
    }
    let leadership = *api.quorum.leadership().borrow();
    let Some(leader) = leadership.leader else {
        return Err(Problem::Unavailable("no leader is known".to_owned()));
    };
    if !is_declared {
        let why = "the members have not declared their modules yet";
        return Err(Problem::Unavailable(why.to_owned()));
    }
    if api.registrar.tls().is_founding() {
        return Err(Problem::Unavailable("the CA is being created".to_owned()));
    }
    if call.shared.shutdown.is_cancelled() {
        return Err(Problem::Unavailable("the server is stopping".to_owned()));
    }
    reply::json(&ReadyView {
        status: "ready".to_owned(),
        leader: leader.get(),
        revision: revision.get(),
    })
}
