//! Takes the fields of an adopted object from its earlier writers. Server-side apply removes a
//! field that has left the manifest only if nobody else owns it.

use kraken_engine::model::workload::resource::items;
use serde_json::{Value as Json, json};

use super::api::MANAGER;

/// Removes one set of fields from another. An item of a list goes with all of its fields.
fn subtract(theirs: &mut Json, ours: &Json) {
    let Some(fields) = theirs.as_object_mut() else { return };
    fields.retain(|key, below| {
        let Some(own) = ours.get(key) else { return true };
        subtract(below, own);
        !key.starts_with("k:") && below.as_object().is_some_and(|it| !it.is_empty())
    });
}

/// The patch that makes Kraken the only owner of the fields that it has applied, unless it is.
pub(super) fn takeover(live: &Json) -> Option<Json> {
    let meta = &live["metadata"];
    let ours = items(&meta["managedFields"])
        .find(|it| it["manager"] == MANAGER && it["operation"] == "Apply")?;
    let mut entries: Vec<Json> = items(&meta["managedFields"]).cloned().collect();
    for entry in entries.iter_mut().filter(|it| *it != ours && it["subresource"] != "status") {
        subtract(&mut entry["fieldsV1"], &ours["fieldsV1"]);
    }
    entries.retain(|it| it["fieldsV1"] != json!({}));
    let version = &meta["resourceVersion"];
    (!items(&meta["managedFields"]).eq(&entries))
        .then(|| json!({ "metadata": { "managedFields": entries, "resourceVersion": version } }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn others_keep_only_the_fields_that_we_have_not_applied() {
        let mut theirs = json!({
            "f:data": { ".": {}, "f:ours": {}, "f:theirs": {} },
            "f:ports": { "k:80": { ".": {}, "f:protocol": {} }, "k:81": { ".": {} } },
            "f:spec": { "f:replicas": {} },
        });
        let ours = json!({
            "f:data": { "f:ours": {} }, "f:ports": { "k:80": { ".": {} } },
            "f:spec": { "f:replicas": {} },
        });
        subtract(&mut theirs, &ours);
        let left =
            json!({ "f:data": { ".": {}, "f:theirs": {} }, "f:ports": { "k:81": { ".": {} } } });
        assert_eq!(theirs, left);
    }
}
