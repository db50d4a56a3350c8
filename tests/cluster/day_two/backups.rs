//! Scheduled backups: they can be restored, and nothing is deleted that is still needed.

use anyhow::Result;
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
};

use crate::KRAKEN;

const SCHEDULE: &str = "[backup]\nevery = \"1s\"\nkeep = 2\n";
const OWN: &str = "m1/data/backups/kraken-*-m1-20[2-9]*.backup";
const FAILURES: &str =
    "curl -s http://$HTTP/metrics | grep -c '^kraken_backup_failures_total [1-9]'";

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduled_backup_is_restored_and_only_own_old_ones_are_deleted() -> Result<()> {
    let more = SCHEDULE.to_owned();
    let mut cluster = TestCluster::start(KRAKEN, &Shape { more, ..Shape::of(1, 0) }).await?;
    let shell = cluster.shell()?;
    shell.run("kraken label m1 saved=yes").await?;
    let site = "{kind: profile, name: p, cfg: {selector: a=b, node: {files: {f: {source: big}}}}}";
    let apply = "head -c 9000000 /dev/urandom >site/big; kraken apply -f site";
    shell.run(&format!("mkdir site; echo '{site}' >site/p.yaml; {apply}")).await?;
    let first = format!("ls {OWN} | sed -n 1p");
    shell.soon(&first, ".backup").await?;
    let oldest = shell.run(&first).await?;
    let others = "m1/data/backups/{monday.backup,kraken-1-m1-2001-01-01T000000Z.backup}";
    shell.run(&format!("touch {others}")).await?;
    shell.soon(&format!("test ! -e {oldest} && ls {OWN} | wc -l"), "2").await?;
    shell.run(&format!("ls {others}")).await?;

    // While backups fail, the old ones stay.
    let part = format!("m1/data/backups/.$(basename {oldest} | sed 's/-m1-.*/-m1-part/')");
    shell.soon(&format!("mkdir {part} && echo made"), "made").await?;
    shell.soon(FAILURES, "1").await?;
    shell.says(&format!("ls {OWN} | wc -l"), "2").await?;
    assert!(cluster.job("m1")?.errors().contains("no backup was saved"));
    shell.soon("kraken cluster status 2>&1", "the scheduled backups of m1 fail").await?;
    shell.soon("kraken doctor || true", "the scheduled backups of m1 fail").await?;

    shell.run(&format!("cp $(ls {OWN} | tail -1) newest")).await?;
    shell
        .run("kraken cluster snapshot save - > piped; kraken cluster snapshot verify piped")
        .await?;
    cluster.terminate("m1", PATIENCE).await?;
    cluster.wipe("m1")?;
    cluster.comes_by("m1", None)?;
    // The restored cluster keeps its own two backups, and those of the earlier epoch.
    shell.run(&format!("mkdir -p m1/data/backups; cp newest {oldest}")).await?;
    shell.run(&format!("echo '{SCHEDULE}' >> m1/kraken.toml")).await?;
    cluster.start_node("m1")?;
    shell.soon("kraken cluster snapshot restore newest", "is restored").await?;
    let restored = "ls m1/data/backups/kraken-*.*-m1-*.backup | sed -n 1p";
    shell.soon(restored, ".backup").await?;
    let first = shell.run(restored).await?;
    shell.soon(&format!("test ! -e {first} && ls {oldest}"), ".backup").await?;
    shell.soon("kraken get nodes --show-labels", "saved=yes").await?;
    shell.run("cmp site/big m1/data/blobs/$(sha256sum <site/big | cut -c-64)").await?;
    shell.run("kraken cluster confirm --yes").await?;
    shell.soon("kraken cluster status 2>&1 | grep -q warning || echo none", "none").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistyped_folder_is_reported_before_a_backup_is_due() -> Result<()> {
    let more = "[backup]\nfolder = \"/no/such/backups\"\n".to_owned();
    let cluster = TestCluster::start(KRAKEN, &Shape { more, ..Shape::of(1, 0) }).await?;
    cluster.shell()?.soon("kraken cluster status 2>&1", "cannot write to /no/such").await?;
    cluster.pass()
}
