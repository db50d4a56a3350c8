//! `kraken apply`: creates or updates what manifests declare, all of it or nothing.

use std::path::PathBuf;

use kraken_client::{Client, Error, WriteQuery};
use kraken_manifest::state_file;
use kraken_types::view::write::Written;

use super::{plan, set::report};
use crate::{
    exit::Failure,
    package::Package,
    paths,
    terminal::{console::Console, output::Output},
};

/// Creates or updates what a file declares, all of it or nothing
///
/// A path of an object that the file leaves out is no longer asked for: what runs goes on, and is
/// no longer watched over. To see beforehand what a file would add, change and take away: --plan.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    source: Source,
    /// Shows what would be done, and does nothing
    #[arg(long)]
    plan: bool,
    /// Writes what is too much for one write in several: each is all or nothing
    #[arg(long, conflicts_with_all = ["plan", "expect"])]
    parts: bool,
}

/// Where manifests come from.
#[derive(Debug, clap::Args)]
pub(crate) struct Source {
    /// The file, YAML or JSON; - is standard input
    #[arg(short, long, value_name = "FILE")]
    pub(super) file: PathBuf,
    /// Only if Cfg is still at this revision
    #[arg(long, value_name = "REVISION")]
    pub(super) expect: Option<u64>,
}

impl Source {
    /// Reads them.
    pub(super) fn read(&self) -> Result<String, Failure> {
        self.package()?.body(None)
    }

    /// The file, with the programs that it declares.
    pub(super) fn package(&self) -> Result<Package, Failure> {
        let text =
            if self.file.to_str() == Some("-") { paths::input() } else { paths::text(&self.file) };
        Ok(Package::among(text?, &self.file))
    }

    /// Puts the file's name before what is wrong in it.
    pub(super) fn named(&self, error: Error) -> Failure {
        let is_of_file = matches!(error.code(), Some("bad_body" | "invalid"));
        let is_too_much = matches!(error.code(), Some("too_many" | "body_too_large"));
        let mut failure = Failure::from(error);
        if is_too_much {
            failure =
                failure.hint("`kraken apply --parts` writes it in several, one after the other");
        }
        if is_of_file { failure.within(self.file.display()) } else { failure }
    }
}

impl Args {
    /// Applies.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let package = self.source.package()?;
        let manifests = package.body(None)?;
        if self.plan {
            let named = |error| self.source.named(error);
            let plans = client.plan(manifests).await.map_err(named)?;
            let output = Output::default();
            return plan::show(plans, output, "kraken apply -f FILE", console, named).await;
        }
        if self.parts {
            return self.in_parts(&manifests, client, console).await;
        }
        let versions = package.versions(client).await;
        let how = WriteQuery { expect: self.source.expect, ..WriteQuery::default() };
        let written =
            client.apply(manifests, &how).await.map_err(|error| self.source.named(error))?;
        versions.iter().try_for_each(|line| console.print(line))?;
        console.print(told(&written))
    }

    async fn in_parts(
        &self,
        manifests: &str,
        client: &Client,
        console: &Console,
    ) -> Result<(), Failure> {
        let parts = state_file::parts(manifests);
        let parts = parts.map_err(|why| Failure::usage(why).within(self.source.file.display()))?;
        let of = parts.len();
        for (number, part) in (1..).zip(parts) {
            let named = |error| {
                let failure = Failure::from(error).within(self.source.file.display());
                failure.hint(format!("{} of {of} parts are written; the rest is not", number - 1))
            };
            let written = client.apply(part, &WriteQuery::default()).await.map_err(named)?;
            console.print(told(&written))?;
        }
        Ok(())
    }
}

/// What an apply did, in one line.
fn told(written: &Written) -> String {
    let (revision, declared) = (written.revision, written.declared.join(", "));
    match (written.declared.len(), written.changed) {
        (0, _) => report(written),
        (_, 0) => format!("revision {revision}: {declared} declared"),
        _ => format!("{}, {declared} declared", report(written)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declarations_are_told_beside_objects() {
        let told = |changed, declared: &[&str]| {
            let declared = declared.iter().map(ToString::to_string).collect();
            told(&Written { revision: 7, changed, declared })
        };
        assert_eq!(told(0, &[]), "nothing to change; Cfg is at revision 7");
        assert_eq!(told(0, &["lamp", "door"]), "revision 7: lamp, door declared");
        assert_eq!(told(1, &["lamp"]), "revision 7: 1 object changed, lamp declared");
    }
}
