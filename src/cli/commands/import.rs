//! `kraken import`: translates what another system manages.

mod ansible;
mod krake;

use std::path::PathBuf;

use anyhow::Context as _;
use kraken_engine::plan::catalog::Catalog;
use kraken_manifest::import::{BOOT_LABEL, Format, import};

use super::validate::built_in_modules;
use crate::{
    exit::Failure,
    paths,
    remote::fleet::Servers,
    runtime::on_tokio,
    terminal::{console::Console, output::yaml},
};

/// Import from Ansible, Warewulf, xCAT, a spreadsheet, Kadende or Krake
///
/// Files are translated into manifests, which needs no cluster. What cannot be translated is listed
/// on standard error. Passwords are never printed.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    source: Source,
}

#[derive(Debug, clap::Subcommand)]
enum Source {
    Ansible(ansible::Args),
    /// Print nodes and profiles for nodes.conf of Warewulf 4
    Warewulf(Input),
    /// Print nodes and profiles for the output of `lsdef -z -t node,group,network`
    Xcat(Input),
    /// Print nodes for a table with columns such as name, mac, ip and bmc
    Csv(Input),
    /// Print groups and providers for a cluster configuration of Kadende
    Kadende(Input),
    Krake(krake::Args),
}

#[derive(Debug, clap::Args)]
struct Input {
    /// The file, or - for standard input
    file: PathBuf,
}

impl Args {
    pub(crate) fn run(self, servers: &Servers, console: &Console) -> Result<(), Failure> {
        match self.source {
            Source::Ansible(args) => args.run(&catalog()?, console),
            Source::Warewulf(input) => input.nodes(Format::Warewulf, console),
            Source::Xcat(input) => input.nodes(Format::Xcat, console),
            Source::Csv(input) => input.nodes(Format::Csv, console),
            Source::Kadende(input) => input.groups(console),
            Source::Krake(args) => on_tokio(async {
                let client = servers.connect()?.on_warning(console.warning_printer());
                Box::pin(args.run(&client, console)).await
            }),
        }
    }
}

fn catalog() -> Result<Catalog, Failure> {
    let modules = built_in_modules(<_>::default())?;
    Ok(Catalog::build(&modules).ok().context("the built-in modules conflict")?)
}

impl Input {
    fn nodes(&self, format: Format, console: &Console) -> Result<(), Failure> {
        let (catalog, bytes) = (catalog()?, paths::bytes(&self.file)?);
        let imported = import(format, &bytes, &catalog, kraken_modules::check);
        let imported = imported.map_err(|why| Failure::failed(why).within(self.file.display()))?;
        for document in &imported.documents {
            console.print(format!("---\n{}", yaml(document)?))?;
        }
        for skipped in &imported.skipped {
            console.note(format!("not translated: {skipped}"));
        }
        for (name, line) in &imported.secrets {
            let place = line.map_or_default(|line| format!(", see line {line}"));
            console.note(format!(
                "next: kraken secret set {name}  # USER:PASSWORD of the BMCs{place}"
            ));
        }
        for image in &imported.images {
            console.note(format!("next: kraken image add {image} ROOT --init systemd"));
        }
        if !imported.images.is_empty() {
            console.note(format!(
                "next: add the label {BOOT_LABEL} to the nodes that Kraken may restart"
            ));
        }
        Ok(())
    }

    fn groups(&self, console: &Console) -> Result<(), Failure> {
        let imported = kraken_manifest::kadende::import(&paths::bytes(&self.file)?);
        let imported = imported.map_err(|why| Failure::failed(why).within(self.file.display()))?;
        for document in &imported.documents {
            console.print(format!("---\n{}", yaml(document)?))?;
        }
        imported.notes.iter().for_each(|note| console.note(note));
        Ok(())
    }
}
