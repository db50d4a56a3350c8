//! The module host: owns the modules of a node, keeps them running, and holds every request to them
//! to its deadline. It decides nothing about objects; whether an attempt may begin is for the
//! reconciler.
//!
//! Restarted by its keeper ([`HostHandle::start`]) when it panics. Its modules are then stopped and
//! started anew, attempts in hand end as [`Fault::ModuleLost`], and the memory of ended attempts is
//! lost; the objects are not.

pub mod attempts;
mod carrying;
mod folder;
mod freshness;
pub mod handle;
mod inspection;
mod jitter;
mod keeping;
pub mod messages;
pub(crate) mod objects;
pub mod options;
pub mod polls;
pub mod programs;
mod run;
mod slot;
pub mod snapshot;
pub mod states;
pub mod supervision;
mod switching;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    mem,
    sync::Arc,
};

use actix::{
    Actor, ActorFutureExt, Addr, AsyncContext, Context, Handler, MessageResult, ResponseActFuture,
    SpawnHandle, WrapFuture,
};
use futures_util::{future::join_all, stream};
use kraken_engine::model::{
    id::{Name, Uid},
    time::Millis,
};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use self::{
    attempts::{ATTEMPTS_RUNNING_MAX, Attempts},
    carrying::{AttemptOver, AttemptsOver},
    handle::Shared,
    keeping::end,
    messages::{Cancel, Fence, ObjectsChanged, Observe, SetConfig, Stop},
    slot::Slot,
    snapshot::AttemptSnapshot,
    states::{HOST_MODULE, States},
    supervision::Then,
    switching::Switch,
};
pub use self::{
    folder::{create_folder, folder_mode},
    handle::HostHandle,
    messages::{Admission, AttemptEnded, Start},
    options::{HostError, HostOptions},
    snapshot::HostSnapshot,
    states::manifest,
};
use crate::module::{ConfigureError, Reporter, Stopping};
pub use crate::module::{
    attempt::{self, AttemptError, Fault},
    factory::{CONFIGURE_TIMEOUT, SHUTDOWN_GRACE},
};

/// Requests that wait in the host's mailbox at once. More wait with who sends them, one each, up to
/// their timeouts.
pub const HOST_MAILBOX_MAX: usize = 1_024;
/// Attempts that are over and of which the host has not taken note; at the bound they wait.
pub const OVERS_MAX: usize = 1_024;

/// The actor. Others hold a [`HostHandle`].
pub struct ModuleHost {
    options: HostOptions,
    shared: Arc<Shared>,
    slots: BTreeMap<Name, Slot>,
    attempts: Attempts,
    states: States,
    /// Cancelled once the last report of `states` has been sent.
    states_sent: CancellationToken,
    switches: Vec<Switch>,
    reporter: Reporter,
    over: mpsc::Sender<AttemptOver>,
    overs: Option<mpsc::Receiver<AttemptOver>>,
    timer: Option<SpawnHandle>,
    abandoned: u64,
    stopping: bool,
}

impl ModuleHost {
    /// Starts the actor on this thread; the token fires when it is gone.
    fn start(
        options: &HostOptions,
        shared: &Arc<Shared>,
    ) -> Result<(Addr<Self>, CancellationToken), HostError> {
        let factories = options.by_name()?;
        let states = States::of(&options.data, &factories.keys().cloned().collect());
        let slots = factories.into_iter();
        let slots = slots.map(|(name, factory)| {
            let slot = Slot::new(&name, factory, options, shared.panel());
            (name, slot)
        });
        let (over, overs) = mpsc::channel(OVERS_MAX);
        let host_module = Name::new(HOST_MODULE).map_err(HostError::Name)?;
        let states_sent = CancellationToken::new();
        states_sent.cancel();
        let host = Self {
            slots: slots.chain(shared.added_slots(options)).collect(),
            attempts: Attempts::new(ATTEMPTS_RUNNING_MAX),
            states,
            states_sent,
            switches: Vec::new(),
            reporter: Reporter::new(host_module, options.stamps.clone(), options.reports.clone()),
            over,
            overs: Some(overs),
            timer: None,
            abandoned: 0,
            stopping: false,
            options: options.clone(),
            shared: shared.clone(),
        };
        let gone = CancellationToken::new();
        let guard = gone.clone().drop_guard();
        let address = Self::create(move |context| {
            context.set_mailbox_capacity(HOST_MAILBOX_MAX);
            let hold = async move {
                let _guard = guard;
                std::future::pending::<()>().await;
            };
            context.spawn(hold.into_actor(&host));
            host
        });
        Ok((address, gone))
    }

    fn now(&self) -> Millis {
        self.options.clock.steady()
    }

    /// Runs a future beside the actor and then goes on with what came of it.
    fn then_do<T: 'static>(
        &self,
        context: &mut Context<Self>,
        work: impl Future<Output = T> + 'static,
        go_on: impl FnOnce(&mut Self, &mut Context<Self>, T) + 'static,
    ) -> SpawnHandle {
        let work = work.into_actor(self).map(move |done, host: &mut Self, context| {
            go_on(host, context, done);
            host.step(context);
        });
        context.spawn(work)
    }

    /// Does all that is due, tells what is new, and sets the timer for what is due next.
    fn step(&mut self, context: &mut Context<Self>) {
        let now = self.now();
        if !self.stopping {
            self.keep_stopped(context);
            for name in self.names(|slot| !slot.is_draining && slot.supervision.is_due(now)) {
                self.start_module(&name, context);
            }
            for name in self.names(|slot| slot.polls.is_due(now)) {
                self.have_look(&name, context);
            }
        }
        self.tell_states(context);
        self.end_switches();
        self.set_timer(context);
    }

    fn names(&self, is_it: impl Fn(&Slot) -> bool) -> Vec<Name> {
        self.slots.iter().filter(|(_, slot)| is_it(slot)).map(|(name, _)| name.clone()).collect()
    }

    fn set_timer(&mut self, context: &mut Context<Self>) {
        if let Some(timer) = self.timer.take() {
            context.cancel_future(timer);
        }
        let wakes = self.slots.values().flat_map(|s| [s.starts_at(), s.polls.wake()]);
        let Some(wake) = wakes.flatten().min().filter(|_| !self.stopping) else { return };
        let delay = wake.since(self.now());
        self.timer = Some(context.run_later(delay, |host, context| {
            host.timer = None;
            host.step(context);
        }));
    }

    fn tell_states(&mut self, context: &mut Context<Self>) {
        let Some(node) = self.shared.objects().node(&self.options.node) else { return };
        let modules = shown(&self.slots).map(|(name, slot)| (name, &slot.supervision));
        let news = self.states.news(node, modules);
        if !news.is_empty() {
            let look = self.reporter.look();
            // A change must not overtake the first report: a module that is not reported counts as
            // missing, and its resources are not cleaned up.
            let earlier = mem::take(&mut self.states_sent);
            let sent = self.states_sent.clone().drop_guard();
            let report = async move {
                earlier.cancelled().await;
                look.saw(node, news).await;
                drop(sent);
            };
            context.spawn(report.into_actor(self));
        }
    }

    fn snapshot(&self) -> HostSnapshot {
        let modules = shown(&self.slots).map(|(name, slot)| slot.snapshot(name, &self.attempts));
        let attempts = self.attempts.running().map(|(attempt, running)| AttemptSnapshot {
            attempt: attempt.clone(),
            mutation: running.mutation.clone(),
            object: running.object,
            since: running.since,
        });
        HostSnapshot {
            modules: modules.collect(),
            attempts: attempts.collect(),
            objects: self.shared.objects().len() as u64,
            abandoned: self.abandoned,
            stopping: self.stopping,
        }
    }
}

/// All modules but the one that acts for the host itself.
fn shown(slots: &BTreeMap<Name, Slot>) -> impl Iterator<Item = (&Name, &Slot)> {
    slots.iter().filter(|(name, _)| name.as_str() != HOST_MODULE)
}

impl Actor for ModuleHost {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        let wakes = stream::unfold(self.shared.clone(), |shared| async {
            shared.changed.notified().await;
            Some((ObjectsChanged, shared))
        });
        context.add_message_stream(wakes);
        self.follow_panels(context);
        if let Some(overs) = self.overs.take() {
            context.add_message_stream(stream::unfold(overs, |mut overs| async {
                let mut over = Vec::new();
                let count = overs.recv_many(&mut over, OVERS_MAX).await;
                (count > 0).then_some((AttemptsOver(over), overs))
            }));
        }
        self.step(context);
    }
}

impl Handler<ObjectsChanged> for ModuleHost {
    type Result = ();

    fn handle(&mut self, _: ObjectsChanged, context: &mut Self::Context) {
        let now = self.now();
        let changed = self.shared.objects().take_changed();
        for slot in self.slots.values_mut() {
            let kinds: BTreeSet<&Name> = slot.looks.iter().map(|(kind, _)| kind).collect();
            let looked = kinds.into_iter().filter_map(|kind| changed.get(kind)).flatten();
            let uids: Vec<Uid> = looked.copied().collect();
            if !uids.is_empty() {
                slot.hint(uids, now);
            }
        }
        self.step(context);
    }
}

impl Handler<Start> for ModuleHost {
    type Result = MessageResult<Start>;

    fn handle(&mut self, start: Start, context: &mut Self::Context) -> Self::Result {
        MessageResult(self.admit(start, context))
    }
}

impl Handler<Cancel> for ModuleHost {
    type Result = bool;

    fn handle(&mut self, cancel: Cancel, _: &mut Self::Context) -> bool {
        let running = self.attempts.cancellable(&cancel.0);
        running.inspect(|running| running.run.cancel()).is_some()
    }
}

impl Handler<Fence> for ModuleHost {
    type Result = bool;

    fn handle(&mut self, Fence(attempt): Fence, _: &mut Self::Context) -> bool {
        self.attempts.fence(&attempt)
    }
}

impl Handler<SetConfig> for ModuleHost {
    type Result = ResponseActFuture<Self, Result<(), ConfigureError>>;

    fn handle(&mut self, set: SetConfig, _: &mut Self::Context) -> Self::Result {
        let ask = self.ask_to_configure(&set);
        Box::pin(
            ask.into_actor(self)
                .map(move |answer, host, context| host.configured(set, answer, context)),
        )
    }
}

impl Handler<Observe> for ModuleHost {
    type Result = MessageResult<Observe>;

    fn handle(&mut self, _: Observe, _: &mut Self::Context) -> Self::Result {
        MessageResult(self.snapshot())
    }
}

impl Handler<Stop> for ModuleHost {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, stop: Stop, _: &mut Self::Context) -> Self::Result {
        self.stopping = true;
        let ends = self.slots.iter_mut().map(|(name, slot)| {
            slot.supervision.stop();
            let generation = slot.supervision.generation();
            slot.supervision.end(generation, Then::Stop);
            let (name, end) = (name.clone(), end(slot, Some(Stopping::Node), stop.within));
            async move { (name, generation, end.await) }
        });
        let ends = join_all(ends.collect::<Vec<_>>());
        Box::pin(ends.into_actor(self).map(|ended, host: &mut Self, context| {
            for (name, generation, how) in ended {
                host.module_ended(&name, generation, how);
            }
            host.step(context);
        }))
    }
}
