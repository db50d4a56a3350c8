//! The module `service`: keeps processes running on a node as its Cfg says. What it is asked for,
//! how it starts again and what a process gets is told in `docs/modules/service.md`.
//!
//! # States, and which mutation leaves them
//!
//! | state | left by |
//! |---|---|
//! | STOP | Start |
//! | INIT | Start, Stop |
//! | RUN | Stop, Restart |
//! | OUTDATED | Refresh, Stop |
//! | DONE, FAILED | Start unless `held`; Stop |
//!
//! `Look` finds out what is unknown, `Limit` holds a running service to changed limits. A changed
//! spec makes the engine plan Stop, then Start. RUN and STOP are what Cfg can be made to reach.
//! A step that would stop a process to replace it fails first if the replacement cannot start.
//!
//! A service is held when `restart` leaves it as it has ended, for as long as its spec, the policy
//! and the boot are the same. How a process ended that was adopted from an earlier agent is not
//! told by the kernel: it counts as FAILED.
//!
//! # Processes
//!
//! Each service has a session of its own and, where the agent may make one, a control group (cgroup
//! version 2): then whatever it has started ends with it, and none of it runs beside the next
//! start. An agent may that is root, or whose unit has `Delegate=yes`. Elsewhere what belongs to a
//! service is told by its session, the mark KRAKEN_RUN in the environment, and by who has started
//! whom, as far as that was seen: the agent looks each 5 s. Only what clears its environment, opens
//! a session and is left by its parent between two looks can escape then.
//!
//! Limits need such a group and its controllers. The kernel gives those only where the agent is in
//! a group beside its services: `DelegateSubgroup=kraken-daemon` in its unit (systemd 254 or
//! later), or a container's topmost group. Where limits are not held the service runs, and the node
//! says so.
//!
//! A command of `ready/exec` runs as the service does: as its user, in its folder and group, with
//! its environment and limits. Both begin without what the agent itself was given: protection from
//! the out-of-memory killer, ignored signals, open files; as root they may open up to 524,288
//! files.
//!
//! The output goes through a pipe to a small process (`kraken-log`) that writes it into the log and
//! ends with the service, so that programs may open `/dev/stdout` as often as they like. A log that
//! is removed or renamed is begun anew. The service's record survives the agent (see `record`).
//!
//! The actor is restarted by the module host on a panic and on a change of its configuration;
//! nothing is lost by that: what runs is found by its record and adopted, by pid, start time and
//! boot id. It takes no process down with it: see [`Config::on_shutdown`] and [`stop_all()`].

pub(crate) mod begin;
mod ending;
mod keeper;
mod log;
pub(crate) mod members;
pub(crate) mod probe;
pub(crate) mod process;
mod record;
mod slot;
mod spawn;
pub(crate) mod spec;
pub mod stop_all;
mod taken;
pub(crate) mod tasks;
mod upkeep;
mod writer;

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use actix::{Actor, Context, Handler, ResponseFuture};
use kraken_actors::module::{
    ConfigureError, Factory, Inspect, Kit, Module, Mutate, MutateError, Poll, Stopping,
};
use kraken_engine::model::{
    id::Name,
    manifest::{Extension, From, Manifest, MutationSpec, PathSpec, To, Type},
    resource::{
        self,
        inspection::{Inspected, Inspection},
    },
    state::State,
};
use serde::Deserialize;

pub(crate) use self::{
    begin::begin,
    writer::{LOG_VARIABLE, write_log},
};
pub use self::{
    begin::exec_shim,
    stop_all::{StopAllError, stop_all},
};
use self::{keeper::Keeper, spec::Reader, upkeep::Upkeep};
use crate::runtime::cgroup::Place;
pub use crate::runtime::shim::{SHIM_ARGUMENT, offer_shim};

/// How long readiness may take unless Cfg says otherwise, in milliseconds.
pub const READY_TIMEOUT_MS_DEFAULT: u64 = 30_000;
/// The longest that Cfg may say, in milliseconds.
pub const READY_TIMEOUT_MS_MAX: u64 = 300_000;
/// The wait between two tries of a probe unless Cfg says otherwise, in milliseconds.
pub const READY_INTERVAL_MS_DEFAULT: u64 = 250;
/// The longest that Cfg may say, in milliseconds.
pub const READY_INTERVAL_MS_MAX: u64 = 60_000;
/// How long a stop may take before SIGKILL unless Cfg says otherwise, in milliseconds.
pub const STOP_GRACE_MS_DEFAULT: u64 = 10_000;
/// The longest that Cfg may say, in milliseconds.
pub const STOP_GRACE_MS_MAX: u64 = 120_000;
/// The size at which output is rotated unless Cfg says otherwise, in bytes.
pub const LOG_BYTES_DEFAULT: u64 = 10 << 20;
/// How many rotated files are kept unless Cfg says otherwise.
pub const LOG_FILES_DEFAULT: u64 = 4;

/// How often all services are looked at. Ends are seen at once, by watching.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How long a service has to end with its agent before SIGKILL: the module host waits but little
/// longer.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(3);
/// What is seen of a service, below `/services/*`.
const FACTS: [&str; 10] =
    ["state", "spec", "restarted", "limits", "pid", "sinceMs", "restarts", "held", "exit", "error"];
/// What a process is started with, below `/services/*`: the inputs of `spec`.
const SPEC_INPUTS: [&str; 6] = ["command", "args", "env/*", "folder", "user", "secrets/*"];
/// What a service may take of the machine, below `/services/*`: the inputs of `limits`.
const LIMITS: [&str; 3] = ["memoryMaxBytes", "cpuWeight", "tasksMax"];

/// The actor: a mailbox round a `Keeper`. Restarted by the module host; loses nothing.
pub struct Service {
    keeper: Arc<Keeper>,
    on_shutdown: OnShutdown,
    _upkeep: Upkeep,
}

/// The table `[modules.service]` of a node's configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// What becomes of the services when the agent is shut down in order; default `leave`.
    pub on_shutdown: OnShutdown,
    /// The command that calls [`exec_shim`]: a program and its arguments. Default: this program
    /// with [`SHIM_ARGUMENT`].
    pub shim: Option<Vec<String>>,
}

/// What becomes of the services when the agent is shut down in order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnShutdown {
    /// They run on and are adopted by the next agent.
    #[default]
    Leave,
    /// They are stopped; after 3 s by SIGKILL.
    Stop,
}

/// Whether this process ends only to start again at once.
static IS_RESTARTING: AtomicBool = AtomicBool::new(false);

impl OnShutdown {
    /// Leaves everything running at the next shutdown, which is a restart for an upgrade.
    #[doc(hidden)]
    pub fn suspend() {
        IS_RESTARTING.store(true, Ordering::SeqCst);
    }

    /// Whether the shutdown that is under way stops what the module runs.
    pub(crate) fn stops(self) -> bool {
        self == Self::Stop && !IS_RESTARTING.load(Ordering::SeqCst)
    }
}

impl Module for Service {
    type Config = Config;

    fn manifest() -> Manifest {
        let declaration = resource::ResourceType::new("services")
            .process()
            .refresh()
            .explicit_state()
            .yields_to("execs")
            .yields_to("files");
        let mut shared = declaration.extension();
        shared.paths.extend(declaration.watch_paths());
        let states = ["STOP", "INIT", "DONE", "FAILED"];
        let start_max = Duration::from_millis(READY_TIMEOUT_MS_MAX + STOP_GRACE_MS_MAX + 30_000);
        let start = MutationSpec::new("Start")
            .changes("/services/*/state", From::one_of(states), "RUN")
            .changes("/services/*/spec", From::Any, To::Cfg)
            .excludes("/services/*/held = true")
            .timeout(start_max)
            .cancellable();
        let restart = MutationSpec::new("Restart")
            .changes("/services/*/restarted", From::Any, To::Cfg)
            .changes("/services/*/spec", From::Any, To::Cfg)
            .requires("/services/*/state in {RUN, OUTDATED}")
            .timeout(start_max)
            .cancellable();
        let refresh = MutationSpec::new("Refresh")
            .changes("/services/*/state", "OUTDATED", "RUN")
            .timeout(start_max)
            .cancellable();
        let begun = ["RUN", "INIT", "OUTDATED", "DONE", "FAILED"];
        let stop = MutationSpec::new("Stop")
            .changes("/services/*/state", From::one_of(begun), "STOP")
            .timeout(Duration::from_millis(STOP_GRACE_MS_MAX + 30_000))
            .cost(Duration::from_millis(500))
            .cancellable();
        let look = MutationSpec::new("Look")
            .changes("/services/*/state", From::Unknown, "STOP")
            .timeout(Duration::from_secs(10))
            .cost(Duration::from_millis(50));
        let limit = MutationSpec::new("Limit")
            .changes("/services/*/limits", From::Any, To::Cfg)
            .requires("/services/*/state = RUN")
            .timeout(Duration::from_secs(10))
            .cost(Duration::from_millis(50));
        FACTS
            .iter()
            .fold(Manifest::new("service"), |manifest, fact| {
                manifest.discovers(&format!("/services/*/{fact}"))
            })
            .doc("Keeps processes running as configured.")
            .extension(inputs())
            .extension(discoveries())
            .extension(resource::extension("services"))
            .extension(shared)
            .mutation(start)
            .mutation(restart)
            .mutation(refresh)
            .mutation(stop)
            .mutation(limit)
            .mutation(look)
            .poll(POLL_INTERVAL)
    }

    fn factory() -> Factory {
        Factory::inspected::<Self>()
    }

    fn build(config: Config, kit: Kit) -> Result<Self, ConfigureError> {
        if config.shim.as_ref().is_some_and(Vec::is_empty) {
            return Err(ConfigureError::Invalid("shim: name a program".to_owned()));
        }
        let keeper = Keeper::new(kit, config.shim, Place::find())
            .map_err(|error| ConfigureError::Start(format!("cannot use its folder: {error}")))?;
        let keeper = Arc::new(keeper);
        let upkeep = Upkeep::start(keeper.clone())
            .map_err(|error| ConfigureError::Start(format!("cannot start a thread: {error}")))?;
        Ok(Self { keeper, on_shutdown: config.on_shutdown, _upkeep: upkeep })
    }

    fn shutdown(&mut self, why: Stopping) -> ResponseFuture<()> {
        let keeper = self.keeper.clone();
        let stops = self.on_shutdown.stops() && why == Stopping::Node;
        Box::pin(async move {
            if stops {
                keeper.shut_down(SHUTDOWN_GRACE).await;
            }
        })
    }
}

/// Checks what is asked of a service, as far as that can be told on any machine.
pub(crate) fn check(service: &Name, cfg: &State) -> Result<(), String> {
    let reader = Reader { node: service, service, data: Path::new("/"), cfg };
    reader.check().map_err(|error| error.to_string())
}

impl Actor for Service {
    type Context = Context<Self>;

    fn started(&mut self, _: &mut Self::Context) {
        self.keeper.adopt();
    }
}

impl Handler<Mutate> for Service {
    type Result = ResponseFuture<Result<(), MutateError>>;

    fn handle(&mut self, ask: Mutate, _: &mut Self::Context) -> Self::Result {
        let keeper = self.keeper.clone();
        Box::pin(async move { keeper.mutate(&ask).await })
    }
}

impl Handler<Poll> for Service {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, poll: Poll, _: &mut Self::Context) -> Self::Result {
        let keeper = self.keeper.clone();
        Box::pin(async move {
            // A node hosts itself; only nodes have services.
            if let Some(object) = poll.objects.first() {
                keeper.poll(object).await;
            }
        })
    }
}

impl Handler<Inspect> for Service {
    type Result = ResponseFuture<Result<Inspected, String>>;

    fn handle(&mut self, inspect: Inspect, _: &mut Self::Context) -> Self::Result {
        let keeper = self.keeper.clone();
        Box::pin(async move {
            let Inspection::Compare { prefixes, .. } = inspect.request else {
                return Err("nothing is saved of a service; roll its settings back".to_owned());
            };
            Ok(Inspected::Compared(keeper.preview(&inspect.node, prefixes).await))
        })
    }
}

fn text(path: &str, doc: &str) -> PathSpec {
    PathSpec::input(path, Type::Text).doc(doc)
}

fn texts(path: &str, doc: &str) -> PathSpec {
    PathSpec::input(path, Type::Texts).doc(doc)
}

fn ms(path: &str, min: i64, max: u64, doc: &str) -> PathSpec {
    let max = i64::try_from(max).unwrap_or(i64::MAX);
    PathSpec::input(path, Type::Int { min, max }).unit("ms").doc(doc)
}

fn signal(path: &str, doc: &str) -> PathSpec {
    let signals = ["SIGTERM", "SIGINT", "SIGQUIT", "SIGHUP", "SIGUSR1", "SIGUSR2", "SIGKILL"];
    PathSpec::input(path, Type::enum_of(signals)).doc(doc)
}

fn inputs() -> Extension {
    let restart = Type::enum_of(["ALWAYS", "ON_FAILURE", "NEVER"]);
    let memory = Type::Int { min: 1 << 20, max: 1 << 50 };
    let weight = Type::Int { min: 1, max: 10_000 };
    let tasks = Type::Int { min: 1, max: 1 << 22 };
    let extension = Extension::new("service")
        .path(text("/services/*/command", "The program: a name on PATH, or a file."))
        .path(texts("/services/*/args", "Its arguments; none by default."))
        .path(text("/services/*/env/*", "A variable of its environment."))
        .path(text("/services/*/secrets/*", "A variable that holds the secret of this name."))
        .path(text("/services/*/folder", "Its working folder; its own folder by default."))
        .path(text(
            "/services/*/user",
            "The user that it runs as, by name or number; the agent's by default.",
        ))
        .path(PathSpec::input("/services/*/memoryMaxBytes", memory).unit("bytes").doc(
            "The memory limit for all its processes; above it, one is killed. No limit by default.",
        ))
        .path(
            PathSpec::input("/services/*/cpuWeight", weight)
                .doc("Its share of busy processors beside other services; 100 by default."),
        )
        .path(
            PathSpec::input("/services/*/tasksMax", tasks)
                .doc("The maximum number of processes and threads; no limit by default."),
        )
        .path(
            PathSpec::input("/services/*/restart", restart)
                .doc("Whether it is restarted after it exits; ALWAYS by default."),
        )
        .path(text("/services/*/restartedAt", "Any change restarts it; `kraken restart` sets it."))
        .path(texts("/services/*/watch/restart", "Managed files whose change restarts it."))
        .path(texts("/services/*/watch/reload", "Managed files whose change reloads it."))
        .path(signal("/services/*/reload/signal", "The signal of a reload; SIGHUP by default."))
        .path(texts("/services/*/reload/exec", "The command of a reload, in place of a signal."));
    with_ends(extension)
}

/// Adds what says when a service is ready, how it is stopped, and what is kept of its output.
fn with_ends(extension: Extension) -> Extension {
    let bytes = Type::Int { min: 1 << 10, max: 1 << 30 };
    let files = Type::Int { min: 0, max: 100 };
    extension
        .path(texts("/services/*/ready/exec", "It is ready when this command exits with status 0."))
        .path(text("/services/*/ready/tcp", "It is ready when this host:port accepts connections."))
        .path(text(
            "/services/*/ready/http",
            "It is ready when this URL returns a status below 400.",
        ))
        .path(ms(
            "/services/*/ready/timeoutMs",
            1,
            READY_TIMEOUT_MS_MAX,
            "The readiness timeout; 30000 by default.",
        ))
        .path(ms(
            "/services/*/ready/intervalMs",
            10,
            READY_INTERVAL_MS_MAX,
            "The longest pause between two tries; 250 by default.",
        ))
        .path(signal("/services/*/stop/signal", "The first signal of a stop; SIGTERM by default."))
        .path(ms(
            "/services/*/stop/graceMs",
            0,
            STOP_GRACE_MS_MAX,
            "The time until SIGKILL; 10000 by default.",
        ))
        .path(
            PathSpec::input("/services/*/log/bytesMax", bytes)
                .unit("bytes")
                .doc("The size at which its output is rotated; 10 MiB by default."),
        )
        .path(
            PathSpec::input("/services/*/log/files", files)
                .doc("How many rotated files are kept; 4 by default."),
        )
}

fn discoveries() -> Extension {
    let state = Type::enum_of(["RUN", "STOP", "INIT", "OUTDATED", "DONE", "FAILED"]);
    let up = "/services/*/state in {RUN, INIT, OUTDATED}";
    let inputs = SPEC_INPUTS.map(|input| format!("/services/*/{input}"));
    let inputs: Vec<&str> = inputs.iter().map(String::as_str).collect();
    let limits = LIMITS.map(|limit| format!("/services/*/{limit}"));
    let limits: Vec<&str> = limits.iter().map(String::as_str).collect();
    let fact = |path: &str, value_type, doc: &str| PathSpec::fact(path, value_type).doc(doc);
    Extension::new("services")
        .path(
            PathSpec::new("/services/*/state", state)
                .absent("STOP")
                // A process that ends by itself is nobody who changes it back.
                .flaps_max(u32::MAX)
                .doc("Set to RUN or STOP; reports the actual state."),
        )
        .path(
            fact("/services/*/spec", Type::Text, "The digest of its settings at start.")
                .digest_of(&inputs)
                .known_while(up),
        )
        .path(
            fact("/services/*/restarted", Type::Text, "The digest of the last restart request.")
                .digest_of(&["/services/*/restartedAt"])
                .known_while(up),
        )
        .path(
            fact("/services/*/limits", Type::Text, "The digest of the limits applied to it.")
                .digest_of(&limits)
                .known_while(up),
        )
        .path(fact("/services/*/pid", Type::count(), "The id of its process.").known_while(up))
        .path(
            fact(
                "/services/*/sinceMs",
                Type::count(),
                "When it was started, since the Unix epoch.",
            )
            .unit("ms")
            .known_while(up),
        )
        .path(fact("/services/*/restarts", Type::count(), "How often it restarted after exiting."))
        .path(fact("/services/*/held", Type::Bool, "Whether it exited and is not restarted."))
        .path(fact("/services/*/exit", Type::Text, "How its last process exited."))
        .path(
            fact("/services/*/error", Type::Text, "Why it is FAILED.")
                .known_while("/services/*/state = FAILED"),
        )
}

#[cfg(test)]
mod tests;
