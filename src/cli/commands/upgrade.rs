//! `kraken upgrade`: surveys the nodes, and takes them through their trials stage by stage.

mod lease;
mod plan;
mod program;
mod trial;

use std::{path::PathBuf, time::Duration};

use futures_util::{StreamExt as _, future::join_all, stream};
use kraken_client::{Client, Error};
use kraken_engine::model::{manifest::NODE_KIND, nodeset, upgrade::TRIAL_MS_MAX};
use kraken_types::view::{
    ObjectView,
    cluster::ClusterView,
    upgrade::{UpgradeStep, UpgradeView},
};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use self::{
    lease::Lease,
    plan::{Machine, Plan},
    program::Program,
    trial::Trials,
};
use crate::{
    cli::selection::NodeArgs,
    exit::Failure,
    remote::{
        fleet::{self, link},
        nodes::Nodes,
        objects,
    },
    terminal::{age, console::Console, printable::printable, risk::Risk},
};

/// How many nodes are asked for their binary at a time.
const SURVEYS_MAX: usize = 32;
const POLL_EVERY: Duration = Duration::from_millis(250);
const NOT_CONNECTED: &str = "not connected";
/// How long a node may take to attach again after its parent has restarted.
const REATTACH_WITHIN: Duration = Duration::from_secs(30);
/// How long `--finish` waits for the new feature level.
const RAISED_WITHIN: Duration = Duration::from_secs(30);

/// Replace the Kraken binary on members, relays and agents
///
/// Members restart one at a time and the leader last, then relays one at a time, then agents in
/// growing batches. Services keep running. Each node runs the binary on trial first, and rolls back
/// by itself if the binary does not start or attach. The first failure stops the upgrade. Run the
/// command again to continue, or with the previous binary to roll back. It exits with status 1 if a
/// node was not upgraded.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The new binary
    #[arg(required_unless_present = "finish")]
    file: Option<PathBuf>,
    #[command(flatten)]
    nodes: NodeArgs,
    /// Refuse the file unless it has this SHA-256
    #[arg(long, value_name = "HEX")]
    sha256: Option<String>,
    /// Show the order of the nodes, and change nothing
    #[arg(long)]
    plan: bool,
    /// How long a node must be healthy with the binary before it keeps it
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = age::read)]
    bake: Duration,
    /// The time after which a node rolls back if it has not been healthy for that long
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = age::read_some)]
    timeout: Duration,
    /// The most agents that restart together
    #[arg(long, value_name = "COUNT", default_value = "64")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=256))]
    batch: u16,
    /// Enable the feature level of the new binary; after that, members cannot roll back
    #[arg(long, conflicts_with_all = ["file", "selector", "sha256", "plan"])]
    finish: bool,
    /// With --finish, do not ask at a terminal
    #[arg(long, short, requires = "finish")]
    yes: bool,
}

impl Args {
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        if self.bake >= self.timeout || self.timeout > Duration::from_millis(TRIAL_MS_MAX) {
            return Err(Failure::usage("--timeout must be longer than --bake, and at most 1h"));
        }
        let open = |file: &PathBuf| Program::open(file, self.sha256.as_deref());
        let program = self.file.as_ref().map(open).transpose()?;
        let cluster = require_settled(client, None).await?;
        if let Some(program) = program.as_ref().filter(|_| self.plan) {
            return self.print_plan((client, console), &cluster, program).await.map(drop);
        }
        if self.finish && !self.yes && supported_level(&cluster) > cluster.level {
            let question = "raise the feature level? Members cannot be downgraded after that";
            console.confirm_typed(Risk::Requested { question })?;
        }
        let (lease, interrupt) =
            (Lease::acquire(client, &cluster).await?, CancellationToken::new());
        let work = async {
            let Some(program) = &program else { return finish(client, cluster, console).await };
            let plan = self.print_plan((client, console), &cluster, program).await?;
            let (bake, timeout, interrupt) = (self.bake, self.timeout, &interrupt);
            roll_out(&Trials { client, console, program, bake, timeout, interrupt }, &plan).await?;
            conclude(client, &plan, console).await
        };
        let interrupts = async {
            let _first = tokio::signal::ctrl_c().await;
            console.note("interrupted; waiting for the nodes on trial to roll back or finish");
            interrupt.cancel();
            tokio::signal::ctrl_c().await
        };
        let by_themselves = "nodes on trial roll back by themselves after --timeout";
        let done = tokio::select! {
            done = Box::pin(work) => done,
            _ = interrupts => Err(Failure::failed(format!("interrupted; {by_themselves}"))),
            () = lease.lost() => {
                Err(Failure::failed("another upgrade has taken over").hint(by_themselves))
            }
        };
        lease.release().await;
        done
    }

    async fn print_plan(
        &self,
        (client, console): (&Client, &Console),
        cluster: &ClusterView,
        program: &Program,
    ) -> Result<Plan, Failure> {
        let machines = survey(client, cluster, self.nodes.optional()?.as_ref()).await?;
        let leader = cluster.leader_name.as_deref();
        let plan = Plan::of(machines, (program.digest(), program.arch), leader, self.batch.into())?;
        console.print(format!("{program}\n{plan}")).map(|()| plan)
    }
}

/// A node's refusal, without the name that the member puts before it.
fn reason(node: &str, error: &Error) -> String {
    let text = error.to_string();
    let why = text.split_once(&format!("{node}: ")).map_or(&*text, |it| it.1);
    let why = why.trim_start_matches("unreachable: ").trim_end_matches("; nothing was changed");
    printable(why).to_string()
}

/// Asks the chosen nodes for their binary. Objects that never had an agent are left out.
async fn survey(
    client: &Client,
    cluster: &ClusterView,
    nodes: Option<&Nodes>,
) -> Result<Vec<Machine>, Failure> {
    let fields = Some("status,frozen,dsc/link");
    let list = client.get_fields(NODE_KIND, &Nodes::listed(nodes), fields).await?;
    if let Some(nodes) = nodes {
        nodes.require(NODE_KIND, &list)?;
        objects::somebody(client, nodes).await?;
    }
    // A member that is alone has no link.
    let is_member = |node: &ObjectView| cluster.members.iter().any(|it| it.name == node.name);
    let deadline = Instant::now() + REATTACH_WITHIN;
    let ask = async |node: ObjectView| {
        let state = if !fleet::is_attached(&node) && !is_member(&node) {
            Err(NOT_CONNECTED.to_owned())
        } else if node.frozen.is_some() || trial::phase(&node) == "Frozen" {
            Err("frozen or paused".to_owned())
        } else {
            program_of(client, &node.name, deadline).await
        };
        Machine { name: node.name, state }
    };
    let has_agent =
        |node: &ObjectView| nodes.is_some() || !link(node).is_empty() || is_member(node);
    let items = list.items.into_iter().filter(has_agent);
    Ok(stream::iter(items).map(ask).buffered(SURVEYS_MAX).collect().await)
}

/// The link of a node stays up for a while when its parent restarts, so it gets until `deadline`.
async fn program_of(client: &Client, node: &str, deadline: Instant) -> Result<UpgradeView, String> {
    loop {
        match client.upgrade_state(node).await.map_err(|it| reason(node, &it)) {
            Err(why) if why == NOT_CONNECTED && Instant::now() < deadline => {
                sleep(POLL_EVERY).await;
            }
            state => return state,
        }
    }
}

/// Returns the cluster if all members are up and none is in an upgrade. With `wait`, members get
/// that long to catch up.
async fn require_settled(client: &Client, wait: Option<Duration>) -> Result<ClusterView, Failure> {
    let deadline = Instant::now() + wait.unwrap_or_default();
    loop {
        match check_members(client).await {
            Err(_) if Instant::now() < deadline => sleep(POLL_EVERY).await,
            checked => return checked,
        }
    }
}

async fn check_members(client: &Client) -> Result<ClusterView, Failure> {
    let cluster = client.cluster().await?;
    for member in &cluster.members {
        let (name, state) = (&member.name, member.state.as_deref().unwrap_or("unknown"));
        if state != "up" {
            return Err(Failure::failed(format!(
                "an upgrade needs all members, and {name} is {state}"
            ))
            .hint("start it or remove it; see kraken cluster status"));
        }
        match client.upgrade_state(name).await {
            Ok(it) if it.on_trial || it.restarting => {
                return Err(Failure::failed(format!("another upgrade is in progress on {name}"))
                    .hint("wait until it has ended; an abandoned trial ends after its --timeout"));
            }
            Ok(_) => {}
            Err(error) if error.code() == Some("no_such_route") => {
                return Err(Failure::failed("the members run a release without this command")
                    .hint("install the new binary on each of them, one at a time"));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(cluster)
}

async fn roll_out(trials: &Trials<'_>, plan: &Plan) -> Result<(), Failure> {
    for stage in &plan.stages {
        let names = &stage.nodes;
        let failures = |results: Vec<Result<(), String>>| {
            let failed = names.iter().zip(results).filter_map(|(name, it)| Some((name, it.err()?)));
            let lines: Vec<String> = failed.map(|(name, why)| format!("{name}: {why}")).collect();
            if lines.is_empty() {
                return Ok(());
            }
            Err(Failure::failed(format!("the upgrade has stopped\n{}", lines.join("\n"))).hint(
                "run the command again to continue, or with the previous binary to roll back",
            ))
        };
        failures(join_all(names.iter().map(|it| trials.send(it))).await)?;
        if let ("member", [name]) = (stage.role, &names[..]) {
            make_restartable(trials, name).await?;
        }
        let results = join_all(names.iter().map(|it| trials.run(it, stage.role))).await;
        let upgraded = names.iter().zip(&results).filter(|it| it.1.is_ok());
        let upgraded = nodeset::fold(upgraded.map(|it| it.0.as_str()));
        if !upgraded.is_empty() {
            trials.console.print(format!("upgraded: {upgraded}"))?;
        }
        failures(results)?;
    }
    Ok(())
}

/// Waits until the quorum can spare a member, and moves the leadership away from it.
async fn make_restartable(trials: &Trials<'_>, name: &str) -> Result<(), Failure> {
    let client = &fleet::patient(trials.client)?;
    let settled = require_settled(client, Some(trials.timeout));
    let Some(cluster) = trials.interrupt.run_until_cancelled(settled).await else { return Ok(()) };
    let cluster = cluster?;
    let successor = cluster.members.iter().find(|it| it.voter && it.name != name);
    if let Some(successor) = successor.filter(|_| cluster.leader_name.as_deref() == Some(name)) {
        client.cluster_leader(&successor.name).await?;
    }
    Ok(())
}

/// Reports what is left to do after the last stage.
async fn conclude(client: &Client, plan: &Plan, console: &Console) -> Result<(), Failure> {
    let cluster = fleet::patient(client)?.cluster().await?;
    if supported_level(&cluster) > cluster.level {
        console.print(format!(
            "feature level {} stays in use, so that you can roll back; to enable level {} permanently: \
             kraken upgrade --finish",
            cluster.level,
            supported_level(&cluster)
        ))?;
    }
    let skipped = nodeset::fold(plan.skipped.values().flatten().map(String::as_str));
    if skipped.is_empty() {
        return Ok(());
    }
    Err(Failure::failed(format!("not upgraded: {skipped}"))
        .hint("run the command again when they are connected and not frozen"))
}

fn supported_level(cluster: &ClusterView) -> u32 {
    cluster.members.iter().map(|it| it.level).min().unwrap_or_default()
}

async fn finish(
    client: &Client,
    mut cluster: ClusterView,
    console: &Console,
) -> Result<(), Failure> {
    let level = supported_level(&cluster);
    if cluster.members.iter().any(|it| it.level > level) {
        return Err(Failure::failed("the members run binaries of different feature levels")
            .hint("upgrade all of them first: kraken upgrade FILE"));
    }
    for member in &cluster.members {
        client.upgrade_step(&member.name, &UpgradeStep::Finish {}).await?;
    }
    let deadline = Instant::now() + RAISED_WITHIN;
    while cluster.level < level && Instant::now() < deadline {
        sleep(POLL_EVERY).await;
        cluster = client.cluster().await?;
    }
    if cluster.level < level {
        return Err(Failure::failed(format!(
            "feature level {level} is allowed, but not in use yet"
        ))
        .hint("see kraken cluster status"));
    }
    console.print(format!("feature level {level} is in use"))
}
