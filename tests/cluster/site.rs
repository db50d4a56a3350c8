//! A site from a folder: profiles, templates, staged rollouts, remote commands, and the operating
//! system modules. The scenarios are the functions of the scripts in `site/`.

mod edits;
mod private;
mod records;

use std::path::Path;

use anyhow::{Result, ensure};
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
    is_root, needs,
    shell::Shell,
};

use crate::KRAKEN;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

pub(crate) async fn scenario(cluster: &TestCluster, name: &str) -> Result<()> {
    let shell: Shell = cluster.shell()?.with("ROOT", ROOT).with("URL", cluster.url("m1")?);
    shell.run(&format!("bash \"$ROOT/tests/cluster/site/fleet.sh\" {name}")).await.map(drop)
}

async fn on_a_fleet(shape: Shape, name: &str) -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &shape).await?;
    scenario(&cluster, name).await?;
    cluster.pass()
}

fn behind_a_relay(members: usize) -> Shape {
    Shape { relays: 1, ..Shape::of(members, 3) }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_inherit_from_layered_profiles_and_clean_up_after_them() -> Result<()> {
    on_a_fleet(behind_a_relay(1), "profiles").await
}

#[tokio::test(flavor = "multi_thread")]
async fn files_come_from_templates_sources_and_trees() -> Result<()> {
    on_a_fleet(behind_a_relay(1), "files").await
}

#[tokio::test(flavor = "multi_thread")]
async fn large_sources_go_through_the_blob_store() -> Result<()> {
    on_a_fleet(Shape { relays: 1, ..Shape::of(3, 1) }, "large_sources").await
}

#[tokio::test(flavor = "multi_thread")]
async fn sources_become_blobs_when_a_site_outgrows_a_write() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "moved_sources").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_of_instances_outlasts_later_writes_to_other_profiles() -> Result<()> {
    on_a_fleet(Shape::of(1, 2), "late_rollback_of_instances").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_warns_if_it_keeps_a_rollback_from_restoring_instances() -> Result<()> {
    on_a_fleet(Shape::of(1, 2), "overtaken_rollback_of_instances").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_warns_if_it_keeps_a_rollback_from_restoring_a_path() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "overtaken_rollback_of_a_path").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_restores_instances_that_came_and_went() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "rollback_of_gone_instances").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_warns_if_it_may_stop_or_remove_instances() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "warnings_of_leaving_instances").await
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_does_not_trust_values_that_a_failed_poll_has_left() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "failed_poll").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_names_the_lasting_effects_of_versions_in_between() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "rollback_of_lasting_effects").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_restores_the_instances_of_a_failed_list() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "rollback_of_a_failed_list").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_instance_can_return_before_the_node_has_undone_it() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "instance_returns_before_its_undo").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_with_an_invalid_path_can_leave() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "correction_of_an_invalid_path").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_restarts_what_follows_an_instance_that_has_left() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "restart_on_a_restored_instance").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_restores_a_block_that_was_removed_and_created_again() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "rollback_past_a_removed_and_created_block").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistyped_variable_warns_of_the_instances_that_it_stops() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "warnings_of_mistyped_variables").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_restores_the_instances_of_a_corrected_item() -> Result<()> {
    on_a_fleet(Shape::of(1, 2), "undo_of_a_corrected_item").await
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_does_not_take_a_relabelled_node_for_deleted() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "wait_for_relabelled_nodes").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revert_says_that_it_leaves_what_a_correction_has_taken_away() -> Result<()> {
    on_a_fleet(Shape::of(1, 2), "revert_after_a_correction").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_warns_of_the_instances_of_a_corrected_label() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "rollback_past_a_corrected_label").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_names_the_nodes_that_do_not_exist() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "rollback_of_unknown_nodes").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_has_not_converged_while_the_module_of_a_path_has_failed() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "failed_module_of_a_path").await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_undo_of_a_reverted_rollback_of_instances_ends_the_rollout() -> Result<()> {
    on_a_fleet(Shape::of(1, 2), "undone_rollback_of_instances").await
}

#[tokio::test(flavor = "multi_thread")]
async fn variables_hold_any_yaml() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "any_variables").await
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_follow_their_items_and_a_failing_list_changes_nothing() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    scenario(&cluster, "loops").await?;
    cluster.kill9("n1")?;
    scenario(&cluster, "lose_an_item").await?;
    cluster.start_node("n1")?;
    scenario(&cluster, "item_is_gone").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_condition_chooses_nodes_and_each_outcome_gets_a_canary() -> Result<()> {
    on_a_fleet(behind_a_relay(1), "conditions").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_profile_in_ansibles_dialect_gives_its_bytes_or_refuses() -> Result<()> {
    on_a_fleet(Shape::of(1, 2), "ansible_dialect").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_lists_what_would_differ_and_keeps_the_checks_of_a_play() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "import_leftovers").await
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_files_keep_their_content_and_only_created_ones_are_removed() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "existing_files").await
}

#[tokio::test(flavor = "multi_thread")]
async fn files_are_previewed_saved_and_restored() -> Result<()> {
    on_a_fleet(behind_a_relay(1), "originals").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_restores_each_file_that_a_path_has_led_to() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    scenario(&cluster, "moved_files").await?;
    cluster.kill9("n1")?;
    cluster.linked(&["n1"], "DOWN", PATIENCE).await?;
    scenario(&cluster, "disconnected_drift").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn drift_and_wait_say_what_a_stopped_module_leaves_unchecked() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "unchecked_files").await
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_from_before_a_restart_do_not_stand_in_for_a_stopped_module() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    scenario(&cluster, "stopped_service_module").await?;
    cluster.kill9("n1")?;
    cluster.start_node("n1")?;
    scenario(&cluster, "restarted_with_stopped_module").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_has_not_converged_while_the_module_of_a_resource_has_failed() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "failed_module").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_restores_files_that_have_left_before_it() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "former_files").await
}

#[tokio::test(flavor = "multi_thread")]
async fn services_are_previewed_and_refreshed_like_other_resources() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "service_refresh").await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_bash_scaffold_passes_the_conformance_suite() -> Result<()> {
    on_a_fleet(Shape::of(1, 0), "scaffold_conforms bash").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_type_in_bash_starts_daemons_and_keeps_large_or_binary_originals() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "bash_type").await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_python_scaffold_passes_the_conformance_suite_and_a_greedy_type_does_not() -> Result<()>
{
    on_a_fleet(Shape::of(1, 0), "scaffold_conforms python").await?;
    on_a_fleet(Shape::of(1, 0), "greedy_type").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resource_type_in_python_has_all_that_built_in_ones_have() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "program_type").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resource_type_in_rust_has_all_that_built_in_ones_have() -> Result<()> {
    let program = Path::new(KRAKEN).with_file_name("examples/rules");
    let cluster = TestCluster::start(&program.to_string_lossy(), &Shape::of(1, 1)).await?;
    scenario(&cluster, &format!("compiled_type '{}'", program.display())).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn members_and_agents_outlive_templates_that_exhaust_memory_or_stack() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "costly_templates").await
}

#[tokio::test(flavor = "multi_thread")]
async fn many_resources_converge_in_order_beside_a_hanging_one() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "order").await
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_and_logs_pass_through_members_and_relays() -> Result<()> {
    on_a_fleet(behind_a_relay(3), "remote").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_users_module_keeps_the_name_of_a_built_in_one() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "names").await
}

#[tokio::test(flavor = "multi_thread")]
async fn profiles_labels_and_commands_need_permissions() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 2)).await?;
    cluster.require_security().await?;
    scenario(&cluster, "permissions").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_has_no_effect_beyond_its_selector_through_labels_or_streams() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    cluster.require_security().await?;
    scenario(&cluster, "indirect_permissions").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_from_a_file_is_masked_in_errors_also_after_a_restart() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    scenario(&cluster, "print_secret").await?;
    scenario(&cluster, "secret_is_masked").await?;
    cluster.kill9("n1")?;
    cluster.linked(&["n1"], "DOWN", PATIENCE).await?;
    // The file keeps the previous version, because its check rejects this one.
    cluster.shell()?.run("printf rejected | kraken secret set db").await?;
    cluster.start_node("n1")?;
    cluster.linked(&["n1"], "UP", PATIENCE).await?;
    scenario(&cluster, "previous_secret_is_masked").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_node_keeps_its_previous_state_over_restarts() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 3)).await?;
    scenario(&cluster, "rollout_stops").await?;
    cluster.kill9("m1")?;
    cluster.kill9("n2")?;
    cluster.start_node("n2")?;
    scenario(&cluster, "rollout_holds").await?;
    cluster.start_node("m1")?;
    cluster.ready().await?;
    scenario(&cluster, "rollout_goes_on").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_crashes_or_misses_its_deadline_is_reverted() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "reverts").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_that_was_reverted_restores_the_original_when_it_is_retried() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "retried_rollback").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_from_which_a_node_has_returned_restores_when_it_is_retried() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "self_return_from_rollback").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_keeps_later_writes_and_a_prune_keeps_its_guard() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "exact_undo").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_change_reaches_no_other_node_by_an_undo_or_a_new_policy() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "second_sources").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_canary_that_is_lost_with_the_leader_stops_its_rollout() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 3)).await?;
    scenario(&cluster, "canary_bakes").await?;
    cluster.kill9("m1")?;
    cluster.kill9("n1")?;
    cluster.start_node("m1")?;
    scenario(&cluster, "lost_canary_stops").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_canary_that_breaks_after_its_last_poll_does_not_pass() -> Result<()> {
    on_a_fleet(behind_a_relay(1), "late_damage").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_stays_while_its_inputs_are_unknown() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 2)).await?;
    scenario(&cluster, "hosts_file").await?;
    for node in ["n1", "n2", "m1"] {
        cluster.kill9(node)?;
    }
    cluster.wipe("m1")?;
    cluster.comes_by("m1", None)?;
    cluster.start_node("m1")?;
    cluster.start_node("n1")?;
    scenario(&cluster, "restored_hosts_file").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_check_stops_a_change_until_it_is_retried() -> Result<()> {
    on_a_fleet(behind_a_relay(1), "checks").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_urgent_write_passes_a_stopped_rollout_and_a_mass_removal_waits() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "urgent_writes").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_looks_like_a_typo_must_name_its_number_of_nodes() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "typos").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_cannot_connect_restores_its_files() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "self_return").await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_undo_of_a_mistyped_label_keeps_other_writes() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "crossed_writes").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_good_write_is_not_blamed_after_the_bad_one_is_undone() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "innocent_write").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_right_after_a_failure_takes_back_the_failed_write() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "prompt_undo").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_of_a_failed_correction_keeps_the_good_writes_around_it() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "failed_correction").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_fails_already_is_not_the_canary() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "broken_canary").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_does_not_run_a_change_is_not_its_canary() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "poor_canaries").await?;
    on_a_fleet(Shape::of(1, 3), "only_poor_canaries").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_canary_that_a_change_does_not_alter_proves_nothing() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "unchanged_canary").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_keeps_a_module_stopped_is_not_the_canary_of_its_release() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "stopped_modules").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fix_for_the_canary_alone_does_not_end_its_failure() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "local_fix").await
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_what_has_failed_does_not_end_the_failure() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "idle_canary").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_keeps_a_failure_that_no_node_would_show() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "retry_of_an_idle_canary").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_takes_a_canary_that_runs_what_has_failed() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "retry_beside_an_idle_canary").await
}

#[tokio::test(flavor = "multi_thread")]
async fn another_setting_does_not_end_the_failure_of_a_stopped_service() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "other_setting_of_an_idle_canary").await
}

#[tokio::test(flavor = "multi_thread")]
async fn observing_what_has_failed_does_not_end_the_failure() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "observing_canary").await
}

#[tokio::test(flavor = "multi_thread")]
async fn another_setting_is_no_correction_after_a_local_fix() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "other_setting_after_a_local_fix").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_hides_a_value_does_not_prove_it() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "partial_correction_after_a_local_fix").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fix_right_after_the_canarys_failure_does_not_hide_it() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "prompt_local_fix").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revert_keeps_a_later_write_that_is_done() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "late_revert").await
}

#[tokio::test(flavor = "multi_thread")]
async fn each_variant_of_a_change_has_a_canary() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "variants").await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_a_pause_releases_no_mass_removal() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "paused_removal").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_warns_if_it_drops_a_removal_that_a_node_has_yet_to_make() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "lost_removal").await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_undo_of_a_hotfix_releases_no_stopped_change() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "ways_back").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_node_waits_for_a_change_whose_profile_is_renamed() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "renamed_profile").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_restarts_a_service_although_it_takes_the_link_away() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "reverted_link").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revert_ends_a_start_that_hangs() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "hung_start").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_is_not_blamed_for_the_service_of_its_name() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "namesakes").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_asks_if_nodes_without_its_change_fail_on_an_urgent_write() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "urgent_failure").await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_write_to_the_file_of_a_crashing_service_is_blamed_first() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "crash_on_a_file").await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_operator_chooses_which_of_two_suspect_writes_is_undone() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "two_suspects").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistyped_label_releases_no_node_that_got_it_during_a_pause() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "new_selector").await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_repair_of_a_crash_loop_is_not_blamed_for_it() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "repaired_crash_loop").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_urgent_write_passes_a_change_of_its_own_profile() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "urgent_rotation").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_of_disruptive_steps_outlasts_labels_and_other_undos() -> Result<()> {
    let more = "[modules.sim]\n".to_owned();
    on_a_fleet(Shape { more, ..Shape::of(1, 0) }, "disruptive_steps").await
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_are_pushed_staged_and_undone() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "staged_secrets").await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_results_of_nodes_are_staged_reverted_and_undone() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "staged_node_lists").await
}

#[tokio::test(flavor = "multi_thread")]
async fn new_results_of_nodes_do_not_fail_the_bake_of_another_change() -> Result<()> {
    on_a_fleet(Shape::of(1, 3), "growing_fleet").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_is_asked_about_side_effects_and_a_script_is_warned() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "side_effects").await
}

#[tokio::test(flavor = "multi_thread")]
async fn checks_and_urgent_writes_need_permissions() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 3)).await?;
    cluster.require_security().await?;
    scenario(&cluster, "rollout_permissions").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_template_gets_the_address_of_the_boot_card_and_of_each_interface() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "interfaces").await
}

/// Runs a scenario of `machines.sh` in namespaces of its own.
async fn on_machines(name: &str) -> Result<()> {
    let debian = Path::new(ROOT).join("target/site/debian");
    if !needs("root, and target/site from .ci/run", is_root() && debian.is_dir())? {
        return Ok(());
    }
    // For its lock and its folder.
    let cluster = TestCluster::prepare(KRAKEN, &Shape::of(1, 0))?;
    let mut command = tokio::process::Command::new("timeout");
    command.args(["20m", "unshare", "--net", "--mount", "bash"]).current_dir(cluster.folder());
    let output = command
        .arg(format!("{ROOT}/tests/cluster/site/machines.sh"))
        .args([KRAKEN, name])
        .output()
        .await?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
    );
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_example_site_configures_debian_machines() -> Result<()> {
    on_machines("example").await
}

#[tokio::test(flavor = "multi_thread")]
async fn each_bad_change_of_the_drill_harms_one_machine_at_most() -> Result<()> {
    on_machines("drill").await
}

#[tokio::test(flavor = "multi_thread")]
async fn operating_system_modules_change_a_container() -> Result<()> {
    on_machines("modules").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_is_observed_taken_over_and_given_back() -> Result<()> {
    on_machines("takeover").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long site"]
async fn converged_means_that_the_system_behaves_as_declared() -> Result<()> {
    on_machines("behaviour").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_keeps_the_meaning_of_a_task_or_lists_it() -> Result<()> {
    on_a_fleet(Shape::of(1, 1), "imported_tasks").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_imported_playbook_configures_a_machine_as_ansible_does() -> Result<()> {
    on_machines("from_ansible").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long site"]
async fn ansibles_modules_have_previews_drift_and_canaries() -> Result<()> {
    on_machines("ansible_modules").await
}

#[tokio::test(flavor = "multi_thread")]
async fn built_in_types_pass_the_conformance_suite() -> Result<()> {
    on_machines("conformance").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long machines"]
async fn kernel_settings_hold_after_a_reboot() -> Result<()> {
    on_machines("kernel").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long site"]
async fn unusual_key_files_unit_links_and_hidden_files_are_given_back() -> Result<()> {
    on_machines("unusual_server").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long site"]
async fn things_that_were_removed_or_interrupted_are_restored() -> Result<()> {
    on_machines("returning_things").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_works_after_a_full_disk_and_changes_by_others() -> Result<()> {
    on_machines("difficult_undos").await
}

#[tokio::test(flavor = "multi_thread")]
async fn units_restart_only_as_planned_and_their_hidden_daemons_are_watched() -> Result<()> {
    on_machines("side_effects").await
}
