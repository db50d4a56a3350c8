//! The module `host`: what the machine of a node is made of and how it is, from `/proc` and `/sys`.
//! It changes nothing.
//!
//! A fleet is told of changes, so what moves all the time is told in steps: a value is kept until
//! the measured one has left it by more than three quarters of a step.
//!
//! It also sees `/arch`, `/platform` (as `debian 12`) and, of a machine that a member has booted,
//! `/image` and `/boot/spec`, which every node has (see [`base`](crate::base())).
//!
//! Disks are the kernel's block devices but loops, memory and drives without a medium. Mounts are
//! file systems of disks, once each under their shortest mount point, whose `/` are written as `:`
//! (`/var/lib` is `:var:lib`, and `/` is `:`), and the root whatever it is. A sensor is named for
//! its chip and its label, or for its thermal zone; a second one of the same name ends in `.2`.
//!
//! The actor is restarted by the module host; what it then forgets is only where within a step a
//! value was. Disks, mounts, interfaces and sensors that are gone turn unknown, also those that an
//! earlier agent has seen.

mod facts;
mod machine;
mod parse;
mod room;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use actix::{Actor, Context, Handler, ResponseFuture};
use kraken_actors::{
    module::{ConfigureError, Kit, Module, Mutate, MutateError, Poll, Reporter},
    task,
};
use kraken_engine::model::{
    boot::{BOOT_ID_FILE, IMAGE, SPEC},
    manifest::{Extension, Manifest, PathSpec, Type},
    path::{Path, Pattern},
    resource::RESOURCE_EXTENSION,
    upgrade::VERSION_PATH,
    value::Value,
};
use serde::Deserialize;
use tokio::{
    sync::Mutex,
    time::{Instant, timeout},
};

use self::{facts::Shown, machine::Machine};
use super::thermal::{Assessor, HALT_READING};
use crate::runtime::mounts::Mounts;

/// How often the machine is looked at.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// How long a look is waited for: a disk that hangs must not hold the module.
const LOOK_MAX: Duration = Duration::from_secs(10);
/// What the kernel says of an interface, in our words.
const STATES: [&str; 6] = ["UP", "DOWN", "LOWER_LAYER_DOWN", "DORMANT", "TESTING", "NOT_PRESENT"];

/// The prefix of the facts about the distribution.
const DISTRIBUTION: &str = "/host/distribution/";
/// The version of this program.
static VERSION: OnceLock<&str> = OnceLock::new();

/// What is seen here and declared for every node.
const BASE_PATHS: [&str; 4] = ["/arch", "/platform", IMAGE, SPEC];

/// The actor: a mailbox round a machine.
pub struct Host {
    machine: Arc<Machine>,
    reporter: Reporter,
    /// What was reported last; held while a look runs, so that looks that hang do not pile up.
    shown: Arc<Mutex<(Shown, Assessor)>>,
    /// What this module may report.
    ours: Arc<[Pattern]>,
}

/// The table `[modules.host]` of a node's configuration.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The folder in which `proc`, `sys` and `etc` are found, and below which file systems are
    /// measured; for an agent in a container that has the machine's own mounted elsewhere.
    /// Default: `/`.
    pub root: PathBuf,
}

impl Default for Config {
    fn default() -> Self {
        Self { root: PathBuf::from("/") }
    }
}

impl Module for Host {
    type Config = Config;

    fn manifest() -> Manifest {
        let (paths, software) = (paths(), software_paths());
        paths
            .iter()
            .map(|path| path.path.as_str())
            .chain(BASE_PATHS)
            .chain(software.iter().map(|path| path.path.as_str()))
            .fold(Manifest::new("host"), Manifest::discovers)
            .doc("Discovers a machine's hardware and its condition.")
            .extension(Extension { paths, ..Extension::new("host") })
            .extension(Extension { paths: software, ..Extension::new(RESOURCE_EXTENSION) })
            .poll(POLL_INTERVAL)
    }

    fn build(config: Config, kit: Kit) -> Result<Self, ConfigureError> {
        let proc = config.root.join("proc");
        if !proc.is_dir() {
            return Err(ConfigureError::Start(format!("root: no folder {}", proc.display())));
        }
        let ours = Self::manifest().discovers;
        Ok(Self {
            machine: Arc::new(Machine::new(config.root)),
            reporter: kit.reporter,
            shown: Arc::default(),
            ours: ours.iter().filter_map(|text| Pattern::new(text).ok()).collect(),
        })
    }
}

impl Actor for Host {
    type Context = Context<Self>;
}

impl Handler<Mutate> for Host {
    type Result = ResponseFuture<Result<(), MutateError>>;

    fn handle(&mut self, ask: Mutate, _: &mut Self::Context) -> Self::Result {
        let text = format!("module host has no mutation {}", ask.mutation);
        Box::pin(async { Err(MutateError::permanent(text)) })
    }
}

impl Handler<Poll> for Host {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, poll: Poll, _: &mut Self::Context) -> Self::Result {
        // A node hosts itself; only nodes are machines.
        let Some(object) = poll.objects.first().cloned() else { return Box::pin(async {}) };
        let (machine, shown, ours) = (self.machine.clone(), self.shown.clone(), self.ours.clone());
        let look = self.reporter.look();
        Box::pin(async move {
            let Ok(mut kept) = shown.try_lock_owned() else {
                return tracing::warn!("the machine is still being inspected");
            };
            let rooms = machine.rooms(&Mounts::of_process()).await;
            let looking = task::spawn_blocking(move || {
                let (shown, assessor) = &mut *kept;
                for (path, value) in &object.dsc {
                    if ours.iter().any(|pattern| pattern.matches(path).is_some()) {
                        shown.entry(path.clone()).or_insert_with(|| value.clone());
                    }
                }
                let mut found = machine.read(shown, rooms);
                found.put(VERSION_PATH, VERSION.get().copied());
                found.assess(assessor, &object, Instant::now());
                let (now, values) = facts::compare(shown, found);
                *shown = now;
                (object.uid, values)
            });
            match timeout(LOOK_MAX, looking).await {
                Ok(Ok((uid, values))) => look.saw(uid, values).await,
                Ok(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                Ok(Err(_)) => {}
                Err(_) => tracing::warn!("inspecting the machine takes more than {LOOK_MAX:?}"),
            }
        })
    }
}

/// What the machine is made of, for whoever runs no agent on it. Blocks.
pub fn inventory() -> BTreeMap<Path, Value> {
    let nothing = Shown::new();
    facts::compare(&nothing, Machine::new("/".into()).read(&nothing, Vec::new())).0
}

fn paths() -> Vec<PathSpec> {
    let fact = |path: &str, value_type: Type, doc: &str| {
        PathSpec::fact(&format!("/host/{path}"), value_type).doc(doc)
    };
    let text = |path: &str, doc: &str| fact(path, Type::Text, doc);
    let count = |path: &str, unit: &str, doc: &str| fact(path, Type::count(), doc).unit(unit);
    let percent = Type::Int { min: 0, max: 100 };
    let celsius = Type::Int { min: -273, max: 1_000 };
    let state = Type::enum_of(STATES);
    let [thermal_state, hot_sensors] = Assessor::paths("/host");
    vec![
        text("name", "The machine's host name."),
        fact("addresses", Type::Texts, "Its IPv4 addresses, without loopback and link-local ones."),
        text("arch", "The processor architecture that the agent is built for."),
        text("serial", "The machine's serial number, where the agent is root."),
        text("vendor", "The machine's vendor."),
        text("model", "Its model name."),
        text("gpus/*/id", "Vendor and device of a graphics processor, as 10de:20b0."),
        text("kernel", "The kernel's release."),
        text("os", "The distribution's name and version."),
        text("bootId", "An id that changes at each boot."),
        count("bootedMs", "ms", "When it was booted, since the Unix epoch."),
        fact("cpu/count", Type::count(), "Processors that are online."),
        text("cpu/model", "The model of the first processor."),
        count("memory/totalBytes", "bytes", "The memory that the kernel manages."),
        count("memory/availableBytes", "bytes", "Available memory, rounded to 5 %."),
        fact("load/1m", Type::Float, "Load average of one minute, in steps."),
        count("disks/*/sizeBytes", "bytes", "The size of a disk."),
        text("disks/*/model", "The model of a disk."),
        fact("disks/*/rotational", Type::Bool, "Whether a disk is rotational."),
        count("mounts/*/sizeBytes", "bytes", "The size of a file system."),
        fact("mounts/*/usedPercent", percent, "The space used, rounded to 5 %.").unit("%"),
        text("mounts/*/error", "Why a file system is not measured."),
        fact("interfaces/*/state", state, "The link state of an interface."),
        text("interfaces/*/mac", "The hardware address of an interface."),
        count("interfaces/*/mtu", "bytes", "The MTU of an interface."),
        count("interfaces/*/speedMbps", "Mbit/s", "The speed of an interface's link."),
        fact("temperatures/*/celsius", celsius, "A sensor's temperature, to 5 °C.").unit("°C"),
        thermal_state,
        hot_sensors,
        PathSpec::fact(HALT_READING, Type::Float)
            .unit("°C")
            .doc("The reading that has reached thermal/haltCelsius."),
        fact("skipped", Type::count(), "Items left out because of an invalid name or a limit."),
    ]
}

/// The facts about the distribution and the version of Kraken.
fn software_paths() -> Vec<PathSpec> {
    let facts = [
        ("id", "The distribution, as debian or rocky."),
        ("family", "debian, rhel or suse for those and their derivatives; else its id."),
        ("version", "Its version, as 12.5 or 24.04."),
        ("codename", "The name of that version, as bookworm."),
    ];
    let fact = |(key, doc)| PathSpec::fact(&format!("{DISTRIBUTION}{key}"), Type::Text).doc(doc);
    let version = PathSpec::fact(VERSION_PATH, Type::Text).doc("The version of its Kraken.");
    facts.into_iter().map(fact).chain([version]).collect()
}

/// Sets the version that this process reports. Only the program knows its commit.
pub fn set_version(version: &'static str) {
    VERSION.get_or_init(|| version);
}

/// The value of `/host/bootId` on this machine.
pub(crate) fn boot_id() -> String {
    let files = [BOOT_ID_FILE, "/proc/sys/kernel/random/boot_id"];
    files
        .iter()
        .find_map(|file| std::fs::read_to_string(file).ok())
        .unwrap_or_default()
        .trim()
        .to_owned()
}

#[cfg(test)]
mod tests;
