//! What the actors of the node say of themselves.

use warp::reply::Response;

use super::handlers::Handlers;
use crate::{problem::Problem, request::call::Call, wire::reply};

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("debug.all", all);
    handlers.read("debug.one", |call| one(call.name(), call));
}

async fn all(mut call: Call) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    reply::json(&(call.shared.api.observe)().await)
}

async fn one(part: String, mut call: Call) -> Result<Response, Problem> {
    std::mem::take(&mut call.query).done()?;
    let all = (call.shared.api.observe)().await;
    let shown: String = part.chars().take(128).collect();
    let found = all.get(&part).ok_or_else(|| Problem::NoSuchThing(format!("part {shown}")))?;
    reply::json(found)
}
