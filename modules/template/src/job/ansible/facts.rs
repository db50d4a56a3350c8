//! Those of Ansible's facts that follow from the facts of the module `host`.

use kraken_engine::model::state::State;
use kraken_jinja::Data;

use super::text;

/// The distributions by their id, each with its name and its family in Ansible.
const DISTRIBUTIONS: [(&str, &str, &str); 7] = [
    ("almalinux", "AlmaLinux", "RedHat"),
    ("centos", "CentOS", "RedHat"),
    ("debian", "Debian", "Debian"),
    ("fedora", "Fedora", "RedHat"),
    ("rhel", "RedHat", "RedHat"),
    ("rocky", "Rocky", "RedHat"),
    ("ubuntu", "Ubuntu", "Debian"),
];

pub(super) fn unknown(name: &str) -> Data {
    Data::Refused(format!("Kraken does not know {name}; declare it in vars"))
}

/// Only a machine with one address shows which is that of its default route.
pub(super) fn default_ipv4(addresses: Vec<&str>) -> Data {
    let why = "of ansible_default_ipv4, Kraken knows only the address of a machine that has one; \
               declare it in vars";
    let known = addresses.iter().filter(|_| addresses.len() == 1);
    Data::Partial(known.map(|it| (text("address"), text(it))).collect(), why.to_owned())
}

fn known(facts: &State) -> Vec<(&'static str, Data)> {
    let id = facts.text("/distribution/id");
    let distribution = DISTRIBUTIONS.iter().find(|it| Some(it.0) == id);
    let (family, is_debian) = (distribution.map(|it| it.2), |it: &str| it == "Debian");
    let version = distribution.and(facts.text("/distribution/version"));
    let texts = [
        ("architecture", facts.text("/arch").filter(|it| ["x86_64", "aarch64"].contains(it))),
        ("distribution", distribution.map(|it| it.1)),
        ("distribution_major_version", version.and_then(|it| it.split('.').next())),
        (
            "distribution_release",
            facts.text("/distribution/codename").filter(|_| family.is_some_and(is_debian)),
        ),
        ("distribution_version", version),
        ("hostname", facts.text("/name").and_then(|it| it.split('.').next())),
        ("kernel", facts.text("/kernel")),
        ("nodename", facts.text("/name")),
        ("os_family", family),
        (
            "pkg_mgr",
            family
                .map(|it| if is_debian(it) { "apt" } else { "dnf" })
                .filter(|_| id != Some("fedora")),
        ),
        ("system", Some("Linux")),
    ];
    let count = |path| facts.get(path)?.as_int();
    let counts = [
        ("memtotal_mb", count("/memory/totalBytes").map(|it| it >> 20)),
        ("processor_vcpus", count("/cpu/count")),
    ];
    let texts = texts.into_iter().filter_map(|(name, it)| Some((name, text(it?))));
    let counts = counts.into_iter().filter_map(|(name, it)| Some((name, Data::Int(it?))));
    let address = ("default_ipv4", default_ipv4(facts.texts("/addresses").collect()));
    texts.chain(counts).chain([address]).collect()
}

/// A variable whose name starts with `ansible_`.
pub(super) fn variable(name: &str, facts: &State) -> Data {
    let mut all = known(facts).into_iter();
    if name == "ansible_facts" {
        let why = "Kraken does not know this fact; declare ansible_facts in vars".to_owned();
        return Data::Partial(all.map(|(name, it)| (text(name), it)).collect(), why);
    }
    let found = all.find(|it| name.strip_prefix("ansible_") == Some(it.0));
    found.map_or_else(|| unknown(name), |it| it.1)
}
