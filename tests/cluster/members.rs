//! Members that are removed, move to other addresses, or outlive those that they joined through.

use std::{fs, time::Duration};

use anyhow::{Context as _, Result, ensure};
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
    edge::call,
    wait_until,
};

use crate::KRAKEN;

/// Runs a command line at one member.
fn at(cluster: &TestCluster, member: &str, line: &str) -> Result<String> {
    Ok(format!("kraken --server {} {line}", cluster.url(member)?))
}

/// Waits until each of `viewers` shows this link for each of `nodes`.
async fn shown(cluster: &TestCluster, viewers: &[&str], nodes: &[&str], link: &str) -> Result<()> {
    wait_until("the links are shown", PATIENCE, async || {
        for (viewer, node) in viewers.iter().flat_map(|it| nodes.iter().map(move |to| (it, to))) {
            let request = call("GET", &format!("/v1/nodes/{node}?consistency=stale"))?;
            let seen = cluster.edge_of(viewer)?.ask(request).await?;
            ensure!(seen.body["dsc"]["link"] == link, "{node} at {viewer}: {}", seen.body["dsc"]);
        }
        Ok(())
    })
    .await
    .map(drop)
}

async fn add(cluster: &mut TestCluster, via: &str) -> Result<String> {
    let member = cluster.add_member(via)?;
    cluster.start_node(&member)?;
    cluster.ready().await?;
    Ok(member)
}

async fn remove(cluster: &mut TestCluster, member: &str, by: &str) -> Result<()> {
    cluster.cli_of(by)?.hand_lead_to(by).await?;
    cluster.cli_of(by)?.run(&["cluster", "remove", member]).await?;
    cluster.kill9(member)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_up_while_any_of_its_sessions_lives() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(3, 0)).await?;
    let all = ["m1", "m2", "m3"];
    // The newest session of each member is that with m4.
    add(&mut cluster, "m1").await?;
    shown(&cluster, &["m4"], &all, "UP").await?;
    cluster.cli_of("m1")?.run(&["cluster", "remove", "m4"]).await?;
    // It has time to report the end of those sessions.
    tokio::time::sleep(Duration::from_secs(2)).await;
    cluster.kill9("m4")?;
    cluster.forget("m4")?;
    shown(&cluster, &all, &all, "UP").await?;
    cluster.kill9("m3")?;
    shown(&cluster, &all[..2], &["m3"], "DOWN").await?;

    cluster.shell()?.soon(&at(&cluster, "m1", "cluster remove m3")?, "").await?;
    cluster.forget("m3")?;
    cluster.cli_of("m1")?.hand_lead_to("m1").await?;
    cluster.cli_of("m1")?.run(&["cluster", "remove", "m2"]).await?;
    tokio::time::sleep(Duration::from_secs(2)).await;
    shown(&cluster, &["m1"], &["m1"], "UP").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_says_so_and_does_not_suggest_a_recovery() -> Result<()> {
    for insecure in [false, true] {
        let mut cluster =
            TestCluster::start(KRAKEN, &Shape { insecure, ..Shape::of(3, 0) }).await?;
        let shell = cluster.shell()?;
        cluster.kill9("m3")?;
        shell.soon(&at(&cluster, "m1", "cluster remove m3")?, "").await?;
        cluster.start_node("m3")?;
        let (status, removed) = (at(&cluster, "m3", "cluster status")?, "m3 was removed from its");
        shell.soon(&status, removed).await?;
        let (_, said) = shell.try_run(&status).await?;
        assert!(said.contains("--rejoin") && !said.contains("cluster recover"), "{said}");
        shell.fails(&at(&cluster, "m3", "doctor")?, removed).await?;
        cluster.pass()?;
    }
    Ok(())
}

/// Waits until all members have one another's present addresses, and each can write.
async fn all_are_found(cluster: &TestCluster, round: &str) -> Result<()> {
    let shell = cluster.shell()?;
    for member in cluster.members() {
        wait_until("the addresses are recorded", PATIENCE, async || {
            for it in cluster.edge_of(&member)?.cluster().await?.members {
                ensure!(it.raft == cluster.raft(&it.name)?.to_string(), "{it:?}");
                ensure!(it.sync == cluster.sync(&it.name)?.to_string(), "{it:?}");
            }
            Ok(())
        })
        .await?;
        shell.soon(&at(cluster, &member, &format!("label {member} round={round}"))?, "").await?;
    }
    shown(cluster, &["m1"], &["m1", "m2", "m3"], "UP").await
}

#[tokio::test(flavor = "multi_thread")]
async fn one_member_changes_its_address_and_then_all_do_at_once() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(3, 0)).await?;
    cluster.kill9("m2")?;
    cluster.move_member("m2")?;
    cluster.comes_by("m2", None)?;
    cluster.start_node("m2")?;
    all_are_found(&cluster, "one").await?;

    for member in ["m1", "m2", "m3"] {
        cluster.kill9(member)?;
        cluster.move_member(member)?;
    }
    for (member, via) in [("m1", "m2"), ("m2", "m1"), ("m3", "m1")] {
        cluster.comes_by(member, Some(via))?;
        cluster.start_node(member)?;
    }
    all_are_found(&cluster, "all").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_address_at_which_the_member_does_not_answer_is_not_recorded() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(3, 0)).await?;
    let shell = cluster.shell()?;
    cluster.cli_of("m1")?.hand_lead_to("m1").await?;
    cluster.kill9("m2")?;
    let (wrong, file) = (cluster.raft("m3")?, cluster.folder().join("m2/kraken.toml"));
    let right = fs::read_to_string(&file)?;
    cluster.move_member("m2")?;
    cluster.comes_by("m2", None)?;
    let advertise = format!("[raft]\nadvertise = \"{wrong}\"\n");
    fs::write(&file, fs::read_to_string(&file)?.replace("[raft]\n", &advertise))?;
    cluster.start_node("m2")?;
    let status = at(&cluster, "m2", "cluster status")?;
    shell.soon(&status, &format!("m2 does not answer at its new address {wrong}")).await?;
    let members = cluster.edge_of("m1")?.cluster().await?.members;
    let recorded = members.iter().find(|it| it.name == "m2").context("m2 is a member")?;
    assert!(right.contains(&recorded.raft), "{recorded:?}");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_joins_again_after_the_one_in_its_configuration_is_gone() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(3, 0)).await?;
    let (shell, via) = (cluster.shell()?, cluster.raft("m3")?);
    shell.soon("cat m2/data/peers", &via.to_string()).await?;
    remove(&mut cluster, "m1", "m3").await?;
    cluster.forget("m1")?;
    for knows_peers in [true, false] {
        remove(&mut cluster, "m2", "m3").await?;
        shell.run(if knows_peers { "rm -r m2/data/raft" } else { "rm -r m2/data" }).await?;
        cluster.start_node("m2")?;
        if !knows_peers {
            shell.soon(&at(&cluster, "m2", "cluster status")?, "not in a cluster").await?;
            shell.says(&at(&cluster, "m2", &format!("cluster join {via}"))?, "joined").await?;
        }
        cluster.ready().await?;
        assert!(!cluster.has_ended("m2")?);
    }
    cluster.pass()
}
