//! The alerting rules and the dashboard, in a real Prometheus that scrapes real members.

use std::{env, fs, path::Path};

use anyhow::{Context as _, Result, ensure};
use kraken_engine::{fleet::journal, model::installation::INSTALLATION_PATH};
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
    job::Job,
    kube, needs, ports,
    shell::Shell,
    wait_until,
};
use serde_json::{Value as Json, json};

use crate::KRAKEN;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const QUERY: &str = r#"curl -sS "$PROMETHEUS/api/v1/query" --data-urlencode "query=$QUERY""#;

#[tokio::test]
async fn each_rule_passes_its_unit_test() -> Result<()> {
    let promtool = Path::new(ROOT).join("target/promtool/promtool");
    if !needs("promtool, which .ci/run installs", promtool.exists())? {
        return Ok(());
    }
    let folder = Path::new(ROOT).join("examples/prometheus");
    let tests = fs::read_to_string(folder.join("alerts.test.yml"))?;
    for line in fs::read_to_string(folder.join("alerts.yml"))?.lines() {
        let name = line.trim().strip_prefix("- alert: ");
        assert!(name.is_none_or(|it| tests.contains(it)), "{name:?} has no test");
    }
    let shell = Shell::new(&promtool, &folder)?;
    shell.says("promtool test rules alerts.test.yml", "SUCCESS").await
}

/// Waits until the condition of an alert holds. `alerts.test.yml` checks how long it must hold.
async fn raised(shell: &Shell, alert: &str) -> Result<()> {
    shell.with("QUERY", "ALERTS").soon(QUERY, &format!("\"{alert}\"")).await
}

async fn each_panel_has_data(shell: &Shell) -> Result<()> {
    let dashboard: Json =
        serde_json::from_slice(&fs::read(format!("{ROOT}/examples/grafana.json"))?)?;
    let panels = dashboard["panels"].as_array().context("no panels")?;
    let targets = panels.iter().filter_map(|it| it["targets"].as_array()).flatten();
    let queries: Vec<&str> = targets.filter_map(|it| it["expr"].as_str()).collect();
    ensure!(queries.len() >= panels.len());
    for query in queries {
        let query = query.replace("$job", "kraken").replace("$__rate_interval", "5m");
        // Some panels show only writes and refused requests.
        let traffic = "kraken label m1 seen=$RANDOM; kraken why nobody || true";
        let shell = shell.with("QUERY", &query);
        shell.soon(&format!("{traffic}; {QUERY}"), "\"value\":[").await.context(query)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn prometheus_raises_an_alert_for_each_failure_and_fills_the_dashboard() -> Result<()> {
    let Some(programs) = kube::programs()? else { return Ok(()) };
    let more = "[backup]\nevery = \"3s\"\n".to_owned();
    let mut cluster = TestCluster::start(KRAKEN, &Shape { more, ..Shape::of(3, 2) }).await?;
    let urls: Result<Vec<String>> = cluster.members().iter().map(|it| cluster.url(it)).collect();
    let targets: Vec<String> = urls?.iter().map(|it| it.replace("http://", "")).collect();
    let config = json!({
        "global": { "scrape_interval": "1s", "evaluation_interval": "1s" },
        "rule_files": [format!("{ROOT}/examples/prometheus/alerts.yml")],
        "scrape_configs": [{ "job_name": "kraken", "static_configs": [{ "targets": targets }] }],
    });
    fs::write(cluster.folder().join("prometheus.yml"), config.to_string())?;
    let (address, folder) = (ports::free()?, cluster.folder().display().to_string());
    let mut prometheus = Job::new("prometheus", programs.join("prometheus"), cluster.folder())
        .args([
            format!("--web.listen-address={address}"),
            format!("--config.file={folder}/prometheus.yml"),
            format!("--storage.tsdb.path={folder}/tsdb"),
        ]);
    prometheus.start()?;
    let shell = cluster.shell()?.with("PROMETHEUS", format!("http://{address}"));
    let policy = "{kind: policy, name: web, cfg: {selector: role=web, scope: all, canary: 1 10m}}";
    shell.run(&format!("kraken label n1 role=web; kraken apply -f - <<<'{policy}'")).await?;
    each_panel_has_data(&shell).await?;
    shell.with("QUERY", "ALERTS").soon(QUERY, "\"result\":[]").await?;

    shell.run("kraken set n1 services/web/state=RUN services/web/command=/no/such").await?;
    raised(&shell, "KrakenRolloutStopped").await?;
    cluster.kill9("n2")?;
    raised(&shell, "KrakenNodesDisconnected").await?;
    cluster.kill9("m3")?;
    raised(&shell, "KrakenMemberMissing").await?;
    raised(&shell, "KrakenObjectsFailing").await?;
    cluster.kill9("m2")?;
    raised(&shell, "KrakenNoLeader").await?;
    raised(&shell, "KrakenBackupOld").await?;
    cluster.kill9("m1")?;
    raised(&shell, "KrakenUnreachable").await?;
    raised(&shell, "KrakenMetricsAbsent").await?;
    cluster.pass()
}

async fn gauge_is(shell: &Shell, name: &str, value: u32) -> Result<()> {
    let read = format!("curl -s http://$HTTP/metrics | sed -n 's/^kraken_{name} \\(.*\\)/<\\1>/p'");
    shell.soon(&read, &format!("<{value}>")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_does_not_return_after_a_power_cut_counts_as_disconnected() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 2)).await?;
    let shell = cluster.shell()?;
    shell.run("kraken apply -f - <<<'{kind: node, name: never}'").await?;
    let file = cluster.data("m1")?.join("dsc/journal");
    wait_until("m1 has saved where the agents are installed", PATIENCE, async || {
        let (saved, _) = journal::read(&fs::read(&file)?)?;
        let paths = saved.values().flatten().filter(|it| it.0.as_str() == INSTALLATION_PATH);
        ensure!(paths.count() >= 2);
        Ok(())
    })
    .await?;
    cluster.kill9("m1")?;
    cluster.kill9("n1")?;
    cluster.start_node("m1")?;
    gauge_is(&shell, "nodes_attached", 1).await?;
    gauge_is(&shell, "nodes_disconnected", 1).await?;
    cluster.start_node("n1")?;
    gauge_is(&shell, "nodes_disconnected", 0).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crashing_service_and_a_step_that_is_being_retried_are_counted() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    let shell = cluster.shell()?;
    let apply = |cfg| format!("kraken apply -f - <<<\"{{kind: node, name: n1, cfg: {cfg}}}\"");
    let fails_thrice =
        |log| format!("'echo >> $PWD/{log}; test \\$(wc -l < $PWD/{log}) -gt 3 && exec sleep 600'");
    let (runs, tries) = (fails_thrice("runs"), fails_thrice("tries"));
    let service = format!("{{services: {{a: {{state: RUN, command: sh, args: [-c, {runs}]}}}}}}");
    let exec = format!("{{state: DONE, apply: [sh, -c, {tries}], timeoutMs: 600000}}");
    gauge_is(&shell, "services_crashing", 0).await?;
    shell.run(&apply(service)).await?;
    gauge_is(&shell, "services_crashing", 1).await?;
    shell.run("kraken wait n1").await?;
    gauge_is(&shell, "objects_failing", 0).await?;
    shell.run(&apply(format!("{{execs: {{a: {exec}}}}}"))).await?;
    shell.soon("test $(wc -l < tries) = 4 && kraken get nodes n1", "InFlight").await?;
    gauge_is(&shell, "objects_failing", 1).await?;
    cluster.pass()
}
