//! `kraken thaw`: takes back a freeze, in the words in which it was made.

use kraken_client::Client;

use super::{freeze::Targets, set::report};
use crate::{exit::Failure, terminal::console::Console};

/// Thaw nodes, named in the same way as when they were frozen
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    targets: Targets,
}

impl Args {
    /// Thaws.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let written = client.thaw(&self.targets.query(client).await?).await?;
        match (written.changed, self.targets.nodes()?) {
            (0, Some(_)) => {
                let revision = written.revision;
                let so = "no existing object was frozen by that alone";
                console.print(format!("revision {revision}: thawed; {so}"))
            }
            _ => console.print(report(&written)),
        }
    }
}
