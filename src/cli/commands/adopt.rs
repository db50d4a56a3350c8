//! `kraken adopt`.

use std::time::Duration;

use anyhow::Context as _;
use kraken_client::Client;
use kraken_engine::model::id::Name;
use kraken_engine::model::workload::{GROUP, MACHINE};
use kraken_types::view::{ObjectView, plan::DryRun};
use serde_json::{Value as Json, json};
use tokio::time::{sleep, timeout};

use super::set::report;
use crate::{
    cli::selection::{Scope, Word},
    exit::Failure,
    remote::{fleet, objects},
    terminal::{console::Console, risk::Risk},
};

/// How long the command waits for the provider to list the adopted resource.
const LISTED_WITHIN: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Add an existing machine to a group as a further replica, without a restart
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The group: NAME, NAMESPACE/NAME or group/NAMESPACE/NAME
    group: Word,
    /// Its namespace [default: default]
    #[arg(short, long)]
    namespace: Option<Name>,
    /// The ID of the machine at the group's provider
    #[arg(long, value_name = "ID")]
    resource: String,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

/// What a transaction would do.
pub(super) async fn plan(client: &Client, txn: &Json) -> Result<DryRun, Failure> {
    let answer = client.raw_post("/v1/txn?dryRun=plan", txn).await?;
    Ok(serde_json::from_slice(&answer.body).context("cannot read the plan")?)
}

/// Warns unless the provider soon lists the resource of a machine, which is `NAMESPACE/NAME`.
async fn confirm_listing(client: &Client, console: &Console, machine: &str, id: &str) {
    let is_present = |it: ObjectView| json!(it.dsc)["presence"] == "PRESENT";
    let listed = async {
        while !client.get(MACHINE, machine).await.is_ok_and(is_present) {
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(LISTED_WITHIN, listed).await.is_err() {
        console.warning_printer()(&format!(
            "the provider has not listed {id} yet, and if the id is wrong, the group creates a \
             machine in its place; check: kraken why -k machine {machine}"
        ));
    }
}

impl Args {
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let scope = Scope::of_kind(GROUP, self.namespace.clone());
        let (_, called) = &scope.object(client, std::slice::from_ref(&self.group)).await?;
        let group = objects::about(client, (GROUP, called), client.get(GROUP, called)).await?;
        let (namespace, cfg) = (&group.namespace, json!(group.cfg));
        let name = format!(
            "{}-{:.64}",
            group.name,
            self.resource.replace(|it: char| !it.is_ascii_alphanumeric(), "-")
        );
        let size = cfg["size"].as_u64().max(cfg["sizeMin"].as_u64()).unwrap_or_default() + 1;
        // A size that counts on an outdated one would make the group destroy a machine.
        let unchanged = |key: &str| {
            let (test, value) =
                cfg.get(key).map_or(("is", json!("absent")), |it| ("value", it.clone()));
            json!({ "kind": GROUP, "namespace": namespace, "name": group.name,
                    "path": format!("/{key}"), test: value })
        };
        let txn = json!({
            "preconditions": [
                { "kind": MACHINE, "namespace": namespace, "name": name, "is": "absent" },
                unchanged("size"),
                unchanged("sizeMin"),
            ],
            "ops": [
                { "op": "put", "kind": MACHINE, "namespace": namespace, "name": name,
                  "owner": fleet::reference(&group), "cfg": { "adopts": self.resource } },
                { "op": "merge", "kind": GROUP, "namespace": namespace, "name": group.name,
                  "cfg": { "size": size } },
            ],
        });
        let is_it = |it: &Json| {
            it["cfg"]["provider"] == cfg["template"]["cfg"]["provider"]
                && [&it["cfg"]["adopts"], &it["dsc"]["resourceId"]].contains(&&json!(self.resource))
        };
        let machines = objects::Objects::find(client, MACHINE, None).await?.items;
        if let Some(holder) = machines.iter().find(|it| is_it(&json!(it))) {
            return Err(Failure::failed(format!(
                "{} is already {}",
                self.resource,
                fleet::reference(holder)
            )));
        }
        plan(client, &txn).await?;
        console.print(format!(
            "{} is tagged and becomes the machine {name}; the size becomes {size}",
            self.resource
        ))?;
        console.note("the group may destroy it when it is outdated or surplus");
        if !self.yes {
            console.confirm(Risk::Requested { question: "Adopt it?" })?;
        }
        console.print(report(&client.txn(&txn).await?))?;
        let machine = format!("{}/{name}", namespace.as_deref().unwrap_or_default());
        confirm_listing(client, console, &machine, &self.resource).await;
        Ok(())
    }
}
