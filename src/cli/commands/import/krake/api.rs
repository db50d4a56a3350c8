//! The requests to a running Krake.

use std::{path::PathBuf, time::Duration};

use anyhow::Context as _;
use hyper::{
    Method, Request,
    header::{AUTHORIZATION, CONTENT_TYPE},
};
use kraken_engine::model::workload::resource::items;
use kraken_manifest::krake::Kind;
use kraken_outbound::{Client, Options, Trust, read_body, root_cause};
use kraken_tls::web::Roots;
use serde_json::{Value as Json, json};
use tokio::time::{sleep, timeout};

use crate::{
    exit::{Exit, Failure},
    paths,
};

/// The namespace of the applications by which running controllers are detected.
pub(super) const PROBE: &str = "kraken-import-probe";
/// Their names: one is for the scheduler, and one for the application controller.
const PROBES: [&str; 2] = ["unscheduled", "scheduled"];
/// How long a controller has to react. By default each waits a second before it acts.
const REACTION_SECONDS: u64 = 5;
/// The probes are written this often, because Krake's watches lose events that arrive together.
const PROBE_ROUNDS: usize = 3;
const TIMEOUT: Duration = Duration::from_mins(2);
const RESPONSE_BYTES_MAX: usize = 512 << 20;

#[derive(Debug, clap::Args)]
pub(super) struct Connection {
    /// The URL of Krake's API
    url: String,
    /// The CA of its certificate
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// A client certificate
    #[arg(long, value_name = "FILE", requires_all = ["key", "ca"])]
    cert: Option<PathBuf>,
    /// The key of that certificate
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// A file with a token of Keystone or Keycloak
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

pub(super) struct Api {
    url: String,
    token: Option<String>,
    client: Client,
}

impl Api {
    pub(super) fn new(
        Connection { url, ca, cert, key, token_file }: &Connection,
    ) -> Result<Self, Failure> {
        let roots = ca
            .as_deref()
            .map(|ca| Roots::read_with_identity(ca, cert.as_deref().zip(key.as_deref())))
            .transpose()
            .context("cannot set up TLS")?;
        let options = Options {
            trust: roots.map_or(Trust::System, Trust::Roots),
            ..Options::external(Duration::from_secs(10))
        };
        Ok(Self {
            url: url.trim_end_matches('/').to_owned(),
            token: token_file.as_deref().map(paths::text).transpose()?,
            client: Client::new(options),
        })
    }

    async fn send(&self, method: Method, path: &str, body: Option<Json>) -> Result<Json, Failure> {
        let url = format!("{}{path}", self.url);
        let request =
            Request::builder().method(&method).uri(&url).header(CONTENT_TYPE, "application/json");
        let request =
            self.token.iter().fold(request, |request, it| request.header(AUTHORIZATION, it.trim()));
        let exchange = async {
            let request = request
                .body(body.map_or_default(|it| it.to_string()).into())
                .map_err(|why| why.to_string())?;
            let (head, body) =
                self.client.send(request).await.map_err(|why| root_cause(&why))?.into_parts();
            let body = read_body(body, RESPONSE_BYTES_MAX).await.map_err(|why| why.to_string())?;
            if !head.status.is_success() {
                return Err(format!("{}: {:.300}", head.status, String::from_utf8_lossy(&body)));
            }
            Ok(serde_json::from_slice(&body).unwrap_or_default())
        };
        let result = timeout(TIMEOUT, exchange)
            .await
            .unwrap_or_else(|_| Err(format!("no response within {TIMEOUT:?}")));
        result.map_err(|why| Failure::failed(why).within(format!("{method} {url}")))
    }

    /// The resources of one kind in all namespaces.
    pub(super) async fn list(&self, kind: Kind) -> Result<Json, Failure> {
        let mut list =
            self.send(Method::GET, &format!("/{}/{}", kind.api, kind.plural()), None).await?;
        list.get_mut("items")
            .map(Json::take)
            .ok_or_else(|| Failure::failed(format!("{} is not the API of Krake", self.url)))
    }

    /// Fails if a controller reacts to applications that no cluster can take.
    pub(super) async fn check_controllers(&self) -> Result<(), Failure> {
        let collection = format!("/kubernetes/namespaces/{PROBE}/applications");
        let remove = async || {
            let mut result = Ok(());
            for name in PROBES {
                let path = format!("{collection}/{name}?force=True");
                result = result.and(self.send(Method::DELETE, &path, None).await.map(drop));
            }
            result
        };
        // An interrupted import may have left them.
        drop(remove().await);
        let result = self.probe(&collection).await;
        result.and(remove().await)
    }

    async fn probe(&self, collection: &str) -> Result<(), Failure> {
        let map = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": PROBE } });
        let spec = json!({
            "manifest": [map],
            "constraints": { "cluster": { "labels": [format!("{PROBE} is never")] } },
        });
        let mut probes = PROBES.map(|name| json!({ "metadata": { "name": name }, "spec": spec }));
        for app in &mut probes {
            *app = self.send(Method::POST, collection, Some(app.take())).await?;
        }
        // This hands one to the application controller, which fails it for lack of a cluster.
        let [_, scheduled] = &mut probes;
        scheduled["status"]["kube_controller_triggered"] =
            scheduled["metadata"]["modified"].clone();
        for _ in 0..PROBE_ROUNDS {
            let mut written = Vec::new();
            for (name, app) in PROBES.iter().zip(&probes) {
                let path = format!("{collection}/{name}/status");
                written.push(self.send(Method::PUT, &path, Some(app.clone())).await?);
            }
            for _ in 0..REACTION_SECONDS {
                sleep(Duration::from_secs(1)).await;
                let list = self.send(Method::GET, collection, None).await?;
                if let Some(changed) = items(&list["items"]).find(|it| !written.contains(it)) {
                    return Err(still_running(changed));
                }
            }
        }
        Ok(())
    }
}

fn still_running(probe: &Json) -> Failure {
    let is_scheduler = probe["status"]["reason"]["code"] == "NO_SUITABLE_RESOURCE";
    let controller = if is_scheduler { "scheduler" } else { "application controller" };
    Failure::new(Exit::Refused, format!("Krake's {controller} is still running"))
        .hint("stop it, or both systems would manage the same objects")
}
