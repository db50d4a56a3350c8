//! What the old dashboard makes of the answers: which node it takes for the master, which it shows
//! as squares, what its settings offer, and what its buttons send.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use super::{N1, get, member_with, post, put};
use crate::{
    request::limits::Limits,
    testing::Fixture,
    tests::kit::{exchange, see, uid},
};

/// The fleet as it is shown: the master apart, every other node by its id, each as it is asked and
/// as it is seen.
struct Shown {
    master: (Json, Json),
    squares: BTreeMap<String, (Json, Json)>,
}

impl Shown {
    /// Reads both lists. Of the nodes that are asked for, the last one without a parent is the
    /// master.
    async fn of(fixture: &Fixture) -> Self {
        let nodes = async |path: &str| get(fixture, path).await.json()["nodes"].clone();
        let (asked, seen) = (nodes("/cfg/nodes").await, nodes("/dsc/nodes").await);
        let (mut master, mut others) = (Json::Null, BTreeMap::new());
        for node in asked.as_array().unwrap() {
            if node["parentId"].is_null() {
                master = node.clone();
            } else {
                others.insert(node["id"].as_str().unwrap().to_owned(), node.clone());
            }
        }
        let find = |id: &Json| {
            let found = seen.as_array().unwrap().iter().find(|node| node["id"] == *id);
            found.cloned().unwrap_or_else(|| panic!("{id} is asked for and not seen: {seen}"))
        };
        // It fetches all anew, for ever, while one list has nodes that the other one lacks.
        assert_eq!(others.len() + 1, seen.as_array().unwrap().len(), "{asked} {seen}");
        let both = |(id, node): (String, Json)| (id, (node.clone(), find(&node["id"])));
        let squares = others.into_iter().map(both).collect();
        Self { master: (master.clone(), find(&master["id"])), squares }
    }

    /// The names of the squares.
    fn names(&self) -> Vec<&str> {
        let names = self.squares.values().map(|(node, _)| node["nodename"].as_str().unwrap());
        let mut names: Vec<&str> = names.collect();
        names.sort_unstable();
        names
    }
}

/// A member and leaves that were made here, and nodes that an old client made, with a parent and
/// without. Of one leaf something is seen; the others are away.
async fn fleet() -> Fixture {
    let fixture = member_with(Limits::default()).await;
    let nodes = "kind: node\nname: m1\n---\nkind: node\nname: n[1-2]\n";
    assert_eq!(exchange(&fixture, "POST /v1/apply", &[], nodes).await.status, 200);
    let master = uid(&fixture, "m1").to_string();
    let old = json!({ "nodes": [
        { "id": N1, "nodename": "old1", "parentId": master, "physState": "POWER_OFF" },
        { "nodename": "old2" },
    ] });
    assert_eq!(post(&fixture, "/cfg/nodes", &old).await.status, 200);
    fixture.tell_objects().await;
    see(&fixture, "m1", &[("/link", "UP".into())]).await;
    see(&fixture, "n1", &[("/physState", "POWER_OFF".into()), ("/link", "UP".into())]).await;
    fixture
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_but_the_first_member_is_a_square() {
    let fixture = fleet().await;
    let shown = Shown::of(&fixture).await;
    assert_eq!(shown.master.0["nodename"], "m1");
    assert_eq!(shown.names(), ["n1", "n2", "old1", "old2"]);
    let (_, seen) = &shown.squares[&uid(&fixture, "n1").to_string()];
    assert_eq!(seen["physState"], "POWER_OFF");
    // `krakenctl` shows one list made of both: the master has a parent in neither.
    assert_eq!(seen["parentId"], shown.master.0["id"]);
    assert!(shown.master.1["parentId"].is_null(), "{:?}", shown.master);
    // Whoever gives the member a parent has no other master for it.
    let master = json!({ "id": shown.master.0["id"], "parentId": N1 });
    assert_eq!(put(&fixture, "/cfg/node", &master).await.status, 200);
    assert_eq!(Shown::of(&fixture).await.master.0["nodename"], "m1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn its_settings_find_what_they_look_for() {
    let fixture = fleet().await;
    let mut names = Vec::new();
    for found in get(&fixture, "/enumerables").await.json().as_array().unwrap() {
        let (name, url) = (found["name"].as_str().unwrap(), found["url"].as_str().unwrap());
        if !["physstate", "runstate"].contains(&url.to_lowercase().as_str()) {
            // Any other stands within an extension, which its URL names last but one.
            assert!(url.rsplit('/').nth(1).is_some_and(|name| !name.is_empty()), "{url}");
        }
        let options = found["options"].as_object().unwrap();
        assert!(options.iter().all(|(key, name)| key.parse::<u8>().is_ok() && name.is_string()));
        names.push(name.to_owned());
    }
    assert_eq!(names, ["PhysState", "RunState"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn its_buttons_ask_for_power_and_for_nothing_else() {
    let fixture = fleet().await;
    let shown = Shown::of(&fixture).await;
    for name in ["n1", "old1", "old2"] {
        let (asked, seen) =
            shown.squares.values().find(|(node, _)| node["nodename"] == name).unwrap();
        let path = format!("/v1/nodes/{name}");
        let native = async || {
            let cfg = get(&fixture, &path).await.json()["cfg"].clone();
            (cfg["physState"].clone(), cfg["runState"].clone(), cfg["old"].clone())
        };
        let (_, _, old) = native().await;
        // It sends the whole node as it had read it, with what is to be changed.
        let with = |node: &Json, phys: &str, run: &str| {
            let mut node = node.clone();
            (node["physState"], node["runState"]) = (phys.into(), run.into());
            node
        };
        let on = put(&fixture, "/cfg/node", &with(asked, "POWER_ON", "SYNC")).await;
        assert_eq!(on.status, 200, "{on:?}");
        assert_eq!(native().await, (json!("POWER_ON"), json!("SYNC"), old.clone()), "{name}");
        // To power off it first says what is to be seen, and goes on when it is answered in JSON.
        let mut seen = seen.clone();
        seen["runState"] = "UNKNOWN".into();
        assert!(put(&fixture, "/dsc/node", &seen).await.json().is_object());
        let off = put(&fixture, "/cfg/node", &with(asked, "POWER_OFF", "UNKNOWN")).await;
        assert_eq!(off.status, 200, "{off:?}");
        assert_eq!(native().await, (json!("POWER_OFF"), Json::Null, old), "{name}");
        let id = asked["id"].as_str().unwrap();
        let graph = get(&fixture, &format!("/graph/node/{id}/json")).await.json();
        for node in graph["nodes"].as_array().unwrap() {
            let color = &node["color"];
            assert!(color["border"].is_string() && color["background"].is_string(), "{node}");
        }
        assert!(graph["edges"].is_array(), "{graph}");
    }
}
