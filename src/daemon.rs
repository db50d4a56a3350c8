//! What `server` and `agent` have in common: arguments, configuration, the lock of the data folder,
//! the log, the actor system, and the ways in which a process is told to end.

pub(crate) mod agent;
mod backups;
pub(crate) mod boot;
mod identity;
pub(crate) mod init;
pub(crate) mod local;
pub(crate) mod peers;
mod permissions;
mod quorum;
pub(crate) mod reaper;
mod reload;
mod serial;
pub(crate) mod server;
mod traces;
pub(crate) mod upgrade;

use std::{
    fs::{self, File, TryLockError},
    future::Future,
    io::{self, IsTerminal, Read, Write},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::Context as _;
use futures_util::{FutureExt as _, future::OptionFuture};
use kraken_actors::{clock::Clock, node::Node, task};
use kraken_engine::model::id::Name;
use kraken_modules::{Plugins, node::service::OnShutdown};
use kraken_os::private;
use sd_notify::NotifyState;
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    sync::oneshot,
    time::{Instant, interval, timeout},
};
use tracing_subscriber::EnvFilter;

use self::upgrade::Upgrade;
use crate::{
    config::{Config, ConfigError, Environment, LogFormat, Overrides, data_folder, level, load},
    exit::{Exit, Failure},
    terminal::{console::Console, printable::guarded},
};

/// Other people's crates whose ordinary news are no news, unless `log.level` names them.
const QUIET: &str = "openraft=error";
/// Who signals a process and then its group, as timeout(1) does, has one request: what comes so
/// soon after the first is no second one.
const SAME_REQUEST: Duration = Duration::from_millis(500);
/// How long a process that has failed waits for its threads: they may wait for the disk that did.
const FAILED_END_MAX: Duration = Duration::from_secs(2);
/// The file that is locked as long as a process uses the data folder.
pub(crate) const LOCK_FILE: &str = "lock";

/// How a process that serves is configured.
#[derive(Debug, Clone, clap::Args)]
#[group(skip)]
pub(crate) struct Args {
    /// The configuration file; examples/kraken.toml documents each key
    #[arg(short, long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// The node's name (node.name)
    #[arg(long)]
    name: Option<String>,
    /// The data folder (node.data)
    #[arg(long, value_name = "FOLDER")]
    data: Option<String>,
    /// Set one key of the configuration; may be repeated
    #[arg(short, long, value_name = "TABLE.KEY=VALUE")]
    set: Vec<String>,
    /// Print the effective configuration and exit
    #[arg(long)]
    print_config: bool,
    /// Ends in good order when standard input is closed
    #[arg(long, hide = true)]
    exit_with_parent: bool,
    #[command(flatten)]
    upgrade: upgrade::Args,
}

impl Args {
    /// Fails if this program would refuse the configuration at its start.
    fn check(&self, plugins: Plugins) -> Result<(), Failure> {
        let (overrides, _) = self.overrides().map_err(misconfigured)?;
        let config = load(self.config.as_deref(), overrides).map_err(misconfigured)?;
        config.name().map_err(misconfigured)?;
        level::filter(&config.log.level).map_err(Failure::usage)?;
        // A trial would convert the data, which the previous binary could then not take back.
        if kraken_raft::needs_rewrite(&config.node.data.join(server::RAFT_FOLDER)) {
            return Err(Failure::failed(
                "members of this release and of the running one cannot form a quorum; stop all \
                 members, install the new binary and start them, as the page \"Upgrade\" describes",
            ));
        }
        agent::Modules::of(&config, plugins).map(drop)
    }

    /// What the environment and the flags set, and which variables are passed over.
    pub(crate) fn overrides(&self) -> Result<(Overrides, Vec<String>), ConfigError> {
        let Environment { mut overrides, strange } = Environment::read(std::env::vars_os())?;
        for (flag, key, value) in
            [("--name", "node.name", &self.name), ("--data", "node.data", &self.data)]
        {
            if let Some(value) = value {
                overrides.push(flag, key, value);
            }
        }
        for typed in &self.set {
            overrides.push_typed("--set", typed)?;
        }
        Ok((overrides, strange))
    }
}

/// A process that is about to serve: it is configured, logs, and has its data folder to itself.
pub(crate) struct Daemon {
    /// The configuration.
    pub(crate) config: Config,
    /// The node's name.
    pub(crate) name: Name,
    /// The node's clock.
    pub(crate) clock: Clock,
    /// How it was started.
    pub(crate) args: Args,
    /// Replaces its program.
    upgrade: Arc<Upgrade>,
    _lock: File,
}

impl Daemon {
    /// Prepares to serve, or becomes the program that an upgrade has installed. Returns `None` if
    /// only the configuration was asked for, or the process was stopped during a trial.
    pub(crate) fn prepare(args: Args, console: &Console) -> Result<Option<Self>, Failure> {
        let data = data_folder(args.config.as_deref(), args.overrides().map_err(misconfigured)?.0);
        if data.is_some_and(|data| upgrade::launch(&data, &args.upgrade, console).is_break()) {
            return Ok(None);
        }
        let (overrides, strange) = args.overrides().map_err(misconfigured)?;
        for strange in &strange {
            console.note(strange);
        }
        let mut config = load(args.config.as_deref(), overrides).map_err(misconfigured)?;
        let name = config.name().map_err(misconfigured)?;
        if args.print_config {
            config.old.serve = Some(config.serves_old());
            config.node.name = Some(name);
            console.print(config.to_string())?;
            return Ok(None);
        }
        let lock = lock(&config.node.data)?;
        start_log(&config)?;
        permissions::tighten(&config.node.data);
        let upgrade = Upgrade::open(&config.node.data, args.upgrade.clone());
        Ok(Some(Self { config, name, clock: Clock::new(), args, upgrade, _lock: lock }))
    }

    /// Tells systemd that the process ends. A restart for an upgrade is no end, to systemd or to
    /// the services.
    fn announce_end(&self) {
        let is_restart = self.upgrade.is_restarting();
        if is_restart {
            OnShutdown::suspend();
        }
        tell_systemd(if is_restart { NotifyState::Watchdog } else { NotifyState::Stopping });
    }

    /// Begins to listen for requests to end.
    pub(crate) fn endings(&self) -> Result<Endings, Failure> {
        let endings = Endings::listen(self.args.exit_with_parent)?;
        Ok(Endings { upgrade: Some(self.upgrade.clone()), ..endings })
    }
}

/// Runs a future within an actor system. By default it has a worker thread for each core.
pub(crate) fn run<T>(
    workers: Option<usize>,
    serve: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if let Some(count) = workers {
        builder.worker_threads(count);
    }
    let runtime =
        builder.thread_name("kraken").enable_all().build().context("cannot start threads")?;
    let runtime = Arc::new(runtime);
    let served = actix_rt::System::with_tokio_rt(|| runtime.clone()).block_on(serve.boxed_local());
    if served.is_err()
        && let Some(runtime) = Arc::into_inner(runtime)
    {
        runtime.shutdown_timeout(FAILED_END_MAX);
    }
    served
}

/// A mistake of who started this process, like one on the command line.
fn misconfigured(error: ConfigError) -> Failure {
    Failure::from(anyhow::Error::new(error)).exiting(Exit::Usage)
}

/// Makes a data folder and takes it for this process alone, as long as the file is open. The file
/// names the process.
pub(crate) fn lock(data: &Path) -> Result<File, Failure> {
    let named = || format!("cannot use the data folder {}", data.display());
    private::create_folder_with(data, private::TRAVERSABLE).with_context(named)?;
    let file = private::options().create(true).append(true).open(data.join(LOCK_FILE));
    let mut file = file.with_context(named)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            return Err(Failure::failed(format!(
                "the data folder {} is in use by another process",
                data.display()
            ))
            .hint("stop that process first, or choose another folder with --data"));
        }
        Err(TryLockError::Error(error)) => {
            return Err(anyhow::Error::new(error).context(named()).into());
        }
    }
    let written = file.set_len(0).and_then(|()| write!(file, "{}", std::process::id()));
    written.with_context(named)?;
    Ok(file)
}

/// The process that has a data folder to itself, if one has.
pub(crate) fn holder(data: &Path) -> Option<i32> {
    let file = File::open(data.join(LOCK_FILE)).ok()?;
    match file.try_lock_shared() {
        Err(TryLockError::WouldBlock) => {
            let pid = fs::read_to_string(data.join(LOCK_FILE)).ok()?.parse().ok();
            // Smaller numbers mean whole groups of processes to a signal.
            pid.filter(|pid| *pid > 1)
        }
        Ok(()) | Err(TryLockError::Error(_)) => None,
    }
}

/// Sends the log to standard error.
fn start_log(config: &Config) -> Result<(), Failure> {
    let level = level::filter(&config.log.level).map_err(Failure::usage)?;
    let level = EnvFilter::try_new(format!("{QUIET},{level}")).context("log.level")?;
    let is_terminal = io::stderr().is_terminal();
    let log = tracing_subscriber::fmt()
        .with_env_filter(level)
        .with_writer(move || Guarded { has_colour: is_terminal })
        .with_ansi(is_terminal);
    let started = match config.log.format {
        LogFormat::Text => log.try_init(),
        LogFormat::Json => log.json().try_init(),
    };
    started.map_err(|error| Failure::failed(format!("cannot start the log: {error}")))
}

/// Standard error, which gets each line of the log at once and nothing that a terminal would obey.
struct Guarded {
    has_colour: bool,
}

impl Write for Guarded {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        io::stderr().write_all(guarded(&text, self.has_colour).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// The ways in which a process is told to end in good order.
pub(crate) struct Endings {
    terminate: Signal,
    interrupt: Signal,
    orphaned: oneshot::Receiver<()>,
    /// May ask for a restart, once.
    upgrade: Option<Arc<Upgrade>>,
    /// When the first of them happened.
    first: Option<Instant>,
    /// Kept where nothing else could raise it, so that it is never taken for raised.
    _unraised: Option<oneshot::Sender<()>>,
}

impl Endings {
    /// Takes SIGTERM and SIGINT and, where asked to, watches standard input.
    pub(crate) fn listen(with_parent: bool) -> Result<Self, Failure> {
        let (gone, orphaned) = oneshot::channel();
        let unraised = if with_parent {
            // A thread of its own: tokio's would hold up the end of the runtime.
            std::thread::Builder::new()
                .name("parent".to_owned())
                .spawn(move || {
                    await_end_of_input();
                    gone.send(()).ok();
                })
                .context("cannot start a thread")?;
            None
        } else {
            Some(gone)
        };
        Ok(Self {
            terminate: signal(SignalKind::terminate()).context("cannot handle SIGTERM")?,
            interrupt: signal(SignalKind::interrupt()).context("cannot handle SIGINT")?,
            orphaned,
            upgrade: None,
            first: None,
            _unraised: unraised,
        })
    }

    /// Waits until one of them happens and says which. What follows the first at once is the same
    /// request again, and passed over. Cancel safe.
    pub(crate) async fn next(&mut self) -> &'static str {
        loop {
            let upgrade = self.upgrade.clone();
            let restart = OptionFuture::from(upgrade.as_ref().map(|it| it.restart_due()));
            let why = tokio::select! {
                Some(()) = restart => {
                    self.upgrade = None;
                    return "an upgrade";
                }
                _ = self.terminate.recv() => "SIGTERM",
                _ = self.interrupt.recv() => "SIGINT",
                _ = &mut self.orphaned, if !self.orphaned.is_terminated() => "the parent is gone",
            };
            if let Some(upgrade) = self.upgrade.take() {
                upgrade.cancel_restart();
            }
            match self.first {
                Some(first) if first.elapsed() < SAME_REQUEST => {}
                Some(_) => return why,
                None => {
                    self.first = Some(Instant::now());
                    return why;
                }
            }
        }
    }

    /// Does the last work, unless one is told a second time.
    pub(crate) async fn within<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Failure> {
        tokio::select! {
            done = work => Ok(done),
            why = self.next() => Err(Failure::failed(format!("exiting at once: {why} again"))),
        }
    }
}

fn await_end_of_input() {
    let (mut input, mut byte) = (io::stdin().lock(), [0]);
    loop {
        match input.read(&mut byte) {
            Ok(0) => return,
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => return,
        }
    }
}

/// Tells systemd, if it has started this process. What it cannot be told is no reason to end.
pub(crate) fn tell_systemd(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "cannot notify systemd");
    }
}

/// Answers systemd's watchdog, if there is one, as long as the node's actors answer.
pub(crate) fn keep_watchdog(node: &Node) {
    let Some(limit) = sd_notify::watchdog_enabled() else { return };
    let beat = (limit / 3).max(Duration::from_millis(100));
    let observe = node.observer();
    task::spawn(async move {
        let mut beats = interval(beat);
        loop {
            beats.tick().await;
            if timeout(beat, observe()).await.is_ok() {
                tell_systemd(NotifyState::Watchdog);
            } else {
                tracing::warn!("the actors do not answer");
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use nix::sys::signal::{Signal::SIGTERM, raise};

    use super::*;

    #[test]
    fn a_process_that_has_failed_ends_though_a_thread_hangs() {
        let (release, hang) = std::sync::mpsc::sync_channel(1);
        let ended = run::<()>(None, async {
            let (begins, begun) = oneshot::channel();
            let hangs = move || (begins.send(()), hang.recv_timeout(Duration::from_mins(1)));
            drop(tokio::task::spawn_blocking(hangs));
            begun.await.unwrap();
            Err(Failure::failed("the disk has failed"))
        });
        assert!(ended.is_err());
        assert_eq!(release.send(()), Ok(()), "the thread was waited for");
    }

    #[tokio::test]
    async fn a_signal_that_is_sent_twice_at_once_is_one_request() {
        let mut endings = Endings::listen(false).unwrap();
        raise(SIGTERM).unwrap();
        assert_eq!(endings.next().await, "SIGTERM");
        raise(SIGTERM).unwrap();
        assert!(timeout(SAME_REQUEST / 5, endings.next()).await.is_err(), "it counts again");
        // Later it is meant.
        endings.first = Instant::now().checked_sub(SAME_REQUEST);
        raise(SIGTERM).unwrap();
        let failure = endings.within(std::future::pending::<()>()).await.unwrap_err();
        assert_eq!(failure.words().as_deref(), Some("exiting at once: SIGTERM again"));
    }
}
