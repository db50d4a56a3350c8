//! The desired state of the configured fleet.

use serde_json::{Map, Value as Json, json};

use crate::load::files::HOSTS;

/// The selector of the nodes that have joined.
pub(super) const SELECTOR: &str = "site=on";
const PROFILES: usize = 10;
const FILES_A_PROFILE: usize = 30;
/// The resources of each node.
pub(super) const RESOURCES: usize = PROFILES * FILES_A_PROFILE;
/// The path of a profile that the changes write to.
pub(super) const CHANGED: &str = "profile/p1 node/files/p1f1";

/// A node with an address, a rack and a variable of its own.
pub(super) fn node(name: &str, number: usize) -> Json {
    let address = format!("10.{}.{}.{}", number >> 16, (number >> 8) & 255, number & 255);
    json!({
        "kind": "node",
        "name": name,
        "labels": { "rack": format!("r{}", number / 40) },
        "cfg": { "vars/serial": format!("S{number:08}"), "ipv4/ifaces/eth0/ip/ip": address },
    })
}

/// A file of about 280 bytes. Every tenth is a template whose result differs by node.
fn file(profile: usize, number: usize) -> (String, Json) {
    let (name, lines) = (format!("p{profile}f{number}"), format!("setting{profile} = {number}\n"));
    let hosts = "{% for it in nodes('site=on') %}{{ it.address }} {{ it.name }}\n{% endfor %}";
    match (profile, number % 10) {
        (0, 1) if number == 1 => (HOSTS.to_owned(), json!({ "template": hosts })),
        (_, 0) => {
            let own = "{{ node.name }} {{ node.labels.rack }} {{ vars.serial }}\n";
            (name, json!({ "template": own.to_owned() + &lines.repeat(18) }))
        }
        _ => (name, json!({ "content": lines.repeat(20), "mode": "0644" })),
    }
}

/// The manifest of each profile.
pub(super) fn profiles() -> Vec<String> {
    let profile = |number: usize| {
        let files: Map<_, _> = (0..FILES_A_PROFILE).map(|it| file(number, it)).collect();
        let cfg = json!({ "selector": SELECTOR, "node": { "files": files } });
        json!({ "kind": "profile", "name": format!("p{number}"), "cfg": cfg }).to_string()
    };
    (0..PROFILES).map(profile).collect()
}

/// A policy with stages. They have no bake, so that a rollout takes only the time of its work.
pub(super) fn policy() -> String {
    let cfg = json!({ "selector": SELECTOR, "scope": "all", "canary": "1, 10%" });
    json!({ "kind": "policy", "name": "site", "cfg": cfg }).to_string()
}
