//! `kraken discoveries`: machines that have asked to boot and that no node describes.

use kraken_client::{Client, ListQuery};
use kraken_engine::model::{boot::DISCOVERY_KIND, natural::natural};
use kraken_provision::protocol::Inventory;
use kraken_types::view::ObjectView;
use serde::{Deserialize as _, Serialize};
use serde_json::Value as Json;

use crate::{
    exit::Failure,
    terminal::{
        console::Console,
        output::{Format, Output, json, lines, yaml},
        table::{table, text},
    },
};

/// List unknown machines that have tried to boot from the network
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The order
    #[arg(long, value_name = "BY", default_value = "mac")]
    sort: Order,
    #[command(flatten)]
    output: Output,
}

/// By what machines are put in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Order {
    /// The address of the network card
    Mac,
    /// The switch, then the port there
    Port,
    /// The serial number
    Serial,
    /// When they were first seen: switch them on one after the other
    Seen,
}

/// One machine.
#[derive(Debug, Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Discovered {
    /// The address of its card, with hyphens.
    pub(super) name: String,
    pub(super) first_seen: String,
    /// The address that it has of the pool, as a node's card has one; null without.
    pub(super) ip: Json,
    pub(super) inventory: Inventory,
}

impl Discovered {
    /// All of them, in an order.
    pub(super) async fn all(client: &Client, order: Order) -> Result<Vec<Self>, Failure> {
        let wanted = ListQuery { view: Some("cfg".to_owned()), ..ListQuery::default() };
        let found = client.get_objects(DISCOVERY_KIND, &wanted).await?.items;
        let mut all: Vec<Self> = found.into_iter().map(Self::of).collect();
        all.sort_by(|one, other| {
            let [one, other] = [one, other].map(|found| found.key(order).unwrap_or_default());
            // Hexadecimal digits and times are in order as they stand.
            if matches!(order, Order::Mac | Order::Seen) {
                one.cmp(&other)
            } else {
                natural(&one, &other)
            }
        });
        Ok(all)
    }

    fn of(object: ObjectView) -> Self {
        let cfg = object.cfg.unwrap_or_default();
        let inventory = Inventory::deserialize(&cfg["inventory"]).unwrap_or_default();
        Self { name: object.name, first_seen: object.created, ip: cfg["ip"].clone(), inventory }
    }

    /// What gives it its place in an order, if it has reported that.
    pub(super) fn key(&self, order: Order) -> Option<String> {
        let Inventory { switch, port, serial, .. } = &self.inventory;
        match order {
            Order::Mac => Some(self.name.clone()),
            Order::Port => Some(format!("{} {}", switch.as_ref()?, port.as_ref()?)),
            Order::Serial => serial.clone(),
            Order::Seen => Some(self.first_seen.clone()),
        }
    }

    fn row(&self) -> [String; 9] {
        let found = &self.inventory;
        let counted = |things: &[String]| found.image.as_ref().map(|_| things.len().to_string());
        [
            Some(self.name.clone()),
            self.ip["ip"].as_str().map(str::to_owned),
            found.serial.clone(),
            self.key(Order::Port),
            found.bmc.clone(),
            found.cpus.map(|cpus| cpus.to_string()),
            found.memory_bytes.map(|bytes| format!("{} MiB", bytes >> 20)),
            counted(&found.disks),
            counted(&found.gpus),
        ]
        .map(Option::unwrap_or_default)
    }
}

impl Args {
    /// Lists them.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let all = Discovered::all(client, self.sort).await?;
        console.print(match self.output.output {
            Format::Json => json(&all)?,
            Format::Yaml => yaml(&all)?,
            Format::Name => lines(all.iter().map(|found| &found.name)),
            Format::Table | Format::Wide if all.is_empty() => {
                console.note(
                    "no unknown machine has contacted a member that has boot.discover = true",
                );
                return Ok(());
            }
            format @ (Format::Table | Format::Wide) => {
                let mut rows = table([
                    "MAC", "ADDRESS", "SERIAL", "PORT", "BMC", "CPUS", "MEMORY", "DISKS", "GPUS",
                ]);
                for found in &all {
                    rows.row(found.row().map(text));
                }
                rows.render(console.look_of(format))
            }
        })
    }
}
