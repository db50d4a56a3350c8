//! `kraken setup server`: starts a member, which creates a cluster or joins one.

mod rejoin;
mod restore;

use std::{
    fs,
    net::{IpAddr, TcpListener},
    path::PathBuf,
    time::Duration,
};

use anyhow::Context as _;
use kraken_client::{Client, ClusterView, Settings};
use kraken_engine::model::id::Name;
use kraken_identity::token::JoinToken;
use kraken_types::view::security::{RecoveryKey, SecurityView};
use serde_json::json;
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{Instant, sleep},
};

use self::restore::Restore;
use super::{
    NEW_TOKEN, address, configuration, invitation,
    machine::{self, Existing, Machine},
    node_name, read_token, refusal,
    role::{Role, STATE_FOLDER, TOKEN_FILE},
};
use crate::{
    config::RAFT_PORT,
    daemon::server::RAFT_FOLDER,
    exit::{Exit, Failure},
    remote::fleet,
    terminal::console::Console,
};

/// This file exists while setup creates a cluster, and permits the next run to finish that. It is
/// in the data folder so that the permission is gone when the data is.
const CREATING: &str = "setup-is-creating";
/// How long a step may wait for the member.
const PATIENCE: Duration = Duration::from_mins(1);
const POLL_EVERY: Duration = Duration::from_millis(200);

/// Set up a member on this machine: create a secured cluster, restore one, or join one
///
/// Run it again on a member to print the commands for further machines, with new tokens.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("joining").multiple(true))]
pub(crate) struct Args {
    /// Join the cluster of these members, separated by commas [default: create a cluster]
    #[arg(long, value_name = "HOST", value_delimiter = ',', group = "joining")]
    #[arg(value_parser = address::with_port::<RAFT_PORT>)]
    join: Vec<String>,
    /// Set this member's data aside, and join its cluster again with a new token
    #[arg(long, group = "joining", conflicts_with = "dry_run")]
    rejoin: bool,
    /// The join token; other local users can see it here [default: read it from standard input]
    #[arg(long, requires = "joining")]
    token: Option<String>,
    /// The name of the member [default: the host name]
    #[arg(long)]
    name: Option<Name>,
    /// The address at which other machines reach this one [default: detected]
    #[arg(long, value_name = "IP", value_parser = address::own)]
    address: Option<IpAddr>,
    /// Give this user the role admin, and print a login command [default: admin]
    #[arg(long, value_name = "USER", conflicts_with_all = ["join", "rejoin"])]
    admin: Option<Name>,
    /// Create the cluster from this backup; the recovery key is read from standard input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["join", "rejoin", "admin"])]
    restore: Option<PathBuf>,
    /// Print the configuration and the unit for a new machine, and change nothing
    #[arg(long)]
    dry_run: bool,
}

/// What earlier runs have left on this machine.
#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
struct Traces {
    is_creating: bool,
    has_config: bool,
    has_log: bool,
    /// A data folder was set aside, as a recovery does.
    has_old_data: bool,
}

/// What a run without `--join` does.
#[derive(Debug, PartialEq, Eq)]
enum Course {
    Create,
    /// Starts the member, which must already belong to a cluster.
    Resume,
    Refuse,
}

impl Traces {
    fn read(machine: &Machine<'_>) -> Self {
        let mut siblings = fs::read_dir(STATE_FOLDER).into_iter().flatten().flatten();
        let is_old = |name: &str| name.starts_with("server") && name != "server";
        Self {
            is_creating: creating_file().exists(),
            has_config: machine.existing.is_some(),
            has_log: Role::Server.data_folder().join(RAFT_FOLDER).exists(),
            has_old_data: siblings.any(|entry| is_old(&entry.file_name().to_string_lossy())),
        }
    }

    fn course(self) -> Course {
        match self {
            Self { is_creating: true, .. }
            | Self { has_config: false, has_log: false, has_old_data: false, .. } => Course::Create,
            Self { has_config: true, has_log: true, .. } => Course::Resume,
            _ => Course::Refuse,
        }
    }
}

fn creating_file() -> PathBuf {
    Role::Server.data_folder().join(CREATING)
}

impl Args {
    pub(super) async fn run(self, console: &Console) -> Result<(), Failure> {
        let detect = |known: Option<IpAddr>| known.map_or_else(|| address::detect(&self.join), Ok);
        if self.dry_run {
            let (name, ip) = (node_name(self.name.clone())?, detect(self.address)?);
            let config = configuration::server(&name, ip, &self.join);
            return machine::preview(Role::Server, &config, console);
        }
        let joins = self.rejoin || !self.join.is_empty();
        let token = joins.then(|| read_token(self.token.as_deref(), console)).transpose()?;
        let restore = self.restore.as_deref().map(|it| Restore::read(it, console)).transpose()?;
        let machine = Machine::inspect(Role::Server, console)?;
        let existing = machine.existing.as_ref().map(|it| &it.config);
        let via =
            if self.rejoin { rejoin::addresses(&machine, &self.join)? } else { self.join.clone() };
        let name = node_name(self.name.clone().or_else(|| existing?.node.name.clone()))?;
        let ip = detect(self.address.or(existing.map(|it| it.raft.listener.listen.ip())))?;
        let config = configuration::server(&name, ip, &[]);
        // A member may rejoin with a configuration that setup has not written.
        if !self.rejoin || self.name.is_some() || self.address.is_some() {
            machine.check_config(&config)?;
        }
        machine.check_data(CREATING)?;
        match existing {
            None => check_ports(ip)?,
            Some(existing) if existing.cluster.init => {
                let cause = "cluster.init is set, so this member could create a second cluster";
                return Err(refusal(cause, "delete that line from /etc/kraken/server.toml"));
            }
            Some(_) => {}
        }
        if let Some(restore) = restore {
            restore.require_old_cluster_down(&machine, console).await?;
            return restore.run(&machine, &config, console).await;
        }
        let Some(token) = token else { return self.create(&machine, &config, console).await };
        if self.rejoin {
            rejoin::prepare(&machine, (&name, &token), &via, console).await?;
        }
        join(&machine, (&name, ip), (&token, &via), console).await
    }

    /// Creates the cluster unless it exists, and prints the commands for other machines.
    async fn create(
        &self,
        machine: &Machine<'_>,
        config: &str,
        console: &Console,
    ) -> Result<(), Failure> {
        let course = Traces::read(machine).course();
        match course {
            Course::Refuse => return Err(second_cluster(machine)),
            Course::Resume => {}
            Course::Create => {
                machine.create_data_folder()?;
                fs::write(creating_file(), "").context("cannot write to the data folder")?;
            }
        }
        machine.install(config)?;
        machine.start()?;
        let (client, creates) = (connect()?, course == Course::Create);
        if client.cluster().await?.cluster.is_none() {
            if !creates {
                return Err(second_cluster(machine));
            }
            // The request of an interrupted run may have made it a member meanwhile.
            if let Err(error) = client.cluster_init().await
                && client.cluster().await?.member.is_none()
            {
                return Err(error.into());
            }
        }
        let cluster = await_vote(&client, machine).await?;
        let admin = self.admin.clone().unwrap_or_else(|| Name::constant("admin"));
        if creates || self.admin.is_some() {
            invitation::make_admin(&client, &admin).await?;
        }
        let mut parts = vec![
            invitation::for_members(&client, &cluster).await?,
            invitation::for_agents(&client, &cluster).await?,
        ];
        if invitation::is_admin(&client, &admin).await? {
            parts.push(invitation::for_admin(&client, &cluster, &admin).await?);
        }
        // The key can be fetched only once, so Ctrl-C must not come between fetching and printing.
        let _ignored = signal(SignalKind::interrupt()).context("cannot handle Ctrl-C")?;
        if creates {
            parts.insert(0, recovery_key(&client).await?);
        }
        console.print(report(&cluster, parts))?;
        if creates {
            fs::remove_file(creating_file()).context("cannot write to the data folder")?;
        }
        Ok(())
    }
}

/// Starts the member, makes it join unless it has, and prints the command for agents.
async fn join(
    machine: &Machine<'_>,
    (name, ip): (&Name, IpAddr),
    (token, via): (&JoinToken, &[String]),
    console: &Console,
) -> Result<(), Failure> {
    machine.check_cluster(token)?;
    drop(fs::remove_file(creating_file()));
    machine.install(&configuration::server(name, ip, &[]))?;
    machine.write_token(token)?;
    machine.start()?;
    let client = connect()?;
    request_join(&client, machine, via).await.map_err(|failure| {
        failure.also_hint(format!(
            "if {name} was a member before, first run `kraken cluster remove {name}` on a member \
             that works"
        ))
    })?;
    let cluster = await_vote(&client, machine).await?;
    // It is set only now, so that a mistyped address never gets into the file.
    let is_unedited =
        |it: &Existing| it.text == configuration::server(name, ip, &it.config.cluster.join);
    if machine.existing.as_ref().is_none_or(is_unedited) {
        let others = cluster.members.iter().filter(|it| Some(it.id) != cluster.member);
        let others: Vec<String> = others.map(|member| member.raft.clone()).collect();
        let config = configuration::server(name, ip, &others);
        if machine.existing.as_ref().is_none_or(|it| it.text != config) {
            machine.write(&Role::Server.config_file(), config.as_bytes(), 0o644)?;
        }
    }
    // The token may still admit another member.
    drop(fs::remove_file(TOKEN_FILE));
    let agents = invitation::for_agents(&client, &cluster).await?;
    console.print(report(&cluster, vec![agents]))
}

/// Makes the local member join, unless it has.
async fn request_join(
    client: &Client,
    machine: &Machine<'_>,
    via: &[String],
) -> Result<(), Failure> {
    // A member whose configuration has `cluster.join` may join by itself meanwhile.
    if local_view(client, machine).await?.cluster.is_none()
        && let Err(error) = client.cluster_join(via, false).await
        && local_view(client, machine).await?.leader.is_none()
    {
        return Err(Failure::from(error)
            .within("cannot join")
            .hint(format!("check --join, the token, and that port {RAFT_PORT} is open"))
            .also_hint(NEW_TOKEN));
    }
    Ok(())
}

fn second_cluster(machine: &Machine<'_>) -> Failure {
    refusal(
        "this machine was set up as a member before, but has no cluster data; creating a cluster \
         here could give you two",
        "to rejoin its cluster, add --rejoin and a token; to restore a backup, add --restore FILE",
    )
    .also_hint(format!("{}; also delete any copy of that folder beside it", machine.start_over()))
}

fn check_ports(ip: IpAddr) -> Result<(), Failure> {
    for listen in configuration::listeners(ip) {
        TcpListener::bind(listen).map_err(|error| {
            let remedy = "check --address; `ss -ltnp` shows which process uses a port";
            Failure::failed(format!("cannot listen on {listen}: {error}")).hint(remedy)
        })?;
    }
    Ok(())
}

/// A client of the local member, whatever `--server` and the current context are.
pub(super) fn connect() -> Result<Client, Failure> {
    let socket = format!("unix:{}/kraken.sock", Role::Server.data_folder().display());
    let settings = Settings {
        author: fleet::author(),
        timeout: PATIENCE,
        unreachable_patience: Duration::from_secs(10),
        ..Settings::default()
    };
    Ok(Client::with(&[socket], settings)?)
}

/// A member exits if the cluster refuses it, and only its log has the cause.
async fn local_view(client: &Client, machine: &Machine<'_>) -> Result<ClusterView, Failure> {
    client.cluster().await.map_err(|error| {
        Failure::failed(format!("the member does not answer: {error}")).hint(machine.diagnose())
    })
}

/// Waits until the local member votes in a quorum that works.
async fn await_vote(client: &Client, machine: &Machine<'_>) -> Result<ClusterView, Failure> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let cluster = local_view(client, machine).await?;
        let votes = cluster.members.iter().any(|it| Some(it.id) == cluster.member && it.voter);
        if votes && client.ready().await.is_ok() {
            return Ok(cluster);
        }
        if let Some(it) = cluster.exclusion {
            return Err(refusal(it.message, it.fix));
        }
        if Instant::now() > deadline {
            let words = format!("{} is not yet a voting member of a working quorum", cluster.node);
            return Err(Failure::new(Exit::TimedOut, words).hint(machine.diagnose()));
        }
        sleep(POLL_EVERY).await;
    }
}

async fn recovery_key(client: &Client) -> Result<String, Failure> {
    let status: SecurityView = client.raw_get("/v1/security").await?.json()?;
    if status.is_recovery_key_shown {
        return Ok(
            "The recovery key was printed earlier. If you do not have it, create a new one \
                   with\n`kraken ca rotate --compromised` and `kraken ca recovery-key`, and run \
                   setup again."
                .to_owned(),
        );
    }
    let answer = client.raw_post("/v1/security/ca/recovery-key", &json!({})).await?;
    Ok(format!(
        "Store the recovery key in a safe place. It is shown only once, and you need it to \
         restore a backup.\n\n  recovery key: {}",
        answer.json::<RecoveryKey>()?.key
    ))
}

fn report(cluster: &ClusterView, parts: Vec<String>) -> String {
    let names: Vec<&str> = cluster.members.iter().map(|member| member.name.as_str()).collect();
    let parts: Vec<&str> = parts.iter().map(|part| part.trim_end()).collect();
    format!(
        "{} is set up as a member. Members of the cluster: {}.\n\n{}\n\n\
         Tokens expire in an hour. For new ones, run `kraken setup server` on a member.",
        cluster.node,
        names.join(", "),
        parts.join("\n\n")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_created_only_on_a_machine_that_never_was_a_member() {
        for (found, expected) in [
            ("", Course::Create),
            ("creating", Course::Create),
            ("creating config log", Course::Create),
            ("config log", Course::Resume),
            ("config log old", Course::Resume),
            ("config", Course::Refuse),
            ("config old", Course::Refuse),
            ("old", Course::Refuse),
            ("log", Course::Refuse),
        ] {
            let traces = Traces {
                is_creating: found.contains("creating"),
                has_config: found.contains("config"),
                has_log: found.contains("log"),
                has_old_data: found.contains("old"),
            };
            assert_eq!(traces.course(), expected, "{found}");
        }
    }
}
