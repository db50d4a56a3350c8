//! Detects volume claims and Jobs in a Kubernetes manifest. A move would leave their data and their
//! results behind.

use serde_json::Value as Json;

use crate::model::state::State;

/// Whether the manifest of an application or a placement creates or mounts a volume claim.
pub fn has_claims(cfg: &State) -> bool {
    cfg.texts("/manifest")
        .filter(|text| text.contains("olumeClaim"))
        .filter_map(|text| serde_json::from_str(text).ok())
        .any(|object| object_has_claims(&object))
}

/// Whether it has a Job.
pub(super) fn has_job(cfg: &State) -> bool {
    let texts = cfg.texts("/manifest").filter(|text| text.contains("\"Job\""));
    texts.filter_map(|it| serde_json::from_str::<Json>(it).ok()).any(|it| it["kind"] == "Job")
}

fn object_has_claims(object: &Json) -> bool {
    match (object["kind"].as_str(), object["items"].as_array()) {
        (Some("PersistentVolumeClaim" | "PersistentVolumeClaimList"), _) => true,
        // Its schema only describes such fields.
        (Some("CustomResourceDefinition"), _) => false,
        (_, Some(items)) => items.iter().any(object_has_claims),
        _ => spec_has_claims(&object["spec"]),
    }
}

/// Searches at any depth, because custom resources embed the same fields as built-in workloads.
fn spec_has_claims(spec: &Json) -> bool {
    match spec {
        Json::Array(items) => items.iter().any(spec_has_claims),
        Json::Object(fields) => fields.iter().any(|(name, value)| match name.as_str() {
            "volumeClaimTemplates" => value.as_array().is_some_and(|all| !all.is_empty()),
            "volumeClaimTemplate" | "persistentVolumeClaim" => value.is_object(),
            // Such a claim lives only as long as its pod.
            "ephemeral" => false,
            _ => spec_has_claims(value),
        }),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::value::Value;

    #[test]
    fn claims_are_found_where_they_hold_data() {
        for (object, expected) in [
            (r#"{"kind": "PersistentVolumeClaim"}"#, true),
            (r#"{"kind": "List", "items": [{"kind": "PersistentVolumeClaim"}]}"#, true),
            (r#"{"spec": {"volumeClaimTemplates": [{}]}}"#, true),
            (r#"{"spec": {"storage": {"volumeClaimTemplate": {}}}}"#, true),
            (r#"{"spec": {"volumes": [{"persistentVolumeClaim": {"claimName": "a"}}]}}"#, true),
            (r#"{"spec": {"volumeClaimTemplates": []}}"#, false),
            (r#"{"spec": {"volumes": [{"ephemeral": {"volumeClaimTemplate": {}}}]}}"#, false),
            (r#"{"kind": "CustomResourceDefinition", "spec": {"volumeClaimTemplate": {}}}"#, false),
            (r#"{"kind": "ConfigMap", "data": {"kind": "PersistentVolumeClaim"}}"#, false),
        ] {
            let mut cfg = State::new();
            cfg.put("/manifest", Some(std::iter::once(Value::from(object)).collect()));
            assert_eq!(has_claims(&cfg), expected, "{object}");
        }
    }
}
