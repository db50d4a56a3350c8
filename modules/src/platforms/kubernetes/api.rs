//! Requests to one API server, and the paths at which it has objects.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Weak,
    time::Duration,
};

use hyper::{
    Method, Request,
    header::{ACCEPT, CONTENT_TYPE, USER_AGENT},
    http::request::Builder,
};
use kraken_engine::model::workload::resource::{items, text};
use serde_json::{Value as Json, json};
use tokio::{
    sync::Semaphore,
    time::{sleep, timeout},
};

use super::{client::Client, config::Config, watch::Watch};
use crate::runtime::web::{Response, escaped};

/// A little more than the server gives an apply with its admission webhooks.
const TIMEOUT: Duration = Duration::from_secs(40);
const PING_TIMEOUT: Duration = Duration::from_secs(5);
/// Requests to one server at a time.
const REQUESTS_MAX: usize = 16;
/// How often a request is repeated that is answered with `Retry-After`.
const RETRIES_MAX: usize = 5;
pub(super) const JSON: &str = "application/json";
pub(super) const METADATA_LIST: &str =
    "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json";
/// The field manager of our writes.
pub(super) const MANAGER: &str = "kraken";

#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(super) struct Error {
    /// 0 if the server has not answered.
    pub(super) status: u16,
    pub(super) text: String,
}

pub(super) struct Api {
    client: Client,
    server: hyper::Uri,
    /// The name of the secret, for messages.
    secret: String,
    namespace: String,
    /// By version and kind: the plural, and whether it has namespaces.
    kinds: RefCell<BTreeMap<(String, String), (String, bool)>>,
    /// By the path of their collection.
    pub(super) watches: RefCell<BTreeMap<String, Weak<Watch>>>,
    /// Whether the kept objects have to be listed again.
    pub(super) has_kept_changed: Cell<bool>,
    requests: Semaphore,
}

impl From<String> for Error {
    fn from(text: String) -> Self {
        Self { status: 0, text }
    }
}

impl Error {
    /// Whether the same will be refused again.
    pub(super) fn is_invalid(&self) -> bool {
        matches!(self.status, 400 | 413 | 422)
            // This is how server-side apply reports an unknown field or a value of the wrong type.
            || self.status == 500 && self.text.contains("failed to create typed patch object")
    }

    pub(super) fn of(self, what: &str) -> Self {
        Self { text: format!("{what}: {}", self.text), ..self }
    }
}

/// `None` for an answer with one of these statuses.
pub(super) fn unless<T>(statuses: &[u16], answer: Result<T, Error>) -> Result<Option<T>, Error> {
    match answer {
        Err(why) if statuses.contains(&why.status) => Ok(None),
        other => other.map(Some),
    }
}

/// The causes in a `Status`, without the rejected structures that the server dumps before them.
fn causes(status: &Json) -> String {
    let cause = |cause: &Json| {
        let (field, message) = (cause["field"].as_str()?, text(&cause["message"]));
        let value = message.strip_prefix("Invalid value: ").filter(|it| !it.starts_with('"'));
        let reason = value.and_then(|it| it.rsplit_once("}: ").or(it.rsplit_once("]: ")));
        Some(format!("{field}: {}", reason.map_or(message, |(_, reason)| reason)))
    };
    let message = text(&status["message"]);
    let causes: Vec<String> = items(&status["details"]["causes"]).filter_map(cause).collect();
    // Only the message names the webhook or policy that has denied a request.
    let is_plain = causes.is_empty() || message.contains(" denied ");
    let all = if is_plain { message.to_owned() } else { causes.join("; ") };
    match all.char_indices().nth_back(255).filter(|_| all.chars().count() > 512) {
        Some((tail, _)) => format!("{all:.250} .. {}", all.split_at(tail).1),
        None => all,
    }
}

/// The path below which an `apiVersion` is served.
pub(super) fn version_path(version: &str) -> String {
    match version.split_once('/') {
        Some((group, version)) => format!("/apis/{}/{}", escaped(group), escaped(version)),
        None => format!("/api/{}", escaped(version)),
    }
}

async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    timeout(limit, work).await.map_err(|_| format!("no answer within {limit:?}"))?
}

fn request(path: &str, accept: &str) -> Builder {
    Request::builder().uri(path).header(USER_AGENT, "kraken").header(ACCEPT, accept)
}

impl Api {
    pub(super) fn new(Config { client: config, .. }: Config, secret: &str) -> Result<Self, String> {
        Ok(Self {
            server: config.cluster_url.clone(),
            namespace: config.default_namespace.clone(),
            client: Client::new(config)?,
            secret: secret.to_owned(),
            kinds: RefCell::default(),
            watches: RefCell::default(),
            has_kept_changed: Cell::new(false),
            requests: Semaphore::new(REQUESTS_MAX),
        })
    }

    /// The host name or address of the API server.
    pub(super) fn host(&self) -> Option<String> {
        self.server.host().map(str::to_owned)
    }

    /// The answer to a GET that goes on for long, whatever its status.
    pub(super) async fn stream(&self, path: &str, accept: &str) -> Result<Response, String> {
        self.client.open(request(path, accept).body(<_>::default())).await
    }

    /// An answer that is no error, of which the body is still to come.
    async fn open(
        &self,
        method: Method,
        path: &str,
        (sent, accept): (&str, &str),
        body: Option<&Json>,
    ) -> Result<Response, Error> {
        let mut retries = 0..RETRIES_MAX;
        loop {
            let request = request(path, accept).method(&method).header(CONTENT_TYPE, sent);
            let request = request.body(body.map_or_default(Json::to_string).into());
            let answer = Box::pin(self.client.open(request)).await?;
            let (status, headers) = (answer.head.status, &answer.head.headers);
            let pause = answer.retry_after();
            if status.is_success() {
                return Ok(answer);
            }
            let has_id = headers.contains_key("audit-id");
            let said: Json = serde_json::from_slice(&answer.read().await?).unwrap_or_default();
            let text = match (status.as_u16(), pause.zip(retries.next())) {
                (429 | 500.., Some((pause, _))) => {
                    sleep(pause).await;
                    continue;
                }
                (401, _) => format!("401; set the secret {} again", self.secret),
                (code, _) => format!("{code} {}", causes(&said)),
            };
            // A 404 of a proxy does not say that an object is absent.
            let is_of_server = said["kind"] == "Status" || has_id;
            return Err(Error { status: if is_of_server { status.as_u16() } else { 0 }, text });
        }
    }

    pub(super) async fn ask(
        &self,
        method: Method,
        path: &str,
        accept: &str,
        body: Option<&Json>,
    ) -> Result<Json, Error> {
        self.send(method, path, (JSON, accept), body).await
    }

    /// `types` are the media types of the request and of the answer.
    async fn send(
        &self,
        method: Method,
        path: &str,
        types: (&str, &str),
        body: Option<&Json>,
    ) -> Result<Json, Error> {
        let _turn = self.requests.acquire().await;
        within(TIMEOUT, async {
            let bytes = self.open(method, path, types, body).await?.read().await?;
            Ok(serde_json::from_slice(&bytes).map_err(|_| "the response is not JSON".to_owned())?)
        })
        .await
    }

    /// Whether the server is ready, and takes the credentials.
    pub(super) async fn ping(&self) -> Result<(), Error> {
        within(PING_TIMEOUT, async {
            Ok(self
                .open(Method::GET, "/readyz", (JSON, "*/*"), None)
                .await?
                .read()
                .await
                .map(drop)?)
        })
        .await
    }

    pub(super) async fn get(&self, path: &str) -> Result<Option<Json>, Error> {
        unless(&[404], self.ask(Method::GET, path, JSON, None).await)
    }

    /// The object as it is afterwards, or as it would be.
    pub(super) async fn apply(
        &self,
        path: &str,
        object: &Json,
        is_dry: bool,
    ) -> Result<Json, Error> {
        let path = format!(
            "{path}?fieldManager={MANAGER}&force=true{}",
            if is_dry { "&dryRun=All" } else { "" }
        );
        self.send(Method::PATCH, &path, ("application/apply-patch+yaml", JSON), Some(object)).await
    }

    /// Sends a JSON merge patch.
    pub(super) async fn merge(&self, path: &str, patch: &Json) -> Result<Json, Error> {
        let path = format!("{path}?fieldManager={MANAGER}");
        self.send(Method::PATCH, &path, ("application/merge-patch+json", JSON), Some(patch)).await
    }

    /// Visits every item of a collection, page by page.
    pub(super) async fn each(
        &self,
        path: &str,
        accept: &str,
        mut visit: impl FnMut(&Json),
    ) -> Result<(), Error> {
        let (mut from, separator) = (String::new(), if path.contains('?') { '&' } else { '?' });
        loop {
            let path = format!("{path}{separator}limit=250&continue={from}");
            let page = self.ask(Method::GET, &path, accept, None).await?;
            items(&page["items"]).for_each(&mut visit);
            from = escaped(text(&page["metadata"]["continue"]));
            if from.is_empty() {
                return Ok(());
            }
        }
    }

    /// The live object with the kind, namespace and name of this one.
    pub(super) async fn find(&self, object: &Json) -> Result<Option<Json>, Error> {
        let Some(path) = self.path_of(object).await? else { return Ok(None) };
        self.get(&path).await
    }

    /// The path of a config map in the namespace of the kubeconfig, and an empty one of that name.
    pub(super) async fn config_map(&self, name: &str) -> Result<(String, Json), Error> {
        let map = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name } });
        Ok((self.path_of(&map).await?.ok_or("this is not an API server".to_owned())?, map))
    }

    pub(super) async fn require_path(&self, object: &Json) -> Result<String, Error> {
        let missing = || format!("the cluster has no such kind in {}", text(&object["apiVersion"]));
        Ok(self.path_of(object).await?.ok_or_else(missing)?)
    }

    /// Where an object is; `None` if the server has no such kind.
    pub(super) async fn path_of(&self, object: &Json) -> Result<Option<String>, Error> {
        let (version, kind) = (text(&object["apiVersion"]), text(&object["kind"]));
        let top = version_path(version);
        let key = (version.to_owned(), kind.to_owned());
        if !self.kinds.borrow().contains_key(&key) {
            let listed = self.get(&top).await?.unwrap_or_default();
            let found = listed["resources"]
                .as_array()
                .into_iter()
                .flatten()
                .find(|it| it["kind"] == kind && !text(&it["name"]).contains('/'));
            self.kinds.borrow_mut().extend(
                found.map(|it| {
                    (key.clone(), (escaped(text(&it["name"])), it["namespaced"] == true))
                }),
            );
        }
        let (name, namespace) = (
            escaped(text(&object["metadata"]["name"])),
            object["metadata"]["namespace"]
                .as_str()
                .filter(|it| !it.is_empty())
                .unwrap_or(&self.namespace),
        );
        Ok(self.kinds.borrow().get(&key).map(|(plural, has_namespaces)| {
            if *has_namespaces {
                format!("{top}/namespaces/{}/{plural}/{name}", escaped(namespace))
            } else {
                format!("{top}/{plural}/{name}")
            }
        }))
    }
}
