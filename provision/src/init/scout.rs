//! The scout: what runs on a machine that no node describes. It reports what the machine is made
//! of, writes to no disk, joins nothing, and boots again once the machine is accepted.

use std::{collections::BTreeMap, convert::Infallible, net::Ipv4Addr, time::Duration};

use anyhow::Result;
use kraken_engine::model::{path::Path, value::Value};
use tokio::{
    process::Command,
    time::{sleep, timeout},
};

use super::{Agent, Arguments, Drivers, Members, busybox, lldp::Listener};
use crate::{image::IPMITOOL, protocol::Inventory};

const REPORT_INTERVAL: Duration = Duration::from_secs(3);
/// How long the BMC may take to say its address.
const BMC_MAX: Duration = Duration::from_secs(20);
/// Most disks, cards or graphics processors that are reported.
const LISTED_MAX: usize = 64;

/// Reports until the machine is to boot again.
pub(super) async fn run(
    arguments: &Arguments,
    card: &str,
    drivers: &mut Drivers,
    agent: &dyn Agent,
) -> Result<Infallible> {
    let members = Members::of(arguments)?;
    // Switches speak to a multicast address; not every card can hear all of those.
    drop(busybox(&["ifconfig", card, "allmulti"]));
    let mut switch = Listener::open();
    drivers.load("ipmi_devintf");
    let bmc = bmc().await;
    loop {
        // Disks appear when their controllers have found them.
        drivers.load_all();
        let (switch, port) = switch.neighbour().unzip();
        let found = inventory(&agent.inventory());
        if members.inventory(&Inventory { bmc: bmc.clone(), switch, port, ..found }).await?.reboot {
            busybox(&["reboot", "-f"])?;
        }
        sleep(REPORT_INTERVAL).await;
    }
}

async fn bmc() -> Option<String> {
    let asked = Command::new(IPMITOOL).args(["lan", "print"]).kill_on_drop(true).output();
    bmc_address(&String::from_utf8_lossy(&timeout(BMC_MAX, asked).await.ok()?.ok()?.stdout))
}

/// The address in what `ipmitool lan print` says.
fn bmc_address(printed: &str) -> Option<String> {
    let mut fields = printed.lines().filter_map(|line| line.split_once(':'));
    let address: Ipv4Addr =
        fields.find(|(name, _)| name.trim() == "IP Address")?.1.trim().parse().ok()?;
    (!address.is_unspecified()).then(|| address.to_string())
}

/// What is reported of the facts that the module `host` finds.
fn inventory(facts: &BTreeMap<Path, Value>) -> Inventory {
    let number = |path: &str| facts.get(path)?.as_int();
    let text = |path: &str| {
        facts.get(path)?.as_str().map(str::to_owned).or_else(|| Some(number(path)?.to_string()))
    };
    // Each thing that has the first key: its name and its values.
    let list = |group: &str, keys: &[&str]| {
        let one = |path: &Path| {
            let (name, key) = path.as_str().strip_prefix(group)?.split_once('/')?;
            let values = keys.iter().filter_map(|key| text(&format!("{group}{name}/{key}")));
            (keys.first() == Some(&key))
                .then(|| format!("{name} {}", values.collect::<Vec<_>>().join(" ")))
        };
        facts.keys().filter_map(one).take(LISTED_MAX).collect()
    };
    Inventory {
        image: text("/image"),
        serial: text("/host/serial"),
        vendor: text("/host/vendor"),
        model: text("/host/model"),
        cpu: text("/host/cpu/model"),
        cpus: number("/host/cpu/count"),
        memory_bytes: number("/host/memory/totalBytes"),
        disks: list("/host/disks/", &["sizeBytes", "model"]),
        cards: list("/host/interfaces/", &["mac"]),
        gpus: list("/host/gpus/", &["id"]),
        ..Inventory::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bmc_has_an_address_or_none() {
        let printed = |ip| {
            format!("IP Address Source       : DHCP Address\nIP Address              : {ip}\n")
        };
        assert_eq!(bmc_address(&printed("10.1.1.7")).as_deref(), Some("10.1.1.7"));
        assert_eq!(bmc_address(&printed("0.0.0.0")), None);
    }

    #[test]
    fn each_disk_is_one_line() {
        let facts = [
            ("/host/disks/sda/model", Value::from("ST4000")),
            ("/host/disks/sda/sizeBytes", 4_096.into()),
            ("/host/disks/vda/sizeBytes", 512.into()),
        ];
        let found = inventory(&facts.map(|(path, value)| (Path::constant(path), value)).into());
        assert_eq!(found.disks, ["sda 4096 ST4000", "vda 512"]);
    }
}
