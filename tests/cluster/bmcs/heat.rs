//! Machines that heat up and cool down while nothing is written to the cluster.

use std::fs;

use anyhow::{Result, ensure};
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    wait_until,
};
use serde_json::json;

use super::{
    ON_MAX,
    mock::{Mock, State},
    shows,
};
use crate::KRAKEN;

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_is_off_from_the_limit_of_a_sensor_until_it_has_cooled() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let cfg = || json!({ "physState": "POWER_ON", "thermal": { "state": "NORMAL" } });
    let at = |gpu_celsius| State { gpu_celsius, ..State::new("On") };
    // One heats while the other cools, so that the test waits for one poll only.
    let heating = Mock::add(&cluster, "b1", at(71.9), cfg()).await?;
    let cooling = Mock::add(&cluster, "b2", at(75.0), cfg()).await?;
    cluster.converged(&["b1"], ON_MAX).await?;
    shows(&cluster, "b1", "/bmc/temperatures", r#"{"GPU":70,"NIC":95}"#).await?;
    shows(&cluster, "b1", "/bmc/fans/F1", "4000").await?;
    shows(&cluster, "b1", "/bmc/watts", "300").await?;
    shows(&cluster, "b2", "/physState", "POWER_OFF").await?;
    assert_eq!(heating.state().power, "On");

    heating.state().gpu_celsius = 72.0;
    cooling.state().gpu_celsius = 30.0;
    heating.until("the hot machine is off", |it| it.power == "Off").await?;
    shows(&cluster, "b1", "/bmc/thermal/sensors/GPU", "CRITICAL").await?;
    cooling.until("the cool machine is on", |it| it.power == "On").await?;
    assert_eq!(cooling.state().orders, ["GracefulShutdown", "On"]);
    assert_eq!(heating.state().orders, ["GracefulShutdown"]);

    cluster.cli().run(&["set", "b1", "thermal/ignoreSensors=GP*"]).await?;
    cluster.cli().run(&["set", "b2", "thermal/criticalCelsius=97"]).await?;
    heating.until("an ignored sensor does not count", |it| it.power == "On").await?;
    cooling.until("a lower limit applies", |it| it.power == "Off").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_is_throttled_and_halted_by_the_exact_readings_of_its_own_sensors() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let root = folder.path();
    let chip = root.join("sys/class/hwmon/hwmon0");
    let policy = root.join("sys/devices/system/cpu/cpufreq/policy0");
    [&chip, &policy, &root.join("proc")].into_iter().try_for_each(fs::create_dir_all)?;
    for (file, text) in [("name", "cpu"), ("temp1_max", "66000"), ("temp1_input", "65000")] {
        fs::write(chip.join(file), text)?;
    }
    fs::write(policy.join("scaling_governor"), "performance")?;
    let tables = format!(
        "[modules.host]\nroot = '{0}'\n[modules.thermal]\nroot = '{0}'\n\
         halt = ['/bin/touch', '{0}/halted']\n",
        root.display()
    );
    let shape = Shape { config: [("n1".to_owned(), tables)].into(), ..Shape::of(1, 1) };
    let cluster = TestCluster::start(KRAKEN, &shape).await?;
    let cli = cluster.cli();
    cli.run(&["set", "n1", "thermal/state=NORMAL", "thermal/governor=performance"]).await?;
    cluster.converged(&["n1"], ON_MAX).await?;
    for (milli, governor) in [("66000", "powersave"), ("41000", "performance")] {
        fs::write(chip.join("temp1_input"), milli)?;
        shows(&cluster, "n1", "/thermal/governor", governor).await?;
        assert_eq!(fs::read_to_string(policy.join("scaling_governor"))?, governor);
    }
    cli.run(&["set", "n1", "thermal/haltCelsius=41"]).await?;
    wait_until("the halt command runs", ON_MAX, async || {
        ensure!(root.join("halted").exists(), "not yet");
        Ok(())
    })
    .await?;
    cluster.pass()
}
