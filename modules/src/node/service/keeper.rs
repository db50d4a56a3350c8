//! Keeps the services of a node: finds what already runs, starts, stops, watches and reports.
//!
//! A plain struct behind the actor. Every process has one task that waits for its end; starts and
//! stops of one service exclude each other by the slot's gate; what is seen is told after each
//! change, with a stamp taken before it was looked at.

mod adoption;
mod following;
mod preflight;
mod preview;
mod task;

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, atomic::Ordering},
    time::Duration,
};

use kraken_actors::module::{Kit, Mutate, MutateError, ObjectView, Reporter};
use kraken_engine::model::{
    id::{Name, Uid},
    mutex::lock,
    path::Path as StatePath,
    state::State,
    time::whole_ms,
};
use nix::sys::signal::Signal;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use self::preflight::Prepared;
use super::{
    ending, log, probe,
    record::{End, Folder, Record},
    slot::{Ended, Slot, Up},
    spawn::{self, Spawned},
    spec::{DesiredSpec, Probe, StopRule},
    stop_all::LOG_MAX,
    writer,
};
use crate::runtime::{
    cgroup::{Group, Place},
    processes, shim,
    spec_reader::names,
};

/// How long a service without a probe must live to count as running: what fails at once is a
/// failed start and not a restart.
const SETTLE: Duration = Duration::from_millis(100);
/// The wait after the first try of a probe; it doubles up to the interval that Cfg asks for, so
/// that what is ready soon is found soon.
const READY_INTERVAL_FIRST: Duration = Duration::from_millis(20);

/// Why limits cannot be held at all.
const NO_GROUP: &str = "its limits are not enforced, as it has no control group of its own: that \
    needs cgroup version 2 and an agent that is root, or to which a group was delegated; a \
    service started by an earlier release gets one when it restarts";

/// The services of one node.
pub(crate) struct Keeper {
    node: Name,
    data: PathBuf,
    shim: Vec<String>,
    /// Where control groups are made, if they can be.
    place: Option<Place>,
    reporter: Reporter,
    /// The node's object; unknown until the first poll.
    uid: Mutex<Option<Uid>>,
    slots: Mutex<BTreeMap<Name, Arc<Slot>>>,
    /// Whether it keeps one task, and not the services of a node.
    is_task: bool,
}

/// Why a start or a stop did not come to its end.
pub(super) type Outcome = Result<(), MutateError>;

impl Keeper {
    /// A keeper that has not looked yet. `shim` is the command that calls
    /// [`exec_shim`](super::exec_shim); by default this very program, as it was when it started.
    /// `place` is where each service is given a control group.
    pub(super) fn new(
        kit: Kit,
        shim: Option<Vec<String>>,
        place: Option<Place>,
    ) -> io::Result<Self> {
        Ok(Self {
            node: kit.node,
            data: kit.data.canonicalize()?,
            shim: shim.unwrap_or_else(shim::own),
            place,
            reporter: kit.reporter,
            uid: Mutex::default(),
            slots: Mutex::default(),
            is_task: false,
        })
    }

    /// Looks at all services and reports them.
    pub(super) async fn poll(self: &Arc<Self>, object: &ObjectView) {
        *lock(&self.uid) = Some(object.uid);
        let asked = names(&object.cfg, "/services");
        for name in &asked {
            match Name::new(name) {
                Ok(name) => drop(self.slot(&name, &object.cfg)),
                Err(error) => self.report_misnamed(object.uid, name, &error.to_string()).await,
            }
        }
        let slots: Vec<Arc<Slot>> = lock(&self.slots).values().cloned().collect();
        for slot in slots {
            slot.take_desired(&object.cfg);
            if slot.is_idle() && !asked.contains(slot.name.as_str()) {
                lock(&self.slots).remove(&slot.name);
                self.reporter.look().saw(object.uid, slot.forgotten()).await;
            } else {
                if let Err(error) = self.limit(&slot) {
                    tracing::debug!(service = %slot.name, %error, "limits are not enforced");
                }
                self.report(&slot).await;
            }
        }
    }

    pub(super) fn has_services(&self) -> bool {
        !lock(&self.slots).is_empty()
    }

    /// Records the processes that the services have started, while their ancestry still shows it.
    /// Blocks on the kernel.
    pub(super) fn remember(&self, starts: &mut processes::StartTimes) {
        let slots: Vec<Arc<Slot>> = lock(&self.slots).values().cloned().collect();
        let ups: Vec<Arc<Up>> = slots.iter().filter_map(|slot| slot.up()).collect();
        if let Some(earliest) = ups.iter().map(|it| it.identity.start_time).min() {
            let running = starts.running_since(earliest);
            for up in ups {
                up.members.remember(&running);
            }
        }
    }

    /// Carries out one mutation of one service. Once its token fires it answers at once; what it
    /// began is brought in order behind, before anything else is done with the service.
    pub(super) async fn mutate(self: &Arc<Self>, ask: &Mutate) -> Outcome {
        let (keeper, ask) = (self.clone(), ask.clone());
        let cancel = ask.cancel.clone();
        let work = kraken_actors::task::spawn(async move { keeper.carry_out(&ask).await });
        tokio::select! {
            biased;
            done = work => match done {
                Ok(outcome) => outcome,
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                Err(_) => Err(MutateError::Cancelled),
            },
            () = cancel.cancelled() => Err(MutateError::Cancelled),
        }
    }

    /// Stops all services, because the node stops and is not to leave them. Returns whether all
    /// have stopped.
    pub(super) async fn shut_down(&self, grace: Duration) -> bool {
        let slots: Vec<Arc<Slot>> = lock(&self.slots).values().cloned().collect();
        let stops = slots.iter().map(|slot| async {
            let _gate = slot.gate.lock().await;
            let Some(up) = slot.up() else { return true };
            let rule = StopRule { grace_ms: whole_ms(grace), ..slot.stop_rule() };
            let ended = ending::end(&up, &rule, &CancellationToken::new()).await;
            ended
                .inspect_err(|error| tracing::error!(service = %slot.name, %error, "left running"))
                .is_ok()
        });
        futures_util::future::join_all(stops).await.into_iter().all(|it| it)
    }

    async fn carry_out(self: &Arc<Self>, ask: &Mutate) -> Outcome {
        let name = ask.bindings.first().map_or("", |name| name);
        let name = Name::new(name).map_err(MutateError::permanent)?;
        *lock(&self.uid) = Some(ask.object.uid);
        let slot = self.slot(&name, &ask.object.cfg);
        let gate = tokio::select! {
            gate = slot.gate.lock() => gate,
            () = ask.cancel.cancelled() => return Err(MutateError::Cancelled),
        };
        let outcome = Box::pin(self.announced(&slot, ask, self.execute(&slot, ask))).await;
        self.report(&slot).await;
        drop(gate);
        outcome
    }

    async fn execute(self: &Arc<Self>, slot: &Arc<Slot>, ask: &Mutate) -> Outcome {
        match ask.mutation.as_str() {
            "Start" | "Restart" => {
                let outcome = self.start(slot, ask).await;
                if outcome.is_ok() {
                    // It was ready, though it may have ended since: who waits for it hears that.
                    self.reporter.look().saw(ask.object.uid, slot.running()).await;
                }
                outcome
            }
            "Refresh" => self.refresh(slot, ask).await,
            "Stop" => self.stop(slot, ask).await,
            "Limit" => {
                slot.take_desired(&ask.object.cfg);
                self.limit(slot).map_err(MutateError::transient)
            }
            "Look" => Ok(()),
            other => Err(MutateError::permanent(format!("module service has no mutation {other}"))),
        }
    }

    /// Rotates the output of all services. Blocks on the disk.
    pub(super) fn rotate(&self) {
        let slots: Vec<Arc<Slot>> = lock(&self.slots).values().cloned().collect();
        for slot in slots {
            let (path, rule) = (slot.folder.log(), slot.log_rule());
            let up = slot.up();
            let begun_anew = up.map_or(Ok(()), |up| match up.writer {
                Some(_) => log::renew(&path),
                None => log::follow(&path, up.identity.pid, rule),
            });
            if let Err(error) = begun_anew.and_then(|()| log::rotate(&path, rule)) {
                tracing::warn!(service = %slot.name, %error, "cannot rotate the output");
            }
        }
    }

    async fn start(self: &Arc<Self>, slot: &Arc<Slot>, ask: &Mutate) -> Outcome {
        let desired = slot.take_desired(&ask.object.cfg);
        self.compare(slot);
        if slot.is_held() {
            let why =
                "its last run has exited and /restart forbids a restart; change it, or stop it";
            return Err(MutateError::permanent(format!("service {}: {why}", slot.name)));
        }
        slot.starting();
        let outcome = self.bring_up(slot, &desired, ask).await;
        slot.settled();
        if let Err(error @ (MutateError::Permanent(_) | MutateError::Transient(_))) = &outcome {
            slot.failed(desired.digest, error.to_string());
        }
        outcome
    }

    async fn bring_up(
        self: &Arc<Self>,
        slot: &Arc<Slot>,
        desired: &DesiredSpec,
        ask: &Mutate,
    ) -> Outcome {
        let same = slot.present();
        if same.as_ref().is_some_and(|up| up.ready.load(Ordering::Acquire)) {
            return Ok(());
        }
        let replaced = slot.up().filter(|_| same.is_none());
        let prepared = if let Some(old) = replaced {
            let prepared = self.prepare_replacement(slot, &ask.object).await?;
            end_unless_cancelled(&old, desired, ask).await?;
            prepared
        } else {
            self.prepare(slot, &ask.object).await?
        };
        let up = match same {
            Some(up) => up,
            None => self.launch(slot, desired, &prepared, ask).await?,
        };
        up.secrets.get_or_init(|| prepared.secrets.clone());
        let outcome = self.await_ready(slot, &up, &prepared, ask).await;
        if outcome.is_ok() {
            up.members.look();
            // What is not held is asked of the module once more, and told then.
            drop(self.limit(slot));
            up.ready.store(true, Ordering::Release);
            amend(slot, &up.nonce, |record| record.ready = true);
            return Ok(());
        }
        if up.gone.is_cancelled() {
            let why = ending::early_end(slot, self.reporter.secrets(), &ask.object.cfg).await;
            return Err(MutateError::transient(why));
        }
        // The attempt's token may be cancelled already; what it began is ended all the same.
        ending::end(&up, &desired.stop, &CancellationToken::new()).await?;
        outcome
    }

    async fn await_ready(
        &self,
        slot: &Slot,
        up: &Arc<Up>,
        prepared: &Prepared,
        ask: &Mutate,
    ) -> Outcome {
        let Prepared { launch, ready, secrets } = prepared;
        let pid = up.identity.pid;
        let deadline = Instant::now() + ready.timeout;
        let subject = self.subject(up, launch, secrets, &ask.object);
        let steady = slot.probation(up).map(tokio::time::sleep);
        let probing = async {
            if ready.probe == Probe::Alive {
                tokio::time::sleep(SETTLE).await;
            }
            let mut told = String::new();
            let mut wait = READY_INTERVAL_FIRST.min(ready.interval);
            loop {
                // The engine does not recall the first start of a service.
                if !slot.is_desired(up) {
                    return Err(MutateError::Cancelled);
                }
                let left = deadline.saturating_duration_since(Instant::now());
                let Err(why) = probe::attempt(&ready.probe, &subject, left).await else {
                    if let Some(steady) = steady {
                        steady.await;
                    }
                    return Ok(());
                };
                if Instant::now() + wait >= deadline {
                    // The last try may have been cut short and then says only that.
                    let why = if told.is_empty() { why } else { told };
                    let text = format!("process {pid} not ready in {:?}: {why}", ready.timeout);
                    return Err(MutateError::transient(text));
                }
                if told != why {
                    ask.reporter.progress(&ask.attempt, format!("not ready yet: {why}")).await;
                    told = why;
                }
                tokio::time::sleep(wait).await;
                wait = wait.saturating_mul(2).min(ready.interval);
            }
        };
        tokio::select! {
            // In this order: what has ended was not ready, whatever the probe has met.
            biased;
            () = up.gone.cancelled() => {
                Err(MutateError::transient(format!("process {pid} exited before it was ready")))
            }
            () = ask.cancel.cancelled() => Err(MutateError::Cancelled),
            outcome = probing => outcome,
        }
    }

    /// Starts the process, or finds that another agent has.
    async fn launch(
        self: &Arc<Self>,
        slot: &Arc<Slot>,
        desired: &DesiredSpec,
        Prepared { launch, secrets, .. }: &Prepared,
        ask: &Mutate,
    ) -> Result<Arc<Up>, MutateError> {
        ending::end_earlier(slot).await?;
        // Before it begins: what changes while it reads is taken up once more.
        let (taken, due) = (desired.follows.now(self.modules()), self.due(slot));
        let found = spawn::spawn(slot, desired, (launch, secrets), &self.shim, self.place.as_ref());
        let found = found.map_err(MutateError::transient)?;
        let (up, gate) = match found {
            Spawned::Found(up) => return Ok(self.watch(slot, up)),
            Spawned::Fresh(up, gate) => (up, gate),
        };
        if desired.follows.is_any() {
            taken.of_run(&up.nonce, slot.folder.path());
        }
        self.finish_refreshes(slot, due);
        if let Err(why) = spawn::await_exec(gate).await {
            self.keep_log(slot, &up);
            up.members.signal(Signal::SIGKILL);
            up.identity.ended().await;
            ending::end_left(slot, &up).await;
            return Err(MutateError::transient(why));
        }
        let text = format!("process {} started", up.identity.pid);
        ask.reporter.progress(&ask.attempt, text).await;
        Ok(self.watch(slot, up))
    }

    /// Takes a process as the service's, and waits for its end beside everything else.
    fn watch(self: &Arc<Self>, slot: &Arc<Slot>, up: Arc<Up>) -> Arc<Up> {
        slot.set_up(up.clone());
        self.keep_log(slot, &up);
        let (keeper, slot, watched) = (self.clone(), slot.clone(), up.clone());
        kraken_actors::task::spawn(async move {
            let (since, exit) = (Instant::now(), watched.identity.ended().await);
            let asked = watched.asked.load(Ordering::Acquire);
            slot.note_crash(&watched, (!asked && exit.is_crash()).then(|| since.elapsed()));
            let mut end = ending::end_of(&watched.identity, exit, asked);
            if !asked {
                if ending::end_left(&slot, &watched).await && exit.is_success() {
                    end.text.push_str(ending::IN_BACKGROUND);
                }
                drop(timeout(LOG_MAX, watched.is_written.cancelled()).await);
            }
            amend(&slot, &watched.nonce, |record| record.end = Some(end.clone()));
            let ended = Ended { spec: watched.spec.clone(), ..ended_of(&end) };
            slot.ended(&watched, ended);
            watched.gone.cancel();
            if !asked {
                keeper.report(&slot).await;
            }
        });
        up
    }

    /// Sees to it that what a service writes gets into its log, until all of it has.
    fn keep_log(&self, slot: &Slot, up: &Arc<Up>) {
        let (shim, path, up) = (self.shim.clone(), slot.folder.log(), up.clone());
        kraken_actors::task::spawn(async move {
            if let Some(writer) = up.writer.clone() {
                writer::keep(&shim, &path, writer).await;
            }
            up.is_written.cancel();
        });
    }

    /// Holds a service to what it may take of the machine; an error says why that cannot be.
    fn limit(&self, slot: &Slot) -> Result<(), String> {
        let (Some(up), Some(limits)) = (slot.up(), slot.limits_to_hold()) else { return Ok(()) };
        let holds_it = |group: &&Group| group.pids().contains(&up.identity.pid);
        match up.members.group().filter(holds_it) {
            Some(group) => {
                let held = group.hold(&limits, self.place.as_ref());
                held.map_err(|error| format!("service {}: {error}", slot.name))?;
            }
            None if limits.digest.is_empty() => {}
            None => return Err(format!("service {}: {NO_GROUP}", slot.name)),
        }
        slot.held_to(limits);
        Ok(())
    }

    async fn stop(&self, slot: &Arc<Slot>, ask: &Mutate) -> Outcome {
        let desired = slot.take_desired(&ask.object.cfg);
        if let Some(up) = slot.up() {
            self.check_stop(slot, &ask.object).await?;
            let text = format!("{} sent to process {}", desired.stop.signal, up.identity.pid);
            ask.reporter.progress(&ask.attempt, text).await;
            end_unless_cancelled(&up, &desired, ask).await?;
        }
        slot.stopped();
        Ok(())
    }

    async fn report(&self, slot: &Slot) {
        let Some(uid) = *lock(&self.uid) else { return };
        // The stamp first: a change between it and the look is reported again with a later one.
        let look = self.reporter.look();
        self.compare(slot);
        let (values, news) = slot.observe();
        look.saw(uid, values).await;
        for text in news {
            self.reporter.event(uid, text).await;
        }
    }

    async fn report_misnamed(&self, uid: Uid, name: &str, error: &str) {
        let path = |key: &str| StatePath::new(format!("/services/{name}/{key}"));
        if let (Ok(state), Ok(text)) = (path("state"), path("error")) {
            let values = [(state, Some("FAILED".into())), (text, Some(error.into()))];
            self.reporter.look().saw(uid, values).await;
        }
    }

    fn slot(&self, name: &Name, cfg: &State) -> Arc<Slot> {
        let mut slots = lock(&self.slots);
        let fresh = || {
            let folder = Folder::new(&self.data, name);
            Arc::new(Slot::new(name.clone(), folder, cfg).of_task(self.is_task))
        };
        slots.entry(name.clone()).or_insert_with(fresh).clone()
    }
}

/// The desired state may have been reverted while the replacement was checked.
async fn end_unless_cancelled(up: &Up, desired: &DesiredSpec, ask: &Mutate) -> Outcome {
    if ask.cancel.is_cancelled() {
        return Err(MutateError::Cancelled);
    }
    ending::end(up, &desired.stop, &ask.cancel).await
}

fn ended_of(end: &End) -> Ended {
    Ended { spec: String::new(), success: end.success, ran: true, text: end.text.clone() }
}

fn ended(record: &Record, end: &End) -> Ended {
    Ended { spec: record.spec.clone(), ..ended_of(end) }
}

fn amend(slot: &Slot, nonce: &str, change: impl FnOnce(&mut Record)) {
    if let Err(error) = slot.folder.amend(nonce, change) {
        // The process itself is still known by its identity; what is lost is how it ended.
        tracing::error!(service = %slot.name, %error, "cannot update a record");
    }
}

/// The folder of a module's data, for those who have no keeper.
pub(super) fn folders(data: &Path) -> io::Result<Vec<(Name, Folder)>> {
    Ok(Folder::all(&data.canonicalize()?))
}
