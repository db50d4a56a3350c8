//! Requests to an OpenID Connect provider: discovery, and the device flow of the command line.

use std::time::Duration;

use bytes::Bytes;
use hyper::{
    Request, Uri,
    header::{ACCEPT, CONTENT_TYPE, USER_AGENT},
};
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
    url.parse().ok().filter(is_safe).ok_or(format!("{url:?} is no URL that begins with https://"))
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
        let json =
            serde_json::from_slice(&body).map_err(|_| format!("{} and no JSON", head.status))?;
        Ok::<_, BoxError>(json)
    };
    let answer = timeout(TIMEOUT, ask).await.map_err(|_| format!("{url} does not answer"))?;
    answer.map_err(|error| format!("{url}: {}", root_cause(&*error)))
}

/// A field of an answer, or the error that it is: RFC 6749, 5.2.
pub fn field<'a>(answer: &'a Json, name: &str) -> Result<&'a str, String> {
    answer[name].as_str().ok_or_else(|| {
        let said = answer["error_description"].as_str().or(answer["error"].as_str());
        said.map_or_else(
            || format!("the issuer gives no {name}"),
            |it| format!("the issuer says: {it}"),
        )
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
    let at = provider.device_authorization_endpoint.ok_or("the issuer has no device flow")?;
    let client = ("client_id", way.client_id.as_str());
    let begun = fetch(&at, Some(form(&[client, ("scope", &way.scope)]))).await?;
    let grant = ("grant_type", "urn:ietf:params:oauth:grant-type:device_code");
    let poll = form(&[client, grant, ("device_code", field(&begun, "device_code")?)]);
    show(field(&begun, "verification_uri")?, field(&begun, "user_code")?);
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
    timeout(lasts, polling).await.map_err(|_| "the code has expired".to_owned())?
}
