//! A compiled-in module that does no work, beside which the cost of a program is measured.

use std::sync::Arc;

use actix::{Actor, Context, Handler, ResponseFuture};
use futures_util::FutureExt as _;
use kraken_actors::module::{ConfigureError, Kit, Module, Mutate, MutateError, ObjectView, Poll};
use kraken_engine::model::{manifest::Manifest, path::Path, value::Value};

/// It sees `/idle` as `WARM`, whatever it is asked.
pub struct Baseline(Kit);

async fn look(kit: Kit, objects: Vec<Arc<ObjectView>>) {
    let (look, seen) = (kit.reporter.look(), (Path::constant("/idle"), Some(Value::from("WARM"))));
    for object in objects {
        look.saw(object.uid, [seen.clone()]).await;
    }
}

impl Module for Baseline {
    type Config = ();

    fn manifest() -> Manifest {
        Manifest::new("idle").discovers("/idle")
    }

    fn build((): (), kit: Kit) -> Result<Self, ConfigureError> {
        Ok(Self(kit))
    }
}

impl Actor for Baseline {
    type Context = Context<Self>;
}

impl Handler<Mutate> for Baseline {
    type Result = ResponseFuture<Result<(), MutateError>>;

    fn handle(&mut self, mutate: Mutate, _: &mut Context<Self>) -> Self::Result {
        Box::pin(look(self.0.clone(), vec![mutate.object]).map(Ok))
    }
}

impl Handler<Poll> for Baseline {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, poll: Poll, _: &mut Context<Self>) -> Self::Result {
        Box::pin(look(self.0.clone(), poll.objects))
    }
}
