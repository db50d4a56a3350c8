//! `kraken bench`: the measurements of this program, each one command that anybody can repeat.
//!
//! A figure is a median of runs on this machine, printed as a table for people or, with `--json`,
//! as one object a line. Defaults only: nothing is tuned for a bench.

mod converge;
pub(crate) mod figure;
pub(crate) mod ipmi_sim;
mod machines;
mod members;
mod module;
mod plan;
mod workloads;

use clap::Subcommand;
use tokio::task::LocalSet;

use crate::{daemon::Endings, exit::Failure, terminal::console::Console};

/// Run benchmarks on this machine
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    what: What,
}

/// What to measure.
#[derive(Debug, Subcommand)]
enum What {
    Plan(plan::Args),
    Converge(converge::Args),
    Machines(machines::Args),
    Module(module::Args),
    /// Measure how fast replicas of groups are planned, created and replaced
    Groups(workloads::Args),
    /// Measure how fast applications are placed
    Place(workloads::Args),
}

impl Args {
    /// Measures, and prints the figures.
    pub(crate) async fn run(self, console: &Console) -> Result<(), Failure> {
        match self.what {
            What::Module(args) => {
                LocalSet::new().run_until(Box::pin(until_told_to_end(args.run(console)))).await
            }
            What::Groups(args) => until_told_to_end(Box::pin(args.groups(console))).await,
            What::Place(args) => until_told_to_end(Box::pin(args.place(console))).await,
            What::Plan(args) => args.run(console),
            What::Converge(args) => until_told_to_end(args.run(console)).await,
            What::Machines(args) => until_told_to_end(args.run(console)).await,
        }
    }
}

/// A measurement that is dropped ends its processes.
async fn until_told_to_end(
    measuring: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let mut endings = Endings::listen(false)?;
    tokio::select! {
        done = measuring => done,
        why = endings.next() => {
            Err(Failure::failed(format!("{why}: the measurement was interrupted")))
        }
    }
}
