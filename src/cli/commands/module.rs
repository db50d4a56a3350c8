//! `kraken module`: what modules declare: what there is, and what operators add and remove at run
//! time.

mod convert;
mod logs;
pub(super) mod new;
mod programs;
mod trial;

use std::path::PathBuf;

use clap::Subcommand;
use kraken_client::Client;
use kraken_engine::model::program::kind_manifest;
use kraken_modules::Plugins;
use serde_json::Value as Json;

use super::graph::Check;
use crate::cli::manifests::Manifests;
use crate::{
    cli::complete,
    exit::Failure,
    package::file_of,
    terminal::{
        console::Console,
        look::Look,
        output::{Format, Output, json, lines, yaml},
        table::{self, text},
    },
};

/// Create, test and manage modules
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

/// What to do with modules.
#[derive(Debug, Subcommand)]
enum Verb {
    /// List the modules, and the running versions of module programs
    List {
        #[command(flatten)]
        output: Output,
    },
    New(new::Args),
    /// Check the declarations of a module, without a server
    Check {
        /// Its folder, or a file with declarations
        #[arg(default_value = ".")]
        folder: PathBuf,
    },
    Test(trial::Args),
    /// Add a module to the fleet, or update it to this version
    Add {
        /// Its folder, with module.yaml and the program
        #[arg(required_unless_present = "file", conflicts_with = "file")]
        folder: Option<PathBuf>,
        /// A file with declarations, YAML or JSON; - is standard input
        #[arg(short, long, value_name = "FILE")]
        file: Option<PathBuf>,
    },
    Logs(logs::Args),
    Convert(convert::Args),
    /// Generate an actix actor from hpc/kraken's module.yaml
    #[command(alias = "gen")]
    Generate(super::generate::Args),
    /// Regenerate an actor after a change of module.yaml, and keep your code
    Update(super::generate::Args),
    /// Stop the program of a module, and remove its declarations
    Remove {
        /// Its name
        #[arg(add = complete::modules())]
        name: String,
        /// Also remove a built-in module of an earlier release that this release lacks
        #[arg(long)]
        force: bool,
    },
}

impl Args {
    /// Shows or changes.
    pub(crate) async fn run(
        self,
        plugins: Plugins,
        client: &Client,
        console: &Console,
    ) -> Result<(), Failure> {
        match self.verb {
            Verb::New(args) => args.run(console),
            Verb::List { output } => {
                let modules = client.get_modules().await?.items;
                console.print(render(&modules, output.output, console.look())?)?;
                let has_programs =
                    modules.iter().any(|module| module["name"] == kind_manifest().module);
                if has_programs && matches!(output.output, Format::Table | Format::Wide) {
                    console
                        .print(format!("\n{}", programs::table(client, console.look()).await?))?;
                }
                Ok(())
            }
            Verb::Check { folder } => Check::of(folder).run(client, console).await,
            Verb::Test(args) => args.run(plugins, console).await,
            Verb::Logs(args) => args.run(client, console).await,
            Verb::Generate(args) | Verb::Update(args) => args.module(console),
            Verb::Convert(args) => args.run(console),
            Verb::Add { folder, file } => {
                let manifests =
                    Manifests::build(&file_of(&folder.or(file).unwrap_or_default())).await?;
                let versions = manifests.versions(client).await;
                let written = client.add_modules(manifests.bundle.text.clone()).await;
                let written = written.map_err(|error| manifests.failure(error))?;
                versions.iter().try_for_each(|line| console.print(line))?;
                console.print(format!("declared at revision {}", written.revision))
            }
            Verb::Remove { name, force } => {
                let written = client.withdraw_module(&name, force).await?;
                if client
                    .get_modules()
                    .await?
                    .items
                    .iter()
                    .any(|it| it["name"] == name && it["added"] == true)
                {
                    console.print(format!(
                        "its program is removed at revision {}",
                        written.revision
                    ))?;
                    console.note(format!(
                        "its declarations stay while objects have its paths. Unset them, for \
                         example with kraken set NODES PATH- modules/{name}-, and remove it again"
                    ));
                    return Ok(());
                }
                console.print(format!("withdrawn at revision {}", written.revision))
            }
        }
    }
}

fn render(modules: &[Json], format: Format, look: Look) -> Result<String, Failure> {
    let word = |module: &Json, key: &str| module[key].as_str().unwrap_or_default().to_owned();
    let count = |module: &Json, key: &str| module[key].as_array().map_or(0, Vec::len);
    match format {
        Format::Json => return json(&modules),
        Format::Yaml => return yaml(&modules),
        Format::Name => return Ok(lines(modules.iter().map(|module| word(module, "name")))),
        Format::Table | Format::Wide => {}
    }
    let mut rows = table::table(["NAME", "FROM", "PATHS", "MUTATIONS", "DOC"]);
    for module in modules {
        let from = if module["added"] == true { "operator" } else { "release" };
        rows.row([
            text(word(module, "name")),
            text(from),
            text(count(module, "paths")),
            text(count(module, "mutations")),
            text(word(module, "doc")),
        ]);
    }
    Ok(rows.render(look))
}
