//! Security, as the command line, curl, openssl and a browser find it.

mod authority;
mod nodes;
mod people;
mod power;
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

fn has_clients() -> Result<bool> {
    needs("curl and openssl", tool::has("curl") && tool::has("openssl"))
}

/// A cluster in which security is required, and the shell of its owner.
async fn required(shape: &Shape) -> Result<(TestCluster, Shell)> {
    let cluster = TestCluster::start(KRAKEN, shape).await?;
    cluster.require_security().await?;
    let shell = cluster.shell()?;
    Ok((cluster, shell))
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
