//! Members come and go while clients write: nothing that was answered is lost, and no client sees
//! an error that its library had not met with another try.

use std::{path::Path, time::Duration};

use anyhow::{Result, ensure};
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
    edge::call,
    wait_until,
    writer::{Writers, registers},
};
use serde_json::json;

use crate::KRAKEN;

/// How long writers may take for a few writes on a busy machine.
const WRITES_MAX: Duration = Duration::from_mins(1);

async fn leave(cluster: &mut TestCluster, member: &str) -> Result<()> {
    cluster.cli_of("m1")?.run(&["cluster", "remove", member]).await?;
    if cluster.job(member)?.process().is_ok() {
        cluster.kill9(member)?;
    }
    cluster.forget(member)
}

async fn come(cluster: &mut TestCluster) -> Result<String> {
    let member = cluster.add_member("m1")?;
    cluster.start_node(&member)?;
    cluster.ready().await?;
    Ok(member)
}

#[tokio::test(flavor = "multi_thread")]
async fn quorum_grows_to_five_replaces_a_dead_member_and_shrinks_to_one_under_load() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let writers = Writers::start(4, |_| cluster.edge_of("m1"))?;
    for _ in 2..=5 {
        come(&mut cluster).await?;
        writers.progress(20, WRITES_MAX).await?;
    }
    assert_eq!(cluster.members().len(), 5);
    cluster.kill9("m3")?;
    writers.progress(20, WRITES_MAX).await?;
    leave(&mut cluster, "m3").await?;
    assert_eq!(come(&mut cluster).await?, "m6");
    writers.progress(20, WRITES_MAX).await?;
    // The one that leads leaves too, and hands the lead over.
    cluster.cli_of("m1")?.hand_lead_to("m6").await?;
    for member in ["m6", "m5", "m4", "m2"] {
        wait_until("the lead is taken again", WRITES_MAX, async || {
            ensure!(cluster.edge_of("m1")?.cluster().await?.leader.is_some(), "nobody leads");
            Ok(())
        })
        .await?;
        leave(&mut cluster, member).await?;
        writers.progress(20, WRITES_MAX).await?;
    }
    let last = cluster.cli_of("m1")?.try_run(&["cluster", "remove", "m1"]).await?;
    assert!(last.code == 4 && last.err.contains("last voting member"), "{last:?}");
    let lost = writers.lost();
    let history = writers.stop().await?;
    history.check(&registers(&cluster.edge()?, "linearizable").await?)?;
    assert_eq!(lost, 0, "the client library has tried again by itself");
    cluster.pass()
}

/// Declares a command for m3 and takes it back, among enough writes that applying them takes time.
async fn declare_and_withdraw(cluster: &TestCluster, trace: &Path) -> Result<()> {
    let edge = cluster.edge_of("m1")?;
    edge.patch("m3", &json!({"execs": {"once": {"state": "DONE", "apply": ["touch", trace]}}}))
        .await?;
    for number in 0..400 {
        let padding = format!("{number:4000}");
        edge.apply(&format!("{{kind: node, name: other, cfg: {{vars: {{a: '{padding}'}}}}}}"))
            .await?;
    }
    edge.patch("m3", &json!({"execs": null})).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_returns_or_is_replaced_does_not_enforce_earlier_writes() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(3, 0)).await?;
    let trace = cluster.folder().join("trace");
    cluster.cli_of("m1")?.hand_lead_to("m1").await?;
    cluster.kill9("m3")?;
    declare_and_withdraw(&cluster, &trace).await?;
    for is_replaced in [false, true] {
        if is_replaced {
            cluster.kill9("m3")?;
            cluster.cli_of("m1")?.run(&["cluster", "remove", "m3"]).await?;
            cluster.wipe("m3")?;
            cluster.comes_by("m3", None)?;
        }
        cluster.start_node("m3")?;
        if is_replaced {
            let (cli, via) = (cluster.cli_of("m3")?, cluster.edge_of("m1")?.cluster().await?);
            let join = ["cluster", "join", &via.members[0].raft];
            wait_until("m3 joins", PATIENCE, async || cli.run(&join).await).await?;
        }
        cluster.ready().await?;
        cluster.edge_of("m1")?.patch("m3", &json!({"vars": {"round": is_replaced}})).await?;
        cluster.converged(&["m3"], PATIENCE).await?;
        assert!(!trace.exists(), "replaced: {is_replaced}");
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_suspended_does_not_enforce_the_writes_that_waited_for_it() -> Result<()>
{
    let cluster = TestCluster::start(KRAKEN, &Shape::of(3, 0)).await?;
    let trace = cluster.folder().join("trace");
    cluster.cli_of("m1")?.hand_lead_to("m1").await?;
    cluster.pause("m3")?;
    declare_and_withdraw(&cluster, &trace).await?;
    // Long enough for the leader to give up the connection in which the first writes wait.
    tokio::time::sleep(Duration::from_secs(3)).await;
    cluster.resume("m3")?;
    cluster.ready().await?;
    cluster.edge_of("m1")?.patch("m3", &json!({"vars": {"round": 1}})).await?;
    cluster.converged(&["m3"], PATIENCE).await?;
    assert!(!trace.exists());
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaf_that_was_suspended_does_not_enforce_a_write_that_waited_for_it() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    let (trace, edge) = (cluster.folder().join("trace"), cluster.edge()?);
    cluster.converged(&["n1"], PATIENCE).await?;
    cluster.pause("n1")?;
    edge.patch("n1", &json!({"execs": {"once": {"state": "DONE", "apply": ["touch", trace]}}}))
        .await?;
    tokio::time::sleep(Duration::from_secs(11)).await;
    edge.patch("n1", &json!({"execs": null})).await?;
    cluster.resume("n1")?;
    cluster.converged(&["n1"], PATIENCE).await?;
    assert!(!trace.exists());
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_node_of_a_member_is_down_until_that_has_caught_up() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(5, 0)).await?;
    cluster.kill9("m5")?;
    cluster.linked(&["m5"], "DOWN", PATIENCE).await?;
    for member in ["m2", "m3", "m4"] {
        cluster.kill9(member)?;
    }
    // As after a crash in the middle of catching up. Without a quorum, that cannot end.
    std::fs::write(cluster.data("m5")?.join("raft/behind"), "")?;
    cluster.start_node("m5")?;
    wait_until("m5 answers", PATIENCE, async || cluster.edge_of("m5")?.cluster().await).await?;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let seen = cluster.edge_of("m1")?.ask(call("GET", "/v1/nodes/m5?consistency=stale")?).await?;
    assert_eq!(seen.body["dsc"]["link"], "DOWN", "{}", seen.body);
    for member in ["m2", "m3", "m4"] {
        cluster.start_node(member)?;
    }
    cluster.ready().await?;
    cluster.converged(&["m5"], PATIENCE).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_restart_one_after_the_other_without_a_failed_write() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(3, 0)).await?;
    let writers = Writers::start(8, |_| cluster.edge())?;
    writers.progress(50, WRITES_MAX).await?;
    for member in cluster.members() {
        cluster.terminate(&member, PATIENCE).await?;
        writers.progress(20, WRITES_MAX).await?;
        cluster.start_node(&member)?;
        cluster.ready().await?;
        writers.progress(20, WRITES_MAX).await?;
    }
    let lost = writers.lost();
    let history = writers.stop().await?;
    for member in cluster.members() {
        let edge = cluster.edge_of(&member)?;
        history.check(&registers(&edge, "linearizable").await?)?;
    }
    assert_eq!(lost, 0, "the client library has tried again by itself");
    cluster.pass()
}
