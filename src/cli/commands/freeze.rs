//! `kraken freeze`: nothing is dispatched for objects until they are thawed; and what is frozen.

use std::time::SystemTime;

use clap::ArgGroup;
use kraken_client::{Client, TargetsQuery};
use kraken_engine::model::manifest::NODE_KIND;
use kraken_types::view::{FreezeView, List, write::Written};

use super::set::report;
use crate::{
    cli::selection::NodeArgs,
    exit::Failure,
    remote::{nodes::Nodes, objects},
    terminal::{
        age,
        console::Console,
        look::Look,
        output::{Format, Output, json, lines, yaml},
        table::{self, text},
    },
};

/// Freeze nodes: run no steps on them until they are thawed
#[derive(Debug, clap::Args)]
#[command(group = one_of(&["all", "list"]))]
pub(crate) struct Args {
    #[command(flatten)]
    nodes: NodeArgs,
    /// The whole fleet, including nodes that are added later
    #[arg(long, conflicts_with_all = ["nodes", "selector"])]
    all: bool,
    /// List the active freezes, in the form that `kraken thaw` takes
    #[arg(long, conflicts_with_all = ["nodes", "selector", "all"])]
    list: bool,
    #[command(flatten)]
    output: Output,
}

/// Which objects an operation means.
#[derive(Debug, clap::Args)]
#[command(group = one_of(&["all"]))]
pub(crate) struct Targets {
    #[command(flatten)]
    nodes: NodeArgs,
    /// The whole fleet, including nodes that are added later
    #[arg(long, conflicts_with_all = ["nodes", "selector"])]
    all: bool,
}

/// Requires nodes, a selector or one of `flags`.
fn one_of(flags: &[&'static str]) -> ArgGroup {
    ArgGroup::new("targets").required(true).multiple(true).args(["nodes", "selector"]).args(flags)
}

async fn query(client: &Client, nodes: Option<Nodes>) -> Result<TargetsQuery, Failure> {
    let Some(nodes) = nodes else { return Ok(TargetsQuery::All) };
    Ok(objects::without_sets(client, nodes).await?.targets())
}

impl Targets {
    /// As they are sent.
    pub(super) async fn query(&self, client: &Client) -> Result<TargetsQuery, Failure> {
        query(client, self.nodes()?).await
    }

    /// The nodes, where they are not all.
    pub(super) fn nodes(&self) -> Result<Option<Nodes>, Failure> {
        self.nodes.optional()
    }
}

impl Args {
    /// Freezes, or shows what is frozen.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        if self.list {
            return self.listed(&client.get_freezes().await?, console);
        }
        let nodes = self.nodes.optional()?;
        let targets = query(client, nodes.clone()).await?;
        let written = client.freeze(&targets).await?;
        // A freeze by labels is for nodes to come, too: then it has done something all the same.
        if let (0, Some(nodes @ Nodes::Selector(selector))) = (written.changed, &nodes)
            && !selector.has_sets()
        {
            let is_any = objects::is_any(client, NODE_KIND, nodes).await?;
            return console.print(kept(&written, &selector.to_string(), is_any));
        }
        console.print(report(&written))
    }

    fn listed(&self, freezes: &List<FreezeView>, console: &Console) -> Result<(), Failure> {
        match self.output.output {
            Format::Json => return console.print(json(freezes)?),
            Format::Yaml => return console.print(yaml(freezes)?),
            Format::Name => return console.print(lines(freezes.items.iter().map(words))),
            Format::Table | Format::Wide if freezes.items.is_empty() => {
                console.note("nothing is frozen");
                return Ok(());
            }
            Format::Table | Format::Wide => {}
        }
        console.print(rendered(&freezes.items, SystemTime::now(), console.look()))
    }
}

/// What a freeze by labels has done that changed no object.
fn kept(written: &Written, selector: &str, is_any: bool) -> String {
    let revision = written.revision;
    let so = if is_any {
        "all matching nodes were already frozen, and nodes that match later will be"
    } else {
        "no node matches now, and nodes that match later will be frozen"
    };
    format!("revision {revision}: frozen for nodes with {selector}; {so}")
}

/// What a freeze freezes, as it is typed to thaw it.
fn words(freeze: &FreezeView) -> String {
    match (&freeze.names, &freeze.selector) {
        (Some(name), _) => name.clone(),
        (None, Some(selector)) => format!("@{selector}"),
        (None, None) => "--all".to_owned(),
    }
}

fn rendered(freezes: &[FreezeView], now: SystemTime, look: Look) -> String {
    let mut rows = table::table(["FROZEN", "BY", "SINCE", "REVISION"]);
    for freeze in freezes {
        let since = age::since(&freeze.since, now);
        rows.row([text(words(freeze)), text(&freeze.by), text(since), text(freeze.revision)]);
    }
    rows.render(look)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_is_frozen_is_told_as_it_is_thawed() {
        let freeze = |mut of: serde_json::Value| -> FreezeView {
            of["by"] = json!("ann");
            of["since"] = json!("1970-01-01T00:00:00.000Z");
            of["revision"] = json!(7);
            serde_json::from_value(of).unwrap()
        };
        let freezes =
            [json!({ "names": "n1" }), json!({ "selector": "all" }), json!({ "all": true })];
        let now = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(30);
        insta::assert_snapshot!(rendered(&freezes.map(freeze), now, Look::default()), @r"
        FROZEN   BY    SINCE   REVISION
        n1       ann   30s     7
        @all     ann   30s     7
        --all    ann   30s     7
        ");
    }

    #[test]
    fn a_freeze_for_nodes_to_come_says_so() {
        let written = Written { revision: 62, changed: 0, declared: Vec::new() };
        let none = "revision 62: frozen for nodes with rack=r7; no node matches now, and nodes \
            that match later will be frozen";
        assert_eq!(kept(&written, "rack=r7", false), none);
        assert!(kept(&written, "rack=r7", true).contains("all matching nodes were already frozen"));
    }
}
