//! `cargo bench --bench reaction`: how soon members react to lost nodes and misbehaving clients.

// The tests run the same file once.
#[path = "measure.rs"]
mod measure;
#[path = "../told.rs"]
mod told;

use clap::Parser as _;

fn main() -> std::process::ExitCode {
    let args = measure::Args::parse();
    told::tell("reaction", args.json, async |take| {
        measure::measure(&args, env!("CARGO_BIN_EXE_kraken")).await.map(take)
    })
}
