//! What is done next: one [`decider`] a node and lane, with one state machine an object.

pub mod admission;
pub mod decider;
mod group;
pub mod hazards;
pub mod machine;
pub mod quorum_guard;
pub mod removal;
mod scheduler;
pub mod staging;
pub mod steward;
mod typos;

pub use self::group::{claims::has_claims, health::spared_by_operator};
