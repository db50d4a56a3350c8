//! The options and the write that `kraken app` and `kraken kube` share.

use kraken_client::Client;
use kraken_engine::model::{id::Name, workload::APPLICATION};
use serde_json::{Value as Json, json};

use crate::{
    cli::{
        commands::{adopt, plan, set::report},
        selection::Word,
    },
    exit::{Exit, Failure},
    terminal::console::Console,
};

pub(super) fn read_pair(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=')
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .ok_or("write NAME=VALUE")
}

#[derive(Debug, clap::Args)]
pub(in crate::cli::commands) struct Constraints {
    /// A constraint on the labels of the place where it runs, such as 'location = DE'
    #[arg(short = 'L', long, value_name = "CONSTRAINT")]
    label_constraint: Vec<String>,
    /// A constraint on a metric of the place where it runs, such as 'load < 0.8'
    #[arg(short = 'M', long, value_name = "CONSTRAINT")]
    metric_constraint: Vec<String>,
}

impl Constraints {
    /// A Cfg with the constraints that were given.
    pub(in crate::cli::commands) fn cfg(&self) -> Json {
        let mut cfg = json!({});
        for (key, list) in
            [("labels", &self.label_constraint), ("metrics", &self.metric_constraint)]
        {
            if !list.is_empty() {
                cfg["constraints"][key] = json!(list);
            }
        }
        cfg
    }
}

#[derive(Debug, clap::Args)]
pub(in crate::cli::commands) struct Target {
    /// Its namespace in Kraken
    #[arg(short, long, default_value = "default")]
    pub(in crate::cli::commands) namespace: Name,
    /// A label to set; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = read_pair)]
    label: Vec<(String, String)>,
    /// Show the plan, and change nothing
    #[arg(long)]
    pub(in crate::cli::commands) plan: bool,
}

impl Target {
    /// The name in a word. A namespace in the word replaces the default one.
    pub(in crate::cli::commands) fn name(
        &mut self,
        kind: &str,
        word: &Word,
    ) -> Result<Name, Failure> {
        let (namespace, name) = word.single(kind)?;
        if let Some(namespace) = namespace.filter(|it| **it != self.namespace) {
            if self.namespace.as_str() != "default" {
                return Err(Failure::usage("the name and -n give different namespaces"));
            }
            self.namespace = namespace.clone();
        }
        Ok(name.clone())
    }

    /// The transaction that creates an object, or merges `cfg` into one that exists.
    pub(in crate::cli::commands) async fn txn(
        &self,
        client: &Client,
        (kind, name): (&str, &Name),
        cfg: Json,
        is_new: bool,
    ) -> Result<Json, Failure> {
        let called = format!("{}/{name}", self.namespace);
        match client.get(kind, &called).await {
            Ok(_) if is_new => {
                let remedy = if kind == APPLICATION {
                    "kraken app update"
                } else {
                    "kraken kube register --replace, or kraken kube update"
                };
                return Err(Failure::new(Exit::Refused, format!("{kind} {called} exists"))
                    .hint(format!("to change it: {remedy}")));
            }
            Err(error) if !is_new || error.code() != Some("no_such_object") => {
                return Err(error.into());
            }
            _ => {}
        }
        let naming = |mut item: Json| {
            (item["kind"], item["namespace"], item["name"]) =
                (json!(kind), json!(self.namespace), json!(name));
            item
        };
        let (is, op) = if is_new { ("absent", "put") } else { ("exists", "merge") };
        let labels: Json = self.label.iter().cloned().collect();
        let ops = [json!({ "op": op, "cfg": cfg }), json!({ "op": "label", "labels": labels })];
        Ok(json!({ "preconditions": [naming(json!({ "is": is }))], "ops": ops.map(naming) }))
    }

    /// Writes a transaction, or prints its plan. Returns whether it was written.
    pub(in crate::cli::commands) async fn commit(
        &self,
        txn: &Json,
        client: &Client,
        console: &Console,
    ) -> Result<bool, Failure> {
        if self.plan {
            return plan::print_whole(&adopt::plan(client, txn).await?, console).map(|()| false);
        }
        console.print(report(&client.txn(txn).await?)).map(|()| true)
    }
}
