//! A list with the lines of a watch applied to it equals a fresh list, or the stream ends.

mod properties;

use anyhow::Result;
use kraken_testkit::{
    PATIENCE,
    cluster::{Shape, TestCluster},
    needs, tool, wait_calmly,
};
use serde_json::json;

use crate::KRAKEN;

const POOL: &str = "{kind: node, name: 'w[1-2]', labels: {pool: a}}";

fn has_clients() -> Result<bool> {
    needs("curl and jq", tool::has("curl") && tool::has("jq"))
}

#[tokio::test(flavor = "multi_thread")]
async fn bookmarks_come_while_other_objects_are_written() -> Result<()> {
    if !has_clients()? {
        return Ok(());
    }
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let (edge, shell) = (cluster.edge()?, cluster.shell()?);
    edge.apply(POOL).await?;
    shell.run(r#"timeout 200 curl -sN "$HTTP/v1/watch?names=w1&states=cfg" &> lines &"#).await?;
    let mut count = 0;
    wait_calmly("a second bookmark has come", PATIENCE, async || {
        count += 1;
        edge.patch("w2", &json!({ "vars": { "count": count } })).await?;
        shell.run("(( $(grep -c BOOKMARK lines) > 1 ))").await
    })
    .await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_reports_objects_that_leave_and_return() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let shell = cluster.shell()?;
    cluster.edge()?.apply(POOL).await?;
    shell.run("timeout 200 kraken get nodes @pool=a -o name --watch &> lines &").await?;
    shell.soon("cat lines", "node/w2").await?;
    // Once this is shown, the watch has begun.
    cluster.edge()?.apply(&POOL.replace("w[1-2]", "w3")).await?;
    shell.soon("cat lines", "node/w3").await?;
    shell.run("kraken label w1 pool=b").await?;
    shell.soon("cat lines", "node/w1 no longer matches").await?;
    shell.run("kraken label w1 pool=a").await?;
    shell.soon("cat lines", "no longer matches node/w1").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_does_not_go_on_across_a_change_of_permissions() -> Result<()> {
    if !has_clients()? {
        return Ok(());
    }
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    cluster.edge()?.apply(POOL).await?;
    cluster.require_security().await?;
    let shell = cluster.shell()?;
    shell.run("kraken role set pool --verbs read --selector pool=a").await?;
    let token = shell.run("kraken token create --for program --name lb --role pool").await?;
    let shell = shell.with("TOKEN", token);
    let watch = |query: &str| {
        let curl = r#"curl -sN -m 200 -H "Authorization: Bearer $TOKEN""#;
        format!(r#"{curl} "https://$HTTP/v1/watch?states=cfg{query}""#)
    };
    shell.run(&format!("{} &> lines &", watch(""))).await?;
    shell.soon("cat lines", "BOOKMARK").await?;
    shell.run("kraken label w1 pool=b").await?;
    let deleted = r#"jq -r 'select(.type == "DELETE") | "\(.object.name) \(.left)"' lines"#;
    shell.soon(deleted, "w1 null").await?;
    let resume = shell.run("jq -r .resume lines | tail -1").await?;
    shell.run(&format!("{} &> again &", watch(&format!("&from={resume}")))).await?;
    shell.soon("cat again", "BOOKMARK").await?;

    shell.run("kraken role set pool --verbs read --selector pool=b").await?;
    shell.soon("tail -1 lines", "LAGGED").await?;
    shell.says(&watch(&format!("&from={resume}")), "your permissions have changed").await?;
    shell.run("kraken role set pool --verbs read; kraken label w1 pool=c").await?;
    shell.says(&watch(&format!("&from={resume}")), "your permissions have changed").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_does_not_go_on_across_a_restore_or_from_the_future() -> Result<()> {
    if !has_clients()? {
        return Ok(());
    }
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let shell = cluster.shell()?;
    let watch = |from: &str| format!(r#"curl -sN -m 60 "$HTTP/v1/watch?from={from}""#);
    shell.run("kraken cluster snapshot save backup").await?;
    let lost = cluster.edge()?.apply(POOL).await?;
    shell.says(&watch("999999"), "there is no revision 999999").await?;
    cluster.kill9("m1")?;
    cluster.wipe("m1")?;
    cluster.comes_by("m1", None)?;
    cluster.start_node("m1")?;
    shell.soon(&watch("0"), "not in a cluster").await?;
    shell.soon("kraken cluster snapshot restore backup", "restored").await?;
    for from in [lost.to_string(), format!("1-{lost}")] {
        shell.soon(&watch(&from), r#""code":"gone""#).await?;
    }
    cluster.pass()
}
