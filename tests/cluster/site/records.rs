//! What a node remembers through failed removals and crashes, and what downloads save. See
//! `records.sh`.

use anyhow::Result;
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    is_root, needs,
};

use super::{on_a_fleet, scenario};
use crate::KRAKEN;

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_removed_is_not_forgotten() -> Result<()> {
    if !needs("root", is_root())? {
        return Ok(());
    }
    on_a_fleet(Shape::of(1, 1), "failed_removals").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_is_not_created_without_its_record_or_left_for_a_damaged_one() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "unreadable_records").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_gives_back_the_file_that_a_download_has_replaced() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "saved_download").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_gives_back_the_files_that_an_archive_has_replaced() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "saved_archive").await
}

#[tokio::test(flavor = "multi_thread")]
async fn sparse_files_sticky_bits_and_the_names_in_a_zip_are_unpacked_as_packed() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "archive_formats").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unpacking_that_was_killed_is_undone() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    scenario(&cluster, "long_unpacking").await?;
    cluster.kill9("n1")?;
    scenario(&cluster, "rollback_of_unpacking").await?;
    cluster.start_node("n1")?;
    scenario(&cluster, "after_killed_unpacking").await?;
    cluster.pass()
}
