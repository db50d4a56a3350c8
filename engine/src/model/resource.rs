//! Resources: the named things on a node, such as the file at `/files/motd`, and their order.
//!
//! A resource is identified by the prefix of its paths, with both slashes: `/files/motd/`.

use std::collections::{BTreeMap, BTreeSet};

use petgraph::{algo::kosaraju_scc, graph::DiGraph};

use crate::model::{
    manifest::{Extension, PathSpec, Type},
    schema::Schema,
    state::State,
};

/// The name of the extensions that need feature level 3. It also distinguishes a built-in module
/// from a user's module of the same name.
pub const SITE_EXTENSION: &str = "kraken.site";

/// Separates the name of a directory tree from the rest of the name of a file in it.
pub const TREE_SEPARATOR: &str = "--";

/// In the actual state that a module is given: the built-in resource types whose names belong to a
/// user's module.
pub const DISPLACED: &str = "/engine/displaced";

/// The keys that say what a file is. A file has at most one of them.
pub const FILE_CONTENTS: [&str; 6] =
    ["content", "secret", "template", "base64", "link", "directory"];

/// A type of resource that a built-in module manages.
#[derive(Debug)]
pub struct ResourceType {
    /// The first segment of its paths.
    pub top: &'static str,
    /// Its module.
    pub module: &'static str,
    /// Its state in a profile that gives none.
    pub default_state: &'static str,
    /// How many may be changed at the same time on one node.
    pub in_flight_max: usize,
    /// The types whose first attempts get a head start.
    pub yields_to: &'static [&'static str],
}

/// How many resources are changed at once by a module that starts a process for each.
pub const PROCESSES_MAX: usize = 64;
/// The same for a module that works in batches.
pub const BATCHED_MAX: usize = 4_096;

const fn system(top: &'static str, in_flight_max: usize) -> ResourceType {
    ResourceType { top, module: top, default_state: "PRESENT", in_flight_max, yields_to: &[] }
}

/// All built-in resource types.
pub static TYPES: [ResourceType; 10] = [
    ResourceType { module: "file", ..system("files", BATCHED_MAX) },
    ResourceType {
        module: "exec",
        default_state: "DONE",
        yields_to: &["execs"],
        ..system("execs", PROCESSES_MAX)
    },
    ResourceType {
        module: "service",
        default_state: "RUN",
        yields_to: &["execs", "files"],
        ..system("services", PROCESSES_MAX)
    },
    ResourceType { default_state: "RUN", yields_to: &["files"], ..system("units", PROCESSES_MAX) },
    system("packages", BATCHED_MAX),
    system("users", PROCESSES_MAX),
    system("userGroups", PROCESSES_MAX),
    system("mounts", PROCESSES_MAX),
    system("sysctl", BATCHED_MAX),
    system("kernelModules", PROCESSES_MAX),
];

impl ResourceType {
    /// The type to which a path would belong. See also [`Schema::resource_type`].
    pub fn of(path: &str) -> Option<&'static Self> {
        let (top, _) = path.get(1..)?.split_once('/')?;
        TYPES.iter().find(|it| it.top == top)
    }

    /// Whether an operating system module manages it. Its state then has a default on nodes too.
    pub fn is_system(&self) -> bool {
        self.top == self.module
    }
}

/// Declares the path by which resources of a type are ordered.
pub fn extension(top: &str) -> Extension {
    let after = PathSpec::input(&format!("/{top}/*/after"), Type::Texts);
    let doc = "Resources that must be converged first, such as packages/chrony.";
    Extension::new(SITE_EXTENSION).path(after.doc(doc))
}

/// Splits a path into the prefix of its resource and the key below it.
pub fn split(path: &str) -> Option<(&str, &str)> {
    let (end, _) = path.bytes().enumerate().filter(|(_, byte)| *byte == b'/').nth(2)?;
    Some(path.split_at(end + 1))
}

/// The prefixes of all resources in a state, in order.
pub fn prefixes(cfg: &State) -> Vec<&str> {
    let mut all: Vec<&str> =
        cfg.iter().filter_map(|(path, _)| Some(split(path.as_str())?.0)).collect();
    all.dedup();
    all
}

/// Whether a state has a resource.
pub fn exists(cfg: &State, prefix: &str) -> bool {
    cfg.below(prefix).next().is_some()
}

/// The resources that a reference such as `files/motd` names: itself, and the files of its tree.
pub fn resolve(cfg: &State, reference: &str) -> Vec<String> {
    let reference = reference.trim_matches('/');
    let (own, tree) = (format!("/{reference}/"), format!("/{reference}{TREE_SEPARATOR}"));
    let mut found = Vec::new();
    if cfg.is_true(&format!("{own}directory")) {
        let names = cfg.below(&tree).filter_map(|(rest, _)| rest.split('/').next());
        found.extend(names.map(|name| format!("{tree}{name}/")));
        found.dedup();
    }
    found.extend(exists(cfg, &own).then_some(own));
    found
}

/// The resources that each resource waits for. Those that wait for none are left out.
pub fn dependencies(schema: &Schema, cfg: &State) -> BTreeMap<String, Vec<String>> {
    let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (path, value) in cfg.iter() {
        let Some((prefix, key)) = split(path.as_str()) else { continue };
        let is = |top| schema.resource_type(prefix).is_some_and(|it| it.top == top);
        // A group that is to be removed must not hold up the removal of its user.
        let implied = |(top, name)| {
            let state = format!("/{top}/{name}/state");
            let is_wanted =
                schema.resource_type(&state).is_some() && cfg.text(&state) != Some("ABSENT");
            is_wanted.then(|| format!("{top}/{name}"))
        };
        let references: Vec<String> = match key {
            "after" => value.texts().map(str::to_owned).collect(),
            "restartOn" | "reloadOn" if is("units") => value.texts().map(str::to_owned).collect(),
            "group" | "groups" if is("users") => {
                let groups = value.texts().chain(value.as_str());
                groups.filter_map(|group| implied(("userGroups", group))).collect()
            }
            "state" if is("users") && value.as_str() == Some("PRESENT") => {
                // `useradd` would create the group of the user's name with another id.
                prefix
                    .split('/')
                    .nth(2)
                    .and_then(|name| implied(("userGroups", name)))
                    .into_iter()
                    .collect()
            }
            "owner" if is("files") => {
                let names = value.as_str().unwrap_or_default().split(':');
                ["users", "userGroups"].into_iter().zip(names).filter_map(implied).collect()
            }
            _ => continue,
        };
        for other in references.iter().flat_map(|reference| resolve(cfg, reference)) {
            all.entry(prefix.to_owned()).or_default().push(other);
        }
    }
    all
}

/// Checks that resources can be ordered, and that each file has its content. An error has the
/// path and the cause.
pub fn check(schema: &Schema, cfg: &State) -> Result<(), (String, String)> {
    if let Some(cycle) = find_cycle(&dependencies(schema, cfg)) {
        let names: Vec<&str> = cycle.iter().take(8).map(|it| it.trim_matches('/')).collect();
        let why = format!(
            "the order has a cycle among {}; remove one of these dependencies",
            names.join(", ")
        );
        return Err((format!("{}after", cycle[0]), why));
    }
    let files = cfg.below("/files/").filter(|_| schema.resource_type("/files/").is_some());
    for (name, key) in files.filter_map(|(rest, _)| rest.split_once('/')) {
        let is_set = |key: &&str| {
            cfg.get(&format!("/files/{name}/{key}")).is_some_and(|it| *it != false.into())
        };
        let contents = || FILE_CONTENTS.into_iter().filter(is_set).collect::<Vec<_>>();
        let why = match key {
            "source" | "templateFile" if contents().is_empty() => "the server reads no local \
                files; use `kraken apply -f`, or send content, base64 or template"
                .to_owned(),
            "template" | "base64" | "link" | "directory" if contents().len() > 1 => {
                format!("the file has {}; keep one of them", contents().join(" and "))
            }
            _ => continue,
        };
        return Err((format!("/files/{name}/{key}"), why));
    }
    Ok(())
}

fn find_cycle(dependencies: &BTreeMap<String, Vec<String>>) -> Option<Vec<&str>> {
    let mut graph = DiGraph::<&str, ()>::new();
    let nodes: BTreeMap<_, _> = dependencies.keys().map(|it| (it, graph.add_node(it))).collect();
    for (resource, others) in dependencies {
        for other in others.iter().filter_map(|other| nodes.get(other)) {
            graph.add_edge(nodes[resource], *other, ());
        }
    }
    let mut components = kosaraju_scc(&graph).into_iter();
    let mut cycle = components.find(|it| it.len() > 1 || graph.contains_edge(it[0], it[0]))?;
    cycle.sort_unstable();
    Some(cycle.into_iter().map(|node| graph[node]).collect())
}

/// The resources that need an agent of feature level 3. An earlier one would ignore their new
/// keys, and write an empty file in place of a template.
pub fn needing_upgrade<'a>(schema: &Schema, cfg: &'a State) -> BTreeSet<&'a str> {
    let is_new = |(prefix, key): &(&str, &str)| {
        let keys = ["after", "template", "base64", "link", "directory", "check", "released"];
        schema.resource_type(prefix).is_some_and(|it| {
            it.is_system() || *key == "after" || it.top == "files" && keys.contains(key)
        })
    };
    cfg.iter().filter_map(|(path, _)| split(path.as_str())).filter(is_new).map(|it| it.0).collect()
}

/// A copy of a state without some resources.
pub fn without(cfg: &State, is_dropped: impl Fn(&str) -> bool) -> State {
    cfg.filtered(|path| !split(path.as_str()).is_some_and(|(prefix, _)| is_dropped(prefix)))
}
