//! `kraken accept`: makes nodes of discovered machines, all or none.

use std::net::Ipv4Addr;

use kraken_client::Client;
use kraken_engine::model::{boot::DISCOVERY_KIND, id::Name, manifest::NODE_KIND, nodeset};
use kraken_provision::{image::object::IMAGE_KIND, net::pool::Subnet};
use serde_json::{Value as Json, json};
use wildmatch::WildMatch;

use super::discoveries::{Discovered, Order};
use crate::{
    exit::Failure,
    remote::objects,
    terminal::{
        console::Console,
        table::{table, text},
    },
};

/// Add discovered machines as nodes, which then boot their image
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The MAC addresses: 52-54-00-12-34-56 or '52-54-*'
    #[arg(required = true, value_name = "MAC")]
    patterns: Vec<String>,
    /// Their names, one for each: n1 or 'n[101-140]'
    #[arg(long = "as", value_name = "NODES")]
    names: String,
    /// The order in which they get the names
    #[arg(long, value_name = "BY", default_value = "mac")]
    sort: Order,
    /// The image to boot [default: the image that discovered them]
    #[arg(long, value_name = "IMAGE")]
    image: Option<Name>,
    /// The address of the first, as 10.1.0.101/16; the others follow [default: those of the pool]
    #[arg(long, value_name = "IP/BITS")]
    ip: Option<Subnet>,
    /// Show which machine would get which name, and change nothing
    #[arg(long)]
    plan: bool,
}

impl Args {
    /// Accepts.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let names =
            nodeset::expand(&self.names).map_err(|why| Failure::usage(why).within("--as"))?;
        let machines = self.chosen(Discovered::all(client, self.sort).await?, names.len())?;
        if let Some(image) = self.image.as_ref().map(Name::as_str) {
            objects::about(client, (IMAGE_KIND, image), client.get(IMAGE_KIND, image)).await?;
        }
        let (mut preconditions, mut ops) = (Vec::new(), Vec::new());
        let mut rows = table(["NODE", "MAC", "ADDRESS", "IMAGE", "SERIAL", "PORT"]);
        for ((name, machine), place) in names.iter().zip(&machines).zip(0..) {
            let (cfg, found) = (self.cfg(machine, place)?, &machine.inventory);
            let (ip, port) = (&cfg["ipv4"]["ifaces"]["eth0"]["ip"]["ip"], machine.key(Order::Port));
            let row = [
                Some(name.as_str()),
                Some(&machine.name),
                ip.as_str(),
                cfg["image"].as_str(),
                found.serial.as_deref(),
                port.as_deref(),
            ];
            rows.row(row.map(|cell| text(cell.unwrap_or_default())));
            let labels = [("switch", &found.switch), ("port", &found.port)].into_iter();
            let labels: Json = labels
                .filter_map(|(label, value)| Some((label, value.as_deref()?.trim())))
                .collect();
            preconditions.push(json!({ "kind": NODE_KIND, "name": name, "is": "absent" }));
            ops.extend([
                json!({ "op": "delete", "kind": DISCOVERY_KIND, "name": machine.name,
                        "force": true }),
                json!({ "op": "put", "kind": NODE_KIND, "name": name,
                        "labels": labels, "cfg": cfg }),
            ]);
        }
        if self.plan {
            return console.print(rows.render(console.look()));
        }
        let txn = json!({ "preconditions": preconditions, "ops": ops, "note": "accepted" });
        let revision = client.txn(&txn).await?.revision;
        console.print(rows.render(console.look()))?;
        console.print(format!("\nrevision {revision}: {} accepted", self.names))
    }

    /// The machines that are meant, if there is a name and a place in the order for each.
    fn chosen(&self, mut all: Vec<Discovered>, names: usize) -> Result<Vec<Discovered>, Failure> {
        let refuse = |words| Err(Failure::failed(words).hint("list them: kraken discoveries"));
        let glob = |typed: &String| WildMatch::new(&typed.to_lowercase().replace(':', "-"));
        let patterns: Vec<WildMatch> = self.patterns.iter().map(glob).collect();
        let means = |pattern: &WildMatch, found: &Discovered| pattern.matches(&found.name);
        if let Some(idle) =
            patterns.iter().find(|pattern| !all.iter().any(|found| means(pattern, found)))
        {
            return refuse(format!("no discovered machine is {idle}"));
        }
        all.retain(|found| patterns.iter().any(|pattern| means(pattern, found)));
        if all.len() != names {
            return refuse(format!(
                "each machine needs one name; machines: {}, names: {names}",
                all.len()
            ));
        }
        match all.iter().find(|found| found.key(self.sort).is_none()) {
            Some(silent) => {
                refuse(format!("{} has not reported the value that --sort uses", silent.name))
            }
            None => Ok(all),
        }
    }

    /// The Cfg of the node that a machine becomes.
    fn cfg(&self, machine: &Discovered, place: u32) -> Result<Json, Failure> {
        let image = self.image.as_ref().map(Name::as_str).or(machine.inventory.image.as_deref());
        let image = image.ok_or_else(|| {
            Failure::failed(format!("{} has not reported yet", machine.name))
                .hint("wait for it, or give --image")
        })?;
        let mut card = json!({ "eth": { "mac": machine.name.replace('-', ":") } });
        if let Some(first) = self.ip {
            let ip = Ipv4Addr::from(u32::from(first.net.addr()).saturating_add(place));
            if !first.holds(ip) {
                return Err(Failure::usage(format!(
                    "--ip: no machine of that network can have {ip}"
                )));
            }
            card["ip"] = json!({ "ip": ip, "subnet": first.net.netmask() });
        } else if !machine.ip.is_null() {
            card["ip"] = machine.ip.clone();
        }
        let mut cfg = json!({ "image": image, "ipv4": { "ifaces": { "eth0": card } } });
        if let Some(bmc) = &machine.inventory.bmc {
            cfg["power"] = json!({ "address": bmc });
        }
        Ok(cfg)
    }
}
