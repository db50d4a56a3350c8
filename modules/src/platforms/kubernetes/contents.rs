//! What Kubernetes would delete along with an object: the contents of a namespace, the instances of
//! a custom resource definition, and dependents by owner reference.

use std::{collections::BTreeSet, time::Duration};

use hyper::Method;
use kraken_engine::model::workload::resource::{
    CRD, items, keep_annotation, requests_deletion, text, title,
};
use serde_json::{Value as Json, json};
use tokio::time::sleep;

use super::{
    api::{Api, Error, JSON, METADATA_LIST, version_path},
    kept::KEPT_LABEL,
    object::LABEL,
};
use crate::runtime::web::escaped;

pub(super) const CLAIM: &str = "PersistentVolumeClaim";
/// How often a failed listing is repeated. Discovery is stale for a moment after a kind is deleted.
const RETRIES_MAX: usize = 3;
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The kind and path of each collection in a namespace.
async fn namespaced_collections(api: &Api, name: &str) -> Result<Vec<(String, String)>, Error> {
    let groups = api.ask(Method::GET, "/apis", JSON, None).await?;
    let (mut found, mut known) = (Vec::new(), BTreeSet::new());
    // A kind need not be served in the preferred version of its group.
    let versions = items(&groups["groups"]).flat_map(|group| {
        items(&group["versions"]).map(|it| (text(&group["name"]), text(&it["groupVersion"])))
    });
    for (group, version) in [("", "v1")].into_iter().chain(versions) {
        let top = version_path(version);
        let listed = api.ask(Method::GET, &top, JSON, None).await.map_err(|why| why.of(version))?;
        for resource in items(&listed["resources"]) {
            let plural = text(&resource["name"]);
            if resource["namespaced"] == true
                && !plural.contains('/')
                && !matches!((group, plural), ("" | "events.k8s.io", "events"))
                && items(&resource["verbs"]).any(|verb| verb == "delete")
                && known.insert((group, plural.to_owned()))
            {
                let path = format!("{top}/namespaces/{}/{}", escaped(name), escaped(plural));
                found.push((text(&resource["kind"]).to_owned(), path));
            }
        }
    }
    // A claim is the most useful object to name as the reason.
    found.sort_by_key(|(kind, _)| kind != CLAIM);
    Ok(found)
}

/// The kind that a definition declares, and the path of its instances in all namespaces.
fn defined_collection(definition: &Json) -> Result<(String, String), Error> {
    let spec = &definition["spec"];
    let version = items(&spec["versions"]).find(|it| it["served"] == true);
    let version = version.ok_or("no version is served".to_owned())?;
    let path = [&spec["group"], &version["name"], &spec["names"]["plural"]];
    let path = path.map(|segment| escaped(text(segment))).join("/");
    Ok((text(&spec["names"]["kind"]).to_owned(), format!("/apis/{path}")))
}

/// Whether an object is a reason to keep its container. `deleted` has the uids of deleted objects.
fn protects(container: &Json, object: &Json, deleted: &BTreeSet<String>) -> bool {
    let (meta, kind) = (&object["metadata"], text(&object["kind"]));
    let labels = &meta["labels"];
    let is_managed = [LABEL, KEPT_LABEL].iter().any(|label| labels[label].is_string());
    let is_default = matches!(
        (kind, text(&meta["name"])),
        ("ServiceAccount", "default") | ("ConfigMap", "kube-root-ca.crt")
    );
    // Controllers remove these in a moment, and may have copied our label to them.
    let owners = || items(&meta["ownerReferences"]);
    let is_garbage = labels["endpoints.kubernetes.io/managed-by"] == "endpoint-controller"
        || owners().next().is_some() && owners().all(|it| deleted.contains(text(&it["uid"])));
    if is_garbage || meta["deletionTimestamp"].is_string() {
        return false;
    }
    is_managed || keep_annotation(object).is_some() || !(is_default || requests_deletion(container))
}

/// An object in a namespace, or of a definition, that must not be deleted with it.
pub(super) async fn first_held(
    api: &Api,
    container: &Json,
    deleted: &BTreeSet<String>,
) -> Result<Option<String>, Error> {
    let mut retries = 0..RETRIES_MAX;
    loop {
        match search(api, container, deleted).await {
            Err(why) if why.status >= 404 && retries.next().is_some() => sleep(RETRY_AFTER).await,
            result => return result,
        }
    }
}

async fn search(
    api: &Api,
    container: &Json,
    deleted: &BTreeSet<String>,
) -> Result<Option<String>, Error> {
    let collections = if container["kind"] == CRD {
        vec![defined_collection(container)?]
    } else {
        namespaced_collections(api, text(&container["metadata"]["name"])).await?
    };
    let mut found = None;
    for (kind, path) in collections {
        api.each(&path, METADATA_LIST, |item| {
            let object = json!({ "kind": kind, "metadata": item["metadata"] });
            if found.is_none() && protects(container, &object, deleted) {
                found = Some(title(&object));
            }
        })
        .await
        .map_err(|why| why.of(&kind))?;
        if found.is_some() {
            break;
        }
    }
    Ok(found)
}

/// An object that the garbage collector would delete with its owners.
pub(super) struct Dependent {
    pub(super) object: Json,
    /// The uids of its owners, of their owners, and so on.
    pub(super) owners: BTreeSet<String>,
    /// Whether `owners` may be incomplete because one of them could not be read.
    pub(super) is_uncertain: bool,
}

impl Dependent {
    pub(super) async fn read(api: &Api, object: Json) -> Result<Self, Error> {
        let (meta, mut owners, mut is_uncertain) = (&object["metadata"], BTreeSet::new(), false);
        let mut references: Vec<Json> = items(&meta["ownerReferences"]).cloned().collect();
        while let Some(mut owner) = references.pop() {
            if !owners.insert(text(&owner["uid"]).to_owned()) {
                continue;
            }
            owner["metadata"] = json!({ "name": owner["name"], "namespace": meta["namespace"] });
            match api.find(&owner).await {
                Ok(live) => {
                    let live = live.unwrap_or_default();
                    references.extend(items(&live["metadata"]["ownerReferences"]).cloned());
                }
                Err(why) if why.status == 0 => return Err(why),
                Err(_) => is_uncertain = true,
            }
        }
        Ok(Self { object, owners, is_uncertain })
    }

    /// The claims with an owner in a namespace; in all namespaces if it is empty.
    pub(super) async fn claims(api: &Api, namespace: &str) -> Result<Vec<Self>, Error> {
        let path = match namespace {
            "" => "/api/v1/persistentvolumeclaims".to_owned(),
            name => format!("/api/v1/namespaces/{}/persistentvolumeclaims", escaped(name)),
        };
        let (mut owned, mut claims) = (Vec::new(), Vec::new());
        api.each(&path, METADATA_LIST, |item| {
            // The claim of an ephemeral volume is meant to go with its pod.
            let is_lasting = |owner: &Json| owner["kind"] != "Pod" || owner["controller"] != true;
            if items(&item["metadata"]["ownerReferences"]).any(is_lasting) {
                owned.push(json!({ "kind": CLAIM, "metadata": item["metadata"] }));
            }
        })
        .await?;
        for claim in owned {
            claims.push(Self::read(api, claim).await?);
        }
        Ok(claims)
    }
}
