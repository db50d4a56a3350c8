//! The module `thermal`: has machines cool down that run hot, where their Cfg asks for something
//! below `/thermal`.
//!
//! | path | values | seen by | meaning |
//! |---|---|---|---|
//! | `/thermal/state` | NORMAL, HIGH, CRITICAL | parent | the worst state among its sensors |
//! | `/thermal/highCelsius`, `criticalCelsius` | °C | nobody | from where it is HIGH, CRITICAL |
//! | `/thermal/haltCelsius` | °C | nobody | from where the machine shuts itself down |
//! | `/thermal/ignoreSensors` | names | nobody | sensors that do not count |
//! | `/thermal/governor` | as the kernel calls them | node | how fast processors may run |
//!
//! # Mutations
//!
//! | mutation | changes | requires |
//! |---|---|---|
//! | Look | state: unknown to NORMAL (whatever is seen) | |
//! | Throttle | governor: any to powersave | state HIGH |
//! | Govern | governor: any to what is asked | |
//! | CoolDown | state: HIGH to NORMAL, by waiting | governor powersave |
//! | CoolOff | state: HIGH, CRITICAL to NORMAL, by waiting | power off |
//!
//! So the engine finds by itself to throttle a hot machine, and to switch off one that is too hot
//! for that; the module `power` switches none on that is CRITICAL.
//!
//! Its configuration may name the `root` below which the machine's `sys` is, `/` unless said.
//! Restarted by the module host on a panic and on a changed configuration; nothing is lost by that.

mod assessor;
mod governor;
mod heat;
mod sensor;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use actix::{Actor, Context, Handler, ResponseFuture};
use kraken_actors::module::{
    ConfigureError, Kit, Looker, Module, Mutate, MutateError, ObjectView, Poll, Reporter,
};
use kraken_engine::model::{
    id::Uid,
    manifest::{
        Context as Lane, Extension, From, Manifest, MutationSpec, PathSpec, SeenBy, To, Type,
    },
    mutex::lock,
    path::Path,
    value::Value,
};
use serde::Deserialize;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

pub(crate) use self::{
    assessor::Assessor,
    heat::halt_reading,
    sensor::{Limits, Sensor, is_temperature},
};
use self::{
    governor::Governor,
    heat::{AgentHistory, Heat},
};
use crate::{
    base::{DRIVER, TEMPERATURES},
    runtime::{command, shim::call::Call},
};

const STATE: &str = "/thermal/state";
const GOVERNOR: &str = "/thermal/governor";
const HIGH: &str = "/thermal/highCelsius";
const CRITICAL: &str = "/thermal/criticalCelsius";
const HALT: &str = "/thermal/haltCelsius";
const IGNORE: &str = "/thermal/ignoreSensors";
/// The exact reading that has reached [`HALT`], reported by the module `host`.
pub(crate) const HALT_READING: &str = "/host/thermal/haltReading";
/// How long the command may take that shuts the machine down.
const HALT_MAX: Duration = Duration::from_secs(20);
/// What the kernel calls the governor that keeps processors slow.
const POWERSAVE: &str = "powersave";
/// How often is looked.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// How long a machine may take to cool down.
const COOL_MAX: Duration = Duration::from_mins(30);
/// How long a sensor may take to say something.
const LOOK_MAX: Duration = Duration::from_mins(2);

/// What `[modules.thermal]` says.
#[derive(Debug, Clone, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The folder with the machine's `sys`.
    pub root: PathBuf,
    /// The command that shuts the machine down.
    pub halt: Vec<String>,
}

impl Default for Config {
    fn default() -> Self {
        Self { root: "/".into(), halt: vec!["/sbin/poweroff".to_owned()] }
    }
}

/// The actor. It keeps what is seen of the machines that it waits for.
pub struct Thermal {
    keeper: Arc<Keeper>,
}

struct Keeper {
    governor: Governor,
    halt: Call,
    reporter: Reporter,
    nodes: Mutex<BTreeMap<Uid, Watched>>,
}

/// What is kept of a node between polls.
#[derive(Default)]
struct Watched {
    agent: AgentHistory,
    /// Its latest state, for the step that waits for it.
    heat: watch::Sender<Option<Heat>>,
}

impl Module for Thermal {
    type Config = Config;

    fn manifest() -> Manifest {
        let manifest = Manifest::new("thermal")
            .doc("Throttles machines that run hot, or powers them off until they have cooled.")
            .extension(extension())
            .discovers(STATE)
            .discovers(GOVERNOR)
            .poll(POLL_INTERVAL);
        mutations().into_iter().fold(manifest, Manifest::mutation)
    }

    fn build(config: Config, kit: Kit) -> Result<Self, ConfigureError> {
        let governor = Governor::below(&config.root);
        let mut halt = Call { folder: "/".into(), ..Call::new(&config.halt) };
        halt.folder = "/".into();
        let keeper = Keeper { governor, halt, reporter: kit.reporter, nodes: Mutex::default() };
        Ok(Self { keeper: Arc::new(keeper) })
    }
}

fn extension() -> Extension {
    let celsius = || Type::Int { min: 0, max: 200 };
    let limit = |path, doc: &str| PathSpec::input(path, celsius()).unit("°C").doc(doc);
    Extension::new("thermal")
        .path(
            PathSpec::new(STATE, Type::enum_of(["NORMAL", "HIGH", "CRITICAL"]))
                .seen_by(SeenBy::Parent)
                .doc("The machine's thermal state; set it to NORMAL to enable cooling."),
        )
        .path(limit(
            HIGH,
            "A sensor is HIGH from this temperature; 80 for those without their own limits.",
        ))
        .path(limit(
            CRITICAL,
            "A sensor is CRITICAL from this temperature; 95 for those without their own limits.",
        ))
        .path(
            PathSpec::input(IGNORE, Type::Text)
                .doc("Sensors to ignore, separated by commas; a name may end in `*`."),
        )
        .path(limit(HALT, "The temperature at which it shuts itself down; none by default."))
        .path(
            PathSpec::new(GOVERNOR, Type::Text)
                .doc("The governor of its processors, as the kernel calls it."),
        )
}

fn mutations() -> [MutationSpec; 5] {
    let wait = |name: &str, from: From| {
        MutationSpec::new(name)
            .context(Lane::Parent)
            .changes(STATE, from, "NORMAL")
            .timeout(COOL_MAX)
            .cancellable()
    };
    [
        wait("Look", From::Unknown).timeout(LOOK_MAX),
        // An agent is sent the state, which its parent observes, only if one of its steps names it.
        MutationSpec::new("Throttle")
            .changes(GOVERNOR, From::Any, POWERSAVE)
            .requires("/thermal/state = HIGH"),
        MutationSpec::new("Govern").changes(GOVERNOR, From::Any, To::Cfg),
        wait("CoolDown", "HIGH".into())
            .requires("/thermal/governor = powersave")
            .cost(Duration::from_mins(2)),
        wait("CoolOff", From::one_of(["HIGH", "CRITICAL"]))
            .via(STATE, "HIGH")
            .requires("/physState = POWER_OFF")
            .cost(Duration::from_mins(10)),
    ]
}

/// Whether something below `/thermal` is asked of an object, or its BMC tells temperatures: a plan
/// then shows what would come of asking.
fn concerns(object: &ObjectView) -> bool {
    object.cfg.iter().any(|(path, _)| path.as_str().starts_with("/thermal/"))
        || object.dsc.contains_key(STATE)
        || object.cfg(DRIVER).is_some()
            && object.dsc.keys().any(|path| path.as_str().starts_with(TEMPERATURES))
}

/// Whether thermal protection is enabled for a node and requires it to be off.
pub(crate) fn must_be_off(node: &ObjectView) -> bool {
    node.cfg(STATE).and_then(Heat::parse) == Some(Heat::Normal)
        && node.dsc.get(STATE).and_then(Heat::parse) == Some(Heat::Critical)
}

impl Keeper {
    async fn saw(&self, object: &ObjectView, path: &str, value: Option<Value>) {
        // All paths are constant and valid.
        let Ok(path) = Path::new(path) else { return };
        self.reporter.look().saw(object.uid, vec![(path, value)]).await;
    }

    /// Reports the state of a node, and returns a subscription to it.
    async fn assess(&self, object: &ObjectView) -> watch::Receiver<Option<Heat>> {
        let (heat, states) = {
            let mut nodes = lock(&self.nodes);
            let node = nodes.entry(object.uid).or_default();
            let heat = node.agent.heat(object, Instant::now());
            node.heat.send_replace(heat);
            (heat, node.heat.subscribe())
        };
        self.saw(object, STATE, heat.map(|heat| heat.as_str().into())).await;
        states
    }

    async fn look(&self, object: &Arc<ObjectView>) {
        if object.lookers.contains(&Looker::Parent) {
            self.assess(object).await;
        }
        if object.lookers.contains(&Looker::Host) {
            let governor = self.governor.read();
            self.saw(object, GOVERNOR, governor.map(Into::into)).await;
            if let Some(celsius) = heat::beyond_halt(object) {
                self.halt(object, celsius).await;
            }
        }
    }

    /// The last resort, for which nobody is asked: the quorum may be out of reach.
    async fn halt(&self, object: &ObjectView, celsius: f64) {
        self.reporter
            .event(object.uid, format!("{celsius} °C: the machine shuts itself down"))
            .await;
        let why = match command::run(&self.halt, None, HALT_MAX).await {
            Ok(finished) if finished.status.success() => return,
            Ok(finished) => finished.output,
            Err(error) => error.to_string(),
        };
        self.reporter.event(object.uid, format!("it cannot shut itself down: {why}")).await;
    }

    /// Waits until a machine is as a mutation has it.
    async fn wait(&self, ask: &Mutate, is_so: impl Fn(Heat) -> bool) -> Result<(), MutateError> {
        let mut states = self.assess(&ask.object).await;
        let limit = if ask.mutation.as_str() == "Look" { LOOK_MAX } else { COOL_MAX };
        if timeout(limit, states.wait_for(|heat| heat.is_some_and(&is_so))).await.is_ok() {
            return Ok(());
        }
        let text = match *states.borrow() {
            Some(_) => "it is still hot",
            None => "no sensor reports a temperature",
        };
        Err(MutateError::transient(text))
    }

    async fn govern(&self, ask: &Mutate, governor: &str) -> Result<(), MutateError> {
        self.governor.write(governor).map_err(MutateError::permanent)?;
        self.saw(&ask.object, GOVERNOR, self.governor.read().map(Into::into)).await;
        Ok(())
    }
}

impl Actor for Thermal {
    type Context = Context<Self>;
}

impl Handler<Poll> for Thermal {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, poll: Poll, _: &mut Self::Context) -> Self::Result {
        let keeper = self.keeper.clone();
        Box::pin(async move {
            for object in poll.objects.iter().filter(|object| concerns(object)) {
                keeper.look(object).await;
            }
        })
    }
}

impl Handler<Mutate> for Thermal {
    type Result = ResponseFuture<Result<(), MutateError>>;

    fn handle(&mut self, ask: Mutate, _: &mut Self::Context) -> Self::Result {
        let keeper = self.keeper.clone();
        Box::pin(async move {
            let done = async {
                match ask.mutation.as_str() {
                    "Look" => keeper.wait(&ask, |_| true).await,
                    "CoolDown" | "CoolOff" => keeper.wait(&ask, |heat| heat == Heat::Normal).await,
                    "Throttle" => keeper.govern(&ask, POWERSAVE).await,
                    "Govern" => {
                        let asked = ask.object.cfg_text(GOVERNOR).unwrap_or_default();
                        keeper.govern(&ask, asked).await
                    }
                    other => {
                        let text = format!("module thermal has no mutation {other}");
                        Err(MutateError::permanent(text))
                    }
                }
            };
            tokio::select! {
                biased;
                () = ask.cancel.cancelled() => Err(MutateError::Cancelled),
                outcome = done => outcome,
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use kraken_actors::module::{
        fake,
        harness::{self, Harness, Time},
    };
    use serde_json::json;

    use super::*;

    #[test]
    fn a_machine_that_is_cut_off_shuts_itself_down_at_its_limit() {
        harness::run(Time::Real, async {
            let root = tempfile::tempdir().unwrap();
            let halted = root.path().join("halted");
            let config = json!({ "root": root.path(), "halt": ["/bin/touch", halted] });
            let mut thermal = Harness::start(Thermal::factory(), config).await.unwrap();
            let node = fake::seen(&fake::asked(&fake::node("n1"), HALT, 100), "/link", "DOWN");
            let at = |celsius: i64| fake::seen(&node, "/host/temperatures/cpu/celsius", celsius);
            let of_another = ObjectView { lookers: &[Looker::Parent], ..(*at(100)).clone() };
            thermal.poll(&[at(95), Arc::new(of_another)]).await;
            assert!(!halted.exists());
            thermal.poll(&[at(100)]).await;
            assert!(halted.exists());
        });
    }

    #[test]
    fn a_hot_machine_is_throttled_and_awaited() {
        harness::run(Time::Paused, async {
            let root = tempfile::tempdir().unwrap();
            let policy = root.path().join("sys/devices/system/cpu/cpufreq/policy0");
            fs::create_dir_all(&policy).unwrap();
            let governor = policy.join("scaling_governor");
            fs::write(&governor, "performance\n").unwrap();
            let config = json!({ "root": root.path() });
            let mut thermal = Harness::start(Thermal::factory(), config).await.unwrap();
            let node = fake::asked(&fake::node("n1"), STATE, "NORMAL");
            let at = |celsius: i64| fake::seen(&node, "/bmc/temperatures/cpu", celsius);
            thermal.poll(&[at(90)]).await;
            assert_eq!(thermal.seen(&node, STATE), Some(&"HIGH".into()));
            assert_eq!(thermal.seen(&node, GOVERNOR), Some(&"performance".into()));

            thermal.mutate("Throttle", &[], &at(90)).await.unwrap();
            assert_eq!(fs::read_to_string(&governor).unwrap(), POWERSAVE);
            let cooling = thermal.begin("CoolDown", &[], &at(90));
            thermal.poll(&[at(75)]).await;
            thermal.poll(&[at(65)]).await;
            thermal.end(cooling).await.0.unwrap();
            assert_eq!(thermal.seen(&node, STATE), Some(&"NORMAL".into()));

            let other = fake::seen(&fake::node("n2"), "/bmc/temperatures/cpu", 120);
            thermal.poll(std::slice::from_ref(&other)).await;
            assert_eq!(thermal.seen(&other, STATE), None, "nobody asked");
        });
    }
}
