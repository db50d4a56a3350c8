//! `kraken setup`: installs a member or an agent on this machine, or logs a workstation in.
//!
//! Each step checks the machine before it acts, and each file is written atomically. So a command
//! that was interrupted continues where it stopped when it is run again.

mod address;
mod agent;
mod configuration;
mod invitation;
mod login;
mod machine;
pub(super) mod role;
mod server;
mod uninstall;

use std::io::{self, IsTerminal as _};

use kraken_engine::model::id::Name;
use kraken_identity::token::JoinToken;
use kraken_tls::{EnrolError, Tls};

use crate::{
    config::host_name,
    exit::{Exit, Failure},
    paths,
    terminal::console::Console,
};

/// Where tokens come from.
const NEW_TOKEN: &str = "to print commands with new tokens, run `kraken setup server` on a member";

/// Set up a member, an agent or a login on this machine, or uninstall it
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    Server(server::Args),
    Agent(agent::Args),
    Login(login::Args),
    Uninstall(uninstall::Args),
}

impl Args {
    /// Sets up this machine.
    pub(crate) async fn run(self, console: &Console) -> Result<(), Failure> {
        match self.what {
            What::Server(args) => Box::pin(args.run(console)).await,
            What::Agent(args) => Box::pin(args.run(console)).await,
            What::Uninstall(args) => Box::pin(args.run(console)).await,
            What::Login(args) => Box::pin(args.run(console)).await,
        }
    }
}

/// The token of `--token`, or else of standard input.
fn read_token(typed: Option<&str>, console: &Console) -> Result<JoinToken, Failure> {
    let text = match typed.filter(|typed| *typed != "-") {
        Some(typed) => typed.to_owned(),
        None if io::stdin().is_terminal() => console.ask("token:").unwrap_or_default(),
        None => paths::input()?,
    };
    if text.trim().is_empty() {
        let words = "a token is required, on standard input or with --token";
        return Err(Failure::usage(words).hint(NEW_TOKEN));
    }
    text.parse().map_err(|why| Failure::usage(why).hint(NEW_TOKEN))
}

/// The name of `--name`, or else the host name.
fn node_name(typed: Option<Name>) -> Result<Name, Failure> {
    typed.or_else(host_name).ok_or_else(|| {
        Failure::usage("the host name is not a valid node name").hint("choose one with --name")
    })
}

/// Enrols a key at the first of these addresses that answers.
async fn enrol(key: &Tls, addresses: &[String]) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for address in addresses {
        match key.enrol(address).await {
            Ok(()) => return Ok(()),
            Err(error @ (EnrolError::Denied(_) | EnrolError::Refused(_))) => {
                return Err(refusal(format!("{address} refused the token: {error}"), NEW_TOKEN));
            }
            Err(error) => failures.push(format!("{address}: {error}")),
        }
    }
    Err(Failure::failed(format!("cannot enrol: {}", failures.join("; ")))
        .hint("check --join and the firewall, and that the token is from this cluster"))
}

/// Something that setup will not do, and what to do instead.
fn refusal(cause: impl std::fmt::Display, remedy: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::Refused, cause).hint(remedy)
}
