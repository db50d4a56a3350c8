//! Objects of Kubernetes as data: their order, when one is ready, and what has drifted.

use kraken_engine::model::workload::resource::{self, DELETION_POLICY, items, text};
use serde_json::Value as Json;

use crate::runtime::command::after_colon;

/// The label that has the uid of the placement.
pub(super) const LABEL: &str = "kraken/placement";
/// The annotation that exempts an object from the dry run, with the value `skip`.
pub(super) const DRY_RUN: &str = "kraken/dry-run";
/// In place of the address of a load balancer that has none.
const PENDING: &str = "<pending>";
/// Kinds in the order in which they are applied; all others follow.
const ORDER: [&str; 22] = [
    "Namespace",
    "CustomResourceDefinition",
    "PriorityClass",
    "NetworkPolicy",
    "ResourceQuota",
    "ServiceAccount",
    "ClusterRole",
    "ClusterRoleBinding",
    "Role",
    "RoleBinding",
    "Secret",
    "ConfigMap",
    "StorageClass",
    "PersistentVolume",
    "PersistentVolumeClaim",
    "Service",
    "DaemonSet",
    "Pod",
    "Deployment",
    "StatefulSet",
    "Job",
    "CronJob",
];

pub(super) fn hash(value: &Json) -> u64 {
    xxhash_rust::xxh3::xxh3_64(value.to_string().as_bytes())
}

pub(super) fn called(object: &Json) -> String {
    format!("{} {}", text(&object["kind"]), text(&object["metadata"]["name"]))
}

/// The objects of a manifest, in the order in which they are applied.
pub(super) fn read<'a>(texts: impl Iterator<Item = &'a str>) -> Result<Vec<Json>, String> {
    let (mut objects, mut names) = (Vec::new(), std::collections::BTreeSet::new());
    for (number, item) in (1..).zip(texts) {
        let object: Json =
            serde_json::from_str(item).map_err(|_| format!("item {number} is not a mapping"))?;
        let meta = &object["metadata"];
        for (key, value) in [
            ("apiVersion", &object["apiVersion"]),
            ("kind", &object["kind"]),
            ("metadata.name", &meta["name"]),
        ] {
            if matches!(text(value), "" | "." | "..") {
                return Err(format!("item {number} needs a string at {key}"));
            }
        }
        if !meta["labels"].is_object() && !meta["labels"].is_null() {
            return Err(format!("item {number} needs a mapping at metadata.labels"));
        }
        if !names.insert((
            object["apiVersion"].to_string(),
            meta["namespace"].to_string(),
            called(&object),
        )) {
            return Err(format!("{} appears twice", called(&object)));
        }
        objects.push(object);
    }
    sort(&mut objects);
    Ok(objects)
}

/// Puts objects in the order in which they are applied.
pub(super) fn sort(objects: &mut [Json]) {
    objects
        .sort_by_key(|it| ORDER.iter().position(|kind| it["kind"] == *kind).unwrap_or(ORDER.len()));
}

/// Where the first port of a Service is reached from outside its cluster.
pub(super) fn address(service: &Json, api_host: Option<String>) -> Option<String> {
    let port = service["spec"]["ports"].get(0).filter(|_| service["kind"] == "Service")?;
    let ingress = &service["status"]["loadBalancer"]["ingress"][0];
    match (ingress["ip"].as_str().or(ingress["hostname"].as_str()), text(&service["spec"]["type"]))
    {
        (Some(ip), _) if ip.contains(':') => Some(format!("[{ip}]:{}", port["port"])),
        (Some(host), _) => Some(format!("{host}:{}", port["port"])),
        (None, "LoadBalancer") => Some(PENDING.to_owned()),
        (None, _) => Some(format!("{}:{}", api_host?, port["nodePort"].as_u64()?)),
    }
}

/// Checks a manifest that is being written. Stored manifests only have to pass [`read`].
pub(crate) fn check<'a>(texts: impl Iterator<Item = &'a str>) -> Result<(), String> {
    for object in read(texts)? {
        for (key, values) in [(DELETION_POLICY, &["keep", "delete"][..]), (DRY_RUN, &["skip"])] {
            let value = object["metadata"]["annotations"].get(key);
            if let Some(value) = value.filter(|it| !values.contains(&text(it))) {
                let (name, values) = (called(&object), values.join(" or "));
                return Err(format!("{name}: the annotation {key} is {value}; write {values}"));
            }
        }
    }
    Ok(())
}

/// The `stringData` of a Secret is sent as `data`.
fn pointer(object: &Json, field: &str) -> String {
    match field.strip_prefix("stringData").filter(|_| object["kind"] == "Secret") {
        Some(key) => resource::pointer(&format!("data{key}")),
        None => resource::pointer(field),
    }
}

/// An object as it is sent: the fields that are left to others have the values that they have now.
pub(super) fn leaving<'a>(
    object: &Json,
    live: Option<&Json>,
    fields: impl Iterator<Item = &'a str>,
) -> Json {
    let mut sent = object.clone();
    for pointer in fields.map(|it| pointer(object, it)) {
        if let Some((ours, theirs)) =
            sent.pointer_mut(&pointer).zip(live.and_then(|it| it.pointer(&pointer)))
        {
            *ours = theirs.clone();
        }
    }
    sent
}

/// The same on condition that nobody has written since, whose values it would take back.
pub(super) fn leaving_unchanged<'a>(
    object: &Json,
    live: Option<&Json>,
    fields: impl Iterator<Item = &'a str>,
) -> Json {
    let fields: Vec<_> =
        fields.filter(|it| object.pointer(&pointer(object, it)).is_some()).collect();
    let mut sent = leaving(object, live, fields.iter().copied());
    if let Some(live) = live.filter(|_| !fields.is_empty()) {
        sent["metadata"]["resourceVersion"] = live["metadata"]["resourceVersion"].clone();
    }
    sent
}

/// An object without what the server changes by itself.
pub(super) fn essence(object: &Json) -> Json {
    let mut essence = object.clone();
    if let Some(top) = essence.as_object_mut() {
        top.remove("status");
        top.get_mut("metadata").and_then(Json::as_object_mut).into_iter().for_each(|meta| {
            meta.retain(|key, _| {
                !["managedFields", "resourceVersion", "generation"].contains(&key.as_str())
            });
        });
    }
    essence
}

/// Who would lose fields by an apply, and so has changed them.
pub(super) fn other_writer<'a>(live: &'a Json, applied: &Json) -> &'a str {
    let keeps = |entry: &Json| {
        applied["metadata"]["managedFields"].as_array().is_some_and(|all| all.contains(entry))
    };
    let mut entries = live["metadata"]["managedFields"].as_array().into_iter().flatten();
    entries
        .find(|it| it["manager"] != super::api::MANAGER && !keeps(it))
        .map_or("somebody", |it| text(&it["manager"]))
}

/// Why an object is not ready by the standard conditions. One without any is ready.
fn unmet_condition(object: &Json) -> Option<String> {
    let (status, generation) = (&object["status"], object["metadata"]["generation"].as_u64());
    let is_stale =
        |it: &Json| it["observedGeneration"].as_u64().is_some_and(|it| Some(it) < generation);
    let find = |sort: &str| items(&status["conditions"]).find(|it| it["type"] == sort);
    let ready = find("Ready").or_else(|| find("Available"));
    if is_stale(status) || ready.is_some_and(is_stale) {
        return Some("its controller has not seen the latest change".to_owned());
    }
    // Beside Ready, Failed may be about an earlier operation.
    let failed = find("Failed").filter(|_| ready.is_none());
    let mut bad = ["Stalled", "Reconciling"].into_iter().filter_map(find).chain(failed);
    let unmet = ready
        .filter(|it| it["status"] != "True")
        .or_else(|| bad.find(|it| it["status"] == "True"))?;
    let why = unmet["message"].as_str().or(unmet["reason"].as_str()).unwrap_or_default();
    let (sort, value) = (text(&unmet["type"]), text(&unmet["status"]));
    Some(format!("{sort} is {value:.16}{:.256}", after_colon(why)))
}

/// Why an object is not ready.
pub(super) fn unready(object: &Json) -> Option<String> {
    let (spec, status) = (&object["spec"], &object["status"]);
    let count = |key: &str| status[key].as_u64().unwrap_or_default();
    let conditions = || status["conditions"].as_array().into_iter().flatten();
    let lacks = |sort: &str| {
        (!conditions().any(|it| it["type"] == sort && it["status"] == "True"))
            .then(|| format!("not {sort}"))
    };
    let rolled = |wanted: u64, ready: &str, updated: &str| {
        // Under these strategies some pods stay as they are.
        let strategy = &spec["updateStrategy"];
        let kept = if strategy["type"] == "OnDelete" {
            wanted
        } else {
            strategy["rollingUpdate"]["partition"].as_u64().unwrap_or_default()
        };
        let is_observed =
            status["observedGeneration"].as_u64() >= object["metadata"]["generation"].as_u64();
        let is_done = is_observed
            && count(ready) >= wanted
            && count(updated) + kept >= wanted.max(count("replicas"));
        (!is_done)
            .then(|| format!("{} of {wanted} are ready, {} updated", count(ready), count(updated)))
    };
    let replicas = spec["replicas"].as_u64().unwrap_or(1);
    let why = match (text(&object["apiVersion"]), text(&object["kind"])) {
        _ if object["metadata"]["deletionTimestamp"].is_string() => {
            Some("it is being deleted".to_owned())
        }
        ("apps/v1", "Deployment") => rolled(replicas, "availableReplicas", "updatedReplicas"),
        ("apps/v1", "StatefulSet") => rolled(replicas, "readyReplicas", "updatedReplicas"),
        ("apps/v1", "DaemonSet") => {
            rolled(count("desiredNumberScheduled"), "numberAvailable", "updatedNumberScheduled")
        }
        ("batch/v1", "Job") => lacks("Complete"),
        ("v1", "Pod") if status["phase"] != "Succeeded" => lacks("Ready"),
        (_, "CustomResourceDefinition") => lacks("Established"),
        ("v1", "Service") => address(object, None)
            .filter(|it| it == PENDING)
            .map(|_| "its load balancer has no address yet".to_owned()),
        ("v1", "PersistentVolumeClaim") if status["phase"] == "Lost" => {
            Some("its volume is lost".to_owned())
        }
        ("v1", _) => None,
        _ => unmet_condition(object),
    }?;
    let failure = conditions().find(|it| {
        matches!(
            (text(&it["type"]), text(&it["status"])),
            ("Failed" | "ReplicaFailure", "True") | ("Progressing" | "PodScheduled", "False")
        )
    });
    Some(
        failure
            .map(|it| text(&it["message"]))
            .or(waiting(object))
            .into_iter()
            .fold(why, |why, cause| format!("{why} ({cause:.256})")),
    )
}

/// Why a container of a pod does not run, as `ImagePullBackOff`.
pub(super) fn waiting(pod: &Json) -> Option<&str> {
    let lists = ["initContainerStatuses", "containerStatuses"]
        .into_iter()
        .filter_map(|key| pod["status"][key].as_array());
    lists.flatten().find_map(|it| it["state"]["waiting"]["reason"].as_str())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_values_of_others_are_sent_with_the_version_that_had_them() {
        let ours = json!({ "spec": { "replicas": 2 } });
        let live = json!({ "metadata": { "resourceVersion": "7" }, "spec": { "replicas": 5 } });
        let sent = |live, field| leaving_unchanged(&ours, live, [field].into_iter());
        assert_eq!(sent(Some(&live), "spec.replicas"), live);
        assert_eq!(sent(Some(&live), "spec.paused"), ours);
        assert_eq!(sent(None, "spec.replicas"), ours);
    }

    #[test]
    fn a_workload_is_ready_when_it_is_observed_and_rolled_out() {
        let yaml = |text: &str| serde_saphyr::from_str::<Json>(&format!("{{{text}}}")).unwrap();
        for (kind, status, is_ready) in [
            ("Deployment", "observedGeneration: 2, availableReplicas: 1, updatedReplicas: 1", true),
            (
                "Deployment",
                "observedGeneration: 1, availableReplicas: 1, updatedReplicas: 1",
                false,
            ),
            ("Deployment", "observedGeneration: 2, availableReplicas: 1, replicas: 2", false),
            ("StatefulSet", "observedGeneration: 2, readyReplicas: 1, updatedReplicas: 1", true),
            ("DaemonSet", "observedGeneration: 2, desiredNumberScheduled: 2", false),
            ("Job", "conditions: [{type: Complete, status: 'True'}]", true),
            ("Job", "conditions: [{type: Failed, status: 'True'}]", false),
            ("Pod", "phase: Running", false),
            ("Pod", "phase: Succeeded", true),
            ("Service", "", true),
            ("PersistentVolumeClaim", "phase: Lost", false),
            ("Database", "conditions: [{type: Failed, status: 'True'}]", false),
            ("Database", "", true),
            ("Database", "conditions: [{type: Ready, status: 'False'}]", false),
            ("Database", "conditions: [{type: Available, status: Unknown}]", false),
            ("Database", "conditions: [{type: Stalled, status: 'True'}]", false),
            ("Database", "conditions: [{type: Ready, status: 'True'}, {type: Available}]", true),
            (
                "Database",
                "conditions: [{type: Ready, status: 'True', observedGeneration: 1}]",
                false,
            ),
            ("Database", "observedGeneration: 1", false),
        ] {
            let version = match kind {
                "Job" => "batch/v1",
                "Pod" | "Service" | "PersistentVolumeClaim" => "v1",
                _ => "apps/v1",
            };
            let mut object =
                yaml(&format!("apiVersion: {version}, kind: {kind}, metadata: {{generation: 2}}"));
            object["status"] = yaml(status);
            assert_eq!(unready(&object).is_none(), is_ready, "{object}");
        }
    }
}
