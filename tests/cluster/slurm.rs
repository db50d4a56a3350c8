//! A batch cluster from cold machines. The scenarios are the scripts in `slurm/`.

use std::path::Path;

use anyhow::{Result, ensure};
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
    is_root, needs, tool,
};

use crate::KRAKEN;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Runs a script with its arguments in an empty folder and in a network of its own.
async fn isolated(interpreter: &str, script: &str) -> Result<()> {
    // For its lock and its folder.
    let cluster = TestCluster::prepare(KRAKEN, &Shape::of(1, 0))?;
    let mut words = script.split(' ');
    let mut command = tokio::process::Command::new("timeout");
    command
        .args(["40m", "unshare", "--net", "--mount", interpreter])
        .args(words.next().map(|it| format!("{ROOT}/tests/cluster/slurm/{it}")))
        .args(words);
    let output = command.env("KRAKEN", KRAKEN).current_dir(cluster.folder()).output().await?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
    );
    cluster.pass()
}

async fn example_on(release: &str) -> Result<()> {
    let has_debian = Path::new(ROOT).join("target/slurm").join(release).is_dir();
    if !needs("root, and target/slurm from .ci/run", is_root() && has_debian)? {
        return Ok(());
    }
    isolated("bash", &format!("example.sh main {release}")).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long slurm"]
async fn the_slurm_example_survives_updates_and_faults() -> Result<()> {
    example_on("trixie").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long slurm"]
async fn the_slurm_example_also_runs_on_debian_12() -> Result<()> {
    example_on("bookworm").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long machines"]
async fn a_libvirt_domain_is_switched_as_its_page_says() -> Result<()> {
    if !needs("root and libvirt", is_root() && tool::has("virsh"))? {
        return Ok(());
    }
    isolated("bash", "libvirt.sh").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long slurm"]
async fn a_node_returns_to_a_current_slurm_after_a_rejection_a_reboot_and_a_suspend() -> Result<()>
{
    let has_debian = Path::new(ROOT).join("target/slurm/current").is_dir();
    if !needs("root, and target/slurm from .ci/run", is_root() && has_debian)? {
        return Ok(());
    }
    isolated("bash", "in_root.sh").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long slurm"]
async fn no_job_of_a_stream_fails_by_typos_reboots_or_a_bad_image() -> Result<()> {
    let has_debian = Path::new(ROOT).join("target/slurm/current").is_dir();
    if !needs("root, and target/slurm from .ci/run", is_root() && has_debian)? {
        return Ok(());
    }
    isolated("bash", "stream.sh").await
}

#[tokio::test(flavor = "multi_thread")]
async fn bmcs_with_known_quirks_are_switched_and_have_a_console() -> Result<()> {
    let has_all = is_root() && ["ipmi_sim", "openssl", "python3"].into_iter().all(tool::has);
    if !needs("root, ipmi_sim, openssl and python3", has_all)? {
        return Ok(());
    }
    isolated("python3", "bmcs.py").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_behind_a_relay_agent_gets_its_address_and_loader() -> Result<()> {
    if !needs(
        "root, dnsmasq and busybox",
        is_root() && tool::has("dnsmasq") && tool::has("busybox"),
    )? {
        return Ok(());
    }
    isolated("bash", "relay.sh").await
}

const SCHEDULER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/slurm/scheduler.sh");

async fn with_scheduler() -> Result<TestCluster> {
    let more = format!("[modules.power]\ncommand = [\"bash\", {SCHEDULER:?}, \"power\"]\n");
    TestCluster::start(KRAKEN, &Shape { more, ..Shape::of(1, 2) }).await
}

/// Runs a function of `scheduler.sh`.
async fn play(cluster: &TestCluster, scene: &str) -> Result<()> {
    let shell = cluster.shell()?.with("SCRIPT", SCHEDULER);
    shell.run(&format!("bash \"$SCRIPT\" {scene}")).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduler_of_commands_is_drained_and_resumed() -> Result<()> {
    let cluster = with_scheduler().await?;
    play(&cluster, "scenario").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_are_powered_off_prove_no_change() -> Result<()> {
    let mut cluster = with_scheduler().await?;
    play(&cluster, "fall_asleep").await?;
    cluster.kill9("n1")?;
    cluster.kill9("n2")?;
    cluster.linked(&["n1", "n2"], "DOWN", PATIENCE).await?;
    play(&cluster, "change_while_asleep").await?;
    cluster.start_node("n1")?;
    cluster.start_node("n2")?;
    play(&cluster, "wake_up").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_late_resume_nor_a_deletion_nor_a_copied_address_ends_a_job() -> Result<()> {
    let cluster = with_scheduler().await?;
    play(&cluster, "mistakes").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_in_service_keeps_slurms_configuration_and_its_place_in_it() -> Result<()> {
    let cluster = with_scheduler().await?;
    play(&cluster, "typos").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_report_of_an_idle_node_does_not_allow_a_power_off() -> Result<()> {
    let mut cluster = with_scheduler().await?;
    play(&cluster, "take_both_out_of_service").await?;

    cluster.kill9("n2")?;
    cluster.linked(&["n2"], "DOWN", PATIENCE).await?;
    play(&cluster, "stays_on 2").await?;

    cluster.terminate("m1", PATIENCE).await?;
    cluster.kill9("n1")?;
    cluster.start_node("m1")?;
    cluster.leader().await?;
    play(&cluster, "stays_on 1").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_at_boot_args_is_applied_as_the_ordered_arguments() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let shell = cluster.shell()?;
    for (kind, cfg) in [
        ("node", "{boot: {args: [b=1, a=2]}}"),
        ("profile", "{selector: a=b, node: {boot: {args: [b=1, a=2]}}}"),
    ] {
        shell.run(&format!("echo '{{kind: {kind}, name: c1, cfg: {cfg}}}' > c1.yaml")).await?;
        shell.run("kraken apply -f c1.yaml").await?;
        let stored = format!("kraken get {kind} c1 -o json | tr -d ' \\n'");
        shell.says(&stored, r#""cmdline":["b=1","a=2"]"#).await?;
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quiet_node_takes_writes_and_repairs_drift_after_its_jobs() -> Result<()> {
    let cluster = with_scheduler().await?;
    play(&cluster, "quiet").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn draining_a_failed_canary_releases_no_other_node() -> Result<()> {
    let cluster = with_scheduler().await?;
    play(&cluster, "drained_canary").await?;
    cluster.pass()
}
