//! Modules that are programs: made, tested, added, replaced and removed as their authors do it.

use std::time::Duration;

use anyhow::{Result, ensure};
use kraken_actors::module::{
    fake,
    harness::{self, Harness, Time},
};
use kraken_module::{Agent, Error, Object, Seen, Simple, Task};
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
    job::Job,
    lock::Lock,
    needs, ports,
    shell::Shell,
    tool, wait_until,
};

use crate::KRAKEN;

const BOUND: Duration = Duration::from_mins(1);
const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/programs");
/// Has the thermostat start a daemon, and refuse a configuration.
const EDIT: &str = r#"sed -i '$d' t/main.py; cat >> t/main.py <<END
import os, subprocess, threading
subprocess.Popen(["sleep", "600"], start_new_session=True, stdin=subprocess.DEVNULL)
def check(config):
  assert config["warm"] < 100, "too hot"
  if config["warm"] == 13: threading.Timer(0.05, os._exit, [1]).start()
module.run(check=check)
END"#;

fn has_tools() -> Result<bool> {
    needs("python3, jq and curl", ["python3", "jq", "curl"].into_iter().all(tool::has))
}

/// The processes that work below the folder of a node, or of all.
fn pids(cluster: &TestCluster, below: &str) -> Result<Vec<String>> {
    let folder = cluster.folder().join(below);
    let is_there = |it: &std::fs::DirEntry| {
        it.path().join("cwd").read_link().is_ok_and(|cwd| cwd.starts_with(&folder))
    };
    Ok(std::fs::read_dir("/proc")?
        .flatten()
        .filter(is_there)
        .map(|it| it.file_name().to_string_lossy().into())
        .collect())
}

/// A cluster, and the thermostat in the folder `t`.
async fn start(shape: &Shape) -> Result<(TestCluster, Shell)> {
    let cluster = TestCluster::start(KRAKEN, shape).await?;
    let shell = cluster.shell()?;
    shell.run("kraken module new t --lang python").await?;
    Ok((cluster, shell))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_module_passes_its_test_in_each_language_and_a_broken_one_does_not() -> Result<()> {
    if !has_tools()? {
        return Ok(());
    }
    let (_lock, folder) = (Lock::share()?, tempfile::tempdir()?);
    let shell = Shell::new(KRAKEN.as_ref(), folder.path())?
        .with("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0")
        .with("CARGO_NET_OFFLINE", "true");
    for (language, source, lines_max) in
        [("python", "main.py", 29), ("bash", "main.sh", 29), ("rust", "src/main.rs", 59)]
    {
        shell.run(&format!("kraken module new {language} --lang {language}")).await?;
        shell.says(&format!("cd {language}; kraken module test"), "passed").await?;
        assert!(
            shell.run(&format!("wc -l < {language}/{source}")).await?.parse::<u32>()? <= lines_max
        );
        let broken = format!("cd {language}; sed -i s/COLD/WARM/ {source}; kraken module test");
        shell.fails(&broken, "step 4").await?;
    }
    shell.says("kraken bench module --lang python --runs 1", "module.python.memory").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_is_added_configured_and_removed_while_agents_run() -> Result<()> {
    if !has_tools()? {
        return Ok(());
    }
    let (mut cluster, shell) =
        start(&Shape { relays: 1, insecure: true, ..Shape::of(3, 1) }).await?;
    shell.run(EDIT).await?;
    shell.says("head -c 300000 /dev/urandom > t/ballast; kraken module add t", "t: 1.0.0").await?;
    shell.soon("kraken module list", "1.0.0 on 5").await?;
    let before = pids(&cluster, "n1")?;
    assert_eq!(before.len(), 2);
    let code = shell.try_run("kraken set n1 modules/t/config/warm=x").await?;
    assert!(code.0 == Some(1) && code.1.contains("not a number"), "{code:?}");
    shell.run("kraken set n1 modules/t/config/warm=10 t=WARM; kraken wait n1").await?;
    shell.run("kraken set n1 modules/t/config/warm=200").await?;
    let error = "kraken get nodes n1 -o json | jq -c '[.. | .error? // empty]'";
    shell.soon(error, "it keeps its configuration: AssertionError: too hot").await?;
    shell.run("kraken set n1 modules/t/config/warm=10; kraken wait n1").await?;
    shell.soon(error, "[]").await?;
    shell.soon("kraken module logs t n1", "Traceback").await?;
    assert_eq!(pids(&cluster, "n1")?, before);
    shell.run("kraken set n1 modules/t/config/warm=13").await?;
    shell.soon("kraken why n1 || true", "its previous configuration is restored").await?;
    shell.run("kraken set n1 modules/t/config/warm=10; kraken wait n1").await?;
    let before = pids(&cluster, "n1")?;

    // It runs again without a parent, and what the killed agent has left is ended.
    cluster.kill9("r1")?;
    cluster.kill9("n1")?;
    cluster.start_node("n1")?;
    wait_until("it runs anew", BOUND, async || {
        let now = pids(&cluster, "n1")?;
        ensure!(now.len() == 2 && now.iter().all(|pid| !before.contains(pid)), "{now:?}");
        Ok(())
    })
    .await?;
    cluster.start_node("r1")?;
    cluster.ready().await?;
    shell.run("kraken set n1 modules/t/state=STOP t-").await?;
    shell.soon("kraken module list", "1.0.0 (STOP) on 1").await?;
    shell.run("kraken set n1 modules/t/state=RUN t=WARM; kraken wait n1").await?;

    shell.says("kraken module remove t", "its declarations stay").await?;
    wait_until("its processes are gone", PATIENCE, async || {
        ensure!(pids(&cluster, "")?.is_empty(), "some run");
        Ok(())
    })
    .await?;
    shell.fails("kraken wait n1 --timeout 5s", "n1").await?;
    shell.run("kraken set n1 t- modules-; kraken module remove t; kraken wait n1").await?;
    shell.soon("kraken get nodes -o json | jq -c '[.. | .t? // empty]'", "[]").await?;
    assert!(!shell.run("kraken events").await?.contains("refused"));
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollout_of_the_default_scope_is_shown_steered_and_undone() -> Result<()> {
    if !has_tools()? {
        return Ok(());
    }
    let (cluster, shell) = start(&Shape::of(1, 2)).await?;
    let policy = "{kind: policy, name: slow, labels: {kraken.set: lab}, cfg: {canary: 1 pause}}";
    cluster.edge()?.apply(policy).await?;
    shell.run("kraken module add t; kraken wait m1,n1,n2").await?;
    shell.run("sed -i s/1.0.0/1.1.0/ t/module.yaml; kraken module add t").await?;
    shell.soon("kraken rollout status", "has reached a pause").await?;
    shell.run("kraken set m1,n1,n2 vars/note=x").await?;
    shell.soon("kraken events --type rollout", "goes on as it is").await?;
    shell.says("kraken module list", "1.0.0 on 2, 1.1.0 on 1").await?;
    let prune = "echo '{kind: profile, name: p}' | kraken apply -f - --set-name lab --prune --yes";
    shell.says(&format!("! {prune} 2>&1"), "that policy slow holds back").await?;
    shell.says("kraken rollout undo 2>&1", "takes back revision").await?;
    shell.soon("kraken module list", "1.0.0 on 3").await?;
    shell.says("kraken rollout history", "Undone").await?;

    shell.run("kraken wait m1,n1,n2; kraken rollout pause; kraken module add t").await?;
    shell.soon("kraken why n1 || true", "the rollout is paused").await?;
    shell.run("kraken rollout resume").await?;
    shell.soon("kraken rollout status", "has reached a pause").await?;
    shell.run("kraken rollout resume; kraken rollout status --wait").await?;
    shell.says("kraken module list", "1.1.0 on 3").await?;
    shell.says("kraken rollout history", "Done").await?;

    // This release starts well, and crashes a few seconds later.
    let crash = "2i import os, threading; threading.Timer(4, os._exit, [1]).start()";
    shell.run(&format!("sed -i s/1.1.0/1.2.0/ t/module.yaml; sed -i '{crash}' t/main.py")).await?;
    shell.run("kraken set policy/slow 'canary=1 1h'; kraken module add t").await?;
    shell.soon("kraken rollout status", "t 1.2.0 keeps crashing").await?;
    shell.soon("kraken rollout status", "Stopped").await?;
    shell.run("kraken rollout undo").await?;
    shell.soon("kraken module list", "1.1.0 on 3").await?;
    shell.run("kraken wait m1,n1,n2").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_stands_when_its_canary_is_labelled_out_of_the_policy() -> Result<()> {
    if !has_tools()? {
        return Ok(());
    }
    let (cluster, shell) = start(&Shape::of(1, 2)).await?;
    shell.run("kraken label m1,n1,n2 role=t; kraken module add t; kraken wait m1,n1,n2").await?;
    let policy = "{kind: policy, name: slow, cfg: {selector: role=t, canary: 1 2s}}";
    cluster.edge()?.apply(policy).await?;
    let release = "s/1.0.0/1.1.0/; s/^program:/&\\n  on: role=t/; /^  on:/d";
    shell.run(&format!("sed -i '{release}' t/module.yaml")).await?;
    shell.run("sed -i '2i import nothing' t/main.py; kraken module add t").await?;
    shell.soon("kraken rollout status", "Stopped").await?;
    let canary = "$(kraken rollout status | grep -o 'failed: *[mn][12]' | tail -c3)";
    shell.run(&format!("kraken label {canary} role=out --now")).await?;
    shell.soon("kraken rollout status", "on a canary that no longer has it").await?;
    shell.says("kraken rollout undo 2>&1", "takes back revision").await?;
    shell.run("kraken wait m1,n1,n2").await?;
    shell.says("kraken module list", "1.0.0 on 3").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_is_staged_with_scope_all_and_the_proven_one_is_kept_for_the_undo() -> Result<()>
{
    if !has_tools()? {
        return Ok(());
    }
    let (cluster, shell) = start(&Shape::of(1, 2)).await?;
    cluster.edge()?.apply("{kind: policy, name: slow, cfg: {scope: all, canary: 1 pause}}").await?;
    shell.run("kraken module add t; kraken wait m1,n1,n2").await?;
    for minor in 1..=6 {
        shell.run(&format!("sed -i s/1.{}.0/1.{minor}.0/ t/module.yaml", minor - 1)).await?;
        shell.run("kraken module add t").await?;
    }
    shell.soon("kraken module list", "1.0.0 on 2, 1.6.0 on 1").await?;
    shell.soon("kraken rollout status", "has reached a pause").await?;
    shell.run("kraken rollout undo; kraken wait m1,n1,n2").await?;
    shell.soon("kraken module list", "1.0.0 on 3").await?;

    shell.run("kraken set policy/slow onFailure=revert").await?;
    shell.run("sed -i '2i import nothing' t/main.py; kraken module add t").await?;
    shell.soon("kraken rollout status", "reverted").await?;
    shell.run("kraken rollout undo; kraken wait m1,n1,n2").await?;
    shell.says("kraken module list", "1.0.0 on 3").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_go_out_in_stages_and_one_that_crashes_gets_no_further() -> Result<()> {
    if !has_tools()? {
        return Ok(());
    }
    let (mut cluster, shell) = start(&Shape::of(1, 2)).await?;
    cluster.edge()?.apply("{kind: policy, name: slow, cfg: {canary: 1 pause}}").await?;
    shell.run("kraken module add t").await?;
    shell.soon("kraken module list", "1.0.0 on 3").await?;
    shell
        .says(
            "sed -i s/1.0.0/1.1.0/ t/module.yaml; kraken plan -f t/module.yaml",
            "modules/Replace(t)",
        )
        .await?;
    shell.says("kraken apply -f t/module.yaml", "t: 1.0.0 -> 1.1.0").await?;
    shell.soon("kraken get policy slow -o yaml", "PAUSED").await?;
    for node in ["n1", "n2", "m1"] {
        cluster.terminate(node, BOUND).await?;
        cluster.start_node(node)?;
    }
    cluster.ready().await?;
    shell.soon("kraken module list", "1.0.0 on 2, 1.1.0 on 1").await?;
    shell.run("kraken set policy/slow resume=1").await?;
    shell.soon("kraken module list", "all 1.1.0 on 3").await?;

    shell.run("kraken wait m1,n1,n2; kraken set policy/slow 'canary=1 1s'").await?;
    let good = cluster.edge()?.cluster().await?.revision;
    shell.run("sed -i s/1.1.0/1.2.0/ t/module.yaml; sed -i '2i import nothing' t/main.py").await?;
    shell.run("kraken module add t").await?;
    let why = "for node in m1 n1 n2; do kraken why $node || true; done";
    shell.soon(why, "No module named 'nothing'; 1.1.0 is restored").await?;
    // A rollout that wrongly went on would reach the next node meanwhile.
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert_eq!(shell.run("kraken get nodes").await?.matches("Quarantined").count(), 1);
    shell.says("kraken module list", "1.2.0 all 1.1.0 on 3").await?;
    shell.run(&format!("kraken rollback {good} --all; kraken wait m1,n1,n2")).await?;

    shell
        .run("kraken delete -k policy slow; kraken freeze n1; kraken set program/t on=nowhere")
        .await?;
    shell.soon("kraken module list", "nowhere 1.1.0 on 1").await?;
    assert_eq!(pids(&cluster, "n1")?.len(), 1);
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_reports_a_setting_that_its_type_cannot_unset() -> Result<()> {
    if !has_tools()? {
        return Ok(());
    }
    let (cluster, shell) = start(&Shape::of(1, 0)).await?;
    // An empty file has no text, and this type leaves a text that is not declared.
    shell.run("kraken module new r --resource --lang python").await?;
    shell
        .run(r#"sed -i 's/{"text": text, /{**({"text": text} if text else {}), /' r/main.py"#)
        .await?;
    shell.run("kraken module add r; kraken set m1 r/one/mode='\"0600\"'; kraken wait m1").await?;
    let before = cluster.edge()?.cluster().await?.revision;
    shell.run("kraken set m1 r/one/text=new; kraken wait m1").await?;
    shell.run(&format!("kraken rollback {before} --all; kraken wait m1")).await?;
    shell.soon("kraken events m1", "one keeps text; to unset a setting").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_from_elsewhere_runs_only_with_its_checksum() -> Result<()> {
    if !has_tools()? {
        return Ok(());
    }
    let (cluster, shell) = start(&Shape::of(1, 0)).await?;
    let (at, folder) = (ports::free()?, cluster.folder());
    let serve =
        ["-m", "http.server", "-b", "127.0.0.1", &at.port().to_string(), "-d"].map(str::to_owned);
    let mut server = Job::new("web", "python3", folder).args(serve).args([folder]);
    server.start()?;
    shell.run("tar -czf t.tgz -C t .").await?;
    shell.run("cat t/kraken_module.py t/main.py | grep -v '^from kraken' > one.py").await?;
    let add = |version: u8, run: &str, source: &str, summed: &str| {
        format!(
            "sed \"s/1.0.0/{version}/; s|run: .*|run: {run}\\n  {source}\\n  \
             sha256: $(sha256sum < {summed} | cut -c-64)|\" t/module.yaml | kraken module add -f -"
        )
    };
    let url = format!("url: http://{at}/t.tgz");
    shell.run(&add(1, "./main.py", &url, "one.py")).await?;
    shell.soon("kraken why m1 || true", "its SHA-256 is").await?;
    assert!(pids(&cluster, "m1")?.is_empty());
    shell.run(&add(2, "./main.py", &url, "t.tgz")).await?;
    shell.soon("kraken module list", "2 on 1").await?;
    shell.run(&add(4, "[python3, one.py]", "path: $PWD/one.py", "one.py")).await?;
    shell.soon("kraken why m1 || true", "t 4 does not run: its poll fails").await?;
    shell.run(r#"sed -i "s|default: sensor|default: $PWD/t/sensor|" t/module.yaml"#).await?;
    shell.run(&add(3, "[python3, one.py]", "path: $PWD/one.py", "one.py")).await?;
    shell.soon("kraken module list", "3 on 1").await?;
    shell.fails("kraken module add -f - < t/module.yaml", "the files of t are missing").await?;
    shell.run("head -c 4150000 /dev/urandom > t/ballast; kraken module add t").await?;
    shell.soon("kraken module list", "1.0.0 on 1").await?;
    shell
        .fails("head -c 4200000 /dev/urandom > t/ballast; kraken module add t", "limited to 4 MiB")
        .await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_behind_a_relay_watches_writes_and_decides_within_its_reach() -> Result<()> {
    if !has_tools()? {
        return Ok(());
    }
    let (cluster, shell) = start(&Shape { relays: 1, ..Shape::of(3, 1) }).await?;
    cluster.require_security().await?;
    shell.run(&format!("cp {FILES}/desk.py t/main.py; cp {FILES}/desk.yaml t/module.yaml")).await?;
    shell
        .says(
            "echo 'secrets: {desk.key: hush}' > t/test.yaml; kraken module test t",
            "has 4 letters",
        )
        .await?;
    shell.run("echo sesame | kraken secret set desk.key").await?;
    shell.run("kraken label n1 role=desk; kraken module add t").await?;
    shell.soon("kraken module logs desk", "the key has 6 letters").await?;
    shell.soon("kraken module logs desk", "node is not in reach.owns").await?;
    shell.run("kraken label m2,r1 guest=yes").await?;
    shell.soon("curl -s $HTTP/metrics", r#"{node="n1",module="desk",name="seats"} 2"#).await?;
    shell.says("kraken get nodes r1 -o yaml", "seat: r1").await?;
    shell.soon("kraken events r1", "desk decides /seat: it was free").await?;
    shell.run("kraken label m2 guest-").await?;
    shell.soon("kraken get seat -o name | wc -l", "1").await?;
    shell.says("kraken history -k seat r1", "module desk@n1").await?;

    let operator = shell.with(
        "KRAKEN_TOKEN",
        shell.run("kraken token create --for program --role operator").await?,
    );
    operator.fails("kraken module add t", "may not").await?;
    operator.fails("kraken set program/desk on-", "only an admin").await?;
    operator.fails("kraken label r1 role=desk", "without manage").await?;
    shell.says("kraken secret delete desk.key", "program desk (reach.secrets)").await?;
    shell.run("kraken module remove desk").await?;
    assert!(!shell.run("kraken get nodes r1 -o yaml").await?.contains("seat:"));
    cluster.pass()
}

#[derive(serde::Deserialize)]
struct Careless;

impl Simple for Careless {
    async fn discover(&self, _: &Object, agent: &Agent) -> Result<Seen, Error> {
        let (refused, lost) =
            (agent.secret("db").await.unwrap_err(), agent.write(&[]).await.unwrap_err());
        assert!(refused.is_permanent() && !lost.is_permanent(), "{refused}, {lost}");
        Ok(Seen::at("/thermostat", "COLD"))
    }

    async fn mutate(&self, _: &Task) -> Result<(), Error> {
        panic!("on purpose")
    }
}

#[test]
fn a_simple_module_is_compiled_in_and_its_panic_ends_only_itself() -> Result<()> {
    let factory = kraken::embed::<Careless>(include_str!("../../examples/thermostat/module.yaml"))?;
    harness::run(Time::Paused, async {
        let (mut module, node) = (Harness::start(factory, ().into()).await?, fake::node("n1"));
        assert!(module.mutate("Heat", &[], &node).await.is_err() && !module.is_running());
        module.restart().await?;
        module.poll(std::slice::from_ref(&node)).await;
        assert_eq!(module.seen(&node, "/thermostat"), Some(&"COLD".into()));
        Ok(())
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn one_crash_of_a_new_release_stops_its_rollout_until_it_is_steady() -> Result<()> {
    if !has_tools()? {
        return Ok(());
    }
    let (cluster, shell) = start(&Shape::of(1, 2)).await?;
    shell.run("kraken module add t; kraken wait m1,n1,n2").await?;
    cluster.edge()?.apply("{kind: policy, name: slow, cfg: {canary: 1 1h}}").await?;
    let crash = "2i import os, threading; os.path.exists('$PWD/crashed') or \
        threading.Timer(6, lambda: [open('$PWD/crashed', 'w'), os._exit(1)]).start()";
    shell
        .run(&format!("sed -i s/1.0.0/1.1.0/ t/module.yaml; sed -i \"{crash}\" t/main.py"))
        .await?;
    shell.run("kraken module add t").await?;
    shell.soon("kraken events --type rollout", "is Stopped").await?;
    shell.soon("kraken rollout status", "Baking").await?;
    shell.says("kraken module list", "1.0.0 on 2, 1.1.0 on 1").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_that_a_backup_lacks_runs_until_the_restore_is_confirmed() -> Result<()> {
    if !has_tools()? {
        return Ok(());
    }
    let (mut cluster, shell) = start(&Shape::of(1, 1)).await?;
    shell.run("kraken cluster snapshot save backup; kraken module add t").await?;
    shell.soon("kraken module list", "1.0.0 on 2").await?;
    let before = pids(&cluster, "n1")?;
    crate::epochs::restore(&mut cluster).await?;
    shell.soon("kraken get nodes n1", "UP Frozen").await?;
    // The agent polls its programs in this time.
    shell.run("sleep 5").await?;
    assert_eq!(pids(&cluster, "n1")?, before);
    shell.run("kraken cluster confirm --yes").await?;
    wait_until("its processes are gone", PATIENCE, async || {
        ensure!(pids(&cluster, "n1")?.is_empty(), "some run");
        Ok(())
    })
    .await?;
    cluster.pass()
}
