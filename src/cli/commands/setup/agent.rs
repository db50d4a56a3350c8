//! `kraken setup agent`: enrols this machine and starts its agent.

use std::time::Duration;

use anyhow::Context as _;
use kraken_actors::registrar::IDENTITY_FOLDER;
use kraken_engine::model::{id::Name, security::Class};
use kraken_tls::{Options, Tls, TokenSource};
use tokio::signal::unix::{SignalKind, signal};

use super::{
    address, configuration, enrol,
    machine::{self, Machine},
    node_name, read_token,
    role::Role,
};
use crate::{
    config::SYNC_PORT,
    daemon::{self, local::AgentStatus},
    exit::Failure,
    terminal::console::Console,
};

/// How long a started agent gets to attach.
const ATTACHES_WITHIN: Duration = Duration::from_secs(30);

/// Set up an agent on this machine, and add the machine to a cluster
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The members or relays to connect to, separated by commas
    #[arg(long, required = true, value_name = "HOST", value_delimiter = ',')]
    #[arg(value_parser = address::with_port::<SYNC_PORT>)]
    join: Vec<String>,
    /// The join token; other local users can see it here [default: read it from standard input]
    #[arg(long)]
    token: Option<String>,
    /// The name of the node [default: the host name]
    #[arg(long)]
    name: Option<Name>,
    /// Print the configuration and the unit for a new machine, and change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Args {
    pub(super) async fn run(self, console: &Console) -> Result<(), Failure> {
        if self.dry_run {
            let config = configuration::agent(&node_name(self.name)?, &self.join);
            return machine::preview(Role::Agent, &config, console);
        }
        let token = read_token(self.token.as_deref(), console)?;
        let machine = Machine::inspect(Role::Agent, console)?;
        let existing = machine.existing.as_ref().map(|it| &it.config);
        let name = node_name(self.name.or_else(|| existing?.node.name.clone()))?;
        let config = configuration::agent(&name, &self.join);
        // The parents of a file that nobody has edited may be replaced.
        let replaced = machine.existing.as_ref().filter(|it| {
            let parents: Vec<String> =
                it.config.agent.parents.iter().map(ToString::to_string).collect();
            it.text == configuration::agent(&name, &parents)
                && machine.check_config(&config).is_err()
        });
        if replaced.is_none() {
            machine.check_config(&config)?;
        }
        machine.check_data(IDENTITY_FOLDER)?;
        machine.check_cluster(&token)?;

        // Enrolling comes first, so that a wrong address or token leaves no configuration behind.
        let data = Role::Agent.data_folder();
        let is_running = daemon::holder(&data).is_some();
        if !is_running {
            machine.create_data_folder()?;
            let options = Options {
                folder: Some(data.join(IDENTITY_FOLDER)),
                token: TokenSource::Given(token.clone()),
                labels: existing.map_or_default(|it| it.node.labels.clone()),
                ..Options::new(name.as_str(), Class::Leaf)
            };
            let key = Tls::open(options).context("cannot read this machine's identity")?;
            if existing.is_none() || !key.keyring().is_certified() {
                enrol(&key, &self.join).await?;
            }
        }
        machine.install(&config)?;
        if existing.is_some() {
            // The agent enrols with it if the cluster no longer accepts its key.
            machine.write_token(&token)?;
        }
        if let Some(old) = replaced {
            replace_parents(&machine, &config, &old.text).await?;
        } else {
            machine.start()?;
            await_attachment(&machine).await?;
        }
        console.print(format!("{name} is set up as an agent. Check it with: kraken doctor"))
    }
}

/// Restarts the agent with a new configuration, and with the old one again if it does not attach.
async fn replace_parents(machine: &Machine<'_>, new: &str, old: &str) -> Result<(), Failure> {
    let switch = |text: &str| {
        machine.write(&Role::Agent.config_file(), text.as_bytes(), 0o644)?;
        machine.restart()
    };
    let mut interrupts = signal(SignalKind::interrupt()).context("cannot handle Ctrl-C")?;
    let attach = async {
        switch(new)?;
        await_attachment(machine).await
    };
    let failure = tokio::select! {
        attached = attach => match attached {
            Ok(()) => return Ok(()),
            Err(failure) => failure,
        },
        _ = interrupts.recv() => Failure::failed("interrupted"),
    };
    switch(old)?;
    Err(failure.also_hint("the agent has its previous parents again"))
}

async fn await_attachment(machine: &Machine<'_>) -> Result<(), Failure> {
    let status = AgentStatus::settled(&Role::Agent.data_folder(), ATTACHES_WITHIN).await;
    let status = status.map_err(|error| {
        Failure::failed(format!("the agent does not report its status: {error}"))
            .hint("if it runs an earlier release, run `systemctl restart kraken-agent`")
            .also_hint(machine.diagnose())
    })?;
    status.detachment().map_or(Ok(()), |(cause, remedy)| Err(Failure::failed(cause).hint(remedy)))
}
