//! Verifies ID tokens as OpenID Connect Core 1.0, 3.1.3.7 asks: issuer, audience, signature, time.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use jsonwebtoken::{
    Algorithm, DecodingKey, Validation,
    jwk::{AlgorithmParameters, Jwk, PublicKeyUse},
};
use kraken_client::oidc::{Provider, fetch};
use kraken_engine::model::{
    id::Name,
    security::{By, Issuer, Proof, Security},
    time::Millis,
};
use kraken_identity::from_text;
use serde_json::Value as Json;
use tokio::time::Instant;

use crate::problem::Problem;

/// How long the keys of an issuer are used without asking for them again.
const KEYS_LAST: Duration = Duration::from_mins(10);
/// How long they are used while the issuer does not answer.
const KEYS_LAST_MAX: Duration = Duration::from_hours(1);
/// Least time between two questions to an issuer: anybody can send a token with an unknown key.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(3);
/// Bytes of the shortest modulus of a key for RS256: RFC 7518, 3.3.
const MODULUS_BYTES_MIN: usize = 256;

/// Whom an ID token names.
pub(crate) struct User {
    pub(crate) by: By,
    pub(crate) lasts: (Millis, Millis),
}

/// What an issuer publishes.
pub(crate) struct Published {
    pub(crate) provider: Provider,
    keys: Vec<Jwk>,
    at: Instant,
}

#[derive(Default)]
struct Discovery {
    published: Mutex<Option<Arc<Published>>>,
    /// When it was asked last, and why that failed.
    asked: tokio::sync::Mutex<Option<(Instant, String)>>,
}

/// What is known of issuers, by their URLs.
#[derive(Default)]
pub(crate) struct Providers(Mutex<BTreeMap<String, Arc<Discovery>>>);

/// What a token claims. Nothing of it is verified.
fn claimed(token: &str) -> Option<Json> {
    serde_json::from_slice(&from_text(token.split('.').nth(1)?)?).ok()
}

fn texts(claim: &Json) -> Vec<&str> {
    claim.as_array().into_iter().flatten().chain([claim]).filter_map(Json::as_str).collect()
}

/// A claim by its name or, if there is none of that name, by a path such as `realm_access.roles`.
fn nested<'a>(claims: &'a Json, name: &str) -> &'a Json {
    claims.get(name).unwrap_or_else(|| name.split('.').fold(claims, |outer, part| &outer[part]))
}

/// At many providers users can enter any address, so only a verified one may name a user.
fn check_email(claims: &Json) -> Result<(), &'static str> {
    match &claims["email_verified"] {
        verified if verified == true || verified == "true" => Ok(()),
        Json::Null => Err("it has no claim email_verified, so its email cannot name a user; run \
                           kraken issuer set with --name-claim sub, or oid for Entra ID"),
        _ => Err("its email is not verified; verify the address at the issuer, and log in again"),
    }
}

/// Whether it is an RSA key that is too short to be trusted. The library accepts 1,024 bits.
fn is_weak(key: &Jwk) -> bool {
    let AlgorithmParameters::RSA(rsa) = &key.algorithm else { return false };
    let modulus = from_text(&rsa.n).unwrap_or_default();
    modulus.iter().skip_while(|byte| **byte == 0).count() < MODULUS_BYTES_MIN
}

/// Whether a bearer token is to be taken as an ID token: any JWT, or only one of our issuers.
pub(super) fn names_issuer(token: &str, any: bool, security: &Security) -> bool {
    let is_ours = |claims: Json| security.issuers.values().any(|it| claims["iss"] == it.url);
    claimed(token).is_some_and(|claims| any || is_ours(claims))
}

impl Published {
    async fn fetch(url: &str) -> Result<Self, String> {
        let provider = Provider::discover(url).await?;
        let set = fetch(&provider.jwks_uri, None).await?;
        let keys = set["keys"].as_array().ok_or("its jwks_uri has no keys")?;
        // Keys of kinds that are not understood are passed over: RFC 7517, 5.
        let keys = keys.iter().cloned().flat_map(serde_json::from_value::<Jwk>);
        let keys = keys.filter(|key| key.common.public_key_use != Some(PublicKeyUse::Encryption));
        Ok(Self { provider, keys: keys.collect(), at: Instant::now() })
    }

    fn keys<'a>(&'a self, id: Option<&'a str>) -> impl Iterator<Item = &'a Jwk> {
        self.keys.iter().filter(move |key| id.is_none() || key.common.key_id.as_deref() == id)
    }
}

impl Providers {
    /// What an issuer publishes; asked anew if that is old or lacks a key.
    pub(crate) async fn published(
        &self,
        url: &str,
        key: Option<&str>,
    ) -> Result<Arc<Published>, Problem> {
        let known = self
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .entry(url.to_owned())
            .or_default()
            .clone();
        let held = || known.published.lock().unwrap_or_else(PoisonError::into_inner);
        let within = |age| held().clone().filter(|it| it.at.elapsed() < age);
        if let Some(fresh) = within(KEYS_LAST).filter(|it| it.keys(key).next().is_some()) {
            return Ok(fresh);
        }
        let mut asked = known.asked.lock().await;
        if asked.as_ref().is_none_or(|(at, _)| at.elapsed() >= ASK_AGAIN_AFTER) {
            let fetched = Published::fetch(url).await.map(|new| *held() = Some(Arc::new(new)));
            *asked = Some((Instant::now(), fetched.err().unwrap_or_default()));
        }
        let why = asked.as_ref().map_or("", |(_, why)| why);
        within(KEYS_LAST_MAX)
            .ok_or_else(|| Problem::Unavailable(format!("the issuer {url}: {why}")))
    }

    /// Whom a token names. `login`: the issuer and the nonce of a login that was begun here.
    pub(crate) async fn verify(
        &self,
        token: &str,
        security: &Security,
        login: Option<(&Name, &str)>,
    ) -> Result<User, Problem> {
        let wrong = |why: &str| Problem::unauthenticated(format!("the ID token is refused: {why}"));
        let header = jsonwebtoken::decode_header(token).ok();
        let header = header.filter(|it| [Algorithm::RS256, Algorithm::ES256].contains(&it.alg));
        let header = header.ok_or_else(|| wrong("it is not signed with RS256 or ES256"))?;
        let claims = claimed(token).unwrap_or_default();
        let is_named = |(name, issuer): &(&Name, &Issuer)| {
            claims["iss"] == issuer.url
                && texts(&claims["aud"]).contains(&issuer.client_id.as_str())
                && login.is_none_or(|(asked, _)| asked == *name)
        };
        let issuer = security.issuers.iter().find(is_named);
        let (name, issuer) =
            issuer.ok_or_else(|| wrong("its issuer or audience is not known here"))?;

        let mut validation = Validation::new(header.alg);
        validation.set_issuer(&[&issuer.url]);
        validation.set_audience(&[&issuer.client_id]);
        validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
        validation.validate_nbf = true;
        let published = self.published(&issuer.url, header.kid.as_deref()).await?;
        let decoded = published.keys(header.kid.as_deref()).map(|key| {
            if is_weak(key) {
                return Err(wrong("its issuer's RSA key has fewer than 2048 bits"));
            }
            DecodingKey::from_jwk(key)
                .and_then(|key| jsonwebtoken::decode::<Json>(token, &key, &validation))
                .map_err(|error| wrong(&error.to_string()))
        });
        let decoded =
            decoded.reduce(Result::or).ok_or_else(|| wrong("its issuer has no such key"))?;
        let claims = decoded?.claims;
        if login.is_some_and(|(_, nonce)| claims["nonce"] != nonce) {
            return Err(wrong("it belongs to another login"));
        }
        user(&claims, name, issuer, security).map_err(|why| wrong(&why))
    }
}

/// Names begin with that of their issuer, so that no issuer speaks for the users of another.
fn user(claims: &Json, name: &Name, issuer: &Issuer, security: &Security) -> Result<User, String> {
    let is_shared = texts(&claims["aud"]).len() > 1 || !claims["azp"].is_null();
    if is_shared && claims["azp"] != issuer.client_id {
        return Err("it was issued to another client".to_owned());
    }
    let claim = issuer.name_claim.as_deref().unwrap_or("sub");
    let user = claims[claim].as_str().filter(|user| (1..=255).contains(&user.len()));
    let user = user.ok_or(format!(
        "it has no claim {claim}; run kraken issuer set with the --scopes that provide it, or with \
         another --name-claim"
    ))?;
    if claim == "email" {
        check_email(claims)?;
    }
    let groups = issuer.groups_claim.iter().flat_map(|claim| texts(nested(claims, claim)));
    let mut by = By::new(format!("user/{name}:{user}"), Proof::Issuer(name.clone()));
    by.groups = groups.map(|group| format!("{name}:{group}")).collect();
    // A directory has hundreds, and they would be in each entry of the log and in the cookie.
    let bound = || security.bindings.values().flat_map(|binding| &binding.subjects);
    by.groups.retain(|group| bound().any(|it| it.strip_prefix("group/") == Some(group)));
    let time = |claim: &str| {
        let seconds = claims[claim].as_f64().and_then(|it| Duration::try_from_secs_f64(it).ok());
        seconds.map(|it| Millis::ZERO.after(it)).ok_or(format!("it has no claim {claim}"))
    };
    Ok(User { by, lasts: (time("iat")?, time("exp")?) })
}
