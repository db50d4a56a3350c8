//! Who can read what Kraken stores, copies and reports. See `private.sh`.

use anyhow::Result;
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
    is_root, needs,
};

use super::{on_a_fleet, scenario};
use crate::KRAKEN;

#[tokio::test(flavor = "multi_thread")]
async fn data_folders_are_private_and_open_ones_are_tightened_at_the_start() -> Result<()> {
    if !needs("root", is_root())? {
        return Ok(());
    }
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    scenario(&cluster, "stored_data").await?;
    for node in ["n1", "m1"] {
        cluster.terminate(node, PATIENCE).await?;
    }
    scenario(&cluster, "open_data").await?;
    for node in ["m1", "n1"] {
        cluster.start_node(node)?;
    }
    cluster.ready().await?;
    scenario(&cluster, "tightened_data").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_folder_with_other_files_keeps_their_modes() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "foreign_data_folder").await
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_and_plans_quote_no_private_file() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "private_values").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_private_source_is_only_as_readable_as_its_mode_says() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "private_sources").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_goes_into_a_public_file_only_if_its_mode_is_declared() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "secrets_in_public_files").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wider_mode_is_restored_only_once_the_secret_is_gone() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "restored_modes_keep_secrets_private").await
}
