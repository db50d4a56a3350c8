//! Removes objects from a placement. Each is deleted, or kept and released if deleting it could
//! destroy data. When that cannot be determined, the object is kept.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use hyper::Method;
use kraken_engine::model::workload::resource::{
    CRD, NAMESPACE, custom_group, deletes_claims, is_at_work, keep_annotation, keep_reason,
    requests_deletion, text, title,
};
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use super::{
    api::{Error, JSON, unless},
    contents::{self, CLAIM, Dependent},
    deploy::{Deployment, PAUSE},
    inventory::{Inventory, key},
    job, kept,
    object::called,
};

/// How long an object may take to go before that is reported as a failure.
const GONE_WITHIN: Duration = Duration::from_mins(2);
/// These are removed after all other kinds, in this order, because others use them.
const LAST: [&str; 4] = [CLAIM, "PersistentVolume", CRD, NAMESPACE];

pub(super) struct Removal<'a> {
    deployment: &'a Deployment<'a>,
    inventory: &'a Inventory,
    /// Keep annotations of a manifest that may not have been applied, by [`key`].
    pub(super) annotated: BTreeMap<String, String>,
    /// The uids of objects that stay. Under another API version an object has another path.
    pub(super) staying: Vec<Json>,
    /// Whether it fails rather than end running work.
    pub(super) spares_work: bool,
    kept: Vec<Dependent>,
    /// By namespace; `None` if the account may not list them.
    claims: BTreeMap<String, Option<Vec<Dependent>>>,
    deleted: BTreeSet<String>,
}

impl<'a> Removal<'a> {
    pub(super) fn new(deployment: &'a Deployment<'a>, inventory: &'a Inventory) -> Self {
        Self {
            deployment,
            inventory,
            annotated: BTreeMap::new(),
            staying: Vec::new(),
            spares_work: false,
            kept: Vec::new(),
            claims: BTreeMap::new(),
            deleted: BTreeSet::new(),
        }
    }

    /// Removes those of the objects that belong to the placement, the last one first.
    pub(super) async fn run(mut self, paths: &[String]) -> Result<(), Error> {
        let (api, mut order) = (self.deployment.api, Vec::new());
        for path in paths.iter().rev() {
            let Some(mut live) = api.get(path).await? else { continue };
            if self.spares_work {
                job::add_hidden_work(api, &mut live).await?;
            }
            order.push((LAST.iter().position(|kind| live["kind"] == *kind), path));
            if self.own_reason(path, &live).is_some() {
                self.kept.push(Dependent::read(api, live).await?);
            } else if self.spares_work && is_at_work(&live) && self.deployment.is_ours(&live) {
                let why = "has left the manifest, but is still at work; wait for it, or delete it";
                return Err(format!("{} {why} with kubectl", called(&live)).into());
            }
        }
        order.sort_by_key(|(rank, _)| *rank);
        for (_, path) in order {
            self.remove(path).await?;
        }
        Ok(())
    }

    /// Returns when the object is released, or has gone with all that it owns.
    async fn remove(&mut self, path: &str) -> Result<(), Error> {
        let (deployment, late) = (self.deployment, Instant::now() + GONE_WITHIN);
        while let Some(live) = deployment.api.get(path).await? {
            let (meta, name) = (&live["metadata"], called(&live));
            if !deployment.is_ours(&live) || self.staying.contains(&meta["uid"]) {
                break;
            }
            if Instant::now() > late {
                let finalizers = &meta["finalizers"];
                return Err(
                    format!("{name} is still being deleted; its finalizers: {finalizers}").into()
                );
            }
            if meta["deletionTimestamp"].is_string() {
                sleep(PAUSE).await;
                continue;
            }
            let done = match self.reason_to_keep(path, &live).await? {
                Some(reason) => self.release(path, &live, &reason).await,
                None => self.delete(path, &live).await,
            };
            // After a conflict the object is judged again: it may have a keep annotation by now.
            if unless(&[404, 409], done).map_err(|why| why.of(&name))?.is_none() {
                sleep(PAUSE).await;
            }
        }
        Ok(())
    }

    fn own_reason(&self, path: &str, live: &Json) -> Option<String> {
        let is_adopted = self.inventory.is_adopted(path, live);
        let annotated = self.annotated.get(&key(path)).cloned();
        annotated.or_else(|| keep_reason(live, is_adopted)).or_else(|| {
            (is_adopted && self.inventory.digest.is_empty())
                .then(|| "it was adopted by a deployment that failed".to_owned())
        })
    }

    async fn reason_to_keep(&mut self, path: &str, live: &Json) -> Result<Option<String>, Error> {
        let api = self.deployment.api;
        let reason = match (self.own_reason(path, live), text(&live["kind"])) {
            (None, NAMESPACE | CRD) => match contents::first_held(api, live, &self.deleted).await {
                Ok(held) => held.map(|held| format!("it holds {held}")),
                Err(why) => Some(format!("its contents could not be listed: {why}")),
            },
            (None, "PersistentVolume") if live["spec"]["claimRef"]["name"].is_string() => {
                let claim = &live["spec"]["claimRef"];
                let claim = json!({ "apiVersion": "v1", "kind": CLAIM, "metadata": claim });
                api.find(&claim).await?.map(|claim| format!("it is bound to {}", title(&claim)))
            }
            (reason, _) => reason,
        };
        if reason.is_some() { Ok(reason) } else { self.protected_dependent(live).await }
    }

    /// The owner of a protected object is kept. Removing the owner reference would not be enough:
    /// its controller puts that back, or deletes the object itself.
    async fn protected_dependent(&mut self, live: &Json) -> Result<Option<String>, Error> {
        let (uid, namespace) =
            (text(&live["metadata"]["uid"]), text(&live["metadata"]["namespace"]));
        if !self.claims.contains_key(namespace) {
            let claims = unless(&[403], Dependent::claims(self.deployment.api, namespace).await)?;
            self.claims.insert(namespace.to_owned(), claims);
        }
        let claims = self.claims.get(namespace).and_then(Option::as_ref);
        let is_requested = requests_deletion(live) || deletes_claims(live, "whenDeleted");
        let protected = claims.into_iter().flatten().filter(|Dependent { object, .. }| {
            keep_annotation(object).is_some() || !is_requested && !requests_deletion(object)
        });
        if let Some(owned) = protected.chain(&self.kept).find(|it| it.owners.contains(uid)) {
            return Ok(Some(format!("it owns {}", title(&owned.object))));
        }
        let is_uncertain = claims.is_none_or(|all| all.iter().any(|it| it.is_uncertain));
        Ok((is_uncertain && !is_requested && custom_group(live).is_some()).then(|| {
            "it may own volume claims; the account cannot read the claims or their owners".into()
        }))
    }

    async fn release(&self, path: &str, live: &Json, reason: &str) -> Result<(), Error> {
        let Deployment { api, view, reporter, .. } = self.deployment;
        let mut patch = kept::marks(view, reason, self.inventory.is_adopted(path, live));
        patch["metadata"]["resourceVersion"] = live["metadata"]["resourceVersion"].clone();
        api.merge(path, &patch).await?;
        let cluster = view.cfg_text("/cluster").unwrap_or_default();
        reporter.event(view.uid, format!("kept {} on {cluster}: {reason}", title(live))).await;
        if let Err(why) = kept::index(api, path, live).await {
            reporter.log(&format!("cannot add {} to the kept objects: {why}", title(live)));
        }
        Ok(())
    }

    async fn delete(&mut self, path: &str, live: &Json) -> Result<(), Error> {
        let policy = match text(&live["apiVersion"]) {
            // A Job that somebody has created from this CronJob may be running unseen.
            _ if !job::add_manual_runs(self.deployment.api, &mut live.clone()).await? => "Orphan",
            // This waits for pods. For a new kind it would wait for the garbage collector.
            "apps/v1" | "batch/v1" => "Foreground",
            _ => "Background",
        };
        let meta = &live["metadata"];
        let options = json!({
            "propagationPolicy": policy,
            "preconditions": { "uid": meta["uid"], "resourceVersion": meta["resourceVersion"] },
        });
        self.deployment.api.ask(Method::DELETE, path, JSON, Some(&options)).await?;
        self.deleted.insert(text(&meta["uid"]).to_owned());
        Ok(())
    }
}
