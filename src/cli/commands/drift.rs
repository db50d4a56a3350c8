//! `kraken drift`.

use std::collections::BTreeMap;

use kraken_client::{Client, TargetsQuery};
use kraken_types::view::site::DriftView;

use crate::{
    cli::selection::NodeArgs,
    exit::{Exit, Failure},
    terminal::{
        console::Console,
        output::{Format, Output, json, lines, yaml},
    },
};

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
        let drift = client
            .drift(&self.nodes.optional()?.map_or(TargetsQuery::All, |it| it.targets()))
            .await?;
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

fn format_drift(drift: &DriftView) -> String {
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
