//! What earlier releases left behind: their folders open whole, their backups are restored, and
//! what was written for them goes on working: clients, scripts and options.
//!
//! `kraken-keep` makes a folder below `releases/` of the program of a release.

use std::{fs, os::unix::fs::symlink, path::Path, time::Duration};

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

const LATEST: &str = "38c28c45";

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
async fn a_migration_that_is_killed_is_repeated_and_keeps_the_old_folder() -> Result<()> {
    if !needs("root", is_root())? {
        return Ok(());
    }
    let release = releases()?.into_iter().find(|it| it.commit() == LATEST).context("no release")?;
    let place = tempfile::tempdir()?;
    let _sweep = Sweep::of(place.path());
    let mut cluster = release.prepare(KRAKEN, place.path())?;
    let (data, identity) = (cluster.data("m1")?, "raft/member");
    let (before, kept) = (fs::read(data.join("raft").join(identity))?, "raft.before-upgrade");
    let building = data.join("raft.before-upgrade.tmp");
    for pause_ms in [0, 20, 100, 300, 1_000] {
        cluster.start_node("m1")?;
        let begins = async {
            while !building.exists() && !data.join(kept).exists() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(PATIENCE, begins).await?;
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        cluster.kill9("m1")?;
        // To go back, people put this folder in the place of the data.
        if data.join(kept).exists() {
            assert_eq!(fs::read(data.join(kept).join(identity))?, before);
        }
    }
    // As if it was killed just after the exchange.
    if data.join(kept).exists() {
        fs::rename(data.join(kept), &building)?;
    }
    let (linked, elsewhere) = (cluster.data("m2")?.join("raft"), place.path().join("disk"));
    fs::rename(&linked, &elsewhere)?;
    symlink(&elsewhere, &linked)?;
    for node in ["m1", "m2", "m3", "n1"] {
        cluster.start_node(node)?;
    }
    cluster.ready().await?;
    let differences = release.differences(&cluster.edge_of("m1")?).await?;
    ensure!(differences.is_empty(), "{differences:#?}");
    assert_eq!(fs::read(data.join(kept).join(identity))?, before);
    assert!(linked.is_symlink() && place.path().join("disk.before-upgrade").is_dir());
    cluster.pass()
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

/// A profile for both agents with a file, and a service that runs a command.
fn profile(content: &str, command: &str) -> String {
    let service = format!("{{state: RUN, command: {command}, args: ['100000']}}");
    let node =
        format!("{{files: {{issue: {{content: {content}}}}}, services: {{app: {service}}}}}");
    format!("{{kind: profile, name: app, cfg: {{selector: tier=app, node: {node}}}}}")
}

/// Leaves one agent as the failed canary of a change, and the other one held.
async fn stop_a_rollout(cluster: &TestCluster) -> Result<()> {
    let (edge, shell) = (cluster.edge()?, cluster.shell()?);
    shell.run("kraken label 'n[1-2]' tier=app").await?;
    edge.apply(&profile("good", "sleep")).await?;
    shell.run("kraken wait 'n[1-2]' --timeout 2m").await?;
    edge.apply("{kind: policy, name: app, cfg: {selector: tier=app, scope: all, canary: 1 10m}}")
        .await?;
    edge.apply(&profile("bad", "/no/such/program")).await?;
    shell.soon("kraken rollout status app || true", "Stopped").await
}

/// The contents of the profile's file on both agents.
fn contents(cluster: &TestCluster) -> Result<[Option<String>; 2]> {
    let folders = [cluster.data("n1")?, cluster.data("n2")?];
    Ok(folders.map(|it| fs::read_to_string(it.join("modules/file/files/issue")).ok()))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binaries of earlier releases: run tests/upgrade"]
async fn a_fleet_killed_under_load_is_upgraded_and_its_services_keep_running() -> Result<()> {
    let only = std::env::var("RELEASE").ok();
    for release in releases()?.iter().filter(|it| only.as_deref().is_none_or(|x| x == it.commit()))
    {
        let (directory, is_latest) = (tempfile::tempdir()?, release.commit() == LATEST);
        let link = directory.path().join("kraken");
        symlink(release.binary()?, &link)?;
        // The members take their snapshots at different entries.
        let shape = Shape { raft: "snapshot_entries = 70\n".to_owned(), ..Shape::of(3, 2) };
        let mut cluster = TestCluster::start(&link.to_string_lossy(), &shape).await?;
        let shell = cluster.shell()?;
        cluster.edge()?.apply(&web("n[1-2]")).await?;
        cluster.converged(&["n1", "n2"], PATIENCE).await?;
        if is_latest {
            shell.fails(&format!("kraken upgrade {KRAKEN} --yes"), "cannot form a quorum").await?;
        }
        let has_rollouts = is_latest || release.commit() == "f904faa";
        if has_rollouts {
            stop_a_rollout(&cluster).await?;
        }
        let before = (cluster.services().await?, contents(&cluster)?);
        let url = cluster.url("m1")?;
        let label = |value: &str, id: &str| {
            let op =
                format!(r#"{{"op":"label","kind":"node","name":"m1","labels":{{"a":"{value}"}}}}"#);
            let headers = format!("-H 'Kraken-Request-Id: {id}' -H content-type:application/json");
            format!(r#"curl -fsS {headers} {url}/v1/txn -d '{{"ops":[{op}]}}' | jq .revision"#)
        };
        let first = shell.run(&label("1", "first")).await?;
        shell.run(&label("2", "second")).await?;
        let writers = Writers::start(4, |_| cluster.edge())?;
        writers.progress(200, PATIENCE).await?;
        for member in cluster.members() {
            cluster.kill9(&member)?;
        }
        fs::remove_file(&link)?;
        symlink(KRAKEN, &link)?;
        for member in cluster.members() {
            cluster.start_node(&member)?;
        }
        writers.progress(200, PATIENCE).await?;
        let history = writers.stop().await?;
        if is_latest {
            assert_eq!(shell.run(&label("1", "first")).await?, first, "it is applied again");
        }
        for member in cluster.members() {
            history.check(&registers(&cluster.edge_of(&member)?, "linearizable").await?)?;
        }
        if is_latest {
            cluster.linked(&["n1", "n2"], "UP", PATIENCE).await?;
            shell.says(&format!("kraken upgrade {KRAKEN} --bake 1s"), "upgraded: n2").await?;
        } else {
            for agent in cluster.leaves() {
                cluster.terminate(&agent, PATIENCE).await?;
                cluster.start_node(&agent)?;
            }
        }
        cluster.ready().await?;
        wait_until("the nodes run what they did", PATIENCE, async || {
            let after = (cluster.services().await?, contents(&cluster)?);
            ensure!(after == before, "{release:?}: {after:?} instead of {before:?}");
            Ok(())
        })
        .await?;
        if has_rollouts {
            shell.soon("kraken rollout status app || true", "Stopped").await?;
            shell.run("kraken rollout undo app; kraken wait 'n[1-2]' --timeout 2m").await?;
            assert_eq!(contents(&cluster)?, [(); 2].map(|()| Some("good".to_owned())));
        }
        cluster.pass()?;
    }
    Ok(())
}
