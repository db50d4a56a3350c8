//! Makes a declaration of a `module.yaml` or an `extension.yaml` of hpc/kraken.
//!
//! The keys are those that its generators read: `generators/module.go` and `extension.go`.

use std::collections::{BTreeMap, BTreeSet};

use kraken_engine::model::{manifest::Manifest, time::whole_ms};
use kraken_types::problem::Fault;
use serde_json::{Value as Json, json};

use crate::parse::{
    self,
    tree::{Key, Node, Tree},
};

/// Keys that only steered the generator of Go code.
const OF_GO: [&str; 7] = [
    "__global",
    "name",
    "package_name",
    "package_url",
    "proto_name",
    "with_config",
    "with_polling",
];
const POLL_MS: u64 = 30_000;

/// A declaration, and what could not be carried over.
#[derive(Debug)]
pub struct Converted {
    /// The declaration.
    pub declaration: Json,
    /// What has no counterpart, each with its line.
    pub left: Vec<Fault>,
}

/// What is known of a path.
#[derive(Default)]
struct Use {
    values: BTreeSet<String>,
    is_discovered: bool,
    is_of_parent: bool,
}

#[derive(Default)]
struct Converter {
    paths: BTreeMap<String, Use>,
    left: Vec<Fault>,
}

fn entries(tree: Option<&Tree>) -> &[(Key, Tree)] {
    match tree.map(|tree| &tree.node) {
        Some(Node::Map(entries)) => entries,
        _ => &[],
    }
}

fn text<'a>(tree: &'a Tree, key: &str) -> Option<&'a str> {
    tree.get(key)?.text().filter(|text| !text.is_empty())
}

/// `/PhysState` is `/physState`; `type.googleapis.com/Fan.Fan/Speed` is `/fan/speed`.
fn path(url: &str) -> String {
    let url = url.trim_start_matches('/');
    let segment = |segment: &str| {
        let (segment, is_type) =
            segment.split_once('.').map_or((segment, false), |(package, _)| (package, true));
        let capitals = if is_type {
            segment.len()
        } else {
            segment.bytes().take_while(u8::is_ascii_uppercase).count()
        };
        ["/", &segment[..capitals].to_lowercase(), &segment[capitals..]].concat()
    };
    url.strip_prefix("type.googleapis.com/").unwrap_or(url).split('/').map(segment).collect()
}

/// The path that a condition reads. In hpc/kraken, an operator sets `/Platform` to choose a module.
fn condition_path(url: &str) -> String {
    Some(path(url)).filter(|it| it != "/platform").unwrap_or_else(|| "/old/platform".to_owned())
}

/// Whether a change switches off or restarts a machine that may be at work.
fn is_disruptive((path, change): (&String, &Json)) -> bool {
    match (path.as_str(), change["from"].as_str().unwrap_or_default()) {
        ("/physState", "unknown" | "POWER_OFF") => false,
        ("/physState", _) => change["to"] != "POWER_ON",
        (path, from) => (path, from) == ("/runState", "SYNC"),
    }
}

/// The zero of a protobuf enumeration, which stood for what nobody has looked at.
fn is_unknown(value: &str) -> bool {
    value.is_empty() || value.ends_with("UNKNOWN")
}

impl Converter {
    fn leave(&mut self, key: &Key, why: &str) {
        self.left.push(key.place.fault(&key.text, why));
    }

    fn note(&mut self, path: &str, value: &str) -> &mut Use {
        let used = self.paths.entry(path.to_owned()).or_default();
        used.values.extend((!is_unknown(value)).then(|| value.to_owned()));
        used
    }

    fn mutation(&mut self, name: &str, old: &Tree) -> Json {
        let is_of_parent = text(old, "context") == Some("CHILD");
        // Power and boot are decided by the leader, whoever carries them out.
        let of_leader = |(url, _): &(Key, Tree)| {
            ["/physState", "/runState"].contains(&path(&url.text).as_str())
        };
        let is_of_parent = is_of_parent
            || old.get("context").is_none() && entries(old.get("mutates")).iter().any(of_leader);
        let mut new =
            json!({ "name": name, "context": if is_of_parent { "parent" } else { "self" } });
        let mut guards: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (key, value) in entries(Some(old)) {
            match (key.text.as_str(), value.text()) {
                ("mutates", _) => new["changes"] = self.changes(value, is_of_parent),
                (sort @ ("requires" | "excludes"), _) => {
                    for (url, value) in entries(Some(value)) {
                        let value = value.text().unwrap_or_default();
                        let (sort, guard) = self.guard(sort, &condition_path(&url.text), value);
                        guards.entry(sort).or_default().push(guard);
                    }
                }
                ("context", Some("CHILD" | "SELF")) => {}
                ("context", _) => {
                    self.leave(key, "a mutation runs in one context; choose self or parent");
                }
                ("timeout", time) => match time.map(humantime::parse_duration) {
                    Some(Ok(time)) if !time.is_zero() => new["timeoutMs"] = whole_ms(time).into(),
                    _ => self.leave(key, "each mutation has a deadline; set timeoutMs"),
                },
                ("fail_to", _) => match text(value, "url").map(path).zip(text(value, "value")) {
                    Some((path, value)) if !is_unknown(value) => {
                        self.note(&path, value);
                        new["failTo"][path] = value.into();
                    }
                    _ => self.leave(key, "failTo needs a path and a value that is known"),
                },
                _ => self.leave(key, "a mutation has no such key"),
            }
        }
        for (sort, guards) in guards {
            new[sort] = guards.into();
        }
        if new["changes"].as_object().is_some_and(|it| it.iter().any(is_disruptive)) {
            new["disruptive"] = true.into();
        }
        new
    }

    fn guard<'a>(&mut self, sort: &'a str, path: &str, value: &str) -> (&'a str, String) {
        self.note(path, value);
        match sort {
            _ if !is_unknown(value) => (sort, format!("{path} = {value}")),
            "requires" => ("excludes", format!("{path} known")),
            _ => ("requires", format!("{path} known")),
        }
    }

    fn changes(&mut self, mutates: &Tree, is_of_parent: bool) -> Json {
        let mut changes = json!({});
        for (url, change) in entries(Some(mutates)) {
            let (path, [from, to]) =
                (path(&url.text), ["from", "to"].map(|key| text(change, key).unwrap_or_default()));
            if is_unknown(to) {
                self.leave(
                    url,
                    "a mutation cannot lead to an unknown value; give the path a knownWhile",
                );
                continue;
            }
            self.note(&path, from).is_discovered = true;
            self.note(&path, to).is_of_parent |= is_of_parent;
            changes[path] =
                json!({ "from": if is_unknown(from) { "unknown" } else { from }, "to": to });
        }
        changes
    }

    /// The paths that nothing declares yet, with the values that were named.
    fn undeclared(&self, known: &[Manifest]) -> Vec<Json> {
        let declared = || known.iter().flat_map(|it| &it.extensions).flat_map(|it| &it.paths);
        let new = self.paths.iter().filter(|(path, _)| declared().all(|spec| spec.path != **path));
        let spec = |(path, used): (&String, &Use)| {
            let seen_by = match (used.is_discovered, used.is_of_parent) {
                (false, _) => "nobody",
                (true, true) => "parent",
                (true, false) => "self",
            };
            let values = if used.values.len() > 1 { json!(used.values) } else { json!("text") };
            json!({ "path": path, "type": values, "seenBy": seen_by })
        };
        new.map(spec).collect()
    }
}

/// Converts a file. `known`: what is declared anyway.
pub fn convert(old: &str, known: &[Manifest]) -> Result<Converted, Vec<Fault>> {
    let old = parse::one(old.as_bytes()).map_err(super::faults_of)?;
    let package =
        text(&old, "package_url").and_then(|url| url.trim_end_matches('/').rsplit('/').next());
    let foreign = || {
        vec![
            old.place
                .fault("package_url", "it is missing; for kraken.yaml, use kraken app generate"),
        ]
    };
    let mut name = text(&old, "package_name").unwrap_or(package.ok_or_else(foreign)?).to_owned();
    if known.iter().any(|manifest| manifest.module == name) {
        name.insert_str(0, "site-");
    }
    let (mut converter, mut mutations) = (Converter::default(), Vec::new());
    for (key, value) in entries(Some(&old)) {
        match (key.text.as_str(), &value.node) {
            ("mutations", Node::Map(all)) => {
                mutations.extend(all.iter().map(|(name, it)| converter.mutation(&name.text, it)));
            }
            ("discoveries", Node::List(urls)) => {
                for url in urls.iter().filter_map(Tree::text) {
                    converter.note(&path(url), "").is_discovered = true;
                }
            }
            ("custom_types", _) => converter.leave(key, "there are no custom types; use text"),
            (key, node) if OF_GO.contains(&key) || matches!(node, Node::Empty) => {}
            _ => converter.leave(key, "declarations do not support this"),
        }
    }
    let mut declaration = json!({ "kind": "extension", "name": name, "paths": [] });
    if converter.paths.is_empty() {
        let why = "the fields of an extension are in its .proto file; add a path for each";
        converter.left.push(old.get("name").unwrap_or(&old).place.fault("name", why));
    } else {
        let discovers: Vec<&String> = converter
            .paths
            .iter()
            .filter(|(_, it)| it.is_discovered)
            .map(|(path, _)| path)
            .collect();
        declaration = json!({
            "kind": "module", "name": name, "discovers": discovers, "mutations": mutations,
            "extensions": [{ "name": name, "paths": converter.undeclared(known) }],
            "pollMs": if text(&old, "with_polling") == Some("false") { 0 } else { POLL_MS },
        });
    }
    Ok(Converted { declaration, left: converter.left })
}
