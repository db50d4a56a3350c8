//! Agents and logins outlive their members, and root on a node needs no quorum.

use std::fs;

use anyhow::Result;
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
    shell::Shell,
};

use crate::KRAKEN;

/// Waits until a file that is declared now has arrived at n1.
async fn arrives(shell: &Shell, name: &str) -> Result<()> {
    let file = format!("files/{name}/state=PRESENT files/{name}/path=$PWD/{name}");
    shell.soon(&format!("kraken set n1 {file} files/{name}/content=here"), "revision").await?;
    shell.soon(&format!("cat {name}"), "here").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_and_a_login_outlive_all_members_that_they_were_given() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    let owner = cluster.shell()?;
    owner.run("kraken binding set ann user/ann --role admin").await?;
    let ann = owner.of("ann").with("KRAKEN_SERVER", "");
    let token = owner.run("kraken token create --for user --user ann").await?;
    ann.run(&format!("kraken setup login --join $HTTP --token {token}")).await?;

    let m2 = cluster.add_member("m1")?;
    cluster.start_node(&m2)?;
    cluster.ready().await?;
    owner.soon("kraken agent status -c n1/kraken.toml", &cluster.sync(&m2)?.to_string()).await?;
    ann.says("kraken cluster status", "m2").await?;
    ann.run("kraken cluster leader m2").await?;
    ann.soon("kraken cluster remove m1", "is removed").await?;
    cluster.kill9("m1")?;
    arrives(&ann, "live").await?;

    cluster.kill9("n1")?;
    cluster.start_node("n1")?;
    arrives(&ann, "restarted").await?;
    owner.says("kraken doctor -c n1/kraken.toml --server $HTTP || true", "n1 is attached").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_leaves_a_removed_member_but_not_a_cluster_without_a_quorum() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    for _ in 0..2 {
        let member = cluster.add_member("m1")?;
        cluster.start_node(&member)?;
        cluster.ready().await?;
    }
    let (m1, m3) = (cluster.sync("m1")?, cluster.sync("m3")?);
    let shell = cluster.shell()?.with("KRAKEN_SERVER", cluster.url("m2")?);
    let status = "kraken agent status -c n1/kraken.toml";
    shell.soon(status, &m3.to_string()).await?;

    cluster.kill9("m2")?;
    cluster.kill9("m3")?;
    let cause = format!("its parent {m1} has no quorum");
    shell.soon(&format!("! {status}"), &cause).await?;
    shell.fails("kraken doctor -c n1/kraken.toml", &cause).await?;
    assert!(!cluster.job("n1")?.errors().contains("it has no quorum; moving to"));
    cluster.start_node("m2")?;
    cluster.start_node("m3")?;
    shell.soon(status, "parent: ").await?;

    // The only configured parent is removed while it is down, and comes back.
    cluster.kill9("n1")?;
    cluster.kill9("m1")?;
    shell.soon("kraken cluster remove m1", "is removed").await?;
    let recover = "kraken cluster recover --data m1/data --others-are-lost";
    shell.fails(recover, "has a working quorum").await?;
    cluster.start_node("m1")?;
    shell.soon(&format!("kraken --server {} cluster status", cluster.url("m1")?), "m1").await?;
    shell.soon("! kraken doctor -c m1/kraken.toml", "m1 was removed from its cluster").await?;
    cluster.start_node("n1")?;
    arrives(&shell, "moved").await?;
    assert!(cluster.job("n1")?.errors().contains("it has no quorum; moving to"));
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_behind_a_relay_stays_there_and_says_why_it_is_not_attached() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape { relays: 1, ..Shape::of(3, 1) }).await?;
    let (shell, relay) = (cluster.shell()?, cluster.sync("r1")?);
    let status = "kraken agent status -c n1/kraken.toml";
    shell.says(status, &format!("parent: {relay}")).await?;
    cluster.kill9("r1")?;
    let cause = format!("n1 is not attached: {relay}: Connection refused");
    shell.soon(&format!("! {status}"), &cause).await?;
    shell.fails("kraken doctor -c n1/kraken.toml", &cause).await?;
    shell.says(&format!("({status} -o json 2>/dev/null || true) | jq -c .learned"), "[]").await?;
    assert!(cluster.job("n1")?.errors().contains("no connection to the parent"));
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_leaves_a_relay_that_is_cut_off() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape { relays: 3, ..Shape::of(1, 1) }).await?;
    let (shell, status) = (cluster.shell()?, "kraken agent status -c n1/kraken.toml");
    let (r1, r2, r3) = (cluster.sync("r1")?, cluster.sync("r2")?, cluster.sync("r3")?);
    cluster.kill9("r2")?;
    for (node, parents) in [("r1", format!("\"{r3}\"")), ("n1", format!("\"{r1}\", \"{r2}\""))] {
        cluster.kill9(node)?;
        let edit = format!("sed -i 's/^parents = .*/parents = [{parents}]/' {node}/kraken.toml");
        shell.run(&edit).await?;
        cluster.start_node(node)?;
    }
    arrives(&shell, "first").await?;

    cluster.kill9("r3")?;
    shell.soon(&format!("! {status}"), &format!("its parent {r1} has no quorum")).await?;
    cluster.start_node("r2")?;
    arrives(&shell, "second").await?;
    shell.says(status, &format!("parent: {r2}")).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_agent_changes_nothing_also_without_a_quorum_and_after_a_restart() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    let (shell, file) = (cluster.shell()?, cluster.folder().join("motd"));
    let agent = |verb: &str| format!("kraken agent {verb} --config n1/kraken.toml");
    arrives(&shell, "motd").await?;
    cluster.kill9("m1")?;
    shell.says(&agent("pause"), "n1 is paused").await?;
    fs::write(&file, "by hand")?;
    cluster.kill9("n1")?;
    shell.fails(&agent("status"), "is not running, and starts paused").await?;
    cluster.start_node("n1")?;
    shell.soon(&format!("! {}", agent("status")), "paused: yes phase: Frozen").await?;

    cluster.start_node("m1")?;
    cluster.linked(&["n1"], "UP", PATIENCE).await?;
    shell.soon("kraken set n1 files/motd/content=new", "1 object changed").await?;
    shell.soon("kraken why n1", "run `kraken agent resume` there").await?;
    shell.fails("kraken wait n1 --timeout 3s", "n1").await?;
    assert_eq!(fs::read_to_string(&file)?, "by hand");

    // A freeze of the quorum outlasts the pause.
    shell.run("kraken freeze n1").await?;
    shell.soon(&agent("status"), "(n1)").await?;
    shell.says(&agent("resume"), "n1 is resumed").await?;
    shell.says(&agent("status"), "paused: no phase: Frozen").await?;
    shell.run("kraken thaw n1").await?;
    shell.soon("cat motd", "new").await?;
    shell.fails("kraken agent pause --data nowhere", "no agent has run in nowhere").await?;
    shell.fails("kraken agent pause -c m1/kraken.toml", "belongs to a member").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollout_takes_no_paused_node_as_its_canary() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 2)).await?;
    let shell = cluster.shell()?;
    let policy = "{kind: policy, name: web, cfg: {selector: role=web, scope: all, canary: 1 1s}}";
    shell.run("kraken label 'n[1-2]' role=web").await?;
    shell.run(&format!("kraken apply -f - <<<'{policy}'")).await?;
    shell.run("kraken agent pause -c n1/kraken.toml").await?;
    shell.soon("kraken get nodes n1", "Frozen").await?;
    let profile = "{kind: profile, name: web, cfg: {selector: role=web, expressions: true, node: \
        {files: {a: {state: PRESENT, path: '$PWD/{{ node.name }}.txt', content: here}}}}}";
    shell.run(&format!("kraken apply -f - <<<\"{profile}\"")).await?;
    shell.soon("cat n2.txt", "here").await?;
    shell.run("test ! -e n1.txt; kraken agent resume -c n1/kraken.toml").await?;
    shell.soon("cat n1.txt", "here").await?;

    // A node with expressions acts on an evaluated copy of its object.
    shell.run("kraken agent pause -c n1/kraken.toml").await?;
    shell.soon("kraken get nodes n1", "Frozen").await?;
    shell.run("rm n1.txt n2.txt").await?;
    shell.soon("cat n2.txt", "here").await?;
    shell.run("test ! -e n1.txt; kraken agent resume -c n1/kraken.toml").await?;
    shell.soon("cat n1.txt", "here").await?;
    cluster.pass()
}

/// Restarts m1 while n1 is suspended, so that n1 is known but not attached.
async fn restart_member_without_agent(cluster: &mut TestCluster) -> Result<()> {
    cluster.pause("n1")?;
    cluster.kill9("m1")?;
    cluster.start_node("m1")?;
    cluster.shell()?.soon("kraken get nodes -o name", "node/n1").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_member_runs_a_command_once_when_the_agent_is_back() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    let shell = cluster.shell()?;
    restart_member_without_agent(&mut cluster).await?;
    let resume_when_asked = async {
        shell.soon("kraken audit", "echo ran").await?;
        cluster.resume("n1")
    };
    tokio::try_join!(shell.run("kraken run n1 -- \"echo ran >>$PWD/runs\""), resume_when_asked)?;
    assert_eq!(shell.run("cat runs").await?, "ran");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_waits_for_its_node_does_not_start_once_its_permission_has_ended()
-> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    let owner = cluster.shell()?;
    owner.run("kraken label n1 team=web").await?;
    owner.run("kraken role set web --verbs read,update,run --selector team=web").await?;
    let token = owner.run("kraken token create --for program --name web --role web").await?;
    let tenant = owner.with("KRAKEN_TOKEN", token);
    restart_member_without_agent(&mut cluster).await?;
    let relabel_when_asked = async {
        owner.soon("kraken audit", "echo ran").await?;
        owner.run("kraken label n1 team=db").await?;
        cluster.resume("n1")
    };
    let run = tenant.fails("kraken run n1 -- \"echo ran >$PWD/runs\"", "permission has ended");
    tokio::try_join!(run, relabel_when_asked)?;
    owner.soon("kraken run n1 -- echo back", "back").await?;
    owner.run("test ! -e runs").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_fails_if_the_member_stops_before_the_log_has_come() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    let shell = cluster.shell()?;
    restart_member_without_agent(&mut cluster).await?;
    let stop_when_asked = async {
        shell.soon("kraken audit", "read the log of web").await?;
        cluster.terminate("m1", kraken_testkit::PATIENCE).await
    };
    tokio::try_join!(shell.fails("kraken logs n1 web", "closed the connection"), stop_when_asked)?;
    cluster.resume("n1")?;
    cluster.pass()
}
