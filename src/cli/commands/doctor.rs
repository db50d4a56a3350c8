//! `kraken doctor`: checks this machine and its cluster, and changes nothing.
//!
//! `machine` and `cluster` collect facts; the pure functions of `rules` turn them into findings.

mod cluster;
mod finding;
mod machine;
mod probe;
mod rules;

use std::{path::PathBuf, time::Duration};

use kraken_client::Client;

use self::{
    finding::{Finding, Level},
    machine::Installation,
};
use super::setup::role::Role;
use crate::{
    exit::{Exit, Failure},
    remote::fleet::{SERVER, Servers},
    terminal::{
        console::Console,
        output::{Format, Output, json, yaml},
    },
};

/// How long a member may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// Check this machine and its cluster, and suggest a fix for each problem
///
/// It checks ports, clocks, certificates, the CA, disk space, versions and what is needed to boot.
/// It changes nothing, and exits with status 1 if a check fails.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The configuration of the local member or agent [default: those in /etc/kraken]
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    output: Output,
}

impl Args {
    /// Checks, and prints the findings.
    pub(crate) async fn run(self, servers: &Servers, console: &Console) -> Result<(), Failure> {
        let mut findings = Vec::new();
        let installed = Installation::find(self.config, &mut findings);
        for installation in &installed {
            findings.extend(installation.check().await);
        }
        let client = servers.hasty(ANSWER_WITHIN)?;
        let is_named = client.servers() != [SERVER] || findings.is_empty();
        if is_named {
            findings.extend(cluster::check(&client, None).await);
        }
        if let Some(member) =
            installed.iter().find(|it| it.role == Role::Server && it.pid.is_some())
        {
            let socket = format!("unix:{}/kraken.sock", member.config.node.data.display());
            let client = Client::with(&[socket], client.settings().clone())?;
            findings.extend(if is_named {
                Vec::from_iter(cluster::check_local_quorum(&client).await)
            } else {
                cluster::check(&client, Some(member)).await
            });
        }
        console.print(match self.output.output {
            Format::Json => json(&findings)?,
            Format::Yaml => yaml(&findings)?,
            Format::Table | Format::Wide | Format::Name => Finding::report(&findings),
        })?;
        let has_failed = findings.iter().any(|finding| finding.level == Level::Failed);
        if has_failed { Err(Failure::silent(Exit::Failed)) } else { Ok(()) }
    }
}
