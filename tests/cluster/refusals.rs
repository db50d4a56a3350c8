//! Writes that cannot mean what they would do are refused, and change nothing.

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use kraken_http::client::Call;
use kraken_testkit::{
    cluster::{Shape, TestCluster},
    edge::{Edge, call},
};
use serde_json::{Value as Json, json};

use crate::KRAKEN;

const APP: &str = "/v1/objects/profile/app";
const PROFILE: &str = "{kind: profile, name: app, labels: {team: a, tier: b}, \
                       cfg: {selector: x, node: {vars: {a: 1, b: 2}}}}";

/// A request from a line such as `PUT /v1/nodes/n1`.
fn request(line: &str, body: &Json) -> Result<Call> {
    let (method, path) = line.split_once(' ').unwrap_or(("GET", line));
    let call = call(method, path)?;
    Ok(if body.is_null() { call } else { call.json(body) })
}

async fn get(edge: &Edge, path: &str) -> Result<Json> {
    Ok(edge.client().raw_get(path).await?.json()?)
}

/// Sends a request that must end with a code, or succeed if that is empty. Returns the body.
async fn expect(edge: &Edge, call: Call, code: &str) -> Result<Json> {
    let answer = edge.ask(call.clone()).await?;
    ensure!(answer.body["code"].as_str().unwrap_or_default() == code, "{call:?}: {answer:?}");
    Ok(answer.body)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_part_of_an_object_does_not_replace_it() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let edge = cluster.edge()?;
    edge.apply(PROFILE).await?;
    let before = get(&edge, &format!("{APP}?view=cfg")).await?;
    let put = format!("PUT {APP}");
    for query in [
        "fields=labels",
        "fields=cfg/node/vars/a",
        "fields=cfg,labels/team",
        "view=dsc",
        "view=merged",
    ] {
        let one = get(&edge, &format!("{APP}?{query}")).await?;
        let list = get(&edge, &format!("/v1/objects/profile?{query}")).await?;
        for (line, body) in [(&*put, &one), ("POST /v1/apply", &one), ("POST /v1/apply", &list)] {
            expect(&edge, request(line, body)?, "bad_body").await?;
        }
    }
    let op = json!({ "op": "put", "kind": "profile", "name": "app", "labels": {} });
    for (line, body) in [
        (&*put, json!({ "labels": { "team": "b" } })),
        (&put, json!({ "cfg": null })),
        ("POST /v1/txn", json!({ "ops": [op] })),
    ] {
        expect(&edge, request(line, &body)?, "bad_body").await?;
    }
    assert_eq!(get(&edge, &format!("{APP}?view=cfg")).await?, before);

    for query in ["", "?view=cfg", "?fields=cfg,labels"] {
        let whole = get(&edge, &format!("{APP}{query}")).await?;
        assert_eq!(expect(&edge, request(&put, &whole)?, "").await?["changed"], 0);
    }
    expect(&edge, request("PUT /v1/nodes/new", &json!({ "labels": { "a": "b" } }))?, "").await?;
    expect(&edge, request(&put, &json!({ "cfg": {} }))?, "").await?;
    assert_eq!(get(&edge, APP).await?["cfg"], json!({}));
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_that_was_read_before_a_change_does_not_overwrite_it() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let (edge, shell, put) = (cluster.edge()?, cluster.shell()?, format!("PUT {APP}"));
    edge.apply(PROFILE).await?;
    shell.run("kraken get profile app -o yaml > app.yaml").await?;
    let read = get(&edge, APP).await?;
    let edited = |value: usize| {
        let mut body = read.clone();
        body["cfg"]["node"]["vars"]["a"] = json!(10 + value);
        body
    };
    let calls = (0..8)
        .map(|it| Ok(request(&put, &edited(it))?.header("kraken-request-id", it.to_string())));
    let calls = calls.collect::<Result<Vec<Call>>>()?;
    let answers = try_join_all(calls.iter().map(|call| edge.ask(call.clone()))).await?;
    let won = Vec::from_iter((0..8).filter(|it| answers[*it].body["code"] != "conflict"));
    let [won] = won[..] else { anyhow::bail!("{answers:?}") };
    let again = expect(&edge, calls[won].clone(), "").await?;
    assert_eq!(again["revision"], answers[won].body["revision"], "a repetition is no conflict");
    assert_eq!(expect(&edge, request("POST /v1/apply", &edited(won))?, "").await?["changed"], 0);

    for line in [&put, "POST /v1/apply", "POST /v1/apply?dryRun=plan"] {
        assert_eq!(expect(&edge, request(line, &read)?, "conflict").await?["status"], 409);
    }
    let tagged = request(&put, &read)?.header("if-match", format!("\"1-{}\"", read["revision"]));
    expect(&edge, tagged, "precondition_failed").await?;
    for option in ["", "--parts"] {
        shell.fails(&format!("kraken apply -f app.yaml {option}"), "read it again").await?;
    }
    assert_eq!(get(&edge, APP).await?["cfg"], edited(won)["cfg"]);

    // Neither a deleted object nor its successor is the one that was read.
    let mut last = get(&edge, APP).await?;
    edge.client().delete("profile", "app", true).await?;
    expect(&edge, request(&put, &last)?, "conflict").await?;
    edge.apply(PROFILE).await?;
    last["revision"] = Json::Null;
    expect(&edge, request(&put, &last)?, "conflict").await?;
    last["uid"] = Json::Null;
    expect(&edge, request(&put, &last)?, "").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_id_names_one_request_on_every_member_and_after_a_restart() -> Result<()> {
    let mut cluster = TestCluster::start(KRAKEN, &Shape::of(3, 0)).await?;
    let node = |name: &str| json!({ "kind": "node", "name": name });
    let with_id = |line: &str, body: &Json| -> Result<Call> {
        Ok(request(line, body)?.header("kraken-request-id", "job-7"))
    };
    expect(&cluster.edge()?, with_id("POST /v1/apply?dryRun=plan", &node("a"))?, "").await?;
    let first = expect(&cluster.edge()?, with_id("POST /v1/apply", &node("a"))?, "").await?;
    for restarts in [true, false] {
        for member in cluster.members() {
            let edge = cluster.edge_of(&member)?;
            for (line, body) in [
                ("POST /v1/apply", node("b")),
                ("POST /v1/apply?note=other", node("a")),
                ("POST /v1/nodes", node("b")),
                ("DELETE /v1/nodes/a", Json::Null),
                ("POST /v1/freeze", json!({ "all": true })),
            ] {
                expect(&edge, with_id(line, &body)?, "request_id_reused").await?;
            }
            let again = expect(&edge, with_id("POST /v1/apply", &node("a"))?, "").await?;
            assert_eq!((&again["revision"], &again["changed"]), (&first["revision"], &json!(1)));
        }
        if restarts {
            cluster.members().iter().try_for_each(|member| cluster.kill9(member))?;
            cluster.members().iter().try_for_each(|member| cluster.start_node(member).map(drop))?;
            cluster.ready().await?;
        }
    }
    let nodes = cluster.edge()?.nodes().await?;
    assert!(!nodes.contains_key("b") && !nodes["a"].deleting && nodes["a"].frozen.is_none());
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn input_that_names_nothing_or_would_be_ignored_is_refused() -> Result<()> {
    let cluster = TestCluster::start(KRAKEN, &Shape::of(1, 0)).await?;
    let edge = cluster.edge()?;
    edge.apply("{kind: node, name: a, labels: {x: a}, cfg: {vars: {a: 1}}}").await?;
    edge.apply(PROFILE).await?;
    let before = get(&edge, "/v1/nodes/a?view=cfg").await?;
    let (patch_app, txn) = (format!("PATCH {APP}"), "POST /v1/txn");
    let op = |op: Json| json!({ "ops": [op] });
    let unless = |precondition: Json| json!({ "preconditions": [precondition], "ops": [] });
    for (line, body) in [
        ("PATCH /v1/nodes/a", json!({ "servces": null })),
        ("PATCH /v1/nodes?selector=x", json!({ "servces": { "web": null } })),
        (&patch_app, json!({ "node": { "servces": null } })),
        ("PATCH /v1/objects/nodes?selector=x", json!({})),
        ("POST /v1/apply?delete=true", json!({ "kind": "nodes", "name": "a" })),
        (txn, op(json!({ "op": "label", "kind": "nodes", "selector": "x", "labels": {} }))),
        (txn, op(json!({ "op": "unset", "kind": "node", "name": "a", "path": "/vrs" }))),
        (txn, unless(json!({ "kind": "nodes", "name": "a", "is": "absent" }))),
        (txn, unless(json!({ "kind": "node", "name": "a", "path": "/vrs/a", "is": "absent" }))),
    ] {
        expect(&edge, request(line, &body)?, "invalid").await?;
    }
    let within =
        json!({ "op": "merge", "kind": "task", "namespace": "n", "selector": "x", "cfg": {} });
    for (line, body) in [
        ("DELETE /v1/nodes/a", json!({ "dryRun": "plan" })),
        (txn, op(json!({ "op": "delete", "kind": "node", "name": "a", "path": "/vars" }))),
        (txn, op(json!({ "op": "delete", "kind": "node", "name": "a", "selector": "y" }))),
        (txn, op(json!({ "op": "merge", "kind": "node", "name": "a", "cfg": {}, "labels": {} }))),
        (txn, op(json!({ "op": "label", "kind": "node", "name": "a" }))),
        (txn, op(within)),
    ] {
        expect(&edge, request(line, &body)?, "bad_body").await?;
    }
    assert_eq!(get(&edge, "/v1/nodes/a?view=cfg").await?, before);
    // A declared path can be unset whether or not it has a value.
    let file = json!({ "files": { "f": { "when": null, "forEach": null, "mode": null } } });
    for unset in [json!(null), json!({ "services": null, "vars": { "z": null } }), file] {
        expect(&edge, request(&patch_app, &json!({ "node": unset }))?, "").await?;
    }
    cluster.pass()
}
