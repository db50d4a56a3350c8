//! `kraken setup server --restore`: creates a cluster from a backup.

use std::{
    collections::BTreeSet,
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
use crate::{
    cli::commands::cluster::snapshot, daemon::peers, exit::Failure, paths,
    terminal::console::Console,
};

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

/// The old members that accept connections, and whether they may be a quorum. Members may have
/// been added, replaced or removed since the backup, so any two may be one.
async fn probe(voters: &[String], known: &[String]) -> (Vec<String>, bool) {
    let all: BTreeSet<String> = voters.iter().chain(known).cloned().collect();
    let running = snapshot::listening(&Vec::from_iter(all)).await;
    let may_have_quorum = running.len() > 1 || !running.is_empty() && running == voters;
    (running, may_have_quorum)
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

    /// Refuses while old members may have a quorum, unless an earlier run has begun the restore:
    /// they may have joined the new cluster since. Warns of a single one.
    pub(super) async fn require_old_cluster_down(
        &self,
        machine: &Machine<'_>,
        console: &Console,
    ) -> Result<(), Failure> {
        if restoring_file().exists() {
            return Ok(());
        }
        let voters = &self.backup.header.voters;
        let configured = machine.existing.iter().flat_map(|it| &it.config.cluster.join);
        let configured: Vec<String> = configured.cloned().collect();
        let known = peers::known(&configured, &Role::Server.data_folder());
        let (running, may_have_quorum) = probe(voters, &known).await;
        if !may_have_quorum {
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

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn members_that_joined_after_the_backup_count_as_running() {
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [a, b] = listeners.each_ref().map(|it| it.local_addr().unwrap().to_string());
        let down = "127.0.0.1:0".to_owned();
        for (voters, known, expected) in [
            (vec![&down], vec![&a, &b], (2, true)),
            (vec![&down, &a], vec![&b], (2, true)),
            (vec![&a], vec![], (1, true)),
            (vec![&down, &a], vec![&a], (1, false)),
            (vec![&down], vec![&a], (1, false)),
            (vec![&down], vec![], (0, false)),
        ] {
            let [voters, known] = [voters, known].map(|it| Vec::from_iter(it.into_iter().cloned()));
            let (running, may_have_quorum) = probe(&voters, &known).await;
            assert_eq!((running.len(), may_have_quorum), expected, "{voters:?} {known:?}");
        }
    }
}
