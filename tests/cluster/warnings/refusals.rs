//! Malformed values are refused on every route, unless the object already has them.

use anyhow::Result;
use kraken_testkit::{needs, tool};

use super::{apply, quiet, start};

const INVALID: [(&str, &str, &str); 12] = [
    ("ipv4/ifaces/a/eth/mac", "52:54:00:ab:cd", "not a MAC address"),
    ("ipv4/ifaces/a/eth/mac", "5254.00ab.cd02", "write it as 52:54:00:ab:cd:02"),
    ("ipv4/ifaces/a/eth/mac", "ff:ff:ff:ff:ff:ff", "is reserved"),
    ("ipv4/ifaces/a/ip/ip", "10.1.0.300", "not an IPv4 address"),
    ("ipv4/ifaces/a/ip/ip", "255.255.0.0", "address of a host"),
    ("ipv4/ifaces/a/ip/subnet", "255.0.255.0", "not a network mask"),
    ("services/a/state", "FAILED", "only reported"),
    ("files/a/state", "DRIFTED", "only reported"),
    ("execs/a/state", "FAILED", "only reported"),
    ("modules/exec/state", "ERROR", "only reported"),
    ("physState", "PHYS_HANG", "only reported"),
    ("runState", "ERROR", "only reported"),
];

fn txn(op: &str) -> String {
    format!(r#"curl -s $HTTP/v1/txn -d '{{"ops": [{{"kind": "node", "name": "m1", {op}}}]}}'"#)
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_values_selectors_labels_and_keys_are_refused() -> Result<()> {
    if !needs("curl", tool::has("curl"))? {
        return Ok(());
    }
    let (cluster, shell) = start(0).await?;
    let node = |rest: &str| apply(&format!("{{kind: node, name: m1, {rest}}}"));
    for (path, value, error) in INVALID {
        shell.fails(&format!("kraken set m1 {path}={value}"), error).await?;
        shell.fails(&node(&format!("cfg: {{{path}: '{value}'}}")), error).await?;
        shell.says(&txn(&format!(r#""op": "put", "cfg": {{"{path}": "{value}"}}"#)), error).await?;
    }
    let legacy = r#"{"nodes": [{"nodename": "c1", "physState": "PHYS_HANG"}]}"#;
    shell.fails(&apply(legacy), "only reported").await?;
    shell.says(&format!("curl -s $HTTP/cfg/nodes -d '{legacy}'"), "only reported").await?;
    for line in [
        "kraken get nodes '@a=b c=d'",
        "kraken set '@a!=b c=d' files/a/state=ABSENT",
        "kraken label '@a!=b c=d' e=f",
        "kraken freeze '@a=b c=d'",
        "kraken role set r --verbs read -l 'a!=b c=d'",
        &apply("{kind: policy, name: p, cfg: {selector: a=b c=d}}"),
    ] {
        shell.fails(line, "separate requirements with commas").await?;
    }
    for line in [
        "kraken label m1 'a=b '",
        "kraken token create --for leaf --nodes c1 --labels 'a=b '",
        &node("labels: {a: 'b\u{a0}'}"),
    ] {
        shell.fails(line, "white space").await?;
    }
    for option in ["", " --plan", " --parts"] {
        let line = node("cfg: {services: {a: {stop: {graceMs: 10,000}}}}") + option;
        shell.fails(&line, "a comma starts a new key").await?;
    }
    let flavour = apply("{kind: flavour, name: f, cfg: {stop: {graceMs: 10,000}}}");
    shell.fails(&flavour, "a comma starts a new key").await?;
    for empty in ["", "null", "{}"] {
        shell.fails(&node(&format!("cfg: {{servces: {empty}}}")), "no extension declares").await?;
        quiet(&shell, &node(&format!("cfg: {{services: {empty}}}"))).await?;
    }
    shell.says(&txn(r#""op": "put", "cfg": {"servces": null}"#), "no extension declares").await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_with_a_stored_invalid_value_can_be_edited() -> Result<()> {
    let (cluster, shell) = start(0).await?;
    // The value is valid while a module leads to it.
    let module = "{kind: module, name: hang, mutations: [{name: Hang, context: parent, changes: \
                  {/physState: {from: POWER_ON, to: PHYS_HANG}}}]}";
    shell.run(&apply(module)).await?;
    quiet(&shell, &apply("{kind: node, name: c1, cfg: {physState: PHYS_HANG}}")).await?;
    shell.run("kraken module remove hang").await?;
    let edit = |name| {
        apply(&format!("{{kind: node, name: '{name}', cfg: {{physState: PHYS_HANG, image: a}}}}"))
    };
    shell.says(&edit("c1"), "warning: node c1: /physState: PHYS_HANG is only reported").await?;
    shell.fails(&edit("c[1-2]"), "only reported").await?;
    shell.says("kraken set c1 image=b; kraken why c1", "only reported").await?;
    cluster.pass()
}
