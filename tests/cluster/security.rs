//! Security, as the command line, curl, openssl and a browser find it.

mod authority;
mod local;
mod nodes;
mod people;
mod power;
mod restored;
mod secrets;
mod tenant;
mod upgrade;
mod wire;

use std::time::Duration;

use anyhow::Result;
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    needs,
    shell::Shell,
    tool,
};

use crate::KRAKEN;

/// How long anything may take on a busy machine.
const BOUND: Duration = Duration::from_mins(1);

const NOBODY: &str = "setpriv --reuid nobody --regid nogroup --clear-groups";

fn has_clients() -> Result<bool> {
    needs("curl and openssl", tool::has("curl") && tool::has("openssl"))
}

/// A cluster in which security is required, and the shell of its owner.
async fn required(shape: &Shape) -> Result<(TestCluster, Shell)> {
    let cluster = TestCluster::start(KRAKEN, shape).await?;
    let shell = cluster.shell()?;
    Ok((cluster, shell))
}

/// Starts a prepared cluster in the mode `enabled`, in which earlier releases created theirs.
async fn start_enabled(cluster: &mut TestCluster) -> Result<()> {
    cluster.job_mut("m1")?.set_env("KRAKEN_OLD_INSECURE", "true");
    for node in cluster.members().into_iter().chain(cluster.leaves()) {
        cluster.start_node(&node)?;
    }
    cluster.ready().await?;
    cluster.terminate("m1", BOUND).await?;
    cluster.job_mut("m1")?.set_env("KRAKEN_OLD_INSECURE", "false");
    cluster.start_node("m1")?;
    cluster.ready().await
}

/// The shell of a user who has a role and has logged in.
async fn user(owner: &Shell, name: &str, role: &str) -> Result<Shell> {
    owner.run(&format!("kraken binding set {name} user/{name} --role {role}")).await?;
    owner.run(&format!("kraken token create --for user --user {name} > {name}.token")).await?;
    let user = owner.of(name);
    user.says(&format!("kraken login < {name}.token"), &format!("logged in as user/{name}"))
        .await?;
    Ok(user)
}
