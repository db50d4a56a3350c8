//! Gets the content of files that is not literal: secrets, templates and Base64.

use std::{
    ops::Bound,
    sync::Arc,
    time::{Duration, Instant},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use kraken_actors::{
    module::{ObjectView, resource::roster::Roster},
    throttle,
};
use kraken_engine::model::{
    id::Name,
    inherit,
    mutex::lock,
    reach::{ReachError, Response},
    resource,
    state::State,
    value::Value,
};
use kraken_template::Job;
use tokio::time::timeout;

use super::{Keeper, OPENED, TOP, Target, observation::Observation, wanted::place};

/// How long a poll waits for a member if it has an earlier result.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a failed rendering stands while its inputs are the same, so that it delays no others.
/// The renderer itself refuses a template that has exhausted it for longer.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// The last result of a template.
#[derive(Clone)]
pub(super) struct Rendering {
    job: Arc<Job>,
    /// What a member sent for `nodes()`.
    nodes: Option<Response>,
    /// The staged version of the node list that this was asked for.
    list: Option<Value>,
    base64: Result<Value, String>,
    at: Instant,
}

pub(super) fn base64_of(name: &Name, cfg: &State) -> Result<Option<String>, String> {
    let Some(chunks) = cfg.get(&format!("{TOP}/{name}/base64")) else { return Ok(None) };
    let joined: String = chunks.texts().flat_map(str::split_ascii_whitespace).collect();
    STANDARD.decode(&joined).map_err(|error| format!("it is not Base64: {error}"))?;
    Ok(Some(joined))
}

/// Checks the syntax of a template, of Base64 and of a check command.
pub(super) fn check(name: &Name, cfg: &State) -> Result<(), String> {
    let words: Vec<&str> = cfg.texts(&format!("{TOP}/{name}/check")).collect();
    if !words.is_empty() && !words.iter().any(|word| word.contains("${file}")) {
        return Err("the command would not see the new content; pass it \"${file}\"".to_owned());
    }
    if let Some(source) = cfg.text(&format!("{TOP}/{name}/template")) {
        kraken_template::check(source).map_err(|why| format!("template, {why}"))?;
    }
    base64_of(name, cfg).map(drop)
}

impl Keeper {
    /// Reads what Cfg says of a file. Its secrets may be as old as `age`.
    pub(super) async fn target(
        &self,
        name: &str,
        object: &ObjectView,
        roster: &Arc<Roster>,
        age: Duration,
    ) -> Result<Arc<Target>, Box<Observation>> {
        let invalid = |why: String| Observation::drifted(String::new(), why);
        let name = Name::new(name).map_err(|error| invalid(error.to_string()))?;
        let mut cfg = object.cfg.section(&format!("{TOP}/{name}/"));
        let is_released = resource::is_leaving(&cfg, &format!("{TOP}/{name}/"));
        if is_released && place(&self.node, &name, &cfg, self.folder.root()).is_err() {
            // Nothing was written at an invalid path, which must not keep the file from leaving.
            cfg.put(&format!("{TOP}/{name}/path"), None);
        }
        let at = match is_released.then(|| self.folder.recorded_place(&name)).flatten() {
            Some(at) => at,
            None => place(&self.node, &name, &cfg, self.folder.root())
                .map_err(|it| invalid(it.to_string()))?,
        };
        if let Some(why) = roster.conflicts.get(name.as_str()) {
            return Err(Box::new(Observation::unknown(at.display().to_string(), why.clone())));
        }
        let opened = match Box::pin(self.open(&name, &cfg, object, age)).await {
            // A file can be removed although its secret is gone or its template fails.
            Err(_) if cfg.text(&format!("{TOP}/{name}/state")) == Some("ABSENT") => Some("".into()),
            opened => opened.map_err(|why| Observation::unknown(at.display().to_string(), why))?,
        };
        if opened.is_some() {
            cfg.put(&format!("{TOP}/{name}/{OPENED}"), opened);
        }
        Ok(Arc::new(Target { name, at: at.into(), cfg, is_released, roster: roster.clone() }))
    }

    /// The content in Base64, unless it is literal.
    async fn open(
        &self,
        name: &Name,
        cfg: &State,
        object: &ObjectView,
        age: Duration,
    ) -> Result<Option<Value>, String> {
        if let Some(secret) = cfg.text(&format!("{TOP}/{name}/secret")) {
            let secret = Box::pin(self.reporter.secrets().open(secret, age)).await;
            return Ok(Some(STANDARD.encode(secret.map_err(|it| it.to_string())?.bytes()).into()));
        }
        let facts =
            object.dsc.range::<str, _>((Bound::Included("/host/"), Bound::Excluded("/host0")));
        match Job::new(&self.node, &object.cfg, name.as_str(), facts) {
            Some(job) => {
                Box::pin(self.render(name, job, (object.cfg.get(inherit::NODES).cloned(), age)))
                    .await
                    .map(Some)
            }
            None => Ok(base64_of(name, cfg)?.map(Value::from)),
        }
    }

    async fn render(
        &self,
        name: &Name,
        mut job: Job,
        (list, age): (Option<Value>, Duration),
    ) -> Result<Value, String> {
        job.check_facts()?;
        let named =
            job.secret_names().into_iter().map(|it| (it.to_string(), it.to_string())).collect();
        let secrets =
            crate::runtime::secrets::variables(&named, self.reporter.secrets(), age).await;
        job.secrets = Some(secrets.map_err(|error| error.to_string())?);
        let last = lock(&self.renderings).get(name).filter(|it| it.list == list).cloned();
        let (digest, job) = (job.digest(), Arc::new(job));
        let known = last.as_ref().filter(|it| it.job.digest() == digest).map(|it| it.nodes.clone());
        let uses_nodes = if let Some(nodes) = &known {
            nodes.is_some()
        } else {
            let job = job.clone();
            throttle::compute(move || job.uses_nodes()).await.map_err(|it| it.to_string())??
        };
        let nodes =
            if uses_nodes { Some(self.nodes(name, &job, known.flatten()).await?) } else { None };
        let is_current = |it: &Rendering| it.base64.is_ok() || it.at.elapsed() < RETRY_DELAY;
        if let Some(last) = last.filter(|it| it.job == job && it.nodes == nodes && is_current(it)) {
            return last.base64;
        }
        let render = move || {
            let text = match &nodes {
                Some(Response::Rendered(_, text)) => Ok(text.to_string()),
                Some(Response::Nodes(_, all)) => job.render(all),
                _ => job.render(&Arc::default()),
            };
            let base64 = text.map(|text| STANDARD.encode(text).into());
            Rendering { job, nodes, list, base64, at: Instant::now() }
        };
        let rendering = throttle::compute(render).await.map_err(|error| error.to_string())?;
        lock(&self.renderings).insert(name.clone(), rendering.clone());
        rendering.base64
    }

    /// Asks a member. While none answers, the last answer stands.
    async fn nodes(
        &self,
        name: &Name,
        job: &Job,
        known: Option<Response>,
    ) -> Result<Response, String> {
        let members = self.reporter.reach();
        let ask = |digest| members.nodes(name.as_str(), job.digest(), digest);
        let Some(known @ (Response::Rendered(digest, _) | Response::Nodes(digest, _))) = known
        else {
            return ask(None).await.map_err(|error| error.to_string());
        };
        match timeout(REFRESH_TIMEOUT, ask(Some(digest))).await {
            Ok(Ok(Response::Unchanged) | Err(ReachError::Unavailable(_))) | Err(_) => Ok(known),
            Ok(answer) => answer.map_err(|error| error.to_string()),
        }
    }
}
