//! What earlier releases left behind: their folders open whole, their backups are restored, and
//! what was written for them goes on working: clients, scripts, options and modules.
//!
//! `kraken-keep` makes a folder below `releases/` of the program of a release.

use std::{fs, os::unix::fs::symlink, path::Path};

use anyhow::{Context as _, Result, ensure};
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
    is_root, needs,
    process::Sweep,
    release::Release,
    wait_until,
    writer::{Writers, registers},
};

use crate::{
    KRAKEN,
    manifests::{CONVERGED_MAX, web},
};

fn releases() -> Result<Vec<Release>> {
    Release::all(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/releases"))
}

#[tokio::test(flavor = "multi_thread")]
async fn folders_of_earlier_releases_open_whole_and_their_clients_go_on() -> Result<()> {
    if !needs("root", is_root())? {
        return Ok(());
    }
    for release in releases()? {
        let place = tempfile::tempdir()?;
        // What the nodes run there is outside of the cluster's own folder.
        let _sweep = Sweep::of(place.path());
        let cluster = release.open(KRAKEN, place.path()).await?;
        let differences = release.differences(&cluster.edge()?).await?;
        ensure!(differences.is_empty(), "{release:?}: {differences:#?}");
        cluster.converged(&["n1"], CONVERGED_MAX).await?;
        release.run_script(&cluster)?;
        cluster.pass()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_of_earlier_releases_are_restored() -> Result<()> {
    for release in releases()? {
        let mut cluster = TestCluster::prepare(KRAKEN, &Shape::of(1, 0))?;
        cluster.comes_by("m1", None)?;
        cluster.start_node("m1")?;
        let (cli, backup) = (cluster.cli(), release.backup());
        let backup = backup.to_string_lossy();
        wait_until("the backup is restored", PATIENCE, async || {
            cli.run(&["cluster", "snapshot", "restore", &backup]).await
        })
        .await?;
        cluster.ready().await?;
        cli.run(&["cluster", "confirm", "--yes"]).await?;
        let differences = release.differences_of_backup(&cluster.edge()?).await?;
        ensure!(differences.is_empty(), "{release:?}: {differences:#?}");
        cluster.pass()?;
    }
    Ok(())
}

#[test]
fn verbs_and_options_of_earlier_releases_are_there() -> Result<()> {
    for release in releases()? {
        let missing = release.missing_options(KRAKEN)?;
        ensure!(missing.is_empty(), "{release:?} had these: {missing:#?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binaries of earlier releases: run tests/upgrade"]
async fn wait_does_not_accept_the_status_of_an_older_agent_before_its_restart() -> Result<()> {
    let release = releases()?.into_iter().find(|it| it.commit() == "f904faa");
    let (old, directory) = (release.context("no f904faa")?.binary()?, tempfile::tempdir()?);
    let link = directory.path().join("kraken");
    symlink(KRAKEN, &link)?;
    let mut cluster = TestCluster::start(&link.to_string_lossy(), &Shape::of(1, 1)).await?;
    cluster.terminate("n1", PATIENCE).await?;
    fs::remove_file(&link)?;
    symlink(old, &link)?;
    cluster.distrust_local_users("n1")?;
    cluster.start_node("n1")?;
    crate::healing::restart_without_files(&mut cluster).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binaries of earlier releases: run tests/upgrade"]
async fn members_of_two_releases_form_one_quorum() -> Result<()> {
    for release in releases()? {
        let (old, directory) = (release.binary()?, tempfile::tempdir()?);
        let (old, new) = (old.as_path(), Path::new(KRAKEN));
        let link = directory.path().join("kraken");
        symlink(old, &link)?;
        // With so short a log, a member that was stopped needs a snapshot.
        let shape = Shape {
            raft: "snapshot_entries = 20\nkeep_entries = 5\nsegment_bytes = 4096\n".to_owned(),
            ..Shape::of(3, 1)
        };
        let mut cluster = TestCluster::start(&link.to_string_lossy(), &shape).await?;
        cluster.edge()?.apply(&web("n1")).await?;
        cluster.converged(&["n1"], PATIENCE).await?;
        let (services, writers) =
            (cluster.services().await?, Writers::start(2, |_| cluster.edge())?);
        // An agent of feature level 4 lacks nothing that the scenarios would ask of it.
        let lacks_features = release.commit() != "38c28c45";
        // Each release leads while a member of the other one catches up.
        for (leader, node, binary) in [
            ("m2", "m1", new),
            ("m1", "m2", old),
            ("m3", "m2", new),
            ("m1", "m3", new),
            ("m3", "n1", new),
        ] {
            if node == "n1" && lacks_features {
                let is_level_3 = release.commit() == "f904faa";
                let scenario = if is_level_3 { "level_3_agent" } else { "old_agent" };
                crate::site::scenario(&cluster, scenario).await?;
            }
            cluster.cli().hand_lead_to(leader).await?;
            cluster.terminate(node, PATIENCE).await?;
            writers.progress(400, PATIENCE).await?;
            fs::remove_file(&link)?;
            symlink(binary, &link)?;
            cluster.start_node(node)?;
            cluster.ready().await?;
        }
        if lacks_features {
            crate::site::scenario(&cluster, "upgraded_agent").await?;
        }
        assert_eq!(writers.lost(), 0, "{release:?}");
        let history = writers.stop().await?;
        for member in cluster.members() {
            history.check(&registers(&cluster.edge_of(&member)?, "linearizable").await?)?;
        }
        cluster.converged(&["n1"], PATIENCE).await?;
        assert_eq!(cluster.services().await?, services, "{release:?}: a service was restarted");
        if release.commit() == "f904faa" {
            for node in ["n1", "m1", "m2", "m3"] {
                cluster.terminate(node, PATIENCE).await?;
            }
            fs::remove_file(&link)?;
            symlink(old, &link)?;
            cluster.start_node("n1")?;
            crate::site::scenario(&cluster, "downgraded_agent").await?;
        }
        cluster.pass()?;
    }
    Ok(())
}
