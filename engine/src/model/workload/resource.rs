//! Kubernetes objects in a manifest, and the rules for removing them. The `kubernetes` module and
//! `kraken plan` share these rules, so that a plan predicts what the module does.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use crate::model::state::State;

/// The annotation that decides whether an object is deleted: `keep` or `delete`.
pub const DELETION_POLICY: &str = "kraken/deletion-policy";
/// Dsc of a placement: the [`removal_line`] of each deployed object.
pub const ON_REMOVAL: &str = "/onRemoval";
/// Dsc of a placement: Jobs that were removed before their result was observed.
pub const UNOBSERVED_JOBS: &str = "/unobservedJobs";
/// Dsc of a cluster: the objects that were kept, as `APPLICATION: OBJECT: REASON`.
pub const KEPT: &str = "/kept";
/// The kind of a namespace.
pub const NAMESPACE: &str = "Namespace";
/// The kind of a custom resource definition.
pub const CRD: &str = "CustomResourceDefinition";

/// Kinds whose deletion can destroy stored data.
const STORAGE_KINDS: [&str; 4] =
    ["PersistentVolumeClaim", "PersistentVolume", "VolumeSnapshot", "VolumeSnapshotContent"];
/// The annotations of Helm, Flux and Argo CD, with the values that forbid deletion.
const KEEP_ANNOTATIONS: [(&str, &[&str]); 3] = [
    ("helm.sh/resource-policy", &["keep"]),
    ("kustomize.toolkit.fluxcd.io/prune", &["disabled"]),
    (
        "argocd.argoproj.io/sync-options",
        &["Prune=false", "Delete=false", "Prune=confirm", "Delete=confirm"],
    ),
];

/// The objects of an application or a placement. Items that are not JSON are skipped.
pub fn manifest(cfg: &State) -> Vec<Json> {
    cfg.texts("/manifest").filter_map(|item| serde_json::from_str(item).ok()).collect()
}

/// A string, or the empty string for any other value.
pub fn text(value: &Json) -> &str {
    value.as_str().unwrap_or_default()
}

/// The items of an array; none for any other value.
pub fn items(value: &Json) -> impl Iterator<Item = &Json> {
    value.as_array().into_iter().flatten()
}

/// The API group of an object, unless it is one of the Kubernetes project.
pub fn custom_group(object: &Json) -> Option<&str> {
    let (group, _) = text(&object["apiVersion"]).split_once('/')?;
    (group.contains('.') && group.strip_suffix(".k8s.io").is_none()).then_some(group)
}

/// `KIND[.GROUP] [NAMESPACE/]NAME`, which is the same in every API version.
pub fn title(object: &Json) -> String {
    let group = custom_group(object).map_or_default(|group| format!(".{group}"));
    let (kind, name) = (text(&object["kind"]), text(&object["metadata"]["name"]));
    match text(&object["metadata"]["namespace"]) {
        "" => format!("{kind}{group} {name}"),
        namespace => format!("{kind}{group} {namespace}/{name}"),
    }
}

/// The JSON pointer of a field in `leave`.
pub fn pointer(field: &str) -> String {
    format!("/{}", field.replace('/', "~1").replace('.', "/"))
}

/// The first field in which two objects differ. Its values may be secret, and are left out.
pub fn difference(one: &Json, other: &Json) -> Option<String> {
    match (one, other) {
        _ if one == other => None,
        (Json::Object(keys), Json::Object(more)) => keys
            .keys()
            .chain(more.keys())
            .find_map(|key| Some(format!(".{key}{}", difference(&one[key], &other[key])?))),
        (Json::Array(items), Json::Array(more)) if items.len() == more.len() => (0..items.len())
            .find_map(|at| Some(format!(".{at}{}", difference(&one[at], &other[at])?))),
        _ => Some(String::new()),
    }
}

/// The annotation that protects an object, as a reason. Labels count too, as they do for Flux.
pub fn keep_annotation(object: &Json) -> Option<String> {
    ["annotations", "labels"].into_iter().find_map(|place| {
        let marks = &object["metadata"][place];
        // A misspelled policy must not delete anything.
        let own = marks[DELETION_POLICY].as_str().filter(|policy| *policy != "delete");
        let (key, value) = own.map(|policy| (DELETION_POLICY, policy)).or_else(|| {
            KEEP_ANNOTATIONS.into_iter().find_map(|(key, values)| {
                let mut options = text(&marks[key]).split(',').map(str::trim);
                Some(key).zip(options.find(|it| values.iter().any(|v| v.eq_ignore_ascii_case(it))))
            })
        })?;
        Some(format!("it is marked {key}: {value:.64}"))
    })
}

/// Whether the deletion of an object is requested explicitly.
pub fn requests_deletion(object: &Json) -> bool {
    object["metadata"]["annotations"][DELETION_POLICY] == "delete"
}

/// Whether a stateful set has Kubernetes delete its claims `whenDeleted` or `whenScaled`.
pub fn deletes_claims(object: &Json, when: &str) -> bool {
    object["spec"]["persistentVolumeClaimRetentionPolicy"][when] == "Delete"
}

/// Why an object must not be deleted, judging by the object alone.
pub fn keep_reason(object: &Json, is_adopted: bool) -> Option<String> {
    keep_annotation(object).or_else(|| match text(&object["kind"]) {
        _ if requests_deletion(object) => None,
        kind if STORAGE_KINDS.contains(&kind) => Some("it may hold data".to_owned()),
        _ => is_adopted.then(|| "it was adopted".to_owned()),
    })
}

/// Ends the check of a placement while one of its Jobs is at work.
pub const JOB_RUNS: &str = "the Job is running";
/// In a [removal line](removal_line), before the name of a claim that the object owns.
pub const OWNS_CLAIM: &str = "it owns PersistentVolumeClaim";

/// Ends the removal line of an object that [is at work](is_at_work).
pub(crate) const AT_WORK: &str = ": it has work running";

/// Whether deleting an object would end work that nothing repeats.
pub fn is_at_work(object: &Json) -> bool {
    let (spec, status) = (&object["spec"], &object["status"]);
    match (text(&object["apiVersion"]), text(&object["kind"])) {
        // Its next pod may wait for a node, and another run would repeat the completed ones.
        ("batch/v1", "Job") => {
            let is_end = |it: &Json| {
                matches!(text(&it["type"]), "Complete" | "Failed") && it["status"] == "True"
            };
            ["ready", "succeeded"].iter().any(|it| status[it].as_u64() > Some(0))
                && spec["suspend"] != true
                && !items(&status["conditions"]).any(is_end)
        }
        ("batch/v1", "CronJob") => items(&status["active"]).next().is_some(),
        ("v1", "Pod") => status["phase"] == "Running" && spec["restartPolicy"] != "Always",
        // Those of operators, such as PyTorchJob.
        (_, kind) if kind.ends_with("Job") => {
            items(&status["conditions"]).any(|it| it["type"] == "Running" && it["status"] == "True")
        }
        _ => false,
    }
}

/// What removing an object does: `deletes TITLE` or `keeps TITLE`, and perhaps `: DETAIL`.
pub fn removal_line(title: &str, object: &Json, is_adopted: bool) -> String {
    if let Some(reason) = keep_reason(object, is_adopted) {
        return format!("keeps {title}: {reason}");
    }
    let has_claims = items(&object["spec"]["volumeClaimTemplates"]).next().is_some();
    let detail = match (text(&object["kind"]), requests_deletion(object)) {
        _ if is_at_work(object) => AT_WORK,
        (NAMESPACE | CRD, true) => ": with the unmanaged objects that it holds",
        (NAMESPACE | CRD, false) => ": only if it holds no other objects",
        (kind, _) if STORAGE_KINDS.contains(&kind) => ": with its data",
        _ if has_claims && deletes_claims(object, "whenDeleted") => {
            ": with its volume claims (whenDeleted: Delete)"
        }
        ("StatefulSet", _) if has_claims => ": its volume claims are kept",
        (_, true) if custom_group(object).is_some() => ": with any volume claims that it owns",
        (_, false) if custom_group(object).is_some() => ": only if it owns no volume claims",
        _ => "",
    };
    format!("deletes {title}{detail}")
}

/// Whether an object is in a namespace, or is an instance of a custom resource definition.
pub fn holds(container: &Json, object: &Json) -> bool {
    let spec = &container["spec"];
    match text(&container["kind"]) {
        NAMESPACE => object["metadata"]["namespace"] == container["metadata"]["name"],
        CRD => {
            object["kind"] == spec["names"]["kind"]
                && text(&object["apiVersion"]).split('/').next() == spec["group"].as_str()
        }
        _ => false,
    }
}

/// The title in a [`removal_line`].
pub fn title_in(line: &str) -> &str {
    let (_, rest) = line.split_once(' ').unwrap_or_default();
    rest.split_once(": ").map_or(rest, |(title, _)| title)
}

fn change_line(old: Option<&Json>, new: &Json) -> Option<String> {
    let Some(old) = old else { return Some(format!("creates {}", title(new))) };
    let replicas = |object: &Json| object["spec"]["replicas"].as_u64().unwrap_or(1);
    let claims = if deletes_claims(new, "whenScaled") && replicas(new) < replicas(old) {
        "; deletes the volume claims of the removed replicas (whenScaled: Delete)"
    } else {
        ""
    };
    let field = difference(old, new)?;
    Some(format!("changes {}: {}{claims}", title(new), field.trim_start_matches('.')))
}

/// One line for each object that is created, changed, deleted or kept when `new` replaces `old`.
///
/// `observed` is [`ON_REMOVAL`]. It reflects adoption and live annotations, and still has the
/// objects of the last applied manifest if `old` was refused.
pub fn plan(old: &[Json], new: &[Json], observed: &[&str]) -> Vec<String> {
    let by_title = |objects| -> BTreeMap<String, &Json> {
        <[Json]>::iter(objects).map(|it| (title(it), it)).collect()
    };
    let (before, after) = (by_title(old), by_title(new));
    let mut removed: BTreeMap<&str, String> =
        observed.iter().map(|line| (title_in(line), (*line).to_owned())).collect();
    for (title, object) in &before {
        removed.entry(title).or_insert_with(|| removal_line(title, object, false));
    }
    removed.retain(|title, _| !after.contains_key(*title));
    let kept = removed.iter().filter(|(_, line)| line.starts_with("keeps"));
    let staying: Vec<&Json> =
        kept.filter_map(|(title, _)| before.get(*title).copied()).chain(new).collect();
    let removed = removed.into_iter().map(|(name, line)| {
        let held = before.get(name).and_then(|it| staying.iter().find(|held| holds(it, held)));
        held.map_or(line, |held| format!("keeps {name}: it holds {}", title(held)))
    });
    let changed = after.iter().filter_map(|(name, it)| change_line(before.get(name).copied(), it));
    changed.chain(removed).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn data_is_deleted_only_on_request_and_a_keep_annotation_wins() {
        let [helm, flux, argo] = KEEP_ANNOTATIONS.map(|(key, _)| key);
        for (kind, annotations, is_adopted, is_kept) in [
            ("Secret", json!({}), false, false),
            ("Secret", json!({}), true, true),
            ("Secret", json!({ DELETION_POLICY: "delete" }), true, false),
            ("Secret", json!({ DELETION_POLICY: "kep" }), false, true),
            ("Secret", json!({ helm: " Keep" }), false, true),
            ("Secret", json!({ flux: "disabled" }), false, true),
            ("Secret", json!({ flux: "enabled" }), false, false),
            ("Secret", json!({ argo: "Validate=false, Delete=false" }), false, true),
            ("Secret", json!({ argo: "PruneLast=true" }), false, false),
            ("PersistentVolume", json!({}), false, true),
            ("PersistentVolume", json!({ DELETION_POLICY: "delete" }), false, false),
            ("PersistentVolume", json!({ DELETION_POLICY: "delete", helm: "keep" }), false, true),
        ] {
            let object = json!({ "kind": kind, "metadata": { "annotations": annotations } });
            assert_eq!(keep_reason(&object, is_adopted).is_some(), is_kept, "{object}");
        }
    }

    #[test]
    fn a_plan_includes_what_a_refused_manifest_left_deployed() {
        let role = |name| json!({ "kind": "Role", "metadata": { "name": name } });
        let observed = ["deletes Role left", "keeps Role a:b: it was adopted"];
        assert_eq!(
            plan(&[role("a:b"), role("same")], &[role("same"), role("new")], &observed),
            ["creates Role new", "keeps Role a:b: it was adopted", "deletes Role left"]
        );
    }
}
