//! The module `kubernetes`: deploys placements by server-side apply, watches their objects, and
//! repairs and removes them. It keeps nothing on disk, so any node can take a cluster over.

mod api;
mod client;
mod config;
mod contents;
mod deploy;
pub(crate) mod drain;
mod dry_run;
mod exec;
mod facts;
mod hooks;
mod inspect;
mod inventory;
mod job;
mod kept;
mod normalize;
pub(crate) mod object;
mod ownership;
mod remove;
#[cfg(test)]
mod tests;
mod watch;
mod yaml;

use std::{
    cell::RefCell,
    collections::BTreeMap,
    rc::{Rc, Weak},
    time::Duration,
};

use kraken_actors::module::{Kit, Mutate, MutateError, ObjectView};
use kraken_engine::model::{
    manifest::Manifest,
    workload::{CHECK, CLUSTER, DIGEST, PASS, TOSCA, called, kinds, resource::KEPT},
};
use tokio::{
    sync::{Mutex, Semaphore},
    time::{Instant, sleep, timeout},
};

use self::{
    api::{Api, Error},
    deploy::Deployment,
    inspect::Inspections,
};
use crate::{
    platforms::kubernetes::exec::AllowedPlugins,
    runtime::tracker::{Backend, Tracked, is_workload, list, report},
};

/// How soon a new kubeconfig is taken up.
const SECRET_AGE: Duration = Duration::from_secs(10);
/// How often the nodes and the custom resources of a cluster are counted.
const FACTS_EVERY: Duration = Duration::from_secs(30);
/// Clusters that are reached for the first time at once.
const FIRST_VISITS_MAX: usize = 16;
/// After this, one that is slow to answer gives its turn to the next.
const TURN: Duration = Duration::from_millis(500);

pub(crate) struct Kubernetes {
    kit: Kit,
    plugins: AllowedPlugins,
    /// By the hash of their kubeconfig.
    apis: RefCell<BTreeMap<[u8; 32], Weak<Api>>>,
    first_visits: Semaphore,
}

/// Of a cluster, or of a placement.
#[derive(Default)]
pub(crate) struct State {
    api: RefCell<Option<Rc<Api>>>,
    counted: Mutex<Option<Instant>>,
    inspections: Mutex<Inspections>,
}

/// Checks that a kubeconfig is supported. With `connects`, also that its credentials work from
/// this host, unless they come from a plugin.
pub async fn check_kubeconfig(text: &str, connects: bool) -> Result<(), String> {
    let config = config::read(text)?;
    let (server, connects) =
        (config.client.cluster_url.to_string(), connects && config.plugin.is_none());
    let (server, api) = (server.trim_end_matches('/'), Api::new(config, "")?);
    if !connects {
        return Ok(());
    }
    let reached = async {
        api.ping().await?;
        api.get(&api.config_map("kraken-kept").await?.0).await.map(drop)
    };
    reached.await.map_err(|why| match why.status {
        401 => format!("{server} refuses its credentials"),
        _ => format!("{server}: {why}"),
    })
}

impl Kubernetes {
    async fn api(&self, object: &Tracked<State>) -> Result<Rc<Api>, Error> {
        let view = object.view();
        let name = view.cfg_text("/secret").or(view.cfg_text("/access/secret")).unwrap_or_default();
        let text =
            Box::pin(self.kit.reporter.secrets().text(name, SECRET_AGE)).await.map_err(|why| {
                match view.cfg(TOSCA) {
                    Some(_) => format!(
                        "it has no kubeconfig yet; see kraken why -k machine {}-infra",
                        called(&view.key)
                    ),
                    None => why.to_string(),
                }
            })?;
        let (key, mut all) =
            (<sha2::Sha256 as sha2::Digest>::digest(&text).into(), self.apis.borrow_mut());
        let api = if let Some(api) = all.get(&key).and_then(Weak::upgrade) {
            api
        } else {
            let api = Rc::new(
                config::read(&text)
                    .and_then(|config| {
                        let node = self.kit.node.as_str();
                        config.plugin.iter().try_for_each(|it| self.plugins.check(it, node))?;
                        Api::new(config, name)
                    })
                    .map_err(|why| format!("secret {name}: {why}"))?,
            );
            all.retain(|_, held| held.strong_count() > 0);
            all.insert(key, Rc::downgrade(&api));
            api
        };
        object.state.api.replace(Some(api.clone()));
        Ok(api)
    }

    async fn connect(&self, cluster: &Tracked<State>) -> Result<(), Error> {
        // One at a time, so that one connection will do.
        let mut counted = cluster.state.counted.lock().await;
        let is_first = cluster.state.api.borrow().is_none();
        // What a thousand handshakes at once need would stay between what their connections keep.
        let turn = if is_first { self.first_visits.acquire().await.ok() } else { None };
        let (view, look) = (cluster.view(), self.kit.reporter.look());
        let mut reached = Box::pin(async {
            let api = self.api(cluster).await?;
            api.ping().await?;
            if counted.is_none_or(|last| last.elapsed() > FACTS_EVERY) {
                report(&look, view.uid, Box::pin(facts::of(&api)).await?).await;
                if let Some(template) = view.cfg_text(TOSCA)
                    && let Err(error) = Box::pin(drain::call_off(&api, template)).await
                {
                    tracing::warn!(%error, "cannot uncordon nodes after a scale-down");
                }
                *counted = Some(Instant::now());
                api.has_kept_changed.set(true);
            }
            // A failure to list them must not make applications leave the cluster.
            if api.has_kept_changed.take()
                && let Ok(kept) = Box::pin(kept::list(&api)).await
            {
                report(&look, view.uid, [(KEPT, list(kept))]).await;
            }
            Ok::<_, Error>(())
        });
        let quick = timeout(TURN, &mut reached).await;
        drop(turn);
        let reached = match quick {
            Ok(reached) => reached,
            Err(_) => reached.await,
        };
        let check = reached.as_ref().map_or_else(ToString::to_string, |()| PASS.to_owned());
        report(
            &look,
            view.uid,
            [
                (CHECK, Some(check.into())),
                (DIGEST, view.cfg(DIGEST).filter(|_| reached.is_ok()).cloned()),
            ],
        )
        .await;
        reached
    }

    async fn carry_out(&self, object: &Tracked<State>, mutation: &str) -> Result<(), Error> {
        if object.view().key.kind.as_str() == CLUSTER {
            return self.connect(object).await;
        }
        // In a box, or a thousand clusters would each have room for it while they are pinged.
        Box::pin(self.place(object, mutation)).await
    }

    async fn place(&self, object: &Tracked<State>, mutation: &str) -> Result<(), Error> {
        let (api, mut inspections) =
            (self.api(object).await?, object.state.inspections.lock().await);
        let view = object.view();
        let deployment = Deployment {
            api: &api,
            view: &view,
            wake: &object.wake,
            reporter: &self.kit.reporter,
            hooks: hooks::load(&view, self.kit.reporter.secrets()).await?,
        };
        inspections.follow(&deployment);
        if mutation != "Look" {
            inspections.unsettle();
        }
        let done = match mutation {
            "Look" => Ok(()),
            "Undeploy" => {
                Box::pin(deployment.shut_down(|| object.view())).await?;
                Box::pin(deployment.undeploy()).await
            }
            _ => Box::pin(deployment.deploy(&mut inspections)).await,
        };
        let look = self.kit.reporter.look();
        match inspections.look(&deployment).await {
            Ok(seen) => {
                // Else the engine would wait for what has been undone already.
                let again = seen
                    .iter()
                    .filter(|(path, _)| *path == "/error" && mutation != "Look")
                    .find_map(|(_, drift)| Some(drift.as_ref()?.to_string()));
                report(&look, view.uid, seen).await;
                done.and(again.map_or(Ok(()), |drift| Err(drift.into())))
            }
            Err(why) => done.and(Err(why)),
        }
    }
}

impl Backend for Kubernetes {
    type Config = AllowedPlugins;
    type State = State;

    fn manifest() -> Manifest {
        kinds::kubernetes()
    }

    fn new(plugins: AllowedPlugins, kit: Kit) -> Self {
        Self {
            kit,
            plugins,
            apis: RefCell::default(),
            first_visits: Semaphore::new(FIRST_VISITS_MAX),
        }
    }

    /// A cluster that is away says so itself. Its placements stay as they were seen.
    fn selects(object: &ObjectView) -> bool {
        is_workload(object)
    }

    async fn look(&self, object: &Tracked<State>) {
        let key = object.view().key.clone();
        if key.kind.as_str() == CLUSTER {
            // Each has its own moment between two polls, so that few requests are open at a time.
            let [moment, ..] = xxhash_rust::xxh3::xxh3_64(key.to_string().as_bytes()).to_le_bytes();
            sleep(kinds::POLL * u32::from(moment) / u32::from(u8::MAX)).await;
        }
        drop(Box::pin(self.carry_out(object, "Look")).await);
    }

    async fn forget(&self, object: &Tracked<State>) {
        hooks::forget(&object.view(), self.kit.reporter.secrets());
    }

    async fn mutate(&self, object: &Tracked<State>, ask: &Mutate) -> Result<(), MutateError> {
        let mutation = ask.mutation.as_str();
        self.carry_out(object, mutation).await.map_err(|why| {
            // A removal that the cluster refuses is retried.
            let is_final = if mutation == "Undeploy" {
                why.status == hooks::GAVE_UP
            } else {
                why.is_invalid()
            };
            if is_final { MutateError::permanent(why) } else { MutateError::transient(why) }
        })
    }
}
