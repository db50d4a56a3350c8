//! `kraken login` and `kraken logout`: a key of one's own, by a token or an OIDC issuer.

use std::{
    fs,
    io::{self, IsTerminal as _},
    path::Path,
};

use anyhow::Context as _;
use hyper::Method;
use kraken_client::{Call, Client, Credentials, oidc::device_login};
use kraken_engine::model::id::Name;
use kraken_identity::request::{decode, encode};
use kraken_tls::{EnrolError, Tls, TokenSource};
use kraken_types::view::{
    List,
    security::{LinkView, WayView, WhoView},
};
use serde_json::json;

use super::Session;
use crate::{
    exit::Failure,
    paths,
    remote::{logins, members},
};

/// Log in with a user token or through an OpenID Connect provider
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Log in at this issuer, for 12 hours
    #[arg(long, value_name = "NAME")]
    issuer: Option<Name>,
    /// Print a link that logs a browser in as you; it works once, within a minute
    #[arg(long, conflicts_with = "issuer")]
    browser: bool,
}

impl Args {
    pub(super) async fn run(self, at: Session<'_>) -> Result<(), Failure> {
        let mut servers = logins::with_tls(&at.client.servers());
        if servers.is_empty() {
            return Err(Failure::usage("a login is for a port, not for a socket")
                .hint("--server https://HOST:3141"));
        }
        if self.browser {
            return at.say(
                at.client.raw_post("/v1/login/link", &json!({})).await?.json::<LinkView>()?.url,
            );
        }
        let folder = logins::folder()?;
        let login = fs::create_dir_all(&folder)
            .and_then(|()| tempfile::TempDir::with_prefix_in("key-", &folder));
        let login = login.with_context(|| format!("cannot write to {}", folder.display()))?;
        let mut credentials = Credentials::default();
        credentials.key = Some(match self.issuer {
            Some(issuer) => by_issuer(at, &servers, &issuer, login.path()).await?,
            None => by_token(at, &servers, login.path()).await?,
        });
        let client = Client::with_credentials(&servers, at.client.settings().clone(), credentials)?;
        let who: WhoView = client.raw_get("/v1/whoami").await?.json()?;
        let cluster = if who.roles.is_empty() { None } else { client.cluster().await.ok() };
        // It is for the other members too. Their addresses on loopback would be others here.
        let members = cluster.into_iter().flat_map(|cluster| cluster.members);
        servers.extend(
            members
                .map(|member| member.http)
                .filter(|url| !url.contains("//127.") && !url.contains("//[::1]")),
        );
        logins::keep(&login.keep(), &servers)?;
        if !who.roles.is_empty() {
            members::learn(&client, true).await;
        }
        at.say(format!("logged in as {}", who.subject))
    }
}

async fn by_token(at: Session<'_>, servers: &[String], login: &Path) -> Result<Tls, Failure> {
    let text = if io::stdin().is_terminal() {
        at.console.ask("token: ").unwrap_or_default()
    } else {
        paths::input()?
    };
    let hint = "an admin can create one: kraken token create --for user --user NAME";
    let token = text.parse().map_err(|why| Failure::usage(why).hint(hint))?;
    let (key, mut failures) = (logins::open(login, TokenSource::Given(token))?, Vec::new());
    for address in servers.iter().filter_map(|url| logins::address(url)) {
        match key.enrol(&address).await {
            Ok(()) => return Ok(key),
            Err(error @ (EnrolError::Denied(_) | EnrolError::Refused(_))) => {
                return Err(Failure::failed(error));
            }
            Err(error @ EnrolError::Distrust(_)) => failures.push(format!(
                "{address}: {error} (a proxy in front of the members must pass TCP through)"
            )),
            Err(error) => failures.push(format!("{address}: {error}")),
        }
    }
    Err(Failure::failed(failures.join("; ")))
}

async fn by_issuer(
    at: Session<'_>,
    servers: &[String],
    issuer: &Name,
    login: &Path,
) -> Result<Tls, Failure> {
    // Yesterday's login still knows the servers, though its key has ended.
    let mut credentials = logins::credentials()?;
    let former = logins::find(servers).filter(|_| credentials.roots.is_none());
    credentials.key = former.map(|it| logins::open(&it, TokenSource::None)).transpose()?;
    let client =
        |credentials| Client::with_credentials(servers, at.client.settings().clone(), credentials);
    let ways: List<WayView> = client(credentials.clone())?.raw_get("/v1/login").await?.json()?;
    let way = ways.items.iter().find(|way| way.name == issuer.as_str()).ok_or_else(|| {
        let known: Vec<&str> = ways.items.iter().map(|way| way.name.as_str()).collect();
        Failure::failed(format!(
            "there is no issuer {issuer}; the cluster has [{}]",
            known.join(", ")
        ))
    })?;
    let show = |url: &str, code: &str| at.console.note(format!("open {url} and enter {code}"));
    credentials.bearer = Some(device_login(way, show).await.map_err(Failure::failed)?);

    let (client, key) = (&client(credentials)?, logins::open(login, TokenSource::None)?);
    let ask = |signed| async move {
        let call = Call::new(Method::POST, "/v1/login/key")
            .body("application/octet-stream", encode(&signed));
        let answer = client.send(call).await.map_err(io::Error::other)?;
        Ok(decode(&answer.body).map_err(io::Error::other)?)
    };
    key.enrol_by(ask).await.map_err(Failure::failed)?;
    Ok(key)
}

pub(super) async fn logout(at: Session<'_>) -> Result<(), Failure> {
    let servers = at.client.servers();
    let login =
        logins::find(&servers).ok_or_else(|| Failure::failed("you are not logged in there"))?;
    // With the key alone, whatever token the environment has.
    let mut credentials = Credentials::default();
    credentials.key = Some(logins::open(&login, TokenSource::None)?);
    let client = Client::with_credentials(&servers, at.client.settings().clone(), credentials)?;
    if let Err(error) = client.send(Call::new(Method::DELETE, "/v1/login")).await
        && error.code() != Some("unauthenticated")
    {
        at.console
            .note(format!("the key is removed here, but the cluster was not notified: {error}"));
    }
    fs::remove_dir_all(&login).with_context(|| format!("cannot remove {}", login.display()))?;
    at.say("logged out")
}
