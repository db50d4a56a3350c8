//! Modules that come, are replaced and go while the host runs.

use std::{
    collections::BTreeMap,
    sync::{Arc, MutexGuard, PoisonError},
    time::Duration,
};

use actix::{AsyncContext as _, Context, Handler, Message, MessageResult};
use futures_util::stream;
use kraken_engine::model::{
    id::Name,
    manifest::{Context::Node, Extension, From, Manifest, MutationSpec, PathSpec, SetBy, To, Type},
    path::Pattern,
    program::{HOST_MODULE, NO_RELEASE, path_of},
};
use serde_json::Value as Json;
use tokio::time::{Instant, sleep};

use super::{
    HostHandle, HostOptions, ModuleHost,
    handle::{HOST_TIMEOUT, Shared},
    objects::{Looks, looks_of},
    slot::Slot,
    supervision::{ModuleState, Then},
};
use crate::{
    module::{ConfigureError, Factory, Stopping, panel::Panel},
    state::StateHandle,
    upstream::Upstream,
};

/// Time to fetch a release, to let the one before end its attempts, and to start.
const REPLACE_TIMEOUT: Duration = Duration::from_mins(20);
/// How long a new release must run, after its first look.
const PROBATION: Duration = Duration::from_secs(1);
/// Time between two looks at a module that is waited for.
const LOOK_EVERY: Duration = Duration::from_millis(25);
/// Least time between two copies of the panels.
const PANELS_EVERY: Duration = Duration::from_millis(500);
/// What the digest at `/modules/*/configured` is taken of. With the program there is one also when
/// the last key was unset.
pub const CONFIGURED_BY: [&str; 2] = ["/modules/*/config/*", PROGRAM];
const PROGRAM: &str = "/modules/*/program";
const CONFIGURED: &str = "/modules/*/configured";

/// Adds to the host's manifest what is to be seen and done of programs.
pub(super) fn declare(manifest: Manifest) -> Manifest {
    let text = |path, set_by, doc| {
        PathSpec::new(path, Type::Text).set_by(set_by).flaps_max(u32::MAX).doc(doc)
    };
    let paths = vec![
        text(PROGRAM, SetBy::Module(HOST_MODULE.to_owned()), "The release of a program, or none"),
        text(CONFIGURED, SetBy::Nobody, "The digest of its configuration")
            .digest_of(&CONFIGURED_BY),
        PathSpec::fact("/modules/*/log", Type::Texts).doc("The last lines of the module's log"),
        PathSpec::fact("/modules/*/metrics", Type::Texts)
            .doc("Its metrics: a name and a number each"),
    ];
    let on_node = |name| MutationSpec::new(name).context(Node).timeout(REPLACE_TIMEOUT);
    let replace = on_node("Replace").changes(PROGRAM, From::Any, To::Cfg).disruptive();
    paths
        .iter()
        .fold(manifest, |manifest, spec| manifest.discovers(&spec.path))
        .extension(Extension { paths, ..Extension::new("programs") })
        .mutation(on_node("Install").changes(PROGRAM, NO_RELEASE, To::Cfg))
        .mutation(replace.excludes(&format!("{PROGRAM} = {NO_RELEASE}")))
        .mutation(MutationSpec::new("Configure").changes(CONFIGURED, From::Any, To::Cfg))
}

/// A module that came while the host ran.
#[derive(Clone)]
pub(super) struct Added {
    factory: Factory,
    pub(super) config: Json,
    looks: Looks,
}

impl Added {
    fn slot(&self, name: &Name, options: &HostOptions, panel: Arc<Panel>) -> Slot {
        let mut slot = Slot::new(name, &self.factory, options, panel);
        (slot.config, slot.looks) = (self.config.clone(), self.looks.clone());
        slot
    }
}

impl Shared {
    pub(super) fn added(&self) -> MutexGuard<'_, BTreeMap<Name, Added>> {
        self.added.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn panel(&self) -> Arc<Panel> {
        Arc::new(Panel::new(self.panels.clone()))
    }

    pub(super) fn added_slots(&self, options: &HostOptions) -> Vec<(Name, Slot)> {
        self.added()
            .iter()
            .map(|(name, it)| (name.clone(), it.slot(name, options, self.panel())))
            .collect()
    }
}

/// Has the host do something, and then what is due.
pub(super) struct With<F>(pub(super) F);

impl<R: 'static, F: FnOnce(&mut ModuleHost, &mut Context<ModuleHost>) -> R> Message for With<F> {
    type Result = R;
}

impl<R: 'static, F: FnOnce(&mut Self, &mut Context<Self>) -> R> Handler<With<F>> for ModuleHost {
    type Result = MessageResult<With<F>>;

    fn handle(&mut self, With(act): With<F>, context: &mut Context<Self>) -> Self::Result {
        let done = act(self, context);
        self.step(context);
        MessageResult(done)
    }
}

impl ModuleHost {
    pub(super) fn follow_panels(&self, context: &mut Context<Self>) {
        context.add_message_stream(stream::unfold(self.shared.panels.clone(), |changed| async {
            changed.notified().await;
            sleep(PANELS_EVERY).await;
            Some((With(Self::read_panels), changed))
        }));
    }

    fn read_panels(&mut self, _: &mut Context<Self>) {
        self.states.panels.clear();
        for (name, slot) in super::shown(&self.slots) {
            // What a program has shown before its agent restarted is to go.
            let is_program = self.shared.added().contains_key(name);
            let values = slot.panel().values(name).into_iter();
            self.states.panels.extend(values.filter(|(_, value)| is_program || value.is_some()));
            if let Some(why) =
                slot.panel().blindness().filter(|_| slot.supervision.error().is_none())
            {
                self.states.panels.push((path_of(name, "error"), Some(why.as_str().into())));
            }
        }
    }

    /// Takes a step towards the end of a module. Tells whether nothing of it is left.
    fn drain(&mut self, name: &Name, is_late: bool, context: &mut Context<Self>) -> bool {
        let Some(slot) = self.slots.get_mut(name) else { return true };
        slot.is_draining = true;
        let (is_idle, is_free) = (slot.supervision.is_idle(), self.attempts.running_of(name) == 0);
        if is_free || is_late {
            self.end_module(name, Some(Stopping::Module), Then::Start, context);
        }
        is_idle && is_free
    }

    /// Puts a module in the place of one that has ended. Tells where all modules look now.
    fn exchange(&mut self, name: &Name, next: Option<&Added>) -> Vec<Pattern> {
        let before = self.slots.remove(name);
        let panel =
            before.as_ref().map_or_else(|| self.shared.panel(), |slot| slot.panel().clone());
        panel.renew();
        self.shared.added().remove(name);
        if let Some(added) = next {
            let mut slot = added.slot(name, &self.options, panel);
            if before.is_some() {
                slot.reporter().log("-- the program is replaced --");
            }
            if before.is_some_and(|slot| !slot.supervision.is_wanted()) {
                slot.supervision.stop();
            }
            self.slots.insert(name.clone(), slot);
            self.shared.added().insert(name.clone(), added.clone());
        }
        let patterns = self.slots.values().flat_map(|slot| &slot.factory.manifest().discovers);
        patterns.flat_map(Pattern::new).collect()
    }
}

/// A node, as the module that installs programs needs it.
#[derive(Clone)]
pub struct Programs {
    /// Its modules.
    pub host: HostHandle,
    /// What it knows.
    pub state: StateHandle,
    /// Where packages come from.
    pub upstream: Upstream,
}

impl Programs {
    /// Asks the host until there is an answer.
    async fn until<R, F>(&self, look: F) -> R
    where
        R: Send + 'static,
        F: FnOnce(&mut ModuleHost, &mut Context<ModuleHost>) -> Option<R> + Clone + Send + 'static,
    {
        loop {
            if let Some(found) = self.host.ask(With(look.clone()), HOST_TIMEOUT).await.flatten() {
                return found;
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Adds, replaces or removes a module. Attempts of the one before have `patience` to end, and
    /// are then cancelled.
    pub async fn set(&self, name: &Name, next: Option<(Factory, Json)>, patience: Duration) {
        let catalog = self.state.read(|fleet| fleet.catalog().clone()).await.unwrap_or_default();
        let next = next.map(|(factory, config)| {
            let looks = looks_of(
                factory.manifest(),
                catalog.manifests().iter().chain([factory.manifest()]),
            );
            Added { factory, config, looks }
        });
        let (name, late) = (name.clone(), Instant::now() + patience);
        let looks = self.until(move |host, context| {
            host.drain(&name, Instant::now() >= late, context)
                .then(|| host.exchange(&name, next.as_ref()))
        });
        self.state.set_looks(looks.await).await;
    }

    /// Why a module that runs cannot look.
    pub async fn blindness(&self, name: &Name) -> Option<String> {
        let name = name.clone();
        self.until(move |host, _| {
            Some(host.slots.get(&name).and_then(|slot| slot.panel().blindness()))
        })
        .await
    }

    /// How often a module has been restarted, and why it last failed.
    pub async fn restarts(&self, name: &Name) -> (u64, Option<String>) {
        let name = name.clone();
        self.until(move |host, _| {
            let own = host.slots.get(&name).map(|it| &it.supervision);
            Some(own.map_or_default(|it| (it.restarts(), it.last_failure().map(str::to_owned))))
        })
        .await
    }

    /// Gives a module a configuration. Failures from before do not count against that.
    pub async fn configure(&self, name: &Name, config: Json) -> Result<(), ConfigureError> {
        let own = name.clone();
        self.until(move |host, _| {
            if let Some(slot) = host.slots.get_mut(&own) {
                slot.supervision.forget_failure();
            }
            Some(())
        })
        .await;
        self.host.configure(name.clone(), config).await
    }

    /// Waits until a module that was just set has started, has looked, and still runs.
    pub async fn prove(&self, name: &Name) -> Result<(), String> {
        let name = name.clone();
        let look = move |host: &mut ModuleHost, _: &mut Context<ModuleHost>| {
            let Some(slot) = host.slots.get(&name) else { return Some(Ok(())) };
            if let Some(why) = slot.supervision.last_failure() {
                return Some(Err(why.to_owned()));
            }
            (slot.polls.has_looked() || slot.supervision.state() == ModuleState::Stop)
                .then_some(Ok(()))
        };
        self.until(look.clone()).await?;
        sleep(PROBATION).await;
        self.until(look).await
    }
}
