//! What earlier releases left behind: their folders open whole, their backups are restored, and
//! what was written for them goes on working: clients, scripts, options and modules.
//!
//! `kraken-keep` makes a folder below `releases/` of the program of a release.

use std::{path::Path, time::Duration};

use anyhow::{Result, ensure};
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
    is_root, needs,
    process::Sweep,
    release::Release,
    wait_until,
};

use crate::{KRAKEN, manifests::CONVERGED_MAX};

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
