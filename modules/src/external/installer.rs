//! The module that acts for the module host: it installs, replaces, configures and removes the
//! programs of its node.
//!
//! It keeps on disk what runs, so that a node that restarts runs the same release with the same
//! configuration: also without a member, and while a policy holds the next one back.

mod fetch;
mod shelf;

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::Duration,
};

use actix::{Actor, Context, Handler, ResponseFuture};
use futures_util::future::join_all;
use kraken_actors::{
    host::{
        self,
        programs::{CONFIGURED_BY, Programs},
    },
    module::{
        Configure, ConfigureError, Factory, Kit, Mutate, MutateError, ObjectView, Poll,
        reach::Reach,
    },
};
use kraken_engine::model::{
    id::{Name, Revision},
    object::{BY_RESTORE, Object},
    path::Pattern,
    program::{NO_RELEASE, module_at, path_of, release_in},
    schema::digest_of,
    state::State,
    value::Value,
};
use serde_json::json;
use tokio::{
    sync::Mutex,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;

pub use self::fetch::Download;
use self::shelf::{Record, Shelf};
use crate::external;

/// How long the attempts of a release that is replaced may take to end.
const DRAIN_MAX: Duration = Duration::from_mins(10);
/// For how long the crashes of a new release count against it.
const WATCH_TIME: Duration = Duration::from_hours(1);
/// How long it must then run to count as steady: after one crash, and after several.
const STEADY_TIMES: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(90)];

/// The module.
pub fn factory(node: Programs, download: Download) -> Factory {
    let build = move |_, kit: Kit| {
        let shelves =
            Shelf::all(&kit.data).map(|shelf| (shelf.module.clone(), Rc::new(Entry::of(shelf))));
        let entries = RefCell::new(shelves.collect());
        std::future::ready(Ok(Module(Rc::new(Installer {
            node: node.clone(),
            download,
            kit,
            entries,
            has_kept: Cell::default(),
            thaw_watch: Mutex::default(),
        }))))
    };
    Factory::dynamic((host::manifest(), Reach::default()), build, |_, _| Box::pin(async {}))
}

struct Module(Rc<Installer>);

struct Installer {
    node: Programs,
    download: Download,
    kit: Kit,
    entries: RefCell<BTreeMap<Name, Rc<Entry>>>,
    /// Whether a poll has kept a program that a restore has removed.
    has_kept: Cell<bool>,
    /// Held by the task that waits for the thaw.
    thaw_watch: Mutex<()>,
}

/// One program of the node.
struct Entry {
    shelf: Shelf,
    record: RefCell<Record>,
    /// Held while it is changed. Whether the host has a module for it.
    is_hosted: Mutex<bool>,
    /// Ends what is being done for it, when it is removed.
    removed: RefCell<CancellationToken>,
    /// The error of a new release that keeps crashing.
    crash_loop: RefCell<Option<String>>,
}

impl Entry {
    fn of(shelf: Shelf) -> Self {
        Self {
            record: RefCell::new(shelf.read()),
            shelf,
            is_hosted: Mutex::new(false),
            removed: RefCell::default(),
            crash_loop: RefCell::default(),
        }
    }

    fn keep(&self, record: Record) -> Result<(), MutateError> {
        // What runs is told, even if it cannot be kept.
        let written = self.shelf.write(&record);
        self.record.replace(record);
        written.map_err(|why| MutateError::transient(format!("cannot store the program: {why}")))
    }
}

/// What the Cfg of a node sets of the configuration of a module.
fn settings(cfg: &State, module: &Name) -> BTreeMap<Name, Value> {
    let top = path_of(module, "config");
    cfg.under(&top)
        .filter_map(|(path, value)| Some((Name::new(path.segments().last()?).ok()?, value.clone())))
        .collect()
}

fn digest(cfg: &State, module: &Name) -> Value {
    let inputs: Vec<Pattern> = CONFIGURED_BY.into_iter().flat_map(Pattern::new).collect();
    digest_of(cfg, &inputs, &[module.as_str().into()].into_iter().collect())
}

impl Installer {
    fn entry(&self, module: &Name) -> Rc<Entry> {
        let new = || Rc::new(Entry::of(Shelf::at(&self.kit.data, module)));
        self.entries.borrow_mut().entry(module.clone()).or_insert_with(new).clone()
    }

    /// The node, and the revision up to which it is known.
    async fn own(&self) -> Option<(std::sync::Arc<Object>, Revision)> {
        let own = self.node.state.read(|fleet| {
            let node = fleet.node(fleet.me())?;
            Some((node.clone(), fleet.revision().max(node.revision)))
        });
        own.await.ok()?
    }

    async fn look(&self) {
        let Some((node, known)) = self.own().await else { return };
        let asked =
            node.cfg.iter().filter_map(|(path, _)| Name::new(module_at(path, "program")?).ok());
        let modules: BTreeSet<Name> = asked.chain(self.entries.borrow().keys().cloned()).collect();
        join_all(modules.iter().map(|module| self.look_at(&node, known, module))).await;
    }

    /// Whether the node has not thawed since a restore, which may have lost its programs.
    async fn is_frozen_since_restore(&self, node: &Object) -> bool {
        let Some(frozen) = &node.frozen else { return false };
        frozen.by == BY_RESTORE || self.kit.reporter.is_restored_after(frozen.revision).await
    }

    /// Polls until no program is kept any more, because a thaw does not cause a poll.
    async fn watch_for_thaw(&self) {
        let Ok(_only) = self.thaw_watch.try_lock() else { return };
        while self.has_kept.take() {
            sleep(Duration::from_secs(1)).await;
            self.look().await;
        }
    }

    async fn look_at(&self, node: &Object, known: Revision, module: &Name) {
        let (entry, wanted) = (self.entry(module), release_in(&node.cfg, module));
        let since = entry.record.borrow().since;
        // A member that replays its log passes through the time before the program.
        let is_removed = wanted.is_none() && known >= since;
        let is_kept = is_removed && self.is_frozen_since_restore(node).await;
        self.has_kept.set(self.has_kept.get() || is_kept);
        if is_removed && !is_kept {
            entry.removed.take().cancel();
            let mut is_hosted = entry.is_hosted.lock().await;
            if std::mem::take(&mut *is_hosted) {
                self.node.set(module, None, Duration::ZERO).await;
            }
            if entry.shelf.folder.exists() {
                external::sweep(&self.kit.data.with_file_name(module.as_str()));
                let shown = ["log", "metrics"].map(|key| (path_of(module, key), None));
                self.kit.reporter.look().saw(node.uid, shown).await;
            }
            entry.shelf.clear();
            entry.record.take();
        } else if let Ok(mut is_hosted) = entry.is_hosted.try_lock() {
            let installed = entry.shelf.module_of(&entry.record.borrow());
            // It was installed before the agent started; or it has failed, and is wanted no more.
            if *is_hosted != installed.is_some() && (!*is_hosted || wanted == Some(NO_RELEASE)) {
                *is_hosted = installed.is_some();
                self.node.set(module, installed, Duration::ZERO).await;
            }
        }
        let (look, record) = (self.kit.reporter.look(), entry.record.borrow().clone());
        let asked = settings(&node.cfg, module);
        let release =
            wanted.map(|_| record.release.as_ref().map_or(NO_RELEASE, |it| &it.name).into());
        // What does not run has no configuration to take.
        let is_current = record.release.is_none()
            || record.settings == asked
                && !record.has_refused
                && entry.crash_loop.borrow().is_none();
        let configured = if is_current { digest(&node.cfg, module) } else { "other".into() };
        let configured = (wanted.is_some() || !asked.is_empty()).then_some(configured);
        look.saw(
            node.uid,
            [(path_of(module, "program"), release), (path_of(module, "configured"), configured)],
        )
        .await;
    }

    /// Reports each crash of a new release until it has run steadily again, so that a rollout stops
    /// and its bake begins anew.
    async fn watch(&self, module: &Name) {
        let entry = self.entry(module);
        let release = || entry.record.borrow().release.as_ref().map(|it| it.name.clone());
        let (watched, first) = (release(), self.node.restarts(module).await.0);
        let (mut last, begun, mut steady_at) = (first, Instant::now(), None);
        while begun.elapsed() < WATCH_TIME || steady_at.is_some() {
            sleep(Duration::from_secs(1)).await;
            let (count, why) = self.node.restarts(module).await;
            if release() != watched {
                return;
            }
            if std::mem::replace(&mut last, count) < count {
                steady_at = Some(Instant::now() + STEADY_TIMES[usize::from(count > first + 1)]);
                entry.crash_loop.replace(why);
                self.look().await;
            } else if steady_at.take_if(|it| *it <= Instant::now()).is_some() {
                entry.crash_loop.take();
                self.look().await;
            }
        }
    }

    async fn mutate(&self, mutate: &Mutate) -> Result<(), MutateError> {
        let module = mutate.bindings.first().and_then(|name| Name::new(&**name).ok());
        let entry =
            self.entry(&module.ok_or_else(|| MutateError::permanent("it names no module"))?);
        let removed = entry.removed.borrow().clone();
        let change = async {
            let lock = mutate.cancel.run_until_cancelled(entry.is_hosted.lock()).await;
            let mut is_hosted = lock.ok_or(MutateError::Cancelled)?;
            match mutate.mutation.as_str() {
                "Configure" => self.configure(&entry, &mutate.object).await,
                _ => self.replace(&entry, &mut is_hosted, mutate).await,
            }
        };
        let changed = removed.run_until_cancelled(change).await;
        self.look().await;
        changed.unwrap_or(Err(MutateError::Cancelled))
    }

    async fn configure(&self, entry: &Entry, node: &ObjectView) -> Result<(), MutateError> {
        let (module, before) = (&entry.shelf.module, entry.record.borrow().clone());
        let next =
            Record { settings: settings(&node.cfg, module), has_refused: false, ..before.clone() };
        let Some(release) = &next.release else { return Ok(()) };
        if let Some(why) =
            entry.crash_loop.borrow().clone().filter(|_| next.settings == before.settings)
        {
            return Err(MutateError::permanent(format!(
                "{module} {} keeps crashing: {why}",
                release.program.version
            )));
        }
        let taken =
            self.node.configure(module, json!(release.program.configured(&next.settings))).await;
        entry.record.borrow_mut().has_refused = taken.is_err();
        if taken.is_ok()
            && let Err(why) = self.node.prove(module).await
        {
            self.node.set(module, entry.shelf.module_of(&before), Duration::ZERO).await;
            return Err(MutateError::permanent(format!(
                "{why}; its previous configuration is restored"
            )));
        }
        match taken {
            Ok(()) => entry.keep(next),
            Err(ConfigureError::Invalid(why)) => {
                Err(MutateError::permanent(format!("it keeps its configuration: {why}")))
            }
            Err(why) => Err(MutateError::transient(why)),
        }
    }

    async fn replace(
        &self,
        entry: &Entry,
        is_hosted: &mut bool,
        mutate: &Mutate,
    ) -> Result<(), MutateError> {
        let (module, cfg, before) =
            (&entry.shelf.module, &mutate.object.cfg, entry.record.borrow().clone());
        let wanted = release_in(cfg, module).filter(|wanted| *wanted != NO_RELEASE);
        if wanted == before.release.as_ref().map(|it| it.name.as_str()) {
            return Ok(());
        }
        let release = match wanted {
            Some(wanted) => {
                let fetched =
                    fetch::release(&entry.shelf, wanted, &self.node.upstream, self.download);
                let fetched = mutate
                    .cancel
                    .run_until_cancelled(fetched)
                    .await
                    .ok_or(MutateError::Cancelled)?;
                Some(fetched.map_err(|why| {
                    MutateError::transient(format!("cannot get the program: {why}"))
                })?)
            }
            None => None,
        };
        let since = self.own().await.map_or(Revision::default(), |(node, _)| node.revision);
        let next = Record { release, settings: settings(cfg, module), since, has_refused: false };
        let could_look = before.release.is_some() && self.node.blindness(module).await.is_none();
        *is_hosted = true;
        entry.crash_loop.take();
        self.node.set(module, entry.shelf.module_of(&next), DRAIN_MAX).await;
        let crash = self.node.prove(module).await.err();
        let fault = crash.or(self.node.blindness(module).await.filter(|_| could_look));
        let (Some(why), Some(failed)) = (fault, &next.release) else {
            return entry.keep(next);
        };
        let why = format!("{module} {} does not run: {why}", failed.program.version);
        // The first one stays with the host, so that its error and its log can be read.
        let Some(former) = &before.release else { return Err(MutateError::Transient(why)) };
        self.node.set(module, entry.shelf.module_of(&before), Duration::ZERO).await;
        let version = Some(&*former.program.version).filter(|it| *it != failed.program.version);
        Err(MutateError::Permanent(format!(
            "{why}; {} is restored",
            version.unwrap_or("the previous version")
        )))
    }
}

impl Actor for Module {
    type Context = Context<Self>;
}

impl Handler<Mutate> for Module {
    type Result = ResponseFuture<Result<(), MutateError>>;

    fn handle(&mut self, mutate: Mutate, _: &mut Context<Self>) -> Self::Result {
        let installer = self.0.clone();
        Box::pin(async move {
            installer.mutate(&mutate).await?;
            let replaced =
                mutate.bindings.first().filter(|_| mutate.mutation.as_str() == "Replace");
            if let Some(module) = replaced.and_then(|it| Name::new(&**it).ok()) {
                actix::spawn(async move { installer.watch(&module).await });
            }
            Ok(())
        })
    }
}

impl Handler<Poll> for Module {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, poll: Poll, _: &mut Context<Self>) -> Self::Result {
        let installer = self.0.clone();
        Box::pin(async move {
            if !poll.objects.is_empty() {
                installer.look().await;
            }
            if installer.has_kept.get() {
                actix::spawn(async move { installer.watch_for_thaw().await });
            }
        })
    }
}

impl Handler<Configure> for Module {
    type Result = Result<(), ConfigureError>;

    fn handle(&mut self, _: Configure, _: &mut Context<Self>) -> Self::Result {
        Err(ConfigureError::Invalid("it has no configuration".to_owned()))
    }
}
