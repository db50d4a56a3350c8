//! Everything that you need to write a module actor. `kraken module new NAME` creates a package to
//! start from.
//!
//! A module reports actual state (Dsc) and executes mutations. The engine compares that state with
//! the desired state (Cfg), and decides which mutation runs when.
//!
//! | to add | implement | register with |
//! |---|---|---|
//! | named things with settings | [`Resource`], for [`Factory::resource`] | [`run`](crate::run) |
//! | paths and mutations | [`Module`], on an [`actix`] actor | [`run`](crate::run) |
//! | the same for slow or remote objects | [`Backend`], for a [`Tracker`] | [`run`](crate::run) |
//! | a BMC protocol or power switch | [`power::Driver`] | [`Plugins::power_driver`] |
//! | a cloud or hypervisor | [`provider::Provider`] | [`Plugins::provider`] |
//!
//! # A resource type
//!
//! ```no_run
#![doc = include_str!("../examples/rules.rs")]
//! ```
//!
//! # An actor
//!
//! A module that opens a door, and its test. `kraken::run([Door::factory()])` runs it in a fleet.
//!
//! ```
//! use kraken::module::{
//!     ConfigureError, Kit, Module, Mutate, MutateError, Poll,
//!     actix::{Actor, Context, Handler, ResponseFuture},
//!     manifest::{Extension, Manifest, MutationSpec, PathSpec, Type},
//!     report,
//!     testing::{Harness, Time, fake, harness},
//! };
//!
//! struct Door(Kit);
//!
//! impl Actor for Door {
//!     type Context = Context<Self>;
//! }
//!
//! impl Module for Door {
//!     type Config = ();
//!
//!     fn manifest() -> Manifest {
//!         let door = PathSpec::new("/door", Type::enum_of(["SHUT", "OPEN"]));
//!         Manifest::new("door")
//!             .extension(Extension::new("door").path(door))
//!             .discovers("/door")
//!             .mutation(MutationSpec::new("Open").changes("/door", "SHUT", "OPEN"))
//!     }
//!
//!     fn build((): (), kit: Kit) -> Result<Self, ConfigureError> {
//!         Ok(Self(kit))
//!     }
//! }
//!
//! impl Handler<Mutate> for Door {
//!     type Result = Result<(), MutateError>;
//!
//!     fn handle(&mut self, _: Mutate, _: &mut Context<Self>) -> Self::Result {
//!         std::fs::write(self.0.data.join("open"), "").map_err(MutateError::transient)
//!     }
//! }
//!
//! impl Handler<Poll> for Door {
//!     type Result = ResponseFuture<()>;
//!
//!     fn handle(&mut self, poll: Poll, _: &mut Context<Self>) -> Self::Result {
//!         let look = self.0.reporter.look();
//!         let state = if self.0.data.join("open").exists() { "OPEN" } else { "SHUT" };
//!         Box::pin(async move {
//!             for node in poll.objects {
//!                 report(&look, node.uid, [("/door", Some(state.into()))]).await;
//!             }
//!         })
//!     }
//! }
//!
//! harness::run(Time::Paused, async {
//!     let node = fake::node("n1");
//!     let mut door = Harness::start(Door::factory(), ().into()).await.unwrap();
//!     door.mutate("Open", &[], &node).await.unwrap();
//!     door.poll(&[node.clone()]).await;
//!     assert_eq!(door.seen(&node, "/door"), Some(&"OPEN".into()));
//! });
//! ```
//!
//! # Configuration
//!
//! To derive [`Module::Config`] without your own dependency on serde, name this re-export:
//!
//! ```
//! use kraken::module::{serde::Deserialize, serde_json};
//!
//! #[derive(Default, Deserialize)]
//! #[serde(crate = "kraken::module::serde", deny_unknown_fields)]
//! struct Config {
//!     device: String,
//! }
//!
//! let config: Config = serde_json::from_str(r#"{"device": "/dev/ttyS1"}"#).unwrap();
//! assert_eq!(config.device, "/dev/ttyS1");
//! ```
//!
//! # A tracker, a power driver and a provider
//!
//! ```no_run
#![doc = include_str!("../examples/plugins.rs")]
//! ```

pub use actix;
#[doc(inline)]
pub use kraken_actors::module::{
    Configure, ConfigureError, Factory, Inspect, Kit, Look, Looker, Module, Mutate, MutateError,
    ObjectView, Poll, Reporter, Resource, Stopping, reach, resource, secrets,
};
#[doc(inline)]
pub use kraken_engine::model::{
    id::{AttemptId, Name, Revision, Uid},
    manifest,
    object::{Labels, Object, ObjectRef},
    path::Path,
    selector::Selector,
    state::State,
    value::Value,
};
#[doc(inline)]
pub use kraken_modules::{
    Plugins, providers as provider,
    tracker::{Backend, Tracked, Tracker, report},
};
pub use serde;
pub use serde_json;
pub use tokio;

/// Power drivers. The module `power` adds retries, policies and the protection of the quorum.
pub mod power {
    pub use futures_util::future::BoxFuture;
    #[doc(inline)]
    pub use kraken_modules::power::{
        Driver, Failure, Machine, Measured, Order, Quantity, Reading, Secret,
    };
}

/// Tests for modules, without a fleet. `harness::run` needs the feature `testing`.
pub mod testing {
    #[doc(inline)]
    pub use kraken_actors::module::{
        attempt::{AttemptError, Conduct, Fault},
        conformance, fake,
        harness::{self, Harness, Time},
    };
    /// The manifest of the paths that every node has, for [`conformance::Case::beside`].
    pub use kraken_modules::base;
}
