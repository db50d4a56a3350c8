//! `kraken setup server --restore`: creates a cluster from a backup.

use std::{
    fs,
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use kraken_client::Client;
use kraken_raft::Verified;
use kraken_types::view::security::RecoveryKey;
use serde_json::json;

use super::{Machine, Role, await_vote, connect, creating_file, invitation, refusal, report};
use crate::{cli::commands::cluster::snapshot, exit::Failure, paths, terminal::console::Console};

/// This file in the data folder names the backup of a restore that has not finished.
const RESTORING: &str = "setup-is-restoring";
const WITHOUT_KEY: &str =
    "without the key, see \"Keys after a restore\" in the manual; all secrets are then lost";
const AGENTS: &str = "Agents and logins keep their keys, and return when a member has an address \
    that they know.\nOtherwise give them the new one: `kraken setup server` prints the commands.";
const CONFIRM: &str = "The cluster is frozen, and its restored tokens and logins are disabled. \
    When the agents are back, run this as root here:\n\n  kraken cluster confirm";

fn restoring_file() -> PathBuf {
    Role::Server.data_folder().join(RESTORING)
}

/// A verified backup and its recovery key.
pub(super) struct Restore {
    file: PathBuf,
    backup: Verified,
    key: String,
}

impl Restore {
    /// Reads both before anything on the machine is changed.
    pub(super) fn read(file: &Path, console: &Console) -> Result<Self, Failure> {
        let backup = snapshot::check(file)?;
        let key = if io::stdin().is_terminal() {
            console.ask("recovery key:").unwrap_or_default()
        } else {
            paths::input()?
        };
        if key.trim().is_empty() {
            let words = "the recovery key is required, on standard input";
            return Err(Failure::usage(words).hint(WITHOUT_KEY));
        }
        Ok(Self { file: file.to_owned(), backup, key })
    }

    /// What tells this backup from others.
    fn mark(&self) -> String {
        let header = &self.backup.header;
        format!("{:x} {} {}", header.cluster.get(), header.epoch, header.revision)
    }

    /// Refuses while a majority of the backup's voters accepts connections, unless an earlier run
    /// has begun the restore: they may have joined the new cluster since. Warns of a minority.
    pub(super) async fn require_old_cluster_down(&self, console: &Console) -> Result<(), Failure> {
        if restoring_file().exists() {
            return Ok(());
        }
        let voters = &self.backup.header.voters;
        let running = snapshot::listening(voters).await;
        if 2 * running.len() <= voters.len() {
            for address in running {
                console.note(format!(
                    "warning: something still listens at {address}; if that is an old member, stop \
                     it, or its agents get no changes"
                ));
            }
            return Ok(());
        }
        Err(refusal(
            format!(
                "members still run at {}, so the cluster of this backup may be working; two \
                 clusters would both control your machines",
                running.join(", ")
            ),
            "stop them first, or replace only this member; see \"Recover an installed cluster\" in \
             the manual",
        ))
    }

    pub(super) async fn run(
        self,
        machine: &Machine<'_>,
        config: &str,
        console: &Console,
    ) -> Result<(), Failure> {
        if machine.existing.as_ref().is_some_and(|it| !it.config.cluster.join.is_empty()) {
            let cause = "cluster.join is set, so this member would join its old cluster";
            return Err(refusal(cause, "delete that line from /etc/kraken/server.toml"));
        }
        if !restoring_file().exists() {
            super::rejoin::set_aside_if_stopped(console)?;
        }
        machine.install(config)?;
        machine.start()?;
        let client = connect()?;
        if client.cluster().await?.cluster.is_none() {
            drop(fs::remove_file(creating_file()));
            fs::write(restoring_file(), self.mark()).context("cannot write to the data folder")?;
            snapshot::restore(&client, console, &self.file).await?;
        } else if fs::read_to_string(restoring_file()).ok() != Some(self.mark()) {
            return Err(refusal(
                "this member already belongs to a cluster, so nothing was restored",
                "to replace that cluster, stop all of its members first; see \
                 \"Recover an installed cluster\" in the manual",
            ));
        }
        let cluster = await_vote(&client, machine).await?;
        self.recover_key(&client).await?;
        let former =
            invitation::for_former_members(&client, &cluster, &self.backup.members).await?;
        let mut parts = Vec::from_iter(former);
        parts.push(invitation::for_members(&client, &cluster).await?);
        parts.extend([AGENTS, CONFIRM].map(str::to_owned));
        console.print(report(&cluster, parts))?;
        Ok(fs::remove_file(restoring_file()).context("cannot write to the data folder")?)
    }

    async fn recover_key(&self, client: &Client) -> Result<(), Failure> {
        let key = json!(RecoveryKey { key: self.key.clone() });
        client.raw_post("/v1/security/ca/recover", &key).await.map(drop).map_err(|error| {
            Failure::from(error)
                .within("the data is restored, but other members cannot join yet")
                .hint(
                    "run the same command again, with the recovery key from the time of the backup",
                )
                .also_hint(WITHOUT_KEY)
        })
    }
}
