//! The API of Krake 1.0.1, on a listener of its own. `kraken_manifest::krake` translates.

mod hooks;
mod infrastructure;
mod read;
mod write;

use std::sync::Arc;

use bytes::Bytes;
use hyper::{Method, StatusCode};
use kraken_engine::model::{object::ObjectRef, workload::APPLICATION};
use kraken_manifest::krake::{KINDS, Kind};
use serde_json::json;
use warp::{Filter, reply::Response};

use crate::{
    problem::{Fault, PROBLEM_JSON, Problem},
    request::{
        Shared,
        access::redact,
        call::{Call, call_with_body},
    },
    v1::routes::{Routes, named, or_unknown},
    wire::{reply, target::Named},
};

/// The release of Krake whose API this is.
const VERSION: &str = "1.0.1";

/// The resources of one kind, in one namespace or in all.
#[derive(Clone)]
struct Collection {
    kind: Kind,
    namespace: Option<String>,
}

impl Collection {
    fn key(&self, name: &str) -> Result<ObjectRef, Problem> {
        self.kind.key(self.namespace.as_deref().unwrap_or_default(), name).map_err(invalid)
    }
}

fn invalid(why: impl ToString) -> Problem {
    Problem::Invalid(vec![Fault::new(why)])
}

/// All routes. `advertised` is the address at which containers reach this listener.
pub(crate) fn routes(shared: &Arc<Shared>, advertised: String) -> Routes {
    let serve = move |method, call: Call, body| {
        let (advertised, caller, shared) =
            (advertised.clone(), call.caller.clone(), call.shared.clone());
        async move {
            let is_public = crate::request::access::is_public_in_krake(call.path());
            let response = match Box::pin(dispatch(method, call, body, &advertised)).await {
                Ok(response) if !is_public => redact::answer(response, &caller, &shared).await,
                other => other,
            };
            named("krake", Ok(response.unwrap_or_else(problem_response)))
        }
    };
    or_unknown(warp::method().and(call_with_body(shared)).then(serve).boxed())
}

async fn dispatch(
    method: Method,
    call: Call,
    body: Bytes,
    advertised: &str,
) -> Result<Response, Problem> {
    call.check_origin()?;
    let path = call.path().to_owned();
    let segments: Vec<_> = path
        .split('/')
        .filter(|it| !it.is_empty())
        .map(|it| it.parse().map_or_else(|_| it.to_owned(), |Named(name)| name))
        .collect();
    let segments: Vec<&str> = segments.iter().map(AsRef::as_ref).collect();
    let unserved = || {
        Problem::NoSuchThing(format!(
            "{method} {path:.256} here: of Krake's API, Kraken serves \
             applications, clusters, clouds, metrics and their providers"
        ))
    };
    let (api, namespace, plural, rest) = match segments[..] {
        [] if method == Method::GET => return reply::json(&json!({ "version": VERSION })),
        ["me"] if method == Method::GET => return read::me(&call).await,
        [api, "namespaces", namespace, plural, ref rest @ ..] => {
            (api, Some(namespace), plural, rest)
        }
        [api, plural, ref rest @ ..] => (api, None, plural, rest),
        _ => return Err(unserved()),
    };
    if api == "infrastructure" {
        let served =
            infrastructure::serve(&call, (method.as_str(), &body), (namespace, plural, rest));
        return Box::pin(served).await?.ok_or_else(unserved);
    }
    let kind =
        KINDS.into_iter().find(|it| it.api == api && it.plural() == plural).ok_or_else(unserved)?;
    let at = Collection { kind, namespace: namespace.map(str::to_owned) };
    match (method.as_str(), rest) {
        ("GET", []) if call.query.has("watch") => read::watch(call, at).await,
        ("GET", []) => read::list(&call, &at).await,
        _ if kind.is_global() == namespace.is_some() => Err(unserved()),
        ("GET", [name]) => read::get(&call, &at, name).await,
        ("POST", []) => write::put(call, &at, None, (body, advertised)).await,
        ("PUT", [name]) => write::put(call, &at, Some(name), (body, advertised)).await,
        ("DELETE", [name]) => write::delete(call, &at, name).await,
        ("PUT", [name, "retry"]) if kind.ours == APPLICATION => {
            write::retry(&call, &at, name).await
        }
        ("PUT", [name, hook @ ("complete" | "shutdown")]) if kind.ours == APPLICATION => {
            hooks::receive(&call, at.key(name)?, hook, &body).await
        }
        _ => Err(unserved()),
    }
}

/// Krake's clients recognise a problem by its title.
fn problem_response(problem: Problem) -> Response {
    let (status, title) = match &problem {
        Problem::NoSuchObject(_) | Problem::NoSuchThing(_) => {
            (StatusCode::NOT_FOUND, "NOT_FOUND_ERROR")
        }
        Problem::Exists(_) => (StatusCode::CONFLICT, "RESOURCE_ALREADY_EXISTS"),
        Problem::PreconditionFailed(_) => (StatusCode::CONFLICT, "TRANSACTION_ERROR"),
        Problem::Deleting(_) => (StatusCode::CONFLICT, "UPDATE_ERROR"),
        _ => return problem.into_response(),
    };
    let body = json!({
        "type": format!("#{}", title.to_lowercase().replace('_', "-")),
        "title": title, "status": status.as_u16(), "detail": problem.to_string(),
    });
    reply::with_status(reply::typed(body.to_string().into_bytes(), PROBLEM_JSON), status)
}
