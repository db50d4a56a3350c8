//! Reads, lists and watches resources.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::{
        command::Refusal,
        id::{Name, Uid},
        object::{Object, ObjectRef},
        workload::{SYSTEM, TOSCA, kubeconfig_secret},
    },
    store::Store,
};
use kraken_manifest::krake::{
    self, Kind,
    status::{self, Snapshot},
};
use serde_json::{Value as Json, json};
use tokio::{
    task,
    time::{Instant, sleep},
};
use warp::reply::Response;

use super::Collection;
use crate::{
    problem::{Noted, Problem},
    request::{
        call::Call,
        stream::{self, Gone, Lines},
    },
    wire::{offload::offload, reply},
};

/// How often a watch or a blocking request compares the state.
const POLL: Duration = Duration::from_millis(500);
const BLOCKING_MAX: Duration = Duration::from_mins(1);
const HEARTBEAT_SECONDS: u64 = 10;

type Resources = BTreeMap<Uid, (Arc<Object>, Json)>;

/// Some objects, each with its status.
async fn observe(
    call: &Call,
    consistency: Consistency,
    select: impl FnOnce(&Store) -> Vec<Arc<Object>>,
) -> Result<Resources, Problem> {
    let store = Box::new(call.read(consistency, Store::clone).await?);
    let mut objects = select(&store);
    objects.retain(|it| store.workload_kind(&it.key).is_some());
    let uids: Vec<Uid> =
        objects.iter().flat_map(|it| store.owned_by(it.uid).chain([it])).map(|it| it.uid).collect();
    let dsc = call
        .shared
        .api
        .state
        .read(move |fleet| uids.into_iter().map(|uid| (uid, fleet.dsc(uid))).collect())
        .await?;
    let snapshot = Snapshot { store: *store, dsc };
    offload(move || {
        objects.into_iter().map(|it| (it.uid, (it.clone(), status::of(&it, &snapshot)))).collect()
    })
    .await
}

async fn all(call: &Call, at: &Collection, consistency: Consistency) -> Result<Resources, Problem> {
    let namespace = if at.kind.is_global() { Some(SYSTEM) } else { at.namespace.as_deref() };
    let namespace = namespace.map(krake::name).transpose().map_err(super::invalid)?;
    let is_global = |it: &Object| {
        at.kind.api == "core" && it.key.namespace.as_ref().is_some_and(|it| it.as_str() == SYSTEM)
    };
    let is_listed = |it: &&Arc<Object>| {
        if namespace.is_some() { it.key.namespace == namespace } else { !is_global(it) }
    };
    observe(call, consistency, |store| {
        store.of_kind(at.kind.ours).filter(is_listed).cloned().collect()
    })
    .await
}

/// Reads a resource once it has one of the states, if any are given, or a minute has passed.
pub(super) async fn one(
    call: &Call,
    kind: Kind,
    key: &ObjectRef,
    states: &[&str],
) -> Result<Option<Json>, Problem> {
    let deadline = Instant::now() + BLOCKING_MAX;
    loop {
        let mut found = observe(call, Consistency::Linearizable, |store| {
            store.find(key).cloned().into_iter().collect()
        })
        .await?;
        let Some((_, (object, status))) = found.pop_first() else { return Ok(None) };
        if states.is_empty()
            || states.iter().any(|it| status["state"] == *it)
            || Instant::now() > deadline
        {
            return Ok(Some(krake::show(kind, &object, status)));
        }
        sleep(POLL).await;
    }
}

pub(super) async fn get(call: &Call, at: &Collection, name: &str) -> Result<Response, Problem> {
    let key = at.key(name)?;
    let mut resource =
        one(call, at.kind, &key, &[]).await?.ok_or(Refusal::NoSuchObject(key.clone()))?;
    let Some(kubeconfig) = created_kubeconfig(call, &key).await? else {
        return reply::json(&resource);
    };
    resource["spec"]["kubeconfig"] = kubeconfig;
    let mut response = reply::json(&resource)?;
    response.extensions_mut().insert(Noted(format!("read the kubeconfig of {key}")));
    Ok(response)
}

/// The kubeconfig of a cluster that a provider has created, for an admin.
async fn created_kubeconfig(call: &Call, key: &ObjectRef) -> Result<Option<Json>, Problem> {
    let created =
        |store: &Store| Some(store.find(key).filter(|it| it.cfg.get(TOSCA).is_some())?.uid);
    let Some(uid) = call.read(Consistency::Linearizable, created).await? else { return Ok(None) };
    let security = call.security().await?;
    if !call.rights(&security)?.is_admin() {
        return Ok(None);
    }
    let text =
        call.shared.api.registrar.reveal(&security, &Name::constant(&kubeconfig_secret(uid)))?;
    Ok(text.and_then(|it| krake::kubeconfig(&it)))
}

pub(super) async fn list(call: &Call, at: &Collection) -> Result<Response, Problem> {
    let (mut found, kind): (Vec<_>, _) =
        (all(call, at, Consistency::Linearizable).await?.into_values().collect(), at.kind);
    offload(move || {
        found.sort_by(|one, other| one.0.key.cmp(&other.0.key));
        let items: Json =
            found.into_iter().map(|(object, status)| krake::show(kind, &object, status)).collect();
        let name = format!("{}List", kind.name);
        reply::json(&json!({ "api": kind.api, "kind": name, "metadata": {}, "items": items }))
    })
    .await?
}

pub(super) async fn me(call: &Call) -> Result<Response, Problem> {
    let rights = call.rights(&*call.security().await?)?;
    let roles: BTreeSet<_> = rights.grants.iter().filter_map(|it| it.role.as_ref()).collect();
    reply::json(&json!({ "user": call.caller.by.subject, "roles": roles }))
}

pub(super) async fn watch(mut call: Call, at: Collection) -> Result<Response, Problem> {
    let heartbeat =
        Duration::from_secs(call.query.number("heartbeat")?.unwrap_or(HEARTBEAT_SECONDS));
    let mut known = all(&call, &at, Consistency::Linearizable).await?;
    let (mut lines, response) = stream::open(&call, None).await?;
    let shutdown = call.shared.shutdown.clone();
    task::spawn(shutdown.run_until_cancelled_owned(async move {
        let mut last_heartbeat = Instant::now();
        while tokio::time::timeout(POLL, lines.closed()).await.is_err() {
            call.shared.recent_revision().await.map_err(|_| Gone)?;
            let now = all(&call, &at, Consistency::Stale).await.map_err(|_| Gone)?;
            send_changes(&mut lines, at.kind, &known, &now).await?;
            known = now;
            if !heartbeat.is_zero() && last_heartbeat.elapsed() >= heartbeat {
                lines.write_blank();
                last_heartbeat = Instant::now();
            }
            lines.flush().await?;
        }
        Ok::<_, Gone>(())
    }));
    Ok(response)
}

async fn send_changes(
    lines: &mut Lines,
    kind: Kind,
    before: &Resources,
    now: &Resources,
) -> Result<(), Gone> {
    lines.narrowed().await?;
    let mut events: Vec<_> = before
        .iter()
        .filter(|(uid, _)| !now.contains_key(uid))
        .map(|(_, it)| ("DELETED", it))
        .collect();
    events.extend(now.iter().filter_map(|(uid, new)| match before.get(uid) {
        None => Some(("ADDED", new)),
        Some(old) => {
            (old.0.revision != new.0.revision || old.1 != new.1).then_some(("MODIFIED", new))
        }
    }));
    for (change, (object, status)) in events {
        let resource = krake::show(kind, object, status.clone());
        lines.write(None, &json!({ "type": change, "object": resource })).await?;
    }
    Ok(())
}
