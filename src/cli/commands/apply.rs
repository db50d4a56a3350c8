//! `kraken apply`: creates or updates what manifests declare, all of it or nothing.

use std::path::PathBuf;

use kraken_client::{ApplyQuery, Client, Error};
use kraken_manifest::state_file;
use kraken_types::view::{
    plan::{DryRun, Kind},
    write::Written,
};

use super::{plan, set::report, side_effects};
use crate::{
    cli::{
        checkout::{self, Checkout},
        manifests::{Manifests, SetArgs},
    },
    exit::Failure,
    terminal::{console::Console, output::Output, risk::Risk},
};

/// Create or update the objects in files and folders, in one transaction
///
/// A path that the file leaves out is removed from the desired state: a service keeps running, but
/// is no longer supervised. Use --plan to see first what would be added, changed and removed.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct Args {
    /// A YAML or JSON file, a folder of them, or - for standard input; may be repeated
    #[arg(short, long, value_name = "FILE", required = true)]
    file: Vec<PathBuf>,
    /// Write only if the desired state is still at this revision
    #[arg(long, value_name = "REVISION")]
    expect: Option<u64>,
    #[command(flatten)]
    set: SetArgs,
    /// A note for the history, which also records the git commit of the files
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// Do not ask before pruning, or before something is stopped or removed as a side effect
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    removal: side_effects::Removal,
    /// Skip the stages of policies, as in an emergency
    #[arg(long)]
    now: bool,
    /// Apply a git checkout although it lacks a commit that was applied before
    #[arg(long)]
    allow_stale: bool,
    /// Show the plan, and change nothing
    #[arg(long)]
    plan: bool,
    /// Split a change that is too large for one transaction into several
    #[arg(long, conflicts_with_all = ["plan", "expect", "set_name"])]
    parts: bool,
}

/// Lists what would be pruned, and asks unless `yes` is given. What was confirmed is then only
/// written if Cfg has not moved.
fn confirm(
    plan: &DryRun,
    yes: bool,
    how: &mut ApplyQuery,
    console: &Console,
) -> Result<(), Failure> {
    let pruned: Vec<_> = plan.objects.iter().filter(|it| it.change == Kind::Delete).collect();
    for object in &pruned {
        console.note(format!("prune {}", object.object));
    }
    how.prune = !pruned.is_empty();
    if yes || !how.prune {
        return Ok(());
    }
    how.expect.get_or_insert(plan.revision);
    console.confirm(Risk::Irreversible { question: "Delete them?", action: "prune" }).map(drop)
}

impl Args {
    /// Applies.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let client = &client.urgent(self.now).removing(self.removal.remove);
        let (manifests, mut how) = (Manifests::read_for(&self.file, self.parts)?, self.set.query());
        checkout::require_complete(&self.file, &manifests.bundle)?;
        manifests.warn(console);
        let (text, named) = (&manifests.bundle.text, |error| manifests.failure(error));
        how.expect = self.expect;
        how.note.clone_from(&self.note);
        if let Some(checkout) = Checkout::of(&self.file, &manifests.bundle, console) {
            if self.plan {
                checkout.warn_if_stale(client, console).await;
            } else if self.allow_stale {
                how.checkout = Some(checkout.for_write(None));
            } else {
                let version = checkout.require_current(client).await?;
                how.checkout = Some(checkout.for_write(Some(version)));
            }
            how.note = Some(checkout.note(self.note.as_deref()));
        } else if !self.plan && !self.allow_stale {
            checkout::require_readable(&self.file, client).await?;
        }
        if self.plan {
            let plans = client.plan_set(text, &how).await.map_err(named)?;
            return plan::show(plans, Output::default(), "kraken apply -f FILE", console, named)
                .await;
        }
        if self.parts {
            return Self::in_parts(&manifests, &how, client, console).await;
        }
        self.at_once(&manifests, how, client, console).await
    }

    async fn at_once(
        &self,
        manifests: &Manifests,
        mut how: ApplyQuery,
        client: &Client,
        console: &Console,
    ) -> Result<(), Failure> {
        let (text, named) = (&manifests.bundle.text, |error| manifests.failure(error));
        if how.prune {
            let plan =
                client.plan_set(text, &how).await.map_err(named)?.whole().await.map_err(named)?;
            confirm(&plan, self.yes, &mut how, console)?;
        }
        // The question about pruning has covered the side effects.
        if let Some(planner) = side_effects::planner(client, self.yes || how.prune, console) {
            let plan = async || side_effects::whole(planner.plan_set(text, &how).await).await;
            side_effects::confirm(plan, console).await?;
        }
        manifests.upload(client, console).await?;
        let versions = manifests.versions(client).await;
        let written = client.apply_set(text, &how).await.map_err(named)?;
        versions.iter().try_for_each(|line| console.print(line))?;
        console.print(told(&written))
    }

    async fn in_parts(
        manifests: &Manifests,
        how: &ApplyQuery,
        client: &Client,
        console: &Console,
    ) -> Result<(), Failure> {
        let parts = state_file::parts(&manifests.bundle.text);
        let parts = parts.map_err(|why| manifests.within(Failure::usage(why)))?;
        manifests.upload(client, console).await?;
        let of = parts.len();
        for (number, part) in (1..).zip(parts) {
            let named = |error: Error| {
                let failure = manifests.within(error.into());
                failure.hint(format!("{} of {of} parts are written; the rest is not", number - 1))
            };
            let written = client.apply_set(&part, how).await.map_err(named)?;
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
