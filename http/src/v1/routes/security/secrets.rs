//! Routes that list, set and delete secrets, and the one that shows a kubeconfig.

use bytes::Bytes;
use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::{
        id::Name,
        nodeset,
        security::{Operation, SECRET_BYTES_MAX, Verb},
        workload::{CLUSTER, TOSCA, key_of, kubeconfig_secret},
    },
    store::Store,
};
use kraken_types::view::security::KubeconfigView;
use serde_json::json;
use warp::http::{HeaderValue, header::WARNING};

use super::{Answer, change, done, listed, name, no_query, noted};
use crate::{problem::Problem, request::call::Call, v1::routes::Handlers, wire::reply::json};

/// Where the list of users in a header is cut, as proxies refuse long headers.
const WARNING_BYTES_MAX: usize = 2_000;

pub(super) fn routes(handlers: &mut Handlers) {
    handlers.read("secrets.list", list);
    handlers.write("secrets.put", put);
    handlers.write("secrets.delete", |call, _| delete(call));
    handlers.read("kubeconfigs.get", kubeconfig);
}

/// The kubeconfig of a cluster that a provider has created, which nobody else has.
async fn kubeconfig(mut call: Call) -> Answer {
    no_query(&mut call)?;
    let (called, store) =
        (call.name(), Box::new(call.read(Consistency::Linearizable, Store::clone).await?));
    let cluster = key_of(CLUSTER, None, &called).and_then(|key| store.find(&key));
    let cluster = cluster.filter(|it| it.cfg.get(TOSCA).is_some());
    let missing = |what: &str| Problem::NoSuchThing(format!("{what} {called:.256}"));
    let secret =
        Name::constant(&kubeconfig_secret(cluster.ok_or_else(|| missing("created cluster"))?.uid));
    let text = call.shared.api.registrar.reveal(store.security(), &secret)?;
    let kubeconfig = text.ok_or_else(|| missing("kubeconfig yet of"))?;
    Ok(noted(
        json(&KubeconfigView { kubeconfig })?,
        format!("read the kubeconfig of cluster {called}"),
    ))
}

async fn list(mut call: Call) -> Answer {
    let reach_of = call.query.take("nodesOf");
    no_query(&mut call)?;
    let store = call.read(Consistency::Linearizable, Store::clone).await?;
    let (view, mut users) = (call.rights(store.security())?, store.secret_users());
    let knows = |name: &Name| {
        view.may(Verb::Audit)
            || [Verb::Use, Verb::Seal].iter().any(|it| view.on_secret(*it, name.as_str()).is_some())
    };
    let known = store.security().secrets.iter().filter(|(name, _)| knows(name));
    let items = known.map(|(name, secret)| {
        let mut item = json!({ "name": name, "version": secret.version });
        if let Some(users) = users.remove(name).filter(|users| !users.is_empty()) {
            item["usedBy"] = json!(users);
        }
        if reach_of.as_deref() == Some(name.as_str()) {
            let all = store.nodes_with_secret(name);
            for (field, is_staged) in [("nodes", false), ("stagedNodes", true)] {
                let nodes = all.iter().filter(|it| it.1 == is_staged && store.shows(it.0));
                item[field] = json!(nodeset::fold(nodes.map(|it| it.0.key.name.as_str())));
            }
        }
        item
    });
    listed(&call, items)
}

async fn put(mut call: Call, body: Bytes) -> Answer {
    let is_urgent = call.query.flag("now")?;
    no_query(&mut call)?;
    let name = name(&call)?;
    if body.is_empty() || body.len() > SECRET_BYTES_MAX {
        return Err(Problem::body(format!("a secret has 1 to {SECRET_BYTES_MAX} bytes")));
    }
    let (registrar, by) = (&call.shared.api.registrar, &call.caller.by);
    if is_urgent {
        let secret = registrar.seal_next(&name, &body).await?;
        registrar.change(by, Operation::SecretNow(name.clone(), secret)).await?;
        return Ok(done(format!("set secret {name}, skipping the stages")));
    }
    registrar.set_secret(by, &name, &body).await?;
    Ok(done(format!("set secret {name}")))
}

/// A secret in use is deleted all the same, because it may have leaked. The warning is a header,
/// as clients expect status 204, which has no body.
async fn delete(call: Call) -> Answer {
    let name = name(&call)?;
    let store = call.read(Consistency::Linearizable, Store::clone).await?;
    let operation = Operation::Secret(name.clone(), None);
    let mut response = change(call, format!("delete secret {name}"), operation).await?;
    let users = store.secret_users().remove(&name).unwrap_or_default().join(", ");
    let mut users = users.replace(|c: char| !c.is_ascii() || c == '"' || c == '\\', "?");
    if users.len() > WARNING_BYTES_MAX {
        users.replace_range(WARNING_BYTES_MAX.., "...");
    }
    let warning =
        HeaderValue::try_from(format!("299 - \"secret {name} is still used by {users}\""));
    if let Some(warning) = warning.ok().filter(|_| !users.is_empty()) {
        response.headers_mut().insert(WARNING, warning);
    }
    Ok(response)
}
