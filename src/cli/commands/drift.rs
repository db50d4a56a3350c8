//! `kraken drift`.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use kraken_actors::module::resource::STILL_RUNNING;
use kraken_client::{Client, TargetsQuery};
use kraken_engine::model::{id::Name, nodeset};
use kraken_types::view::site::DriftView;

use crate::{
    cli::selection::NodeArgs,
    exit::{Exit, Failure},
    terminal::{
        console::Console,
        output::{Format, Output, json, lines, yaml},
    },
};

/// How long nodes are asked again for checks that are still running.
const SLOW_CHECKS_TIMEOUT: Duration = Duration::from_mins(4);

/// Show how machines differ from their declared resources
///
/// It covers all nodes by default. Where you may run commands, the nodes compare now and send
/// diffs. Elsewhere their last reports are shown.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    nodes: NodeArgs,
    /// Exit with status 5 if a resource differs or is unknown
    #[arg(long)]
    exit_code: bool,
    #[command(flatten)]
    output: Output,
}

impl Args {
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let mut drift = client
            .drift(&self.nodes.optional()?.map_or(TargetsQuery::All, |it| it.targets()))
            .await?;
        complete(&mut drift, client).await?;
        console.print(match self.output.output {
            Format::Json => json(&drift)?,
            Format::Yaml => yaml(&drift)?,
            Format::Name => {
                lines(drift.items.iter().map(|it| format!("{} {}", it.nodes, it.resource)))
            }
            Format::Table | Format::Wide => format_drift(&drift),
        })?;
        for (why, nodes) in &drift.estimated {
            console.note(format!("{nodes}: as last reported: {why}"));
        }
        if self.exit_code && !(drift.items.is_empty() && drift.disconnected.is_empty()) {
            Err(Failure::silent(Exit::Differs))
        } else {
            Ok(())
        }
    }
}

/// Asks those nodes again whose checks are still running, and replaces their results.
pub(super) async fn complete(drift: &mut DriftView, client: &Client) -> Result<(), Failure> {
    let since = Instant::now();
    let names = |set: &str| nodeset::expand(set).unwrap_or_default();
    while since.elapsed() < SLOW_CHECKS_TIMEOUT {
        let open = drift.items.iter().filter(|it| it.error.as_deref() == Some(STILL_RUNNING));
        let open: BTreeSet<Name> = open.flat_map(|it| names(&it.nodes)).collect();
        if open.is_empty() {
            break;
        }
        let set = nodeset::fold(open.iter().map(Name::as_str));
        let later = client.drift(&TargetsQuery::Names(set)).await?;
        // What a node has not answered stays unknown.
        if !later.disconnected.is_empty() || !later.estimated.is_empty() {
            break;
        }
        for item in &mut drift.items {
            let all = names(&item.nodes);
            item.nodes =
                nodeset::fold(all.iter().filter(|it| !open.contains(*it)).map(Name::as_str));
        }
        drift.items.retain(|it| !it.nodes.is_empty());
        drift.items.extend(later.items);
    }
    Ok(())
}

pub(super) fn format_drift(drift: &DriftView) -> String {
    let mut groups = BTreeMap::<&str, Vec<String>>::new();
    for item in &drift.items {
        let text = item
            .error
            .as_ref()
            .map_or_else(|| item.differences.join("; "), |why| format!("unknown: {why}"));
        let group = groups.entry(&item.nodes).or_insert_with(|| vec![format!("{}:", item.nodes)]);
        group.push(format!("  {}: {text}", item.resource));
        group.extend(item.diff.iter().map(|line| format!("    {line}")));
    }
    match drift.nodes {
        _ if !groups.is_empty() => lines(groups.into_values().flatten()),
        _ if !drift.disconnected.is_empty() => {
            format!("no known drift; {} not connected", drift.disconnected)
        }
        1 => "no drift on 1 node".to_owned(),
        count => format!("no drift on {count} nodes"),
    }
}
