//! Carries orders out and looks at machines, one exchange with each at a time, whatever their
//! drivers are.

mod step;

use std::{
    cell::Cell,
    collections::BTreeMap,
    mem,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::{OptionFuture, join_all};
use kraken_actors::{
    module::{Mutate, MutateError, ObjectView, Reporter},
    task,
};
use kraken_engine::model::{
    boot::IMAGE,
    id::{Name, Uid},
    mutex::lock,
};
use tokio::{
    sync::OwnedSemaphorePermit,
    task::JoinHandle,
    time::{Instant, sleep, sleep_until, timeout},
};

use self::step::Step;
use super::{
    ADDRESS, BMC, BOOT_ERROR, BOOT_TIMEOUT, BOOT_TIMEOUT_MAX, BOOT_TIMEOUT_MS, ERROR, PLUG,
    REQUEST_TIMEOUT_MS, SECRET,
    config::Config,
    driver::{Driver, Drivers, Failure, Machine, Order, Reading, Secret},
    measured::Measured,
    observation::{self, Values, values},
    queues::Queues,
    tracked::Tracked,
};
use crate::{
    base::{DRIVER, RUN},
    node::thermal,
    runtime::{command::after_colon, secrets::AGE_FOR_LOOKS},
};

/// How long one pass over the sensors of a machine may take.
const MEASURE_MAX: Duration = Duration::from_mins(5);
/// How long an agent may take to say which image runs.
const IMAGE_MAX: Duration = Duration::from_secs(15);
/// How far apart the stages of a boot are told: the engine drops what follows within a second.
const PROGRESS_APART: Duration = Duration::from_millis(1_500);

/// All machines that this member was asked about.
pub(super) struct Switch {
    config: Config,
    drivers: Drivers,
    reporter: Reporter,
    /// For power readings and orders.
    control: Queues,
    /// For sensors, which can take minutes to read.
    sensors: Queues,
    /// Those of removed nodes stay; there are as many as nodes were worked on.
    tracked: Mutex<BTreeMap<Uid, Arc<Tracked>>>,
}

/// One machine, ready to be spoken to.
struct Line<'a> {
    switch: &'a Switch,
    driver: Arc<dyn Driver>,
    machine: Machine,
    object: &'a ObjectView,
    tracked: Arc<Tracked>,
}

/// A duration that the desired state gives in milliseconds.
fn duration(object: &ObjectView, path: &str) -> Option<Duration> {
    Some(Duration::from_millis(object.cfg(path)?.as_int()?.try_into().ok()?))
}

impl Switch {
    /// What one has to keep, it keeps in `folder`.
    pub(super) fn new(config: Config, reporter: Reporter, drivers: Drivers) -> Self {
        Self {
            drivers,
            config,
            reporter,
            control: Queues::new(),
            sensors: Queues::new(),
            tracked: Mutex::default(),
        }
    }

    /// What is known of an object's machine, of which this is the latest view.
    fn tracked(&self, object: &Arc<ObjectView>) -> Arc<Tracked> {
        let mut tracked = lock(&self.tracked);
        let fresh = || Arc::new(Tracked::new(object.clone()));
        let tracked = tracked.entry(object.uid).or_insert_with(fresh).clone();
        tracked.view.send_replace(object.clone());
        tracked
    }

    pub(super) async fn close(&self) {
        join_all(self.drivers.values().map(|driver| driver.close())).await;
    }

    async fn secret(&self, name: &str) -> Result<Secret, String> {
        self.config.credentials(name, self.reporter.secrets().text(name, AGE_FOR_LOOKS)).await
    }

    async fn line<'a>(
        &'a self,
        object: &'a ObjectView,
        tracked: Arc<Tracked>,
    ) -> Result<Line<'a>, Failure> {
        let text = |path: &str| object.cfg_text(path).unwrap_or_default().to_owned();
        let name = text(DRIVER);
        let driver = self.drivers.get(name.as_str()).cloned();
        let driver = driver.ok_or_else(|| Failure::Failed(format!("no driver {name:?} here")))?;
        let secret =
            OptionFuture::from(object.cfg_text(SECRET).map(|name| self.secret(name))).await;
        let secret = secret.transpose().map_err(Failure::Failed)?;
        let node = object.key.name.clone();
        let plug = object.cfg_text(PLUG).unwrap_or(node.as_str()).to_owned();
        let timeout = duration(object, REQUEST_TIMEOUT_MS);
        let machine = Machine { node, address: text(ADDRESS), plug, secret, timeout };
        Ok(Line { switch: self, driver, machine, object, tracked })
    }

    async fn saw(&self, object: &ObjectView, values: Values) {
        self.reporter.look().saw(object.uid, values).await;
    }

    /// Looks at a machine after a while, on a task of its own, unless another look is about to
    /// begin then.
    pub(super) fn spawn_look(
        self: Arc<Self>,
        object: Arc<ObjectView>,
        after: Duration,
    ) -> JoinHandle<()> {
        let tracked = self.tracked(&object);
        task::spawn(async move {
            sleep(after).await;
            if !tracked.begins_look() {
                return;
            }
            // Polls of a slow BMC must not pile up ahead of orders.
            drop(tracked.turn.lock().await);
            drop(self.control.enter(None, None).await);
            tracked.looks();
            let object = tracked.latest();
            let looked = async {
                let line = self.line(&object, tracked).await;
                if let Err(failure) = &line {
                    self.saw(&object, values([(ERROR, Some(failure.to_string().into()))])).await;
                }
                let line = line?;
                line.look().await?;
                line.measure().await;
                Ok::<(), Failure>(())
            };
            if let Err(failure) = looked.await {
                tracing::debug!(node = %object.key.name, %failure, "a machine cannot be polled");
            }
        })
    }

    /// Carries a mutation out.
    pub(super) async fn mutate(&self, ask: &Mutate) -> Result<(), MutateError> {
        let line = self.line(&ask.object, self.tracked(&ask.object)).await;
        let line = line.map_err(MutateError::transient)?;
        let step = Step { line: &line, ask };
        let outcome = match ask.mutation.as_str() {
            "Look" | "LookInside" => line.look().await,
            "PowerOn" => step.start(None).await,
            "AwaitCycle" => step.await_cycle().await,
            "PowerCycle" => step.cycle().await,
            "Reset" => step.start(Some(Order::Reset)).await,
            "PowerOff" => step.stop().await,
            "Boot" => line.boot(ask).await,
            "LookImage" | "LookSpec" => line.image().await,
            "Light" => step.light().await,
            other => {
                let text = format!("module power has no mutation {other}");
                return Err(MutateError::permanent(text));
            }
        };
        outcome.map_err(MutateError::transient)
    }
}

impl Line<'_> {
    async fn report(&self, values: Values) {
        self.switch.saw(self.object, values).await;
    }

    async fn enter(&self, queues: &Queues) -> Vec<OwnedSemaphorePermit> {
        let address = &self.machine.address;
        let address = (self.driver.takes_turns() && !address.is_empty()).then_some(address);
        queues.enter(address, self.object.labels.get(&Name::constant("chassis"))).await
    }

    /// Reads the power and tells all that is to be seen.
    async fn look(&self) -> Result<(), Failure> {
        let look = self.switch.reporter.look();
        let reading = self.read().await?;
        let (ended, told) = (self.tracked.ended(), self.tracked.told());
        // Its agent may have come while the BMC took its time.
        let latest = self.tracked.latest();
        let run = observation::run_state(&latest, ended.as_deref(), told.as_deref());
        let boot_error = latest.dsc.get(BOOT_ERROR).cloned();
        look.saw(latest.uid, observation::looked(&latest, reading, &run, boot_error)).await;
        Ok(())
    }

    /// Reads the sensors if that is due. Recent readings are assessed again, as the node's limits
    /// may have changed.
    async fn measure(&self) {
        let Ok(mut sensors) = self.tracked.sensors.try_lock() else { return };
        let (measured, assessor) = &mut *sensors;
        let look = self.switch.reporter.look();
        if self.tracked.is_to_be_measured() {
            let _turns = if self.driver.measures_concurrently() {
                (None, self.enter(&self.switch.sensors).await)
            } else {
                (Some(self.tracked.turn.lock().await), self.enter(&self.switch.control).await)
            };
            *measured = Measured::default();
            let outcome = timeout(MEASURE_MAX, self.driver.measure(&self.machine, measured)).await;
            match outcome {
                Ok(Ok(()) | Err(Failure::Permanent(_))) => {}
                Ok(Err(failure)) => measured.error = Some(failure.to_string()),
                Err(_) => measured.error = Some(format!("timed out after {MEASURE_MAX:?}")),
            }
            self.tracked.was_measured();
        }
        let report = measured.report(&self.tracked.latest(), assessor, Instant::now());
        look.saw(self.object.uid, report).await;
    }

    /// Has one exchange with the machine, and tells what it says of whoever switches it.
    async fn exchange<T>(
        &self,
        exchange: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let _turn = self.tracked.turn.lock().await;
        if let Some(words) = self.tracked.refusal(&self.machine) {
            return Err(Failure::Refused(words));
        }
        let _permits = self.enter(&self.switch.control).await;
        let outcome = exchange.await;
        let said = match &outcome {
            Ok(_) => {
                self.tracked.answered();
                return outcome;
            }
            Err(Failure::Silent(_)) => self.tracked.missed().then_some("SILENT"),
            Err(Failure::Refused(words)) => {
                self.tracked.refused(&self.machine, words);
                Some("REFUSED")
            }
            Err(Failure::Busy(_) | Failure::Failed(_) | Failure::Permanent(_)) => None,
        };
        let error = outcome.as_ref().err().map(|failure| failure.to_string().into());
        let mut told = values([(ERROR, error)]);
        told.extend(said.into_iter().flat_map(|said| values([(BMC, Some(said.into()))])));
        self.report(told).await;
        outcome
    }

    async fn read(&self) -> Result<Reading, Failure> {
        self.exchange(self.driver.read(&self.machine)).await
    }

    async fn order(&self, order: Order) -> Result<(), Failure> {
        self.exchange(self.driver.order(&self.machine, order)).await
    }

    /// Waits for the machine's agent. Whoever is its parent by then tells of it as well.
    async fn boot(&self, ask: &Mutate) -> Result<(), Failure> {
        let ended = self.tracked.ended();
        let mut views = self.tracked.view.subscribe();
        let (begun, mut told) = (Instant::now(), None);
        let limit = duration(self.object, BOOT_TIMEOUT_MS).unwrap_or(BOOT_TIMEOUT);
        let deadline = Cell::new(begun + limit);
        let came = async {
            let mut fetched = observation::fetched(self.object);
            loop {
                let view = views.borrow_and_update().clone();
                // A download that makes progress is slow, not dead.
                if mem::replace(&mut fetched, observation::fetched(&view)) < fetched {
                    deadline.set((Instant::now() + limit).min(begun + BOOT_TIMEOUT_MAX));
                }
                if observation::has_booted(&view, ended.as_deref()) {
                    return Ok(());
                }
                // Waiting on would delay the step that switches it off.
                if thermal::must_be_off(&view) {
                    return Err(Failure::Failed("it overheated while it booted".to_owned()));
                }
                // The view may be of before it was switched on.
                if observation::is_off(&view) && self.read().await == Ok(Reading::Off) {
                    return Err(Failure::Failed("it lost its power while it booted".to_owned()));
                }
                // A rollback must not wait for the timeout of an image that does not come up.
                if view.cfg(IMAGE) != self.object.cfg(IMAGE) && observation::has_loaded_image(&view)
                {
                    return Err(Failure::Failed(
                        "its image was changed while it booted".to_owned(),
                    ));
                }
                let stage = observation::stage(&view, begun.elapsed());
                if stage != told {
                    if let Some(words) = &stage {
                        ask.reporter.progress(&ask.attempt, words).await;
                    }
                    told = stage;
                    sleep(PROGRESS_APART).await;
                }
                // Silence is news, too.
                drop(timeout(observation::FIRMWARE_MAX, views.changed()).await);
            }
        };
        let silence = async {
            while Instant::now() < deadline.get() {
                sleep_until(deadline.get()).await;
            }
        };
        let came = tokio::select! { came = came => Some(came), () = silence => None };
        let (run, outcome) = if let Some(came) = came {
            came?;
            ("SYNC", Ok(()))
        } else {
            let last = after_colon(&told.unwrap_or_default());
            ("ERROR", Err(Failure::Failed(format!("no agent attached within {limit:?}{last}"))))
        };
        self.tracked.tells(run);
        self.report(values([(RUN, Some(run.into()))])).await;
        outcome
    }

    /// Waits until the machine says which image it runs.
    async fn image(&self) -> Result<(), Failure> {
        let mut views = self.tracked.view.subscribe();
        let said = views.wait_for(|view| observation::tells_image(view));
        match timeout(IMAGE_MAX, said).await {
            Ok(_) => Ok(()),
            Err(_) => Err(Failure::Failed("it does not report which image it runs".to_owned())),
        }
    }
}
