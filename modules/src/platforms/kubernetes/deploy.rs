//! Deploys one placement on its cluster: dry run, apply, then prune.

use std::{rc::Rc, time::Duration};

use hyper::Method;
use kraken_actors::module::{ObjectView, Reporter};
use kraken_engine::model::workload::{
    DIGEST, PRESENCE,
    resource::{CRD, NAMESPACE, items, keep_annotation, text},
};
use serde_json::{Value as Json, json};
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::{
    api::{Api, Error, JSON, MANAGER, unless},
    dry_run::DryRun,
    inspect::Inspections,
    inventory::{Inventory, key},
    job::{self, Run},
    kept,
    normalize::{normalize, with_unowned_keys},
    object::{self, LABEL, called},
    ownership,
    remove::Removal,
};
use crate::{platforms::kubernetes::hooks::Hook, runtime::tracker::report};

/// How long a server may take to serve a definition that was just applied.
const ESTABLISHED_WITHIN: Duration = Duration::from_secs(10);
pub(super) const PAUSE: Duration = Duration::from_millis(200);
/// How often an apply is repeated at once because the object has changed since it was read.
const CONFLICTS_MAX: usize = 8;

pub(super) struct Deployment<'a> {
    pub(super) api: &'a Rc<Api>,
    pub(super) view: &'a ObjectView,
    pub(super) wake: &'a Rc<Notify>,
    pub(super) reporter: &'a Reporter,
    pub(super) hooks: Vec<Hook>,
}

impl Deployment<'_> {
    pub(super) fn is_ours(&self, live: &Json) -> bool {
        text(&live["metadata"]["labels"][LABEL]).parse() == Ok(self.view.uid)
    }

    /// Whether an object is another application's namespace that already has all that this one
    /// declares of it. It is then used as it is.
    pub(super) fn shares(&self, object: &Json, live: &Json) -> bool {
        let has_all = |field: &str| {
            let mut declared = object["metadata"][field].as_object().into_iter().flatten();
            declared.all(|(key, value)| key == LABEL || live["metadata"][field][key] == *value)
        };
        let is_theirs = if live["metadata"]["labels"][LABEL].is_string() {
            !self.is_ours(live)
        } else {
            kept::owner(live).is_some() && !kept::is_for(live, self.view)
        };
        object["kind"] == NAMESPACE
            && is_theirs
            && !self.view.cfg.is_true("/adopt")
            && ["labels", "annotations"].into_iter().all(has_all)
    }

    /// Whether this manifest has already been applied whole.
    pub(super) fn is_repair(&self, inventory: &Inventory) -> bool {
        self.view.cfg_text(DIGEST) == Some(&inventory.digest)
    }

    pub(super) fn objects(&self) -> Result<Vec<Json>, Error> {
        let mut objects = object::read(self.view.cfg.texts("/manifest"))?;
        self.hooks.iter().for_each(|hook| hook.inject(&mut objects));
        for object in &mut objects {
            object["metadata"]["labels"][LABEL] = self.view.uid.to_string().into();
            normalize(object);
        }
        Ok(objects)
    }

    pub(super) async fn deploy(&self, inspections: &mut Inspections) -> Result<(), Error> {
        let (objects, mut inventory) =
            (self.objects()?, Inventory::load(self.api, self.view).await?);
        if !self.is_repair(&inventory) {
            self.check_hooks(&objects)?;
            let mut dry_run = DryRun::new(&objects);
            dry_run.check(self, &mut inventory).await?;
            if inventory.digest.is_empty() {
                // From here on something may be there, also if this is cut short.
                let begun = [(PRESENCE, Some("PARTIAL".into()))];
                report(&self.reporter.look(), self.view.uid, begun).await;
            } else {
                // If this fails half way, going back to the manifest before has something to do.
                "mixed".clone_into(&mut inventory.digest);
            }
            inventory.records_adoption |= !inventory.exists();
            self.finish_dry_run(dry_run, &mut inventory).await?;
        }
        let (mut paths, mut uids) = (Vec::new(), Vec::new());
        for object in &objects {
            let path = self.await_path(object).await?;
            if job::has_ttl(object) {
                inspections.watch(self, &path);
            }
            uids.push(self.apply(&mut inventory, &path, object).await?["metadata"]["uid"].clone());
            paths.push(path);
        }
        let pruned: Vec<String> =
            inventory.paths.iter().filter(|path| !paths.contains(path)).cloned().collect();
        let mut removal = Removal::new(self, &inventory);
        (removal.staying, removal.spares_work) = (uids, true);
        removal.run(&pruned).await?;
        inventory.complete(paths, self.view.cfg_text(DIGEST).unwrap_or_default());
        inventory.save(self.api).await
    }

    /// Applies the definitions and namespaces that the rest of the dry run needs. If that refuses
    /// the manifest, the new definitions are deleted again.
    async fn finish_dry_run(
        &self,
        mut dry_run: DryRun<'_>,
        inventory: &mut Inventory,
    ) -> Result<(), Error> {
        let mut created = Vec::new();
        for kind in [CRD, NAMESPACE] {
            let mut has_new_schema = false;
            for change in dry_run.take_prerequisites(kind) {
                let path = self.await_path(change.object).await?;
                let is_new = self.api.get(&path).await?.is_none();
                self.apply(inventory, &path, change.object).await?;
                created.extend((is_new && kind == CRD).then_some(path));
                has_new_schema |= !is_new;
            }
            let late = Instant::now() + ESTABLISHED_WITHIN;
            while let Err(why) = dry_run.check(self, inventory).await {
                // For a moment the server still validates by the previous schema.
                if Instant::now() > late || why.is_invalid() && !has_new_schema {
                    if why.is_invalid() {
                        Removal::new(self, inventory).run(&created).await?;
                    }
                    return Err(why);
                }
                sleep(PAUSE).await;
            }
        }
        Ok(())
    }

    async fn await_path(&self, object: &Json) -> Result<String, Error> {
        let late = Instant::now() + ESTABLISHED_WITHIN;
        while self.api.path_of(object).await?.is_none() && Instant::now() < late {
            sleep(PAUSE).await;
        }
        self.api.require_path(object).await.map_err(|why| why.of(&called(object)))
    }

    /// Adds an object to the inventory, or fails if it is somebody else's. Returns whether it is
    /// to be applied: a shared namespace is not, nor is a Job that has run and was removed.
    pub(super) fn admit(
        &self,
        inventory: &mut Inventory,
        path: &str,
        object: &Json,
        live: Option<&Json>,
    ) -> Result<bool, Error> {
        let is_repair = self.is_repair(inventory);
        inventory.add(path);
        let Some(live) = live else {
            let has_run = inventory.jobs.get(&key(path)).is_some_and(|run| run.satisfies(object));
            return Ok(!(job::has_ttl(object) && (is_repair || has_run)));
        };
        let meta = &live["metadata"];
        let refuse = |whose: &str| Err(format!("it {whose}; adopt: true takes it over").into());
        let is_adopted = match (meta["labels"][LABEL].is_string(), kept::owner(live)) {
            _ if self.shares(object, live) => return Ok(false),
            _ if self.is_ours(live) => inventory.is_adopted(path, live),
            (false, _) if kept::is_for(live, self.view) => kept::was_adopted(live),
            // Somebody has removed our label, or has replaced the object with their own.
            (false, None) if is_repair => {
                inventory.is_adopted(path, live)
                    || items(&meta["managedFields"]).all(|it| it["manager"] != MANAGER)
            }
            _ if self.view.cfg.is_true("/adopt") => true,
            (true, _) if object["kind"] == NAMESPACE => {
                let why = "another application has it with other labels or annotations";
                return Err(format!("{why}; declare them in both").into());
            }
            (true, _) => return refuse("belongs to another placement"),
            (false, Some(owner)) => return refuse(&format!("was kept for application {owner}")),
            (false, None) => return refuse("exists"),
        };
        inventory.adopted.extend(is_adopted.then(|| key(path)));
        Ok(true)
    }

    async fn apply(
        &self,
        inventory: &mut Inventory,
        path: &str,
        object: &Json,
    ) -> Result<Json, Error> {
        let mut conflicts = 0..CONFLICTS_MAX;
        loop {
            match self.apply_once(inventory, path, object).await {
                Err(why) if why.status == 409 && conflicts.next().is_some() => {}
                applied => return applied.map_err(|why| why.of(&called(object))),
            }
        }
    }

    async fn apply_once(
        &self,
        inventory: &mut Inventory,
        path: &str,
        object: &Json,
    ) -> Result<Json, Error> {
        let mut live = self.api.get(path).await?;
        if !self.admit(inventory, path, object, live.as_ref())? {
            return Ok(Json::Null);
        }
        inventory.save(self.api).await?;
        let adopted = live.as_ref().filter(|it| inventory.is_adopted(path, it));
        if let Some(patch) = adopted.and_then(ownership::takeover) {
            live = Some(self.api.merge(path, &patch).await?);
        }
        let sent = object::leaving_unchanged(object, live.as_ref(), self.view.cfg.texts("/leave"));
        if let Some(secret) = live.as_ref().and_then(|live| with_unowned_keys(&sent, live)) {
            self.api.apply(path, &secret, false).await?;
        }
        let applied = match (self.api.apply(path, &sent, false).await, &live) {
            (Err(why), Some(live))
                if !self.is_repair(inventory) && job::needs_recreation(object, &why) =>
            {
                self.delete_finished_job(path, live).await?;
                self.api.apply(path, object, false).await?
            }
            (applied, _) => applied?,
        };
        if job::has_ttl(object) {
            inventory.jobs.insert(key(path), Run::new(object, &applied));
            inventory.save(self.api).await?;
        }
        if kept::owner(&applied).is_some() {
            kept::unmark(self.api, path).await?;
        }
        Ok(applied)
    }

    async fn delete_finished_job(&self, path: &str, live: &Json) -> Result<(), Error> {
        job::check_ended(live)?;
        let options = json!({
            "propagationPolicy": "Background",
            "preconditions": { "uid": live["metadata"]["uid"] },
        });
        self.api.ask(Method::DELETE, path, JSON, Some(&options)).await.map(drop)
    }

    pub(super) async fn undeploy(&self) -> Result<(), Error> {
        let (mut inventory, mut annotated) =
            (Inventory::load(self.api, self.view).await?, Vec::new());
        for object in self.objects()? {
            if let Some(path) = self.api.path_of(&object).await? {
                inventory.add(&path);
                annotated.extend(keep_annotation(&object).map(|reason| (key(&path), reason)));
            }
        }
        let mut removal = Removal::new(self, &inventory);
        removal.annotated.extend(annotated);
        removal.run(&inventory.paths).await?;
        unless(&[404], self.api.ask(Method::DELETE, &inventory.path, JSON, None).await).map(drop)
    }
}
