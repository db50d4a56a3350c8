//! The whole system as real processes of the very binary that ships: what it does when all is well,
//! and what when processes are killed, disks fill up and clients misbehave.
//!
//! Tests run side by side, except those that boot virtual machines.

mod applications;
mod bench;
mod bmcs;
mod book;
mod boot;
mod clocks;
mod contract;
mod day_two;
mod disk;
mod groups;
// The measurement itself, for its small form.
#[path = "../../benches/edge/measure.rs"]
mod edge;
mod epochs;
mod failover;
mod fanout;
mod first_process;
mod first_run;
mod following;
mod healing;
mod images;
mod input;
// The measurement itself, for its small form.
#[path = "../../benches/kube/measure.rs"]
mod kube;
mod leaf;
mod machines;
mod manifests;
mod members;
mod membership;
mod modules;
mod old;
mod orders;
mod oversize;
mod page;
mod partition;
mod plugins;
mod policies;
mod preflight;
mod programs;
// The measurement itself, for its small form.
#[path = "../../benches/quorum/measure.rs"]
mod quorum;
// The measurement itself, for its small form.
mod predecessors;
#[path = "../../benches/reaction/measure.rs"]
mod reaction;
mod refusals;
mod relays;
mod releases;
mod reload;
mod restarts;
mod rollout;
mod security;
mod site;
mod slurm;
mod terminal;
mod three_nodes;
mod traces;
mod warnings;
mod watcher;
mod watches;
mod writes;

/// The binary under test.
const KRAKEN: &str = env!("CARGO_BIN_EXE_kraken");
