//! `kraken rollback`: brings back what was asked at an older revision, in one write.

use kraken_client::{Client, WriteQuery};

use super::{freeze::Targets, plan, set::report};
use crate::{
    exit::Failure,
    terminal::{console::Console, output::Output},
};

/// Restore the desired state of an earlier revision, in one transaction
#[derive(Debug, clap::Args)]
// Made of itself the line has what is required of a group first, though it is read last.
#[command(override_usage = "kraken rollback [OPTIONS] <TO> <NODES|--all>")]
pub(crate) struct Args {
    /// The revision to go back to
    to: u64,
    #[command(flatten)]
    targets: Targets,
    /// Write only if the desired state is still at this revision
    #[arg(long, value_name = "REVISION")]
    expect: Option<u64>,
    /// A note for the history
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// Do not ask before resources are stopped or removed
    #[arg(short, long)]
    yes: bool,
    /// Skip the stages of policies, as in an emergency
    #[arg(long)]
    now: bool,
    /// Show the plan, and change nothing
    #[arg(long)]
    plan: bool,
}

impl Args {
    /// Rolls back.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let client = &client.urgent(self.now);
        let how = WriteQuery { expect: self.expect, note: self.note, ..WriteQuery::default() };
        let targets = self.targets.query(client).await?;
        if self.plan {
            let plans = client.plan_rollback(self.to, &targets, &how).await?;
            let command = "the same without --plan, with";
            return plan::show(plans, Output::default(), command, console, Failure::from).await;
        }
        if let Some(planner) = super::side_effects::planner(client, self.yes, console) {
            let plan = async || {
                super::side_effects::whole(planner.plan_rollback(self.to, &targets, &how).await)
                    .await
            };
            super::side_effects::confirm(plan, console).await?;
        }
        let written = client.rollback(self.to, &targets, &how).await?;
        console.print(report(&written))
    }
}
