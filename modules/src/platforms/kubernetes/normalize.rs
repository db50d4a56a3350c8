//! Rewrites the parts of a manifest that server-side apply would get wrong.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use kraken_engine::model::workload::resource::{CRD, custom_group, items, text};
use serde_json::{Map, Value as Json};

use super::api::MANAGER;

pub(super) fn normalize(object: &mut Json) {
    match text(&object["kind"]) {
        _ if custom_group(object).is_some() => {}
        "Secret" => encode_string_data(object),
        // The aggregation controller owns the rules.
        "ClusterRole" if object["aggregationRule"].is_object() => remove(object, "rules"),
        "MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration" => {
            for at in 0..items(&object["webhooks"]).count() {
                omit_placeholder(object, &format!("/webhooks/{at}/clientConfig"));
            }
        }
        "APIService" => omit_placeholder(object, "/spec"),
        CRD => omit_placeholder(object, "/spec/conversion/webhook/clientConfig"),
        _ => {}
    }
}

fn remove(parent: &mut Json, field: &str) {
    if let Some(fields) = parent.as_object_mut() {
        fields.remove(field);
    }
}

/// An empty `caBundle`, or the customary encoded newline, would overwrite an injected certificate.
fn omit_placeholder(object: &mut Json, pointer: &str) {
    let parent = object.pointer_mut(pointer);
    if let Some(parent) = parent.filter(|it| matches!(text(&it["caBundle"]).trim(), "" | "Cg==")) {
        remove(parent, "caBundle");
    }
}

/// The server copies `stringData` to `data` without recording an owner, so it never removes a key.
/// Values of the wrong type are left for the server to refuse.
fn encode_string_data(secret: &mut Json) {
    let Some(strings) = secret["stringData"].as_object().cloned() else { return };
    if strings.values().all(|it| it.is_string() || it.is_null())
        && (secret["data"].is_object() || secret["data"].is_null())
    {
        remove(secret, "stringData");
        for (key, value) in strings {
            secret["data"][key] = STANDARD.encode(text(&value)).into();
        }
    }
}

/// A Secret plus the keys that an earlier release sent as `stringData` and that it no longer has.
/// Applying this takes ownership of those keys, so that the next apply removes them.
pub(super) fn with_unowned_keys(secret: &Json, live: &Json) -> Option<Json> {
    let ours = items(&live["metadata"]["managedFields"]).filter(|it| it["manager"] == MANAGER);
    let keys = ours.filter_map(|it| it["fieldsV1"]["f:stringData"].as_object()).flat_map(Map::keys);
    let mut data: Map<String, Json> = keys
        .filter_map(|key| key.strip_prefix("f:"))
        .filter(|key| secret["data"].get(key).is_none())
        .filter_map(|key| Some((key.to_owned(), live["data"].get(key)?.clone())))
        .collect();
    (!data.is_empty()).then(|| {
        let mut secret = secret.clone();
        data.extend(secret["data"].as_object().cloned().unwrap_or_default());
        secret["data"] = data.into();
        secret
    })
}
