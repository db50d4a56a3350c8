//! The types that edit files, download, add repositories and run hooks. See `edits.sh`.

use anyhow::Result;
use kraken_testkit::cluster::{Shape, TestCluster};

use super::{on_a_fleet, on_machines, scenario};
use crate::KRAKEN;

#[tokio::test(flavor = "multi_thread")]
async fn parts_of_a_file_are_edited_and_an_undo_keeps_the_rest() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "edited_files").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_fails_if_a_node_knows_that_the_change_would() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "failing_plans").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_created_file_stays_when_only_a_line_of_it_is_managed() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "file_becomes_line").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_takes_back_the_resources_of_one_file_from_the_latest_on() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "rolled_back_edits").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_returns_lines_that_were_moved_removed_or_taken_over_twice() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "rolled_back_moves").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_rollback_finds_the_original_while_another_resource_fails() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "rolled_back_while_failing").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_finished_rollback_leaves_later_writes_alone_while_another_resource_fails() -> Result<()>
{
    on_a_fleet(Shape::of(1, 1), "rolled_back_only_once").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_rollback_leaves_a_file_that_is_observed_again() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "rolled_back_to_observing").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_missed_rollbacks_restores_files_whose_keys_have_changed() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    scenario(&cluster, "renamed_keys").await?;
    cluster.kill9("n1")?;
    scenario(&cluster, "missed_rollbacks").await?;
    cluster.start_node("n1")?;
    scenario(&cluster, "after_missed_rollbacks").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_removes_a_file_that_was_created_at_a_mistyped_path() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "moved_back").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resource_is_observed_again_after_its_predecessor_has_changed() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "rechecked_successors").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_was_absent_at_another_path_is_removed_before_its_followers() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "moved_absence").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hook_runs_once_after_changes_and_is_retried() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "hooks").await
}

#[tokio::test(flavor = "multi_thread")]
async fn downloads_are_verified_and_remove_only_their_own_files() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "downloads").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long site"]
async fn passwords_added_groups_and_repositories_are_set_and_undone() -> Result<()> {
    on_machines("logins_and_sources").await
}
