//! The surface of the system that came before this one, for the command line and the dashboard
//! that its users have: REST on the main port, events on a WebSocket of its own. A translation and
//! nothing besides: what it writes and reads goes the way of the other routes.
//!
//! [`docs/old.md`](../../../docs/old.md) says what is the same there, and what is refused. It is
//! served only where it is configured, because any page of any site may ask it for anything.

mod cfg;
mod dsc;
mod graph;
mod ids;
mod names;
mod news;
mod paths;
mod read;
mod rest;
mod show;
mod socket;
mod table;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;

use warp::{
    Filter,
    http::{
        HeaderValue, Method, StatusCode,
        header::{
            ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_MAX_AGE,
        },
    },
    path::Peek,
    reply::Response,
};

pub use self::paths::manifest;
pub(crate) use self::{cfg::applied, socket::routes as socket_routes};
use crate::{
    request::{Shared, access::allow_old_origin, legacy::is_its},
    v1::routes::{Routes, or_unknown},
};

/// The methods that pages of other sites may use.
const METHODS: &str = "GET, PUT, POST, DELETE";
/// Where a browser says which headers a page wants to send.
const WANTED_HEADERS: &str = "access-control-request-headers";
/// How long a browser may remember that, in seconds.
const REMEMBERED_S: u64 = 3_600;

/// The routes of the main port; they answer to nothing where the surface is not served.
pub(crate) fn routes(shared: &Arc<Shared>) -> Routes {
    let is_served = shared.old.is_some();
    let is_ours = warp::path::peek().and_then(move |rest: Peek| {
        let is_ours = is_served && is_its(rest.as_str());
        async move { if is_ours { Ok(()) } else { Err(warp::reject::not_found()) } }
    });
    // A path that nobody knows is not one that is asked in the wrong way.
    let asks = warp::method().and_then(|method: Method| async move {
        if method == Method::OPTIONS { Ok(()) } else { Err(warp::reject::not_found()) }
    });
    let asks = asks.untuple_one().and(warp::header::optional(WANTED_HEADERS)).map(preflight);
    let mut table = table::Table::new(shared);
    for routes in [cfg::routes, dsc::routes, graph::routes, rest::routes] {
        routes(&mut table);
    }
    let known = or_unknown(table.routes().or(asks).unify().boxed());
    let shared = shared.clone();
    let allow = move |origin, mut response: Response| {
        allow_old_origin(origin, response.headers_mut(), &shared);
        response
    };
    is_ours.untuple_one().and(warp::header::optional("origin")).and(known).map(allow).boxed()
}

fn empty(status: StatusCode) -> Response {
    let mut response = Response::new(Vec::new().into());
    *response.status_mut() = status;
    response
}

/// What a browser asks before it sends what is no plain form.
fn preflight(wanted: Option<HeaderValue>) -> Response {
    let mut response = empty(StatusCode::NO_CONTENT);
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static(METHODS));
    headers.extend(wanted.map(|wanted| (ACCESS_CONTROL_ALLOW_HEADERS, wanted)));
    headers.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from(REMEMBERED_S));
    response
}
