//! `kraken retry`: asks for another try now, of what backs off or is in quarantine.

use kraken_client::Client;

use super::{freeze::Targets, set::report};
use crate::{exit::Failure, remote::objects, terminal::console::Console};

/// Retry failed steps now, which ends backoff and quarantine
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    targets: Targets,
}

impl Args {
    /// Retries.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let written = client.retry(&self.targets.query(client).await?).await?;
        if let (0, Some(nodes)) = (written.changed, &self.targets.nodes()?) {
            objects::somebody(client, nodes).await?;
        }
        console.print(report(&written))
    }
}
