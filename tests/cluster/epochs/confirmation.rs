//! A restored cluster changes nothing until an admin confirms it.

use anyhow::Result;
use kraken_testkit::cluster::{Shape, TestCluster};

use super::{CONFIRM, restore};
use crate::KRAKEN;

const PLAN: &str = "kraken cluster confirm --plan";

#[tokio::test(flavor = "multi_thread")]
async fn nodes_keep_newer_files_and_tasks_until_the_restore_is_confirmed() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape { relays: 1, ..Shape::of(1, 1) }).await?;
    let shell = cluster.shell()?;
    let set = |content: &str| format!("kraken set n1 r1 files/f/content={content}");
    let file = "files/f/state=PRESENT files/f/path=$PWD/'${node.name}.txt'";
    shell.says(CONFIRM, "no restore awaits").await?;
    shell.run(&format!("{} {file}; kraken cluster snapshot save backup", set("saved"))).await?;
    shell.run(&set("newer")).await?;
    let args = r"[-c, 'echo \$\$ > $PWD/pid; exec sleep 600']";
    let task = format!("{{kind: task, name: t, cfg: {{host: n1, command: sh, args: {args}}}}}");
    shell.run(&format!("echo \"{task}\" | kraken apply -f -")).await?;
    shell.soon("test -s pid && cat n1.txt r1.txt", "newernewer").await?;
    let runs = "grep -s '^State:.[RS]' /proc/$(cat pid)/status";

    restore(&mut cluster).await?;
    shell.soon("kraken module logs tasks n1", "the restored state lacks task default/t").await?;
    shell.soon(PLAN, "n1,r1: file").await?;
    shell.says("kraken cluster status", "run `kraken cluster confirm`").await?;
    shell.says("kraken why n1 || true", "run `kraken cluster confirm`").await?;
    shell.fails("kraken cluster confirm </dev/null", "add --yes").await?;
    // A restart does not end the freeze, and neither does a write.
    cluster.kill9("m1")?;
    cluster.start_node("m1")?;
    shell.soon("kraken label n1 a=b && kraken freeze r1", "revision").await?;
    shell.soon("kraken get nodes n1 r1 | grep -c Frozen", "2").await?;
    shell.says(&format!("cat n1.txt r1.txt; {runs}"), "newernewer").await?;

    shell.says(CONFIRM, "is confirmed").await?;
    shell.soon("cat n1.txt r1.txt", "savednewer").await?;
    shell.soon(&format!("! {runs}"), "").await?;
    shell.says(PLAN, "no restore awaits").await?;
    shell.run("kraken thaw r1").await?;
    shell.soon("cat n1.txt r1.txt", "savedsaved").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_confirmation_keeps_the_backups_freezes_but_not_an_earlier_restores() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let shell = cluster.shell()?;
    shell.run("kraken freeze --all").await?;
    for _ in 0..2 {
        shell.soon("rm -f backup; kraken cluster snapshot save backup", "").await?;
        restore(&mut cluster).await?;
    }
    shell.soon(CONFIRM, "is confirmed").await?;
    assert_eq!(shell.run("kraken freeze --list -o name | wc -l").await?, "1");
    assert!(!shell.run("kraken freeze --list").await?.contains("restore"));
    cluster.pass()
}
