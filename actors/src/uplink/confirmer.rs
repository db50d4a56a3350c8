//! Probes the parents of a node that has an unproven change, and drives its [`Fallback`].

use std::{rc::Rc, sync::Arc, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use kraken_engine::{
    fleet::{
        node::uplink::{Action, Standing, Uplink},
        sync::{cached::CachedCfg, child::Effect, fallback::Fallback, parents::Parent},
    },
    model::{
        confirmation::PROBE_TIMEOUT_MS, id::Name, mutation::Lane, object::Object, status::Status,
    },
};
use kraken_tls::{Protocol, Tls};
use tokio::{
    sync::{Mutex, Notify},
    time::{sleep, timeout},
};

use super::{CfgCache, UplinkHandle, UplinkOptions};
use crate::{
    clock::Clock,
    state::{StateHandle, Stopped},
    task,
};

/// How often a node on trial asks whether a probe is due.
const TICK: Duration = Duration::from_millis(250);
/// How long a new connection may take.
const PROBE_TIMEOUT: Duration = Duration::from_millis(PROBE_TIMEOUT_MS);

/// What the driver is to do, and what the node is to its parent afterwards.
type Heard = (Vec<Action>, Option<Standing>);

/// Stands between the uplink of a leaf or a relay and its node.
pub(super) struct Confirmer {
    /// Held until the node has what follows from a change of it, which keeps those in order.
    fallback: Mutex<Fallback>,
    marked: Notify,
    node: Name,
    by: Uplink,
    parents: Vec<Parent>,
    uplink: UplinkHandle,
    state: StateHandle,
    cache: CfgCache,
    clock: Clock,
    tls: Tls,
}

impl Confirmer {
    /// Starts one on the present arbiter; `None` on a member, whose Cfg comes from the quorum.
    pub(super) fn start(
        uplink: &UplinkHandle,
        options: &UplinkOptions,
        kept: Option<&CachedCfg>,
    ) -> Option<Rc<Self>> {
        let (cache, node) = (options.keep.clone()?, options.identity.node.clone());
        let mut fallback = cache.load_fallback();
        if let Some(own) = kept.and_then(|it| it.objects.iter().find(|it| it.is_node(&node))) {
            fallback.remember(own);
        }
        let this = Rc::new(Self {
            fallback: Mutex::new(fallback),
            marked: Notify::new(),
            by: Uplink::Parent(options.installation),
            parents: options.parents.clone(),
            uplink: uplink.clone(),
            state: options.state.clone(),
            clock: options.clock,
            tls: options.tls.clone(),
            node,
            cache,
        });
        let (watcher, stop) = (this.clone(), options.stop.clone());
        task::spawn_local(async move { stop.run_until_cancelled(watcher.watch()).await.map(drop) });
        Some(this)
    }

    fn own<'a>(&self, effects: &'a [Effect]) -> Option<&'a Arc<Object>> {
        effects.iter().rev().find_map(|effect| match effect {
            Effect::SetCfg(objects) => objects.iter().find(|it| it.is_node(&self.node)),
            _ => None,
        })
    }

    /// Notes the node's own Cfg among effects. This comes before the cache is replaced.
    pub(super) async fn receive(&self, effects: &[Effect]) {
        let Some(own) = self.own(effects) else { return };
        let mut fallback = self.fallback.lock().await;
        if fallback.receive(own, self.clock.steady()) {
            self.store(&fallback).await;
        }
        if fallback.on_trial().is_some() {
            self.marked.notify_one();
        }
    }

    /// Gives the node its Cfg, or the previous one if it has returned, together with its report.
    pub(super) async fn hear(&self, effects: Vec<Effect>) -> Result<Heard, Stopped> {
        let fallback = self.fallback.lock().await;
        let has_own = self.own(&effects).is_some();
        self.pass_on(has_own.then_some(&*fallback), effects).await
    }

    async fn pass_on(
        &self,
        fallback: Option<&Fallback>,
        mut effects: Vec<Effect>,
    ) -> Result<Heard, Stopped> {
        let (by, report) = (self.by.clone(), fallback.and_then(Fallback::report));
        if let Some(fallback) = fallback.filter(|it| report.is_some() && it.on_trial().is_none()) {
            let catalog = self.state.read(|fleet| fleet.catalog().clone()).await?;
            if let Some(returned) = catalog.node_schema().and_then(|it| fallback.returned(it)) {
                for effect in &mut effects {
                    if let Effect::SetCfg(objects) = effect {
                        objects.retain(|it| it.uid != returned.uid);
                    }
                }
                effects.push(Effect::SetCfg(vec![returned]));
            }
        }
        let heard = self.state.change(move |node, clock| {
            let actions = node.hear(&by, effects, clock);
            if let Some(report) = report {
                node.report_confirmation(report, clock);
            }
            (actions, node.standing())
        });
        heard.await
    }

    async fn store(&self, fallback: &Fallback) {
        let (cache, bytes) = (self.cache.clone(), fallback.encode());
        drop(task::spawn_blocking(move || cache.keep_fallback(bytes.as_deref())).await);
    }

    async fn watch(&self) -> Result<(), Stopped> {
        loop {
            let tried = self.fallback.lock().await.on_trial().cloned();
            match tried {
                Some(tried) => self.probe(&tried).await?,
                None => self.marked.notified().await,
            }
            sleep(TICK).await;
        }
    }

    async fn probe(&self, tried: &Object) -> Result<(), Stopped> {
        let (uid, revision) = (tried.uid, tried.revision);
        let status =
            self.state.read(move |it| Status::of_lane(it.seen(uid)?, Lane::Itself)).await?;
        let has_converged = status.is_some_and(|it| it.is_converged_at(revision));
        if !self.fallback.lock().await.is_probe_due(has_converged, self.clock.steady()) {
            return Ok(());
        }
        let has_connected = self.connect().await;
        let mut fallback = self.fallback.lock().await;
        let before = fallback.report();
        if fallback.probed(tried, (has_converged, has_connected), self.clock.steady()) {
            tracing::warn!(
                "no parent can be reached after a change: returning to the previous Cfg"
            );
            self.store(&fallback).await;
        }
        if fallback.report() != before {
            self.pass_on(Some(&fallback), Vec::new()).await?;
        }
        Ok(())
    }

    /// A firewall often lets an existing connection through, so only a new one proves anything.
    async fn connect(&self) -> bool {
        let dial = async |parent: &Parent| {
            let dialled =
                timeout(PROBE_TIMEOUT, self.tls.dial(&parent.address, Protocol::Sync, None));
            matches!(dialled.await, Ok(Ok(_)))
        };
        let learned = self.uplink.uplink().learned.clone();
        let all: FuturesUnordered<_> = self.parents.iter().chain(&learned).map(&dial).collect();
        all.any(std::future::ready).await
    }
}
