//! What every request passes before its route: may it come this way, who is it, may they ask that.
//!
//! Routes about objects are open to all who are known: they read through the caller's view, and
//! admission judges what they write.

mod authenticate;
mod browsers;
mod caller;
mod needs;
pub(crate) mod oidc;
mod recent;
pub(crate) mod redact;
pub(crate) mod session;
mod tally;

use std::sync::Arc;

use hyper::{Method, Request, StatusCode, http::request::Parts};
use kraken_engine::model::security::{Mode, Proof};
use kraken_tls::{Peer, Protocol};
use warp::reply::Response;

pub(crate) use self::{browsers::allow_old_origin, caller::Caller, needs::Need};
use self::{
    oidc::Providers,
    recent::Recent,
    session::Links,
    tally::{Failures, Tolerated},
};
use super::{Shared, legacy};
use crate::problem::{Noted, Problem};

/// What a server remembers of those who ask.
#[derive(Default)]
pub(crate) struct Access {
    failures: Failures,
    pub(crate) tolerated: Tolerated,
    pub(crate) links: Links,
    pub(crate) providers: Providers,
}

/// The connection that a request came by.
pub(crate) struct Connection {
    peer: Arc<Peer>,
    listener: Listener,
    recent: Recent,
}

impl Connection {
    pub(crate) fn new(peer: Arc<Peer>, listener: Listener) -> Arc<Self> {
        Arc::new(Self { peer, listener, recent: Recent::default() })
    }

    /// Refuses plain HTTP from where it is not taken, and names that are not ours.
    pub(crate) fn check<B>(&self, request: &Request<B>, shared: &Shared) -> Result<(), Problem> {
        let tls = shared.api.registrar.tls();
        let is_insecure = match self.listener {
            Listener::Old => shared.limits.old_insecure,
            Listener::Main | Listener::Krake => tls.is_insecure(Protocol::Http),
        };
        // A port that is `insecure` answers to any name, as its clients have always given theirs.
        if is_insecure && tls.mode() != Mode::Required {
            return Ok(());
        }
        if !self.peer.is_tls && !self.peer.is_loopback {
            return Err(Problem::TlsRequired);
        }
        browsers::check_host(request.headers(), shared)
    }

    /// Finds out who asks and whether they may. Without a [`Caller`] among its extensions a request
    /// reaches only the files of the page.
    pub(crate) async fn admit(
        &self,
        head: &mut Parts,
        route: Option<&str>,
        shared: &Shared,
    ) -> Result<(), Problem> {
        let is_old = self.listener == Listener::Old;
        let need = match route {
            _ if self.listener == Listener::Krake => {
                if is_public_in_krake(head.uri.path()) {
                    Need::Nothing
                } else {
                    Need::Objects
                }
            }
            _ if is_old || shared.old.is_some() && legacy::is_its(head.uri.path()) => {
                browsers::check_old(head, is_old, shared)?;
                if head.method == Method::OPTIONS { Need::Nothing } else { Need::Old }
            }
            Some(route) => Need::of(route),
            None => return Ok(()),
        };
        let caller = match need {
            Need::Nothing => Arc::new(Caller::anonymous(&self.peer, Proof::Local)),
            _ => self.caller(head, need, shared).await?,
        };
        head.extensions.insert(caller.clone());
        let line = || format!("{} {}", head.method, head.uri.path());
        if need != Need::Nothing
            && !self.peer.is_tls
            && !self.peer.is_loopback
            && caller.by.proof != Proof::Plain
        {
            shared.tolerate(&caller, format!("{} without TLS", line()));
        }
        if let Err(problem) = need.check(&caller, shared, line) {
            // A binding may be newer than what this member has applied.
            shared.catch_up().await.map_err(|_| problem)?;
            need.check(&caller, shared, line)?;
        }
        Ok(())
    }

    async fn caller(
        &self,
        head: &Parts,
        need: Need,
        shared: &Shared,
    ) -> Result<Arc<Caller>, Problem> {
        let registry = || (shared.api.registrar.tls().registry(), shared.api.clock.wall());
        if let Some(caller) = self.recent.get(&head.headers, registry) {
            authenticate::check_caught_up(shared)?;
            return Ok(caller);
        }
        let caller = Arc::new(authenticate::caller(head, &self.peer, need, shared).await?);
        self.recent.put(&head.headers, &caller);
        Ok(caller)
    }
}

/// A request as the audit would name it.
pub(crate) struct Audited {
    caller: Option<Arc<Caller>>,
    line: (Method, hyper::Uri),
    is_noted: bool,
}

impl Audited {
    pub(crate) fn of(head: &Parts, route: Option<&str>) -> Self {
        let is_noted = route.is_some_and(|route| needs::is_audited(route, &head.method));
        let line = (head.method.clone(), head.uri.clone());
        Self { caller: head.extensions.get().cloned(), line, is_noted }
    }

    /// Notes refusals, and what leaves no trace in the history of objects.
    pub(crate) fn note(
        self,
        response: &Response,
        shared: &Shared,
    ) -> impl Future<Output = ()> + use<> {
        let Self { caller, line: (method, uri), is_noted } = self;
        let (status, noted) = (response.status(), response.extensions().get::<Noted>());
        let is_refused = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
        let is_done = status.is_success() && (is_noted || noted.is_some());
        let entry = caller.filter(|_| is_refused || is_done).map(|caller| {
            let (line, noted) = (format!("{method} {}", uri.path()), noted.map(|it| it.0.clone()));
            let told = if is_refused { (line, noted) } else { (noted.unwrap_or(line), None) };
            (shared.api.registrar.clone(), caller, told)
        });
        async move {
            if let Some((registrar, caller, (action, refused))) = entry {
                registrar.audit().note(&caller.by.subject, caller.from, &action, refused).await;
            }
        }
    }
}

/// The listener that has accepted a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listener {
    /// `http.listen`, or the local socket.
    Main,
    /// The WebSocket of the legacy API.
    Old,
    /// Krake's API.
    Krake,
}

/// Whether a path of Krake's API needs no login. Hooks have a token in the body.
pub(crate) fn is_public_in_krake(path: &str) -> bool {
    let segments: Vec<_> = path.split('/').filter(|it| !it.is_empty()).collect();
    matches!(
        segments[..],
        [] | ["kubernetes", "namespaces", _, "applications", _, "complete" | "shutdown"]
    )
}
