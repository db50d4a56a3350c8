//! `kraken validate`.

use std::path::PathBuf;

use kraken_engine::model::{command::PROPOSAL_BYTES_MAX, manifest::Manifest};
use kraken_manifest::offline;
use kraken_modules::Plugins;

use crate::{
    cli::manifests::{Manifests, SPLIT_ADVICE},
    exit::Failure,
    terminal::console::Console,
};

/// Check manifests, their sources and their templates, without a server
///
/// It knows the modules of this binary, and those that the manifests declare.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// YAML or JSON files, or folders of them
    #[arg(required_unless_present = "file")]
    paths: Vec<PathBuf>,
    /// A file or folder, as for apply
    #[arg(short, long, value_name = "FILE")]
    file: Vec<PathBuf>,
}

impl Args {
    pub(crate) fn run(self, plugins: Plugins, console: &Console) -> Result<(), Failure> {
        let manifests = Manifests::read(&[self.paths, self.file].concat())?;
        manifests.warn(console);
        let bundle = manifests.bundle;
        if bundle.text.len() > PROPOSAL_BYTES_MAX {
            console.note(format!(
                "warning: with its sources this is {} bytes, and one write takes at most \
                 {PROPOSAL_BYTES_MAX}; {SPLIT_ADVICE}",
                bundle.text.len()
            ));
        }
        match offline::validate(&bundle.text, built_in_modules(plugins)?, kraken_modules::check) {
            Ok(1) => console.print("1 object is valid"),
            Ok(count) => console.print(format!("{count} objects are valid")),
            Err(faults) => Err(Failure::failed(bundle.describe(&faults))),
        }
    }
}

/// What a member with these plugins declares.
pub(super) fn built_in_modules(plugins: Plugins) -> Result<Vec<Manifest>, Failure> {
    let (factories, mut modules) = plugins.assemble(|_| false).map_err(Failure::failed)?;
    modules.extend(factories.iter().map(|factory| factory.manifest().clone()));
    modules.extend([
        kraken_engine::store::policy::manifest(),
        kraken_actors::host::manifest(),
        kraken_http::old::manifest(),
    ]);
    Ok(modules)
}
