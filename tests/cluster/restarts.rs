//! Members take snapshots, so that a start has little to replay.

use anyhow::Result;
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
};

use crate::KRAKEN;

#[tokio::test(flavor = "multi_thread")]
async fn each_stopped_member_leaves_a_snapshot_of_all_writes_and_keeps_its_history() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(3, 0)).await?;
    for member in cluster.members() {
        let shell = cluster.shell()?.with("KRAKEN_SERVER", cluster.url(&member)?);
        shell.soon(&format!("kraken label m1 before={member}"), "revision").await?;
        let written = cluster.edge_of(&member)?.node("m1").await?.revision;
        cluster.terminate(&member, PATIENCE).await?;
        // The name of a snapshot has the index of the first entry that it lacks.
        let newest = format!("ls {member}/data/raft/state | grep ^snapshot- | cut -d- -f2");
        assert!(shell.run(&newest).await?.parse::<u64>()? > written);
        cluster.start_node(&member)?;
        cluster.ready().await?;
        shell.soon(&format!("kraken history --limit 100 | grep -w {written}"), "").await?;
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn small_writes_that_take_long_to_apply_lead_to_a_snapshot() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let (shell, edge) = (cluster.shell()?, cluster.edge()?);
    edge.apply("{kind: node, name: 'x[1-3000]', labels: {a: b}}").await?;
    // These stay far below the limits for entries and bytes.
    for number in 0..2_000 {
        if shell.run("ls m1/data/raft/state/snapshot-*").await.is_ok() {
            return cluster.pass();
        }
        let cfg = format!("{{selector: a=b, node: {{vars: {{v: {number}}}}}}}");
        edge.apply(&format!("{{kind: profile, name: p, cfg: {cfg}}}")).await?;
    }
    anyhow::bail!("there is no snapshot")
}
