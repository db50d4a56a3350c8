//! Reads xCAT's stanza files; see xcatstanzafile(5).

use std::{collections::BTreeMap, net::Ipv4Addr};

use super::{
    fields::{self, Fields},
    site::Site,
    translation::{Translation, UNKNOWN},
};

/// The attributes of a network that are translated.
const OF_NETWORKS: [&str; 6] = ["net", "mask", "mtu", "gateway", "nameservers", "domain"];

struct Stanza {
    name: String,
    line: u64,
    kind: String,
    fields: Fields,
}

impl Stanza {
    fn list(&self, name: &str) -> impl Iterator<Item = &str> {
        self.fields
            .get(name)
            .into_iter()
            .flat_map(|it| it.text.split(','))
            .map(str::trim)
            .filter(|it| !it.is_empty())
    }

    /// Whether a network has an address.
    fn contains(&self, address: Ipv4Addr) -> bool {
        let [net, mask] =
            ["net", "mask"].map(|name| self.fields.get(name)?.text.parse::<Ipv4Addr>().ok());
        net.zip(mask).is_some_and(|(net, mask)| address & mask == net)
    }
}

fn parse(text: &str) -> Result<Vec<Stanza>, String> {
    let mut all: Vec<Stanza> = Vec::new();
    for (line, text) in (1..)
        .zip(text.lines().map(str::trim))
        .filter(|(_, it)| !it.is_empty() && !it.starts_with('#'))
    {
        match (text.split_once('='), text.strip_suffix(':'), all.last_mut()) {
            (Some((name, value)), _, Some(stanza)) => {
                let value = value.trim();
                let unquoted = ['"', '\'']
                    .iter()
                    .find_map(|quote| value.strip_prefix(*quote)?.strip_suffix(*quote));
                fields::insert(&mut stanza.fields, name.trim(), unquoted.unwrap_or(value), line);
            }
            (None, Some(name), _) => all.push(Stanza {
                name: name.trim().to_owned(),
                line,
                kind: String::new(),
                fields: Fields::new(),
            }),
            _ => {
                return Err(format!(
                    "line {line}: expected NAME: or ATTRIBUTE=VALUE, as `lsdef -z` prints"
                ));
            }
        }
    }
    let (mut defaults, mut objects) = (BTreeMap::<String, Fields>::new(), Vec::new());
    for mut stanza in all {
        let kind = stanza.fields.remove("objtype").map(|it| it.text);
        if let Some(kind) = stanza
            .name
            .strip_prefix("default-")
            .filter(|it| kind.as_ref().is_none_or(|own| own == it))
        {
            defaults.entry(kind.to_owned()).or_default().extend(stanza.fields);
            continue;
        }
        let kind = kind.ok_or_else(|| {
            format!("line {}: {} has no objtype; add objtype=node", stanza.line, stanza.name)
        })?;
        let fields =
            defaults.get(&kind).cloned().into_iter().flatten().chain(stanza.fields).collect();
        objects.push(Stanza { kind, fields, ..stanza });
    }
    Ok(objects)
}

pub(super) fn read(text: &str, site: &mut Site<'_>) -> Result<(), String> {
    let all = parse(text)?;
    let [networks, groups] = ["network", "group"]
        .map(|kind| all.iter().filter(|it| it.kind == kind).collect::<Vec<_>>());
    let mut memberships: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (node, group) in
        groups.iter().flat_map(|group| group.list("members").map(|node| (node, &group.name)))
    {
        memberships.entry(node).or_default().push(group);
    }
    let settings = |stanza: &Stanza| -> Fields {
        let own = stanza
            .fields
            .iter()
            .filter(|it| !["groups", "members", "grouptype"].contains(&it.0.as_str()));
        own.map(|(name, field)| (name.clone(), field.clone())).collect()
    };
    for stanza in &all {
        let place = (stanza.name.as_str(), stanza.line);
        match stanza.kind.as_str() {
            "group" => {
                site.add_profile(place, translate(site.begin(settings(stanza)), &networks))?;
            }
            "node"
                if stanza
                    .list("nodetype")
                    .any(|it| matches!(it, "switch" | "pdu" | "mp" | "hmc"))
                    && stanza.list("nodetype").all(|it| it != "osi")
                    && !stanza.fields.contains_key("bmc") =>
            {
                site.skip(place.0, place.1, "it is not a machine that boots");
            }
            "node" => {
                let names: Vec<String> = stanza
                    .list("groups")
                    .chain(memberships.remove(place.0).unwrap_or_default())
                    .map(str::to_owned)
                    .collect();
                // The first group wins.
                let inherited = names
                    .iter()
                    .rev()
                    .filter_map(|name| groups.iter().find(|it| it.name == *name).copied());
                let fields = inherited.chain([stanza]).flat_map(settings).collect();
                site.add_node(place, &names, translate(site.begin(fields), &networks))?;
            }
            "network" => {
                for field in stanza.fields.values().filter(|it| !OF_NETWORKS.contains(&&*it.name)) {
                    site.skip(&field.name, field.line, UNKNOWN);
                }
            }
            kind => site.skip(
                &format!("objtype={kind}"),
                stanza.line,
                "only nodes, groups and networks are imported",
            ),
        }
    }
    Ok(())
}

/// Whether a value is `|PATTERN|FORMULA|` or `/PATTERN/REPLACEMENT/`; see xcatdb(5).
fn is_formula(text: &str) -> bool {
    let inside = |mark| text.strip_prefix(mark)?.strip_suffix(mark);
    inside('|').is_some() || inside('/').is_some_and(|it| it.matches('/').count() == 1)
}

fn translate<'a>(mut it: Translation<'a>, networks: &[&Stanza]) -> Translation<'a> {
    let formulas: Vec<_> = it
        .fields
        .extract_if(.., |name, field| name != "bmcpassword" && is_formula(&field.text))
        .collect();
    for (_, field) in formulas {
        it.skip(&field, "formulas are not evaluated; `lsdef -z NODES` prints their results");
    }
    (it.image, it.login) =
        (it.take("provmethod"), ["bmcusername", "bmcpassword"].map(|name| it.take(name)));
    if let Some(method) =
        it.image.take_if(|it| matches!(&*it.text, "install" | "netboot" | "statelite"))
    {
        it.skip(&method, "it does not name an osimage; set the label image by hand");
    }
    if let Some(image) = it.image.clone().filter(|it| it.text.contains("-install-")) {
        it.skip(&image, "xCAT installs this image to disk, but Kraken will run it in memory");
    }
    match it.take("mgt") {
        Some(mgt) if !["ipmi", "openbmc", "redfish"].contains(&&*mgt.text) => {
            it.skip(&mgt, "use the power driver command");
        }
        mgt => {
            it.rename("bmc", "/power/address");
            if let Some(mgt) = mgt {
                it.set("/power/driver", if mgt.text == "ipmi" { "ipmi" } else { "redfish" }, &mgt);
            }
        }
    }
    if let Some(port) = it.take("serialport") {
        let speed = it.take("serialspeed").map_or_default(|it| format!(",{}", it.text));
        it.set("/boot/cmdline", &format!("console=tty0 console=ttyS{}{speed}", port.text), &port);
    }
    if let Some(args) = it.take("addkcmdline") {
        for word in args.text.split_whitespace() {
            it.set("/boot/cmdline", word.trim_start_matches("R::"), &args);
        }
    }
    if let Some(args) = it.take("kcmdline") {
        it.skip(&args, "xCAT generates it; only addkcmdline is imported");
    }
    for name in ["rack", "chassis", "room", "unit", "switch", "switchport"] {
        let value = it.take(name);
        it.labels.extend(value.map(|field| (name.to_owned(), field.text.trim().to_owned())));
    }
    it.rename("usercomment", "/vars/comment");
    links(&mut it);
    addresses(&mut it, networks);
    it
}

fn links(it: &mut Translation<'_>) {
    for (name, kind) in it.take_all("nictypes.") {
        let (to, devices) =
            (format!("/ipv4/ifaces/{name}"), it.take(&format!("nicdevices.{name}")));
        match (kind.text.to_lowercase().as_str(), devices) {
            ("ethernet" | "infiniband", None) => {}
            ("bond", Some(devices)) => {
                it.set(&format!("{to}/bond/members"), &devices.text.replace('|', " "), &devices);
                it.set(&format!("{to}/bond/mode"), "802.3ad", &kind);
            }
            ("vlan", Some(parent)) => {
                it.set(&format!("{to}/vlan/parent"), &parent.text, &parent);
                it.set(
                    &format!("{to}/vlan/id"),
                    name.rsplit(|c: char| !c.is_ascii_digit()).next().unwrap_or_default(),
                    &kind,
                );
            }
            _ => {
                it.take(&format!("nicips.{name}"));
                it.skip(&kind, "the interface is left out, because Kraken cannot create it");
            }
        }
    }
}

fn addresses(it: &mut Translation<'_>, networks: &[&Stanza]) {
    let (mut all, own) = (it.take_all("nicips."), it.take("ip"));
    let named =
        it.take("installnic").map(|it| it.text).filter(|name| name != "mac" && !name.contains(':'));
    let same = all.iter().find(|(_, field)| own.as_ref().is_some_and(|own| own.text == field.text));
    let boot = named.or(same.map(|it| it.0.clone())).unwrap_or("boot".to_owned());
    if let Some(mac) = it.take("mac") {
        let mut cards = mac.text.split('|').filter(|card| !card.ends_with("*NOIP*"));
        it.set(
            &format!("/ipv4/ifaces/{boot}/eth/mac"),
            cards.next().and_then(|it| it.split('!').next()).unwrap_or_default(),
            &mac,
        );
        if mac.text.contains('|') {
            it.skip(&mac, "only the card that boots is imported");
        }
    }
    all.retain(|(name, _)| own.is_none() || *name != boot);
    for (name, field) in own.map(|own| (boot.clone(), own)).into_iter().chain(all) {
        let (address, more) = field.text.split_once('|').unwrap_or((&field.text, ""));
        if !more.is_empty() {
            it.skip(&field, "only the first address of an interface is imported");
        }
        it.set_address(&name, address, &field);
        it.take(&format!("nicnetworks.{name}"));
        let Some(network) =
            networks.iter().find(|it| address.parse().is_ok_and(|address| it.contains(address)))
        else {
            it.skip(&field, "its mask is unknown; add the output of `lsdef -z -t network`");
            continue;
        };
        let [mask, mtu] =
            ["ip/subnet", "eth/mtu"].map(|path| format!("/ipv4/ifaces/{name}/{path}"));
        let of_boot = [
            ("gateway", "/boot/gateway"),
            ("nameservers", "/ipv4/dns/servers"),
            ("domain", "/ipv4/dns/search"),
        ];
        for (attribute, path) in [("mask", &*mask), ("mtu", &*mtu)]
            .into_iter()
            .chain(of_boot.into_iter().filter(|_| name == boot))
        {
            if let Some(field) = network.fields.get(attribute) {
                it.set(path, &field.text.replace(',', " "), field);
            }
        }
    }
}
