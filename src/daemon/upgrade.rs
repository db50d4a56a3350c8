//! A node's part in `kraken upgrade`: it receives a binary, checks it, and restarts to try it.
//!
//! The installed file is never changed, since a package or an image may own it. Binaries are kept
//! in the data folder, and the installed one [starts](launch) the one that was confirmed last.

mod candidate;
mod folder;
mod launch;
mod trial;

use std::{
    env,
    fs::{self, File, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use kraken_actors::{
    node::Role,
    pause::Pause,
    shell::{Shell, Upgrader},
    task,
};
use kraken_engine::{
    model::upgrade::{LEASE_MS, UpgradeRequest, UpgradeState},
    store::LEVEL,
};
use kraken_template::isolated::loader_arguments;
use kraken_types::blob::{Blob, Digest};
use tokio::{
    sync::{Notify, OnceCell, watch},
    time::{sleep, timeout},
};

pub(crate) use self::{
    candidate::{IDENTIFY, identify},
    launch::{Args, launch},
};
use self::{
    candidate::{Identity, check_config},
    folder::{Folder, OWN_PROGRAM, Record, own_digest},
    trial::Trial,
};
use crate::{config::VERSION, exit::Failure};

/// The time between a request and the restart, in which the reply leaves.
const REPLY_GRACE: Duration = Duration::from_millis(300);
/// How long a confirmed binary has to run, unless a request reaches it before.
const SETTLED_AFTER: Duration = Duration::from_secs(30);

/// How long a restart waits for running steps and remote commands.
const WORK_MAX: Duration = Duration::from_hours(1);
const WORK_POLL: Duration = Duration::from_millis(100);
/// A trial that has not begun is cancelled when the command has not asked for so long.
const ABANDONED_AFTER: Duration = Duration::from_millis(LEASE_MS);

/// What follows when the process has stopped serving.
#[derive(Debug, Clone)]
enum Next {
    /// It supervises the trial of another binary.
    Supervise(Trial),
    /// It was on trial and exits. Its supervisor continues.
    Exit,
}

/// The upgrades of one process.
pub(crate) struct Upgrade {
    folder: Folder,
    pause: Pause,
    args: Args,
    digest: OnceCell<Digest>,
    next: watch::Sender<Option<Next>>,
    /// Set once a restart can no longer be cancelled.
    is_stopping: AtomicBool,
    /// During a trial and before a restart: whether a step or a remote command is running.
    is_busy: watch::Sender<bool>,
    /// Notified of each request.
    asked: Notify,
    /// Held during a step, so that two operators cannot both begin a trial.
    turn: tokio::sync::Mutex<()>,
}

/// What a new binary must be able to run.
struct Duties {
    role: &'static str,
    modules: Vec<String>,
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    task::spawn_blocking(work).await.map_err(|it| it.to_string())?.map_err(|it| it.to_string())
}

fn parse(sha256: &str) -> Result<Digest, String> {
    Digest::new(sha256).ok_or_else(|| format!("{sha256:.80} is not a SHA-256"))
}

impl Upgrade {
    /// Deletes the binaries that are no longer needed. The data folder must be locked.
    pub(super) fn open(data: &Path, args: Args) -> Arc<Self> {
        let folder = Folder::of(data);
        if !args.on_trial
            && let Err(error) = folder.keep_only(args.upgraded.as_ref())
        {
            tracing::warn!(%error, "cannot delete the binaries of earlier upgrades");
        }
        let digest = OnceCell::new_with(args.upgraded.clone());
        let ((next, is_stopping, is_busy, asked, turn), pause) = (<_>::default(), Pause::of(data));
        Arc::new(Self { folder, pause, args, digest, next, is_stopping, is_busy, asked, turn })
    }

    /// The file that keeps a member from raising the feature level.
    pub(super) fn level_hold(&self) -> PathBuf {
        self.folder.level_hold()
    }

    /// What executes the requests to a node that has this role and runs these modules.
    pub(super) fn upgrader(self: &Arc<Self>, role: &Role, modules: Vec<String>) -> Upgrader {
        let role = match role {
            Role::Member { .. } => "member",
            Role::Relay { .. } => "relay",
            Role::Leaf { .. } => "leaf",
        };
        let (upgrade, duties) = (self.clone(), Arc::new(Duties { role, modules }));
        // The command may have ended since it confirmed this binary.
        let unasked = self.clone();
        task::spawn(async move {
            sleep(SETTLED_AFTER).await;
            let _turn = unasked.turn.lock().await;
            unasked.settle().await;
        });
        Box::new(move |request| {
            let (upgrade, duties) = (upgrade.clone(), duties.clone());
            // A step is completed even if its request is dropped.
            let step = task::spawn(async move { upgrade.execute(request, &duties).await });
            Box::pin(async { step.await.map_err(|it| it.to_string())? })
        })
    }

    /// Keeps restarts, also that of a supervisor, from ending the node's running work.
    pub(super) fn follow_work(self: &Arc<Self>, shell: Shell) {
        let this = self.clone();
        task::spawn(async move {
            loop {
                if !this.args.on_trial {
                    this.restart_asked(true).await;
                }
                let (is_busy, folder) = (shell.is_busy().await, this.folder.clone());
                if this.is_busy.send_replace(is_busy) != is_busy
                    && this.args.on_trial
                    && let Err(error) = blocking(move || folder.set_busy(is_busy)).await
                {
                    tracing::warn!(%error, "cannot tell the supervisor of running work");
                }
                sleep(WORK_POLL).await;
            }
        });
    }

    async fn execute(
        &self,
        request: UpgradeRequest,
        duties: &Duties,
    ) -> Result<UpgradeState, String> {
        let _turn = self.turn.lock().await;
        self.asked.notify_waiters();
        let running = self.digest.get_or_try_init(|| blocking(own_digest)).await?;
        self.settle().await;
        let (folder, mut held) = (self.folder.clone(), 0);
        match request {
            UpgradeRequest::Show => {}
            UpgradeRequest::Piece { sha256, bytes, at, data } => {
                let blob = Blob { digest: parse(&sha256)?, bytes };
                let added = blocking(move || folder.add(&blob, at, &data)).await;
                held = added.map_err(|why| format!("cannot store the binary: {why}"))?;
            }
            UpgradeRequest::Try { sha256, timeout_ms, members_level } => {
                self.require_upgradable()?;
                let program = parse(&sha256)?;
                let identity = self.examine(&program).await?;
                identity
                    .admit(&duties.modules, (duties.role != "member").then_some(members_level))?;
                let holds_level = duties.role == "member" && identity.level > LEVEL;
                let is_installed = self.args.upgraded.is_none();
                let installed = is_installed.then(env::current_exe).and_then(Result::ok);
                blocking(move || folder.begin_trial(installed, holds_level)).await?;
                tracing::warn!(%program, version = identity.version, "restarting to try a binary");
                self.restart(Next::Supervise(Trial { program, level: identity.level, timeout_ms }));
            }
            UpgradeRequest::Confirm(sha256) => {
                self.require_trial(running, &sha256)?;
                blocking(move || File::create(folder.confirmation())).await?;
                self.restart(Next::Exit);
            }
            UpgradeRequest::Abort(sha256) => self.abort(running, &sha256).await?,
            UpgradeRequest::Lock(owner) => blocking(move || folder.lock(&owner)).await?,
            UpgradeRequest::Unlock(owner) => blocking(move || folder.unlock(&owner)).await?,
            UpgradeRequest::Finish => {
                self.require_settled()?;
                blocking(move || folder.release_level()).await?;
            }
        }
        let folder = self.folder.clone();
        let Record { failure, .. } = blocking(move || folder.read()).await?;
        Ok(UpgradeState {
            role: duties.role.to_owned(),
            arch: std::env::consts::ARCH.to_owned(),
            version: VERSION.to_owned(),
            sha256: running.to_string(),
            on_trial: self.args.on_trial,
            restarting: self.is_restarting(),
            failure: failure.filter(|_| !self.args.on_trial && !self.is_restarting()),
            held,
        })
    }

    /// Ends a trial, or cancels one that still waits for the node's running work.
    async fn abort(&self, running: &Digest, sha256: &str) -> Result<(), String> {
        let next = self.next.borrow().clone().filter(|_| !self.is_stopping.load(Ordering::SeqCst));
        if !matches!(next, Some(Next::Supervise(it)) if it.program.as_str() == sha256) {
            return self.require_trial(running, sha256).map(|()| self.restart(Next::Exit));
        }
        self.cancel_trial("it was cancelled before its restart").await
    }

    async fn cancel_trial(&self, why: &'static str) -> Result<(), String> {
        let folder = self.folder.clone();
        let recorded =
            blocking(move || folder.update(|it| it.failure = Some(why.to_owned()))).await;
        self.cancel_restart();
        tracing::info!(why, "the restart is cancelled");
        recorded
    }

    /// Cancels a trial that has yet to begin, once its command has stopped asking.
    async fn cancel_if_abandoned(&self) {
        loop {
            while timeout(ABANDONED_AFTER, self.asked.notified()).await.is_ok() {}
            let _turn = self.turn.lock().await;
            if !matches!(*self.next.borrow(), Some(Next::Supervise(_))) {
                continue;
            }
            if let Err(error) = self.cancel_trial("the command ended before its restart").await {
                tracing::warn!(%error, "cannot record that the trial is cancelled");
            }
            return;
        }
    }

    /// Records that this binary has started after its confirmation, so the node stays with it.
    async fn settle(&self) {
        let running = self.args.upgraded.clone().filter(|_| !self.args.on_trial);
        let (Some(running), folder) = (running, self.folder.clone()) else { return };
        if let Err(error) = blocking(move || folder.settle(&running)).await {
            tracing::warn!(%error, "cannot record that the upgrade is complete");
        }
    }

    fn require_settled(&self) -> Result<(), String> {
        if self.args.on_trial || self.is_restarting() {
            return Err("another upgrade is in progress there".to_owned());
        }
        Ok(())
    }

    /// Fails unless a trial may begin.
    fn require_upgradable(&self) -> Result<(), String> {
        self.require_settled()?;
        if self.pause.is_set() {
            return Err("its agent is paused; run `kraken agent resume` there".to_owned());
        }
        if !loader_arguments().is_empty() {
            return Err("it runs the binary of its boot image; build a new image".to_owned());
        }
        Ok(())
    }

    fn require_trial(&self, running: &Digest, sha256: &str) -> Result<(), String> {
        if self.args.on_trial && running.as_str() == sha256 && !self.is_restarting() {
            return Ok(());
        }
        Err("that binary is not on trial there".to_owned())
    }

    /// Verifies a received binary, asks it what it is, and has it check the configuration.
    async fn examine(&self, program: &Digest) -> Result<Identity, String> {
        let (folder, program) = (self.folder.clone(), program.clone());
        let path = blocking(move || {
            let path = folder.verified(&program)?;
            // Services start through it, also as other users.
            fs::set_permissions(&path, Permissions::from_mode(0o755)).map(|()| path)
        });
        let path = path.await.map_err(|why| format!("cannot use the binary: {why}"))?;
        // This binary has to start again if the other one fails.
        let own = check_config(Path::new(OWN_PROGRAM));
        let (identity, own, other) = tokio::join!(Identity::of(&path), own, check_config(&path));
        identity.and_then(|it| own.and(other).map(|()| it))
    }

    fn restart(&self, next: Next) {
        self.next.send_replace(Some(next));
    }

    /// Waits until a restart is asked for, or until none is.
    async fn restart_asked(&self, is_asked: bool) {
        drop(self.next.subscribe().wait_for(|it| it.is_some() == is_asked).await);
    }

    pub(super) fn is_restarting(&self) -> bool {
        self.next.borrow().is_some()
    }

    /// Returns when the process has to stop serving.
    pub(super) async fn restart_due(&self) {
        loop {
            self.restart_asked(true).await;
            let idle = async {
                sleep(REPLY_GRACE).await;
                drop(timeout(WORK_MAX, self.is_busy.subscribe().wait_for(|it| !it)).await);
                self.turn.lock().await
            };
            let _turn = tokio::select! {
                () = self.restart_asked(false) => continue,
                () = self.cancel_if_abandoned() => continue,
                turn = idle => turn,
            };
            if self.is_restarting() {
                return self.is_stopping.store(true, Ordering::SeqCst);
            }
        }
    }

    /// Withdraws a restart, as when the process was told to end and has to stay down.
    pub(super) fn cancel_restart(&self) {
        self.next.send_replace(None);
    }

    /// Once the process has stopped serving: becomes the supervisor of a trial, if one is due.
    pub(super) fn restart_if_asked(&self) -> Result<(), Failure> {
        let Some(Next::Supervise(trial)) = self.next.send_replace(None) else { return Ok(()) };
        let args = Args { supervise: Some(trial), ..self.args.clone() };
        Err(Failure::failed(format!("cannot restart: {}", args.exec(Path::new(OWN_PROGRAM)))))
    }
}
