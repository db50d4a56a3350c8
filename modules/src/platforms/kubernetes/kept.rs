//! Objects that a placement has left on the cluster instead of deleting them.
//!
//! Each is labelled, and annotated with its application and the reason. One config map names the
//! collections that have such objects, so that they can be reported after the placement is gone.

use hyper::Method;
use kraken_actors::module::ObjectView;
use kraken_engine::model::workload::{
    called,
    resource::{text, title},
};
use serde_json::{Map, Value as Json, json};

use super::{
    api::{Api, Error, JSON, METADATA_LIST, unless},
    object::{self, LABEL},
};
use crate::runtime::web::escaped;

pub(super) const KEPT_LABEL: &str = "kraken/kept";
const APPLICATION: &str = "kraken/kept-for";
const REASON: &str = "kraken/kept-reason";
const ADOPTED: &str = "kraken/adopted";
const INDEX: &str = "kraken-kept";

/// `NAMESPACE/NAME` of a placement's application. Its labels are no proof: users choose them.
fn application(placement: &ObjectView) -> String {
    called(&placement.key).rsplit_once('-').unwrap_or_default().0.to_owned()
}

/// The application for which an object was kept.
pub(super) fn owner(live: &Json) -> Option<&str> {
    live["metadata"]["annotations"][APPLICATION].as_str()
}

pub(super) fn is_for(live: &Json, placement: &ObjectView) -> bool {
    owner(live) == Some(&application(placement))
}

pub(super) fn was_adopted(live: &Json) -> bool {
    live["metadata"]["annotations"][ADOPTED] == "true"
}

/// The merge patch that releases an object from a placement.
pub(super) fn marks(placement: &ObjectView, reason: &str, is_adopted: bool) -> Json {
    json!({ "metadata": {
        "labels": { LABEL: null, KEPT_LABEL: "true" },
        "annotations": {
            APPLICATION: application(placement),
            REASON: reason,
            ADOPTED: is_adopted.then_some("true"),
        },
    } })
}

/// Removes the marks from an object that is managed again.
pub(super) async fn unmark(api: &Api, path: &str) -> Result<(), Error> {
    let patch = json!({ "metadata": {
        "labels": { KEPT_LABEL: null },
        "annotations": { APPLICATION: null, REASON: null, ADOPTED: null },
    } });
    api.merge(path, &patch).await?;
    api.has_kept_changed.set(true);
    Ok(())
}

/// The kept objects of an index entry, which is `KIND COLLECTION`.
async fn list_entry(api: &Api, entry: &Json) -> Result<Vec<String>, Error> {
    let mut lines = Vec::new();
    if let Some((kind, path)) = text(entry).split_once(' ').filter(|it| it.1.starts_with("/api")) {
        let path = format!("{path}?labelSelector={}", escaped(KEPT_LABEL));
        let listed = api.each(&path, METADATA_LIST, |item| {
            let name = title(&json!({ "kind": kind, "metadata": item["metadata"] }));
            let reason = text(&item["metadata"]["annotations"][REASON]);
            lines.extend(owner(item).map(|owner| format!("{owner:.256}: {name}: {reason:.256}")));
        });
        unless(&[403, 404], listed.await)?;
    }
    Ok(lines)
}

async fn is_unused(api: &Api, entry: &Json) -> bool {
    list_entry(api, entry).await.is_ok_and(|lines| lines.is_empty())
}

/// All kept objects, as `APPLICATION: OBJECT: REASON`.
pub(super) async fn list(api: &Api) -> Result<Vec<String>, Error> {
    let index = api.get(&api.config_map(INDEX).await?.0).await?.unwrap_or_default();
    let mut lines = Vec::new();
    for entry in index["data"].as_object().into_iter().flat_map(Map::values) {
        lines.extend(list_entry(api, entry).await?);
    }
    lines.sort();
    lines.dedup();
    Ok(lines)
}

/// Adds a kept object's collection to the index, and drops the collections that have none left.
pub(super) async fn index(api: &Api, path: &str, live: &Json) -> Result<(), Error> {
    let collection = |path: &str| path.rsplit_once('/').unwrap_or_default().0.to_owned();
    let entry = json!(format!("{} {}", text(&live["kind"]), collection(path)));
    let key = format!("{:016x}", object::hash(&entry));
    let (index_path, empty) = api.config_map(INDEX).await?;
    let index = api.get(&index_path).await?.unwrap_or_default();
    if index.is_null() {
        unless(&[409], api.ask(Method::POST, &collection(&index_path), JSON, Some(&empty)).await)?;
    }
    if index["data"][&key].is_null() {
        let (mut data, mut dropped) = (json!({ key: entry }), Vec::new());
        for (key, entry) in index["data"].as_object().into_iter().flatten() {
            if is_unused(api, entry).await {
                data[key] = Json::Null;
                dropped.push((key, entry));
            }
        }
        api.merge(&index_path, &json!({ "data": data })).await?;
        // Another placement may have kept an object meanwhile, and found its entry still there.
        for (key, entry) in dropped {
            if !is_unused(api, entry).await {
                api.merge(&index_path, &json!({ "data": { key: entry } })).await?;
            }
        }
    }
    api.has_kept_changed.set(true);
    Ok(())
}
