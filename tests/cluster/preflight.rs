//! A running service or task is not stopped for a replacement that cannot start.

use anyhow::Result;
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    is_root, needs,
    shell::Shell,
};

use crate::KRAKEN;

const SETUP: &str = r"echo hunter2 | kraken secret set db
printf '#!/bin/sh\necho $$ >> %s/pids; exec sleep 600\n' $PWD > serve
printf '#!/no/shell\n' > orphan; printf '#!/usr/bin/env no-perl\n' > by-env
printf '#!/bin/sh\r\n' > dos; LC_ALL=C sed s/ld-linux/no-linux/ /bin/sleep > loaderless
cp serve plain; chmod 700 serve orphan by-env dos loaderless";
/// Succeeds if the first process is still the only one.
const IS_KEPT: &str = "test $(wc -l < pids) = 1; kill -0 $(cat pids)";
const WAIT: &str = "kraken wait n1 --timeout 3m";

async fn start() -> Result<(TestCluster, Shell)> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    cluster.require_security().await?;
    let shell = cluster.shell()?;
    shell.run(SETUP).await?;
    Ok((cluster, shell))
}

async fn start_service() -> Result<(TestCluster, Shell)> {
    let (cluster, shell) = start().await?;
    shell.run(&format!("kraken set n1 files/f/{{state=PRESENT,content=a}}; {WAIT}")).await?;
    let spec = r#"{state=RUN,command=$PWD/serve,secrets/PW=db,watch/restart='["f"]'}"#;
    shell.run(&format!("kraken set n1 services/s/{spec}; {WAIT}")).await?;
    shell.soon(IS_KEPT, "").await?;
    Ok((cluster, shell))
}

async fn is_refused(shell: &Shell, change: &str, error: &str) -> Result<()> {
    shell.run(change).await?;
    shell.soon("kraken why n1 || true", error).await?;
    shell.soon("kraken get nodes n1", "BackingOff").await?;
    shell.run(IS_KEPT).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spec_that_cannot_start_leaves_the_service_running() -> Result<()> {
    let (cluster, shell) = start_service().await?;
    let mut cases = vec![
        ("secrets/B=typo", "there is no secret typo"),
        ("user=no-user", "no-user\" does not exist"),
        ("folder=/no/folder", "is not a folder"),
        ("command=no-program", "no-program\" was not found"),
        ("command=$PWD/plain", "not an executable file"),
        ("command=$PWD/orphan", "/no/shell"),
        ("command=$PWD/by-env", "no-perl"),
        ("command=$PWD/dos", r"/bin/sh\r"),
        ("command=$PWD/loaderless", "no-linux"),
        (r#"{folder=/,ready/exec='["no-probe"]'}"#, "no-probe\" was not found"),
    ];
    if needs("root, to change the user", is_root())? {
        cases.push(("{user=nobody,folder=/}", "as user nobody, cannot execute"));
    }
    let revert =
        "kraken set n1 services/s/{command=$PWD/serve,{secrets/B,user,folder,ready/exec}-}";
    for (change, error) in cases {
        is_refused(&shell, &format!("kraken set n1 services/s/{change}"), error).await?;
        shell.run(&format!("{revert}; {WAIT}; {IS_KEPT}")).await?;
    }
    is_refused(&shell, "kraken set n1 services/s/command=typo", "kept running").await?;
    shell.run(&format!("kraken set n1 services/s/state=STOP; {WAIT}")).await?;
    shell.fails(IS_KEPT, "No such process").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_waits_for_what_is_missing_and_a_deletion_does_not() -> Result<()> {
    let (cluster, shell) = start_service().await?;
    let restart = "kraken secret delete db; kraken restart n1 s";
    for (change, error, repair) in [
        (restart, "there is no secret db", "echo new | kraken secret set db"),
        ("mv serve away; kraken set n1 files/f/content=b", "does not exist", "mv away serve"),
    ] {
        is_refused(&shell, change, error).await?;
        shell.run(&format!("mv pids old; {repair}; {WAIT}; ! kill -0 $(cat old)")).await?;
        shell.soon(IS_KEPT, "").await?;
    }
    is_refused(&shell, "kraken set n1 services/s/command=typo", "kept running").await?;
    shell.run("kraken delete n1").await?;
    shell.soon("! kill -0 $(cat pids)", "").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_is_not_drained_stopped_or_retired_for_a_template_that_cannot_start() -> Result<()> {
    let (cluster, shell) = start().await?;
    let apply = |command: &str, grace_ms: u32| {
        format!(
            "kraken apply -f - <<< \"{{kind: group, name: g, cfg: {{size: 1, replace: OLD_FIRST, \
             graceMs: {grace_ms}, template: {{kind: task, cfg: {{command: {command}, \
             drain: {{exec: [touch, $PWD/drained]}}}}}}}}}}\""
        )
    };
    let wait = "kraken wait -k group default/g --timeout 3m";
    shell.run(&format!("{}; {wait}", apply("$PWD/serve", 60_000))).await?;
    shell.run(&apply("typo", 0)).await?;
    let failures = "kraken events --limit 1000 | grep -c 'tasks/Update.*kept running'";
    shell.soon(&format!("test $({failures}) -ge 3"), "").await?;
    shell.run(&format!("{}; {wait}", apply("$PWD/serve", 60_000))).await?;
    shell.run(&format!("{IS_KEPT}; test ! -e drained")).await?;
    cluster.pass()
}
