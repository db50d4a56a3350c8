//! What a restored cluster holds: the blobs of its backup, and uids that no other epoch has.

use std::{collections::BTreeSet, fs};

use anyhow::Result;
use kraken_testkit::{
    clock,
    cluster::{Shape, TestCluster},
    needs,
};

use super::{CONFIRM, restore};
use crate::KRAKEN;

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_holds_large_sources_and_says_if_it_lacks_one() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 1)).await?;
    let shell = cluster.shell()?;
    let files = "{a: {source: a, path: $PWD/a}, b: {source: b, path: $PWD/b}}";
    let site =
        format!("{{kind: profile, name: p, cfg: {{selector: a=b, node: {{files: {files}}}}}}}");
    shell.run(&format!("mkdir site; echo \"{site}\" >site/p.yaml")).await?;
    shell.run("head -c 9000000 /dev/urandom >site/a; head -c 8500000 /dev/urandom >site/b").await?;
    shell.run("kraken apply -f site").await?;
    shell.says("kraken cluster snapshot save backup", "and 2 blobs").await?;
    shell.run("head -c 5000000 backup > torn").await?;
    shell.fails("kraken cluster snapshot verify torn", "is truncated").await?;

    restore(&mut cluster).await?;
    shell.soon(CONFIRM, "is confirmed").await?;
    shell.soon("kraken label n1 a=b", "revision").await?;
    shell.soon("cmp a site/a && cmp b site/b", "").await?;

    // A blob that the member's disk has damaged does not make the backup useless.
    let blob = "m1/data/blobs/$(sha256sum <site/a | cut -c-64)";
    shell.run(&format!("dd if=/dev/zero of={blob} bs=64 count=1 conv=notrunc")).await?;
    shell.run("rm backup; kraken cluster snapshot save backup").await?;
    restore(&mut cluster).await?;
    shell.soon("kraken cluster status", "m1 lacks 1 of the files").await?;
    shell.says("kraken cluster snapshot save partial", "the backup lacks 1 of the files").await?;
    shell.says("kraken cluster snapshot verify partial", "and 1 blob at").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn restores_that_repeat_their_revisions_give_out_other_uids() -> Result<()> {
    if !needs("libfaketime", clock::library().is_some())? {
        return Ok(());
    }
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let shell = cluster.shell()?;
    shell.run("kraken cluster snapshot save backup").await?;
    let (clock, mut uids) = (cluster.clock_file("m1")?, BTreeSet::new());
    for _ in 0..2 {
        // The wall clock stands still.
        fs::write(&clock, "2020-01-01 00:00:00")?;
        restore(&mut cluster).await?;
        for number in 0..20 {
            let name = format!("x{number}");
            shell
                .soon(&format!("echo '{{kind: node, name: {name}}}' | kraken apply -f -"), "")
                .await?;
            assert!(uids.insert(cluster.edge()?.node(&name).await?.uid));
        }
    }
    cluster.pass()
}
