//! Browser sessions: a cookie that is sealed with the root key, so that every member reads it.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use hyper::{
    HeaderMap,
    header::{self, HeaderValue},
};
use kraken_engine::model::{
    id::Epoch,
    security::{By, Fingerprint},
    time::Millis,
};
use kraken_identity::{fingerprint, from_text, random, seal::Context, to_text};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{problem::Problem, request::Shared};

/// The cookie of a session.
pub(crate) const COOKIE: &str = "__Host-kraken";
/// What a write in a session must carry.
pub(crate) const CSRF_HEADER: &str = "kraken-csrf";
/// How long a session lasts.
pub(crate) const LASTS: Duration = Duration::from_hours(12);
/// How long a link that begins one works.
pub(crate) const LINK_LASTS: Duration = Duration::from_mins(1);
/// Links of one subject that wait to be opened.
const LINKS_MAX: usize = 16;
/// What browsers keep of a cookie, in bytes: RFC 6265, 6.1.
const COOKIE_BYTES_MAX: usize = 4_096;

/// What the cookie holds.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Session {
    pub(crate) by: By,
    pub(crate) lasts: (Millis, Millis),
    pub(crate) csrf: String,
    /// A restore forgets the later logouts, so a session ends with the epoch in which it began.
    pub(crate) epoch: Epoch,
}

/// A text that nobody can guess.
pub(crate) fn nonce() -> Result<String, Problem> {
    Ok(to_text(&random::<32>()?))
}

/// The name under which the end of the session with this CSRF token is recorded.
pub(crate) fn subject(csrf: &str) -> String {
    format!("session/{}", fingerprint(csrf.as_bytes()).short())
}

impl Session {
    pub(crate) fn begin(by: By, now: Millis, epoch: Epoch) -> Result<Self, Problem> {
        Ok(Self { by, lasts: (now, now.after(LASTS)), csrf: nonce()?, epoch })
    }
}

/// The value of a cookie.
pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let all = headers
        .get_all(header::COOKIE)
        .iter()
        .flat_map(|line| line.as_bytes().split(|it| *it == b';'));
    all.flat_map(str::from_utf8).find_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix('='))
}

/// A `Set-Cookie` that holds something sealed. With no time left it removes the cookie.
pub(crate) fn set(
    name: &str,
    content: &impl Serialize,
    (lasts, same_site): (Duration, &str),
    shared: &Shared,
) -> Result<HeaderValue, Problem> {
    let registrar = &shared.api.registrar;
    let plain = serde_json::to_vec(content).unwrap_or_default();
    let sealed =
        registrar.root(&registrar.tls().registry())?.seal(Context::Cookie(name), &plain)?;
    let (value, seconds) = (to_text(&sealed), lasts.as_secs());
    let line = format!(
        "{name}={value}; Max-Age={seconds}; Path=/; Secure; HttpOnly; SameSite={same_site}"
    );
    let fits = HeaderValue::try_from(line).ok().filter(|line| line.len() <= COOKIE_BYTES_MAX);
    fits.ok_or_else(|| Problem::unauthenticated("there are too many groups for a cookie"))
}

/// What [`set`] has sealed.
pub(crate) fn open<T: DeserializeOwned>(
    name: &str,
    sealed: &str,
    shared: &Shared,
) -> Result<T, Problem> {
    let registrar = &shared.api.registrar;
    let root = registrar.root(&registrar.tls().registry()).ok();
    let open = || {
        serde_json::from_slice(&root?.open(Context::Cookie(name), &from_text(sealed)?).ok()?).ok()
    };
    open().ok_or_else(|| Problem::unauthenticated("the cookie is from another cluster"))
}

/// Sessions that wait for their link to be opened, at the member that has made it.
#[derive(Default)]
pub(crate) struct Links(Mutex<BTreeMap<Fingerprint, (Millis, Session)>>);

impl Links {
    /// The code of a new link.
    pub(crate) fn offer(&self, session: Session, now: Millis) -> Result<String, Problem> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, (ends, _)| now < *ends);
        if all.values().filter(|(_, held)| held.by.subject == session.by.subject).count()
            >= LINKS_MAX
        {
            return Err(Problem::TooManyLogins);
        }
        let code = nonce()?;
        all.insert(fingerprint(code.as_bytes()), (now.after(LINK_LASTS), session));
        Ok(code)
    }

    /// The session of a link, once.
    pub(crate) fn take(&self, code: &str, now: Millis) -> Option<Session> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (ends, session) = all.remove(&fingerprint(code.as_bytes()))?;
        (now < ends).then_some(session)
    }
}
