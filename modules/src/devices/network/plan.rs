//! Compares the desired network with the actual one, and says what removes each difference. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

use kraken_engine::model::{state::State, value::Value};

/// The options of a bond: the file in sysfs, the key in Cfg, and the default.
pub(super) const BOND_OPTIONS: [(&str, &str, &str); 3] = [
    ("mode", "bond/mode", "active-backup"),
    ("xmit_hash_policy", "bond/hashPolicy", "layer2"),
    // Without link monitoring a bond does not fail over.
    ("miimon", "", "100"),
];

#[derive(Debug, Default)]
pub(super) struct Actual {
    pub(super) links: BTreeMap<String, Link>,
    pub(super) routes: Vec<Route>,
    /// The content of `resolv.conf`.
    pub(super) resolver: String,
}

#[derive(Debug, Default)]
pub(super) struct Link {
    /// The permanent address without colons, if it is a card.
    pub(super) mac: Option<String>,
    pub(super) mtu: u64,
    pub(super) is_up: bool,
    pub(super) master: Option<String>,
    pub(super) bond: BTreeMap<&'static str, String>,
    /// The parent and the id.
    pub(super) vlan: Option<(String, u64)>,
    /// With their masks.
    pub(super) addresses: Vec<(Ipv4Addr, Ipv4Addr)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) to: (Ipv4Addr, u32),
    pub(super) via: Ipv4Addr,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Run ip(8).
    Ip(Vec<String>),
    /// Write a file below `/sys/class/net`.
    SetOption(String, String),
    SetResolver(String),
    LoadModule(&'static str),
    /// Wait for a driver.
    Wait,
}

#[derive(Debug)]
pub(super) struct Difference {
    pub(super) what: String,
    pub(super) actions: Vec<Action>,
}

fn ip(words: &[&str]) -> Action {
    Action::Ip(words.iter().map(ToString::to_string).collect())
}

fn set(name: &str, words: &[&str]) -> Action {
    ip(&[&["link", "set", "dev", name], words].concat())
}

struct Comparison<'a> {
    cfg: &'a State,
    actual: &'a Actual,
    found: Vec<Difference>,
}

/// All differences, in the order in which to remove them. `default` applies if Cfg has no default
/// route.
pub(super) fn differences(cfg: &State, actual: &Actual, default: Option<Route>) -> Vec<Difference> {
    let mut comparison = Comparison { cfg, actual, found: Vec::new() };
    let mut keys: Vec<&str> = keys(cfg, "/ipv4/ifaces/").into_iter().collect();
    // Cards come before bonds, and those before VLANs.
    keys.sort_by_key(|key| {
        ["vlan/parent", "bond/members"].map(|field| comparison.value(key, field).is_some())
    });
    for key in keys {
        comparison.interface(key);
    }
    comparison.routes(default);
    comparison.resolver();
    comparison.found
}

/// Parses the destination of a route into its address and prefix length.
pub(crate) fn network(text: &str) -> Option<(Ipv4Addr, u32)> {
    let (address, bits) = if text == "default" { ("0.0.0.0", "0") } else { text.split_once('/')? };
    let (address, bits): (Ipv4Addr, u32) = (address.parse().ok()?, bits.parse().ok()?);
    (u32::from(address).trailing_zeros() >= 32_u32.checked_sub(bits)?).then_some((address, bits))
}

/// The names below a prefix.
pub(in crate::devices) fn keys<'a>(cfg: &'a State, prefix: &'a str) -> BTreeSet<&'a str> {
    cfg.below(prefix).filter_map(|(rest, _)| rest.split('/').next()).collect()
}

impl<'a> Comparison<'a> {
    fn add(&mut self, what: String, actions: impl Into<Vec<Action>>) {
        self.found.push(Difference { what, actions: actions.into() });
    }

    fn value(&self, key: &str, field: &str) -> Option<&'a Value> {
        self.cfg.get(&format!("/ipv4/ifaces/{key}/{field}"))
    }

    fn text(&self, key: &str, field: &str) -> Option<&'a str> {
        self.value(key, field)?.as_str()
    }

    fn number(&self, key: &str, field: &str) -> Option<u64> {
        self.value(key, field)?.as_int()?.try_into().ok().filter(|it| *it > 0)
    }

    fn is_virtual(&self, key: &str) -> bool {
        ["bond/members", "vlan/parent", "vlan/id"]
            .iter()
            .any(|field| self.value(key, field).is_some())
    }

    /// The link of an interface: by MAC address if it has one, and else by name. Of the 20 bytes of
    /// an InfiniBand card, the last 6 are enough.
    fn find(&self, key: &str) -> Option<(&'a String, &'a Link)> {
        match self.text(key, "eth/mac").filter(|_| !self.is_virtual(key)) {
            Some(mac) => {
                let mac = mac.to_lowercase().replace([':', '-'], "");
                let is_meant = |it: &String| it.ends_with(&mac) && mac.len() >= 12;
                self.actual.links.iter().find(|(_, link)| link.mac.as_ref().is_some_and(is_meant))
            }
            None => self.actual.links.get_key_value(self.text(key, "eth/iface").unwrap_or(key)),
        }
    }

    fn vlan(&self, key: &str) -> Option<(String, u64)> {
        Some((self.find(self.text(key, "vlan/parent")?)?.0.clone(), self.number(key, "vlan/id")?))
    }

    fn create(&mut self, key: &str) {
        let name = self.text(key, "eth/iface").unwrap_or(key);
        let actions = if let Some((parent, id)) = self.vlan(key) {
            vec![
                set(&parent, &["up"]),
                ip(&[
                    "link",
                    "add",
                    "link",
                    &parent,
                    "name",
                    name,
                    "type",
                    "vlan",
                    "id",
                    &id.to_string(),
                ]),
            ]
        } else if self.value(key, "bond/members").is_some() {
            vec![ip(&["link", "add", "name", name, "type", "bond"])]
        } else if self.is_virtual(key) {
            return self.add(format!("{key} needs a vlan/id and a vlan/parent that exists"), []);
        } else if name.starts_with("ib") {
            vec![Action::LoadModule("ib_ipoib"), Action::Wait]
        } else {
            vec![Action::Wait]
        };
        self.add(format!("there is no interface {key}"), actions);
    }

    fn interface(&mut self, key: &str) {
        let Some((name, link)) = self.find(key) else { return self.create(key) };
        if let Some(wanted) = self.text(key, "eth/iface").filter(|it| it != name) {
            self.add(
                format!("{key} is named {name}, not {wanted}"),
                [set(name, &["down"]), set(name, &["name", wanted])],
            );
        }
        if self.vlan(key).is_some_and(|vlan| Some(vlan) != link.vlan) {
            self.add(format!("{key} has another VLAN id or parent"), []);
        }
        if let Some(members) = self.value(key, "bond/members") {
            self.bond(key, (name, link), members);
        }
        if let Some(mtu) = self.number(key, "eth/mtu").filter(|it| *it != link.mtu) {
            self.add(
                format!("{key} has MTU {}, not {mtu}", link.mtu),
                [set(name, &["mtu", &mtu.to_string()])],
            );
        }
        if !link.is_up {
            self.add(format!("{key} is down"), [set(name, &["up"])]);
        }
        let [address, mask] =
            ["ip/ip", "ip/subnet"].map(|field| self.text(key, field)?.parse::<Ipv4Addr>().ok());
        match (address.filter(|_| link.master.is_none()), mask) {
            (Some(address), Some(mask)) if !link.addresses.contains(&(address, mask)) => {
                let cidr = format!("{address}/{}", u32::from(mask).count_ones());
                self.add(
                    format!("{key} lacks the address {cidr}"),
                    [ip(&["address", "add", &cidr, "broadcast", "+", "dev", name])],
                );
            }
            (Some(address), None) if link.addresses.iter().all(|it| it.0 != address) => {
                self.add(format!("{key} needs an ip/subnet"), []);
            }
            _ => {}
        }
    }

    fn bond(&mut self, key: &str, (name, link): (&String, &Link), members: &Value) {
        for (file, field, default) in BOND_OPTIONS {
            let wanted = self.text(key, field).unwrap_or(default);
            if link.bond.get(file).is_none_or(|actual| actual != wanted) {
                let action = Action::SetOption(format!("{name}/bonding/{file}"), wanted.to_owned());
                self.add(format!("the {file} of {key} is not {wanted}"), [action]);
            }
        }
        for member in members.texts() {
            let actions = match self.find(member) {
                Some((_, link)) if link.master.as_ref() == Some(name) => continue,
                Some((card, _)) => vec![
                    set(card, &["down"]),
                    ip(&["address", "flush", "dev", card]),
                    set(card, &["master", name]),
                ],
                None => vec![Action::Wait],
            };
            self.add(format!("{member} is not a member of {key}"), actions);
        }
    }

    fn routes(&mut self, default: Option<Route>) {
        let mut routes: BTreeMap<_, _> =
            default.map(|route| (route.to, route.via)).into_iter().collect();
        for key in keys(self.cfg, "/ipv4/routes/") {
            let [to, via] =
                ["to", "via"].map(|field| self.cfg.text(&format!("/ipv4/routes/{key}/{field}")));
            match to.and_then(network).zip(via.and_then(|it| it.parse().ok())) {
                Some(route) => routes.extend([route]),
                None => self.add(format!("the route {key} needs both to and via"), []),
            }
        }
        for (to, via) in routes {
            if !self.actual.routes.contains(&Route { to, via }) {
                let to = format!("{}/{}", to.0, to.1);
                self.add(
                    format!("there is no route to {to} via {via}"),
                    [ip(&["route", "replace", &to, "via", &via.to_string()])],
                );
            }
        }
    }

    fn resolver(&mut self) {
        let mut lines: Vec<String> =
            self.cfg.texts("/ipv4/dns/servers").map(|it| format!("nameserver {it}\n")).collect();
        let search: Vec<&str> = self.cfg.texts("/ipv4/dns/search").collect();
        lines.extend((!search.is_empty()).then(|| format!("search {}\n", search.join(" "))));
        if !lines.is_empty() && lines.concat() != self.actual.resolver {
            self.add("/etc/resolv.conf differs".to_owned(), [Action::SetResolver(lines.concat())]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_infiniband_card_is_found_by_the_end_of_its_address() {
        let mac = Some("00001029fe800000000000000c42a10300a1b2c3".to_owned());
        let links = [("ibp59s0".to_owned(), Link { mac, ..Link::default() })].into();
        let actual = Actual { links, ..Actual::default() };
        for (mac, expected) in [
            ("A1:03:00:A1:B2:C3", "ib0 is down"),
            ("a1:03:00:a1:b2:c4", "there is no interface ib0"),
        ] {
            let mut cfg = State::new();
            cfg.put("/ipv4/ifaces/ib0/eth/mac", Some(mac.into()));
            assert_eq!(differences(&cfg, &actual, None)[0].what, expected);
        }
    }
}
