//! Keeps pages of other sites from using the browser of somebody who needs no login.

use std::net::IpAddr;

use hyper::{
    HeaderMap, Method, Uri,
    header::{ACCESS_CONTROL_ALLOW_ORIGIN, HOST, HeaderValue, ORIGIN},
    http::{request::Parts, uri::Authority},
};
use kraken_engine::model::security::Mode;

use crate::{
    problem::Problem,
    request::{Shared, legacy},
    wire::origin::vary,
};

fn address(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

/// Refuses a name that a foreign DNS server may have pointed at this machine.
pub(super) fn check_host(headers: &HeaderMap, shared: &Shared) -> Result<(), Problem> {
    let registrar = &shared.api.registrar;
    let Some(asked) = headers.get(HOST).and_then(|it| Authority::try_from(it.as_bytes()).ok())
    else {
        return Ok(());
    };
    let host = asked.host().trim_end_matches('.');
    let is_ours = address(host).is_some()
        || registrar.hosts().iter().any(|own| own.eq_ignore_ascii_case(host))
        || !host.contains('.') && registrar.tls().mode() != Mode::Required;
    if is_ours { Ok(()) } else { Err(Problem::WrongHost(host.chars().take(256).collect())) }
}

fn is_open_to_all(shared: &Shared) -> bool {
    shared.limits.old_insecure && shared.api.registrar.tls().mode() != Mode::Required
}

/// Whether a page may use the old surface.
fn is_allowed(origin: &HeaderValue, shared: &Shared) -> bool {
    let is_local =
        |host: &str| host == "localhost" || address(host).is_some_and(|it| it.is_loopback());
    shared.limits.origins.iter().any(|known| known.as_str() == origin)
        || Uri::try_from(origin.as_bytes()).is_ok_and(|it| it.host().is_some_and(is_local))
}

/// Refuses what would act before a browser asks whether its page may see the answer.
pub(super) fn check_old(head: &Parts, is_socket: bool, shared: &Shared) -> Result<(), Problem> {
    let reads = [Method::GET, Method::HEAD, Method::OPTIONS].contains(&head.method);
    if reads && !is_socket && !legacy::acts(head.uri.path()) || is_open_to_all(shared) {
        return Ok(());
    }
    match (head.headers.get(ORIGIN), head.headers.get("sec-fetch-site")) {
        (Some(origin), _) if !is_allowed(origin, shared) => Err(Problem::ForeignOrigin(
            String::from_utf8_lossy(origin.as_bytes()).chars().take(256).collect(),
        )),
        // An `<img>` sends no Origin.
        (None, Some(site)) if site == "cross-site" || site == "same-site" => {
            Err(Problem::ForeignOrigin("of another site".to_owned()))
        }
        _ => Ok(()),
    }
}

/// Lets a page read an answer of the old surface, if it may.
pub(crate) fn allow_old_origin(
    origin: Option<HeaderValue>,
    answer: &mut HeaderMap,
    shared: &Shared,
) {
    if is_open_to_all(shared) {
        answer.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    } else if let Some(origin) = origin.filter(|origin| is_allowed(origin, shared)) {
        answer.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        vary(answer, &ORIGIN);
    }
}
