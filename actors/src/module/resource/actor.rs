//! The module actor of a resource type.

use std::future::ready;

use actix::{Actor, Context, Handler, ResponseFuture};
use kraken_engine::model::{manifest::Manifest, resource::inspection::Inspected};
use serde::de::DeserializeOwned;

use super::{Resource, Runtime};
use crate::module::{
    Configure, ConfigureError, Factory, Inspect, Kit, Mutate, MutateError, Poll, config_or_default,
    reach::Reach,
};

impl Factory {
    /// The module of a resource type. `manifest` comes from
    /// [`ResourceType::manifest`](super::ResourceType::manifest). `build` gets the table
    /// `[modules.NAME]` of the node's configuration.
    pub fn resource<R: Resource, C: DeserializeOwned + Default + 'static>(
        manifest: Manifest,
        build: impl Fn(C, &Kit) -> R + Send + Sync + 'static,
    ) -> Self {
        let declared = (manifest.clone(), Reach::default());
        let start = move |config, kit: Kit| {
            ready(
                config_or_default(config)
                    .and_then(|it| Runtime::new(&manifest, build(it, &kit), kit)),
            )
        };
        Self::dynamic_inspected(declared, start, |_, _| Box::pin(async {}))
            .checked_by(|config| config_or_default::<C>(config.clone()).map(drop))
    }
}

impl Actor for Runtime {
    type Context = Context<Self>;
}

impl Handler<Poll> for Runtime {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, poll: Poll, _: &mut Context<Self>) -> Self::Result {
        self.poll(poll)
    }
}

impl Handler<Mutate> for Runtime {
    type Result = ResponseFuture<Result<(), MutateError>>;

    fn handle(&mut self, request: Mutate, _: &mut Context<Self>) -> Self::Result {
        self.mutate(request)
    }
}

impl Handler<Inspect> for Runtime {
    type Result = ResponseFuture<Result<Inspected, String>>;

    fn handle(&mut self, request: Inspect, _: &mut Context<Self>) -> Self::Result {
        self.inspect(request)
    }
}

impl Handler<Configure> for Runtime {
    type Result = Result<(), ConfigureError>;

    fn handle(&mut self, _: Configure, _: &mut Context<Self>) -> Self::Result {
        Err(ConfigureError::NeedsRestart)
    }
}
