//! `kraken upgrade` replaces the binary of running nodes. The binaries here are small ones that
//! run a script and then the real one; `packaging/manual` sends the real one under systemd.

use std::fs;

use anyhow::{Result, ensure};
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
    needs,
    shell::Shell,
    tool, wait_until,
    writer::{Writers, registers},
};

use crate::{
    KRAKEN,
    manifests::{CONVERGED_MAX, web},
};

const STUB: &str = r"#include <unistd.h>
int main(int count, char **words) { (void)count; return execv(SCRIPT, words); }";

/// Builds a binary that runs a line of shell before it becomes Kraken.
async fn program(cluster: &TestCluster, name: &str, line: &str) -> Result<()> {
    let script = format!("#!/bin/bash\nreal={KRAKEN}\n{line}\nexec $real \"$@\"\n");
    fs::write(cluster.folder().join(format!("{name}.txt")), script)?;
    fs::write(cluster.folder().join("stub.c"), STUB)?;
    let build = format!(r#"cc -DSCRIPT="\"$PWD/{name}.sh\"" -o {name} stub.c"#);
    cluster.shell()?.run(&format!("install {name}.txt {name}.sh; {build}")).await.map(drop)
}

/// A line that edits what the binary says about itself.
fn identifies(filter: &str) -> String {
    format!("[[ $1 != --identify* ]] || {{ $real $1 | jq -c '{filter}'; exit; }}")
}

async fn runs(shell: &Shell, program: &str, nodes: &str) -> Result<()> {
    let plan = format!("kraken upgrade {program} {nodes} --plan");
    shell.soon(&plan, &format!("already running this binary: {}", nodes.trim_matches('\''))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fleet_is_upgraded_under_writes_and_its_services_keep_running() -> Result<()> {
    if !needs("cc", tool::has("cc"))? {
        return Ok(());
    }
    let more = "[modules.service]\non_shutdown = \"stop\"\n".to_owned();
    let mut cluster =
        TestCluster::start(KRAKEN, &Shape { relays: 1, more, ..Shape::of(3, 2) }).await?;
    cluster.edge()?.apply(&web("m1,n[1-2]")).await?;
    cluster.converged(&["m1", "n1", "n2"], CONVERGED_MAX).await?;
    let (shell, services) = (cluster.shell()?, cluster.services().await?);
    program(&cluster, "new", &format!("echo \"$@\" >>{}/started", cluster.folder().display()))
        .await?;
    let last =
        format!("stage 3: member {} stage 4: relay r1 stage 5: agent n1", cluster.leader().await?);
    shell.says("kraken upgrade new --plan; test ! -e started", &last).await?;

    let writers = Writers::start(2, |_| cluster.edge())?;
    writers.progress(20, CONVERGED_MAX).await?;
    shell.says("kraken upgrade new --bake 1s", "upgraded: r1 upgraded: n1 upgraded: n2").await?;
    writers.progress(20, CONVERGED_MAX).await?;
    writers.stop().await?.check(&registers(&cluster.edge()?, "linearizable").await?)?;
    cluster.converged(&["n1", "n2"], CONVERGED_MAX).await?;
    assert_eq!(cluster.services().await?, services);
    shell.says("kraken upgrade new", "already running this binary: m[1-3],n[1-2],r1").await?;
    let version = shell.run("kraken --version | cut -d' ' -f2-").await?;
    shell.soon("kraken get nodes n2 -o wide", &version).await?;
    shell.soon(&format!("kraken cluster status | grep -cF '{version}'"), "3").await?;

    // This relay is healthy, but listens where its leaves do not look for it.
    program(&cluster, "deaf", r#"[[ $1 = --ident* ]] || set -- "$@" -s sync.listen=127.0.0.1:0"#)
        .await?;
    shell.fails("kraken upgrade deaf r1 --timeout 15s", "n[1-2] did not attach again").await?;

    // The installed binary starts the new one.
    cluster.kill9("n1")?;
    shell.run("rm started").await?;
    cluster.start_node("n1")?;
    shell.soon("cat started", "--upgrade-program=").await?;
    runs(&shell, "new", "n1").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_program_stops_at_the_first_node_which_recovers() -> Result<()> {
    if !needs("cc and jq", tool::has("cc") && tool::has("jq"))? {
        return Ok(());
    }
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 2)).await?;
    let shell = cluster.shell()?;
    let on_trial = |line: &str| format!("[[ $* != *--upgrade-trial* ]] || {{ {line}; }}");
    let started = format!("touch {}/started", cluster.folder().display());
    for (name, line) in [
        ("good", String::new()),
        ("crashes", on_trial("exit 3")),
        ("hangs", on_trial(&format!("{started}; exec sleep 600"))),
        ("other", "echo unknown option >&2; exit 2".to_owned()),
        ("lacks", identifies(r#".modules -= ["file"]"#)),
        ("later", identifies(".level += 1")),
    ] {
        program(&cluster, name, &line).await?;
    }
    shell
        .run(r"cp good foreign; printf '\x02\x01' | dd of=foreign bs=1 seek=18 conv=notrunc")
        .await?;
    for (arguments, cause) in [
        ("good.sh", "is not a 64-bit Linux binary"),
        ("good --sha256 00", "not the given one"),
        ("good n3", "there is no node n3"),
        ("foreign", "not the architecture of m1,n[1-2]"),
        ("other", "not a working Kraken"),
        ("lacks", "lacks modules that the node runs: file"),
        ("later n1", "upgrade them first; it is unchanged"),
        ("crashes", "m1: it exited with status 3; it runs the previous binary again"),
        ("hangs 'n[1-2]' --bake 1s --timeout 2s", "n1: it was not confirmed within 2s"),
    ] {
        cluster.linked(&["n1", "n2"], "UP", PATIENCE).await?;
        shell.fails(&format!("kraken upgrade {arguments}"), cause).await?;
    }
    assert!(!cluster.job("n2")?.errors().contains("restarting"));

    // A machine that stops during a trial starts its previous binary.
    shell.run("rm started; kraken upgrade hangs n1 &>/dev/null & echo $! >pid").await?;
    shell.soon("ls", "started").await?;
    shell.fails("kraken upgrade good n2", "another upgrade is in progress, by").await?;
    shell.run("kill $(<pid)").await?;
    cluster.kill9("n1")?;
    cluster.start_node("n1")?;
    shell.soon("kraken upgrade good n1 --plan", "stage 1: agent n1").await?;
    shell.soon("kraken upgrade --finish", "is in use").await?;

    // A second operator is refused, and Ctrl-C takes the trial back.
    shell.run("set -m; kraken upgrade good n1 --bake 1m &>first & echo $! >pid").await?;
    shell.soon("! kraken upgrade good --plan", "another upgrade is in progress on n1").await?;
    shell.run("kill -INT $(<pid)").await?;
    shell.soon("cat first", "it runs the previous binary again").await?;

    shell.run("kraken freeze n2; kraken binding set op user/op --role operator").await?;
    let (operator, token) =
        (shell.of("op").with("KRAKEN_SERVER", ""), "kraken token create --for user --user op");
    operator
        .run(&format!("kraken setup login --join $HTTP --token {}", shell.run(token).await?))
        .await?;
    operator.fails("kraken upgrade good", "the role admin").await?;
    cluster.linked(&["n1"], "UP", PATIENCE).await?;
    shell.fails("kraken upgrade good --bake 0s", "upgraded: n1 kraken: not upgraded: n2").await?;
    shell.says("kraken audit", "confirm the binary").await?;

    let hold = cluster.data("m1")?.join("upgrade/level-hold");
    assert!(!hold.exists());
    shell.run("kraken upgrade later m1 --bake 0s").await?;
    assert!(hold.exists());
    shell.says("kraken upgrade --finish", "is in use").await?;
    assert!(!hold.exists());
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_restart_of_an_upgrade_ends_a_running_command() -> Result<()> {
    if !needs("cc", tool::has("cc"))? {
        return Ok(());
    }
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    let shell = cluster.shell()?;
    program(&cluster, "good", "").await?;
    program(&cluster, "other", "true").await?;
    let job = "cd ${0%/*}; touch $1.began; until [ -e $1.go ]; do sleep 0.1; done; echo ended";
    fs::write(cluster.folder().join("job.sh"), job)?;
    let start = |name: &str| format!("kraken run n1 -- sh $PWD/job.sh {name} &>{name}.out &");

    shell.run(&start("before")).await?;
    shell.soon("ls", "before.began").await?;
    // Ctrl-C cancels a restart that still waits.
    shell.run("set -m; kraken upgrade other n1 --bake 0s &>first & echo $! >pid").await?;
    shell.soon("cat first", "n1 restarts when").await?;
    shell.run("kill -INT $(<pid)").await?;
    shell.soon("cat first", "cancelled before its restart").await?;

    // So does the node, when the command is gone.
    let pid = shell.run("kraken upgrade other n1 --bake 0s &>killed & echo $!").await?;
    shell.soon("cat killed", "n1 restarts when").await?;
    shell.run(&format!("kill -9 {pid}")).await?;
    wait_until("the trial is cancelled", CONVERGED_MAX, async || {
        ensure!(
            cluster.job("n1")?.errors().contains("the command ended before its restart"),
            "it still waits"
        );
        Ok(())
    })
    .await?;

    shell.run("until kraken upgrade good n1 --bake 0s &>said; do sleep 1; done &>l &").await?;
    shell.soon("cat said", "n1 restarts when").await?;
    shell.run("touch before.go").await?;
    shell.soon("cat before.out", "ended").await?;
    shell.soon("cat said", "upgraded: n1").await?;

    // The member through which a command runs waits too.
    shell.run(&start("through")).await?;
    shell.soon("ls", "through.began").await?;
    shell.run("until kraken upgrade good m1 --bake 0s &>member; do sleep 1; done &>l &").await?;
    shell.soon("cat member", "m1 restarts when").await?;
    shell.run("touch through.go").await?;
    shell.soon("cat through.out", "ended").await?;
    shell.soon("cat member", "upgraded: m1").await?;
    cluster.linked(&["n1"], "UP", PATIENCE).await?;

    // The command of the upgrade is killed, so the supervisor ends the trial.
    let pid = "until kraken upgrade other n1 --plan >/dev/null; do sleep 1; done
        kraken upgrade other n1 --bake 14s --timeout 15s &>said & echo $!";
    let pid = shell.run(pid).await?;
    let trial = format!("curl -s {}/v1/upgrade/n1", cluster.url("m1")?);
    shell.soon(&trial, r#""onTrial":true"#).await?;
    shell.run(&format!("kill -9 {pid}; {}", start("during"))).await?;
    shell.soon("ls", "during.began").await?;
    shell.says(&format!("sleep 18; {trial}; touch during.go"), r#""onTrial":true"#).await?;
    shell.soon("cat during.out", "ended").await?;
    runs(&shell, "good", "n1").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_waits_for_steps_and_leaves_no_node_that_cannot_start() -> Result<()> {
    if !needs("cc", tool::has("cc"))? {
        return Ok(());
    }
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    let shell = cluster.shell()?;
    program(&cluster, "good", "").await?;
    program(
        &cluster,
        "once",
        "[[ $* != *--upgrade-program* || $* = *--upgrade-trial* ]] || exit 3",
    )
    .await?;
    shell.run("cp n1/kraken.toml right; echo 'levle = 1' >>n1/kraken.toml").await?;
    shell.fails("kraken upgrade good n1", "n1: a restart would fail").await?;
    shell.run("cp right n1/kraken.toml").await?;

    let job = "cd ${0%/*}; echo start >>job; until [ -e go ]; do sleep 0.1; done";
    fs::write(cluster.folder().join("job.sh"), job)?;
    shell
        .run(r#"kraken set n1 execs/job/state=DONE execs/job/apply="[\"sh\",\"$PWD/job.sh\"]""#)
        .await?;
    shell.soon("cat job; kraken get nodes n1", "InFlight").await?;
    shell
        .fails("kraken upgrade good n1 --bake 0s --timeout 1s", "n1: it is busy with exec/")
        .await?;
    shell.says("touch go; kraken upgrade good n1 --bake 0s", "upgraded: n1").await?;
    assert_eq!(shell.run("cat job").await?, "start");

    // Here the test does what a service manager would.
    shell.run("kraken upgrade once n1 --bake 0s &>said &").await?;
    assert_eq!(cluster.ended("n1", PATIENCE).await?, Some(3));
    cluster.start_node("n1")?;
    shell.soon("cat said", "failed when it was started again").await?;
    runs(&shell, "good", "n1").await?;
    cluster.pass()
}
