//! The config map that records what a placement has deployed.
//!
//! It is written before the first object and deleted after the last, so any node finds everything
//! that an earlier manifest or an interrupted attempt has left.

use std::collections::{BTreeMap, BTreeSet};

use kraken_actors::module::ObjectView;
use kraken_engine::model::workload::resource::{items, text};
use serde_json::{Value as Json, json};

use super::{
    api::{Api, Error, MANAGER},
    job::Run,
    object::LABEL,
};

pub(super) struct Inventory {
    /// The path of the config map itself.
    pub(super) path: String,
    /// The paths of the objects, in the order in which they were applied.
    pub(super) paths: Vec<String>,
    /// Empty until the first manifest was applied whole.
    pub(super) digest: String,
    /// Objects that existed before the placement, by [`key`].
    pub(super) adopted: BTreeSet<String>,
    /// Whether `adopted` is complete. Earlier releases did not record it.
    pub(super) records_adoption: bool,
    /// Jobs that Kubernetes removes when they finish, by [`key`].
    pub(super) jobs: BTreeMap<String, Run>,
    may_adopt: bool,
    /// The config map without its entries.
    template: Json,
    /// The config map as it was last read or written; null if there is none.
    stored: Json,
}

/// The path of an object without the API version, under each of which it is the same object.
pub(super) fn key(path: &str) -> String {
    let version = if path.starts_with("/apis/") { 3 } else { 2 };
    let segments = path.split('/').enumerate().filter(|(at, _)| *at != version);
    segments.map(|(_, segment)| segment).collect::<Vec<_>>().join("/")
}

/// Whether an object without a record may have been adopted. `since` is when the inventory was
/// created. The API server writes all these times in UTC, so they compare as strings.
fn seems_adopted(live: &Json, since: &str, may_adopt: bool) -> bool {
    let created = text(&live["metadata"]["creationTimestamp"]);
    let creators: Vec<&str> = items(&live["metadata"]["managedFields"])
        .filter(|entry| entry["time"] == created && entry["subresource"].is_null())
        .map(|entry| text(&entry["manager"]))
        .collect();
    // A controller may write to our object within the second in which we created it.
    let is_foreign = !creators.contains(&MANAGER)
        && creators.iter().any(|manager| !manager.contains("controller"));
    created < since || is_foreign || may_adopt && creators != [MANAGER]
}

impl Inventory {
    /// Reads the inventory of a placement. It is empty if the cluster has none.
    pub(super) async fn load(api: &Api, view: &ObjectView) -> Result<Self, Error> {
        let uid = view.uid.to_string();
        let (path, mut template) = api.config_map(&format!("kraken-{uid}")).await?;
        template["metadata"]["labels"] = json!({ LABEL: uid });
        template["data"] = json!({ "of": view.key.to_string() });
        let stored = api.get(&path).await?.unwrap_or_default();
        let data = &stored["data"];
        // What does not begin like this would be part of the server's name.
        let paths = |entry: &str| {
            text(&data[entry]).lines().filter(|it| it.starts_with("/api")).map(str::to_owned)
        };
        Ok(Self {
            paths: paths("objects").collect(),
            digest: text(&data["digest"]).to_owned(),
            adopted: paths("adopted").collect(),
            records_adoption: data["recordsAdoption"] == "true",
            jobs: serde_json::from_str(text(&data["jobs"])).unwrap_or_default(),
            may_adopt: view.cfg.is_true("/adopt"),
            path,
            template,
            stored,
        })
    }

    pub(super) fn exists(&self) -> bool {
        !self.stored.is_null()
    }

    pub(super) fn add(&mut self, path: &str) {
        if !self.paths.iter().any(|listed| listed == path) {
            self.paths.push(path.to_owned());
        }
    }

    pub(super) fn is_adopted(&self, path: &str, live: &Json) -> bool {
        let since = text(&self.stored["metadata"]["creationTimestamp"]);
        self.adopted.contains(&key(path))
            || !self.records_adoption && seems_adopted(live, since, self.may_adopt)
    }

    /// Records that a manifest with these objects was applied whole.
    pub(super) fn complete(&mut self, paths: Vec<String>, digest: &str) {
        let keys: BTreeSet<String> = paths.iter().map(|path| key(path)).collect();
        self.adopted.retain(|it| keys.contains(it));
        self.jobs.retain(|it, _| keys.contains(it));
        (self.paths, self.digest, self.records_adoption) = (paths, digest.to_owned(), true);
    }

    /// Writes the inventory if it has changed. Fails if another node has written it meanwhile.
    pub(super) async fn save(&mut self, api: &Api) -> Result<(), Error> {
        let mut object = self.template.clone();
        for (entry, value) in [
            ("objects", self.paths.join("\n")),
            ("digest", self.digest.clone()),
            ("adopted", self.adopted.iter().cloned().collect::<Vec<_>>().join("\n")),
            ("recordsAdoption", self.records_adoption.to_string()),
            ("jobs", json!(self.jobs).to_string()),
        ] {
            object["data"][entry] = value.into();
        }
        if object["data"] == self.stored["data"] {
            return Ok(());
        }
        if self.exists() {
            for field in ["uid", "resourceVersion"] {
                object["metadata"][field] = self.stored["metadata"][field].clone();
            }
        }
        let stored = api.apply(&self.path, &object, false).await;
        self.stored = stored.map_err(|why| why.of("its inventory"))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_record_an_object_of_doubtful_origin_counts_as_adopted() {
        for (created, manager, written, may_adopt, expected) in [
            ("1", MANAGER, "3", false, true),
            ("3", "kubectl-create", "3", false, true),
            ("3", "kube-controller-manager", "3", false, false),
            ("3", MANAGER, "3", true, false),
            ("3", MANAGER, "4", true, true),
            ("3", MANAGER, "4", false, false),
        ] {
            let live = json!({ "metadata": {
                "creationTimestamp": created,
                "managedFields": [{ "manager": manager, "time": written }],
            } });
            assert_eq!(seems_adopted(&live, "2", may_adopt), expected, "{live} {may_adopt}");
        }
    }
}
