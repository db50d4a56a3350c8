//! Agents whose clocks are ahead for a while.

use std::fs;

use anyhow::Result;
use kraken_testkit::{
    clock,
    cluster::{Shape, TestCluster},
    needs,
};

use crate::KRAKEN;

const AHEAD: &str = "its clock is ahead";

#[tokio::test(flavor = "multi_thread")]
async fn a_rollout_names_a_clock_that_is_ahead_and_continues_when_that_is_set_back() -> Result<()> {
    if !needs("libfaketime", clock::library().is_some())? {
        return Ok(());
    }
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    let shell = cluster.shell()?;
    cluster.kill9("n1")?;
    let clock = cluster.clock_file("n1")?;
    cluster.start_node("n1")?;
    let policy = "{kind: policy, name: web, cfg: {selector: role=web, scope: all}}";
    shell.run(&format!("kraken label n1 role=web; echo '{policy}' | kraken apply -f -")).await?;
    for (round, after) in ["+0", "-1d"].into_iter().enumerate() {
        shell.soon("kraken wait n1", "").await?;
        fs::write(&clock, "+1d")?;
        let set = format!("kraken set n1 files/f/{{state=PRESENT,path=$PWD/f,content={round}}}");
        shell.run(&format!("sleep 2; {set}")).await?;
        for command in ["get nodes", "rollout status", "why n1"] {
            shell.soon(&format!("kraken {command} || true"), AHEAD).await?;
        }
        shell.says("kraken why n1 || true", "correct the clock of n1").await?;
        fs::write(&clock, after)?;
        shell.soon("kraken wait n1", "").await?;
        shell.soon("kraken rollout status", "Done").await?;
    }
    shell.run("kraken set n1 files/f/content=last; kraken wait n1").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_relay_and_a_leaf_that_started_with_clocks_ahead_need_no_restart() -> Result<()> {
    if !needs("libfaketime", clock::library().is_some())? {
        return Ok(());
    }
    let mut cluster = TestCluster::start(KRAKEN, &Shape { relays: 1, ..Shape::of(1, 1) }).await?;
    let (shell, mut clocks) = (cluster.shell()?, Vec::new());
    for node in ["r1", "n1"] {
        cluster.kill9(node)?;
        let clock = cluster.clock_file(node)?;
        fs::write(&clock, "+1d")?;
        cluster.start_node(node)?;
        clocks.push(clock);
    }
    for node in ["r1", "n1"] {
        shell.soon(&format!("kraken get nodes {node}"), AHEAD).await?;
    }
    clocks.iter().try_for_each(|it| fs::write(it, "+0"))?;
    shell.soon("kraken wait r1 n1", "").await?;
    shell
        .run("kraken set n1 files/f/{state=PRESENT,path=$PWD/f,content=a}; kraken wait n1")
        .await?;
    cluster.pass()
}
