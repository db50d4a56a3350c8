//! Runs a resource type. Its mutation observes an instance, saves it, changes it if it differs, and
//! succeeds only if the machine then shows the desired state.
//!
//! The code here is compiled once, for untyped settings. [`driver`] converts them for each type.

mod changes;
mod driver;
mod inspection;
mod others;
mod reverts;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use actix::ResponseFuture;
use kraken_engine::model::{
    manifest::Manifest,
    path::{Path, Pattern},
    resource::{
        self,
        inspection::{Comparison, Inspected},
    },
    schema::digest_of,
    value::Value,
};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::driver::{Driver, Timed};
use super::{
    Actual, Instance, Resource, ResourceType,
    batcher::Batcher,
    comparison::compare,
    ledger::{Ledger, STATE},
    refreshes::Refreshes,
    reserve::Reserve,
    roster::{Claim, Latest, Roster, is_displaced, names, withdrawn},
    templates::Templates,
};
use crate::module::{
    ConfigureError, Inspect, Kit, Mutate, MutateError, ObjectView, Poll, Reporter,
    authority::Values,
};

/// How long a batch waits for further requests.
const GATHER: Duration = Duration::from_millis(50);

/// The actual state of an instance, or why it is unknown.
type Observation = Result<Actual, String>;
/// An instance, and whether only its urgent work is to be done.
type Request = (Instance, bool);

/// The runtime of one resource type. It is a module actor, and can also be part of another one.
pub struct Runtime {
    core: Rc<Core>,
    /// Started with the first mutation.
    batcher: Option<Rc<Batcher<Request>>>,
    _ending: DropGuard,
}

struct Core {
    driver: Box<dyn Driver>,
    of: ResourceType,
    /// Whether it gives way to a user's module of the same name.
    yields: bool,
    /// The paths of which `spec` is the digest.
    inputs: Vec<Pattern>,
    reporter: Reporter,
    ledger: Ledger,
    refreshes: Refreshes,
    latest: Latest,
    templates: Templates,
    /// The instances that are being changed, which polls leave out.
    busy: RefCell<BTreeMap<String, Instance>>,
    /// The keys of the instances that their present attempts have altered.
    altered: RefCell<BTreeSet<String>>,
    /// The digests of the tombstones and marked instances that have been dealt with, by key.
    reverted: RefCell<BTreeMap<String, Value>>,
    /// The originals from before urgent work that the ledger has yet to take, by identity. Only
    /// a type with such work has any.
    unsaved: Option<Reserve<changes::Original>>,
    ending: CancellationToken,
}

impl Runtime {
    /// Fails if the manifest declares no type, or the ledger cannot be read.
    pub fn new(
        manifest: &Manifest,
        resource: impl Resource,
        kit: Kit,
    ) -> Result<Self, ConfigureError> {
        let of = ResourceType::of_manifest(manifest);
        let of = of.ok_or_else(|| {
            ConfigureError::Invalid("it declares no valid resource type".to_owned())
        })?;
        let data = std::path::absolute(&kit.data).unwrap_or(kit.data);
        let ledger = Ledger::open(&data)
            .map_err(|it| ConfigureError::Start(format!("cannot read its ledger: {it}")))?;
        let paths = manifest.extensions.iter().flat_map(|it| &it.paths);
        let (latest, templates, busy, altered, reverted, ending) = <_>::default();
        let unsaved = of.recover.then(|| ledger.reserve());
        let core = Core {
            driver: Box::new(Timed { resource, timeout: Duration::from_millis(of.timeout_ms) }),
            of,
            yields: manifest.extensions.iter().any(|it| it.name == resource::SITE_EXTENSION),
            inputs: paths.flat_map(|it| &it.digest_of).flat_map(Pattern::new).collect(),
            reporter: kit.reporter,
            ledger,
            refreshes: Refreshes::beside(&data),
            latest,
            templates,
            busy,
            altered,
            reverted,
            unsaved,
            ending,
        };
        Ok(Self { _ending: core.ending.clone().drop_guard(), core: Rc::new(core), batcher: None })
    }

    /// Observes all instances and reports them.
    pub fn poll(&self, poll: Poll) -> ResponseFuture<()> {
        let core = self.core.clone();
        Box::pin(async move {
            if let Some(node) = poll.objects.first().filter(|it| !core.is_displaced(it)) {
                core.poll(node).await;
            }
        })
    }

    /// Executes `Apply` or `Recover`.
    pub fn mutate(&mut self, request: Mutate) -> ResponseFuture<Result<(), MutateError>> {
        let (core, shared) = (self.core.clone(), self.core.clone());
        // A batcher's task ends its work even if the attempt is cancelled.
        let work = async move |all| {
            shared
                .ending
                .run_until_cancelled(Box::pin(shared.change(all)))
                .await
                .unwrap_or_default()
        };
        let batcher = if core.of.batch {
            self.batcher.get_or_insert_with(|| Rc::new(Batcher::start(GATHER, work))).clone()
        } else {
            Rc::new(Batcher::start(Duration::ZERO, work))
        };
        Box::pin(async move {
            let done = core.attempt(&request, &batcher);
            request.cancel.run_until_cancelled(done).await.unwrap_or(Err(MutateError::Cancelled))
        })
    }

    /// Compares instances with the machine, or lists or restores saved versions.
    pub fn inspect(&self, request: Inspect) -> ResponseFuture<Result<Inspected, String>> {
        let core = self.core.clone();
        Box::pin(async move { core.inspect(request).await })
    }
}

impl Core {
    fn is_displaced(&self, node: &ObjectView) -> bool {
        self.yields && is_displaced(node, &self.of.name)
    }

    /// Starts over if a watched resource changes meanwhile. Otherwise the instance would stay
    /// outdated, and its step would wait for its timeout.
    async fn attempt(
        &self,
        request: &Mutate,
        batcher: &Batcher<Request>,
    ) -> Result<(), MutateError> {
        let mut is_no_op = true;
        loop {
            let (instance, is_recovery) = self.admit(request).await?;
            let (prefix, known) = (instance.prefix.clone(), instance.refreshes.clone());
            let (outdated, name) = (instance.outdated.clone(), instance.name.clone());
            is_no_op &= known.is_empty() && !is_recovery;
            let result = batcher.submit((instance, is_recovery)).await;
            let is_outdated =
                outdated.is_cancelled() || self.is_superseded(&request.object, &prefix);
            is_no_op &= !self.altered.borrow_mut().remove(&name);
            if result.is_err() && is_outdated {
                return Err(MutateError::Cancelled);
            }
            let is_current =
                || self.refreshes.due(&prefix).iter().all(|(how, id)| known.get(how) == Some(id));
            if is_recovery || !self.of.refresh || is_current() {
                if is_no_op && result.is_ok() {
                    request.reporter.nothing_to_change();
                }
                return result;
            }
        }
    }

    async fn admit(&self, request: &Mutate) -> Result<Request, MutateError> {
        let (node, name) = (&request.object, request.bindings.first().map_or("", |it| it));
        let (top, mutation) = (&self.of.name, request.mutation.as_str());
        if self.is_displaced(node) {
            return Err(MutateError::permanent(format!(
                "the added module {top} does not run here"
            )));
        }
        if !matches!(mutation, "Apply" | "Recover") {
            return Err(MutateError::permanent(format!("module {top} has no mutation {mutation}")));
        }
        // The work of a cancelled attempt may still be running, or the command that this replaces.
        let is_replaced =
            |it: &Instance| self.is_hook() && !resource::exists(&node.cfg, &it.prefix);
        while self.busy.borrow().values().any(|it| it.name == name || is_replaced(it)) {
            tokio::time::sleep(GATHER).await;
        }
        if self.of.refresh && self.latest.supersedes(node, &format!("/{top}/{name}/")) {
            return Err(MutateError::Cancelled);
        }
        let instance = self.instance(node, name, &self.roster(node)).await?;
        // Cfg may have changed since the step was decided.
        if !instance.is_enforced && !is_leaving(&instance) {
            return Err(MutateError::Cancelled);
        }
        Ok((instance, mutation == "Recover"))
    }

    /// Whether its instances are commands that run after a change.
    fn is_hook(&self) -> bool {
        self.of.refresh && self.of.irreversible
    }

    /// Whether a later Cfg than that of `node` makes the work on an instance useless.
    fn is_superseded(&self, node: &ObjectView, prefix: &str) -> bool {
        !self.is_hook() && self.latest.supersedes(node, prefix)
    }

    fn claim(&self, instance: &Instance) -> Claim {
        let is_restored = |key: &&String| {
            self.of
                .setting_at(key)
                .is_some_and(|it| !it.identity && !it.parameter && !it.irreversible)
        };
        let keys = instance.values.keys().filter(is_restored).cloned().chain([STATE.to_owned()]);
        Claim {
            name: instance.name.clone(),
            identity: instance.identity.clone(),
            location: String::new(),
            changes: BTreeSet::new(),
            keys: keys.collect(),
        }
    }

    fn read_roster(&self, node: &Arc<ObjectView>) -> Roster {
        Roster::new(&self.of, node, |name| {
            Some(self.claim(&Instance::of(&self.of, node, name).ok()?))
        })
    }

    fn roster(&self, node: &Arc<ObjectView>) -> Arc<Roster> {
        let follow = |roster: &Roster| {
            self.ledger.follow(roster);
            self.templates.retain(node);
            self.reverted.borrow_mut().retain(|name, _| roster.pending.contains(name));
        };
        self.latest.get(node, || self.read_roster(node), follow)
    }

    /// Reads, renders and checks an instance.
    async fn instance(
        &self,
        node: &Arc<ObjectView>,
        name: &str,
        roster: &Roster,
    ) -> Result<Instance, MutateError> {
        let mut instance: Instance =
            Instance::of(&self.of, node, name).map_err(MutateError::Permanent)?;
        let (prefix, mut values) = (&instance.prefix, instance.values.clone());
        let is_used = instance.is_present || self.of.process;
        let mut required =
            self.of.settings.iter().filter(|it| it.1.required && instance.is_present);
        let missing = required
            .find(|it| !values.contains_key(it.0))
            .map(|it| format!("set {prefix}{}", it.0));
        if let Some(why) = missing.or_else(|| roster.conflicts.get(name).cloned()) {
            return Err(MutateError::Permanent(why));
        }
        for (key, value) in &mut values {
            if is_used && self.of.setting_at(key).is_some_and(|it| it.template) {
                let rendered =
                    self.templates.render(node, (prefix, key), self.reporter.secrets()).await;
                *value = rendered.map_err(MutateError::Transient)?.unwrap_or_else(|| value.clone());
            }
        }
        let undone = self.ledger.outstanding((&node.cfg, prefix));
        instance.is_undone &= !undone.is_empty() || resource::is_leaving(&node.cfg, prefix);
        instance.unset = self.ledger.keys(&instance.identity);
        instance
            .unset
            .retain(|it| it != STATE && !values.contains_key(it) && !undone.contains(&&**it));
        if self.of.refresh {
            instance.refreshes = self.refreshes.due(prefix);
        }
        let instance = instance.with(values).map_err(MutateError::Permanent)?;
        match self.driver.check(&instance) {
            Err(_) if is_leaving(&instance) && !self.ledger.knows(&instance.identity) => {
                Ok(Instance { is_void: true, ..instance })
            }
            checked => checked.map(|()| instance).map_err(MutateError::Permanent),
        }
    }

    async fn observe(&self, all: &[Instance]) -> Vec<Observation> {
        let seen = if all.is_empty() { Ok(Vec::new()) } else { self.driver.observe(all).await };
        match seen {
            Ok(seen) if seen.len() == all.len() => seen,
            Ok(_) => vec![Err("the module has not observed each instance".to_owned()); all.len()],
            Err(why) => vec![Err(why); all.len()],
        }
    }

    async fn observe_one(&self, instance: &Instance) -> Observation {
        self.observe(std::slice::from_ref(instance)).await.swap_remove(0)
    }

    async fn poll(&self, node: &Arc<ObjectView>) {
        self.latest.begin_poll(node);
        let (look, roster) = (self.reporter.look(), self.roster(node));
        for instance in self.busy.borrow().values().filter(|_| self.latest.is_current(node)) {
            if self.outdates(node, instance) {
                instance.outdated.cancel();
            }
        }
        let is_idle = |name: &str| !self.busy.borrow().contains_key(name);
        let (mut all, mut values) = (Vec::new(), withdrawn(node, &format!("/{}", self.of.name)));
        for name in names(node, &self.of.name).into_iter().filter(|it| is_idle(it)) {
            match self.instance(node, name, &roster).await {
                Ok(instance) if is_leaving(&instance) => {
                    values.extend(self.values(&instance, &Ok(Actual::absent())));
                }
                Ok(instance) => all.push(Instance { is_polled: true, ..instance }),
                Err(why) => {
                    let bare = Instance::of(&self.of, node, name).into_iter();
                    values.extend(bare.flat_map(|it| self.values(&it, &Err(why.to_string()))));
                }
            }
        }
        for (instance, seen) in all.iter().zip(self.observe(&all).await) {
            if !is_idle(&instance.name) {
                continue;
            }
            if self.latest.is_current(node) {
                self.adopt(instance, &seen).await;
            }
            values.extend(self.values(instance, &seen));
        }
        look.saw(node.uid, values).await;
    }

    /// Whether a Cfg makes the running work of an instance useless. A command that runs after a
    /// change is left to finish, unless it is that command which is corrected.
    fn outdates(&self, node: &ObjectView, instance: &Instance) -> bool {
        if self.is_hook() {
            return self.of.settings.iter().filter(|it| it.1.required).any(|(key, _)| {
                let path = [&instance.prefix, &**key].concat();
                node.cfg.get(&path).is_some_and(|it| Some(it) != instance.node.cfg.get(&path))
            });
        }
        let key = vec![instance.name.as_str().into()];
        digest_of(&node.cfg, &self.inputs, &key) != self.digest(instance)
    }

    fn digest(&self, instance: &Instance) -> Value {
        digest_of(&instance.node.cfg, &self.inputs, &vec![instance.name.as_str().into()])
    }

    /// Whether an instance has yet to be removed or restored.
    fn awaits_revert(&self, instance: &Instance) -> bool {
        (is_leaving(instance) || is_undone(instance))
            && self.reverted.borrow().get(&instance.name) != Some(&self.digest(instance))
    }

    fn compare(&self, instance: &Instance, seen: &Observation) -> Comparison {
        seen.as_ref().map_or_else(Comparison::failed, |it| compare(&self.of, instance, it))
    }

    /// The report of one instance.
    fn values(&self, instance: &Instance, seen: &Observation) -> Values {
        let Comparison { state, mut differences, error, .. } = self.compare(instance, seen);
        if self.awaits_revert(instance) {
            differences.push("it has yet to be cleaned up or restored".to_owned());
        } else if self.is_unsaved(instance) {
            differences.push("its original has yet to be saved".to_owned());
        } else if self.of.refresh
            && differences.is_empty()
            && !resource::is_observed(&instance.node.cfg, &instance.prefix)
        {
            let due = self.refreshes.due(&instance.prefix).pop_last();
            differences.extend(due.map(|it| format!("it needs a {}", it.0.as_str())));
        }
        let spec =
            || if differences.is_empty() { self.digest(instance) } else { "OUTDATED".into() };
        let is_known =
            |key: &str| instance.node.dsc.contains_key([&instance.prefix, key].concat().as_str());
        // These two paths are not in the manifests of old data.
        let flag = |key, is_set: bool| {
            let is_declared = instance.node.dsc.contains_key(resource::REFRESHABLE);
            (key, (is_set && is_declared || is_known(key)).then(|| is_set.into()))
        };
        let fields = [
            ("spec", error.is_none().then(spec)),
            ("state", state.map(Value::from)),
            (
                "drift",
                (!differences.is_empty())
                    .then(|| format!("{:.2000}", differences.join("; ")).into()),
            ),
            ("error", error.map(|it| format!("{it:.2000}").into())),
            flag(resource::URGENT, self.of.recover && seen.as_ref().is_ok_and(|it| it.is_urgent)),
            flag(
                resource::ADOPTED,
                self.of.refresh && self.ledger.existed(&instance.identity) == Some(true),
            ),
        ];
        let news = fields.into_iter().filter(|(key, value)| value.is_some() || is_known(key));
        news.filter_map(|(key, value)| {
            Some((Path::new([&instance.prefix, key].concat()).ok()?, value))
        })
        .collect()
    }
}

fn is_leaving(instance: &Instance) -> bool {
    resource::is_leaving(&instance.node.cfg, &instance.prefix)
}

fn is_undone(instance: &Instance) -> bool {
    resource::undo_mark(&instance.node.cfg, &instance.prefix).is_some()
}
