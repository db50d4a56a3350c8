//! Jobs. Kubernetes removes those with `ttlSecondsAfterFinished`, so their results are recorded.

use kraken_engine::model::workload::resource::{is_at_work, items, text};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::{
    api::{Api, Error, JSON, unless},
    object,
};
use crate::runtime::web::escaped;

/// One run of such a Job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Run {
    /// Of the Job's `spec` in the manifest.
    hash: u64,
    pub(super) uid: String,
    pub(super) outcome: Option<Outcome>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Outcome {
    Complete,
    Failed(String),
}

/// Such a Job would run again and again if its absence were repaired.
pub(super) fn has_ttl(object: &Json) -> bool {
    !object["spec"]["ttlSecondsAfterFinished"].is_null()
}

/// Whether the server has refused a new version of an upgrade hook, which Helm would delete first.
pub(super) fn needs_recreation(object: &Json, why: &Error) -> bool {
    let annotations = &object["metadata"]["annotations"];
    let policy = annotations["helm.sh/hook-delete-policy"].as_str();
    object["kind"] == "Job"
        && text(&annotations["helm.sh/hook"]).contains("upgrade")
        && policy.is_none_or(|it| it.contains("before-hook-creation") || it.contains("succeeded"))
        && why.is_invalid()
        && why.text.contains("field is immutable")
}

/// Refuses to replace a Job that has not finished.
pub(super) fn check_ended(live: &Json) -> Result<(), Error> {
    let why = "its previous version has not finished; wait for that, or delete that Job";
    Outcome::of(live).map(drop).ok_or_else(|| why.to_owned().into())
}

pub(super) fn is_job(live: &Json) -> bool {
    (text(&live["apiVersion"]), text(&live["kind"])) == ("batch/v1", "Job")
}

/// Adds to the status of a Job or a CronJob the work that Kubernetes does not show there. A pod
/// counts as ready if one of its containers runs, if only an init container.
pub(super) async fn add_hidden_work(api: &Api, live: &mut Json) -> Result<(), Error> {
    if is_job(live) && Outcome::of(live).is_none() && !is_at_work(live) {
        let pods = pods_of(api, live).await.unwrap_or_default();
        let lists = ["initContainerStatuses", "containerStatuses"];
        let lists = items(&pods["items"]).flat_map(|pod| lists.map(|it| &pod["status"][it]));
        if lists.flat_map(items).any(|it| it["state"]["running"].is_object()) {
            live["status"]["ready"] = 1.into();
        }
    }
    add_manual_runs(api, live).await.map(drop)
}

/// The first pods of a workload that have not ended.
pub(super) async fn pods_of(api: &Api, live: &Json) -> Option<Json> {
    let labels = live["spec"]["selector"]["matchLabels"].as_object()?;
    let selector: Vec<String> =
        labels.iter().map(|(label, value)| format!("{label}={}", text(value))).collect();
    let path = format!(
        "/api/v1/namespaces/{}/pods?limit=20&labelSelector={}&fieldSelector={}",
        escaped(text(&live["metadata"]["namespace"])),
        escaped(&selector.join(",")),
        escaped("status.phase!=Succeeded,status.phase!=Failed")
    );
    api.get(&path).await.ok()?
}

pub(super) fn is_cron_job(live: &Json) -> bool {
    (text(&live["apiVersion"]), text(&live["kind"])) == ("batch/v1", "CronJob")
}

/// Adds to the status of a CronJob its unfinished Jobs that somebody has created by hand.
/// Kubernetes does not list those as active, but deletes them with their owner. Returns false if
/// the account may not list them.
pub(super) async fn add_manual_runs(api: &Api, live: &mut Json) -> Result<bool, Error> {
    if !is_cron_job(live) || items(&live["status"]["active"]).next().is_some() {
        return Ok(true);
    }
    let (meta, mut active) = (&live["metadata"], Vec::new());
    let path = format!("/apis/batch/v1/namespaces/{}/jobs", escaped(text(&meta["namespace"])));
    let listed = api.each(&path, JSON, |job| {
        if items(&job["metadata"]["ownerReferences"]).any(|it| it["uid"] == meta["uid"])
            && Outcome::of(job).is_none()
            && job["spec"]["suspend"] != true
        {
            active.push(json!({ "name": job["metadata"]["name"] }));
        }
    });
    let is_listed = unless(&[403], listed.await)?.is_some();
    live["status"]["active"] = active.into();
    Ok(is_listed)
}

impl Outcome {
    /// `None` until the Job has finished.
    pub(super) fn of(live: &Json) -> Option<Self> {
        let mut conditions = items(&live["status"]["conditions"]);
        conditions.find_map(|it| match (text(&it["type"]), text(&it["status"])) {
            ("Complete", "True") => Some(Self::Complete),
            ("Failed", "True") => Some(Self::Failed(format!("{:.256}", text(&it["message"])))),
            _ => None,
        })
    }
}

impl Run {
    pub(super) fn new(object: &Json, live: &Json) -> Self {
        Self {
            hash: object::hash(&object["spec"]),
            uid: text(&live["metadata"]["uid"]).to_owned(),
            outcome: Outcome::of(live),
        }
    }

    /// Whether a new manifest with this Job need not run it again.
    pub(super) fn satisfies(&self, object: &Json) -> bool {
        self.hash == object::hash(&object["spec"])
            && !matches!(self.outcome, Some(Outcome::Failed(_)))
    }
}
