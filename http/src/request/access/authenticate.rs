//! Who a request is from. The first credential that it has decides: a wrong one is never made up
//! for by the next.

use hyper::{
    Method,
    header::{AUTHORIZATION, FORWARDED, VIA},
    http::request::Parts,
};
use kraken_engine::model::security::{By, Class, Fingerprint, Mode, Proof};
use kraken_identity::{
    fingerprint,
    token::{API_PREFIX, ApiToken},
};
use kraken_tls::Peer;
use nix::unistd::{Uid, User};

use super::{
    Caller, Need, oidc,
    session::{self, CSRF_HEADER, Session},
};
use crate::{
    problem::Problem,
    request::{Shared, call::ANONYMOUS},
    wire::offload::offload,
};

const NO_CREDENTIAL: &str =
    "there is no credential (root needs none at kraken.sock in a member's data folder)";

#[derive(Clone, Copy)]
enum Credential<'a> {
    Token(&'a str),
    IdToken(&'a str),
    Unknown,
    Key(Fingerprint),
    Cookie(&'a str),
}

fn credential<'a>(
    head: &'a Parts,
    peer: &Peer,
    need: Need,
    shared: &Shared,
) -> Option<Credential<'a>> {
    let tls = shared.api.registrar.tls();
    // Who needs no login may carry what a proxy before us has asked them for.
    let is_strict = peer.is_tls || tls.mode() == Mode::Required;
    if let Some(header) = head.headers.get(AUTHORIZATION) {
        let parts = header.to_str().ok().and_then(|header| header.split_once(' '));
        match parts
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
            .map(|it| it.1.trim())
        {
            Some(token) if token.starts_with(API_PREFIX) => return Some(Credential::Token(token)),
            Some(token) if oidc::names_issuer(token, is_strict, &tls.registry()) => {
                return Some(Credential::IdToken(token));
            }
            _ if is_strict => return Some(Credential::Unknown),
            _ => {}
        }
    }
    let cookie = || {
        session::cookie(&head.headers, session::COOKIE).filter(|_| is_strict && need != Need::Old)
    };
    peer.key.map(Credential::Key).or_else(|| cookie().map(Credential::Cookie))
}

pub(super) async fn caller(
    head: &Parts,
    peer: &Peer,
    need: Need,
    shared: &Shared,
) -> Result<Caller, Problem> {
    let Some(credential) = credential(head, peer, need, shared) else {
        return without_credential(head, peer, shared).await;
    };
    check_caught_up(shared)?;
    let (from, now) = (peer.address.ip(), shared.api.clock.steady());
    let mut verified = verify(credential, peer, shared).await;
    if let Err(Problem::Unauthenticated(_)) = verified {
        shared.access.failures.check(from, now)?;
        // It may be newer than what this member has applied.
        if shared.catch_up().await.is_ok() {
            verified = verify(credential, peer, shared).await;
        }
    }
    if let Err(Problem::Unauthenticated(why)) = &verified {
        shared.access.failures.count(from, now);
        let line = format!("{} {}", head.method, head.uri.path());
        shared.api.registrar.audit().note(ANONYMOUS, from, &line, Some(why.clone())).await;
    }
    let caller = verified?;
    let writes = ![Method::GET, Method::HEAD].contains(&head.method);
    if let Some((csrf, _)) = caller.session.as_ref().filter(|_| writes) {
        // Hashes are compared, so that the time it takes says nothing.
        let sent = head.headers.get(CSRF_HEADER).map(|sent| fingerprint(sent.as_bytes()));
        if sent != Some(fingerprint(csrf.as_bytes())) {
            return Err(Problem::ForeignOrigin("without Kraken-Csrf".to_owned()));
        }
    }
    Ok(caller)
}

/// A member that replays its log would judge by a mode that is over.
pub(super) fn check_caught_up(shared: &Shared) -> Result<(), Problem> {
    if shared.api.registrar.is_behind() {
        return Err(Problem::Unavailable("this member has not caught up yet".to_owned()));
    }
    Ok(())
}

async fn verify(
    credential: Credential<'_>,
    peer: &Peer,
    shared: &Shared,
) -> Result<Caller, Problem> {
    let security = shared.api.registrar.tls().registry();
    let mut caller = match credential {
        Credential::Token(text) => {
            let ApiToken { id, seed } = text.parse().map_err(Problem::unauthenticated)?;
            Caller::new(By::new(format!("token/{id}"), Proof::Token(id, seed.hash())), peer)
        }
        Credential::IdToken(token) => {
            let user = shared.access.providers.verify(token, &security, None).await?;
            Caller { lasts: Some(user.lasts), ..Caller::new(user.by, peer) }
        }
        Credential::Unknown => {
            return Err(Problem::unauthenticated("Authorization is not a known bearer token"));
        }
        Credential::Key(key) => {
            let unknown =
                || Problem::unauthenticated("the key of that certificate is not enrolled");
            let known = security.keys.get(&key).ok_or_else(unknown)?;
            let by =
                By { groups: known.groups.clone(), ..By::new(known.subject(), Proof::Key(key)) };
            if !matches!(known.class, Class::User | Class::Member) {
                return Err(Problem::unauthenticated(
                    "the key of a leaf or relay cannot be used on this port",
                ));
            }
            Caller::new(by, peer)
        }
        Credential::Cookie(sealed) => {
            let Session { by, lasts, csrf, epoch } =
                session::open(session::COOKIE, sealed, shared)?;
            if epoch != shared.api.quorum.epoch() {
                return Err(Problem::unauthenticated("the cluster was restored; log in again"));
            }
            let session = security.root.map(|root| (csrf, root));
            Caller { lasts: Some(lasts), session, ..Caller::new(by, peer) }
        }
    };
    caller.grant(&security, shared.api.clock.wall())?;
    Ok(caller)
}

async fn without_credential(head: &Parts, peer: &Peer, shared: &Shared) -> Result<Caller, Problem> {
    let is_required = shared.api.registrar.tls().mode() == Mode::Required;
    // A proxy would lend its uid to all behind it.
    let proxies = [FORWARDED.as_str(), VIA.as_str(), "x-forwarded-for", "x-real-ip"];
    let is_proxied = proxies.into_iter().any(|header| head.headers.contains_key(header));
    match peer.uid.filter(|_| !is_proxied) {
        Some(uid) if peer.is_owner() => {
            Ok(Caller::new(By::new(local(uid, true).await?, Proof::Owner), peer))
        }
        _ if shared.api.registrar.is_owner_only() => Err(Problem::unauthenticated(NO_CREDENTIAL)),
        Some(uid) => {
            if is_required {
                check_caught_up(shared)?;
            }
            Ok(Caller::new(By::new(local(uid, false).await?, Proof::Plain), peer))
        }
        None if peer.is_tls || is_required => Err(Problem::unauthenticated(NO_CREDENTIAL)),
        None => Ok(Caller::anonymous(peer, Proof::Plain)),
    }
}

/// The subject of a local user. Only the daemon's own is remembered: uids are given out anew.
async fn local(uid: u32, is_owner: bool) -> Result<String, Problem> {
    static OWN: tokio::sync::OnceCell<String> = tokio::sync::OnceCell::const_new();
    let look = || {
        offload(move || {
            let user = User::from_uid(Uid::from_raw(uid)).ok().flatten();
            format!("local/{}", user.map_or_else(|| uid.to_string(), |user| user.name))
        })
    };
    match uid {
        0 => Ok("local/root".to_owned()),
        _ if is_owner => OWN.get_or_try_init(look).await.cloned(),
        _ => look().await,
    }
}
