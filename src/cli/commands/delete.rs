//! `kraken delete`: takes objects out of the fleet, all or nothing.

use std::path::PathBuf;

use kraken_client::{ApplyQuery, Client};
use kraken_engine::model::{
    id::Name,
    manifest::NODE_KIND,
    workload::{APPLICATION, CLUSTER, GROUP, PLACEMENT},
};
use kraken_types::view::{ObjectView, plan::Kind};
use serde_json::{Value as Json, json};

use super::set::report;
use crate::{
    cli::{
        complete,
        manifests::Manifests,
        selection::{Scope, Word},
    },
    exit::Failure,
    remote::{fleet, objects::Objects},
    terminal::{console::Console, output::quoted, risk::Risk},
};

/// Delete objects, after bringing them to their absent state
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct Args {
    /// The objects: n1, 'n[1-64,70]', @rack=r1, KIND NAME or KIND/NAME
    #[arg(value_name = "OBJECT", add = complete::which())]
    #[arg(required_unless_present_any = ["file", "selector"])]
    words: Vec<Word>,
    #[command(flatten)]
    scope: Scope,
    /// Delete the objects that this file or folder declares; may be repeated
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["words", "Scope"])]
    file: Vec<PathBuf>,
    /// Remove them at once, without stopping or cleaning up; a group's machines are still destroyed
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Skip the stages of policies, as in an emergency
    #[arg(long)]
    now: bool,
    /// Show what would be deleted and what would be kept, and delete nothing
    #[arg(long)]
    plan: bool,
}

impl Args {
    async fn delete_declared(&self, client: &Client, console: &Console) -> Result<(), Failure> {
        let (manifests, mut how) = (Manifests::read(&self.file)?, ApplyQuery::default());
        let (text, named) = (&manifests.bundle.text, |error| manifests.failure(error));
        (how.delete, how.force) = (true, self.force);
        let plan =
            client.plan_set(text, &how).await.map_err(named)?.whole().await.map_err(named)?;
        if self.plan {
            return super::plan::print_whole(&plan, console);
        }
        let deleted = plan.objects.iter().filter(|it| it.change == Kind::Delete);
        let deleted: Vec<&str> = deleted.map(|it| it.object.as_str()).collect();
        for object in &deleted {
            console.note(format!("delete {object}"));
        }
        if !self.yes && !plan.objects.is_empty() {
            let clusters = clusters_among(&deleted, client).await?;
            let question = "Delete them?";
            let risk = warn_about_clusters(&clusters, question, client, console).await;
            console.confirm(risk.unwrap_or(Risk::Requested { question }))?;
        }
        console.print(report(&client.apply_set(text, &how).await.map_err(named)?))
    }

    /// Deletes.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let client = &client.urgent(self.now);
        if !self.file.is_empty() {
            return self.delete_declared(client, console).await;
        }
        let (kind, which) = self.scope.objects(client, &self.words).await?;
        let kind = kind.as_str();
        let operation = |namespace: Option<&str>, name: &str| {
            let (op, force) = ("delete", self.force);
            json!({ "op": op, "kind": kind, "namespace": namespace, "name": name, "force": force })
        };
        let operations: Vec<Json> = if let Some(names) = which.names() {
            let namespace = which.namespace().map(Name::as_str);
            names.iter().map(|name| operation(namespace, name.as_str())).collect()
        } else {
            let found = Objects::find(client, kind, Some(&which)).await?.items;
            which.require_any(kind, &found)?;
            found.iter().map(|of| operation(of.namespace.as_deref(), &of.name)).collect()
        };
        if self.plan {
            let planned = super::adopt::plan(client, &json!({ "ops": operations })).await?;
            return super::plan::print_whole(&planned, console);
        }
        if [GROUP, APPLICATION].contains(&kind) && !self.yes {
            confirm(&operations, client, console).await?;
        }
        if kind == CLUSTER && !self.yes {
            let clusters = Objects::find(client, CLUSTER, Some(&which)).await?.items;
            if let Some(risk) = warn_about_clusters(&clusters, "Delete?", client, console).await {
                console.confirm(risk)?;
            }
        }
        if let Some(planner) = super::side_effects::planner(client, self.yes, console) {
            super::side_effects::confirm(
                async || super::adopt::plan(&planner, &json!({ "ops": operations })).await.ok(),
                console,
            )
            .await?;
        }
        match client.txn(&json!({ "ops": operations })).await {
            Ok(written) => {
                console.print(report(&written))?;
                if !self.force {
                    console.note(next(kind, &quoted(&which)));
                }
                Ok(())
            }
            Err(error) => {
                if error.code() == Some("no_such_object") {
                    let found = Objects::find(client, kind, Some(&which)).await?;
                    which.require(client, kind, &found).await?;
                }
                Err(error.into())
            }
        }
    }
}

/// What comes of it, and what to do where it does not.
fn next(kind: &str, names: &str) -> String {
    if kind == NODE_KIND {
        return format!(
            "a node is removed once it is observed to be absent; to wait for that: kraken wait \
             {names} --for deleted\nif it never attached or does not answer: kraken delete \
             {names} --force removes it now, whatever still runs there"
        );
    }
    let check =
        format!("it is removed once it is observed to be absent; check: kraken get {kind} {names}");
    // Force would not spare what these own.
    if [GROUP, APPLICATION].contains(&kind) {
        return check;
    }
    format!("{check}\nto remove it now, without any clean-up: kraken delete {kind} {names} --force")
}

/// Lists what goes along, and asks if there is somebody to ask.
async fn confirm(operations: &[Json], client: &Client, console: &Console) -> Result<(), Failure> {
    // What is wrong is told by the write itself.
    let Ok(planned) = super::adopt::plan(client, &json!({ "ops": operations })).await else {
        return Ok(());
    };
    let going: Vec<_> = planned
        .objects
        .iter()
        .filter(|it| it.change == Kind::Delete)
        .map(|it| it.object.as_str())
        .collect();
    if going.len() <= operations.len() {
        return Ok(());
    }
    console.note(format!(
        "{} objects go: {}{}",
        going.len(),
        going[..going.len().min(20)].join(", "),
        if going.len() > 20 { ", .." } else { "" }
    ));
    let placements = planned.objects.iter().filter(|it| it.object.starts_with("placement/"));
    placements.flat_map(|it| &it.plan.moves).for_each(|line| console.note(line));
    console.confirm(Risk::Requested { question: "Delete them?" }).map(drop)
}

/// The clusters among objects that are named as `kind/namespace/name`.
async fn clusters_among(objects: &[&str], client: &Client) -> Result<Vec<ObjectView>, Failure> {
    let names = objects.iter().filter_map(|it| it.strip_prefix(CLUSTER)?.strip_prefix('/'));
    let names: Vec<&str> = names.collect();
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let mut clusters = Objects::find(client, CLUSTER, None).await?.items;
    clusters.retain(|it| names.contains(&fleet::called(it).as_str()));
    Ok(clusters)
}

/// Lists the applications that a deletion moves and the servers that it destroys, and returns
/// the risk to confirm if there are any.
async fn warn_about_clusters(
    clusters: &[ObjectView],
    question: &'static str,
    client: &Client,
    console: &Console,
) -> Option<Risk> {
    if clusters.is_empty() {
        return None;
    }
    let (mut effects, mut destroys_servers) = (Vec::new(), false);
    let placements = match Objects::find(client, PLACEMENT, None).await {
        Ok(placements) => placements.items,
        Err(failure) => {
            let why = failure.words().unwrap_or_default();
            effects.push(format!("applications may have to move; cannot list them: {why}"));
            Vec::new()
        }
    };
    for cluster in clusters {
        let name = fleet::called(cluster);
        let hosted = placements
            .iter()
            .filter(|it| it.cfg.as_ref().is_some_and(|cfg| cfg["cluster"] == name));
        effects.extend(
            hosted.filter_map(|it| Some(format!("{} has to leave {name}", it.owner.as_ref()?))),
        );
        if cluster.cfg.as_ref().is_some_and(|cfg| cfg["tosca"].is_string()) {
            effects.push(format!("the servers of {name} are destroyed, with all their data"));
            destroys_servers = true;
        }
    }
    for effect in &effects {
        console.note(effect);
    }
    if destroys_servers {
        return Some(Risk::Irreversible { question, action: "destroy servers" });
    }
    (!effects.is_empty()).then_some(Risk::Requested { question })
}
