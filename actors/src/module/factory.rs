//! How a module is made, where it runs, and how it ends. The module host and the test harness start
//! modules through here and nowhere else, so that a module behaves in tests as it does on a node.

use std::{
    any::Any,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use actix::{
    Actor, ActorContext, ActorFutureExt, Addr, Arbiter, AsyncContext, Context, Handler, Recipient,
    ResponseFuture, System, WrapFuture,
};
use futures_util::future::LocalBoxFuture;
use kraken_engine::model::manifest::Manifest;
use serde_json::Value as Json;
use tokio::{sync::oneshot, time::timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    Configure, ConfigureError, Inspect, Kit, MODULE_MAILBOX_MAX, Module, Mutate, Poll, Stopping,
    reach::Reach, read_config, secrets::Secrets,
};
use crate::{task, upstream::Upstream};

/// How long a module may take to be built.
pub const START_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the thread of a module that has been stopped may take to end, before it is abandoned.
pub const THREAD_END_GRACE: Duration = Duration::from_secs(1);

/// Where a module runs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Home {
    /// On a thread of its own: a module that blocks or panics costs no other. Needs an actix
    /// system.
    #[default]
    Own,
    /// On the thread of the caller, which must run a `LocalSet`: tests that hold time need it.
    Current,
}

/// Starts and restarts one module.
#[derive(Clone)]
pub struct Factory {
    manifest: Arc<Manifest>,
    reach: Arc<Reach>,
    check: fn(&Json) -> Result<(), ConfigureError>,
    start: Arc<StartModule>,
}

/// The last work of an actor: see [`Module::shutdown`].
pub type Shutdown<A> = fn(&mut A, Stopping) -> ResponseFuture<()>;
/// The mailboxes that only some modules have.
type Optional = (Option<Recipient<Configure>>, Option<Recipient<Inspect>>);
type Begin = Box<dyn FnOnce(Lifeline) -> Begun + Send>;
type Begun = LocalBoxFuture<'static, Result<Mailboxes, ConfigureError>>;
type Starting = LocalBoxFuture<'static, Result<Running, ConfigureError>>;
type StartModule = dyn Fn(Json, Kit, Home) -> Starting + Send + Sync;

/// A module that runs. Dropping it stops the module at once.
pub struct Running {
    /// Takes mutations.
    pub mutate: Recipient<Mutate>,
    /// Takes requests to look.
    pub poll: Recipient<Poll>,
    /// Takes a changed configuration, where the module takes it live.
    pub configure: Option<Recipient<Configure>>,
    pub(crate) inspect: Option<Recipient<Inspect>>,
    ask_to_stop: Option<oneshot::Sender<Stopping>>,
    lost: CancellationToken,
    over: CancellationToken,
    thread: Option<Thread>,
}

/// How a module ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ended {
    /// It did its last work in time.
    InTime,
    /// It was stopped in the middle of what it did.
    Killed,
    /// Its thread is blocked and lives on, until it looks up and finds itself stopped.
    Abandoned,
}

/// What is made where the module lives and goes to where it is asked.
struct Mailboxes {
    mutate: Recipient<Mutate>,
    poll: Recipient<Poll>,
    optional: Optional,
}

/// What binds an actor to its [`Running`]: tells it when to stop, and the other when it is gone.
struct Lifeline {
    stop: oneshot::Receiver<Stopping>,
    guards: Vec<DropGuard>,
}

/// A thread that stops when it is dropped.
struct Thread(Arbiter);

impl Drop for Thread {
    fn drop(&mut self) {
        self.0.stop();
    }
}

impl Factory {
    /// A module that is restarted when its configuration changes.
    pub fn of<M: Module>() -> Self {
        Self::with::<M>(|_| (None, None))
    }

    /// A module that handles configuration changes without a restart.
    pub fn live<M: Module + Handler<Configure>>() -> Self {
        Self::with::<M>(|address| (Some(address.recipient()), None))
    }

    /// A module that declares a resource type and answers [`Inspect`] itself.
    pub fn inspected<M: Module + Handler<Inspect>>() -> Self {
        Self::with::<M>(|address| (None, Some(address.recipient())))
    }

    fn with<M: Module>(optional: fn(Addr<M>) -> Optional) -> Self {
        let check = |config: &Json| read_config::<M>(config.clone()).map(|_| ());
        let start = starter(
            |config, kit| std::future::ready(build::<M>(config, kit)),
            optional,
            M::shutdown,
        );
        Self { manifest: Arc::new(M::manifest()), reach: Arc::new(M::reach()), check, start }
    }

    /// A module that `build` creates in place of [`Module::build`], so that it can be given values
    /// that are not in its configuration.
    pub fn built_by<M: Module>(
        build: impl Fn(M::Config, Kit) -> M + Send + Sync + 'static,
    ) -> Self {
        let build = move |config, kit| {
            std::future::ready(read_config::<M>(config).map(|config| build(config, kit)))
        };
        Self { start: starter(build, |_| (None, None), M::shutdown), ..Self::of::<M>() }
    }

    /// A module whose manifest is known only at run time, and whose constructor is async.
    pub fn dynamic<A, F>(
        (manifest, reach): (Manifest, Reach),
        build: impl Fn(Json, Kit) -> F + Send + Sync + 'static,
        shutdown: Shutdown<A>,
    ) -> Self
    where
        A: Actor<Context = Context<A>> + Handler<Mutate> + Handler<Poll> + Handler<Configure>,
        F: Future<Output = Result<A, ConfigureError>> + 'static,
    {
        let start = starter(build, |address| (Some(address.recipient()), None), shutdown);
        Self { manifest: Arc::new(manifest), reach: Arc::new(reach), check: |_| Ok(()), start }
    }

    /// Like [`dynamic`](Self::dynamic), for a module that also answers [`Inspect`].
    pub fn dynamic_inspected<A, F>(
        (manifest, reach): (Manifest, Reach),
        build: impl Fn(Json, Kit) -> F + Send + Sync + 'static,
        shutdown: Shutdown<A>,
    ) -> Self
    where
        A: Actor<Context = Context<A>> + Handler<Mutate> + Handler<Poll>,
        A: Handler<Configure> + Handler<Inspect>,
        F: Future<Output = Result<A, ConfigureError>> + 'static,
    {
        let start =
            starter(build, |it| (Some(it.clone().recipient()), Some(it.recipient())), shutdown);
        Self { manifest: Arc::new(manifest), reach: Arc::new(reach), check: |_| Ok(()), start }
    }

    /// Replaces the check of the module's configuration.
    pub(super) fn checked_by(self, check: fn(&Json) -> Result<(), ConfigureError>) -> Self {
        Self { check, ..self }
    }

    /// The same module with other secrets and another quorum, for tests.
    pub fn connected(self, secrets: Secrets, upstream: Upstream) -> Self {
        let inner = self.start;
        let start = move |config, kit: Kit, home| {
            inner(
                config,
                Kit { reporter: kit.reporter.connected(secrets.clone(), upstream.clone()), ..kit },
                home,
            )
        };
        Self { start: Arc::new(start), ..self }
    }

    /// The module's permissions to watch and write objects.
    pub fn reach(&self) -> &Reach {
        &self.reach
    }

    /// Replaces the module's manifest.
    pub fn declaring(self, manifest: Manifest) -> Self {
        Self { manifest: Arc::new(manifest), ..self }
    }

    /// The module's manifest.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Checks that a configuration can be deserialized.
    pub fn check(&self, config: &Json) -> Result<(), ConfigureError> {
        (self.check)(config)
    }

    /// Builds and starts the module. A panic in its constructor is returned as an error.
    pub async fn start(
        &self,
        config: Json,
        kit: Kit,
        home: Home,
    ) -> Result<Running, ConfigureError> {
        (self.start)(config, kit, home).await
    }
}

impl Running {
    fn new(
        mailboxes: Mailboxes,
        ask_to_stop: oneshot::Sender<Stopping>,
        tokens: (CancellationToken, CancellationToken),
        thread: Option<Thread>,
    ) -> Self {
        let Mailboxes { mutate, poll, optional: (configure, inspect) } = mailboxes;
        let (lost, over) = tokens;
        Self {
            mutate,
            poll,
            configure,
            inspect,
            ask_to_stop: Some(ask_to_stop),
            lost,
            over,
            thread,
        }
    }

    /// Fires once the actor is gone, by its own will, by a panic, or because it was stopped.
    pub fn lost(&self) -> CancellationToken {
        self.lost.clone()
    }

    /// Whether the actor still takes messages.
    pub fn is_connected(&self) -> bool {
        self.mutate.connected()
    }

    /// Asks the module to end, waits for [`Module::shutdown`] at most `within`, and stops it.
    pub async fn shut_down(mut self, why: Stopping, within: Duration) -> Ended {
        if let Some(stop) = self.ask_to_stop.take()
            && stop.send(why).is_ok()
            && timeout(within, self.lost.cancelled()).await.is_err()
        {
            return self.kill().await;
        }
        match self.kill().await {
            Ended::InTime | Ended::Killed => Ended::InTime,
            Ended::Abandoned => Ended::Abandoned,
        }
    }

    /// Stops the module without asking it; what it has in hand is lost.
    pub async fn kill(mut self) -> Ended {
        self.lost.cancel();
        self.ask_to_stop = None;
        self.thread = None;
        match timeout(THREAD_END_GRACE, self.over.cancelled()).await {
            Ok(()) => Ended::Killed,
            Err(_) => Ended::Abandoned,
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.lost.cancel();
    }
}

async fn start_on_own_thread(begin: Begin) -> Result<Running, ConfigureError> {
    if System::try_current().is_none() {
        return Err(ConfigureError::Start("no actix system is running".to_owned()));
    }
    let thread = Arbiter::try_new().map_err(|error| ConfigureError::Start(error.to_string()))?;
    let thread = Thread(thread);
    let (lost, over) = (CancellationToken::new(), CancellationToken::new());
    let ended = over.clone().drop_guard();
    thread.0.spawn(async move {
        // Dropped with all other tasks of the thread, when that has ended.
        let _ended = ended;
        std::future::pending::<()>().await;
    });
    let (ask_to_stop, stop) = oneshot::channel();
    let lifeline = Lifeline { stop, guards: vec![lost.clone().drop_guard()] };
    let (tx, rx) = oneshot::channel();
    thread.0.spawn_fn(move || {
        task::spawn_local(async move {
            if tx.send(begin(lifeline).await).is_err() {
                tracing::warn!("a module was built after its start had timed out");
            }
        });
    });
    let mailboxes = match timeout(START_TIMEOUT, rx).await {
        Ok(Ok(built)) => built?,
        Ok(Err(_)) => return Err(ConfigureError::Start("its thread exited".to_owned())),
        Err(_) => return Err(ConfigureError::Start(format!("not built within {START_TIMEOUT:?}"))),
    };
    Ok(Running::new(mailboxes, ask_to_stop, (lost, over), Some(thread)))
}

async fn start_here(begin: Begin) -> Result<Running, ConfigureError> {
    let (lost, over) = (CancellationToken::new(), CancellationToken::new());
    let (ask_to_stop, stop) = oneshot::channel();
    let guards = vec![lost.clone().drop_guard(), over.clone().drop_guard()];
    let mailboxes = begin(Lifeline { stop, guards }).await?;
    Ok(Running::new(mailboxes, ask_to_stop, (lost, over), None))
}

fn build<M: Module>(config: Json, kit: Kit) -> Result<M, ConfigureError> {
    let config = read_config::<M>(config)?;
    let built = catch_unwind(AssertUnwindSafe(|| M::build(config, kit)));
    built.unwrap_or_else(|panic| {
        Err(ConfigureError::Start(format!("it panicked: {}", panic_text(panic.as_ref()))))
    })
}

/// What builds a module and starts its actor, on the thread where it will live.
fn starter<A, F>(
    build: impl Fn(Json, Kit) -> F + Send + Sync + 'static,
    optional: fn(Addr<A>) -> Optional,
    shutdown: Shutdown<A>,
) -> Arc<StartModule>
where
    A: Actor<Context = Context<A>> + Handler<Mutate> + Handler<Poll>,
    F: Future<Output = Result<A, ConfigureError>> + 'static,
{
    let build = Arc::new(build);
    Arc::new(move |config, kit, home| -> Starting {
        let build = build.clone();
        let begin = move |lifeline| -> Begun {
            Box::pin(async move {
                let module = build(config, kit).await?;
                let address = A::create(move |context| {
                    context.set_mailbox_capacity(MODULE_MAILBOX_MAX);
                    context.spawn(hold(lifeline, &module, shutdown));
                    module
                });
                let (mutate, poll) = (address.clone().recipient(), address.clone().recipient());
                Ok(Mailboxes { mutate, poll, optional: optional(address) })
            })
        };
        match home {
            Home::Own => Box::pin(start_on_own_thread(Box::new(begin))),
            Home::Current => Box::pin(start_here(Box::new(begin))),
        }
    })
}

/// Lives in the actor's context as long as the actor does, so that its guards fall with it. Ends
/// the actor when its [`Running`] asks for it or is dropped.
fn hold<M: Actor<Context = Context<M>>>(
    lifeline: Lifeline,
    module: &M,
    shutdown: Shutdown<M>,
) -> impl actix::ActorFuture<M, Output = ()> + use<M> {
    let Lifeline { stop, guards } = lifeline;
    async move { stop.await.ok() }
        .into_actor(module)
        .then(move |why, module: &mut M, _| {
            let last_work = why.map(|why| shutdown(module, why));
            async move {
                if let Some(last_work) = last_work {
                    last_work.await;
                }
            }
            .into_actor(module)
        })
        .then(move |(), module, context| {
            context.stop();
            async move {
                let _guards = guards;
                std::future::pending::<()>().await;
            }
            .into_actor(module)
        })
}

fn panic_text(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no text")
}

/// How long a module may take to answer a changed configuration.
pub const CONFIGURE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a module that is restarted may take for its last work.
pub const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);
