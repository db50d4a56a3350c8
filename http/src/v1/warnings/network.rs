//! Warnings about network, boot and legacy settings that are stored but not applied.

use std::{collections::BTreeMap, net::Ipv4Addr};

use kraken_engine::{
    model::{
        batch,
        boot::{GATEWAY, IMAGE, RELAY},
        id::Name,
        object::Object,
    },
    store::Store,
};
use kraken_types::address::check_host;

use super::{
    Edit, Finding, Report, Write,
    report::list,
    settings::{Section, names},
};

const INTERFACES: &str = "/ipv4/ifaces/";
const DISKS: &str = "/boot/disks/";
const STORED_ONLY: &str = "it is stored, but no built-in module applies it";
/// What DHCP needs of an interface.
const LEASE_KEYS: [&str; 3] = ["eth/mac", "ip/ip", "ip/subnet"];

fn has_boot_module(store: &Store) -> bool {
    store.catalog().node_schema().is_some_and(|schema| schema.is_built_in("boot"))
}

/// Reports the settings of interfaces that do not reach the machine.
pub(super) fn interfaces(store: &Store, object: &Object, found: &mut Vec<Finding>) {
    if !object.key.is_node() {
        return;
    }
    let (cfg, mut served) = (&object.cfg, Vec::new());
    let is_booted = cfg.get(IMAGE).is_some() && has_boot_module(store);
    for name in names(cfg, INTERFACES) {
        let mut section = Section { cfg, prefix: format!("{INTERFACES}{name}/"), found };
        section.ignores("eth/control", STORED_ONLY);
        for key in
            ["eth/iface", "eth/mtu", "bond/members", "vlan/id"].into_iter().filter(|_| !is_booted)
        {
            section.ignores(key, "only a machine that boots an /image applies it");
        }
        for key in ["bond/mode", "bond/hashPolicy"] {
            if !section.has("bond/members") {
                section.ignores(key, "the interface has no bond/members");
            }
        }
        // Such a machine sets its addresses itself, and reports what it cannot set.
        let missing = list(LEASE_KEYS.into_iter().filter(|key| !is_booted && !section.has(key)));
        for key in ["ip/ip", "ip/subnet"].into_iter().filter(|_| !missing.is_empty()) {
            section.ignores(key, &format!("addresses are assigned by DHCP, which needs {missing}"));
        }
        let address = |key| section.text(key)?.parse::<Ipv4Addr>().ok();
        let (Some(ip), Some(mask)) = (address("ip/ip"), address("ip/subnet")) else { continue };
        match check_host(ip, mask) {
            Err(why) => section.ignores("ip/ip", &why),
            Ok(()) if missing.is_empty() => served.push((name, ip, mask)),
            Ok(()) => {}
        }
    }
    if served.len() > 1 && !is_booted {
        let text = format!(
            "of the interfaces {}, only the one that the machine boots from is configured; the \
             others need their own DHCP client or an exec",
            list(served.iter().map(|(name, ..)| name))
        );
        found.push(Finding::new(INTERFACES, text));
    }
    if let Some(gateway) = cfg.text(GATEWAY).and_then(|text| text.parse::<Ipv4Addr>().ok())
        && !served.iter().any(|&(_, ip, mask)| ip & mask == gateway & mask)
    {
        let text = format!("{GATEWAY} has no effect: no interface gets an address in its network");
        found.push(Finding::new(GATEWAY, text));
    }
}

/// Reports boot settings that no boot uses, and the fields that are kept for the legacy API.
pub(super) fn boot(store: &Store, object: &Object, found: &mut Vec<Finding>) {
    if !object.key.is_node() {
        return;
    }
    let cfg = &object.cfg;
    let mut warn = |prefix: &str, text: &str| {
        let schema = store.catalog().kind(&object.key.kind).map(|kind| &kind.schema);
        let path = cfg.iter().map(|(path, _)| path).find(|path| path.as_str().starts_with(prefix));
        // A site's own module may have taken these paths over.
        let rule = path.and_then(|path| schema?.rule_at(path));
        if rule.is_some_and(|rule| rule.module.as_str() == "node" || has_boot_module(store)) {
            found.push(Finding::new(prefix, format!("{prefix} {text}")));
        }
    };
    if cfg.get(IMAGE).is_none() {
        for prefix in [
            "/boot/args",
            "/boot/cmdline",
            "/boot/disks",
            "/boot/rebootedAt",
            "/boot/switch",
            "/ipv4/dns",
            "/ipv4/routes",
            RELAY,
        ] {
            warn(prefix, "has no effect without /image");
        }
    } else if cfg.get("/physState").is_none() {
        for prefix in ["/boot/args", "/boot/cmdline"] {
            warn(prefix, "applies only at the next boot, unless /physState is POWER_ON");
        }
        warn("/boot/rebootedAt", "has no effect unless /physState is POWER_ON");
    }
    let relay = cfg.text(RELAY).and_then(|name| Name::new(name).ok());
    if let Some(relay) = relay.filter(|relay| store.shows_all() && store.node(relay).is_none()) {
        warn(RELAY, &format!("has no effect: there is no node {relay}"));
    }
    let has_scheduler =
        store.catalog().node_schema().is_some_and(|it| it.is_built_in(batch::MODULE));
    if has_scheduler
        && cfg.get(batch::DRIVER).is_none()
        && cfg.below("/scheduler/").next().is_some()
    {
        found.push(Finding::new(
            "/scheduler/",
            format!("/scheduler has no effect without {}", batch::DRIVER),
        ));
    }
    let is_condition = |rest: &str| {
        let (path, modules) = (format!("/old/{rest} "), store.manifests().values());
        let mut all = modules.flat_map(|it| &it.mutations);
        all.any(|it| it.requires.iter().chain(&it.excludes).any(|it| it.starts_with(&path)))
    };
    let legacy = cfg.below("/old/").filter(|(rest, _)| *rest != "id" && !is_condition(rest));
    let legacy = list(legacy.map(|(rest, _)| format!("/old/{rest}")));
    if !legacy.is_empty() {
        let text = format!("stored for the legacy API, with no effect on the node: {legacy}");
        found.push(Finding::new("/old/", text));
    }
}

/// Reports disks that have the same mount point.
pub(super) fn disks(store: &Store, object: &Object, found: &mut Vec<Finding>) {
    let mut used = BTreeMap::new();
    for name in names(&object.cfg, DISKS)
        .into_iter()
        .filter(|_| object.key.is_node() && has_boot_module(store))
    {
        let Some(point) = object.cfg.text(&format!("{DISKS}{name}/mount")) else { continue };
        if let Some(other) = used.insert(std::path::Path::new(point), name) {
            let text = format!(
                "the disks {other} and {name} both have the mount point {point}; only one is used"
            );
            found.push(Finding::new(DISKS, text));
        }
    }
}

/// Reports that a changed address does not reach a running machine.
pub(super) fn readdressed(write: &Write<'_>, report: &mut Report) {
    for edit in write.edits {
        let Edit { before: Some(before), after: Some(after), .. } = edit else { continue };
        let mut addresses = after.cfg.iter().filter(|(path, _)| {
            let path = path.as_str();
            path == GATEWAY || path.starts_with(INTERFACES) && path.contains("/ip/")
        });
        if after.key.is_node()
            && addresses
                .any(|(path, new)| before.cfg.get(path.as_str()).is_some_and(|old| old != new))
        {
            let text = "a running machine keeps its old network settings until it boots again";
            report.object(&after.key, text.to_owned());
        }
    }
}
