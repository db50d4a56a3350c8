//! What comes in at each route as a document: each key once, nothing that limits or asks for
//! nothing, and all that would change is told.

use hyper::Method;
use kraken_client::Call;
use kraken_engine::store::Store;
use serde_json::{Value as Json, json};

use super::kit::{ask, call, fleet};
use crate::testing::Fixture;

fn sent(method: &str, path: &str, text: &str) -> Call {
    let method: Method = method.parse().unwrap();
    Call::new(method, path).body("application/json", text.to_owned())
}

async fn with_policies(fixture: &Fixture) {
    fixture.declare(vec![kraken_engine::store::policy::manifest()]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_stands_twice_is_refused_wherever_json_is_read() {
    let (fixture, client) = fleet().await;
    let before = fixture.quorum.look(Store::revision);
    let node = r#"{"kind": "node", "name": "n1", "cfg": {"slots": 1, "slots": 2}}"#;
    for (method, path, text) in [
        ("POST", "/v1/apply", node),
        ("PUT", "/v1/nodes/n1", node),
        ("POST", "/v1/nodes", node),
        ("PATCH", "/v1/nodes/n1", r#"{"slots": 1, "slots": 2}"#),
        ("PATCH", "/v1/nodes?names=n1", r#"{"slots": 1, "slots": 2}"#),
        ("POST", "/v1/txn", r#"{"ops": [{"op": "delete", "slots": 1, "slots": 2}]}"#),
        ("POST", "/v1/modules", r#"{"kind": "module", "name": "x", "slots": 1, "slots": 2}"#),
        ("POST", "/v1/freeze", r#"{"names": "n1", "slots": 1, "slots": 2}"#),
        ("POST", "/v1/rollback", r#"{"to": 1, "slots": 1, "slots": 2}"#),
        ("POST", "/v1/cluster/join", r#"{"via": ["x:1"], "slots": 1, "slots": 2}"#),
    ] {
        let (status, answer) = ask(&client, sent(method, path, text)).await;
        assert_eq!((status, &answer["code"]), (400, &json!("bad_body")), "{path}: {answer}");
        let detail = answer["detail"].as_str().unwrap();
        assert!(detail.contains("slots: this key appears twice"), "{path}: {detail}");
    }
    assert_eq!(fixture.quorum.look(Store::revision), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_policy_for_a_kind_that_there_is_not_is_refused_at_every_door() {
    let (fixture, client) = fleet().await;
    with_policies(&fixture).await;
    let policy = json!({ "kind": "policy", "name": "p", "cfg": { "maxInFlight": 1 } });
    assert_eq!(ask(&client, call("POST", "/v1/apply", &policy)).await.0, 200);
    let put = json!({ "cfg": { "kind": "nodes" } });
    let op = json!({ "op": "merge", "kind": "policy", "name": "p", "cfg": { "kind": "nodes" } });
    for (method, path, body) in [
        ("POST", "/v1/apply", json!({ "kind": "policy", "name": "p", "cfg": { "kind": "nodes" } })),
        ("PUT", "/v1/objects/policy/p", put),
        ("PATCH", "/v1/objects/policy/p", json!({ "kind": "nodes" })),
        ("POST", "/v1/txn", json!({ "ops": [op] })),
    ] {
        let (status, answer) = ask(&client, call(method, path, &body)).await;
        assert_eq!(status, 422, "{path}: {answer}");
        let detail = answer["detail"].as_str().unwrap();
        assert!(detail.contains("kind: no kind is called nodes (did you mean node?)"), "{detail}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plan_tells_labels_owners_and_declarations() {
    let (_fixture, client) = fleet().await;
    let body = json!([
        {
            "kind": "node", "name": "n3", "labels": { "role": "01" },
            "owner": "n2", "onDelete": "cascade",
        },
        { "kind": "extension", "name": "door", "paths": [{ "path": "/door", "type": ["SHUT"] }] },
    ]);
    let (status, plan) = ask(&client, call("POST", "/v1/apply?dryRun=plan", &body)).await;
    assert_eq!(status, 200, "{plan}");
    let object = &plan["objects"][0];
    let labels = json!([
        { "label": "rack", "from": "r2", "to": null },
        { "label": "role", "from": null, "to": "01" },
    ]);
    let also = json!([
        { "what": "owner", "from": "node/n1", "to": "node/n2" },
        { "what": "onDelete", "to": "cascade" },
    ]);
    assert_eq!((&object["labels"], &object["also"]), (&labels, &also));
    let declares = json!([{
        "module": "door", "again": false, "kinds": ["node"], "paths": ["/door"], "mutations": [],
    }]);
    assert_eq!(plan["outlook"]["declares"], declares);
    let (_, written) = ask(&client, call("POST", "/v1/apply", &body)).await;
    assert_eq!((&written["changed"], &written["declared"]), (&json!(1), &json!(["door"])));
    let (_, again) = ask(&client, call("POST", "/v1/apply", &body)).await;
    assert_eq!((&again["changed"], &again["declared"]), (&json!(0), &Json::Null));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_of_nodes_of_the_old_system_is_applied_as_it_is() {
    let (fixture, client) = fleet().await;
    let body = json!({ "nodes": [
        { "nodename": "n1", "physState": "POWER_OFF" },
        { "nodename": "n9", "physState": "POWER_ON" },
    ] });
    let (status, answer) = ask(&client, call("POST", "/v1/apply", &body)).await;
    assert_eq!((status, &answer["changed"]), (200, &json!(2)), "{answer}");
    let asked = |name: &'static str| {
        fixture.quorum.look(move |store| {
            let found = store.objects().find(|object| object.key.name.as_str() == name);
            found.map(|node| (node.cfg.get("/physState").cloned(), node.cfg.len()))
        })
    };
    assert_eq!(asked("n1"), Some((Some("POWER_OFF".into()), 3)), "the rest of it stays");
    assert_eq!(asked("n9"), Some((Some("POWER_ON".into()), 1)));
}
