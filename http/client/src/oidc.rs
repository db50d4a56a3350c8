//! Requests to an OpenID Connect provider: discovery, and the device flow of the command line.

use std::time::Duration;

use bytes::Bytes;
use hyper::{
    Request, Uri,
    header::{ACCEPT, CONTENT_TYPE, USER_AGENT},
};
use kraken_identity::{fingerprint, random, to_text};
use kraken_outbound::{BoxError, Client, Options, is_loopback, read_body, root_cause};
use kraken_types::{headers::JSON, view::security::WayView};
use serde::Deserialize;
use serde_json::Value as Json;
use tokio::time::{sleep, timeout};

const TIMEOUT: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// The pause between two polls unless the provider names one, and what `slow_down` adds to it.
const POLL_S: u64 = 5;

/// The metadata of a provider: OpenID Connect Discovery 1.0, 3.
#[derive(Debug, Clone, Deserialize)]
pub struct Provider {
    issuer: String,
    /// The URL of its signing keys.
    pub jwks_uri: String,
    // Providers that only vouch for programs have none of these.
    /// Where a browser logs in.
    #[serde(default)]
    pub authorization_endpoint: String,
    /// Where a code is exchanged for tokens.
    #[serde(default)]
    pub token_endpoint: String,
    device_authorization_endpoint: Option<String>,
}

/// Takes HTTPS, and HTTP on loopback.
pub fn checked(url: &str) -> Result<Uri, String> {
    let is_safe = |uri: &Uri| match uri.scheme_str() {
        Some("http") => is_loopback(uri),
        scheme => scheme == Some("https"),
    };
    url.parse()
        .ok()
        .filter(is_safe)
        .ok_or(format!("{url:?} is not a URL that begins with https://"))
}

/// Pairs as a query or a form.
pub fn form(pairs: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

/// Gets JSON, or posts a form for it. Errors of OAuth are JSON too, and are returned as such.
pub async fn fetch(url: &str, posted: Option<String>) -> Result<Json, String> {
    let request = match posted {
        Some(_) => {
            Request::post(checked(url)?).header(CONTENT_TYPE, "application/x-www-form-urlencoded")
        }
        None => Request::get(checked(url)?),
    };
    let request = request.header(ACCEPT, JSON).header(USER_AGENT, "kraken");
    let request = request.body(Bytes::from(posted.unwrap_or_default()));
    let client = Client::new(Options::external(TIMEOUT));
    let ask = async {
        let (head, body) = client.send(request?).await?.into_parts();
        let body = read_body(body, ANSWER_BYTES_MAX).await?;
        let json = serde_json::from_slice(&body)
            .map_err(|_| format!("{} and the body is not JSON", head.status))?;
        Ok::<_, BoxError>(json)
    };
    let answer = timeout(TIMEOUT, ask).await.map_err(|_| format!("{url} does not answer"))?;
    answer.map_err(|error| format!("{url}: {}", root_cause(&*error)))
}

/// A field of an answer, or the error that it is: RFC 6749, 5.2.
pub fn field<'a>(answer: &'a Json, name: &str) -> Result<&'a str, String> {
    answer[name].as_str().ok_or_else(|| {
        let said = answer["error_description"].as_str().or(answer["error"].as_str());
        match said {
            None => format!("the issuer's response has no {name}"),
            Some(said) if said.contains("client_secret") => format!(
                "the issuer says: {said}; make the client a public one there, or for Google run \
                 kraken issuer set with --public-client-secret"
            ),
            Some(said) => format!("the issuer says: {said}"),
        }
    })
}

impl Provider {
    /// Fetches the metadata of the issuer at `url`.
    pub async fn discover(url: &str) -> Result<Self, String> {
        let at = format!("{}/.well-known/openid-configuration", url.trim_end_matches('/'));
        let found: Self = serde_json::from_value(fetch(&at, None).await?)
            .map_err(|error| format!("{at}: {error}"))?;
        if found.issuer != url {
            return Err(format!("it calls itself {}; set its url to exactly that", found.issuer));
        }
        Ok(found)
    }
}

/// Gets an ID token by the device flow, RFC 8628. `show` is given the address and the code that the
/// user is to enter there.
pub async fn device_login(way: &WayView, show: impl FnOnce(&str, &str)) -> Result<String, String> {
    let provider = Provider::discover(&way.url).await?;
    let at = provider.device_authorization_endpoint.ok_or(
        "the issuer does not offer the device flow; enable it there, or log in with a user token",
    )?;
    let mut client = vec![("client_id", way.client_id.as_str())];
    client.extend(way.public_client_secret.as_deref().map(|secret| ("client_secret", secret)));
    let mut begin = [&client[..], &[("scope", &way.scope)]].concat();
    let mut poll = client;
    let mut begun = fetch(&at, Some(form(&begin))).await?;
    let verifier = to_text(&random::<32>().map_err(|error| error.to_string())?);
    let challenge = to_text(&fingerprint(verifier.as_bytes()).0);
    // Keycloak can require PKCE here. RFC 8628 has none, so other providers are not sent it.
    if begun["error"] == "invalid_request" {
        begin.extend([("code_challenge", challenge.as_str()), ("code_challenge_method", "S256")]);
        poll.push(("code_verifier", &verifier));
        begun = fetch(&at, Some(form(&begin))).await?;
    }
    poll.push(("grant_type", "urn:ietf:params:oauth:grant-type:device_code"));
    poll.push(("device_code", field(&begun, "device_code")?));
    let poll = form(&poll);
    // Google uses the name from a draft of the RFC.
    let address = field(&begun, "verification_url").or_else(|_| field(&begun, "verification_uri"));
    show(address?, field(&begun, "user_code")?);
    let mut seconds = begun["interval"].as_u64().unwrap_or(POLL_S).max(1);
    let polling = async {
        loop {
            sleep(Duration::from_secs(seconds)).await;
            match fetch(&provider.token_endpoint, Some(poll.clone())).await {
                Ok(answer) if answer["error"] == "authorization_pending" => {}
                Ok(answer) if answer["error"] == "slow_down" => seconds += POLL_S,
                Ok(answer) => return field(&answer, "id_token").map(str::to_owned),
                Err(_) => seconds *= 2,
            }
        }
    };
    let lasts = Duration::from_secs(begun["expires_in"].as_u64().unwrap_or(600));
    timeout(lasts, polling)
        .await
        .map_err(|_| "the code has expired; run kraken login again".to_owned())?
}
