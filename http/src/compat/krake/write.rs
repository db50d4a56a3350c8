//! Creates, replaces and deletes resources, with the permissions of the caller.

use bytes::Bytes;
use hyper::StatusCode;
use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::{
        command::{Command, Condition, Op, Precondition, Refusal, Targets, Txn},
        id::Name,
        workload::{APPLICATION, CLUSTER},
    },
    store::Store,
};
use kraken_manifest::krake::{self, Context, Translated};
use serde_json::Value as Json;
use warp::reply::Response;

use super::{Collection, invalid, read};
use crate::{
    problem::{Noted, Problem},
    request::call::Call,
    v1::routes::judge,
    wire::{offload::offload, reply},
};

/// The states that end a request with `?blocking`.
fn awaited(call: &mut Call) -> &'static [&'static str] {
    match call.query.take("blocking").unwrap_or_default().to_lowercase().as_str() {
        "running" => &["RUNNING", "FAILED"],
        "creating" | "reconciling" => &["CREATING", "RECONCILING", "RUNNING", "DEGRADED", "FAILED"],
        "deleted" => &["DEGRADED"],
        _ => &[],
    }
}

/// Creates a resource, or replaces the one that is called `name`.
pub(super) async fn put(
    mut call: Call,
    at: &Collection,
    name: Option<&str>,
    (body, advertised): (Bytes, &str),
) -> Result<Response, Problem> {
    let before = match name.map(|it| at.key(it)).transpose()? {
        Some(key) => Some(
            call.read_as_caller(Consistency::Linearizable, |store| store.find(&key).cloned())
                .await?
                .ok_or(Refusal::NoSuchObject(key))?,
        ),
        None => None,
    };
    let (Collection { kind, namespace }, now) = (at.clone(), call.shared.api.clock.wall());
    let (held, hook_url) = (before.clone(), format!("https://{advertised}"));
    let Translated { key, labels, cfg, kubeconfig, .. } = offload(move || {
        let resource: Json = serde_json::from_slice(&body).map_err(Problem::body)?;
        let context = Context {
            namespace: namespace.as_deref().unwrap_or_default(),
            before: held.as_deref(),
            hook_url: Some(&hook_url),
            has_certificates: true,
            now,
        };
        krake::read(kind, &resource, &context).map_err(invalid)
    })
    .await??;
    if before.as_ref().is_some_and(|it| it.key != key) {
        return Err(Problem::body("metadata.name cannot be changed"));
    }
    let secret = kubeconfig
        .map(|text| Name::new(cfg.text("/secret").unwrap_or_default()).map(|name| (name, text)))
        .transpose()
        .map_err(invalid)?;
    let is = before.map_or(Condition::Absent, |it| Condition::Revision(it.revision));
    let txn = Txn {
        preconditions: vec![Precondition { object: key.clone(), is }],
        ops: vec![Op::Put { object: key.clone(), labels: Some(labels), owner: None, cfg }],
        ..Txn::default()
    };
    judge(&call, |sense| sense.faults(&txn)).await?;
    if let Some((name, text)) = &secret {
        // A write that is refused must not replace the credentials of a cluster.
        Box::pin(call.try_first(Command::Txn(txn.clone()))).await?;
        call.shared.api.registrar.set_secret(&call.caller.by, name, text.as_bytes()).await?;
    }
    call.propose(Command::Txn(txn)).await?;
    let states = if secret.is_some() { &["ONLINE", "OFFLINE"] } else { awaited(&mut call) };
    call.turn.take();
    let mut response = reply::json(&read::one(&call, kind, &key, states).await?)?;
    if let Some((name, _)) = secret {
        response.extensions_mut().insert(Noted(format!("set secret {name}")));
    }
    Ok(response)
}

pub(super) async fn delete(
    mut call: Call,
    at: &Collection,
    name: &str,
) -> Result<Response, Problem> {
    let (key, force) =
        (at.key(name)?, call.query.take("force").is_some_and(|it| it.eq_ignore_ascii_case("true")));
    let last = read::one(&call, at.kind, &key, &[]).await?;
    // By force, Krake forgets a resource and leaves what it has created.
    let parts = |store: &Store| -> Vec<_> {
        let owner =
            store.find(&key).filter(|_| force && [APPLICATION, CLUSTER].contains(&at.kind.ours));
        owner.iter().flat_map(|it| store.owned_by(it.uid)).map(|it| it.key.clone()).collect()
    };
    let objects =
        [vec![key.clone()], call.read_as_caller(Consistency::Linearizable, parts).await?].concat();
    let ops = objects.into_iter().map(|object| Op::Delete { object, force }).collect();
    call.propose(Command::Txn(Txn { ops, ..Txn::default() })).await?;
    let states = awaited(&mut call);
    match read::one(&call, at.kind, &key, states).await?.or(last.filter(|_| at.kind.api == "core"))
    {
        Some(resource) => reply::json(&resource),
        None => Ok(reply::with_status(Response::default(), StatusCode::NO_CONTENT)),
    }
}

pub(super) async fn retry(call: &Call, at: &Collection, name: &str) -> Result<Response, Problem> {
    let key = at.key(name)?;
    read::get(call, at, name).await?;
    let selector = format!("{APPLICATION}={}", key.name).parse().map_err(invalid)?;
    call.propose(Command::Retry { targets: Targets::Selector(selector) }).await?;
    read::get(call, at, name).await
}
