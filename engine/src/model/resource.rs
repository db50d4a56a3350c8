//! Resources: the named things on a node, such as the file at `/files/motd`, and their order.
//!
//! A resource is identified by the prefix of its paths, with both slashes: `/files/motd/`.

mod declaration;
mod departure;
mod identity;
pub mod inspection;
mod manifest;
mod mark;
mod order;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

pub use self::{
    declaration::{OnLeave, Place, ResourceType, Setting},
    departure::{Transition, add_outlines, irreversible, irreversible_part, outlines},
    identity::{describe_conflict, disagreement, dropped_revocations, removed},
    mark::{RETURNED, latest_undo, outstanding, written_at},
    order::{Followers, Order, Wait, followers, handovers, order, successors},
};
pub(crate) use self::{identity::conflicts, mark::undos_after};
use crate::model::{
    blob::BLOB,
    earlier,
    expression::is_prototype,
    manifest::{Extension, PathSpec, Type},
    schema::Schema,
    state::State,
    value::Value,
};

/// The name of the extensions that may declare a resource type. Each gives way by itself to a
/// user's module that has one of its paths.
pub const RESOURCE_EXTENSION: &str = "kraken.resource";
/// The name of the extensions that distinguish a built-in module from a user's module of the same
/// name.
pub const SITE_EXTENSION: &str = "kraken.site";

/// Separates the name of a directory tree from the rest of the name of a file in it.
pub const TREE_SEPARATOR: &str = "--";

/// In the actual state that a module is given: the built-in resource types whose names belong to a
/// user's module.
pub const DISPLACED: &str = "/engine/displaced";

/// The operating system types whose names and values Kraken checks, also without a catalog.
pub const SYSTEM_TYPES: [&str; 7] =
    ["units", "packages", "users", "userGroups", "mounts", "sysctl", "kernelModules"];
/// The types of the modules `file`, `exec` and `service`.
pub const BASIC_TYPES: [&str; 3] = ["files", "execs", "services"];
/// The types that manage a part of the file at their `path`.
pub const EDIT_TYPES: [&str; 3] = ["lines", "blocks", "iniKeys"];
/// The arguments by which Ansible's modules name the file that they edit.
const FILE_ARGUMENTS: [&str; 4] = ["path", "dest", "destfile", "name"];
/// The types that change nothing except their `path` and what is below it.
pub const FILE_TYPES: [&str; 5] = ["files", "lines", "blocks", "iniKeys", "downloads"];

/// The keys that say what a file is. A file has at most one of them.
pub const FILE_CONTENTS: [&str; 7] =
    ["content", "secret", "template", "base64", BLOB, "link", "directory"];

/// In the actual state that a module is given: the revision of the node's Cfg.
pub const REVISION: &str = "/engine/revision";
/// In the actual state that a module is given: the types that can be restarted or reloaded.
pub const REFRESHABLE: &str = "/engine/refreshable";

/// The start of the keys below, which users do not write.
pub const DERIVED: &str = "kraken.";
/// Marks a resource that is only observed.
pub const OBSERVED: &str = "kraken.observed";
/// Marks a tombstone: a resource that is no longer declared, and has yet to be cleaned up.
pub const LEAVING: &str = "kraken.leaving";
/// Marks a resource that is to be restored: for each undo `@REVISION`, and then the settings
/// concerned. A tombstone lists [`OBSERVED`] if it goes back only to when it was last observed, and
/// [`LEAVING`] if it had left before the rollback.
pub const UNDONE: &str = "kraken.undone";
/// In such a mark, this precedes the revision that a rollback returns to.
pub const BACK_TO: &str = "kraken.to=";
/// In the mark of an edit: it had changed its file before a resource of `files` first did.
pub const PRECEDES_FILE: &str = "kraken.precedesFile";
/// In the marks of the resources of one file: precedes a number that is higher if it came later.
pub const TURN: &str = "kraken.turn=";
/// In such a mark, this precedes `KEY=ITEM` for each item that an undo has taken from a list.
pub const DROPPED: &str = "kraken.dropped=";
/// Reported of a resource with work that must not wait for its dependencies.
pub const URGENT: &str = "kraken.urgent";
/// Reported of a resource that existed before Kraken managed it.
pub const ADOPTED: &str = "kraken.adopted";
/// The reason of a node that has converged again after it has restarted the followers of a file
/// with new inputs.
pub const RENDERED: &str = "a template was rendered again with new values";

/// The keys by which a resource follows changes of others.
pub const WATCH_KEYS: [(&str, Refresh); 2] =
    [("restartOn", Refresh::Restart), ("reloadOn", Refresh::Reload)];
/// The keys by which a resource has others follow its changes.
pub const NOTIFY_KEYS: [(&str, Refresh); 2] =
    [("notify", Refresh::Restart), ("notifyReload", Refresh::Reload)];

/// How a resource takes up a change of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Refresh {
    /// It reads its configuration again.
    Reload,
    /// It is restarted.
    Restart,
}

impl Refresh {
    /// `reload` or `restart`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Reload => "reload",
            Self::Restart => "restart",
        }
    }
}

/// How many resources are changed at once by a module that starts a process for each.
pub const PROCESSES_MAX: usize = 64;
/// The same for a module that works in batches.
pub const BATCHED_MAX: usize = 4_096;

/// The first segment of a path that has several; otherwise an empty string.
pub fn type_name(path: &str) -> &str {
    path.get(1..).and_then(|it| it.split_once('/')).unwrap_or_default().0
}

/// Whether a key holds references such as `files/motd`.
pub fn is_reference(key: &str) -> bool {
    key == "after" || WATCH_KEYS.iter().chain(&NOTIFY_KEYS).any(|it| it.0 == key)
}

/// Whether the store derives a key.
pub fn is_derived(key: &str) -> bool {
    key.starts_with(DERIVED) || matches!(key, "context" | earlier::RELEASED)
}

/// Whether a resource is only observed.
pub fn is_observed(cfg: &State, prefix: &str) -> bool {
    cfg.is_true(&[prefix, OBSERVED].concat())
}

/// Whether a resource is a tombstone.
pub fn is_leaving(cfg: &State, prefix: &str) -> bool {
    cfg.is_true(&[prefix, LEAVING].concat()) || earlier::is_released(cfg, prefix)
}

/// Whether a path holds the undo mark of a resource, or that of a node's instances.
pub(crate) fn is_undo_path(path: &str) -> bool {
    path == super::expression::UNDO || split(path).is_some_and(|it| it.1 == UNDONE)
}

/// The mark of a resource that is to be restored; see [`UNDONE`].
pub fn undo_mark<'a>(cfg: &'a State, prefix: &str) -> Option<&'a Value> {
    cfg.get(&[prefix, UNDONE].concat())
}

/// The items that an undo has taken from a list which is still declared.
pub fn dropped_items<'a>(cfg: &'a State, prefix: &str, key: &str) -> Vec<&'a str> {
    let entries = undo_mark(cfg, prefix).into_iter().flat_map(Value::texts);
    entries
        .filter_map(|it| it.strip_prefix(DROPPED)?.strip_prefix(key)?.strip_prefix('='))
        .collect()
}

/// Whether a resource is a tombstone that is restored, and not removed.
pub fn is_restored(cfg: &State, prefix: &str) -> bool {
    is_leaving(cfg, prefix) && undo_mark(cfg, prefix).is_some()
}

/// The prefix and the path of each resource that manages a part of a file.
pub fn edits(cfg: &State) -> impl Iterator<Item = (&str, &str)> {
    let all = ["/lines/", "/blocks/", "/iniKeys/"].into_iter().flat_map(|it| cfg.starting_with(it));
    all.filter_map(|(path, value)| {
        Some((split(path.as_str()).filter(|it| it.1 == "path")?.0, value.as_str()?))
    })
}

/// The file that each Ansible module is to edit, if its arguments name that literally.
fn ansible_edits(cfg: &State) -> impl Iterator<Item = (&str, &str)> {
    cfg.starting_with("/ansible/").filter_map(|(path, value)| {
        let prefix = split(path.as_str()).filter(|it| it.1 == "args")?.0;
        // They are a map as JSON, or `key=value` words.
        let words = value.source()?.split(['"', '\'', ':', '=', ' ']).filter(|it| !it.is_empty());
        let mut pairs = words.clone().zip(words.skip(1));
        let is_file = |it: &(&str, &str)| it.1.starts_with('/') && FILE_ARGUMENTS.contains(&it.0);
        Some((prefix, pairs.find(is_file)?.1))
    })
}

/// The files of which a node is to have a line, a block or a key, or that an Ansible module edits.
pub fn edited_paths(cfg: &State) -> BTreeSet<&str> {
    let is_present =
        |it: &str| is_enforced(cfg, it) && cfg.text(&format!("{it}state")) != Some("ABSENT");
    edits(cfg).chain(ansible_edits(cfg)).filter(|it| is_present(it.0)).map(|it| it.1).collect()
}

/// Whether a resource is declared, and is to be changed if it differs. A prototype is not: its
/// instances are.
pub fn is_enforced(cfg: &State, prefix: &str) -> bool {
    exists(cfg, prefix)
        && !is_observed(cfg, prefix)
        && !is_leaving(cfg, prefix)
        && !is_prototype(cfg, prefix)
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

/// Checks that resources can be ordered, and that each file has its content. An error has the
/// path and the cause.
pub fn check(schema: &Schema, cfg: &State) -> Result<(), (String, String)> {
    if let Some(cycle) = order::find_cycle(schema, cfg) {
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
            "template" | "base64" | BLOB | "link" | "directory" if contents().len() > 1 => {
                format!("the file has {}; keep one of them", contents().join(" and "))
            }
            _ => continue,
        };
        return Err((format!("/files/{name}/{key}"), why));
    }
    Ok(())
}

/// Whether the file with this prefix is to exist, and has no declared content.
pub fn keeps_content(cfg: &State, prefix: &str) -> bool {
    let is_set =
        |key: &&str| cfg.get(&format!("{prefix}{key}")).is_some_and(|it| *it != false.into());
    prefix.starts_with("/files/")
        && !FILE_CONTENTS.iter().any(is_set)
        && cfg.text(&format!("{prefix}state")) == Some("PRESENT")
}

/// The resources whose goal has defaults or derived inputs, and so does not follow from `cfg`.
pub(crate) fn with_derived_goal<'a>(schema: &Schema, cfg: &'a State) -> BTreeSet<&'a str> {
    let derives = |(prefix, key): &(&str, &str)| {
        let keys = ["after", "template", "base64", BLOB, "link", "directory", "check", LEAVING];
        schema.resource_type(prefix).is_some_and(|it| {
            !it.explicit_state || *key == "after" || it.name == "files" && keys.contains(key)
        })
    };
    cfg.iter().filter_map(|(path, _)| split(path.as_str())).filter(derives).map(|it| it.0).collect()
}

/// A copy of a state without some resources.
pub fn without(cfg: &State, is_dropped: impl Fn(&str) -> bool) -> State {
    cfg.filtered(|path| !split(path.as_str()).is_some_and(|(prefix, _)| is_dropped(prefix)))
}
