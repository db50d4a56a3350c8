//! Reads `nodes.conf` of Warewulf 4.3 to 4.6.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    fields::{self, Field, Fields},
    site::{Site, sanitized},
    translation::{Translation, UNKNOWN},
};
use crate::parse::{
    self,
    tree::{Node, Tree},
};

const ARGS: &str = "kernel/args";
/// The beginnings of names before 4.6, and their current form.
const RENAMED: [(&str, &str); 4] = [
    ("container name", "image name"),
    ("ipmi ", "ipmi/"),
    ("kernel ", "kernel/"),
    ("keys/", "tags/"),
];
const REMEDIES: [(&str, &str); 7] = [
    ("system overlay", "declare the files of your own overlays in a profile"),
    ("runtime overlay", "declare the files of your own overlays in a profile"),
    ("kernel/version", "use kraken image add --kernel-version"),
    ("kernel/override", "install that kernel in the image"),
    ("disks/", "declare boot/disks by hand, as that formats disks"),
    ("filesystems/", "declare boot/disks by hand, as that formats disks"),
    ("discoverable", "see kraken discoveries"),
];

struct Entry {
    name: String,
    line: u64,
    profiles: Option<Field>,
    fields: Fields,
}

fn flatten(name: &str, tree: &Tree, fields: &mut Fields) {
    let scalar = |tree: &Tree| match &tree.node {
        Node::Scalar(it) => Some(it.as_typed().to_owned()),
        _ => None,
    };
    let text = match &tree.node {
        Node::Map(entries) => {
            for (key, value) in entries {
                flatten(format!("{name}/{}", key.text).trim_start_matches('/'), value, fields);
            }
            return;
        }
        Node::List(items) => {
            for (index, item) in items.iter().enumerate().filter(|(_, it)| scalar(it).is_none()) {
                let mount = item
                    .get("file")
                    .and_then(Tree::text)
                    .map(sanitized)
                    .filter(|it| !it.is_empty());
                flatten(&format!("{name}/{}", mount.unwrap_or(index.to_string())), item, fields);
            }
            items.iter().filter_map(scalar).collect::<Vec<_>>().join("\n")
        }
        _ => scalar(tree).unwrap_or_default(),
    };
    let renamed =
        RENAMED.iter().find_map(|(old, new)| Some(format!("{new}{}", name.strip_prefix(old)?)));
    fields::insert(fields, renamed.as_deref().unwrap_or(name), &text, tree.place.line);
}

fn entries(tree: Option<&Tree>) -> Result<Vec<Entry>, String> {
    let entries = match tree.map(|it| (&it.node, it.place.line)) {
        Some((Node::Map(entries), _)) => entries,
        None | Some((Node::Empty | Node::Null, _)) => return Ok(Vec::new()),
        Some((_, line)) => {
            return Err(format!("line {line}: expected a map by name, as in nodes.conf"));
        }
    };
    let entry = |(key, tree): &(parse::tree::Key, Tree)| {
        let mut fields = Fields::new();
        flatten("", tree, &mut fields);
        Entry {
            name: key.text.clone(),
            line: key.place.line,
            profiles: fields.remove("profiles"),
            fields,
        }
    };
    Ok(entries.iter().map(entry).collect())
}

/// Drops each `~item` together with the items that it names.
fn without_negated<'a>(items: impl Iterator<Item = &'a str> + Clone) -> Vec<&'a str> {
    let negated: BTreeSet<&str> = items.clone().filter_map(|it| it.strip_prefix('~')).collect();
    items.filter(|it| !it.starts_with('~') && !negated.contains(it)).collect()
}

/// The profiles that a list names, each after those that it includes.
fn expand<'a>(list: &'a str, all: &'a [Entry]) -> Vec<&'a str> {
    let (mut pending, mut seen, mut order) =
        (list.lines().rev().map(|it| (it, false)).collect::<Vec<_>>(), BTreeSet::new(), Vec::new());
    while let Some((name, is_expanded)) = pending.pop() {
        if is_expanded {
            order.push(name);
        } else if seen.insert(name) {
            pending.push((name, true));
            let nested = all.iter().filter(|it| it.name == name).flat_map(|it| &it.profiles);
            pending.extend(nested.flat_map(|it| it.text.lines().rev()).map(|it| (it, false)));
        }
    }
    without_negated(order.into_iter())
}

pub(super) fn read(bytes: &[u8], site: &mut Site<'_>) -> Result<(), String> {
    let root = parse::one(bytes).map_err(|error| error.to_string())?;
    // Up to 4.5, defaults were kept outside this file, and kernel arguments replaced inherited
    // ones.
    let is_old = root.get("WW_INTERNAL").is_some();
    if let Node::Map(all) = &root.node {
        for (key, _) in
            all.iter().filter(|it| !["WW_INTERNAL", "nodeprofiles", "nodes"].contains(&&*it.0.text))
        {
            site.skip(&key.text, key.place.line, UNKNOWN);
        }
    }
    let mut profiles = entries(root.get("nodeprofiles"))?;
    profiles.sort_by_key(|it| it.name != "default");
    for profile in &profiles {
        site.add_profile(
            (&profile.name, profile.line),
            translate(site.begin(profile.fields.clone()), false),
        )?;
    }
    for node in entries(root.get("nodes"))? {
        let list =
            node.profiles.as_ref().map_or(if is_old { "default" } else { "" }, |it| &it.text);
        let (mut layers, mut merged) = (Vec::new(), Fields::new());
        for name in expand(list, &profiles) {
            match profiles.iter().find(|it| it.name == name) {
                Some(profile) => layers.push(profile),
                None => site.skip("profiles", node.line, &format!("there is no profile {name}")),
            }
        }
        for (name, mut field) in layers.iter().chain([&&node]).flat_map(|it| it.fields.clone()) {
            if let Some(before) = merged.get(ARGS).filter(|_| name == ARGS && !is_old) {
                field.text = format!("{} {}", before.text, field.text);
            }
            merged.insert(name, field);
        }
        let names: Vec<String> = layers.iter().map(|it| it.name.clone()).collect();
        site.add_node((&node.name, node.line), &names, translate(site.begin(merged), is_old))?;
    }
    Ok(())
}

fn translate(mut it: Translation<'_>, has_default_mask: bool) -> Translation<'_> {
    it.fields.retain(|_, field| !matches!(field.text.as_str(), "UNDEF" | "UNSET"));
    for (prefix, remedy) in REMEDIES {
        for (_, field) in it.take_all(prefix) {
            it.skip(&Field { name: prefix.trim_end_matches('/').to_owned(), ..field }, remedy);
        }
    }
    (it.image, it.login) =
        (it.take("image name"), ["ipmi/username", "ipmi/password"].map(|name| it.take(name)));
    let port = it.take("ipmi/port").map_or_default(|port| format!(":{}", port.text));
    if let Some(bmc) = it.take("ipmi/ipaddr") {
        it.set("/power/address", &format!("{}{port}", bmc.text), &bmc);
    }
    if let Some(args) = it.take(ARGS) {
        for word in without_negated(args.text.split_whitespace()) {
            it.set("/boot/cmdline", word, &args);
        }
    }
    it.rename("comment", "/vars/comment");
    it.rename("cluster name", "/vars/cluster");
    for (tag, field) in it.take_all("tags/") {
        it.set(&format!("/vars/{tag}"), &field.text, &field);
    }
    for key in it.keys("resources/fstab/") {
        mount(&mut it, &key);
    }
    let devices = it.keys("network devices/");
    let marked: Vec<&String> = devices
        .iter()
        .filter(|key| {
            it.take(&format!("network devices/{key}/primary")).is_some_and(|it| is_true(&it))
        })
        .collect();
    let implied = marked.first().copied().or(devices.get("default")).or(devices.first()).cloned();
    let primary = it.take("primary network").map(|it| it.text).or(implied).unwrap_or_default();
    it.rename(&format!("network devices/{primary}/gateway"), "/boot/gateway");
    let by_name = devices
        .iter()
        .filter_map(|key| {
            Some((
                it.fields.get(&format!("network devices/{key}/device"))?.text.clone(),
                key.clone(),
            ))
        })
        .collect();
    for key in &devices {
        device(&mut it, key, &by_name);
        let [address, mask] = ["ip", "subnet"].map(|name| format!("/ipv4/ifaces/{key}/ip/{name}"));
        if has_default_mask && it.cfg.get(&address).is_some() && it.cfg.get(&mask).is_none() {
            it.cfg.put(&mask, Some("255.255.255.0".into()));
        }
    }
    it
}

fn is_true(field: &Field) -> bool {
    matches!(field.text.to_lowercase().as_str(), "true" | "yes" | "1")
}

fn mount(it: &mut Translation<'_>, key: &str) {
    let (from, to, skipped) =
        (format!("resources/fstab/{key}/"), format!("/mounts/{key}"), it.skipped.len());
    let device = it.fields.get(&format!("{from}spec")).cloned();
    for (name, path) in
        [("spec", "device"), ("file", "path"), ("vfstype", "type"), ("mntops", "options")]
    {
        let Some(field) = it.take(&format!("{from}{name}")) else { continue };
        if field.text.split(',').any(|option| option == "noauto") {
            it.skip(&field, "the mount is left out, because Kraken would mount it");
        }
        it.set(&format!("{to}/{path}"), &field.text, &field);
    }
    // A mount without one of its options would be another mount.
    if it.skipped.len() > skipped {
        it.cfg = it.cfg.filtered(|path| !path.as_str().starts_with(&format!("{to}/")));
    } else if let Some(device) = device.filter(|it| it.text.starts_with("warewulf:")) {
        it.skip(
            &device,
            "the mount is kept, but the host name warewulf came from an overlay; \
             replace it with the address of the file server",
        );
    }
}

/// `by_name` has the key of each device by its name in the kernel.
fn device(it: &mut Translation<'_>, key: &str, by_name: &BTreeMap<String, String>) {
    let (from, to) = (format!("network devices/{key}/"), format!("/ipv4/ifaces/{key}"));
    let mut take = |name: &str| it.take(&format!("{from}{name}"));
    if let Some(field) = take("onboot").filter(|field| !is_true(field)) {
        it.take_all(&from);
        return it.skip(&field, "the interface is left out, because Kraken would bring it up");
    }
    let [kind, address, cidr, master, parent] =
        ["type", "ipaddr", "ipcidr", "tags/master", "tags/parent_device"].map(take);
    let is_known = |kind: &Field| {
        ["ethernet", "infiniband", "bond", "bond-slave", "vlan"]
            .contains(&&*kind.text.to_lowercase())
    };
    let key_of = |name: &str| by_name.get(name).map_or(name, String::as_str).to_owned();
    if let Some(kind) = &kind {
        let name = it.fields.get(&format!("{from}device")).map(|it| it.text.clone());
        let vlan = name.as_deref().and_then(|name| name.rsplit_once('.'));
        if !is_known(kind) {
            it.skip(kind, "Kraken does not create interfaces of this type");
        } else if let Some((parent, id)) = vlan.filter(|_| kind.text.eq_ignore_ascii_case("vlan")) {
            // A name such as eno1.100 is enough for Warewulf. Tags override it below.
            it.set(&format!("{to}/vlan/parent"), &key_of(parent), kind);
            if id.parse::<u16>().is_ok() {
                it.set(&format!("{to}/vlan/id"), id, kind);
            }
        }
    }
    for (name, path) in [
        ("device", "eth/iface"),
        ("hwaddr", "eth/mac"),
        ("mtu", "eth/mtu"),
        ("netmask", "ip/subnet"),
        ("tags/vlan_id", "vlan/id"),
        ("tags/mode", "bond/mode"),
        ("tags/xmit_hash_policy", "bond/hashPolicy"),
    ] {
        it.rename(&format!("{from}{name}"), &format!("{to}/{path}"));
    }
    for field in cidr.iter().chain(&address) {
        it.set_address(key, &field.text, field);
    }
    if let Some(master) = master {
        let bond = format!("/ipv4/ifaces/{}/bond", key_of(&master.text));
        it.set(&format!("{bond}/members"), key, &master);
        // The defaults of Warewulf's overlays.
        for (option, default) in [("mode", "balance-rr"), ("hashPolicy", "layer2+3")] {
            let path = format!("{bond}/{option}");
            if it.cfg.get(&path).is_none() {
                it.set(&path, default, &master);
            }
        }
    }
    if let Some(parent) = parent {
        it.set(&format!("{to}/vlan/parent"), &key_of(&parent.text), &parent);
    }
    for (rest, field) in it.take_all(&format!("{from}tags/DNS")) {
        it.set(
            if rest == "SEARCH" { "/ipv4/dns/search" } else { "/ipv4/dns/servers" },
            &field.text.replace(';', " "),
            &field,
        );
    }
    for (number, field) in it.take_all(&format!("{from}tags/route")) {
        for (name, part) in ["to", "via"].into_iter().zip(field.text.splitn(2, ',')) {
            it.set(&format!("/ipv4/routes/{key}-{number}/{name}"), part.trim(), &field);
        }
    }
}
