//! `kraken resource`.

use clap::{Subcommand, value_parser};
use kraken_client::Client;
use kraken_engine::model::{id::Name, manifest::NODE_KIND};
use kraken_types::view::site::SavedView;

use crate::{
    cli::{complete, selection::name_of},
    exit::Failure,
    terminal::{
        console::Console,
        output::{Format, Output, json, lines, yaml},
        table,
    },
};

/// Characters of a value in the table.
const VALUE_CHARS_MAX: usize = 40;

/// List and restore the versions of a resource that a node has saved
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List what a resource was before Kraken changed it, or print one version
    Saved {
        #[command(flatten)]
        which: Which,
        #[command(flatten)]
        output: Output,
    },
    /// Write a saved version back; the original by default
    ///
    /// The resource must no longer be enforced. What it replaces is saved too.
    Restore(Which),
}

#[derive(Debug, clap::Args)]
struct Which {
    /// The node
    #[arg(value_parser = name_of::<Name>(NODE_KIND), add = complete::nodes())]
    node: Name,
    /// The resource, by its key or by what it controls: files/sshd or files/etc/ssh/sshd_config
    resource: String,
    /// The number of a version; 1 is the original
    #[arg(value_name = "VERSION", value_parser = value_parser!(u32).range(1..))]
    number: Option<u32>,
}

impl Args {
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let (Command::Saved { which, .. } | Command::Restore(which)) = &self.command;
        let (node, resource) = (which.node.as_str(), which.resource.trim_start_matches('/'));
        let Command::Saved { output, .. } = &self.command else {
            let number = which.number.unwrap_or(1);
            let identity = client.restore_saved(node, resource, number).await?.identity;
            return console.print(format!("restored version {number} of {identity} on {node}"));
        };
        let saved = client.saved(node, resource, which.number).await?;
        match (output.output, saved.versions.first().filter(|_| which.number.is_some())) {
            (Format::Json, _) => console.print(json(&saved)?),
            (Format::Yaml, _) => console.print(yaml(&saved)?),
            (Format::Name, _) => {
                console.print(lines(saved.versions.iter().map(|it| it.version.to_string())))
            }
            (_, Some(one)) => match &one.content {
                Some(content) => console.print_verbatim(content),
                None => console.print(yaml(&one.settings)?),
            },
            (format, None) => console.print(format_versions(&saved, console, format)),
        }
    }
}

fn format_versions(saved: &SavedView, console: &Console, format: Format) -> String {
    let (look, mut rows) =
        (console.look_of(format), table::table(["VERSION", "SAVED", "SETTINGS"]));
    for it in &saved.versions {
        let settings = it
            .settings
            .iter()
            .map(|(key, value)| format!("{key}={}", look.short(value, VALUE_CHARS_MAX)));
        rows.row(
            [it.version.to_string(), it.at.clone(), settings.collect::<Vec<_>>().join(", ")]
                .map(table::text),
        );
    }
    rows.render(look)
}
