//! `kraken cluster recover`: a quorum that has lost its majority for good goes on with one member.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use futures_util::{FutureExt as _, future::join_all};
use kraken_actors::registrar::IDENTITY_FOLDER;
use kraken_client::{Client, ClusterView, Credentials, Settings};
use kraken_engine::model::id::ClusterId;
use kraken_raft::{other_members, recover};
use kraken_tls::web::Roots;

use super::confirm::NEXT_STEP;
use crate::{
    cli::commands::diff::counted,
    daemon::{self, server::RAFT_FOLDER},
    exit::{Exit, Failure},
    remote::logins,
    terminal::console::Console,
};

/// How long another member may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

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
        let (cluster, others) = other_members(&data).await.context("nothing was changed")?;
        let asked = others.iter().map(|(name, url)| {
            has_leader(&self.data, cluster, url).map(move |it| it.then_some(name))
        });
        if let Some(name) = join_all(asked).await.into_iter().flatten().next() {
            let words = format!("nothing was changed, because {name} has a working quorum");
            let hint =
                "replace this member instead; see \"Recover an installed cluster\" in the manual";
            return Err(Failure::new(Exit::Refused, words).hint(hint));
        }
        let recovered = recover(&data).await.context("nothing was changed")?;
        console.print(format!(
            "cluster {:x} continues in epoch {} at revision {}, with {} as of revision \
             {}\nthe previous data is kept in {}\nstart this server, then let new members join it \
             with empty data folders\n{NEXT_STEP}",
            recovered.cluster.get(),
            recovered.epoch,
            recovered.revision,
            counted(recovered.objects),
            recovered.held,
            recovered.kept.display(),
        ))
    }
}

/// Whether a member says that it is ready, which needs no login. Its address may now be that of
/// another cluster, which shows by its CA, or by its id if it is open.
async fn has_leader(data: &Path, cluster: ClusterId, url: &str) -> bool {
    let mut credentials = Credentials::default();
    credentials.roots = Roots::read(&data.join(IDENTITY_FOLDER).join("ca.pem")).ok();
    let urls =
        if credentials.roots.is_some() { logins::with_tls(&[url]) } else { vec![url.to_owned()] };
    let (timeout, patience) = (ANSWER_WITHIN, Duration::ZERO);
    let settings = Settings { connect_timeout: timeout, timeout, patience, ..Settings::default() };
    let Ok(client) = Client::with_credentials(&urls, settings, credentials) else { return false };
    let is_other = |it: ClusterView| it.cluster != Some(cluster.get());
    client.ready().await.is_ok() && !client.cluster().await.is_ok_and(is_other)
}
