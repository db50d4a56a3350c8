//! Machines behind BMCs that are busy, slow or lose answers.

use anyhow::Result;
use kraken_testkit::cluster::{Shape, TestCluster};
use serde_json::json;

use super::{
    ON_MAX,
    mock::{Mock, State},
    prints, shows,
};
use crate::KRAKEN;

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_bmc_gets_no_power_cut_within_the_grace_period_and_never_a_cycle() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let on = |rejects| State { rejects, ..State::new("On") };
    let (graceful, both) = (&["GracefulShutdown"][..], &["GracefulShutdown", "ForceOff"][..]);
    let power = json!({ "graceMs": 1000, "switchTimeoutMs": 1000 });
    let hasty = json!({ "physState": "POWER_OFF", "power": power });
    let busy = Mock::add(&cluster, "b1", on(graceful), json!({ "physState": "POWER_OFF" })).await?;
    let forced = Mock::add(&cluster, "b2", on(graceful), hasty.clone()).await?;
    let failing = Mock::add(&cluster, "b3", on(both), hasty).await?;

    busy.until("the shutdown is repeated", |it| it.orders.len() >= 3).await?;
    busy.state().rejects = &[];
    prints(&cluster, &["events", "b3"], "PowerOff failed").await?;
    failing.state().rejects = &[];
    cluster.converged(&["b1", "b2", "b3"], ON_MAX).await?;
    for (mock, allowed) in [(busy, graceful), (forced, both), (failing, both)] {
        let state = mock.state();
        let is_right = state.orders.iter().all(|order| allowed.contains(&order.as_str()));
        assert!(is_right && state.power == "Off", "{state:?}");
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_start_is_awaited_and_a_failed_one_is_reported() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let cfg = || json!({ "physState": "POWER_ON", "power": { "switchTimeoutMs": 1000 } });
    let off = |rejects| State { rejects, ..State::new("Off") };
    let slow = Mock::add(&cluster, "b1", State { is_slow: true, ..off(&[]) }, cfg()).await?;
    let no_pxe = Mock::add(&cluster, "b2", off(&["PATCH"]), cfg()).await?;
    let dead = Mock::add(&cluster, "b3", off(&["On"]), cfg()).await?;

    slow.until("it is polled", |it| it.power == "PoweringOn" && it.reads > 7).await?;
    slow.state().power = "On";
    cluster.converged(&["b1", "b2"], ON_MAX).await?;
    assert_eq!(slow.state().orders, ["On"]);
    prints(&cluster, &["why", "b2"], "the boot source was not set").await?;
    prints(&cluster, &["events", "b3"], "PowerOn failed").await?;

    cluster.cli().run(&["set", "b[2-3]", "physState=POWER_OFF"]).await?;
    cluster.converged(&["b2", "b3"], ON_MAX).await?;
    assert!(dead.state().orders.iter().all(|order| order == "On"));
    no_pxe.state().rejects = &[];
    cluster.cli().run(&["set", "b2", "physState=POWER_ON"]).await?;
    shows(&cluster, "b2", "/power/bootError", "").await?;
    shows(&cluster, "b2", "/power/error", "").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_is_not_reset_while_its_download_makes_progress() -> Result<()> {
    let (listen, mac) = (kraken_testkit::ports::free()?, "02:00:00:00:00:01");
    let shape = Shape { more: format!("[boot]\nlisten = \"{listen}\"\n"), ..Shape::of(1, 0) };
    let cluster = TestCluster::start(KRAKEN, &shape).await?;
    let mut cfg = json!({ "runState": "SYNC", "power": { "bootTimeoutMs": 8000 } });
    cfg["ipv4/ifaces/eth0/eth/mac"] = mac.into();
    let mock = Mock::add(&cluster, "b1", State::new("On"), cfg).await?;
    let machine = kraken_http::client::Client::new(&[format!("http://{listen}")])?;
    for percent in 1..=40 {
        machine.raw_post(&format!("/boot/{mac}/progress"), &json!({ "fetched": percent })).await?;
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
    }
    assert!(mock.state().orders.is_empty());
    mock.until("it is reset after its silence", |it| !it.orders.is_empty()).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_whose_answer_is_lost_is_not_repeated() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let power = json!({ "bootTimeoutMs": 5000, "requestTimeoutMs": 3000 });
    let state = State { loses_answers: true, ..State::new("On") };
    let cfg = json!({ "runState": "SYNC", "power": power });
    let mock = Mock::add(&cluster, "b1", state, cfg).await?;
    mock.until("it is reset, as no agent came", |it| !it.orders.is_empty()).await?;
    cluster.cli().run(&["set", "b1", "power/bootTimeoutMs=600000"]).await?;
    prints(&cluster, &["events", "b1"], "no answer within 3s").await?;
    prints(&cluster, &["events", "b1"], "Reset done").await?;
    assert_eq!(mock.state().orders, ["ForceRestart"]);
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn power_and_thermal_settings_without_effect_are_reported() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    for (cfg, expected) in [
        ("power: {graceMs: 1}", "/power/graceMs has no effect without /power/driver"),
        ("power: {driver: command}", "switches nothing until /physState is set"),
        ("power: {driver: qemu, secret: a}", "QEMU takes no password"),
        ("thermal: {highCelsius: 70}", "does not cool the machine"),
    ] {
        cluster.edge()?.apply(&format!("kind: node\nname: b1\ncfg: {{{cfg}}}")).await?;
        prints(&cluster, &["why", "b1"], expected).await?;
    }
    cluster.pass()
}
