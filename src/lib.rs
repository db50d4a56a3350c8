//! The `kraken` program as a library. To build it with your own modules, power drivers or
//! providers, start at [`module`].

mod cli;
mod config;
mod daemon;
mod dev;
mod exit;
pub mod module;
mod package;
mod paths;
mod remote;
mod runtime;
mod terminal;

pub use self::{
    cli::{run, run_with},
    dev::bench::figure::{Figure, print_beside},
    package::embed,
};

#[doc(hidden)]
pub use self::dev::bench::ipmi_sim::IpmiSim;
