//! One module of a node, as the host holds it.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kraken_engine::model::{
    batch,
    id::{Name, Uid},
    manifest::NODE_KIND,
    resource::ResourceType,
    time::Millis,
    workload::is_workload,
};
use serde_json::Value as Json;

use super::{
    attempts::Attempts,
    create_folder,
    jitter::seed_of,
    objects::{Looks, looks_of},
    options::HostOptions,
    polls::Polls,
    snapshot::ModuleSnapshot,
    supervision::Supervision,
};
use crate::module::{
    Authority, ConfigureError, Factory, Home, Kit, Looker, ObjectView, Reporter, Running,
    attempt::Ends, panel::Panel,
};

/// A module with all that outlives its actor.
pub(crate) struct Slot {
    pub(crate) factory: Factory,
    pub(crate) config: Json,
    pub(crate) looks: Looks,
    pub(crate) supervision: Supervision,
    pub(crate) polls: Polls,
    /// What is to be looked at soon: it has changed, or was worked on.
    pub(crate) hinted: BTreeSet<Uid>,
    /// Since when its polls have had no object and no hint.
    pub(crate) empty_since: Option<Millis>,
    /// Whether the module runs, and how requests to it learn that it ends.
    pub(crate) running: Option<Running>,
    pub(crate) ends: Ends,
    /// It is about to be replaced: it takes no attempts, and is not started again.
    pub(crate) is_draining: bool,
    /// Whether the host has yet to check that Cfg lets it run.
    pub(crate) is_new: bool,
    /// The prefix of its resources, such as `/users/`, if it observes nothing else.
    resources: Option<String>,
    authority: Arc<Authority>,
    kit: Kit,
}

/// The modules that keep their interval on a quiet node: one protects the machine, and the other
/// notices the end of its jobs.
const NEVER_QUIET: [&str; 2] = ["thermal", batch::MODULE];
/// How long a module keeps its interval after its last workload, in milliseconds. It cleans up
/// after a workload that has been missing from its polls for some seconds.
const CLEANUP_MS: u64 = 24_000;

impl Slot {
    /// The slot of a module that is to be started.
    pub(crate) fn new(
        name: &Name,
        factory: &Factory,
        options: &HostOptions,
        panel: Arc<Panel>,
    ) -> Self {
        let manifest = factory.manifest();
        let declared = options.factories.iter().map(Factory::manifest).chain(&options.base);
        let seed = seed_of(options.seed, name.as_str());
        let every = Duration::from_millis(manifest.poll_ms);
        let authority = Arc::new(Authority::of(manifest));
        let mut reporter =
            Reporter::new(name.clone(), options.stamps.clone(), options.reports.clone());
        reporter.panel = panel;
        let kit = Kit {
            node: options.node.clone(),
            data: options.data.join(name.as_str()),
            reporter: reporter.within(authority.clone()).connected(
                options.secrets.clone(),
                options.upstream.within(factory.reach().clone()),
            ),
        };
        let resources = ResourceType::of_manifest(manifest).map(|it| format!("/{}/", it.name));
        Self {
            resources: resources
                .filter(|top| manifest.discovers.iter().all(|it| it.starts_with(top))),
            config: options.configs.get(name.as_str()).cloned().unwrap_or_default(),
            looks: looks_of(manifest, declared),
            supervision: Supervision::new(seed),
            polls: Polls::new(every, options.seed, options.clock.origin()),
            hinted: BTreeSet::new(),
            empty_since: None,
            running: None,
            ends: Ends::default(),
            is_draining: false,
            is_new: true,
            factory: factory.clone(),
            authority,
            kit,
        }
    }

    /// Makes the module's folder and starts the module.
    pub(crate) fn start(
        &self,
        home: Home,
    ) -> impl Future<Output = Result<Running, ConfigureError>> + use<> {
        let (factory, config, kit) = (self.factory.clone(), self.config.clone(), self.kit.clone());
        async move {
            let folder = kit.data.clone();
            let created = tokio::task::spawn_blocking(move || create_folder(&folder)).await;
            created.unwrap_or_else(|error| Err(error.into())).map_err(|error| {
                ConfigureError::Start(format!("folder {}: {error}", kit.data.display()))
            })?;
            factory.start(config, kit, home).await
        }
    }

    /// Takes a module that has started; tells whether it was still wanted.
    pub(crate) fn take(&mut self, generation: u64, running: Running, now: Millis) -> bool {
        let wanted = self.supervision.started(generation, now);
        if wanted {
            self.ends = Ends { lost: running.lost(), ..Ends::default() };
            self.running = Some(running);
            self.empty_since = None;
            self.polls.started(now);
        }
        wanted
    }

    /// These objects are to be looked at soon.
    pub(crate) fn hint(&mut self, uids: impl IntoIterator<Item = Uid>, now: Millis) {
        if self.running.is_some() {
            self.hinted.extend(uids);
            self.empty_since = None;
            self.polls.hint(now);
        }
    }

    /// Whether it is a module of workloads that has had none for a while. A new one causes a poll.
    pub(crate) fn has_no_workloads(&self, now: Millis) -> bool {
        self.empty_since.is_some_and(|it| now.since_ms(it) >= CLEANUP_MS)
            && is_workload(self.factory.manifest())
    }

    /// Whether the module has no resources on its node, or the node has jobs and is to be quiet
    /// meanwhile. A change of either causes a poll.
    pub(crate) fn is_unused_or_quiet(&self, node: &ObjectView) -> bool {
        let is_unused = |top: &String| node.cfg.starting_with(top).next().is_none();
        let reports = |path, value: &str| node.dsc.get(path) == Some(&value.into());
        let is_quiet = node.cfg.is_true(batch::QUIET)
            && reports(batch::CONTACT, "OK")
            && reports(batch::BUSY, "BUSY");
        self.resources.as_ref().is_some_and(is_unused)
            || is_quiet && !NEVER_QUIET.contains(&self.factory.manifest().module.as_str())
    }

    /// Whether the module runs, and observes anything that is declared for its own node.
    pub(crate) fn observes(&self, node: &ObjectView) -> bool {
        let is_declared = |pattern: &String| {
            let start = pattern.split('*').next().unwrap_or_default();
            node.cfg.starting_with(start).next().is_some()
        };
        self.running.is_some()
            && self.looks.iter().any(|it| (it.0.as_str(), it.1) == (NODE_KIND, Looker::Host))
            && self.factory.manifest().discovers.iter().any(is_declared)
    }

    /// Whether the module declares a mutation.
    pub(crate) fn can(&self, mutation: &Name) -> bool {
        self.factory.manifest().mutations.iter().any(|m| m.name == mutation.as_str())
    }

    /// Where the module reports.
    pub(crate) fn reporter(&self) -> Reporter {
        self.kit.reporter.clone()
    }

    /// What it shows of itself.
    pub(crate) fn panel(&self) -> &Arc<Panel> {
        &self.kit.reporter.panel
    }

    /// When it is to be started.
    pub(crate) fn starts_at(&self) -> Option<Millis> {
        self.supervision.wake().filter(|_| !self.is_draining)
    }

    /// The module as it is.
    pub(crate) fn snapshot(&self, name: &Name, attempts: &Attempts) -> ModuleSnapshot {
        ModuleSnapshot {
            module: name.clone(),
            state: self.supervision.state(),
            error: self.supervision.error().map(str::to_owned),
            restarts: self.supervision.restarts(),
            attempts: attempts.running_of(name) as u64,
            polls: self.polls.count(),
            refused: self.authority.refused(),
            refused_paths: self.authority.refused_paths(),
        }
    }
}
