//! An OpenID Connect provider on loopback, at which everybody is `ann` of the group `ops`.

use std::{collections::BTreeMap, process::Command, sync::Arc};

use anyhow::{Context as _, Result};
use jsonwebtoken::{Algorithm, EncodingKey, Header, get_current_timestamp};
use kraken_identity::{fingerprint, key::Key, to_text};
use serde_json::{Value as Json, json};
use tokio::{net::TcpListener, sync::watch, task::JoinSet};
use warp::{Filter as _, Reply as _, http::Uri, path::FullPath, reply::Response};

/// The client that it knows.
pub const CLIENT: &str = "kraken";

/// The client secret that [`Dialect::Google`] requires.
pub const SECRET: &str = "not-confidential";

/// The provider whose deviations from the standards are imitated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// None.
    Standard,
    /// Requires PKCE in the device flow, and nests the roles.
    Keycloak,
    /// Sends no `email_verified`.
    Entra,
    /// Sends `verification_url`, and requires a client secret.
    Google,
}

type Pairs = BTreeMap<String, String>;

/// It serves until it is dropped.
pub struct Issuer {
    /// What it calls itself.
    pub url: String,
    state: Arc<watch::Sender<State>>,
    _server: JoinSet<()>,
}

struct State {
    url: String,
    signer: Signer,
    /// What the browser that was here last has asked for.
    asked: Pairs,
    polls: u32,
    dialect: Dialect,
}

struct Signer {
    algorithm: Algorithm,
    private: EncodingKey,
    public: Json,
}

impl Signer {
    fn es256() -> Result<Self> {
        let key = Key::generate()?;
        // A private key ends with its public point: RFC 5915, 3.
        let (x, y) = key.der().last_chunk::<64>().context("a point")?.split_at(32);
        let public =
            json!({ "kid": "1", "kty": "EC", "crv": "P-256", "x": to_text(x), "y": to_text(y) });
        Ok(Self {
            algorithm: Algorithm::ES256,
            private: EncodingKey::from_ec_der(key.der()),
            public,
        })
    }

    fn rs256(bits: usize) -> Result<Self> {
        let make = format!("openssl genrsa {bits} | openssl rsa -traditional -outform der");
        let der = Command::new("sh").args(["-c", &make]).output()?.stdout;
        // The modulus follows the version: RFC 8017, A.1.2. A length above 255 takes two bytes.
        let start = if bits / 8 < 255 { 11 } else { 12 };
        let modulus = to_text(der.get(start..start + bits / 8).context("openssl has made no key")?);
        let public =
            json!({ "kid": format!("rsa-{bits}"), "kty": "RSA", "n": modulus, "e": "AQAB" });
        Ok(Self { algorithm: Algorithm::RS256, private: EncodingKey::from_rsa_der(&der), public })
    }
}

impl State {
    fn token(&self, other: &Json) -> Result<String> {
        let (now, Signer { algorithm, private, public }) = (get_current_timestamp(), &self.signer);
        let mut claims = json!({
            "iss": self.url, "aud": CLIENT, "sub": "ann", "groups": ["ops"],
            "email": "ann@example.org", "email_verified": true,
            "iat": now, "exp": now + 600,
        });
        match self.dialect {
            Dialect::Standard => {}
            Dialect::Keycloak => claims["realm_access"] = json!({ "roles": ["ops"] }),
            Dialect::Entra => {
                claims.as_object_mut().context("claims")?.remove("email_verified");
                (claims["oid"], claims["roles"]) = (json!("0a1b"), json!(["ops"]));
            }
            Dialect::Google => claims["hd"] = json!("example.org"),
        }
        for (claim, value) in other.as_object().into_iter().flatten() {
            claims[claim] = value.clone();
        }
        let header =
            Header { kid: public["kid"].as_str().map(str::to_owned), ..Header::new(*algorithm) };
        Ok(jsonwebtoken::encode(&header, &claims, private)?)
    }

    fn answer(&mut self, path: &str, pairs: Pairs) -> Option<Response> {
        let at = |path: &str| format!("{}/{path}", self.url);
        let body = match path {
            "/.well-known/openid-configuration" => json!({
                "issuer": self.url, "jwks_uri": at("keys"), "token_endpoint": at("token"),
                "authorization_endpoint": at("login"),
                "device_authorization_endpoint": at("device"),
            }),
            "/keys" => json!({ "keys": [{ "kty": "unheard-of" }, self.signer.public] }),
            "/device" => self.begin_device_flow(pairs),
            "/login" => {
                let back =
                    format!("{}?code=c&state={}", pairs.get("redirect_uri")?, pairs.get("state")?);
                self.asked = pairs;
                return Some(warp::redirect::found(back.parse::<Uri>().ok()?).into_response());
            }
            "/token" => self.redeem(&pairs)?,
            _ => return None,
        };
        Some(warp::reply::json(&body).into_response())
    }

    fn begin_device_flow(&mut self, form: Pairs) -> Json {
        let has_pkce = form.get("code_challenge_method").is_some_and(|it| it == "S256");
        if self.dialect == Dialect::Keycloak && !has_pkce {
            let why = "Missing parameter: code_challenge_method";
            return json!({ "error": "invalid_request", "error_description": why });
        }
        self.asked = form;
        let address =
            if self.dialect == Dialect::Google { "verification_url" } else { "verification_uri" };
        json!({ "device_code": "d", "user_code": "WDJB", address: self.url, "interval": 1 })
    }

    fn redeem(&mut self, form: &Pairs) -> Option<Json> {
        let has_secret = form.get("client_secret").is_some_and(|it| it == SECRET);
        if self.dialect == Dialect::Google && !has_secret {
            let why = "Missing required parameter: client_secret";
            return Some(json!({ "error": "invalid_request", "error_description": why }));
        }
        let challenge = form.get("code_verifier").map(|it| to_text(&fingerprint(it.as_bytes()).0));
        if form.contains_key("device_code") {
            if self.asked.get("code_challenge") != challenge.as_ref() {
                return Some(json!({ "error": "invalid_grant" }));
            }
            self.polls += 1;
            if self.polls == 1 && self.dialect == Dialect::Standard {
                return Some(json!({ "error": "authorization_pending" }));
            }
        } else if self.asked.remove("code_challenge")? != challenge?
            || self.asked.get("redirect_uri") != form.get("redirect_uri")
        {
            return None;
        }
        Some(json!({ "id_token": self.token(&json!({ "nonce": self.asked.get("nonce") })).ok()? }))
    }
}

impl Issuer {
    /// One that signs with ES256.
    pub async fn start() -> Result<Self> {
        Self::imitate(Dialect::Standard).await
    }

    /// One that behaves like a particular provider.
    pub async fn imitate(dialect: Dialect) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        // To a browser that is another site than 127.0.0.1.
        let url = format!("http://localhost:{}", listener.local_addr()?.port());
        let state = State {
            url: url.clone(),
            signer: Signer::es256()?,
            asked: Pairs::new(),
            polls: 0,
            dialect,
        };
        let state = Arc::new(watch::Sender::new(state));
        let (pairs, held) =
            (warp::get().and(warp::query()).or(warp::body::form()).unify(), state.clone());
        let route = warp::path::full().and(pairs).map(move |path: FullPath, pairs: Pairs| {
            let mut answer = None;
            held.send_modify(|state| answer = state.answer(path.as_str(), pairs));
            answer.unwrap_or_else(|| warp::http::StatusCode::BAD_REQUEST.into_response())
        });
        let mut server = JoinSet::new();
        server.spawn(warp::serve(route).incoming(listener).run());
        Ok(Self { url, state, _server: server })
    }

    /// An ID token, with these claims in the place of the usual ones.
    pub fn token(&self, other: &Json) -> Result<String> {
        self.state.borrow().token(other)
    }

    /// Replaces its key by one for RS256, of 1,024 bits or more.
    pub fn change_key(&self, bits: usize) -> Result<()> {
        let signer = Signer::rs256(bits)?;
        self.state.send_modify(|state| state.signer = signer);
        Ok(())
    }
}
