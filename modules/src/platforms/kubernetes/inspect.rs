//! Observes the objects of a placement: whether they have drifted, and whether they are ready.
//!
//! An object has drifted if a dry run of its apply would change it: the server knows which fields
//! are ours, and that `1000m` is `1`.

use std::{
    collections::BTreeMap,
    rc::{Rc, Weak},
    time::Duration,
};

use kraken_engine::model::{
    value::Value,
    workload::{
        ADDRESSES, CHECK, DIGEST, PASS, PRESENCE,
        resource::{
            JOB_RUNS, ON_REMOVAL, UNOBSERVED_JOBS, custom_group, difference, is_at_work, items,
            removal_line, requests_deletion, text, title, title_in,
        },
    },
};
use serde_json::Value as Json;
use tokio::time::Instant;

use super::{
    api::{Api, Error, unless},
    contents::Dependent,
    deploy::Deployment,
    inventory::{Inventory, key},
    job::{self, Outcome, Run},
    object::{self, called, essence},
    watch::Interest,
};
use crate::runtime::tracker::list;

/// How long the watch may take to deliver the result of a Job that is already gone.
const RESULT_WITHIN: Duration = Duration::from_secs(3);

/// How often the claims of custom resources are listed. They are not watched.
const CLAIMS_EVERY: Duration = Duration::from_secs(10);
/// The same for the Jobs of a CronJob.
const JOBS_EVERY: Duration = Duration::from_secs(10);

type Seen = Vec<(&'static str, Option<Value>)>;

/// What was read of a placement's objects, for one manifest and one kubeconfig.
#[derive(Default)]
pub(super) struct Inspections {
    of: (Option<Value>, Weak<Api>),
    by_path: BTreeMap<String, Inspection>,
    last: Option<Seen>,
    /// When the claims of its custom resources are listed again.
    claims_due: Option<Instant>,
}

/// A custom resource, whose operator may create volume claims for it.
#[derive(Clone)]
struct Owner {
    uid: String,
    namespace: String,
    title: String,
    /// Whether they keep it from being deleted.
    keeps_claims: bool,
}

struct Inspection {
    interest: Rc<Interest>,
    /// Up to which news this is so.
    read_at: Option<u64>,
    /// The hash of the object when a dry run found no drift.
    clean: Option<u64>,
    missing_since: Option<Instant>,
    finding: Finding,
}

#[derive(Clone, Default)]
struct Finding {
    drift: Option<String>,
    unready: Option<String>,
    on_removal: Option<String>,
    address: Option<String>,
    is_unobserved_job: bool,
    owner: Option<Owner>,
    /// When the object is read again, although its watch has no news.
    expires: Option<Instant>,
}

impl Finding {
    fn drifted(why: &str) -> Self {
        Self { drift: Some(why.to_owned()), ..Self::default() }
    }
}

impl Inspections {
    /// Starts afresh if the manifest or the kubeconfig has changed.
    pub(super) fn follow(&mut self, deployment: &Deployment<'_>) {
        let of = (deployment.view.cfg(DIGEST).cloned(), Rc::downgrade(deployment.api));
        if self.of.0 != of.0 || !self.of.1.ptr_eq(&of.1) {
            *self = Self { of, ..Self::default() };
        }
    }

    pub(super) fn unsettle(&mut self) {
        self.last = None;
        self.by_path.values_mut().for_each(|inspection| inspection.read_at = None);
    }

    fn at(&mut self, deployment: &Deployment<'_>, path: &str) -> &mut Inspection {
        self.by_path.entry(path.to_owned()).or_insert_with(|| Inspection {
            interest: deployment.api.watch(path, deployment.wake),
            read_at: None,
            clean: None,
            missing_since: None,
            finding: Finding::default(),
        })
    }

    /// Starts to watch an object before it is first inspected.
    pub(super) fn watch(&mut self, deployment: &Deployment<'_>, path: &str) {
        self.at(deployment, path);
    }

    /// Adds to the removal lines of custom resources a volume claim that they own.
    async fn note_claims(&mut self, api: &Api, lines: &mut [String]) -> Result<(), Error> {
        let mut claims = BTreeMap::new();
        for Finding { on_removal, owner, .. } in self.by_path.values().map(|it| &it.finding) {
            let Some(Owner { uid, namespace, title: name, keeps_claims }) = owner else { continue };
            if !claims.contains_key(namespace) {
                let all = unless(&[403], Dependent::claims(api, namespace).await)?;
                claims.insert(namespace, all.unwrap_or_default());
            }
            let claim = claims[namespace].iter().find(|it| it.owners.contains(uid));
            let line = lines.iter_mut().find(|it| Some(&**it) == on_removal.as_ref());
            if let Some((claim, line)) = claim.zip(line) {
                let owns = format!("it owns {}", title(&claim.object));
                *line = if *keeps_claims && line.starts_with("deletes") {
                    format!("keeps {name}: {owns}")
                } else {
                    format!("{line}; {owns}")
                };
            }
        }
        self.claims_due = (!claims.is_empty()).then(|| Instant::now() + CLAIMS_EVERY);
        Ok(())
    }

    /// Asks the server nothing while all is ready and no watch has news, except for new claims
    /// and the Jobs of CronJobs.
    pub(super) async fn look(&mut self, deployment: &Deployment<'_>) -> Result<Seen, Error> {
        let are_claims_known = self.claims_due.is_none_or(|it| Instant::now() < it);
        let seen = match self.last.take().filter(|_| are_claims_known) {
            Some(last) if self.by_path.values().all(Inspection::is_current) => last,
            _ => self.read(deployment).await?,
        };
        self.last = Some(seen.clone()).filter(|seen| seen.contains(&(CHECK, Some(PASS.into()))));
        Ok(seen)
    }

    async fn read(&mut self, deployment: &Deployment<'_>) -> Result<Seen, Error> {
        let (api, view, objects) = (deployment.api, deployment.view, deployment.objects()?);
        let seen = |presence: &str, digest: Option<&str>, check: Option<&str>| {
            vec![
                (PRESENCE, Some(presence.into())),
                (DIGEST, digest.map(Into::into)),
                (CHECK, check.map(Into::into)),
            ]
        };
        let mut inventory = Inventory::load(api, view).await?;
        if inventory.digest.is_empty() {
            let is_begun = inventory.exists() || has_any(deployment, &objects).await?;
            return Ok(seen(if is_begun { "PARTIAL" } else { "ABSENT" }, None, None));
        }
        if !deployment.is_repair(&inventory) {
            let lines = with_present_work(deployment, &inventory).await?;
            return Ok([seen("PRESENT", Some(&inventory.digest), None), lines].concat());
        }
        let ([mut drift, mut unready, mut job], jobs) =
            ([const { None::<String> }; 3], inventory.jobs.clone());
        let [mut on_removal, mut unobserved, mut addresses] = [const { Vec::new() }; 3];
        for object in &objects {
            let found = match api.path_of(object).await? {
                Some(path) => {
                    let inspection = self.at(deployment, &path);
                    inspection.inspect(deployment, &mut inventory, &path, object).await?
                }
                None => Finding::drifted("its kind is gone"),
            };
            let named = |why| format!("{}: {why}", called(object));
            drift = drift.or(found.drift.map(named));
            let first =
                if found.unready.as_deref() == Some(JOB_RUNS) { &mut job } else { &mut unready };
            *first = first.take().or(found.unready.map(named));
            on_removal.extend(found.on_removal);
            addresses.extend(
                found.address.map(|it| format!("{} {it}", text(&object["metadata"]["name"]))),
            );
            unobserved.extend(found.is_unobserved_job.then(|| title(object)));
        }
        let unready = unready.into_iter().chain(job).reduce(|one, job| format!("{one}; {job}"));
        if inventory.jobs != jobs && inventory.save(api).await.is_err() {
            // The next poll tries again.
            self.unsettle();
        }
        self.note_claims(api, &mut on_removal).await?;
        let mut seen = seen(
            if drift.is_some() { "DRIFTED" } else { "PRESENT" },
            Some(&inventory.digest),
            drift.as_deref().or(unready.as_deref()).or(Some(PASS)),
        );
        seen.extend(drift.map(|drift| ("/error", Some(drift.into()))));
        seen.extend([
            (ON_REMOVAL, list(on_removal)),
            (UNOBSERVED_JOBS, list(unobserved)),
            (ADDRESSES, list(addresses)),
        ]);
        Ok(seen)
    }
}

impl Inspection {
    /// Pods are not watched, so what is not ready is read at each poll.
    fn is_current(&self) -> bool {
        self.read_at == Some(self.interest.news.get())
            && self.finding.unready.is_none()
            && self.finding.expires.is_none_or(|it| Instant::now() < it)
    }

    async fn inspect(
        &mut self,
        deployment: &Deployment<'_>,
        inventory: &mut Inventory,
        path: &str,
        object: &Json,
    ) -> Result<Finding, Error> {
        if self.is_current() {
            return Ok(self.finding.clone());
        }
        let (api, mut read_at) = (deployment.api, Some(self.interest.news.get()));
        let Some(mut live) = api.get(path).await? else {
            if !job::has_ttl(object) {
                return Ok(Finding::drifted("it was deleted"));
            }
            let run = inventory.jobs.entry(key(path));
            let run = run.or_insert_with(|| Run::new(object, &Json::Null));
            (self.finding, self.read_at) = (self.removed_job(object, run), read_at);
            return Ok(self.finding.clone());
        };
        if deployment.shares(object, &live) {
            (self.finding, self.read_at) = (Finding::default(), read_at);
            return Ok(self.finding.clone());
        }
        if job::has_ttl(object) {
            inventory.jobs.insert(key(path), Run::new(object, &live));
        }
        let (own, mut drift) = (essence(&live), None);
        let hash = Some(object::hash(&own));
        if self.clean != hash {
            let sent = object::leaving(object, Some(&live), deployment.view.cfg.texts("/leave"));
            let version = |it: &Json| it["metadata"]["resourceVersion"].clone();
            match api.apply(path, &sent, true).await {
                // It has changed in between, which is no drift yet.
                Ok(applied) if version(&applied) != version(&live) => {
                    read_at = None;
                    deployment.wake.notify_one();
                }
                Ok(applied) => {
                    drift = difference(&own, &essence(&applied)).map(|field| {
                        format!(
                            "{} was changed by {}; see leave",
                            field.trim_start_matches('.'),
                            object::other_writer(&live, &applied)
                        )
                    });
                    self.clean = hash.filter(|_| drift.is_none());
                }
                Err(why) if why.is_invalid() => drift = Some(why.text),
                Err(why) => return Err(why),
            }
        }
        let is_adopted = inventory.is_adopted(path, &live);
        job::add_hidden_work(api, &mut live).await?;
        self.finding = Finding {
            expires: job::is_cron_job(&live).then(|| Instant::now() + JOBS_EVERY),
            drift,
            unready: why_unready(api, &live).await,
            on_removal: Some(removal_line(&title(object), &live, is_adopted)),
            is_unobserved_job: false,
            address: object::address(&live, api.host()),
            owner: custom_group(&live).map(|_| Owner {
                uid: text(&live["metadata"]["uid"]).to_owned(),
                namespace: text(&live["metadata"]["namespace"]).to_owned(),
                title: title(object),
                keeps_claims: !requests_deletion(&live),
            }),
        };
        (self.read_at, self.missing_since) = (read_at, None);
        Ok(self.finding.clone())
    }

    fn removed_job(&mut self, object: &Json, run: &mut Run) -> Finding {
        if let Some((_, outcome)) = self.interest.job.borrow().as_ref().filter(|it| it.0 == run.uid)
        {
            run.outcome = Some(outcome.clone());
        }
        let is_recent =
            self.missing_since.get_or_insert_with(Instant::now).elapsed() < RESULT_WITHIN;
        let unready = match &run.outcome {
            Some(Outcome::Failed(why)) => {
                Some(format!("failed and was removed ({why}); change the manifest to run it again"))
            }
            None if is_recent && !run.uid.is_empty() => Some("waiting for its result".to_owned()),
            _ => None,
        };
        let is_unobserved_job =
            run.outcome.is_none() && unready.is_none() && object["kind"] == "Job";
        Finding { unready, is_unobserved_job, ..Finding::default() }
    }
}

/// The removal lines of a placement whose update is pending or refused. Its Jobs, CronJobs and Pods
/// may have begun or finished their work since the last manifest was observed.
async fn with_present_work(
    deployment: &Deployment<'_>,
    inventory: &Inventory,
) -> Result<Seen, Error> {
    let known = deployment.view.dsc.get(ON_REMOVAL).into_iter().flat_map(Value::texts);
    let (api, mut lines) = (deployment.api, known.map(str::to_owned).collect::<Vec<_>>());
    let may_work = |path: &&String| {
        path.rsplit('/').nth(1).is_some_and(|it| it == "pods" || it.ends_with("jobs"))
    };
    for path in inventory.paths.iter().filter(may_work) {
        let Some(mut live) = api.get(path).await? else { continue };
        job::add_hidden_work(api, &mut live).await?;
        // A manifest may leave out the namespace, and so do its lines.
        let (full, mut short) = (title(&live), live.clone());
        short["metadata"]["namespace"] = Json::Null;
        let titles = [full, title(&short)];
        let place = titles.iter().find_map(|name| lines.iter().position(|it| title_in(it) == name));
        let name = place.map_or_else(|| titles[0].clone(), |it| title_in(&lines[it]).to_owned());
        let line = removal_line(&name, &live, inventory.adopted.contains(&key(path)));
        match place {
            Some(place) => lines[place] = line,
            None => lines.push(line),
        }
    }
    Ok(lines.first().map(|_| (ON_REMOVAL, list(lines.clone()))).into_iter().collect())
}

async fn has_any(deployment: &Deployment<'_>, objects: &[Json]) -> Result<bool, Error> {
    for object in objects {
        if deployment.api.find(object).await?.is_some_and(|it| deployment.is_ours(&it)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Why an object is not ready, with what one of its pods says.
async fn why_unready(api: &Api, live: &Json) -> Option<String> {
    let why = object::unready(live)?;
    if job::is_job(live) && is_at_work(live) {
        return Some(JOB_RUNS.to_owned());
    }
    let pods = job::pods_of(api, live).await.unwrap_or_default();
    let cause = items(&pods["items"]).find_map(object::waiting);
    Some(cause.into_iter().fold(why, |why, cause| format!("{why}: {cause:.64}")))
}
