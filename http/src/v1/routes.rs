//! The handlers of the routes, one file a resource. Where a route is and what it takes stands in
//! the table (`openapi/table.rs`); every answer, problems included, carries its name for the
//! metrics.

mod apply;
mod blobs;
mod checkouts;
mod cluster;
mod console;
mod debug;
mod document;
mod drift;
mod events;
mod explain;
mod family;
mod graph;
pub(crate) mod handlers;
mod health;
mod history;
mod images;
mod interim;
mod metrics;
mod modules;
mod objects;
mod operations;
mod page;
mod probe;
mod render;
mod restore;
mod rollouts;
mod saved;
mod security;
mod serial;
mod shell;
mod snapshot;
mod txn;
mod upgrade;
mod watch;
mod write;

#[cfg(test)]
pub(crate) use self::cluster::VIA_MAX;

use std::{convert::Infallible, sync::Arc};

use warp::{
    Filter, Rejection,
    filters::BoxedFilter,
    http::{Method, StatusCode, header::ALLOW},
    path::FullPath,
    reject::{InvalidQuery, MethodNotAllowed},
    reply::Response,
};

pub(crate) use self::{
    apply::judge,
    checkouts::CHECKOUT_TEXT_BYTES_MAX,
    cluster::{JoinBody, LeaderBody, PromoteBody},
    events::EVENTS_PAGE_MAX,
    handlers::{Found, Handlers},
    history::{HISTORY_ITEMS_MAX, RollbackBody},
    objects::LIST_ITEMS_MAX,
    operations::TargetsBody,
    security::{AcceptBody, ENTRIES_MAX as AUDIT_ENTRIES_MAX, ModeBody, RotateBody, SubjectBody},
    txn::TxnBody,
    watch::Line as WatchLine,
    write::{NOTE_BYTES_MAX, check_base},
};
use super::{front, openapi::table};
use crate::{
    problem::Problem,
    request::Shared,
    wire::{reply::with_epoch, target::PATH_SHOWN_MAX},
};

/// The name of the route that answered, among the extensions of a response.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Route(pub(crate) &'static str);

/// Some routes.
pub(crate) type Routes = BoxedFilter<(Response,)>;

/// What answers the requests of each route in the table.
pub(crate) fn handlers() -> Handlers {
    let mut handlers = Handlers::default();
    for routes in [
        objects::routes,
        explain::routes,
        events::routes,
        apply::routes,
        txn::routes,
        watch::routes,
        operations::routes,
        history::routes,
        checkouts::routes,
        graph::routes,
        modules::routes,
        images::routes,
        console::routes,
        render::routes,
        drift::routes,
        probe::routes,
        saved::routes,
        rollouts::routes,
        shell::routes,
        cluster::routes,
        upgrade::routes,
        snapshot::routes,
        restore::routes,
        security::routes,
        health::routes,
        metrics::routes,
        debug::routes,
        document::routes,
    ] {
        routes(&mut handlers);
    }
    handlers
}

/// All routes: those of the compatibility APIs first.
pub(crate) fn all(shared: &Arc<Shared>, compat: Routes) -> Routes {
    let known = handlers().routes(shared).or(page::routes()).unify().boxed();
    let quorum = shared.api.quorum.clone();
    let answers = compat.or(or_unknown(known)).unify();
    answers.map(move |response| with_epoch(response, || quorum.epoch())).boxed()
}

/// These routes, and a problem for all that they do not take.
pub(crate) fn or_unknown(known: Routes) -> Routes {
    let unknown = warp::path::full().and(warp::method()).and_then(
        |path: FullPath, method: Method| async move {
            let (whole, path) = (path.as_str().to_owned(), shorten(path.as_str()));
            Err::<Response, _>(warp::reject::custom(RequestLine { whole, path, method }))
        },
    );
    known.or(unknown).unify().recover(recover).unify().boxed()
}

/// What was asked for and not found; only to be said back.
#[derive(Debug)]
struct RequestLine {
    /// The whole path, to be looked up.
    whole: String,
    path: String,
    method: Method,
}

impl warp::reject::Reject for RequestLine {}

fn shorten(path: &str) -> String {
    path.chars().take(PATH_SHOWN_MAX).collect()
}

/// Turns what no route took into a problem.
async fn recover(rejection: Rejection) -> Result<Response, Infallible> {
    let asked = rejection.find::<RequestLine>();
    let path = || asked.map_or_default(|asked| asked.path.clone());
    let is_asked_otherwise =
        |asked: &&RequestLine| table::find(asked.method.as_str(), &asked.whole).is_none();
    let allowed = asked.filter(is_asked_otherwise).and_then(|asked| front::allowed(&asked.whole));
    let problem = if let Some(problem) = rejection.find::<Problem>() {
        problem.clone()
    } else if rejection.find::<InvalidQuery>().is_some() {
        Problem::query("query", "it cannot be read; write name=value&name=value")
    } else if allowed.is_some() || rejection.find::<MethodNotAllowed>().is_some() {
        let method = asked.map_or_default(|asked| asked.method.to_string());
        Problem::MethodNotAllowed { method, path: path() }
    } else {
        Problem::NoSuchRoute(path())
    };
    let is_method = matches!(problem, Problem::MethodNotAllowed { .. });
    let mut response = problem.into_response();
    if let Some(allowed) = allowed.filter(|_| is_method) {
        response.headers_mut().insert(ALLOW, allowed);
    }
    Ok(named("none", Ok(response)))
}

/// Names an answer.
pub(crate) fn named(route: &'static str, answer: Result<Response, Problem>) -> Response {
    let mut response = answer.unwrap_or_else(|problem| {
        if problem.status() == StatusCode::INTERNAL_SERVER_ERROR {
            tracing::error!(route, %problem, "a request hit a bug");
        }
        problem.into_response()
    });
    response.extensions_mut().insert(Route(route));
    response
}
