//! The module `tasks`. A task is a service that is an object of its own: it has a keeper and a
//! folder to itself, and its paths are those of a service without `/services/NAME`.

use std::{
    cell::{Cell, OnceCell, RefCell},
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::PathBuf,
    rc::{Rc, Weak},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use kraken_actors::{
    module::{Kit, Mutate, MutateError, ObjectView},
    task,
};
use kraken_engine::model::{
    id::{Epoch, Name, Revision, Uid},
    manifest::{Manifest, PathSpec},
    resource::REVISION,
    state::State,
    workload::{CHECK, ONCE, PASS, SOLO, kinds},
};
use kraken_os::private;

use super::{Config, SHUTDOWN_GRACE, keeper::Keeper};
use crate::runtime::{
    cgroup::Place,
    tracker::{Backend, Tracked, is_workload, report},
};

/// How long a health check may take.
const HEALTH_MAX: Duration = Duration::from_secs(10);
/// How long the commands `drain` and `once` may take.
const COMMAND_MAX: Duration = Duration::from_mins(4);

/// The file that marks the folder of a solo.
const SOLO_MARK: &str = ".solo";
/// How long after the module's start a solo may run without being assigned to this node.
const CLAIM_WITHIN: Duration = Duration::from_secs(15);
/// How often a task that a restore has removed checks whether its node is still frozen.
const THAW_POLL: Duration = Duration::from_millis(500);

pub(crate) struct Tasks {
    config: Config,
    kit: Kit,
    /// The folders of solos from before the module's start that no object has claimed yet.
    unclaimed: Rc<RefCell<BTreeSet<PathBuf>>>,
    /// The tasks that a restore has removed, and that run until the node is thawed.
    held: RefCell<BTreeMap<Uid, Arc<Keeper>>>,
}

#[derive(Default)]
pub(crate) struct TaskState {
    keeper: OnceCell<Arc<Keeper>>,
    /// The epoch of its first poll or its last step.
    epoch: Cell<Option<Epoch>>,
    /// Whether it is a solo that has not been started since the module's start. It may have left
    /// the node while the agent was down, whatever the saved Cfg says.
    is_inherited: Cell<bool>,
}

type Task = Tracked<TaskState>;

/// A task as a node with one service, whose `ready` is what the task has below `probe`.
fn as_service(task: &ObjectView, probe: &str) -> Arc<ObjectView> {
    let (mut cfg, name) = (State::new(), &task.key.name);
    for (path, value) in task.cfg.iter() {
        let path = match path.as_str().strip_prefix(probe) {
            Some(key) => format!("/services/{name}/ready/{key}"),
            None if path.as_str().starts_with("/ready/") => continue,
            None => format!("/services/{name}{path}"),
        };
        cfg.put(&path, Some(value.clone()));
    }
    Arc::new(ObjectView { cfg, ..task.clone() })
}

fn adopt(kit: Kit, config: &Config) -> io::Result<Arc<Keeper>> {
    let keeper = Arc::new(Keeper::new(kit, config.shim.clone(), Place::find())?.of_task());
    keeper.adopt();
    Ok(keeper)
}

/// Stops the solos that have outlived an agent and are no longer its own. Their folders stay.
async fn stop_unclaimed(unclaimed: Weak<RefCell<BTreeSet<PathBuf>>>, kit: Kit, config: Config) {
    tokio::time::sleep(CLAIM_WITHIN).await;
    let folders = unclaimed.upgrade().map_or_default(|it| it.take());
    let stop = async |data: PathBuf| {
        let keeper = adopt(Kit { data: data.clone(), ..kit.clone() }, &config)?;
        if !keeper.shut_down(SHUTDOWN_GRACE).await {
            return Err(io::Error::other("it is still running"));
        }
        let folder = data.display();
        kit.reporter.log(&format!(
            "stopped a solo whose assignment to this node has ended or not arrived; its folder is \
             kept: {folder}"
        ));
        fs::remove_file(data.join(SOLO_MARK))
    };
    for error in join_all(folders.into_iter().map(stop)).await.into_iter().filter_map(Result::err) {
        tracing::error!(%error, "cannot stop a solo that is not assigned to this node");
    }
}

impl Tasks {
    fn folder(&self, task: &ObjectView) -> PathBuf {
        self.kit.data.join(task.uid.to_string())
    }

    fn keeper<'a>(&self, task: &'a Task) -> io::Result<&'a Arc<Keeper>> {
        if let Some(keeper) = task.state.keeper.get() {
            return Ok(keeper);
        }
        if let Some(keeper) = self.held.borrow_mut().remove(&task.view().uid) {
            return Ok(task.state.keeper.get_or_init(|| keeper));
        }
        let data = self.folder(&task.view());
        let is_old = data.exists();
        private::create_folder_with(&data, private::TRAVERSABLE)?;
        if task.view().key.kind.as_str() == SOLO {
            self.unclaimed.borrow_mut().remove(&data);
            task.state.is_inherited.set(is_old);
            if let Err(error) = private::write(data.join(SOLO_MARK), "") {
                tracing::warn!(%error, "cannot mark the folder of a solo");
            }
        }
        let keeper = adopt(Kit { data, ..self.kit.clone() }, &self.config)?;
        Ok(task.state.keeper.get_or_init(|| keeper))
    }

    /// Waits while the node is frozen. Returns false if the task has come back meanwhile.
    async fn hold(&self, task: &ObjectView, keeper: &Arc<Keeper>) -> bool {
        let reporter = &self.kit.reporter;
        self.held.borrow_mut().insert(task.uid, keeper.clone());
        if reporter.is_frozen().await {
            let key = &task.key;
            reporter.log(&format!("the restored state lacks {key}; it stops when the node thaws"));
        }
        while reporter.is_frozen().await && self.held.borrow().contains_key(&task.uid) {
            tokio::time::sleep(THAW_POLL).await;
        }
        self.held.borrow_mut().remove(&task.uid).is_some()
    }

    /// Whether the command that it runs once is still to be run.
    fn owes_once(&self, task: &ObjectView) -> bool {
        task.cfg(ONCE).is_some_and(|once| {
            fs::read_to_string(self.folder(task).join(".once")).ok() != Some(format!("{once:?}"))
        })
    }

    /// Until that has run, the digest of a task is not reported: it has not arrived.
    fn shown(&self, task: &ObjectView) -> Arc<ObjectView> {
        let mut shown = as_service(task, "/ready/");
        if self.owes_once(task) {
            Arc::make_mut(&mut shown)
                .cfg
                .put(&format!("/services/{}/specDigest", task.key.name), None);
        }
        shown
    }
}

impl Backend for Tasks {
    type Config = Config;
    type State = TaskState;

    fn manifest() -> Manifest {
        let own = |spec: PathSpec| {
            let path = spec
                .path
                .strip_prefix("/services/*")
                .filter(|it| !it.starts_with("/watch") && !it.starts_with("/reload"))?;
            Some(PathSpec { path: path.to_owned(), ..spec }.code())
        };
        kinds::tasks(&super::inputs().paths.into_iter().filter_map(own).collect::<Vec<_>>())
    }

    fn new(config: Config, kit: Kit) -> Self {
        let folders = fs::read_dir(&kit.data).into_iter().flatten().flatten().map(|it| it.path());
        let solos: BTreeSet<PathBuf> = folders.filter(|it| it.join(SOLO_MARK).exists()).collect();
        let unclaimed = Rc::new(RefCell::new(solos));
        if !unclaimed.borrow().is_empty() {
            task::spawn_local(stop_unclaimed(
                Rc::downgrade(&unclaimed),
                kit.clone(),
                config.clone(),
            ));
        }
        Self { config, kit, unclaimed, held: RefCell::default() }
    }

    fn selects(object: &ObjectView) -> bool {
        is_workload(object)
    }

    async fn look(&self, task: &Task) {
        let (Ok(keeper), view) = (self.keeper(task), task.view()) else { return };
        if task.state.epoch.get().is_none() {
            task.state.epoch.set(self.kit.reporter.epoch().await);
        }
        keeper.poll(&self.shown(&view)).await;
        let (own, look) = (keeper.clone(), self.kit.reporter.look());
        drop(task::spawn_blocking(move || own.rotate()).await);
        if view.cfg.below("/health/").next().is_some()
            && let Some(checked) = keeper.probe(&as_service(&view, "/health/"), HEALTH_MAX).await
        {
            report(
                &look,
                view.uid,
                [(CHECK, Some(checked.err().as_deref().unwrap_or(PASS).into()))],
            )
            .await;
        }
    }

    async fn mutate(&self, task: &Task, ask: &Mutate) -> Result<(), MutateError> {
        let (keeper, view) = (self.keeper(task).map_err(MutateError::transient)?, &*ask.object);
        task.state.epoch.set(self.kit.reporter.epoch().await);
        let step = async |name| {
            keeper
                .mutate(&Mutate {
                    mutation: Name::constant(name),
                    bindings: vec![view.key.name.as_str().into()],
                    object: self.shown(view),
                    ..ask.clone()
                })
                .await
        };
        keeper.poll(&self.shown(view)).await;
        let ends = ask.mutation.as_str() == "Stop"
            || ask.mutation.as_str() == "Update" && !keeper.is_present(&view.key.name);
        if ends && ask.mutation.as_str() == "Update" {
            // A task that keeps running must not be drained either.
            keeper.check_update(&self.shown(view)).await?;
        }
        if ends
            && let Some(Err(why)) = keeper.probe(&as_service(view, "/drain/"), COMMAND_MAX).await
        {
            ask.reporter
                .event(view.uid, format!("it is stopped although drain has failed: {why}"))
                .await;
        }
        if let name @ ("Stop" | "Look") = ask.mutation.as_str() {
            return step(name).await;
        }
        // What the process before has passed says nothing of the next, also while it is stopped.
        let uncheck = async || report(&self.kit.reporter.look(), view.uid, [(CHECK, None)]).await;
        if ends {
            uncheck().await;
        }
        step("Start").await?;
        task.state.is_inherited.set(false);
        if ends {
            uncheck().await;
            task.wake.notify_one();
        }
        if let Some(once) = view.cfg(ONCE).filter(|_| self.owes_once(view)) {
            let ran = keeper
                .probe(&as_service(view, "/once/"), COMMAND_MAX)
                .await
                .unwrap_or(Err("its process has exited".to_owned()));
            ran.map_err(|why| MutateError::transient(format!("once: {why}")))?;
            private::write(self.folder(view).join(".once"), format!("{once:?}"))
                .map_err(MutateError::transient)?;
        }
        step("Limit").await
    }

    /// Stops a task and then removes its folder, unless a restore or a crash may be why it is gone.
    async fn forget(&self, task: &Task) {
        let Some(keeper) = task.state.keeper.get() else { return };
        let (view, reporter) = (task.view(), &self.kit.reporter);
        let folder = self.folder(&view);
        let written = view.dsc.get(REVISION).and_then(|it| it.as_int()?.try_into().ok());
        // After a restore with a wrong clock, revisions do not tell which epoch is the later one.
        let is_restored = task.state.epoch.get() != reporter.epoch().await
            || reporter.is_restored_after(Revision::new(written.unwrap_or_default())).await;
        // A solo may be started elsewhere as soon as the restore is confirmed.
        if is_restored && view.key.kind.as_str() != SOLO && !self.hold(&view, keeper).await {
            return;
        }
        let has_stopped = keeper.shut_down(SHUTDOWN_GRACE).await;
        if !has_stopped || is_restored || task.state.is_inherited.get() {
            let (task, folder) = (&view.key, folder.display());
            let why = if !has_stopped {
                format!("{task} could not be stopped")
            } else if is_restored {
                format!("a restore may have removed {task}")
            } else {
                format!("{task} may have left this node while its agent was down")
            };
            reporter.log(&format!("{why}; its folder is kept: {folder}"));
        } else if let Ok(Err(error)) = task::spawn_blocking(|| fs::remove_dir_all(folder)).await {
            tracing::warn!(%error, "cannot remove the folder of a task");
        }
    }

    /// Without its agent nobody would stop a solo when its lease is over.
    async fn shut_down(&self, tasks: Vec<Rc<Task>>) {
        let ending = tasks.iter().filter(|task| {
            self.config.on_shutdown.stops() || task.view().key.kind.as_str() == SOLO
        });
        let held = self.held.take();
        let held = held.values().filter(|_| self.config.on_shutdown.stops());
        let keepers = ending.filter_map(|task| task.state.keeper.get()).chain(held);
        join_all(keepers.map(|keeper| keeper.shut_down(SHUTDOWN_GRACE))).await;
    }
}
