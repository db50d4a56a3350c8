//! The module `power`: switches machines through whatever their hardware has for that, and tells
//! how far they are. Always there, and idle where no node's Cfg names a `/power/driver`; nodes that
//! name none are left to [`sim`](crate::sim) or to modules of one's own.
//!
//! Only what is seen counts: after an order the power is read until it is as ordered, and a machine
//! has booted when its agent is attached and tells of another boot than the one that was ended.
//!
//! # Paths of kind `node`
//!
//! | path | values | meaning |
//! |---|---|---|
//! | `/power/driver` | command, ipmi, powerapi, powerman, qemu, redfish | what switches it |
//! | `/power/address` | host:port | where its BMC or switch is reached; with `qemu` its MAC |
//! | `/power/plug` | text | what it is called there; the node's name where absent |
//! | `/power/secret` | text | the name of a secret in `[modules.power.secrets]` |
//! | `/power/graceMs` | ms | how long its system may take to end before it is switched off |
//! | `/power/requestTimeoutMs`, `switchTimeoutMs`, `bootTimeoutMs` | ms | for slow hardware |
//! | `/power/light` | ON, OFF | the light by which people find it |
//!
//! What the parent sees: `/physState`, `/runState`, and of `/power` the paths `bmc` (REACHED;
//! SILENT after three looks without an answer; REFUSED), `error` (its words), `hold` (BUSY while
//! the attached agent says `/busy`) and `endedBoot` (the boot that the last order has ended).
//!
//! # Mutations, decided by the leader, carried out by the parent or a member
//!
//! They are those of `sim`, except that PowerOff starts from any known state and never leads to a
//! power cycle, and besides
//!
//! | mutation | changes |
//! |---|---|
//! | LookImage, LookSpec | image, boot/spec: unknown to what is asked (whatever the machine says) |
//! | Light | power/light: any to what is asked |
//!
//! Both are forgotten without power, so that the planner finds "off, on, boot" for another image.
//! All but the looks exclude a BMC that is silent or refuses us, PowerOff a machine that is on
//! hold.
//!
//! # Configuration, `[modules.power]`
//!
//! `command`: the program of the driver `command`, with its first arguments. `secrets.<name>`: a
//! `user` and a `password_file`. `qemu`: the `folder` of virtual machines, the URLs `boot` below
//! which their scripts are or the `bridge` that they are on, their `firmware` if it is no BIOS,
//! `memory_mib` of each, 512 unless said, and `on_shutdown` as services have it.
//!
//! Restarted by the module host on a panic and on a changed configuration. What it then forgets is
//! how many looks were missed, and that a secret was refused.

mod address;
mod command;
mod config;
pub mod console;
mod driver;
mod ipmi;
mod measured;
mod observation;
mod powerapi;
mod powerman;
pub mod qemu;
mod queues;
mod redfish;
mod switch;
#[cfg(test)]
mod tests;
mod tracked;

use std::{sync::Arc, time::Duration};

use actix::{Actor, Context, Handler, ResponseFuture};
use futures_util::future::join_all;
use kraken_actors::module::{ConfigureError, Kit, Module, Mutate, MutateError, Poll, Stopping};
use kraken_engine::model::{
    boot::{IMAGE, SPEC, STAGE},
    manifest::{
        Context as Lane, Extension, From, Manifest, MutationSpec, PathSpec, SeenBy, To, Type,
    },
};
use tokio::time::timeout;

pub(crate) use self::driver::Drivers;
pub use self::{
    config::{Config, SecretFile},
    driver::{Driver, Failure, Machine, Order, Reading, Secret},
    measured::{Measured, Quantity},
};
use self::{qemu::Qemu, switch::Switch};
use crate::{
    base::{DRIVER, PHYS, RUN},
    node::thermal::Assessor,
};

/// How often all machines are looked at. What happens to one is looked at soon after.
const POLL_INTERVAL: Duration = Duration::from_mins(1);
/// How far apart looks begin that are due together, where there is time for that.
const LOOK_APART: Duration = Duration::from_millis(10);
/// How long looks are waited for; those that take longer go on.
const LOOKS_MAX: Duration = Duration::from_secs(3);
/// How long one request may take by default, unless its driver has another default, and at most.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const REQUEST_TIMEOUT_MAX: Duration = Duration::from_mins(5);
/// How long an order is retried, and how long it may then take effect, by default and at most.
const SWITCH_TIMEOUT: Duration = Duration::from_mins(2);
const SWITCH_TIMEOUT_MAX: Duration = Duration::from_mins(5);
/// How long a machine may take from power to its agent, by default and at most.
const BOOT_TIMEOUT: Duration = Duration::from_mins(10);
const BOOT_TIMEOUT_MAX: Duration = Duration::from_hours(1);
/// How long a system may take to end, unless Cfg says otherwise, and at most.
const GRACE: Duration = Duration::from_mins(1);
const GRACE_MAX: Duration = Duration::from_mins(10);
/// What the exchanges of a step may take, besides its retries and waits.
const STEP_MAX: Duration = Duration::from_mins(2);

/// What BMCs measure.
const MEASURED: [&str; 4] = ["/bmc/temperatures/*", "/bmc/fans/*", "/bmc/watts", "/bmc/health"];
const ADDRESS: &str = "/power/address";
const PLUG: &str = "/power/plug";
const SECRET: &str = "/power/secret";
const GRACE_MS: &str = "/power/graceMs";
const REQUEST_TIMEOUT_MS: &str = "/power/requestTimeoutMs";
const SWITCH_TIMEOUT_MS: &str = "/power/switchTimeoutMs";
const BOOT_TIMEOUT_MS: &str = "/power/bootTimeoutMs";
const BOOT_ERROR: &str = "/power/bootError";
const SENSOR_ERROR: &str = "/bmc/error";
const LIGHT: &str = "/power/light";
const BMC: &str = "/power/bmc";
const ERROR: &str = "/power/error";
const HOLD: &str = "/power/hold";
const ENDED_BOOT: &str = "/power/endedBoot";

/// The actor: a mailbox round the switch.
pub struct Power {
    switch: Arc<Switch>,
    /// Its virtual machines may end with this member.
    qemu: Option<Qemu>,
}

impl Power {
    /// The module with the built-in drivers and `drivers`.
    pub(crate) fn with_drivers(config: Config, kit: Kit, mut drivers: Drivers) -> Self {
        drivers.extend(driver::drivers(&config, &kit.data));
        let qemu = config.qemu.clone();
        Self { switch: Arc::new(Switch::new(config, kit.reporter, drivers)), qemu }
    }
}

impl Module for Power {
    type Config = Config;

    fn manifest() -> Manifest {
        let discovered = [PHYS, RUN, STAGE, LIGHT, BMC, ERROR, BOOT_ERROR, HOLD, ENDED_BOOT];
        let sensors = measured().paths;
        let discovered =
            discovered.into_iter().chain(sensors.iter().map(|spec| spec.path.as_str()));
        let manifest = mutations().into_iter().fold(Manifest::new("power"), Manifest::mutation);
        let manifest = discovered.fold(manifest, Manifest::discovers);
        manifest
            .doc("Switches machines through their BMCs, power switches or hypervisors.")
            .extension(extension())
            .extension(measured())
            .poll(POLL_INTERVAL)
    }

    fn build(config: Config, kit: Kit) -> Result<Self, ConfigureError> {
        Ok(Self::with_drivers(config, kit, Drivers::new()))
    }

    fn shutdown(&mut self, why: Stopping) -> ResponseFuture<()> {
        let ends = self.qemu.as_ref().and_then(Qemu::ends).filter(|_| why == Stopping::Node);
        let switch = self.switch.clone();
        Box::pin(async move {
            drop(timeout(LOOKS_MAX, switch.close()).await);
            let Some(folder) = ends else { return };
            if let Err(error) = qemu::end_all(&folder).await {
                tracing::warn!(%error, "machines are left running");
            }
        })
    }
}

impl Actor for Power {
    type Context = Context<Self>;
}

impl Handler<Mutate> for Power {
    type Result = ResponseFuture<Result<(), MutateError>>;

    fn handle(&mut self, ask: Mutate, _: &mut Self::Context) -> Self::Result {
        let switch = self.switch.clone();
        Box::pin(async move {
            tokio::select! {
                biased;
                () = ask.cancel.cancelled() => Err(MutateError::Cancelled),
                outcome = switch.mutate(&ask) => outcome,
            }
        })
    }
}

impl Handler<Poll> for Power {
    type Result = ResponseFuture<()>;

    /// Waits a while and no longer: one that is slow must not keep others from being looked at.
    fn handle(&mut self, poll: Poll, _: &mut Self::Context) -> Self::Result {
        let switched = poll.objects.into_iter().filter(|object| object.cfg(DRIVER).is_some());
        let switched: Vec<_> = switched.collect();
        let apart =
            LOOK_APART.min(POLL_INTERVAL / 2 / u32::try_from(switched.len()).unwrap_or(1).max(1));
        let look = |(place, object)| self.switch.clone().spawn_look(object, apart * place);
        let looks = join_all((0..).zip(switched).map(look).collect::<Vec<_>>());
        Box::pin(async {
            drop(timeout(LOOKS_MAX, looks).await);
        })
    }
}

fn extension() -> Extension {
    let ours = |spec: PathSpec, doc: &str| spec.seen_by(SeenBy::Parent).doc(doc);
    let text = |path: &str, doc: &str| PathSpec::input(path, Type::Text).doc(doc);
    let time = |path: &str, min, max: Duration| {
        let max = i64::try_from(max.as_millis()).unwrap_or(i64::MAX);
        PathSpec::input(path, Type::Int { min, max }).unit("ms")
    };
    Extension::new("power")
        .path(kraken_engine::decide::quorum_guard::path_spec())
        .path(text(ADDRESS, "The host:port of its BMC or switch; with qemu, its MAC."))
        .path(text(PLUG, "The machine's name at that address; the node's name by default."))
        .path(text(SECRET, "The name of the secret with the login credentials."))
        .path(
            time(GRACE_MS, 0, GRACE_MAX)
                .doc("How long a shutdown may take before power is cut; 60000 by default."),
        )
        .path(
            time(REQUEST_TIMEOUT_MS, 1_000, REQUEST_TIMEOUT_MAX)
                .doc("How long to wait for one answer; the default depends on the driver."),
        )
        .path(
            time(SWITCH_TIMEOUT_MS, 1_000, SWITCH_TIMEOUT_MAX)
                .doc("How long to retry an order, and then to wait for its effect; 120000."),
        )
        .path(
            time(BOOT_TIMEOUT_MS, 1_000, BOOT_TIMEOUT_MAX)
                .doc("How long to wait for the agent before the machine is reset; 600000."),
        )
        .path(ours(
            PathSpec::new(LIGHT, Type::enum_of(["ON", "OFF"])),
            "The identify LED, as it was last set.",
        ))
        .path(ours(
            PathSpec::fact(BMC, Type::enum_of(["REACHED", "SILENT", "REFUSED"])),
            "Whether the BMC or switch responds and accepts the login.",
        ))
        .path(ours(PathSpec::fact(ERROR, Type::Text), "The last BMC or switch error."))
        .path(ours(
            PathSpec::fact(BOOT_ERROR, Type::Text),
            "Why the boot source was not set at the last start.",
        ))
        .path(ours(
            PathSpec::fact(HOLD, Type::enum_of(["BUSY", "NONE"])),
            "Whether the machine must stay on because its agent reports it busy.",
        ))
        .path(ours(
            PathSpec::fact(ENDED_BOOT, Type::Text),
            "The boot that the last order has ended, as /host/bootId has it.",
        ))
}

/// What BMCs measure.
fn measured() -> Extension {
    let [temperature, fan, watts, health] = MEASURED;
    let fact = |path, value_type, doc: &str| {
        PathSpec::fact(path, value_type).seen_by(SeenBy::Parent).doc(doc)
    };
    let (celsius, count) = (Type::Int { min: -273, max: 1_000 }, Type::count());
    let healths = Type::enum_of(["OK", "WARNING", "CRITICAL"]);
    let [state, hot] = Assessor::paths("/bmc").map(|spec| spec.seen_by(SeenBy::Parent));
    Extension::new("bmc")
        .path(fact(temperature, celsius, "The temperature at a sensor, to 5 °C.").unit("°C"))
        .path(fact(fan, count.clone(), "The speed of a fan, rounded to 500 rpm.").unit("rpm"))
        .path(
            fact(
                "/bmc/fanPercent/*",
                count.clone(),
                "The same to 10 %, where the BMC reports no rpm.",
            )
            .unit("%"),
        )
        .path(fact(watts, count, "How much power the machine draws, to 25 W.").unit("W"))
        .path(fact(health, healths, "The health that its BMC reports."))
        .path(state)
        .path(hot)
        .path(fact(SENSOR_ERROR, Type::Text, "Why some or all sensors could not be read."))
}

fn mutations() -> Vec<MutationSpec> {
    let any = |name: &str| {
        let mutation = MutationSpec::new(name).context(Lane::Parent).timeout(STEP_MAX);
        mutation.requires("/power/driver known")
    };
    let reached = |name: &str| any(name).excludes("/power/bmc in {SILENT, REFUSED}");
    let switching = SWITCH_TIMEOUT_MAX * 2 + STEP_MAX;
    let on = |name: &str, from: From| {
        reached(name)
            .changes(PHYS, from, "POWER_ON")
            .changes(RUN, From::Any, "INIT")
            .timeout(switching)
    };
    let inside = |name: &str, from: From, to: &str| {
        reached(name).changes(RUN, from, to).requires("/physState = POWER_ON")
    };
    let reported = |name: &str, path: &str| {
        any(name).changes(path, From::Unknown, To::Cfg).requires("/runState = SYNC").cancellable()
    };
    vec![
        any("Look").changes(PHYS, From::Unknown, "POWER_OFF").cancellable(),
        inside("LookInside", From::Unknown, "INIT").cancellable(),
        on("PowerOn", "POWER_OFF".into())
            .excludes("/thermal/state = CRITICAL")
            .fail_to(PHYS, "PHYS_HANG")
            .cancellable(),
        reached("PowerOff")
            .changes(
                PHYS,
                From::one_of(["POWER_ON", "POWER_CYCLE", "PHYS_HANG", "PHYS_ERROR"]),
                "POWER_OFF",
            )
            .excludes("/power/hold = BUSY")
            .timeout(GRACE_MAX + switching)
            .disruptive(),
        on("PowerCycle", From::one_of(["PHYS_HANG", "PHYS_ERROR"]))
            .via(PHYS, "POWER_CYCLE")
            .fail_to(PHYS, "PHYS_ERROR")
            .disruptive(),
        on("AwaitCycle", "POWER_CYCLE".into()).fail_to(PHYS, "PHYS_HANG").cancellable(),
        inside("Boot", "INIT".into(), "SYNC")
            .fail_to(RUN, "ERROR")
            .timeout(BOOT_TIMEOUT_MAX + STEP_MAX)
            .cost(Duration::from_secs(30))
            .cancellable(),
        inside("Reset", "ERROR".into(), "INIT").timeout(switching).disruptive(),
        reported("LookImage", IMAGE),
        reported("LookSpec", SPEC),
        reached("Light").changes(LIGHT, From::Any, To::Cfg).cancellable(),
    ]
}
