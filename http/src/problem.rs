//! What may go wrong that a user can see: one code each, always with the same status, and a detail
//! that says what to do. `docs/errors.md` has a row for every code.

mod causes;

use kraken_types::problem::list;
pub use kraken_types::problem::{
    FAULTS_MAX, Fault, PROBLEM_JSON, ProblemBody, REPEAT, RETRY_AFTER_S,
};
use serde_json::{Map, Value, json};
use warp::{
    http::{
        HeaderValue, StatusCode,
        header::{CONNECTION, CONTENT_TYPE, RETRY_AFTER, UPGRADE, WWW_AUTHENTICATE},
    },
    reply::Response,
};

/// Something that went wrong and that a user can see.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// No route of that path.
    #[error("there is nothing at {0}; docs/http.md lists the routes")]
    NoSuchRoute(String),
    /// The route does not answer that method.
    #[error("{method} is not allowed at {path}")]
    MethodNotAllowed {
        /// The method.
        method: String,
        /// The path.
        path: String,
    },
    /// None of the media types that the route answers with is wanted.
    #[error("this route returns {offered}; accept one of these, or any type")]
    NotAcceptable {
        /// The media types.
        offered: String,
    },
    /// A body of a media type, or in a coding, that the route does not read.
    #[error("a body of type {found} is not supported here; send {readable}")]
    UnsupportedMediaType {
        /// What it is said to be.
        found: String,
        /// What can be read.
        readable: String,
    },
    /// A path whose escapes stand for no text.
    #[error("the path {0} has an invalid escape; write a literal `%` as %25")]
    BadPath(String),
    /// A query parameter that is not known, or whose value is wrong.
    #[error("query parameter {name}: {why}")]
    BadQuery {
        /// The parameter.
        name: String,
        /// What is wrong and what would be right.
        why: String,
    },
    /// A header whose value is wrong.
    #[error("header {name}: {why}")]
    BadHeader {
        /// The header.
        name: String,
        /// What is wrong and what would be right.
        why: String,
    },
    /// A body that cannot be read.
    #[error("{}; nothing was changed", list(.0))]
    BadBody(Vec<Fault>),
    /// A body that can be read and asks for what cannot be.
    #[error("{}; nothing was changed", list(.0))]
    Invalid(Vec<Fault>),
    /// A body over the limit.
    #[error(
        "the body, or what it expands to, is over the limit of {limit} bytes; send it in parts"
    )]
    BodyTooLarge {
        /// The limit in bytes.
        limit: usize,
    },
    /// A body that came too slowly.
    #[error("the body did not arrive within {limit_s} s; send it again")]
    BodyTooSlow {
        /// The limit in seconds.
        limit_s: u64,
    },
    /// An object or the cluster would exceed a limit, however the request is divided.
    #[error("{0}; reduce it, because smaller requests do not avoid this limit")]
    OverLimit(String),
    /// One request asks for too much.
    #[error("{what} are limited to {limit} in one request; send it in parts")]
    TooMany {
        /// What there is too much of.
        what: String,
        /// How much there may be.
        limit: u64,
    },
    /// The object is not there.
    #[error("there is no {0}")]
    NoSuchObject(String),
    /// The thing is not there.
    #[error("there is no {0}")]
    NoSuchThing(String),
    /// Objects that were to be created are there already.
    #[error("already exists: {}; to change them use PUT, PATCH or apply", .0.join(", "))]
    Exists(Vec<String>),
    /// The object is being deleted.
    #[error("{0} is being deleted; wait until it is gone, or delete it with force=true")]
    Deleting(String),
    /// A node hosts what must never run twice.
    #[error("{0}")]
    HasGuest(String),
    /// A precondition of the request does not hold.
    #[error("{0}; read it again and repeat the change")]
    PreconditionFailed(String),
    /// The body was read from an object that has changed since.
    #[error(
        "{0}, so nothing was changed; read it again and repeat the change, or remove `revision` \
         and `uid` to overwrite it"
    )]
    Conflict(String),
    /// The request id belongs to another request.
    #[error(
        "this Kraken-Request-Id was used with another method, path, query, precondition or body, \
         so nothing was changed; give each request its own id"
    )]
    RequestIdReused,
    /// Cfg has moved since the plan was made.
    #[error("Cfg is at revision {found}, not at {expected}; review the plan again")]
    BaseMoved {
        /// The revision that was expected.
        expected: u64,
        /// The revision that was found.
        found: u64,
    },
    /// Stored objects would not fit what is declared.
    #[error(
        "{text}{}",
        if faults.is_empty() { "" } else { "; change or delete these objects first" }
    )]
    InUse {
        /// What would not fit.
        text: String,
        /// The objects, with what does not fit.
        faults: Vec<Fault>,
        /// How many objects there are besides.
        more: u64,
    },
    /// A module that the release brings itself.
    #[error("{0}; declare what you need under another name")]
    BuiltIn(String),
    /// A thaw of what is not frozen in these words.
    #[error("not frozen by that name: {0}; thaw it with the same selection that froze it")]
    NotFrozen(String),
    /// A request from a page of another site.
    #[error(
        "origin {0} may not write here; use a page that this server serves, or the command line"
    )]
    ForeignOrigin(String),
    /// No credential, or a wrong one.
    #[error("{0}; log in with kraken login, or send an API token")]
    Unauthenticated(String),
    /// No role allows it.
    #[error("{0}")]
    Forbidden(String),
    /// The request names a host that this is not.
    #[error("{0} is not a name of this server; use its address, or add the name to http.hosts")]
    WrongHost(String),
    /// Plain HTTP from where it is not taken.
    #[error("this server accepts only TLS from your address; write https://")]
    TlsRequired,
    /// Too many wrong credentials from one address.
    #[error("there were too many logins from your address; try again in a moment")]
    TooManyLogins,
    /// A change of security that does not fit what there is.
    #[error("{0}")]
    SecurityRefused(String),
    /// What is asked for is no longer held.
    #[error(
        "revision {from} is no longer stored, the oldest is {oldest}; request a later one, or \
         list again and watch from there"
    )]
    Gone {
        /// The revision asked for.
        from: u64,
        /// The oldest from which a watch can be resumed.
        oldest: u64,
    },
    /// A watch cannot go on from a position, for another reason than its age.
    #[error("{why}; list again and watch from there")]
    CannotResume {
        /// Why not.
        why: String,
        /// The present revision, from which a watch can begin.
        oldest: u64,
    },
    /// A change of the quorum was refused.
    #[error("{0}")]
    ClusterRefused(String),
    /// What a quorum was to begin with is no backup, or not whole.
    #[error("{0}; nothing was started")]
    BadBackup(String),
    /// The write belongs to an older term.
    #[error("{0}; it was decided by a former leader")]
    StaleTerm(String),
    /// Nothing was done, and trying again may help.
    #[error("{0}; try again, or ask another member")]
    Unavailable(String),
    /// Too much is going on.
    #[error("{0}; try again in a moment")]
    Overloaded(String),
    /// The outcome is not known.
    #[error("{0}{repeat}", repeat = REPEAT)]
    Timeout(String),
    /// A defect of ours.
    #[error("{0}; this is a bug in the server")]
    Internal(String),
}

impl Problem {
    pub(crate) fn unauthenticated(why: impl ToString) -> Self {
        Self::Unauthenticated(why.to_string())
    }

    /// A query parameter with a wrong value.
    pub fn query(name: &str, why: impl ToString) -> Self {
        Self::BadQuery { name: name.to_owned(), why: why.to_string() }
    }

    /// A body that cannot be read, for one reason.
    pub fn body(why: impl ToString) -> Self {
        Self::BadBody(vec![Fault::new(why)])
    }

    /// The code: stable for all time, and the same for everything of its kind.
    pub fn code(&self) -> &'static str {
        match self {
            Self::NoSuchRoute(_) => "no_such_route",
            Self::MethodNotAllowed { .. } => "method_not_allowed",
            Self::NotAcceptable { .. } => "not_acceptable",
            Self::UnsupportedMediaType { .. } => "unsupported_media_type",
            Self::BadPath(_) => "bad_path",
            Self::BadQuery { .. } => "bad_query",
            Self::BadHeader { .. } => "bad_header",
            Self::BadBody(_) => "bad_body",
            Self::Invalid(_) => "invalid",
            Self::BodyTooLarge { .. } => "body_too_large",
            Self::BodyTooSlow { .. } => "body_too_slow",
            Self::TooMany { .. } | Self::OverLimit(_) => "too_many",
            Self::NoSuchObject(_) => "no_such_object",
            Self::NoSuchThing(_) => "no_such_thing",
            Self::Exists(_) => "exists",
            Self::Deleting(_) => "deleting",
            Self::HasGuest(_) => "has_guest",
            Self::PreconditionFailed(_) => "precondition_failed",
            Self::Conflict(_) => "conflict",
            Self::RequestIdReused => "request_id_reused",
            Self::BaseMoved { .. } => "base_moved",
            Self::InUse { .. } => "in_use",
            Self::BuiltIn(_) => "built_in",
            Self::NotFrozen(_) => "not_frozen",
            Self::ForeignOrigin(_) => "foreign_origin",
            Self::Unauthenticated(_) => "unauthenticated",
            Self::Forbidden(_) => "forbidden",
            Self::WrongHost(_) => "wrong_host",
            Self::TlsRequired => "tls_required",
            Self::TooManyLogins => "too_many_logins",
            Self::SecurityRefused(_) => "security_refused",
            Self::Gone { .. } | Self::CannotResume { .. } => "gone",
            Self::ClusterRefused(_) => "cluster_refused",
            Self::BadBackup(_) => "bad_backup",
            Self::StaleTerm(_) => "stale_term",
            Self::Unavailable(_) => "unavailable",
            Self::Overloaded(_) => "overloaded",
            Self::Timeout(_) => "timeout",
            Self::Internal(_) => "internal",
        }
    }

    /// The HTTP status: one for each code.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::BadPath(_)
            | Self::BadQuery { .. }
            | Self::BadHeader { .. }
            | Self::BadBody(_) => StatusCode::BAD_REQUEST,
            Self::ForeignOrigin(_) | Self::Forbidden(_) => StatusCode::FORBIDDEN,
            Self::Unauthenticated(_) => StatusCode::UNAUTHORIZED,
            Self::WrongHost(_) => StatusCode::MISDIRECTED_REQUEST,
            Self::TlsRequired => StatusCode::UPGRADE_REQUIRED,
            Self::NoSuchRoute(_) | Self::NoSuchObject(_) | Self::NoSuchThing(_) => {
                StatusCode::NOT_FOUND
            }
            Self::MethodNotAllowed { .. } => StatusCode::METHOD_NOT_ALLOWED,
            Self::NotAcceptable { .. } => StatusCode::NOT_ACCEPTABLE,
            Self::UnsupportedMediaType { .. } => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            Self::BodyTooSlow { .. } => StatusCode::REQUEST_TIMEOUT,
            Self::Exists(_)
            | Self::Conflict(_)
            | Self::RequestIdReused
            | Self::Deleting(_)
            | Self::HasGuest(_)
            | Self::InUse { .. }
            | Self::BuiltIn(_)
            | Self::NotFrozen(_)
            | Self::ClusterRefused(_)
            | Self::StaleTerm(_)
            | Self::SecurityRefused(_) => StatusCode::CONFLICT,
            Self::Gone { .. } | Self::CannotResume { .. } => StatusCode::GONE,
            Self::PreconditionFailed(_) | Self::BaseMoved { .. } => StatusCode::PRECONDITION_FAILED,
            Self::BodyTooLarge { .. } | Self::TooMany { .. } | Self::OverLimit(_) => {
                StatusCode::PAYLOAD_TOO_LARGE
            }
            Self::Invalid(_) | Self::BadBackup(_) => StatusCode::UNPROCESSABLE_ENTITY,
            Self::Internal(_) => StatusCode::INTERNAL_SERVER_ERROR,
            Self::Overloaded(_) | Self::TooManyLogins => StatusCode::TOO_MANY_REQUESTS,
            Self::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
            Self::Timeout(_) => StatusCode::GATEWAY_TIMEOUT,
        }
    }

    /// A few words for the kind of problem.
    pub fn title(&self) -> &'static str {
        match self {
            Self::NoSuchRoute(_) => "No such route",
            Self::MethodNotAllowed { .. } => "Method not allowed",
            Self::NotAcceptable { .. } => "No such media type",
            Self::UnsupportedMediaType { .. } => "Body of another media type",
            Self::BadPath(_) => "Path cannot be read",
            Self::BadQuery { .. } => "Wrong query parameter",
            Self::BadHeader { .. } => "Wrong header",
            Self::BadBody(_) => "Body cannot be read",
            Self::Invalid(_) => "Not valid",
            Self::BodyTooLarge { .. } => "Body too large",
            Self::BodyTooSlow { .. } => "Body too slow",
            Self::TooMany { .. } | Self::OverLimit(_) => "Too much in one request",
            Self::NoSuchObject(_) => "No such object",
            Self::NoSuchThing(_) => "No such thing",
            Self::Exists(_) => "Exists already",
            Self::Deleting(_) => "Being deleted",
            Self::HasGuest(_) => "Hosts what must never run twice",
            Self::PreconditionFailed(_) => "Precondition does not hold",
            Self::Conflict(_) => "Changed since it was read",
            Self::RequestIdReused => "Request id already used",
            Self::BaseMoved { .. } => "Cfg has moved",
            Self::InUse { .. } => "In use",
            Self::BuiltIn(_) => "Part of the release",
            Self::NotFrozen(_) => "Not frozen",
            Self::ForeignOrigin(_) => "Foreign origin",
            Self::Unauthenticated(_) => "Not logged in",
            Self::Forbidden(_) => "Not allowed",
            Self::WrongHost(_) => "Wrong host",
            Self::TlsRequired => "TLS required",
            Self::TooManyLogins => "Too many logins",
            Self::SecurityRefused(_) => "Change of security refused",
            Self::Gone { .. } | Self::CannotResume { .. } => "No longer held",
            Self::ClusterRefused(_) => "Change of the quorum refused",
            Self::BadBackup(_) => "No whole backup",
            Self::StaleTerm(_) => "Older term",
            Self::Unavailable(_) => "Quorum not available",
            Self::Overloaded(_) => "Overloaded",
            Self::Timeout(_) => "No answer in time",
            Self::Internal(_) => "Defect of the server",
        }
    }

    /// Whether it is of the moment, so that a client is told when to try again.
    pub(crate) fn may_be_repeated(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::Overloaded(_) | Self::TooManyLogins)
    }

    /// Whether a part of the request may never have been read, so that no other can follow it.
    fn ends_connection(&self) -> bool {
        matches!(self, Self::BodyTooSlow { .. } | Self::BodyTooLarge { .. })
    }

    /// The body of the answer.
    pub fn body_json(&self) -> Value {
        let mut body = Map::new();
        body.insert("type".to_owned(), format!("urn:kraken:error:{}", self.code()).into());
        body.insert("title".to_owned(), self.title().into());
        body.insert("status".to_owned(), self.status().as_u16().into());
        body.insert("code".to_owned(), self.code().into());
        body.insert("detail".to_owned(), self.to_string().into());
        if let Self::BadBody(faults) | Self::Invalid(faults) = self {
            let told = faults.iter().take(FAULTS_MAX).collect::<Vec<_>>();
            body.insert("faults".to_owned(), json!(told));
        }
        if let Self::InUse { faults, more, .. } = self {
            body.insert("faults".to_owned(), json!(faults));
            body.insert("more".to_owned(), (*more).into());
        }
        if let Self::Exists(objects) = self {
            body.insert("exists".to_owned(), json!(objects));
        }
        if let Self::Gone { oldest, .. } | Self::CannotResume { oldest, .. } = self {
            body.insert("oldest".to_owned(), (*oldest).into());
        }
        Value::Object(body)
    }

    /// The whole answer.
    pub fn into_response(self) -> Response {
        let mut response = Response::new(self.body_json().to_string().into());
        *response.status_mut() = self.status();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(PROBLEM_JSON));
        if self.may_be_repeated() {
            headers.insert(RETRY_AFTER, HeaderValue::from(RETRY_AFTER_S));
        }
        if self.ends_connection() {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        // RFC 9110 asks for these with 401 and 426.
        if let Self::Unauthenticated(_) = self {
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"kraken\""));
        }
        if self == Self::TlsRequired {
            headers.insert(UPGRADE, HeaderValue::from_static("TLS/1.3, HTTP/1.1"));
            headers.insert(CONNECTION, HeaderValue::from_static("upgrade, close"));
        }
        response.extensions_mut().insert(Noted(self.to_string()));
        response
    }
}

impl warp::reject::Reject for Problem {}

/// What the audit says of a request, in the place of its line; of a refusal, why.
#[derive(Debug, Clone)]
pub(crate) struct Noted(pub(crate) String);
