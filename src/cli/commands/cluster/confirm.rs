//! `kraken cluster confirm`: shows what a restored cluster would change, and lets it proceed.

use kraken_client::Client;
use kraken_types::view::cluster::RestoreView;

use crate::{
    exit::Failure,
    terminal::{console::Console, output::lines, printable::printable, risk::Risk},
};

/// What a restore or a recovery prints last.
pub(super) const NEXT_STEP: &str = "the cluster is frozen, and its tokens and logins are \
    disabled, until root on a member runs: kraken cluster confirm";

const TASKS: &str = "Tasks that the restored state lacks will be stopped; `kraken module logs \
    tasks NODE` names them.";
const DRIFT: &str = "`kraken drift` shows how files and other resources differ.";

/// Show what a restored cluster would change, and let it proceed
///
/// After a restore or a recovery, all objects are frozen, and the restored tokens and logins are
/// disabled. This command ends both, for all nodes at once; other freezes stay. Run it as root on a
/// member, after you have applied newer manifests and revoked what was revoked since the backup.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Show what would change, and change nothing
    #[arg(long)]
    plan: bool,
    /// Do not ask
    #[arg(short, long, conflicts_with = "plan")]
    yes: bool,
}

impl Args {
    /// Shows, asks and confirms.
    pub(super) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let review = client.restore_review().await?;
        if !review.pending {
            return console.print("no restore awaits confirmation");
        }
        console.print(describe(&review))?;
        if self.plan {
            return Ok(());
        }
        if !self.yes {
            let (question, action) = ("Confirm the restore?", "confirm the restore");
            console.confirm(Risk::Irreversible { question, action })?;
        }
        let revision = client.restore_confirm().await?.revision;
        console.print(format!("revision {revision}: the restore is confirmed"))
    }
}

fn describe(review: &RestoreView) -> String {
    let indented = |line: &String| format!("  {}", printable(line));
    let mut text = Vec::new();
    for (objects, steps) in &review.steps {
        text.push(format!("{objects}:"));
        text.extend(steps.iter().map(indented));
    }
    if text.is_empty() {
        text.push("No steps are planned.".to_owned());
    }
    if !review.disconnected.is_empty() {
        text.push(format!("Not connected, so more may change there: {}", review.disconnected));
    }
    text.extend([TASKS, DRIFT].map(str::to_owned));
    match review.credentials.as_deref() {
        None => text.push("Listing the restored credentials needs the verb audit.".to_owned()),
        Some([]) => {}
        Some(all) => {
            text.push("These give access again, even if they were revoked since:".to_owned());
            text.extend(all.iter().map(indented));
        }
    }
    lines(text)
}
