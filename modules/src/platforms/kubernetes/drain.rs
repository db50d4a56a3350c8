//! Chooses and drains the servers that a created cluster loses when it is scaled down.

mod workloads;

use std::collections::BTreeMap;

use hyper::Method;
use kraken_engine::model::workload::resource::text;
use serde::Deserialize;
use serde_json::{Value as Json, json};
use xxhash_rust::xxh3::xxh3_64;

use self::workloads::{Workloads, describe_pod, name, pin};
use super::{
    api::{Api, Error, JSON, unless},
    config,
};
use crate::runtime::web::escaped;

/// On a node that Kraken has cordoned: the digest of the template that it was done for.
const MARK: &str = "kraken/scale-down";
/// On a node that an attempt has found empty: the same digest.
const EMPTY: &str = "kraken/drained";
/// What that attempt ends with. An attempt takes seconds, and would miss a freeze or a corrected
/// template that comes before the last pod ends. So only the next one destroys anything.
const DRAINED: &str = "its servers are drained, and the next attempt destroys them";
/// Rounds of one attempt: one cordons, one evicts, one confirms. An attempt does not wait for pods,
/// because it would miss a freeze or a corrected template meanwhile.
const ROUNDS_MAX: usize = 3;

/// What a provider says about the servers of a cluster before it applies a template.
#[derive(Deserialize)]
pub(crate) struct Surplus {
    /// The addresses and names of each server, by its id.
    servers: BTreeMap<String, Vec<String>>,
    pools: Vec<Pool>,
    kubeconfig: Option<String>,
}

/// So many of these servers have to go.
#[derive(Deserialize)]
struct Pool {
    count: usize,
    candidates: Vec<String>,
}

fn mark(template: &str) -> String {
    format!("{:016x}", xxh3_64(template.as_bytes()))
}

/// Cordons a node with a mark, or uncordons it without one.
async fn cordon(api: &Api, node: &str, mark: Option<&str>) -> Result<(), Error> {
    let patch = json!({
        "metadata": { "annotations": { MARK: mark, EMPTY: null } },
        "spec": { "unschedulable": mark.map(|_| true) },
    });
    api.merge(&format!("/api/v1/nodes/{}", escaped(node)), &patch).await.map(drop)
}

/// Uncordons the nodes that were to go for another template than the cluster's present one.
pub(super) async fn call_off(api: &Api, template: &str) -> Result<(), Error> {
    let (current, mut names) = (mark(template), Vec::new());
    let collect = |node: &Json| {
        if node["metadata"]["annotations"][MARK].as_str().is_some_and(|it| it != current) {
            names.push(name(node).to_owned());
        }
    };
    api.each("/api/v1/nodes", JSON, collect).await?;
    for name in names {
        cordon(api, &name, None).await?;
    }
    Ok(())
}

/// Asks for an eviction, which a disruption budget may refuse for now.
async fn evict(api: &Api, pod: &Json) -> Result<(), Error> {
    let (namespace, pod_name) = (text(&pod["metadata"]["namespace"]), name(pod));
    let path =
        format!("/api/v1/namespaces/{}/pods/{}/eviction", escaped(namespace), escaped(pod_name));
    let eviction = json!({
        "apiVersion": "policy/v1", "kind": "Eviction",
        "metadata": { "name": pod_name, "namespace": namespace },
    });
    let result = api.ask(Method::POST, &path, JSON, Some(&eviction)).await;
    unless(&[404], result)
        .map(drop)
        .map_err(|why| why.of(&format!("cannot evict {}", describe_pod(pod))))
}

impl Surplus {
    /// The servers that go if nothing is known about their work.
    pub(crate) fn first_candidates(&self) -> Vec<String> {
        self.pools.iter().flat_map(|it| it.candidates.iter().take(it.count)).cloned().collect()
    }

    /// The servers that have the least to lose. Among equals, those that are cordoned already.
    fn choose(&self, now: &Workloads) -> Vec<&String> {
        let cost = |id: &&String| {
            let nodes = now.nodes_of(self.servers.get(*id).map_or(&[], Vec::as_slice));
            let lasting: usize = nodes.iter().map(|it| now.lasting_work(it).len()).sum();
            let is_open = nodes.iter().any(|it| it["spec"]["unschedulable"] != true);
            let is_pinned = nodes.iter().any(|it| pin(it).is_some());
            (
                is_pinned,
                lasting,
                is_open,
                nodes.iter().map(|it| now.pods_on(it).len()).sum::<usize>(),
            )
        };
        let mut chosen = Vec::new();
        for pool in &self.pools {
            let mut candidates: Vec<_> = pool.candidates.iter().collect();
            candidates.sort_by_cached_key(cost);
            chosen.extend(candidates.into_iter().take(pool.count));
        }
        chosen
    }

    /// Cordons and empties the servers that are to go. Returns their ids, or what keeps them.
    async fn step(&self, api: &Api, mark: &str) -> Result<Result<Vec<String>, String>, Error> {
        let now = Workloads::read(api).await?;
        let chosen = self.choose(&now);
        let of = |id: &String| now.nodes_of(self.servers.get(id).map_or(&[], Vec::as_slice));
        let known: Vec<_> = self.servers.keys().flat_map(of).collect();
        let is_busy = |it: &&Json| !now.pods_on(it).is_empty() || !now.lasting_work(it).is_empty();
        if let Some(id) = chosen.iter().find(|it| of(it).is_empty())
            && let Some(node) = now.nodes.iter().filter(is_busy).find(|it| !known.contains(it))
        {
            return Err(format!(
                "server {id} has the address of no node, so it may be the busy node {}",
                name(node)
            )
            .into());
        }
        let (leaving, mut obstacle): (Vec<_>, _) =
            (chosen.iter().copied().flat_map(of).collect(), None);
        for node in &now.nodes {
            let own = node["metadata"]["annotations"][MARK].as_str();
            if !leaving.contains(&node) {
                if own.is_some() {
                    cordon(api, name(node), None).await?;
                }
                continue;
            }
            // A pod may have been bound since the listing, so a new cordon needs another one.
            if node["spec"]["unschedulable"] != true || own.is_some_and(|it| it != mark) {
                cordon(api, name(node), Some(mark)).await?;
                obstacle.get_or_insert_with(|| format!("node {} is being cordoned", name(node)));
            }
            let (lasting, pods) = (now.lasting_work(node), now.pods_on(node));
            for pod in pods
                .iter()
                .filter(|it| lasting.is_empty() && it["metadata"]["deletionTimestamp"].is_null())
            {
                evict(api, pod).await?;
            }
            let work = lasting.into_iter().chain(pods.iter().map(describe_pod)).next();
            obstacle = work.map(|it| format!("node {} still has {it}", name(node))).or(obstacle);
        }
        let wanted = obstacle.is_none().then_some(mark);
        for node in
            leaving.iter().filter(|it| it["metadata"]["annotations"][EMPTY].as_str() != wanted)
        {
            let patch = json!({ "metadata": { "annotations": { EMPTY: wanted } } });
            api.merge(&format!("/api/v1/nodes/{}", escaped(name(node))), &patch).await?;
            obstacle.get_or_insert_with(|| DRAINED.to_owned());
        }
        Ok(obstacle.map_or_else(|| Ok(chosen.into_iter().cloned().collect()), Err))
    }

    fn api(&self) -> Result<Api, String> {
        let config =
            config::read(self.kubeconfig.as_ref().ok_or("the cluster has no kubeconfig")?)?;
        if config.plugin.is_some() {
            return Err("its kubeconfig needs a credential plugin".to_owned());
        }
        Api::new(config, "of the cluster")
    }

    /// The servers that a drain would choose; `None` if the cluster does not answer.
    pub(crate) async fn least_busy(&self) -> Option<Vec<String>> {
        let now = Box::pin(Workloads::read(&self.api().ok()?)).await.ok()?;
        Some(self.choose(&now).into_iter().cloned().collect())
    }

    /// Returns the ids of the servers that may be destroyed for a template, once they are empty.
    pub(crate) async fn drain(&self, template: &str) -> Result<Vec<String>, String> {
        if self.pools.is_empty() {
            return Ok(Vec::new());
        }
        let (api, mut round) = (self.api()?, 1);
        loop {
            match Box::pin(self.step(&api, &mark(template))).await.map_err(|it| it.to_string())? {
                Err(why) if round < ROUNDS_MAX && why != DRAINED => round += 1,
                result => return result,
            }
        }
    }
}
