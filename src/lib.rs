//! The whole of the `kraken` program as a function, so that an author's binary can be it with
//! modules of its own beside the built-in ones.

mod cli;
mod config;
mod daemon;
mod dev;
mod exit;
mod package;
mod paths;
mod remote;
mod runtime;
mod terminal;

pub use self::{
    cli::run,
    dev::bench::figure::{Figure, print_beside},
    package::embed,
};

#[doc(hidden)]
pub use self::dev::bench::ipmi_sim::IpmiSim;
