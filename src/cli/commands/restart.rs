//! `kraken restart`: has services started anew. It is a write of Cfg as any other, of the time at
//! which it was asked for: a process that did not come of that restart is replaced. So the same
//! request, sent twice, is one restart.

use std::{collections::BTreeSet, time::SystemTime};

use kraken_client::{Client, WriteQuery};
use kraken_engine::model::{id::Name, manifest::NODE_KIND, nearest::nearest, nodeset};
use kraken_types::view::ObjectView;
use serde_json::{Value as Json, json};

use super::{plan, set::report};
use crate::{
    cli::{complete, selection::NodeLabels},
    exit::Failure,
    remote::{
        nodes::Nodes,
        objects::{effective_nodes, nobody},
    },
    terminal::{console::Console, output::Output},
};

/// Restart a service
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The nodes: n1, 'n[1-64,70]' or @rack=r1. Labels choose only nodes that should run it
    #[arg(value_name = "NODES", add = complete::nodes())]
    first: String,
    /// The service
    #[arg(value_name = "SERVICE", required_unless_present = "selector")]
    #[arg(add = complete::services())]
    rest: Vec<String>,
    #[command(flatten)]
    labels: NodeLabels,
    #[command(flatten)]
    request: Request,
}

/// How a restart or a reboot is written.
#[derive(Debug, clap::Args)]
pub(super) struct Request {
    /// Write only if the desired state is still at this revision
    #[arg(long, value_name = "REVISION")]
    expect: Option<u64>,
    /// Show the plan, and change nothing
    #[arg(long)]
    plan: bool,
}

impl Args {
    /// Restarts.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let (nodes, service) = self.labels.before_last(&self.first, &self.rest)?;
        let service = Name::new(service).map_err(Failure::usage)?;
        let found = effective_nodes(client, &nodes, &["services", "units"]).await?;
        nodes.require(NODE_KIND, &found)?;
        let running = running(&nodes, &service, &found.items)?;
        let patch = |at| json!({ "services": { service.as_str(): { "restartedAt": at } } });
        self.request.write(&running, patch, client, console).await
    }
}

impl Request {
    /// Writes a patch with the present time.
    pub(super) async fn write(
        &self,
        running: &Nodes,
        patch: impl FnOnce(String) -> Json,
        client: &Client,
        console: &Console,
    ) -> Result<(), Failure> {
        let patch = patch(humantime::format_rfc3339_millis(SystemTime::now()).to_string());
        let how = WriteQuery { expect: self.expect, ..WriteQuery::default() };
        if self.plan {
            let plans = client.plan_patch_nodes(&running.targets(), &patch, &how).await?;
            let command = "the same without --plan, with";
            return plan::show(plans, Output::default(), command, console, Failure::from).await;
        }
        let written = client.patch_nodes(&running.targets(), &patch, &how).await?;
        console.print(report(&written))
    }
}

/// Of these nodes those on which a service is to run. Each that was named must be one of them.
fn running(nodes: &Nodes, service: &Name, found: &[ObjectView]) -> Result<Nodes, Failure> {
    let state = |node: &ObjectView| {
        let of = node.cfg.as_ref()?.get("services")?.get(service.as_str())?;
        Some(of.get("state").and_then(Json::as_str).unwrap_or_default().to_owned())
    };
    let (mut running, mut stopped, mut without) = (Vec::new(), Vec::new(), Vec::new());
    for node in found {
        match state(node).as_deref() {
            Some("RUN") => running.push(node.name.as_str()),
            Some(_) => stopped.push(node.name.as_str()),
            None => without.push(node.name.as_str()),
        }
    }
    let is_named = nodes.named().is_some();
    if found.is_empty()
        && let Nodes::Selector(selector) = nodes
    {
        return Err(nobody(NODE_KIND, selector));
    }
    if !without.is_empty() && (is_named || running.len() + stopped.len() == 0) {
        return Err(absent(service, &without, found));
    }
    if !stopped.is_empty() && (is_named || running.is_empty()) {
        let on = nodeset::fold(stopped);
        let words = format!("service {service} is not set to run on {on}");
        let hint = format!("to start it: kraken set {on} services/{service}/state=RUN");
        return Err(Failure::failed(words).hint(hint));
    }
    let names = running.into_iter().map(Name::new).collect::<Result<_, _>>();
    names.map(Nodes::Names).map_err(Failure::failed)
}

/// What is said of a service of which nothing is asked.
fn absent(service: &Name, without: &[&str], found: &[ObjectView]) -> Failure {
    let asked = found.iter().filter_map(|node| node.cfg.as_ref()?.get("services")?.as_object());
    let known: BTreeSet<&str> =
        asked.flat_map(|services| services.keys()).map(String::as_str).collect();
    let on = nodeset::fold(without.iter().copied());
    let is_unit = |node: &ObjectView| {
        node.cfg.as_ref().is_some_and(|cfg| !cfg["units"][service.as_str()].is_null())
    };
    if found.iter().any(is_unit) {
        return Failure::failed(format!("{service} is a systemd unit, not a service of Kraken"))
            .hint(format!("to restart it: kraken run '{on}' -- systemctl restart {service}"));
    }
    let others = known.iter().copied().filter(|known| *known != service.as_str());
    let meant = nearest(service.as_str(), others);
    let meant = meant.map_or_default(|near| format!(" (did you mean {near}?)"));
    let failure = Failure::failed(format!("no service {service} is configured on {on}{meant}"));
    if known.is_empty() {
        return failure;
    }
    let known: Vec<&str> = known.into_iter().collect();
    failure.hint(format!("services: {}", known.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, services: Json) -> ObjectView {
        serde_json::from_value(json!({
            "kind": "node", "name": name, "uid": name, "revision": 1, "created": "",
            "cfg": { "services": services },
        }))
        .unwrap()
    }

    #[test]
    fn only_what_is_to_run_is_restarted_and_each_node_that_is_named_must_have_it() {
        let found = [
            node("n1", json!({ "web": { "state": "RUN" }, "db": { "state": "STOP" } })),
            node("n2", json!({ "web": { "state": "STOP" }, "db": {} })),
            node("n3", json!({ "clock": { "state": "RUN" } })),
        ];
        let stopped = |service: &str, on: &str| {
            Err(format!(
                "service {service} is not set to run on {on}\n  to start it: kraken set {on} \
                 services/{service}/state=RUN"
            ))
        };
        let services = "\n  services: clock, db, web";
        for (nodes, service, expected) in [
            ("@rack=r1", "web", Ok("n1".to_owned())),
            ("@rack=r1", "db", stopped("db", "n[1-2]")),
            ("n[1-3]", "web", Err(format!("no service web is configured on n3{services}"))),
            (
                "@rack=r1",
                "wbe",
                Err(format!(
                    "no service wbe is configured on n[1-3] (did you mean web?){services}"
                )),
            ),
        ] {
            let (nodes, service) = (nodes.parse().unwrap(), Name::new(service).unwrap());
            let running = running(&nodes, &service, &found);
            let running = running.map(|nodes| nodes.to_string());
            assert_eq!(running.map_err(|why| why.words().unwrap()), expected, "{nodes} {service}");
        }
        let web = Name::new("web").unwrap();
        assert_eq!(
            running(&"n[1-2]".parse().unwrap(), &web, &found[..2]).unwrap_err().words(),
            stopped("web", "n2").err()
        );
        assert!(running(&"@rack=r9".parse().unwrap(), &web, &[]).is_err());
    }
}
