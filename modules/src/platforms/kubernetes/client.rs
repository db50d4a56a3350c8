//! The kube-client of one cluster. It does TLS and credentials, and runs and renews plugins. Its
//! connections come from the shared pool, so that the proxy settings of the node apply.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use hyper::{Request, StatusCode};
// This dependency selects the API version, without which kube-client does not build.
use k8s_openapi as _;
use kraken_outbound::{BoxError, root_cause};
use kube_client::{
    Config,
    client::{AuthError, Body, ConfigExt as _},
};
use tokio::{sync::Mutex, task, time::Instant};
use tower::ServiceBuilder;

use crate::runtime::web::{Response, Web};

/// A plugin that has failed, or whose credential was refused, is not run again sooner.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// A client certificate is renewed this long before it expires.
const RENEW_BEFORE: Duration = Duration::from_mins(1);

type Connected = Result<kube_client::Client, String>;

pub(super) enum Client {
    /// With the credentials in a kubeconfig.
    Fixed(kube_client::Client),
    /// With those of a plugin, which is first run for a request.
    Plugin(Box<Config>, Mutex<Login>),
}

#[derive(Default)]
pub(super) struct Login {
    /// It is kept here so that a request that times out does not start the plugin again.
    pending: Option<task::JoinHandle<Connected>>,
    result: Option<(Instant, Connected)>,
    is_refused: bool,
}

/// A plugin's standard output can hold a credential, and so can the errors of the PEM parser.
fn describe(error: &kube_client::Error) -> String {
    let auth = match error {
        kube_client::Error::Auth(auth) => Some(auth),
        kube_client::Error::Service(inner) => inner.downcast_ref(),
        kube_client::Error::RustlsTls(_) | kube_client::Error::InferKubeconfig(_) => {
            return "its certificates or its key are not valid PEM, or do not match".to_owned();
        }
        _ => None,
    };
    match auth {
        Some(AuthError::AuthExecRun { out, .. }) => format!(
            "its exec command failed ({}): {:.512}",
            out.status,
            String::from_utf8_lossy(&out.stderr).trim()
        ),
        Some(AuthError::AuthExecStart(why)) => format!("cannot run timeout from coreutils: {why}"),
        Some(_) => "its exec command printed no valid ExecCredential".to_owned(),
        None => root_cause(error),
    }
}

/// Blocks while a plugin runs.
fn connect(config: &Config) -> Connected {
    let auth = config.auth_layer().map_err(|it| describe(&it))?;
    let tls = config.rustls_client_config().map_err(|it| describe(&it))?;
    // Only a client of kube-client's own making reports when a plugin's certificate expires.
    let has_certificate = auth.is_none() && config.auth_info.exec.is_some();
    let own = has_certificate.then(|| config.clone().try_into().ok());
    let valid_until = own.flatten().and_then(|it: kube_client::Client| *it.valid_until());
    let web = Arc::new(Web::with_tls(tls, config.tls_server_name.clone()));
    let send = move |request: Request<Body>| {
        let web = web.clone();
        async move {
            let (head, body) = request.into_parts();
            let request = Request::from_parts(head, body.collect_bytes().await?);
            Ok::<_, BoxError>(web.send(request).await?)
        }
    };
    let service =
        ServiceBuilder::new().layer(config.base_uri_layer()).option_layer(auth).service_fn(send);
    Ok(kube_client::Client::new(service, &config.default_namespace).with_valid_until(valid_until))
}

fn expires_soon(client: &kube_client::Client) -> bool {
    client.valid_until().is_some_and(|end| SystemTime::from(end) < SystemTime::now() + RENEW_BEFORE)
}

impl Login {
    async fn client(&mut self, config: &Config) -> Connected {
        if let Some((at, result)) = &self.result
            && (at.elapsed() < RETRY_AFTER
                || !self.is_refused && result.as_ref().is_ok_and(|it| !expires_soon(it)))
        {
            return result.clone();
        }
        let config = config.clone();
        let pending =
            self.pending.get_or_insert_with(|| task::spawn_blocking(move || connect(&config)));
        let result = pending.await.unwrap_or_else(|why| Err(why.to_string()));
        *self = Self { result: Some((Instant::now(), result.clone())), ..Self::default() };
        result
    }
}

impl Client {
    pub(super) fn new(config: Config) -> Result<Self, String> {
        if config.auth_info.exec.is_some() {
            return Ok(Self::Plugin(Box::new(config), Mutex::default()));
        }
        connect(&config).map(Self::Fixed)
    }

    /// Sends a request whose URI is a path, and waits for the head of the response.
    pub(super) async fn open(
        &self,
        request: hyper::http::Result<Request<Bytes>>,
    ) -> Result<Response, String> {
        let request = request.map_err(|why| why.to_string())?.map(Into::into);
        let client = match self {
            Self::Fixed(client) => client.clone(),
            Self::Plugin(config, login) => Box::pin(login.lock().await.client(config)).await?,
        };
        let response = client.send(request).await.map_err(|it| describe(&it))?;
        if let Self::Plugin(_, login) = self
            && response.status() == StatusCode::UNAUTHORIZED
        {
            login.lock().await.is_refused = true;
        }
        Ok(Response::new(response))
    }
}
