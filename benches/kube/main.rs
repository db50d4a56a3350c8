//! `cargo bench --bench kube`: groups and applications beside a real Kubernetes, each driven by its
//! command line. What it measures is told in docs/benchmarks.md.

// By its path, as the tests have the same file for their small form.
#[path = "measure.rs"]
mod measure;
#[path = "../told.rs"]
mod told;

use std::process::ExitCode;

use clap::Parser as _;

use self::{
    measure::{Args, measure},
    told::tell,
};

fn main() -> ExitCode {
    let args = Args::parse();
    tell("kube", args.json, async |take| measure(&args, env!("CARGO_BIN_EXE_kraken"), take).await)
}
