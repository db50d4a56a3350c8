//! `kraken debug`: what the actors of a member say of themselves, and a folder of all that helps
//! somebody else to find out what is wrong with a fleet.

mod bundle;

use clap::Subcommand;
use kraken_client::{Client, encode};
use serde_json::Value as Json;

use crate::{
    exit::Failure,
    terminal::{console::Console, output::json},
};

/// Show a member's internal diagnostics, or collect them for a bug report
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

/// What to look at.
#[derive(Debug, Subcommand)]
enum Verb {
    /// Show the internal diagnostics of the connected server, as JSON
    Show {
        /// Show only this part
        part: Option<String>,
    },
    Bundle(bundle::Args),
}

impl Args {
    /// Shows or gathers.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        match self.verb {
            Verb::Show { part } => {
                let part = part.map_or_default(|part| format!("/{}", encode(&part)));
                let shown = client.raw_get(&format!("/v1/debug{part}")).await;
                let shown = shown.map_err(|error| {
                    let is_unknown = error.code() == Some("no_such_thing");
                    let failure = Failure::from(error);
                    let hint = "list them: kraken debug show";
                    if is_unknown { failure.hint(hint) } else { failure }
                })?;
                console.print(json(&shown.json::<Json>()?)?)
            }
            Verb::Bundle(args) => args.run(client, console).await,
        }
    }
}
