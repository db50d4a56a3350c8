//! What comes before the routes and after them, and is the same for all: methods that a path takes,
//! media types that both sides speak, pages of other origins, compression. All of it follows from
//! the table of routes.

use http_body_util::BodyExt;
use hyper::body::Incoming;
use warp::{
    http::{
        HeaderMap, HeaderValue, Method, Request, StatusCode, Version,
        header::{
            ACCEPT, ACCESS_CONTROL_ALLOW_ORIGIN, ALLOW, HOST, IF_MATCH, IF_NONE_MATCH, ORIGIN,
        },
        uri::Authority,
    },
    reply::Response,
};

use super::{
    openapi::table::{self, Operation, Verb},
    routes::{Found, Route},
};
use crate::{
    problem::Problem,
    request::Shared,
    wire::{
        gzip, media,
        origin::{Origin, vary},
        target,
    },
};

/// What has to be known of a request once its answer is there.
pub(crate) struct Front {
    /// The origin that it comes from, where that is one that may ask.
    origin: Option<Origin>,
    takes_gzip: bool,
}

impl Front {
    /// Remembers a request.
    pub(crate) fn of(headers: &HeaderMap, shared: &Shared) -> Self {
        let asked = headers.get(ORIGIN).and_then(|origin| origin.to_str().ok());
        let origin = asked.and_then(|asked| {
            shared.limits.origins.iter().find(|known| known.as_str() == asked).cloned()
        });
        Self { origin, takes_gzip: media::takes_gzip(headers) }
    }

    /// Refuses what is no request of HTTP, and has equal paths written alike.
    pub(crate) fn admit<B>(request: &mut Request<B>) -> Result<(), Problem> {
        check_host(request)?;
        target::tidy(request.uri_mut())
    }

    /// Answers what needs no route; nothing where one has to, which is led there by its row.
    pub(crate) fn answer<B>(&self, request: &mut Request<B>) -> Option<Response> {
        let path = request.uri().path();
        if request.method() == Method::OPTIONS {
            return self.options(path);
        }
        let operation = table::find(request.method().as_str(), path)?;
        let Err(problem) = check(operation, request.headers()) else {
            request.extensions_mut().insert(Found(operation));
            return None;
        };
        let mut response = problem.into_response();
        response.extensions_mut().insert(Route(operation.name));
        Some(response)
    }

    /// Tells what may be asked of a path that the table knows.
    fn options(&self, path: &str) -> Option<Response> {
        let methods = allowed(path)?;
        let mut response = Response::default();
        *response.status_mut() = StatusCode::NO_CONTENT;
        if let Some(origin) = &self.origin {
            origin.allow_methods(&methods, response.headers_mut());
        }
        response.headers_mut().insert(ALLOW, methods);
        response.extensions_mut().insert(Route("options"));
        Some(response)
    }

    /// Finishes an answer.
    pub(crate) async fn finish(self, response: Response, shared: &Shared) -> Response {
        let mut response = gzip::compress(response, self.takes_gzip).await;
        if shared.limits.origins.is_empty() {
            return response;
        }
        let headers = response.headers_mut();
        vary(headers, &ORIGIN);
        // A route that says itself who may read its answer is let be.
        if let Some(origin) =
            self.origin.filter(|_| !headers.contains_key(ACCESS_CONTROL_ALLOW_ORIGIN))
        {
            origin.allow(headers);
        }
        response
    }
}

/// The methods that a path takes, as `Allow` tells them; nothing where it is none of ours.
pub(crate) fn allowed(path: &str) -> Option<HeaderValue> {
    let mut methods: Vec<&str> = Vec::new();
    for method in table::at(path).map(|operation| operation.verb.as_str()) {
        if !methods.contains(&method) {
            methods.push(method);
        }
    }
    if methods.is_empty() {
        return None;
    }
    if methods.contains(&Verb::Get.as_str()) {
        methods.push("HEAD");
    }
    methods.push("OPTIONS");
    HeaderValue::from_str(&methods.join(", ")).ok()
}

/// Refuses a request that does not say once to whom it speaks, RFC 9112, 3.2. Before HTTP/1.1 none
/// had to.
fn check_host<B>(request: &Request<B>) -> Result<(), Problem> {
    let mut hosts = request.headers().get_all(HOST).iter();
    let is_said = match (hosts.next(), hosts.next()) {
        (None, _) => request.version() < Version::HTTP_11,
        (Some(_), Some(_)) => false,
        (Some(host), None) => is_host(host.as_bytes()),
    };
    if is_said {
        return Ok(());
    }
    let why =
        "a request needs it exactly once, with the host and port that it is sent to".to_owned();
    Err(Problem::BadHeader { name: HOST.to_string(), why })
}

/// Whether a text is a host, perhaps with a port; it is empty where a target has none.
fn is_host(text: &[u8]) -> bool {
    text.is_empty() || (!text.contains(&b'@') && Authority::try_from(text).is_ok())
}

/// Reads what is left of a body that nobody wants, up to a limit, so that the client comes to read
/// the answer. Says whether that was all of it.
pub(crate) async fn let_go(body: Incoming, shared: &Shared) -> bool {
    let limits = &shared.limits;
    let read = async {
        let (mut body, mut bytes) = (body, 0);
        while let Some(frame) = body.frame().await {
            let Ok(frame) = frame else { return false };
            bytes += frame.data_ref().map_or(0, bytes::Bytes::len);
            if bytes > limits.body_bytes_max {
                return false;
            }
        }
        true
    };
    // What comes too slowly is not waited for.
    tokio::time::timeout(limits.body_timeout, read).await.unwrap_or_default()
}

/// Refuses what a route cannot meet.
fn check(operation: &Operation, headers: &HeaderMap) -> Result<(), Problem> {
    if headers.contains_key(ACCEPT) {
        let offers = operation.offers();
        if !offers.is_empty() && media::wanted(headers, &offers).is_none() {
            return Err(Problem::NotAcceptable { offered: list(&offers) });
        }
    }
    if operation.verb == Verb::Get {
        return Ok(());
    }
    let reads = operation.reads();
    if let Some(found) = media::unreadable(headers, &reads).filter(|_| !reads.is_empty()) {
        let found = found.chars().take(FOUND_SHOWN_MAX).collect();
        return Err(Problem::UnsupportedMediaType { found, readable: list(&reads) });
    }
    // A condition that is not looked at would be taken for one that holds.
    for condition in [IF_MATCH, IF_NONE_MATCH] {
        let is_taken =
            operation.takes.iter().any(|p| p.name.eq_ignore_ascii_case(condition.as_str()));
        if headers.contains_key(&condition) && !is_taken {
            let why = "this write takes no precondition; leave it out".to_owned();
            return Err(Problem::BadHeader { name: condition.to_string(), why });
        }
    }
    Ok(())
}

/// Longest media type that is said back, in characters.
const FOUND_SHOWN_MAX: usize = 128;

fn list(media_types: &[&str]) -> String {
    let mut told: Vec<&str> = Vec::new();
    for media_type in media_types {
        if !told.contains(media_type) {
            told.push(media_type);
        }
    }
    told.join(", ")
}
