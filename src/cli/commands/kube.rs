//! `kraken kube`: registers and creates Kubernetes clusters.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use hyper::Method;
use kraken_client::{Call, Client};
use kraken_engine::model::{
    id::Name,
    workload::{CLUSTER, PASS},
};
use kraken_manifest::kubernetes::{
    kubeconfig::{flatten, secret_name},
    tosca::cluster_template,
};
use kraken_types::view::security::KubeconfigView;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    app::target::{Constraints, Target},
    side_effects,
};
use crate::{
    cli::selection::Word,
    exit::Failure,
    paths,
    terminal::{console::Console, risk::Risk},
};

/// How long the acting node has to try a new kubeconfig.
const CONNECT_WITHIN: Duration = Duration::from_mins(1);
/// How long it may go on using the previous one.
const SECRET_CACHED: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(200);

/// Register and create Kubernetes clusters
///
/// `kraken get clusters` lists them, and `kraken delete cluster NAME` deletes one.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, clap::Subcommand)]
enum Verb {
    /// Register a cluster from its kubeconfig, and check the connection
    Register(Registration),
    /// Create a cluster from a TOSCA template, through Infrastructure Manager
    Create(Creation),
    /// Give a created cluster a new template, for example to scale it
    Update {
        #[command(flatten)]
        creation: Creation,
        /// Do not ask for confirmation if the template destroys servers
        #[arg(short, long)]
        yes: bool,
    },
    /// Print the kubeconfig of a created cluster; needs an admin
    Config {
        /// The cluster, as NAME or NAMESPACE/NAME
        name: String,
    },
}

#[derive(Debug, clap::Args)]
struct Registration {
    /// The name of the cluster; by default its name in the kubeconfig
    name: Option<Name>,
    /// The kubeconfig, or - for standard input
    #[arg(short, long, value_name = "FILE")]
    kubeconfig: PathBuf,
    /// The context of the kubeconfig; by default the current one
    #[arg(short = 'c', long, value_name = "NAME")]
    kube_context: Option<String>,
    /// The node that reaches the cluster; by default a member
    #[arg(long, value_name = "NODE")]
    via: Option<Name>,
    /// Replace the kubeconfig of a registered cluster
    #[arg(long)]
    replace: bool,
    /// Register the cluster without connecting to it
    #[arg(long)]
    no_check: bool,
    /// Do not ask for confirmation if the address of the cluster changes
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, clap::Args)]
struct Creation {
    /// The name of the cluster
    name: Word,
    /// The TOSCA template, or - for standard input
    #[arg(short, long, value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    constraints: Constraints,
    #[command(flatten)]
    target: Target,
}

impl Args {
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let is_new = matches!(self.verb, Verb::Create(_));
        let yes = !matches!(self.verb, Verb::Update { yes: false, .. });
        let Creation { name, file, constraints, mut target } = match self.verb {
            Verb::Register(registration) => return registration.run(client, console).await,
            Verb::Config { name } => return print_kubeconfig(client, console, &name).await,
            Verb::Create(creation) | Verb::Update { creation, .. } => creation,
        };
        let name = target.name(CLUSTER, &name)?;
        let mut cfg = constraints.cfg();
        cfg["tosca"] = cluster_template(&paths::bytes(&file)?)
            .map_err(|why| Failure::failed(why).within(file.display()))?
            .into();
        let txn = target.txn(client, (CLUSTER, &name), cfg, is_new).await?;
        if let Some(planner) = side_effects::planner(client, yes || target.plan, console) {
            let plan = async || super::adopt::plan(&planner, &txn).await.ok();
            side_effects::confirm(plan, console).await?;
        }
        if target.commit(&txn, client, console).await? {
            console
                .note(format!("follow it: kraken why machine {}/{name}-infra", target.namespace));
        }
        Ok(())
    }
}

async fn print_kubeconfig(client: &Client, console: &Console, name: &str) -> Result<(), Failure> {
    let name = name.strip_prefix("cluster/").filter(|it| it.contains('/')).unwrap_or(name);
    let (namespace, name) = name.split_once('/').unwrap_or(("default", name));
    let [namespace, name] = [namespace, name].map(|it| Name::new(it).map_err(Failure::usage));
    let path = format!("/v1/security/kubeconfigs/{}%2F{}", namespace?, name?);
    let view: KubeconfigView = client.send(Call::new(Method::GET, path)).await?.json()?;
    console.print(view.kubeconfig.trim_end())
}

pub(super) async fn set_secret(client: &Client, name: &str, text: String) -> Result<(), Failure> {
    let put = Call::new(Method::PUT, format!("/v1/security/secrets/{name}"));
    Ok(client.send(put.body("application/octet-stream", text)).await.map(drop)?)
}

impl Registration {
    async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let (file, target) = (&self.kubeconfig, &self.target);
        let failure = |why| Failure::failed(why).within(file.display());
        let flat = flatten(
            &paths::bytes(file)?,
            self.kube_context.as_deref(),
            file.parent().unwrap_or(Path::new(".")),
        )
        .map_err(failure)?;
        // EKS names a cluster by its ARN.
        let own_name = || {
            Name::new(flat.cluster.rsplit('/').next().unwrap_or_default().replace([':', '@'], "."))
        };
        let name = self.name.map_or_else(own_name, Ok).map_err(|why| {
            Failure::usage(why).hint("name it: kraken kube register NAME -k FILE")
        })?;
        kraken_modules::check_kubeconfig(&flat.text, false).await.map_err(failure)?;
        let checked =
            kraken_modules::check_kubeconfig(&flat.text, self.via.is_none() && !self.no_check)
                .await;
        checked.map_err(|why| {
            failure(why).hint(
                "nothing was changed; if only other hosts reach it, use --via NODE or --no-check",
            )
        })?;
        let secret = secret_name(target.namespace.as_str(), name.as_str());
        let mut cfg = json!({ "secret": secret, "annotations": { "server": flat.server } });
        if let Some(via) = self.via {
            cfg["via"] = json!(via);
        }
        let txn = target.txn(client, (CLUSTER, &name), cfg, !self.replace).await?;
        let called = format!("{}/{name}", target.namespace);
        if !target.plan {
            let held = if self.replace { client.get(CLUSTER, &called).await?.cfg } else { None };
            if let Some(held) = held.filter(|cfg| cfg["annotations"]["server"] != flat.server) {
                console.note(format!(
                    "warning: the applications of {called} will be deployed at {}",
                    flat.server
                ));
                let question = "Is that the same cluster?";
                // A cluster that was declared in a manifest has no recorded address to compare.
                let risk = if held["annotations"]["server"].is_string() {
                    Risk::Irreversible { question, action: "change its address" }
                } else {
                    Risk::Requested { question }
                };
                if !self.yes {
                    console.confirm(risk)?;
                }
            }
            super::adopt::plan(client, &txn).await?;
            set_secret(client, &secret, flat.text).await?;
        }
        if !target.commit(&txn, client, console).await? || self.no_check {
            return Ok(());
        }
        if self.replace {
            console.note("waiting until the new kubeconfig is in use");
            sleep(SECRET_CACHED).await;
        }

        await_connection(client, &called).await?;
        console.print(format!("cluster {called} is connected"))
    }
}

async fn await_connection(client: &Client, called: &str) -> Result<(), Failure> {
    let deadline = Instant::now() + CONNECT_WITHIN;
    loop {
        let dsc = client.get(CLUSTER, called).await?.dsc.unwrap_or_default();
        match dsc["check"]
            .as_str()
            .or((Instant::now() > deadline).then_some("no node has tried yet"))
        {
            Some(PASS) => return Ok(()),
            Some(why) => {
                let failure = Failure::failed(format!(
                    "cluster {called} is registered, but not connected: {why}"
                ));
                return Err(
                    failure.hint(format!("Kraken keeps trying: kraken why -k cluster {called}"))
                );
            }
            None => sleep(POLL).await,
        }
    }
}
