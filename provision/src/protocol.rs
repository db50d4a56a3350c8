//! What the first process of a machine and those who serve it say to each other, as JSON. Images
//! outlive releases: fields may be added here, with defaults, and never changed.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use hyper::Method;
use kraken_client::{Call, Client, Error, Settings};
use kraken_engine::model::{state::State, template::NodeEntry};
use kraken_types::blob::{Blob, Digest};
use serde::{Deserialize, Serialize};

use crate::image::object::Image;

/// Where the token of a boot is in the machine.
pub const TOKEN_FILE: &str = "/kraken.token";
/// Where the answer to a claim has the hash of the CA, beside the files, if the cluster has one.
pub const CA_FIELD: &str = "ca";

/// Spends the token of a boot.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Claim {
    /// The token.
    pub token: String,
    /// A random text, by which a repeated request is told from a second use.
    ///
    /// It is the public half of a join token that the machine has made for its agent.
    pub nonce: String,
    /// The image that the machine has booted.
    pub image: String,
    /// The digest of its arguments.
    pub spec: String,
    /// The feature level of the image's release. One that is too old gets no [`Setup`].
    pub level: u32,
}

/// Where the answer to a claim has the [`Setup`].
pub const SETUP_FIELD: &str = "setup";

/// What a machine configures itself from before its services start.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Setup {
    /// The part of the node's Cfg that applies at boot.
    pub cfg: State,
    /// All nodes, if a template lists them.
    pub nodes: Vec<NodeEntry>,
}

/// How far a machine is with its image.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Progress {
    /// How much it has of its root file system, in percent.
    pub fetched: Option<u8>,
    /// What has gone wrong.
    pub problem: Option<String>,
    /// It has everything, and starts its agent.
    pub is_ready: bool,
}

/// What a scout has found its machine to be.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Inventory {
    /// The image whose kernel the scout runs.
    pub image: Option<String>,
    /// The serial number.
    pub serial: Option<String>,
    /// Who made it.
    pub vendor: Option<String>,
    /// What they call it.
    pub model: Option<String>,
    /// The address of its BMC.
    pub bmc: Option<String>,
    /// The switch that it is plugged into.
    pub switch: Option<String>,
    /// The port there.
    pub port: Option<String>,
    /// The model of its first processor.
    pub cpu: Option<String>,
    /// How many processors are online.
    pub cpus: Option<i64>,
    /// The memory that the kernel manages.
    pub memory_bytes: Option<i64>,
    /// Its disks: name, size in bytes and model.
    pub disks: Vec<String>,
    /// Its network cards: name and MAC address.
    pub cards: Vec<String>,
    /// Its graphics processors: PCI address, vendor and device.
    pub gpus: Vec<String>,
}

/// The answer to an inventory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScoutOrder {
    /// The machine was accepted or forgotten, and is to boot again.
    pub reboot: bool,
}

/// The members and relays from which files are fetched, the nearest first.
#[derive(Debug, Clone)]
pub struct Mirrors {
    client: Client,
}

/// A chunk that is right.
#[derive(Debug)]
pub struct Fetched {
    /// Its bytes.
    pub bytes: Bytes,
    /// Why it did not come from the mirror that was asked first.
    pub detour: Option<String>,
}

impl Mirrors {
    /// Those at these addresses, `host:port`.
    pub fn new<'a>(addresses: impl IntoIterator<Item = &'a str>) -> Result<Self, Error> {
        let mut met = BTreeSet::new();
        let addresses = addresses.into_iter().filter(|address| met.insert(*address));
        let urls: Vec<String> = addresses.map(|address| format!("http://{address}")).collect();
        let settings = Settings { patience: Duration::ZERO, ..Settings::default() };
        Ok(Self { client: Client::with(&urls, settings)? })
    }

    /// The chunks of a file.
    pub async fn chunks(&self, file: &Digest) -> Result<Vec<Blob>, String> {
        let listed =
            async { self.client.raw_get(&format!("/boot/files/{file}/chunks")).await?.json() };
        listed.await.map_err(|error| error.to_string())
    }

    /// The files of an image. Only members know them.
    pub async fn image(&self, name: &str) -> Result<Image, Error> {
        self.client.raw_get(&format!("/boot/images/{name}")).await?.json()
    }

    /// A chunk of a file by its number, from the first mirror that has it right. `first` is the
    /// mirror to begin with, and becomes that one. A mirror that has it wrong is told so.
    pub async fn chunk(
        &self,
        file: &Digest,
        (number, chunk): (usize, &Blob),
        first: &mut usize,
    ) -> Result<Fetched, String> {
        let (path, servers) = (format!("/boot/files/{file}/{number}"), self.client.servers());
        let mut failures = Vec::new();
        for (index, server) in servers.iter().enumerate().cycle().skip(*first).take(servers.len()) {
            match self.client.download_from(index, &path).await {
                Ok(bytes) if Digest::of_bytes(&bytes) == chunk.digest => {
                    *first = index;
                    let detour = failures.first().map(|why| format!("{why}, now from {server}"));
                    return Ok(Fetched { bytes, detour });
                }
                Ok(_) => {
                    failures.push(format!("a chunk from {server} was corrupt"));
                    // If this is lost, the next machine says it.
                    drop(self.client.send_to(index, &Call::new(Method::POST, &path)).await);
                }
                Err(_) => failures.push(format!("cannot fetch a chunk from {server}")),
            }
        }
        Err(failures.join(", "))
    }
}
