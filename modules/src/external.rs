//! A module that is a program of its own. To the module host it is an actor like any other; behind
//! the actor is a child process that speaks JSON-RPC 2.0, a message a line.
//!
//! | the program | then |
//! |---|---|
//! | ends, or leaves a request unanswered | all its processes are killed, and the actor stops |
//! | writes too long a line, or JSON that is no message | the same |
//! | reports faster than the node takes it | it waits |
//! | prints anything else | that is log |

pub mod archive;
mod attempts;
pub mod baseline;
mod connection;
pub mod installer;
mod log;
mod looks;
mod process;
mod requests;
mod resource;
mod session;
#[cfg(test)]
mod tests;
mod wire;

use std::{path::PathBuf, rc::Rc, sync::Arc, time::Duration};

use actix::{
    Actor, ActorContext as _, ActorFutureExt as _, AsyncContext as _, Context, Handler,
    ResponseFuture, WrapFuture as _,
};
use futures_util::{FutureExt as _, future::LocalBoxFuture};
use kraken_actors::{
    module::{
        Configure, ConfigureError, Factory, Inspect, Kit, Mutate, MutateError, Poll, Stopping,
        resource::{ResourceType, Runtime},
    },
    task,
};
use kraken_engine::model::{program::Program, resource::inspection::Inspected};
use kraken_module::{Simple, serve_on};
use serde_json::Value as Json;
use tokio::{task::AbortHandle, time::timeout};

pub(crate) use self::process::sweep;
use self::{
    connection::Peer,
    resource::ProgramResource,
    session::{LOOK_TIMEOUT, Session},
};

/// A program, and where its files are.
#[derive(Debug, Clone)]
pub struct Launch {
    /// What it is.
    pub program: Arc<Program>,
    /// Its archive, or its one file. The checksum is verified at each start.
    pub archive: PathBuf,
    /// Where that is unpacked, anew at each start.
    pub folder: PathBuf,
}

impl Launch {
    /// The module.
    pub fn factory(self) -> Factory {
        self.through(crate::runtime::shim::own())
    }

    fn through(self, shim: Vec<String>) -> Factory {
        factory(self.program.clone(), move |session| process::start(&self, &shim, session))
    }
}

/// The module of a type, within the agent's own process.
pub fn embedded<S: Simple>(program: Program) -> Factory {
    factory(Arc::new(program), |_| {
        let (ours, theirs) = tokio::io::duplex(64 << 10);
        let ((output, input), (reads, writes)) = (tokio::io::split(ours), tokio::io::split(theirs));
        let ended = serve_on::<S>(reads, writes)
            .map(|ended| ended.err().map_or_default(|why| why.to_string()));
        Ok(Peer { input: Box::pin(input), output: Box::pin(output), ended: ended.boxed_local() })
    })
}

fn factory(
    program: Arc<Program>,
    start: impl Fn(&Rc<Session>) -> Result<Peer, String> + Send + Sync + 'static,
) -> Factory {
    let declared = (program.manifest.clone(), program.reach.clone());
    let build = move |config: Json, kit: Kit| {
        let (session, lines) = Session::new(program.clone(), kit);
        let peer = start(&session);
        async move {
            // Also a start that fails closes the session.
            let mut module =
                External { session: session.clone(), life: None, runtime: None, polling: None };
            if let Some(of) = ResourceType::of_manifest(&session.program.manifest) {
                let resource = ProgramResource {
                    session: session.clone(),
                    timeout: Duration::from_millis(of.timeout_ms),
                };
                module.runtime =
                    Some(Runtime::new(&session.program.manifest, resource, session.kit.clone())?);
            }
            let mut life =
                session.clone().live(peer.map_err(ConfigureError::Start)?, lines).boxed_local();
            tokio::select! {
                why = &mut life => Err(why),
                initialized = session.initialize(config) => initialized,
            }
            .map_err(ConfigureError::Start)?;
            module.life = Some(life);
            Ok(module)
        }
    };
    Factory::dynamic_inspected(declared, build, External::shutdown)
}

struct External {
    session: Rc<Session>,
    /// Owns the process, and ends with why that cannot go on.
    life: Option<LocalBoxFuture<'static, String>>,
    /// Takes all polls and mutations of a program that declares a resource type.
    runtime: Option<Runtime>,
    /// The last poll of that runtime.
    polling: Option<AbortHandle>,
}

impl External {
    fn shutdown(&mut self, why: Stopping) -> ResponseFuture<()> {
        self.session.clone().shutdown(why).boxed_local()
    }
}

impl Actor for External {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Context<Self>) {
        let Some(life) = self.life.take() else { return };
        context.spawn(life.into_actor(self).map(|why, module: &mut Self, context| {
            module.session.ended(&why);
            context.terminate();
        }));
    }
}

impl Drop for External {
    fn drop(&mut self) {
        self.session.close();
    }
}

/// An answer that is dropped with the actor, which the host counts as a lost module.
struct Pending<T>(LocalBoxFuture<'static, Option<T>>);

impl<M: actix::Message> actix::dev::MessageResponse<External, M> for Pending<M::Result> {
    fn handle(
        self,
        _: &mut Context<External>,
        answer: Option<actix::dev::OneshotSender<M::Result>>,
    ) {
        task::spawn_local(async move {
            if let Some((result, answer)) = self.0.await.zip(answer) {
                drop(answer.send(result));
            }
        });
    }
}

impl Handler<Mutate> for External {
    type Result = Pending<Result<(), MutateError>>;

    fn handle(&mut self, mutate: Mutate, _: &mut Context<Self>) -> Self::Result {
        Pending(match &mut self.runtime {
            Some(runtime) => self.session.while_open(runtime.mutate(mutate)),
            None => self.session.while_open(self.session.clone().attempt(mutate)),
        })
    }
}

impl Handler<Poll> for External {
    type Result = Pending<()>;

    fn handle(&mut self, poll: Poll, _: &mut Context<Self>) -> Self::Result {
        let Some(runtime) = &self.runtime else {
            return Pending(self.session.while_open(self.session.clone().poll(poll.objects)));
        };
        if self.polling.as_ref().is_some_and(|it| !it.is_finished()) {
            poll.objects.iter().for_each(|it| self.session.kit.reporter.missed(it.uid));
            return Pending(self.session.while_open(async {}));
        }
        // A poll that waits behind a long change is no fault of the program.
        let polling = self.session.spawn(runtime.poll(poll));
        self.polling = Some(polling.abort_handle());
        Pending(self.session.while_open(timeout(LOOK_TIMEOUT, polling).map(drop)))
    }
}

impl Handler<Inspect> for External {
    type Result = Pending<Result<Inspected, String>>;

    fn handle(&mut self, request: Inspect, _: &mut Context<Self>) -> Self::Result {
        let answer = self.runtime.as_ref().map(|it| it.inspect(request));
        Pending(
            self.session.while_open(async { answer.ok_or("it declares no resource type")?.await }),
        )
    }
}

impl Handler<Configure> for External {
    type Result = Pending<Result<(), ConfigureError>>;

    fn handle(&mut self, Configure(config): Configure, _: &mut Context<Self>) -> Self::Result {
        Pending(self.session.while_open(self.session.clone().configure(config)))
    }
}
