//! Fleets in one thread and in simulated time. A [`crowd`] of machines under one leader shows how
//! long a change would take, for `kraken sim`. Worlds with faults test the engine; they are built
//! only with the feature `worlds`.

mod chance;
pub mod crowd;
#[cfg(any(test, feature = "worlds"))]
pub mod disruptions;
pub mod groups;
#[cfg(any(test, feature = "worlds"))]
pub mod invariants;
#[cfg(any(test, feature = "worlds"))]
mod log;
#[cfg(any(test, feature = "worlds"))]
pub mod rollouts;
#[cfg(any(test, feature = "worlds"))]
mod shrink;
#[cfg(any(test, feature = "worlds"))]
mod world;

#[cfg(any(test, feature = "worlds"))]
pub use self::{
    shrink::Broken,
    world::{Error, Options, Outcome, run},
};

/// When the world begins, in milliseconds since the Unix epoch.
const BEGINNING_MS: u64 = 1_700_000_000_000;
