//! Writes the manifests of an import. Priorities follow Ansible's precedence: the defaults of
//! roles, then groups, then hosts, then what plays define.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Imported, emitter,
    inventory::{Inventory, Subject},
    play::Play,
    resource::slug,
    variables::{braces, layers},
    yaml::{Kind, Yaml},
};

/// The first priority of defaults, groups and plays, and that of all hosts.
const DEFAULTS: usize = 1_000;
const GROUPS: usize = 2_000;
const HOSTS: usize = 9_000;
const PLAYS: usize = 10_000;
/// The variable that names the playbook of a node.
const PLAYBOOK: &str = "only_imported_playbook";
/// The label by which a profile selects one host.
const HOST_LABEL: &str = "ansible.host";

fn profile(name: &str, selector: &str, priority: usize, node: Yaml) -> Yaml {
    let cfg = [
        ("selector", selector.into()),
        ("priority", Kind::Int(priority.try_into().unwrap_or_default()).into()),
        ("mode", "observe".into()),
        ("dialect", "ansible".into()),
        ("node", node),
    ];
    Yaml::map([("kind", "profile".into()), ("name", name.into()), ("cfg", Yaml::map(cfg))])
}

/// A script that adds the labels. A manifest would remove those that the nodes have already.
fn labels(inventory: &Inventory, plays: &[Play]) -> Vec<u8> {
    let mut labels = BTreeMap::<&str, Yaml>::new();
    for (group, hosts) in &inventory.members {
        for (index, host) in hosts.iter().enumerate() {
            labels.entry(host).or_default().set(format!("group.{group}"), index.to_string().into());
        }
    }
    for play in plays.iter().filter(|it| it.label.starts_with("play.")) {
        play.hosts
            .iter()
            .for_each(|it| labels.entry(it).or_default().set(&*play.label, "yes".into()));
    }
    for (subject, _) in &inventory.layers {
        if let Subject::Host(host) = subject {
            labels.entry(host).or_default().set(HOST_LABEL, host.as_str().into());
        }
    }
    let mut script =
        "#!/bin/sh\n# Adds the labels that the profiles select.\nstatus=0\n".to_owned();
    for (host, all) in labels {
        let pairs =
            all.entries().flat_map(|it| [" ", it.0, "=", it.1.as_str().unwrap_or_default()]);
        script.extend(["kraken label ", host].into_iter().chain(pairs).chain([" || status=1\n"]));
    }
    (script + "exit $status\n").into_bytes()
}

/// The profiles of groups and hosts. The variables in `bases` also get the name `NAME__0`.
fn inventory_profiles(inventory: &Inventory, bases: &BTreeSet<&str>) -> Vec<Yaml> {
    let (mut all, mut names) = (Vec::new(), BTreeSet::new());
    for (index, (subject, variables)) in inventory.layers.iter().enumerate() {
        let (name, selector, priority) = match subject {
            Subject::Group(it) => {
                (format!("group-{}", slug(it)), format!("group.{it}"), GROUPS + index)
            }
            Subject::Host(it) => {
                (format!("host-{}", slug(it)), format!("{HOST_LABEL}={it}"), HOSTS)
            }
        };
        let name = if names.insert(name.clone()) { name } else { format!("{name}-{index}") };
        let mut own = variables.clone();
        for (name, value) in variables.entries().filter(|it| bases.contains(it.0)) {
            own.set(format!("{name}__0"), value.clone());
            own.set(name, braces(&format!("{name}__0")).into());
        }
        all.push(profile(&name, &selector, priority, Yaml::map([("vars", own)])));
    }
    all
}

/// Profiles that conflict with those of another playbook's import. A node has one set of variables,
/// so those of one playbook would otherwise reach the tasks of the other.
fn claims(playbook: &str, plays: &[Play]) -> Vec<Yaml> {
    let comment = "Import all playbooks of a host together, through one with import_playbook.";
    let value = Yaml { comment: Some(comment.to_owned()), ..playbook.into() };
    let node = Yaml::map([("vars", Yaml::map([(PLAYBOOK, value)]))]);
    let plays = plays.iter().filter(|it| !it.resources.is_empty());
    plays
        .map(|it| profile(&format!("{}-playbook", it.name), &it.label, DEFAULTS - 1, node.clone()))
        .collect()
}

pub(super) fn write(playbook: &str, inventory: &Inventory, plays: &[Play], out: &mut Imported) {
    let (mut bases, mut files) = (BTreeSet::new(), Vec::new());
    for (index, play) in plays.iter().enumerate().filter(|it| !it.1.resources.is_empty()) {
        let (mut low, mut high, mut node) = (Vec::new(), Vec::new(), Yaml::default());
        for (name, version) in &play.read {
            let layers = layers(name, version);
            bases.extend(layers.has_base.then_some(&**name));
            low.extend(layers.low);
            high.extend(layers.high);
        }
        for it in &play.resources {
            let mut all = node.take(it.draft.kind).unwrap_or_default();
            all.set(&*it.key, it.to_yaml());
            node.set(it.draft.kind, all);
        }
        if !high.is_empty() {
            node.set("vars", Yaml::map(high));
        }
        files.push((
            format!("{}.yaml", play.name),
            vec![profile(&play.name, &play.label, PLAYS + index, node)],
        ));
        if !low.is_empty() {
            let (name, node) =
                (format!("{}-defaults", play.name), Yaml::map([("vars", Yaml::map(low))]));
            files.push((
                format!("{name}.yaml"),
                vec![profile(&name, &play.label, DEFAULTS + index, node)],
            ));
        }
    }
    out.files.insert("labels.sh".into(), labels(inventory, plays));
    let profiles = [inventory_profiles(inventory, &bases), claims(playbook, plays)].concat();
    files.push(("inventory.yaml".to_owned(), profiles));
    let files = files.into_iter().filter(|it| !it.1.is_empty());
    out.files.extend(files.map(|(name, all)| (name.into(), emitter::documents(&all))));
    out.files.insert(".krakenignore".into(), b"/sources/\n".to_vec());
}
