//! The interface between a node and its module actors. Module authors use it as `kraken::module`,
//! or depend on this crate alone for a shorter build.

pub mod attempt;
pub mod authority;
pub mod conformance;
pub mod factory;
pub mod fake;
pub mod harness;
#[doc(hidden)]
pub mod mask;
pub mod messages;
pub(crate) mod panel;
pub mod reach;
pub mod reporter;
pub mod resource;
pub mod secrets;
#[cfg(test)]
pub(crate) mod wild;

use std::path::PathBuf;

pub use actix;
use actix::{Actor, Context, Handler, ResponseFuture};
use kraken_engine::model::manifest::Manifest;
pub use kraken_engine::model::{
    id::{Name, Uid},
    manifest,
    path::Path,
    state::State,
    value::Value,
};
pub use serde;
use serde::de::DeserializeOwned;
pub use serde_json;
pub use tokio;

pub use self::{
    authority::Authority,
    factory::{Ended, Factory, Home, Running},
    messages::{Configure, ConfigureError, Inspect, Looker, Mutate, MutateError, ObjectView, Poll},
    reporter::{Look, Report, Reporter, Sighted},
    resource::Resource,
};

/// Tests for modules, without a fleet. `harness::run` needs the feature `testing`.
pub mod testing {
    pub use super::{
        conformance, fake,
        harness::{self, Harness, Time},
    };
}

/// Requests that wait in a module's mailbox; at the bound the sender is answered BUSY.
pub const MODULE_MAILBOX_MAX: usize = 256;

/// A module actor: it reports actual state and executes mutations.
///
/// It is built and runs on its own thread. If it panics, stops or drops the response to a
/// [`Mutate`], the node restarts it with backoff. Its memory is then lost, so it must be able to
/// rediscover what it started.
pub trait Module: Actor<Context = Context<Self>> + Handler<Mutate> + Handler<Poll> {
    /// The module's own configuration, from the table `[modules.<name>]` of the node's file.
    type Config: DeserializeOwned + Default + Send + 'static;

    /// The paths that the module observes and the mutations that it executes.
    fn manifest() -> Manifest;

    /// The permissions for [`Reporter::reach`]. There are none by default.
    fn reach() -> reach::Reach {
        reach::Reach::default()
    }

    /// Creates the actor. An error is shown in the module's state, and the start is retried.
    fn build(config: Self::Config, kit: Kit) -> Result<Self, ConfigureError>;

    /// Cleans up before an orderly stop, within five seconds. Running attempts are already
    /// cancelled. On [`Stopping::Module`], leave managed resources in place for the next instance.
    fn shutdown(&mut self, why: Stopping) -> ResponseFuture<()> {
        tracing::debug!(?why, "the module is stopping");
        Box::pin(async {})
    }

    /// The factory to pass to `kraken::run`. By default a configuration change restarts the module.
    /// Return [`Factory::live`] to handle [`Configure`] instead.
    fn factory() -> Factory {
        Factory::of::<Self>()
    }
}

/// The resources that a node gives to a module.
#[derive(Clone)]
pub struct Kit {
    /// The node on which it runs.
    pub node: Name,
    /// The module's data directory. It exists and survives restarts.
    pub data: PathBuf,
    /// Reports actual state, events and metrics.
    pub reporter: Reporter,
}

/// Why a module is shut down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stopping {
    /// The node stops.
    Node,
    /// The module alone is stopped or restarted, as for a changed configuration.
    Module,
}

/// Reads a module's configuration; an absent table is the default one.
pub fn read_config<M: Module>(config: serde_json::Value) -> Result<M::Config, ConfigureError> {
    config_or_default(config)
}

fn config_or_default<C: DeserializeOwned + Default>(
    config: serde_json::Value,
) -> Result<C, ConfigureError> {
    if config.is_null() {
        return Ok(C::default());
    }
    serde_json::from_value(config).map_err(|error| ConfigureError::Invalid(error.to_string()))
}
