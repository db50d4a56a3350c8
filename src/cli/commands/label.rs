//! `kraken label`: sets and removes labels on many nodes at once, all or nothing.

use kraken_client::Client;
use kraken_engine::model::id::Name;
use serde_json::{Map, Value as Json, json};

use super::{
    operands::{self, Which},
    set::report,
    side_effects,
};
use crate::{
    cli::{complete, selection::Scope},
    exit::Failure,
    remote::{nodes::Nodes, objects},
    terminal::console::Console,
};

/// Set and remove labels of nodes, or of one other object
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The objects: n1, 'n[1-64]' or @rack=r1; or one object as KIND NAME or KIND/NAME
    #[arg(value_name = "OBJECT", add = complete::which())]
    which: String,
    /// The changes: label=value sets a label, and label- removes it
    #[arg(value_name = "LABEL=VALUE", required_unless_present = "selector")]
    #[arg(add = complete::labels())]
    labels: Vec<String>,
    #[command(flatten)]
    scope: Scope,
    /// Do not ask before something is stopped or removed as a side effect
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    removal: side_effects::Removal,
    /// Skip the stages of policies, as in an emergency
    #[arg(long)]
    now: bool,
    /// Show the plan, and change nothing
    #[arg(long)]
    plan: bool,
}

/// One label and what becomes of it.
#[derive(Debug, Clone)]
struct Label {
    name: Name,
    value: Option<String>,
}

impl std::str::FromStr for Label {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = |text: &str| Name::new(text).map_err(|error| error.to_string());
        match (text.split_once('='), text.strip_suffix('-')) {
            (Some((label, value)), _) => {
                Ok(Self { name: name(label)?, value: Some(value.to_owned()) })
            }
            (None, Some(label)) => Ok(Self { name: name(label)?, value: None }),
            (None, None) => Err("write label=value, or label- to remove it".to_owned()),
        }
    }
}

impl Args {
    /// Labels.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let client = &client.urgent(self.now).removing(self.removal.remove);
        let (which, labels) =
            operands::read(&self.scope, (&self.which, &self.labels), client).await?;
        let body = json!({ "ops": operations(&which, &labels)? });
        if self.plan {
            return super::plan::print_whole(&super::adopt::plan(client, &body).await?, console);
        }
        if let Some(planner) = side_effects::planner(client, self.yes, console) {
            let plan = async || super::adopt::plan(&planner, &body).await.ok();
            side_effects::confirm(plan, console).await?;
        }
        let written = match &which {
            Which::Nodes(_) => client.txn(&body).await?,
            Which::Object { kind, name } => {
                objects::about(client, (kind, name), client.txn(&body)).await?
            }
        };
        if let (0, Which::Nodes(nodes)) = (written.changed, &which) {
            objects::somebody(client, nodes).await?;
        }
        console.print(report(&written))
    }
}

fn operations(which: &Which, given: &[Label]) -> Result<Vec<Json>, Failure> {
    let mut labels = Map::new();
    for Label { name, value } in given {
        if labels.insert(name.to_string(), json!(value)).is_some() {
            return Err(Failure::usage(format!("{name} is given twice")));
        }
    }
    Ok(match which {
        Which::Object { kind, name } => {
            let namespace = name.split_once('/');
            let (namespace, name) =
                namespace.map_or((None, name.as_str()), |(of, name)| (Some(of), name));
            vec![json!({
                "op": "label", "kind": kind, "namespace": namespace, "name": name,
                "labels": labels,
            })]
        }
        Which::Nodes(Nodes::Selector(selector)) => {
            vec![json!({ "op": "label", "kind": "node", "selector": selector, "labels": labels })]
        }
        Which::Nodes(Nodes::Names(names)) => names
            .iter()
            .map(|name| json!({ "op": "label", "kind": "node", "name": name, "labels": labels }))
            .collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_one_operation_a_node_or_a_selector() {
        let labels: Vec<Label> =
            ["rack=r1", "role-"].iter().map(|text| text.parse().unwrap()).collect();
        let expected = json!({ "rack": "r1", "role": null });
        let nodes = |text: &str| Which::Nodes(text.parse().unwrap());
        let rack = Which::Object { kind: "rack".to_owned(), name: "default/r1".to_owned() };
        for (which, count) in [(nodes("n[1-3]"), 3), (nodes("@rack=r2"), 1), (rack, 1)] {
            let operations = operations(&which, &labels).unwrap();
            assert_eq!(operations.len(), count);
            assert!(operations.iter().all(|operation| operation["labels"] == expected));
        }
        let twice: Vec<Label> = ["rack=r1", "rack-"].map(|text| text.parse().unwrap()).into();
        let failure = operations(&nodes("n1"), &twice).unwrap_err();
        assert_eq!(failure.words().as_deref(), Some("rack is given twice"));
        assert!("rack".parse::<Label>().is_err());
        assert!("a b=1".parse::<Label>().is_err());
    }
}
