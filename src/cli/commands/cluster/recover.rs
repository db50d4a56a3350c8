//! `kraken cluster recover`: a quorum that has lost its majority for good goes on with one member.

use std::path::PathBuf;

use anyhow::Context as _;
use kraken_raft::recover;

use crate::{
    daemon::{self, server::RAFT_FOLDER},
    exit::{Exit, Failure},
    terminal::console::Console,
};

/// Make one member the whole quorum, after the others are lost permanently
///
/// Run it on the member's machine, with its server stopped. Its data continues in a new epoch.
/// Writes that only the lost members had are lost. Never start those members again with their old
/// data.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The data folder of the member (node.data)
    #[arg(long, value_name = "FOLDER")]
    data: PathBuf,
    /// Confirm that the other members are lost permanently
    #[arg(long)]
    others_are_lost: bool,
}

impl Args {
    /// Recovers.
    pub(super) async fn run(self, console: &Console) -> Result<(), Failure> {
        if !self.others_are_lost {
            let words = "members that are only disconnected would continue as a second quorum";
            let hint = "bring a majority back; if it is permanently lost, add --others-are-lost";
            return Err(Failure::new(Exit::Refused, words).hint(hint));
        }
        let data = self.data.join(RAFT_FOLDER);
        if !data.exists() {
            let words = format!("there is no member in {}", self.data.display());
            return Err(Failure::failed(words).hint("give its node.data"));
        }
        let _lock = daemon::lock(&self.data)?;
        let recovered = recover(&data).await.context("nothing was changed")?;
        console.print(format!(
            "cluster {:x} continues in epoch {} at revision {}, with {} objects as of revision \
             {}\nthe previous data is kept in {}\nstart this server, then let new members join it \
             with empty data folders\n",
            recovered.cluster.get(),
            recovered.epoch,
            recovered.revision,
            recovered.objects,
            recovered.held,
            recovered.kept.display(),
        ))
    }
}
