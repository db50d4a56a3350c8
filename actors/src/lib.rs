//! The actor system of a node, and the SDK of module authors.
//!
//! actix, time and sockets live here; decisions do not: every actor is a mailbox round a struct of
//! `kraken_engine`, whose effects it carries out.

mod above;
pub mod audit;
pub mod clock;
pub mod dirty;
pub mod downlink;
mod evaluator;
mod feed;
pub mod host;
mod installation;
mod inventory;
mod journal;
pub mod module;
pub mod node;
mod orders;
pub mod pause;
pub mod ports;
pub mod quorum;
pub mod reconciler;
pub mod registrar;
mod registration;
pub mod shell;
pub mod spans;
pub mod state;
mod subject;
pub mod task;
pub mod throttle;
pub mod uplink;
pub mod upstream;
mod wire;
