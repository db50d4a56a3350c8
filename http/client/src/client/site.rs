//! Sets of manifests, resources, remote commands and logs.

use std::{marker::PhantomData, time::Duration};

use hyper::Method;
use kraken_engine::model::checkout::Checkout;
use kraken_types::view::{
    RepositoryList,
    machines::{SerialData, SerialOpen},
    site::{ContentView, DriftView, ProbeView, RunBody, RunLine, SavedView},
    write::Written,
};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::{Call, Client, Error, Plans, TargetsQuery, encode, follow::Lines, typed::YAML, url};
use crate::client::Settings;

/// How manifests are applied.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ApplyQuery {
    /// Marks the objects that are created as belonging to this set.
    pub set: Option<String>,
    /// Deletes the objects of the set that the manifests do not have.
    pub prune: bool,
    /// Deletes the objects of the manifests.
    pub delete: bool,
    /// Deletes without waiting for nodes to clean up.
    pub force: bool,
    /// Only if Cfg is at this revision.
    pub expect: Option<u64>,
    /// A note for the history.
    pub note: Option<String>,
    /// The git checkout that has the manifests.
    pub checkout: Option<Checkout>,
}

impl ApplyQuery {
    fn call(&self, manifests: &str, is_dry: bool) -> Call {
        let flag = |is_set: bool| is_set.then(|| "true".to_owned());
        let mut parameters = vec![
            ("prune", flag(self.prune)),
            ("delete", flag(self.delete)),
            ("force", flag(self.force)),
            ("dryRun", is_dry.then(|| "plan".to_owned())),
            ("set", self.set.clone()),
            ("expect", self.expect.filter(|_| !is_dry).map(|it| it.to_string())),
            ("note", self.note.clone()),
        ];
        if let Some(Checkout { repository, source, follows }) = self.checkout.clone() {
            parameters.extend([
                ("repository", Some(repository)),
                ("commit", Some(source.commit)),
                ("committedMs", Some(source.committed.get().to_string())),
                ("partial", flag(source.is_partial)),
                ("modifiedIn", source.modified_in),
                ("follows", follows.map(|it| it.to_string())),
            ]);
        }
        let path = format!("/v1/apply{}", url::query(&parameters));
        Call::new(Method::POST, path).body(YAML, manifests.to_owned())
    }
}

/// A response of JSON lines. Dropping it ends the request.
pub struct LineStream<T>(Lines, PhantomData<T>);

impl<T: DeserializeOwned> LineStream<T> {
    /// The next line; `None` at the end.
    pub async fn next(&mut self) -> Result<Option<T>, Error> {
        self.0.next().await
    }
}

fn node_query(targets: &TargetsQuery) -> Option<String> {
    match targets {
        TargetsQuery::All => None,
        TargetsQuery::Selector(selector) => Some(format!("selector={}", encode(selector))),
        TargetsQuery::Names(names) => Some(format!("names={}", encode(names))),
    }
}

impl Client {
    /// How the machines of nodes differ from their declared resources.
    pub async fn drift(&self, targets: &TargetsQuery) -> Result<DriftView, Error> {
        self.raw_get(&format!("/v1/drift?{}", node_query(targets).unwrap_or_default()))
            .await?
            .json()
    }

    /// Asks nodes whether the member has their current status. With `is_polled`, it must also rest
    /// on recent polls.
    pub async fn probe(&self, targets: &TargetsQuery, is_polled: bool) -> Result<ProbeView, Error> {
        let query = node_query(targets).map_or_default(|it| format!("&{it}"));
        self.raw_get(&format!("/v1/probe?polled={is_polled}{query}")).await?.json()
    }

    /// The versions of a resource that a node has saved, or one of them with its content.
    pub async fn saved(
        &self,
        node: &str,
        resource: &str,
        version: Option<u32>,
    ) -> Result<SavedView, Error> {
        let version = version.map_or_default(|it| format!("&version={it}"));
        self.raw_get(&format!("/v1/saved/{}?resource={}{version}", encode(node), encode(resource)))
            .await?
            .json()
    }

    /// Has a node write a saved version back. The request goes to one member, once.
    pub async fn restore_saved(
        &self,
        node: &str,
        resource: &str,
        version: u32,
    ) -> Result<SavedView, Error> {
        let path = format!(
            "/v1/saved/{}/restore?resource={}&version={version}",
            encode(node),
            encode(resource)
        );
        self.once().await?.send(Call::new(Method::POST, path)).await?.json()
    }

    /// Applies or deletes what manifests declare.
    pub async fn apply_set(&self, manifests: &str, how: &ApplyQuery) -> Result<Written, Error> {
        self.send(how.call(manifests, false)).await?.json()
    }

    /// What [`apply_set`](Self::apply_set) would do.
    pub async fn plan_set(&self, manifests: &str, how: &ApplyQuery) -> Result<Plans, Error> {
        self.plans(how.call(manifests, true)).await
    }

    /// The git commits from which manifests were last applied.
    pub async fn repositories(&self) -> Result<RepositoryList, Error> {
        self.raw_get("/v1/repositories").await?.json()
    }

    /// Runs a command on nodes. The request goes to one member, once.
    pub async fn run(
        &self,
        targets: &TargetsQuery,
        body: &RunBody,
    ) -> Result<LineStream<RunLine>, Error> {
        let query = node_query(targets).unwrap_or_else(|| "all=true".to_owned());
        self.once()
            .await?
            .line_stream(Call::new(Method::POST, format!("/v1/run?{query}")).json(&json!(body)))
            .await
    }

    /// Reads the last lines of a service's log or a unit's journal, and perhaps follows it.
    pub async fn logs(
        &self,
        node: &str,
        service: &str,
        lines: usize,
        follow: bool,
    ) -> Result<LineStream<ContentView>, Error> {
        let path = format!(
            "/v1/logs/{}?service={}&lines={lines}&follow={follow}",
            encode(node),
            encode(service)
        );
        self.line_stream(Call::new(Method::GET, path)).await
    }

    /// Opens the serial console of a node. Returns its output, and the client for its input.
    pub async fn console(
        &self,
        node: &str,
        force: bool,
    ) -> Result<(LineStream<SerialData>, Self), Error> {
        let (once, path) = (self.once().await?, format!("/v1/consoles/{}/open", encode(node)));
        Ok((
            once.line_stream(Call::new(Method::POST, path).json(&json!(SerialOpen { force })))
                .await?,
            once,
        ))
    }

    /// A client of one ready member that repeats no request.
    pub(super) async fn once(&self) -> Result<Self, Error> {
        let ready = self.raw_get("/readyz").await?.server;
        self.like(
            &[ready],
            Settings {
                patience: Duration::ZERO,
                unreachable_patience: Duration::ZERO,
                ..self.settings().clone()
            },
        )
    }

    async fn line_stream<T>(&self, call: Call) -> Result<LineStream<T>, Error> {
        let call = call.header("accept", "application/x-ndjson");
        Ok(LineStream(self.persist(&call, Self::try_lines).await?, PhantomData))
    }
}
