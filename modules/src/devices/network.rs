//! Reads and changes the interfaces, routes and name servers of this machine. It needs no network
//! manager, so it works alike on all distributions.

mod plan;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::Ipv4Addr,
    time::Duration,
};

use kraken_engine::model::state::State;
use tokio::time::{Instant, sleep};

pub(super) use self::plan::keys;
pub(crate) use self::plan::network;
use self::plan::{Action, Actual, Link, Route, differences};
use crate::runtime::tool;

const LINKS: &str = "/sys/class/net";
const RESOLV_CONF: &str = "/etc/resolv.conf";
/// How long a declared interface may take to appear.
const APPEAR_TIMEOUT: Duration = Duration::from_secs(30);

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

fn read_link(name: &str) -> Option<Link> {
    let word = |file: &str| {
        Some(read(&format!("{LINKS}/{name}/{file}")).split_whitespace().next()?.to_owned())
    };
    let master = fs::read_link(format!("{LINKS}/{name}/master")).unwrap_or_default();
    let is_card = fs::exists(format!("{LINKS}/{name}/device")).unwrap_or(false);
    let vlan = read("/proc/net/vlan/config").lines().find_map(|line| {
        match line.split('|').map(str::trim).collect::<Vec<_>>()[..] {
            [own, id, parent] if own == name => Some((parent.to_owned(), id.parse().ok()?)),
            _ => None,
        }
    });
    Some(Link {
        mac: word("bonding_slave/perm_hwaddr")
            .or_else(|| word("address"))
            .filter(|_| is_card)
            .map(|it| it.replace(':', "")),
        mtu: word("mtu")?.parse().ok()?,
        is_up: u32::from_str_radix(word("flags")?.trim_start_matches("0x"), 16).ok()? & 1 == 1,
        master: master.file_name().map(|it| it.to_string_lossy().into_owned()),
        bond: plan::BOND_OPTIONS
            .iter()
            .filter_map(|(file, ..)| Some((*file, word(&format!("bonding/{file}"))?)))
            .collect(),
        vlan,
        addresses: Vec::new(),
    })
}

fn observe() -> Actual {
    let names = fs::read_dir(LINKS)
        .into_iter()
        .flatten()
        .flatten()
        .flat_map(|it| it.file_name().into_string());
    let mut links: BTreeMap<String, Link> =
        names.filter_map(|name| read_link(&name).map(|link| (name, link))).collect();
    for found in nix::ifaddrs::getifaddrs().into_iter().flatten() {
        let [address, mask] =
            [found.address, found.netmask].map(|it| Some(it?.as_sockaddr_in()?.ip()));
        links
            .entry(found.interface_name)
            .and_modify(|link| link.addresses.extend(address.zip(mask)));
    }
    let route = |line: &str| {
        let field = |index| {
            Some(Ipv4Addr::from(
                u32::from_str_radix(line.split_whitespace().nth(index)?, 16).ok()?.to_ne_bytes(),
            ))
        };
        Some(Route { to: (field(1)?, u32::from(field(7)?).count_ones()), via: field(2)? })
    };
    Actual {
        links,
        routes: read("/proc/net/route").lines().filter_map(route).collect(),
        resolver: read(RESOLV_CONF),
    }
}

pub(super) fn drift(cfg: &State) -> Vec<String> {
    differences(cfg, &observe(), None).into_iter().map(|it| it.what).collect()
}

/// Removes one difference after the other. Returns the errors, by difference.
pub(super) async fn apply(cfg: &State, busybox: &str) -> BTreeMap<String, String> {
    // The route from DHCP is lost when its card is renamed or joins a bond.
    let default = observe().routes.into_iter().find(|route| route.to.1 == 0);
    let (mut tried, mut errors, begun) = (BTreeSet::new(), BTreeMap::new(), Instant::now());
    loop {
        let mut all = differences(cfg, &observe(), default).into_iter();
        let Some(next) = all.find(|it| !tried.contains(&it.what)) else { return errors };
        for action in &next.actions {
            if let Err(why) = execute(action, busybox).await {
                errors.entry(next.what.clone()).or_insert(why);
            }
        }
        if !next.actions.contains(&Action::Wait) || begun.elapsed() > APPEAR_TIMEOUT {
            tried.insert(next.what);
        }
    }
}

async fn execute(action: &Action, busybox: &str) -> Result<(), String> {
    let written = match action {
        Action::Ip(words) => {
            return tool::run(&[&[busybox.to_owned(), "ip".to_owned()], &words[..]].concat()).await;
        }
        Action::LoadModule(name) => return tool::run(&["modprobe", name]).await,
        Action::Wait => {
            sleep(Duration::from_secs(1)).await;
            Ok(())
        }
        Action::SetOption(file, value) => fs::write(format!("{LINKS}/{file}"), value),
        Action::SetResolver(content) => {
            // It may be a link to the file of a resolver.
            fs::remove_file(RESOLV_CONF).ok();
            fs::write(RESOLV_CONF, content)
        }
    };
    written.map_err(|error| error.to_string())
}
