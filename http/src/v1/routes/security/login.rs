//! Routes by which people log in: a link for the browser, OIDC with PKCE, a key for an ID token.

use std::{future::ready, time::Duration};

use bytes::Bytes;
use hyper::header::{
    CONTENT_SECURITY_POLICY, HOST, HeaderValue, LOCATION, REFERRER_POLICY, SET_COOKIE,
};
use kraken_client::oidc::{checked, fetch, field, form};
use kraken_engine::model::{
    id::Name,
    security::{Authority, Issuer, Operation, Proof},
    time::Millis,
};
use kraken_identity::{fingerprint, request::decode, to_text};
use kraken_types::view::security::{LinkView, WayView};
use serde::{Deserialize, Serialize};
use warp::{http::StatusCode, reply::Response};

use super::{Answer, change, done, listed, name, no_query, noted};
use crate::{
    problem::Problem,
    request::{
        access::session::{self, COOKIE, LASTS, Session, nonce},
        call::{ANONYMOUS, Call},
    },
    v1::routes::Handlers,
    wire::reply::{json, typed, with_status},
};

/// The cookie of a login that is at its issuer.
const PENDING_COOKIE: &str = "__Host-kraken-login";
const PENDING_LASTS: Duration = Duration::from_mins(10);
/// A page that loads the next: after a redirect from another site a strict cookie is not sent.
const ONWARD: &str = "<!doctype html><html lang=\"en\"><title>Kraken</title>\
    <meta http-equiv=\"refresh\" content=\"0; url=/\"><a href=\"/\">You are logged in.</a></html>";

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("login.ways", |call| ready(ways(call)));
    handlers.write("login.link", |call, _| ready(link(call)));
    handlers.read("login.open", open);
    handlers.read("login.begin", begin);
    handlers.read("login.callback", callback);
    handlers.write("login.key", key);
    handlers.write("login.end", |call, _| end(call));
}

/// What binds the answer of an issuer to the browser that has asked.
#[derive(Serialize, Deserialize)]
struct Pending {
    issuer: Name,
    state: String,
    nonce: String,
    verifier: String,
    redirect: String,
    ends: Millis,
}

fn scope(issuer: &Issuer) -> String {
    ["openid"]
        .into_iter()
        .chain(issuer.scopes.iter().map(String::as_str))
        .collect::<Vec<_>>()
        .join(" ")
}

/// This server as the caller names it.
fn own_url(call: &Call) -> String {
    format!(
        "https://{}",
        call.headers.get(HOST).and_then(|it| it.to_str().ok()).unwrap_or_default()
    )
}

fn ways(mut call: Call) -> Answer {
    no_query(&mut call)?;
    let way = |(name, issuer): (&Name, &Issuer)| WayView {
        name: name.to_string(),
        url: issuer.url.clone(),
        client_id: issuer.client_id.clone(),
        scope: scope(issuer),
        public_client_secret: issuer.public_client_secret.clone(),
    };
    listed(&call, call.shared.api.registrar.tls().registry().issuers.iter().map(way))
}

fn link(mut call: Call) -> Answer {
    no_query(&mut call)?;
    let (api, mut by) = (&call.shared.api, call.caller.by.clone());
    // A session that could begin the next would never end.
    if call.caller.session.is_some() || by.subject == ANONYMOUS {
        return Err(Problem::Forbidden("a link needs a key, a token or a local user".to_owned()));
    }
    api.registrar.root(&api.registrar.tls().registry())?;
    if by.proof == Proof::Plain {
        by.proof = Proof::Local;
    }
    let mut session = Session::begin(by, api.clock.wall(), api.quorum.epoch())?;
    session.lasts.1 =
        call.caller.lasts.map_or(session.lasts.1, |(_, ends)| ends.min(session.lasts.1));
    let code = call.shared.access.links.offer(session, api.clock.steady())?;
    let url = format!("{}/v1/login/link?code={code}", own_url(&call));
    Ok(noted(json(&LinkView { url })?, "create a link for a browser".to_owned()))
}

async fn logged_in(call: &Call, session: &Session) -> Answer {
    let cookie = session::set(COOKIE, session, (LASTS, "Strict"), &call.shared)?;
    let audit = call.shared.api.registrar.audit();
    audit.note(&session.by.subject, call.caller.from, "log in with a browser", None).await;
    let mut response = typed(ONWARD.into(), "text/html; charset=utf-8");
    response.headers_mut().extend([
        (SET_COOKIE, cookie),
        (REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
        (
            CONTENT_SECURITY_POLICY,
            HeaderValue::from_static("default-src 'none'; frame-ancestors 'none'"),
        ),
    ]);
    Ok(response)
}

async fn open(mut call: Call) -> Answer {
    let code = call.query.take("code").unwrap_or_default();
    no_query(&mut call)?;
    let session = call.shared.access.links.take(&code, call.shared.api.clock.steady());
    let session =
        session.ok_or_else(|| Problem::unauthenticated("a link works once, and for a minute"))?;
    logged_in(&call, &session).await
}

fn issuer(call: &Call, name: &Name) -> Result<Issuer, Problem> {
    let found = call.shared.api.registrar.tls().registry().issuers.get(name).cloned();
    found.ok_or_else(|| Problem::NoSuchThing(format!("issuer {name}")))
}

async fn begin(mut call: Call) -> Answer {
    no_query(&mut call)?;
    let pending = Pending {
        issuer: name(&call)?,
        state: nonce()?,
        nonce: nonce()?,
        verifier: nonce()?,
        // Each issuer has its own, so that none can pass off the answer of another: RFC 9700, 4.4.
        redirect: format!("{}/v1/login/oidc/{}/callback", own_url(&call), call.name()),
        ends: call.shared.api.clock.wall().after(PENDING_LASTS),
    };
    let issuer = issuer(&call, &pending.issuer)?;
    let published = call.shared.access.providers.published(&issuer.url, None).await?;
    let at = checked(&published.provider.authorization_endpoint).map_err(Problem::Unavailable)?;
    let query = form(&[
        ("response_type", "code"),
        ("client_id", &issuer.client_id),
        ("redirect_uri", &pending.redirect),
        ("scope", &scope(&issuer)),
        ("state", &pending.state),
        ("nonce", &pending.nonce),
        ("code_challenge", &to_text(&fingerprint(pending.verifier.as_bytes()).0)),
        ("code_challenge_method", "S256"),
    ]);
    let location = format!("{at}{}{query}", at.query().map_or('?', |_| '&'));
    let mut response = with_status(Response::default(), StatusCode::SEE_OTHER);
    response.headers_mut().extend([
        (
            LOCATION,
            location
                .try_into()
                .map_err(|_| Problem::Internal("the URL is not a valid header value".to_owned()))?,
        ),
        (SET_COOKIE, session::set(PENDING_COOKIE, &pending, (PENDING_LASTS, "Lax"), &call.shared)?),
    ]);
    Ok(response)
}

/// Issuers add parameters of their own, which are passed over: RFC 6749, 4.1.2.
async fn callback(mut call: Call) -> Answer {
    let [code, state, error] = ["code", "state", "error"].map(|name| call.query.take(name));
    let (shared, now) = (&call.shared, call.shared.api.clock.wall());
    let pending = session::cookie(&call.headers, PENDING_COOKIE);
    let pending =
        pending.and_then(|sealed| session::open::<Pending>(PENDING_COOKIE, sealed, shared).ok());
    let is_it = |it: &Pending| {
        state.as_ref() == Some(&it.state) && now < it.ends && it.issuer.as_str() == call.name()
    };
    let foreign = || Problem::unauthenticated("this browser did not start that login");
    let pending = pending.filter(is_it).ok_or_else(foreign)?;
    let code = code.ok_or_else(|| {
        Problem::unauthenticated(format!("the issuer says: {}", error.unwrap_or_default()))
    })?;

    let issuer = issuer(&call, &pending.issuer)?;
    let published = shared.access.providers.published(&issuer.url, None).await?;
    let mut exchange = vec![
        ("grant_type", "authorization_code"),
        ("code", &code),
        ("redirect_uri", &pending.redirect),
        ("client_id", &issuer.client_id),
        ("code_verifier", &pending.verifier),
    ];
    exchange.extend(issuer.public_client_secret.as_deref().map(|it| ("client_secret", it)));
    let answer = fetch(&published.provider.token_endpoint, Some(form(&exchange)))
        .await
        .map_err(Problem::Unavailable)?;
    let token = field(&answer, "id_token").map_err(Problem::unauthenticated)?;
    let (security, login) =
        (shared.api.registrar.tls().registry(), (&pending.issuer, pending.nonce.as_str()));
    let user = shared.access.providers.verify(token, &security, Some(login)).await?;
    let session = Session::begin(user.by, now, shared.api.quorum.epoch())?;
    let mut response = logged_in(&call, &session).await?;
    response
        .headers_mut()
        .append(SET_COOKIE, session::set(PENDING_COOKIE, &(), (Duration::ZERO, "Lax"), shared)?);
    Ok(response)
}

async fn key(mut call: Call, body: Bytes) -> Answer {
    no_query(&mut call)?;
    let (api, caller) = (&call.shared.api, &call.caller);
    let (Proof::Issuer(issuer), None) = (caller.by.proof.clone(), &caller.session) else {
        return Err(Problem::Forbidden("only an ID token enrols a key here".to_owned()));
    };
    let signed = decode(&body).map_err(|_| Problem::body("it is not a kraken-enrol/1 request"))?;
    let name = caller.by.subject.strip_prefix("user/").unwrap_or_default().to_owned();
    let authority = Authority::Issuer {
        issuer,
        groups: caller.by.groups.clone(),
        expires: api.clock.wall().after(LASTS),
    };
    let reply = api.registrar.answer(signed, caller.from, Some((name, authority))).await;
    Ok(typed(kraken_identity::request::encode(&reply), "application/octet-stream"))
}

async fn end(mut call: Call) -> Answer {
    no_query(&mut call)?;
    let action = "log out".to_owned();
    if let (Proof::Key(key), None) = (call.caller.by.proof.clone(), &call.caller.session) {
        return change(call, action, Operation::Retire(key)).await;
    }
    // Removing the cookie is not enough: a copy of it would still work.
    if let Some((csrf, _)) = &call.caller.session {
        let registrar = &call.shared.api.registrar;
        registrar
            .change(&registrar.engine(), Operation::RevokeUser(session::subject(csrf)))
            .await?;
    }
    let mut response = done(action);
    response
        .headers_mut()
        .insert(SET_COOKIE, session::set(COOKIE, &(), (Duration::ZERO, "Strict"), &call.shared)?);
    Ok(response)
}
