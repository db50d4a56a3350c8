//! Measurements in a small form. That of convergence, with its leader killed: what it proves must
//! hold however small it is. That of the quorum beside its peer: each row is there, for both.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, Result};
use clap::Parser as _;
use kraken::Figure;
use kraken_testkit::{cli::Cli, lock::Lock, needs, ports, tool};
use serde_json::Value as Json;

use crate::{
    KRAKEN, edge, kube,
    quorum::{Args, etcd_program, measure},
    reaction,
};

/// A row of each sort, in the small form.
const ROWS: [&str; 9] = [
    "tls.put.64",
    "put.16",
    "read_linearizable.16",
    "read_stale.1",
    "txn100",
    "watch.10",
    "first_write.kill",
    "restart.1k",
    "endure",
];

#[tokio::test(flavor = "multi_thread")]
async fn nothing_begins_twice_when_a_leader_is_killed_amid_a_measurement() -> Result<()> {
    let _lock = Lock::share()?;
    let cli = Cli::new(KRAKEN, &[format!("http://{}", ports::free()?)]);
    let said =
        cli.try_run(&["bench", "converge", "--nodes", "40", "--kill-leader", "--json"]).await?;
    assert_eq!(said.code, 0, "{said:?}");
    let mut figures = BTreeMap::new();
    for line in said.out.lines() {
        let figure: Json = serde_json::from_str(line)?;
        let name = figure["name"].as_str().context("a figure has a name")?.to_owned();
        figures.insert(name, figure["value"].as_f64().context("a figure has a value")?);
    }
    let of = |what: &str| figures.get(&format!("converge.40_leader_killed{what}")).copied();
    assert_eq!(of(".started_twice"), Some(0.0), "{figures:?}");
    assert_eq!(of(".disruptive_repeated"), Some(0.0), "{figures:?}");
    // Two runs; each takes every machine two steps, and some of them a disruptive one.
    assert!(of(".attempts") >= Some(160.0), "{figures:?}");
    // A step that the killed leader has left open need not have begun.
    let held = said.err.lines().find_map(|line| line.split_once(" wait until a disruptive"));
    let held: f64 = held.map_or(Ok(0.0), |(count, _)| count.parse())?;
    assert!((Some(8.0 - held)..=Some(8.0)).contains(&of(".disruptive")), "{said:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long benchmarks"]
async fn the_quorum_is_measured_beside_etcd() -> Result<()> {
    if !needs("etcd", etcd_program().is_some())? {
        return Ok(());
    }
    let args = Args::try_parse_from(["quorum", "--quick"].into_iter().chain(ROWS))?;
    let mut figures: Vec<Figure> = Vec::new();
    measure(&args, KRAKEN, &mut |rows| figures.extend(rows)).await?;
    for row in ROWS {
        let name = format!("quorum.{row}");
        let below = |figure: &&Figure| figure.name().starts_with(&name);
        let figure = figures.iter().find(below).with_context(|| format!("no {name}"))?;
        assert!(figure.value() > 0.0 && figure.peer_value() > Some(0.0), "{figure:?}");
    }
    let cpu = figures.iter().find(|figure| figure.name() == "quorum.cpu_per_put.16");
    assert!(cpu.is_some_and(|figure| figure.unit() == "us"), "{cpu:?}");
    let failed = figures.iter().filter(|figure| figure.name().ends_with(".failed"));
    assert!(failed.clone().count() > 0);
    for figure in failed {
        assert_eq!((figure.value(), figure.peer_value()), (0.0, Some(0.0)), "{figure:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long benchmarks"]
async fn the_edge_is_measured() -> Result<()> {
    let args = edge::Args::try_parse_from(["edge", "--quick"])?;
    let mut figures: Vec<Figure> = Vec::new();
    edge::measure(&args, KRAKEN, &mut |figure| figures.push(figure)).await?;
    let names: Vec<&str> = figures.iter().map(Figure::name).collect();
    assert_eq!(names, ["edge.list.2k", "edge.list.2k.gzip", "edge.patch.1k", "edge.stream.10k"]);
    assert!(
        figures.iter().all(|figure| figure.value() > 0.0 && figure.unit() == "s"),
        "{figures:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long benchmarks"]
async fn applications_are_measured_beside_kubernetes() -> Result<()> {
    if kraken_testkit::kube::programs()?.is_none() {
        return Ok(());
    }
    let (args, mut figures) = (kube::Args::try_parse_from(["kube", "--quick"])?, Vec::new());
    kube::measure(&args, KRAKEN, &mut |rows| figures.extend(rows)).await?;
    let rows = ["apply", "repair", "outage.touched", "grow.10"];
    let rows = rows.into_iter().chain(["idle.memory", "idle.watched", "idle.application"]);
    assert!(figures.iter().map(Figure::name).eq(rows.map(|row| format!("kube.{row}"))));
    assert!(figures[0].peer_value() > Some(0.0) && figures[2].value() == 0.0, "{figures:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long benchmarks"]
async fn switching_machines_on_is_measured_beside_ipmitool() -> Result<()> {
    if !needs("openipmi and ipmitool", tool::has("ipmi_sim") && tool::has("ipmitool"))? {
        return Ok(());
    }
    let _lock = Lock::share()?;
    let cli = Cli::new(KRAKEN, &[format!("http://{}", ports::free()?)]);
    let printed = cli.run(&["bench", "machines", "--bmcs", "30", "--json"]).await?;
    let figures = printed.lines().map(serde_json::from_str).collect::<Result<Vec<Json>, _>>()?;
    let [on, cpu, _] = figures.as_slice() else { anyhow::bail!("{printed}") };
    for side in ["value", "peer_value"] {
        assert!(on[side].as_f64() >= Some(29.0 / 50.0), "neither is faster than the pace: {on}");
        assert!(cpu[side].as_f64() > Some(0.0), "{cpu}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long benchmarks"]
async fn reaction_times_meet_their_targets() -> Result<()> {
    if needs("curl", tool::has("curl"))? {
        let figures =
            reaction::measure(&reaction::Args::try_parse_from(["reaction", "--runs=3"])?, KRAKEN)
                .await?;
        for figure in &figures {
            kraken_testkit::measured(figure.name(), Duration::from_secs_f64(figure.value()));
        }
        let is_met =
            |figure: &&Figure| figure.value() > 0.0 && Some(figure.value()) <= figure.aim();
        assert_eq!(figures.iter().filter(is_met).count(), 6, "{figures:?}");
    }
    Ok(())
}

#[test]
#[ignore = "run .ci/run long benchmarks"]
fn the_site_benchmark_has_all_rows() -> Result<()> {
    if needs("python3 and pgrep", tool::has("python3") && tool::has("pgrep"))? {
        let _lock = Lock::share()?;
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/site/run.py");
        let options = ["--kraken", KRAKEN, "--quick", "--runs", "1"];
        let output = std::process::Command::new(script).args(options).output()?;
        for row in
            ["files.100", "idle", "change", "noise.quiet.lost", "profile.log", "profile.memory"]
        {
            assert!(
                str::from_utf8(&output.stdout)?.contains(&format!("site.{row}:")),
                "{output:?}"
            );
        }
    }
    Ok(())
}
