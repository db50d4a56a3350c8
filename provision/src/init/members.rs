//! What a machine asks of the members before it has an agent, and tells them.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context as _, Error, Result};
use kraken_client::{Answer, Client, Settings};
use kraken_engine::model::id::Name;
use kraken_identity::token::{JoinToken, Seed};
use serde::{Deserialize as _, Serialize};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::Arguments;
use crate::{
    image::cpio,
    protocol::{CA_FIELD, Claim, Inventory, Progress, SETUP_FIELD, ScoutOrder, Setup, TOKEN_FILE},
};

/// Where the files of the node wait until the root file system is there.
const FILES: &str = "/run/kraken-files.json";
/// The join token with which the agent enrols.
const JOIN_TOKEN: &str = "/run/kraken-join.token";
/// How long is waited for a link to come up, and for members to have a leader.
const PATIENCE: Duration = Duration::from_mins(5);
/// How long a boot waits until its progress is heard.
const REPORT_MAX: Duration = Duration::from_secs(3);

/// The members, of which any may answer.
pub(super) struct Members {
    client: Client,
    mac: String,
}

impl Members {
    pub(super) fn of(arguments: &Arguments) -> Result<Self> {
        let urls: Vec<String> =
            arguments.get("servers")?.split(',').map(|at| format!("http://{at}")).collect();
        let settings =
            Settings { patience: PATIENCE, unreachable_patience: PATIENCE, ..Settings::default() };
        Ok(Self { client: Client::with(&urls, settings)?, mac: arguments.get("mac")?.to_owned() })
    }

    async fn post(
        &self,
        what: &str,
        body: &impl Serialize,
    ) -> Result<Answer, kraken_client::Error> {
        self.client.raw_post(&format!("/boot/{}/{what}", self.mac), &json!(body)).await
    }

    /// Spends the token of this boot, and keeps the files that it is given for that.
    pub(super) async fn claim(&self, arguments: &Arguments) -> Result<()> {
        let seed = Seed::generate().map_err(Error::msg)?;
        let public = seed.public().map_err(Error::msg)?;
        let claim = Claim {
            token: self.token().await?,
            level: kraken_engine::store::LEVEL,
            nonce: public.to_string(),
            image: arguments.get("image")?.to_owned(),
            spec: arguments.get("spec")?.to_owned(),
        };
        let answer = self.post("claim", &claim).await?;
        if let Some(Ok(ca)) = answer.json::<serde_json::Value>()?[CA_FIELD].as_str().map(str::parse)
        {
            keep(
                JOIN_TOKEN,
                JoinToken { id: Name::constant(&public.short()), seed, ca }.to_string().as_bytes(),
            )?;
        }
        keep(FILES, &answer.body)
    }

    /// The token that the loader has fetched. An image switch has no loader, so it is fetched here.
    async fn token(&self) -> Result<String> {
        if let Ok(token) = fs::read_to_string(TOKEN_FILE) {
            return Ok(token);
        }
        let begun = Instant::now();
        let archive = loop {
            match self.client.raw_get(&format!("/boot/{}/token", self.mac)).await {
                // It is refused until the members know that the previous agent is gone.
                Err(_) if begun.elapsed() < PATIENCE => sleep(Duration::from_secs(1)).await,
                answer => break answer?.body,
            }
        };
        let mut archive = cpio::Reader::new(&*archive);
        archive.next_entry()?;
        Ok(io::read_to_string(archive)?)
    }

    /// Says how far the boot is, which goes on whether or not that is heard.
    pub(super) async fn report(&self, progress: &Progress) {
        drop(timeout(REPORT_MAX, self.post("progress", progress)).await);
    }

    pub(super) async fn inventory(&self, inventory: &Inventory) -> Result<ScoutOrder> {
        Ok(self.post("inventory", inventory).await?.json()?)
    }
}

/// Reads the answer to the claim, and deletes the stored copy.
pub(super) fn take_setup() -> Result<Setup> {
    let answer: serde_json::Value =
        serde_json::from_slice(&fs::read(FILES).context(FILES)?).context(FILES)?;
    fs::remove_file(FILES).context(FILES)?;
    answer.get(SETUP_FIELD).map_or_else(|| Ok(Setup::default()), Setup::deserialize).context(FILES)
}

fn keep(file: &'static str, bytes: &[u8]) -> Result<()> {
    let kept = File::options().write(true).create_new(true).mode(0o600).open(file);
    kept.and_then(|mut kept| kept.write_all(bytes)).context(file)
}

/// The file of the agent's join token, if its cluster has security.
pub fn token_file() -> Option<PathBuf> {
    Some(PathBuf::from(JOIN_TOKEN)).filter(|file| file.exists())
}
