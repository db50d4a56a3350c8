//! Krake's clusters. A kubeconfig becomes a secret, and reads back without its credentials.

use kraken_engine::model::{
    id::Name,
    state::State,
    workload::{
        TOSCA,
        resource::{items, text},
    },
};
use serde_json::{Value as Json, json};

use super::{Translated, is_empty, name, number, texts};
use crate::{
    kubernetes::{kubeconfig::secret_name, tosca::cluster_template},
    parse::foreign::{self, Words},
};

fn without_credentials(kubeconfig: &Json) -> Result<Json, String> {
    let [cluster, context, user] = ["clusters", "contexts", "users"].map(|list| {
        match kubeconfig[list].as_array().map(Vec::as_slice) {
            Some([only]) => Ok(only),
            _ => Err(format!("spec.kubeconfig needs exactly one item in {list}")),
        }
    });
    let (cluster, context, user) = (cluster?, context?, user?);
    if is_empty(&user["user"]) {
        return Err("spec.kubeconfig has no credentials; send the whole file".to_owned());
    }
    let names: Json = ["cluster", "user", "namespace"]
        .into_iter()
        .map(|it| (it, context["context"][it].clone()))
        .collect();
    let server = &cluster["cluster"]["server"];
    Ok(json!({
        "apiVersion": "v1", "kind": "Config", "current-context": context["name"],
        "clusters": [{ "name": cluster["name"], "cluster": { "server": server } }],
        "contexts": [{ "name": context["name"], "context": names }],
        "users": [{ "name": user["name"], "user": {} }],
    }))
}

fn template(cfg: &State) -> Json {
    let tree = cfg.text(TOSCA).and_then(|it| foreign::document(it.as_bytes()).ok());
    tree.map_or(json!({}), |it| it.to_json(Words::Booleans))
}

/// A kubeconfig as Krake's clients expect it.
pub fn kubeconfig(text: &str) -> Option<Json> {
    Some(foreign::document(text.as_bytes()).ok()?.to_json(Words::Booleans))
}

pub(super) fn read(cluster: &mut Translated, spec: &Json) -> Result<(), String> {
    let (kubeconfig, tosca) = (&spec["kubeconfig"], &spec["tosca"]);
    // A cluster that Krake has created has both, and is only registered here. So has the update of
    // one that was created here, as a client sends back the kubeconfig that it has read.
    if (is_empty(kubeconfig) || cluster.cfg.get(TOSCA).is_some()) && !is_empty(tosca) {
        if *tosca != template(&cluster.cfg) {
            let text = cluster_template(format!("{tosca:#}").as_bytes());
            cluster.set(TOSCA, &text.map_err(|why| format!("spec.tosca: {why}"))?.into())?;
        }
        cluster.set_constraints(&spec["constraints"]["cloud"])?;
    } else if !is_empty(kubeconfig) && *kubeconfig != cluster.annotation["spec"]["kubeconfig"] {
        cluster.annotation["spec"]["kubeconfig"] = without_credentials(kubeconfig)?;
        cluster.kubeconfig = Some(kubeconfig.to_string());
        let namespace = cluster.key.namespace.as_ref().map_or("", Name::as_str);
        let secret = secret_name(namespace, cluster.key.name.as_str());
        cluster.set("/secret", &secret.into())?;
    }
    cluster.set("/metrics", &Json::Null)?;
    for metric in items(&spec["metrics"]) {
        cluster.set(
            &format!("/metrics/{}", name(text(&metric["name"]))?),
            &number(&metric["weight"]),
        )?;
    }
    let global = items(&spec["metrics"]).filter(|it| it["namespaced"] != true);
    cluster.annotation["globalMetrics"] = global.map(|it| it["name"].clone()).collect();
    cluster.remember(spec, &["custom_resources"]);
    Ok(())
}

pub(super) fn show(cfg: &State, annotation: &Json) -> Json {
    let metrics = cfg.below("/metrics/").map(|(name, weight)| {
        let is_global = items(&annotation["globalMetrics"]).any(|it| it == name);
        json!({ "name": name, "weight": weight.as_number(), "namespaced": !is_global })
    });
    let cloud = json!({
        "labels": texts(cfg, "/constraints/labels"),
        "metrics": texts(cfg, "/constraints/metrics"),
    });
    json!({
        "kubeconfig": {}, "tosca": template(cfg), "custom_resources": [],
        "metrics": metrics.collect::<Json>(), "constraints": { "cloud": cloud },
        "inherit_metrics": false, "auto_generated": false,
        "backoff": 1, "backoff_delay": 1, "backoff_limit": -1,
    })
}
