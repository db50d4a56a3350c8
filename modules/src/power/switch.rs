//! Carries orders out and looks at machines, one exchange with each at a time, whatever their
//! drivers are.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::OptionFuture;
use kraken_actors::{
    module::{Mutate, MutateError, ObjectView, Reporter},
    task,
};
use kraken_engine::model::{
    boot::STAGE,
    id::{Name, Uid},
    mutex::lock,
};
use tokio::{
    sync::{Mutex as Turn, OwnedSemaphorePermit, Semaphore},
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};

use super::{
    ADDRESS, BMC, BOOT_MAX, ENDED_BOOT, ERROR, EXCHANGE_MAX, GRACE, GRACE_MAX, GRACE_MS, LIGHT,
    OBEYED_WITHIN, PLUG, SECRET,
    config::Config,
    driver::{Driver, Drivers, Failure, Machine, Order, Reading, Secret, drivers},
    measured::Measured,
    observation::{self, Values, values},
    tracked::Tracked,
};
use crate::{
    base::{DRIVER, PHYS, RUN},
    command::after_colon,
    secrets::AGE_FOR_LOOKS,
};

/// Exchanges of one member at once; others wait for their turn.
const EXCHANGES_MAX: usize = 256;
/// Exchanges at once with the machines that have one value of the label `chassis`.
const CHASSIS_EXCHANGES_MAX: usize = 4;
/// How long an agent may take to say which image runs.
const IMAGE_MAX: Duration = Duration::from_secs(15);
/// How far apart the stages of a boot are told: the engine drops what follows within a second.
const PROGRESS_APART: Duration = Duration::from_millis(1_500);
/// How often the power is read while an order is awaited.
const READ_INTERVAL: Duration = Duration::from_secs(1);

/// All machines that this member was asked about.
pub(super) struct Switch {
    config: Config,
    drivers: Drivers,
    reporter: Reporter,
    exchanges: Semaphore,
    /// By address. Those of BMCs that have moved stay.
    turns: Mutex<BTreeMap<String, Arc<Turn<()>>>>,
    /// By the label `chassis`.
    chassis: Mutex<BTreeMap<String, Arc<Semaphore>>>,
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

impl Switch {
    /// What one has to keep, it keeps in `folder`.
    pub(super) fn new(config: Config, reporter: Reporter, folder: &Path) -> Self {
        Self {
            drivers: drivers(&config, folder),
            config,
            reporter,
            exchanges: Semaphore::new(EXCHANGES_MAX),
            turns: Mutex::default(),
            chassis: Mutex::default(),
            tracked: Mutex::default(),
        }
    }

    /// Held by whoever speaks with an address that is spoken with by one at a time.
    fn turn(&self, line: &Line<'_>) -> Option<Arc<Turn<()>>> {
        let address = &line.machine.address;
        let takes_turns = line.driver.takes_turns() && !address.is_empty();
        let mut turns = lock(&self.turns);
        takes_turns.then(|| turns.entry(address.clone()).or_default().clone())
    }

    /// Waits for a place among the exchanges with a chassis, whose BMCs share a controller.
    async fn place_in_chassis(&self, object: &ObjectView) -> Option<OwnedSemaphorePermit> {
        let label = object.labels.get(&Name::constant("chassis"))?.clone();
        let fresh = || Arc::new(Semaphore::new(CHASSIS_EXCHANGES_MAX));
        let places = lock(&self.chassis).entry(label).or_insert_with(fresh).clone();
        places.acquire_owned().await.ok()
    }

    /// What is known of an object's machine, of which this is the latest view.
    fn tracked(&self, object: &Arc<ObjectView>) -> Arc<Tracked> {
        let mut tracked = lock(&self.tracked);
        let fresh = || Arc::new(Tracked::new(object.clone()));
        let tracked = tracked.entry(object.uid).or_insert_with(fresh).clone();
        tracked.view.send_replace(object.clone());
        tracked
    }

    /// The member's own configuration comes first, then the secrets of the cluster.
    async fn secret(&self, name: &str) -> Result<Secret, String> {
        let why = match self.config.secret(name) {
            Err(why) if !self.config.secrets.contains_key(name) => why,
            configured => return configured,
        };
        let text = self.reporter.secrets().text(name, AGE_FOR_LOOKS).await;
        let text = text.map_err(|error| format!("{why}, and {error}"))?;
        let pair = text.lines().next().and_then(|line| line.split_once(':'));
        let (user, password) = pair.ok_or(format!("the secret {name} is not USER:PASSWORD"))?;
        Ok(Secret { name: name.to_owned(), user: user.to_owned(), password: password.to_owned() })
    }

    async fn line<'a>(&'a self, object: &'a Arc<ObjectView>) -> Result<Line<'a>, Failure> {
        let text = |path: &str| object.cfg_text(path).unwrap_or_default().to_owned();
        let name = text(DRIVER);
        let driver = self.drivers.get(name.as_str()).cloned();
        let driver = driver.ok_or_else(|| Failure::Failed(format!("no driver {name:?} here")))?;
        let secret =
            OptionFuture::from(object.cfg_text(SECRET).map(|name| self.secret(name))).await;
        let secret = secret.transpose().map_err(Failure::Failed)?;
        let node = object.key.name.clone();
        let plug = object.cfg_text(PLUG).unwrap_or(node.as_str()).to_owned();
        let machine = Machine { node, address: text(ADDRESS), plug, secret };
        Ok(Line { switch: self, driver, machine, object, tracked: self.tracked(object) })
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
            let turn = self.exchanges.acquire().await;
            tracked.looks();
            drop(turn);
            let object = tracked.view.borrow().clone();
            let looked = async {
                self.look(&object).await?;
                self.measure(&object).await
            };
            if let Err(failure) = looked.await {
                tracing::debug!(node = %object.key.name, %failure, "a machine cannot be seen");
            }
        })
    }

    /// Reads the power and tells all that is to be seen.
    async fn look(&self, object: &Arc<ObjectView>) -> Result<(), Failure> {
        let line = match self.line(object).await {
            Ok(line) => line,
            Err(failure) => {
                self.saw(object, values([(ERROR, Some(failure.to_string().into()))])).await;
                return Err(failure);
            }
        };
        let look = self.reporter.look();
        let reading = line.read().await?;
        let (ended, told) = (line.tracked.ended(), line.tracked.told());
        // Its agent may have come while the BMC took its time.
        let latest = line.tracked.view.borrow().clone();
        let run = observation::run_state(&latest, ended.as_deref(), told.as_deref());
        look.saw(object.uid, observation::looked(&latest, reading, &run)).await;
        Ok(())
    }

    /// Reads the sensors of a machine, once a while. One whose BMC tells nothing has none.
    async fn measure(&self, object: &Arc<ObjectView>) -> Result<(), Failure> {
        let line = self.line(object).await?;
        if !line.tracked.is_to_be_measured() {
            return Ok(());
        }
        let look = self.reporter.look();
        let measuring = async {
            match line.driver.measure(&line.machine).await {
                Err(Failure::Failed(words)) => {
                    tracing::debug!(node = %line.machine.node, %words, "no sensors are read");
                    Ok(Measured::default())
                }
                measured => measured,
            }
        };
        let measured = line.exchange(measuring).await?;
        let latest = line.tracked.view.borrow().clone();
        look.saw(object.uid, measured.told(&latest)).await;
        Ok(())
    }

    /// Carries a mutation out.
    pub(super) async fn mutate(&self, ask: &Mutate) -> Result<(), MutateError> {
        let line = self.line(&ask.object).await.map_err(MutateError::transient)?;
        let outcome = match ask.mutation.as_str() {
            "Look" | "LookInside" => self.look(&ask.object).await,
            "PowerOn" => line.start(Order::On).await,
            "AwaitCycle" => line.started().await,
            "PowerCycle" => line.cycle().await,
            "Reset" => line.start(Order::Reset).await,
            "PowerOff" => line.end(ask).await,
            "Boot" => line.boot(ask).await,
            "LookImage" | "LookSpec" => line.image().await,
            "Light" => line.light().await,
            other => {
                let text = format!("module power has no mutation {other}");
                return Err(MutateError::permanent(text));
            }
        };
        outcome.map_err(MutateError::transient)
    }
}

impl Line<'_> {
    /// Has one exchange with the machine, and tells what it says of whoever switches it.
    async fn exchange<T>(
        &self,
        exchange: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let _turn = self.tracked.turn.lock().await;
        if let Some(words) = self.tracked.refusal(&self.machine) {
            return Err(Failure::Refused(words));
        }
        let bmc = self.switch.turn(self);
        let _bmc = match &bmc {
            Some(turn) => Some(turn.lock().await),
            None => None,
        };
        let _chassis = self.switch.place_in_chassis(self.object).await;
        let _permit = self.switch.exchanges.acquire().await;
        let silent = || Failure::Silent(format!("no answer within {EXCHANGE_MAX:?}"));
        let outcome = timeout(EXCHANGE_MAX, exchange).await.unwrap_or_else(|_| Err(silent()));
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
            Err(Failure::Busy(_) | Failure::Failed(_)) => None,
        };
        let error = outcome.as_ref().err().map(|failure| failure.to_string().into());
        let mut told = values([(ERROR, error)]);
        told.extend(said.into_iter().flat_map(|said| values([(BMC, Some(said.into()))])));
        self.switch.saw(self.object, told).await;
        outcome
    }

    async fn read(&self) -> Result<Reading, Failure> {
        self.exchange(self.driver.read(&self.machine)).await
    }

    /// Gives an order; again while nobody answers, until that counts as silence: a BMC that is busy
    /// is no reason to take its machine for broken.
    async fn order(&self, order: Order) -> Result<(), Failure> {
        let deadline = Instant::now() + OBEYED_WITHIN;
        loop {
            let outcome = self.exchange(self.driver.order(&self.machine, order)).await;
            match outcome {
                Err(Failure::Silent(_)) if !self.tracked.is_silent() => sleep(READ_INTERVAL).await,
                Err(Failure::Busy(_)) if Instant::now() < deadline => sleep(READ_INTERVAL).await,
                outcome => return outcome,
            }
        }
    }

    /// Reads until the power is as it should be, for a while; tells whether it came to that.
    async fn until(&self, wanted: Reading, limit: Duration) -> Result<bool, Failure> {
        let deadline = Instant::now() + limit;
        loop {
            match self.read().await {
                Ok(reading) if reading == wanted => return Ok(true),
                Err(refused @ Failure::Refused(_)) => return Err(refused),
                // Some are silent or confused while they switch.
                _ if Instant::now() < deadline => {}
                Ok(_) => return Ok(false),
                Err(failure) => return Err(failure),
            }
            sleep(READ_INTERVAL).await;
        }
    }

    /// Starts the machine by an order, from the network.
    async fn start(&self, order: Order) -> Result<(), Failure> {
        match self.order(Order::BootFromNetwork).await {
            // Not all hardware can be told, and then the machine has an order of its own.
            Err(Failure::Failed(words)) => {
                tracing::warn!(%words, node = %self.machine.node, "the boot source stays as it is");
            }
            outcome => outcome?,
        }
        self.order(order).await?;
        self.started().await
    }

    /// Waits for power, and tells that what runs is as new.
    async fn started(&self) -> Result<(), Failure> {
        if !self.until(Reading::On, OBEYED_WITHIN).await? {
            let text =
                format!("the order was accepted, power is still off after {OBEYED_WITHIN:?}");
            return Err(Failure::Failed(text));
        }
        let ended = observation::boot(self.object);
        self.tracked.ends(ended);
        let mut told = observation::looked(self.object, Reading::On, "INIT");
        told.extend(values([(ENDED_BOOT, ended.map(Into::into)), (STAGE, None)]));
        self.switch.saw(self.object, told).await;
        Ok(())
    }

    /// Takes the power away and gives it again; what has none is only given it.
    async fn cycle(&self) -> Result<(), Failure> {
        let order = match self.read().await? {
            Reading::On => Order::Cycle,
            Reading::Off => Order::On,
        };
        let cycling = values([(PHYS, Some("POWER_CYCLE".into()))]);
        self.switch.saw(self.object, cycling).await;
        self.start(order).await
    }

    /// Asks the system to end, and takes the power away where it does not.
    async fn end(&self, ask: &Mutate) -> Result<(), Failure> {
        let grace = self.object.cfg(GRACE_MS).and_then(|grace| u64::try_from(grace.as_int()?).ok());
        let grace = grace.map_or(GRACE, Duration::from_millis).min(GRACE_MAX);
        let asked = !grace.is_zero() && self.order(Order::Shutdown).await.is_ok();
        if asked {
            ask.reporter.progress(&ask.attempt, "its system was asked to end").await;
        }
        if !(asked && self.until(Reading::Off, grace).await?) {
            self.order(Order::Off).await?;
            if !self.until(Reading::Off, OBEYED_WITHIN).await? {
                let text = format!("the order was accepted, power is on after {OBEYED_WITHIN:?}");
                return Err(Failure::Failed(text));
            }
        }
        self.switch.saw(self.object, observation::looked(self.object, Reading::Off, "")).await;
        Ok(())
    }

    /// Waits for the machine's agent. Whoever is its parent by then tells of it as well.
    async fn boot(&self, ask: &Mutate) -> Result<(), Failure> {
        let ended = self.tracked.ended();
        let mut views = self.tracked.view.subscribe();
        let (begun, mut told) = (Instant::now(), None);
        let came = async {
            loop {
                let view = views.borrow_and_update().clone();
                if observation::has_booted(&view, ended.as_deref()) {
                    return Ok(());
                }
                // The view may be of before it was switched on.
                if observation::is_off(&view) && self.read().await == Ok(Reading::Off) {
                    return Err(Failure::Failed("it lost its power while it booted".to_owned()));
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
        let (run, outcome) = if let Ok(came) = timeout(BOOT_MAX, came).await {
            came?;
            ("SYNC", Ok(()))
        } else {
            let last = after_colon(&told.unwrap_or_default());
            ("ERROR", Err(Failure::Failed(format!("no agent came within {BOOT_MAX:?}{last}"))))
        };
        self.tracked.tells(run);
        self.switch.saw(self.object, values([(RUN, Some(run.into()))])).await;
        outcome
    }

    /// Waits until the machine says which image it runs.
    async fn image(&self) -> Result<(), Failure> {
        let mut views = self.tracked.view.subscribe();
        let said = views.wait_for(|view| observation::tells_image(view));
        match timeout(IMAGE_MAX, said).await {
            Ok(_) => Ok(()),
            Err(_) => Err(Failure::Failed("it does not say which image it runs".to_owned())),
        }
    }

    async fn light(&self) -> Result<(), Failure> {
        let wanted = self.object.cfg(LIGHT);
        let is_on = wanted.and_then(|light| light.as_str()) == Some("ON");
        self.order(Order::Light(is_on)).await?;
        self.switch.saw(self.object, values([(LIGHT, wanted.cloned())])).await;
        Ok(())
    }
}
