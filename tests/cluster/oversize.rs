//! Requests at each limit, and at products of two limits, against a member with a memory cap.

use anyhow::{Context as _, Result, ensure};
use futures_util::future::try_join_all;
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    edge::{Edge, call},
    needs, tool,
};
use serde_json::{Value as Json, json};

use crate::KRAKEN;

const MIB: usize = 1 << 20;
const APPLY: &str = "POST /v1/apply";
const PLAN: &str = "POST /v1/apply?dryRun=plan";
const BY_SELECTOR: &str = "PATCH /v1/nodes?selector=a";
const BY_NAMES: &str = "PATCH /v1/nodes?names=n%5B1-10000%5D";

/// One member that aborts when it has mapped 2 GB of data.
async fn capped() -> Result<Option<(TestCluster, Edge)>> {
    if !needs("prlimit", tool::has("prlimit"))? {
        return Ok(None);
    }
    let mut cluster = TestCluster::prepare(KRAKEN, &Shape::of(1, 0))?;
    let pid = cluster.start_node("m1")?.pid;
    cluster.shell()?.run(&format!("prlimit --data=2000000000 --pid={pid}")).await?;
    cluster.ready().await?;
    let edge = Edge::hasty(&[cluster.url("m1")?], std::time::Duration::from_mins(3))?;
    Ok(Some((cluster, edge)))
}

async fn expect(edge: &Edge, line: &str, body: &str, status: u16) -> Result<Json> {
    let (method, path) = line.split_once(' ').context("no method")?;
    let request = call(method, path)?.body("application/json", body.to_owned());
    let mut answer = edge.ask(request.clone()).await;
    // On a busy machine, a large write can outlast the member's deadline or the client's retries.
    let is_late = |why: String| why.contains("did not answer in time") || why.contains("is busy");
    if answer.as_ref().is_err_and(|it| is_late(format!("{it:#}"))) {
        answer = edge.ask(request).await;
    }
    let answer = answer.with_context(|| format!("{line:.80} {body:.80}"))?;
    ensure!(answer.status == status, "{line:.80} {body:.80}: {:.400}", format!("{answer:?}"));
    Ok(answer.body)
}

fn file(name: &str, bytes: usize) -> Json {
    json!({ "files": { name: { "content": "x".repeat(bytes) } } })
}

/// A mapping with this many keys.
fn many(count: usize, value: &Json) -> Json {
    (0..count).map(|key| (format!("k{key}"), value.clone())).collect()
}

fn nodes(names: &str, cfg: &Json) -> String {
    json!({ "kind": "node", "name": names, "labels": { "a": "b" }, "cfg": cfg }).to_string()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run .ci/run long contract"]
async fn the_largest_object_fits_once_and_is_refused_for_many_nodes() -> Result<()> {
    let Some((cluster, edge)) = capped().await? else { return Ok(()) };
    expect(&edge, APPLY, &nodes("n[1-2000]", &json!({})), 200).await?;
    let service = |key: &str, value: Json| json!({ "services": { "s": { key: value } } });
    let env = |count| service("env", many(count, &json!("v")));
    let args = |count| service("args", json!(vec!["a"; count]));
    for (largest, beyond) in [
        (file("f", MIB), file("f", MIB + 1)),
        (env(131_000), env(131_073)),
        (args(4_096), args(4_097)),
    ] {
        expect(&edge, APPLY, &nodes("one", &largest), 200).await?;
        expect(&edge, APPLY, &nodes("one", &beyond), 400).await?;
        expect(&edge, APPLY, &nodes("n[1-10000]", &largest), 413).await?;
        expect(&edge, "POST /v1/nodes", &nodes("n[1-10000]", &largest), 413).await?;
        expect(&edge, PLAN, &nodes("n[1-100000]", &largest), 413).await?;
        expect(&edge, BY_NAMES, &largest.to_string(), 413).await?;
        expect(&edge, BY_SELECTOR, &largest.to_string(), 413).await?;
    }
    expect(&edge, APPLY, &nodes("n[1-100]", &file("f", MIB)), 200).await?;
    expect(&edge, BY_NAMES, &many(4_096, &Json::Null).to_string(), 413).await?;
    let label = json!({ "op": "label", "kind": "node", "selector": "a", "labels": { "new": "" } });
    let merge = json!({ "op": "merge", "kind": "node", "selector": "new", "cfg": file("f", MIB) });
    for ops in [vec![label.clone(); 10_000], vec![label, merge]] {
        expect(&edge, "POST /v1/txn", &json!({ "ops": ops }).to_string(), 413).await?;
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn small_bodies_that_stand_for_gigabytes_are_refused() -> Result<()> {
    let Some((cluster, edge)) = capped().await? else { return Ok(()) };
    let long = "x".repeat(50_000);
    let task = |bytes| json!({ "kind": "task", "cfg": { "command": "x".repeat(bytes) } });
    let sized = |template: Json| json!({ "size": 10_000, "template": template });
    let group =
        |template| json!({ "kind": "group", "name": "g", "cfg": sized(template) }).to_string();
    let labels = many(64, &json!("x".repeat(256)));
    let joined = [file("a", 1), file("b", 1)].map(|cfg| nodes("n[1-20000]", &cfg));
    for (line, body, status) in [
        (APPLY, nodes(&format!("{long}[1-100000]"), &json!({})), 400),
        (&format!("GET /v1/nodes?names=n%5B1-100000%5D{long}"), String::new(), 400),
        (APPLY, nodes("n[1-100000]", &json!({})).repeat(2_000), 413),
        (APPLY, joined.concat(), 413),
        (PLAN, json!({ "kind": "node", "name": "n[1-100000]", "labels": labels }).to_string(), 413),
        (BY_SELECTOR, format!("a: &a {long}\nb: [{}]", "*a,".repeat(100_000)), 400),
        (APPLY, format!("? {long}\n: {{{}}}", "a: 1,".repeat(60_000)), 400),
        (APPLY, group(task(500_000)), 422),
        (APPLY, group(json!({ "kind": "group", "cfg": sized(task(1)) })), 422),
    ] {
        expect(&edge, line, &body, status).await?;
    }
    let body = nodes("n[1-10000]", &file("f", 300_000));
    try_join_all((0..32).map(|_| expect(&edge, APPLY, &body, 413))).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_many_writes_have_piled_up_is_bounded_in_objects_and_responses() -> Result<()> {
    let Some((cluster, edge)) = capped().await? else { return Ok(()) };
    let first = expect(&edge, APPLY, &nodes("n[1-10]", &json!({})), 200).await?;
    let files = |prefix: &str| {
        let content = |number| (format!("files/{prefix}{number}/content"), "x".repeat(MIB));
        (0..7).map(content).collect::<Json>().to_string()
    };
    expect(&edge, BY_SELECTOR, &files("a"), 200).await?;
    expect(&edge, BY_SELECTOR, &files("b"), 200).await?;
    expect(&edge, "PATCH /v1/nodes/n1", &file("c", MIB).to_string(), 422).await?;
    expect(&edge, "PATCH /v1/nodes/n1", &file("a0", MIB - 1).to_string(), 200).await?;
    let page = expect(&edge, "GET /v1/nodes?selector=a&fields=name", "", 200).await?;
    assert_eq!(page["continue"], "node/n4");
    expect(&edge, &format!("GET /v1/diff?from={}", first["revision"]), "", 413).await?;
    let clear = |it| json!({ "op": "put", "kind": "node", "name": format!("n{it}"), "cfg": {} });
    let ops = (1..=10).map(clear);
    let clear = json!({ "ops": ops.collect::<Json>() }).to_string();
    expect(&edge, "POST /v1/txn?dryRun=plan", &clear, 413).await?;
    cluster.pass()
}
