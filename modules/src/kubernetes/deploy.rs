//! One placement on its cluster.
//!
//! A config map lists the paths of its objects. It is written before the first and deleted after
//! the last, so whoever comes next finds all that an earlier manifest, or an attempt, has left. An
//! object has drifted if a dry run of its apply would change it: the server knows which fields are
//! ours, and that `1000m` is `1`.

use std::{
    collections::BTreeMap,
    rc::{Rc, Weak},
    time::Duration,
};

use hyper::Method;
use kraken_actors::module::ObjectView;
use kraken_engine::model::{
    value::Value,
    workload::{CHECK, DIGEST, PASS, PRESENCE},
};
use serde_json::{Value as Json, json};
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::{
    api::{Api, Error, JSON, unless},
    object::{self, LABEL, called, essence, text},
    watch::Interest,
};
use crate::web::escaped;

/// How long a server may take to serve the kind of a definition that was just applied.
const ESTABLISHED_WITHIN: Duration = Duration::from_secs(10);
/// How long an object may take to go before that is told as a failure.
const GONE_WITHIN: Duration = Duration::from_mins(2);
const PAUSE: Duration = Duration::from_millis(200);
/// How often an apply is repeated at once because the object has changed since it was read.
const CONFLICTS_MAX: usize = 8;

type Seen = Vec<(&'static str, Option<Value>)>;

/// What was read of a placement's objects, for one manifest and one kubeconfig.
#[derive(Default)]
pub(super) struct Inspections {
    of: (Option<Value>, Weak<Api>),
    by_path: BTreeMap<String, Inspection>,
    last: Option<Seen>,
}

struct Inspection {
    interest: Rc<Interest>,
    /// Up to which news this is so.
    read_at: Option<u64>,
    /// The hash of the object when a dry run found no drift.
    clean: Option<u64>,
    drift: Option<String>,
    unready: Option<String>,
}

pub(super) struct Deployment<'a> {
    api: &'a Rc<Api>,
    view: &'a ObjectView,
    inspections: &'a mut Inspections,
    wake: &'a Rc<Notify>,
}

#[derive(Default)]
struct Inventory {
    paths: Vec<String>,
    /// Empty until the first manifest was applied whole.
    digest: String,
}

pub(super) fn begun() -> Seen {
    vec![(PRESENCE, Some("PARTIAL".into()))]
}

impl Inspection {
    /// Pods are not watched, so what is not ready is read at each poll.
    fn is_current(&self) -> bool {
        self.read_at == Some(self.interest.news.get()) && self.unready.is_none()
    }
}

impl<'a> Deployment<'a> {
    pub(super) fn new(
        api: &'a Rc<Api>,
        view: &'a ObjectView,
        inspections: &'a mut Inspections,
        wake: &'a Rc<Notify>,
    ) -> Self {
        let of = (view.cfg(DIGEST).cloned(), Rc::downgrade(api));
        if inspections.of.0 != of.0 || !inspections.of.1.ptr_eq(&of.1) {
            *inspections = Inspections { of, ..Inspections::default() };
        }
        Self { api, view, inspections, wake }
    }

    fn is_ours(&self, live: &Json) -> bool {
        text(&live["metadata"]["labels"][LABEL]).parse() == Ok(self.view.uid)
    }

    fn objects(&self) -> Result<Vec<Json>, Error> {
        let mut objects = object::read(self.view.cfg.texts("/manifest"))?;
        for object in &mut objects {
            object["metadata"]["labels"][LABEL] = self.view.uid.to_string().into();
        }
        Ok(objects)
    }

    async fn inventory_object(&self) -> Result<(String, Json), Error> {
        let uid = self.view.uid.to_string();
        let metadata = json!({ "name": format!("kraken-{uid}"), "labels": { LABEL: uid } });
        let object = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata });
        Ok((self.api.path_of(&object).await?.ok_or("this is no API server".to_owned())?, object))
    }

    async fn inventory(&self) -> Result<Option<Inventory>, Error> {
        let live = self.api.get(&self.inventory_object().await?.0).await?;
        // What does not begin like this would be part of the server's name.
        let paths = |live: &Json| {
            text(&live["data"]["objects"])
                .lines()
                .filter(|it| it.starts_with("/api"))
                .map(str::to_owned)
                .collect()
        };
        Ok(live.map(|live| Inventory {
            paths: paths(&live),
            digest: text(&live["data"]["digest"]).to_owned(),
        }))
    }

    async fn keep(&self, Inventory { paths, digest }: &Inventory) -> Result<(), Error> {
        let ((path, mut object), of) = (self.inventory_object().await?, self.view.key.to_string());
        object["data"] = json!({ "of": of, "objects": paths.join("\n"), "digest": digest });
        self.api.apply(&path, &object, false).await.map(drop).map_err(|why| why.of("its inventory"))
    }

    /// Adds the paths of objects, as far as the server has their kinds. Tells whether one was new.
    async fn list(&self, inventory: &mut Inventory, objects: &[Json]) -> Result<bool, Error> {
        let before = inventory.paths.len();
        for object in objects {
            inventory.paths.extend(
                self.api.path_of(object).await?.filter(|path| !inventory.paths.contains(path)),
            );
        }
        Ok(inventory.paths.len() > before)
    }

    fn unsettle(&mut self) {
        self.inspections.last = None;
        self.inspections.by_path.values_mut().for_each(|inspection| inspection.read_at = None);
    }

    pub(super) async fn deploy(&mut self) -> Result<(), Error> {
        self.unsettle();
        let (objects, mut inventory) =
            (self.objects()?, self.inventory().await?.unwrap_or_default());
        let (digest, mut paths, mut uids) =
            (self.view.cfg_text(DIGEST).unwrap_or_default().to_owned(), Vec::new(), Vec::new());
        let is_repair = inventory.digest == digest;
        // If this fails half way, going back to the manifest before has something to do.
        if !inventory.digest.is_empty() && inventory.digest != digest {
            "mixed".clone_into(&mut inventory.digest);
            self.keep(&inventory).await?;
        }
        for (at, object) in objects.iter().enumerate() {
            let path = self.await_path(object).await?;
            if !inventory.paths.contains(&path) && self.list(&mut inventory, &objects[at..]).await?
            {
                self.keep(&inventory).await?;
            }
            let applied = self.apply(&path, object, is_repair).await;
            uids.push(applied.map_err(|why| why.of(&called(object)))?["metadata"]["uid"].clone());
            paths.push(path);
        }
        // Under another version of its kind the same object has another path.
        for path in inventory.paths.iter().rev().filter(|path| !paths.contains(path)) {
            self.remove(path, &uids).await?;
        }
        self.keep(&Inventory { paths, digest }).await
    }

    async fn await_path(&self, object: &Json) -> Result<String, Error> {
        let late = Instant::now() + ESTABLISHED_WITHIN;
        loop {
            if let Some(path) = self.api.path_of(object).await? {
                return Ok(path);
            }
            if Instant::now() > late {
                return Err(format!(
                    "{}: the cluster has no such kind in {}",
                    called(object),
                    text(&object["apiVersion"])
                )
                .into());
            }
            sleep(PAUSE).await;
        }
    }

    async fn apply(&self, path: &str, object: &Json, is_repair: bool) -> Result<Json, Error> {
        for _ in 0..CONFLICTS_MAX {
            if let Some(applied) = unless(&[409], self.apply_once(path, object, is_repair).await)? {
                return Ok(applied);
            }
        }
        self.apply_once(path, object, is_repair).await
    }

    async fn apply_once(&self, path: &str, object: &Json, is_repair: bool) -> Result<Json, Error> {
        let live = self.api.get(path).await?;
        let whose = match &live {
            None if is_repair && goes_when_finished(object) => return Ok(Json::Null),
            Some(live) if !self.is_ours(live) && !self.view.cfg.is_true("/adopt") => {
                // Without any label, what this manifest has made was replaced by somebody.
                let is_labelled = live["metadata"]["labels"][LABEL].is_string();
                is_labelled
                    .then_some("belongs to another placement")
                    .or((!is_repair).then_some("exists"))
            }
            _ => None,
        };
        if let Some(whose) = whose {
            return Err(format!("it {whose}; adopt: true takes it over").into());
        }
        let sent = object::leaving_unchanged(object, live.as_ref(), self.view.cfg.texts("/leave"));
        self.api.apply(path, &sent, false).await
    }

    /// Deletes an object if it is ours, and waits until it has gone with all that it owns.
    async fn remove(&self, path: &str, kept: &[Json]) -> Result<(), Error> {
        let late = Instant::now() + GONE_WITHIN;
        while let Some(live) = self
            .api
            .get(path)
            .await?
            .filter(|it| self.is_ours(it) && !kept.contains(&it["metadata"]["uid"]))
        {
            let meta = &live["metadata"];
            if Instant::now() > late {
                return Err(format!(
                    "{} does not go; its finalizers: {}",
                    called(&live),
                    meta["finalizers"]
                )
                .into());
            }
            if meta["deletionTimestamp"].is_string() {
                sleep(PAUSE).await;
                continue;
            }
            // Foreground waits for pods. For a new kind it would wait for the garbage collector.
            let policy = if live["apiVersion"] == "apps/v1" || live["apiVersion"] == "batch/v1" {
                "Foreground"
            } else {
                "Background"
            };
            let options =
                json!({ "propagationPolicy": policy, "preconditions": { "uid": meta["uid"] } });
            unless(&[404], self.api.ask(Method::DELETE, path, JSON, Some(&options)).await)
                .map_err(|why| why.of(&called(&live)))?;
        }
        Ok(())
    }

    pub(super) async fn undeploy(&mut self) -> Result<(), Error> {
        self.unsettle();
        let mut inventory = self.inventory().await?.unwrap_or_default();
        self.list(&mut inventory, &self.objects()?).await?;
        for path in inventory.paths.iter().rev().chain([&self.inventory_object().await?.0]) {
            self.remove(path, &[]).await?;
        }
        Ok(())
    }

    /// Asks the server nothing while all is ready and no watch has news.
    pub(super) async fn look(&mut self) -> Result<Seen, Error> {
        let seen = match self.inspections.last.take() {
            Some(last) if self.inspections.by_path.values().all(Inspection::is_current) => last,
            _ => self.read().await?,
        };
        self.inspections.last =
            Some(seen.clone()).filter(|seen| seen.contains(&(CHECK, Some(PASS.into()))));
        Ok(seen)
    }

    async fn read(&mut self) -> Result<Seen, Error> {
        let objects = self.objects()?;
        let seen = |presence: &str, digest: Option<&str>, check: Option<&str>| {
            vec![
                (PRESENCE, Some(presence.into())),
                (DIGEST, digest.map(Into::into)),
                (CHECK, check.map(Into::into)),
            ]
        };
        let digest = match self.inventory().await? {
            None if !self.has_any(&objects).await? => return Ok(seen("ABSENT", None, None)),
            Some(Inventory { digest, .. }) if !digest.is_empty() => digest,
            _ => return Ok(seen("PARTIAL", None, None)),
        };
        if Some(&*digest) != self.view.cfg_text(DIGEST) {
            return Ok(seen("PRESENT", Some(&digest), None));
        }
        let (mut drift, mut unready) = (None, None);
        for object in &objects {
            let found = match self.api.path_of(object).await? {
                Some(path) => self.inspect(path, object).await?,
                None => (Some("its kind is gone".to_owned()), None),
            };
            let named = |why| format!("{}: {why}", called(object));
            (drift, unready) = (drift.or(found.0.map(named)), unready.or(found.1.map(named)));
        }
        let mut seen = seen(
            if drift.is_some() { "DRIFTED" } else { "PRESENT" },
            Some(&digest),
            drift.as_deref().or(unready.as_deref()).or(Some(PASS)),
        );
        seen.extend(drift.map(|drift| ("/error", Some(drift.into()))));
        Ok(seen)
    }

    async fn has_any(&self, objects: &[Json]) -> Result<bool, Error> {
        for object in objects {
            if let Some(path) = self.api.path_of(object).await?
                && self.api.get(&path).await?.is_some_and(|it| self.is_ours(&it))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// What of an object has drifted, and why it is not ready.
    async fn inspect(
        &mut self,
        path: String,
        object: &Json,
    ) -> Result<(Option<String>, Option<String>), Error> {
        let api = self.api;
        let inspection =
            self.inspections.by_path.entry(path.clone()).or_insert_with(|| Inspection {
                interest: api.watch(&path, self.wake),
                read_at: None,
                clean: None,
                drift: None,
                unready: None,
            });
        if !inspection.is_current() {
            let mut read_at = Some(inspection.interest.news.get());
            let Some(live) = api.get(&path).await? else {
                let drift = (!goes_when_finished(object)).then(|| "it was deleted".to_owned());
                return Ok((drift, None));
            };
            let (own, mut drift) = (essence(&live), None);
            let hash = Some(xxhash_rust::xxh3::xxh3_64(own.to_string().as_bytes()));
            if inspection.clean != hash {
                match api
                    .apply(
                        &path,
                        &object::leaving(object, Some(&live), self.view.cfg.texts("/leave")),
                        true,
                    )
                    .await
                {
                    // It has changed in between, which is no drift yet.
                    Ok(applied)
                        if applied["metadata"]["resourceVersion"]
                            != live["metadata"]["resourceVersion"] =>
                    {
                        read_at = None;
                        self.wake.notify_one();
                    }
                    Ok(applied) => {
                        drift = object::difference(&own, &essence(&applied)).map(|field| {
                            format!(
                                "{} was changed by {}; see leave",
                                field.trim_start_matches('.'),
                                object::other_writer(&live, &applied)
                            )
                        });
                        inspection.clean = hash.filter(|_| drift.is_none());
                    }
                    Err(why) if why.is_invalid() => drift = Some(why.text),
                    Err(why) => return Err(why),
                }
            }
            (inspection.unready, inspection.drift, inspection.read_at) =
                (why_unready(api, &live).await, drift, read_at);
        }
        Ok((inspection.drift.clone(), inspection.unready.clone()))
    }
}

/// Such a job would run again and again if its absence were repaired.
fn goes_when_finished(object: &Json) -> bool {
    !object["spec"]["ttlSecondsAfterFinished"].is_null()
}

/// With what one of its pods says.
async fn why_unready(api: &Api, live: &Json) -> Option<String> {
    let why = object::unready(live)?;
    let Some(labels) = live["spec"]["selector"]["matchLabels"].as_object() else {
        return Some(why);
    };
    let selector: Vec<String> =
        labels.iter().map(|(label, value)| format!("{label}={}", text(value))).collect();
    let path = format!(
        "/api/v1/namespaces/{}/pods?limit=20&labelSelector={}",
        escaped(text(&live["metadata"]["namespace"])),
        escaped(&selector.join(","))
    );
    let pods = api.get(&path).await.ok().flatten().unwrap_or_default();
    Some(
        pods["items"]
            .as_array()
            .into_iter()
            .flatten()
            .find_map(object::waiting)
            .into_iter()
            .fold(why, |why, cause| format!("{why}: {cause:.64}")),
    )
}
