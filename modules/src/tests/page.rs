//! The paths in `docs/paths.md` and on the page of each module in `docs/modules`, as the manifests
//! would write them, so that neither says what the other does not.

#![expect(clippy::format_push_string, reason = "a page is short, and the texts read so")]

use std::{fs, path::Path};

use kraken_engine::model::manifest::{
    ChangeSpec, From, Manifest, MutationSpec, NODE_KIND, PathSpec, SetBy, To, Type,
};

use crate::{base, builtin, on_request};

const PAGES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs");
/// What stands above it is written by hand.
const MARK: &str = "<!-- What follows is written by \
                    `INSTA_UPDATE=always cargo test -p kraken-modules page`. -->\n";
/// A module of 48 steps that differ in a number: its page says so in a sentence.
const IN_A_SENTENCE: &str = "ladder";

#[test]
fn pages_tell_the_paths_of_all_modules() {
    hold("paths.md", &base());
    for factory in crate::with_system([builtin(), on_request()].concat()) {
        let manifest = factory.manifest();
        let page = format!("modules/{}.md", manifest.module);
        if manifest.module == IN_A_SENTENCE {
            assert!(Path::new(PAGES).join(page).is_file());
        } else {
            hold(&page, manifest);
        }
    }
}

fn hold(name: &str, manifest: &Manifest) {
    let file = Path::new(PAGES).join(name);
    let page = fs::read_to_string(&file).unwrap_or_else(|error| panic!("docs/{name}: {error}"));
    let (by_hand, _) = page.split_once(MARK).unwrap_or_else(|| panic!("docs/{name} has no mark"));
    let written = format!("{by_hand}{MARK}{}", tables(manifest));
    if page == written {
        return;
    }
    if std::env::var("INSTA_UPDATE").is_ok_and(|update| update == "always") {
        return fs::write(file, written).unwrap();
    }
    let differs = page.lines().zip(written.lines()).find(|(is, would)| is != would);
    panic!("docs/{name} is not what the manifest says; INSTA_UPDATE=always: {differs:?}");
}

fn tables(manifest: &Manifest) -> String {
    let (of_nodes, of_others): (Vec<_>, Vec<_>) =
        manifest.extensions.iter().partition(|extension| extension.kind == NODE_KIND);
    let paths = || {
        of_nodes
            .iter()
            .flat_map(|extension| &extension.paths)
            .filter(|it| !it.path.contains("/kraken."))
    };
    let is_fact = |path: &&PathSpec| path.set_by == SetBy::Nobody;
    let mut written = String::new();
    let head = "| path | meaning | values |\n|---|---|---|";
    let inputs = paths().filter(|path| !is_fact(path)).map(row);
    table("Paths that you set", head, inputs, &mut written);
    table("Paths that are reported", head, paths().filter(is_fact).map(row), &mut written);
    for extension in of_others {
        let title = format!("Paths of the kind {}", extension.kind);
        table(&title, head, extension.paths.iter().map(row), &mut written);
    }
    let head = "| step | changes |\n|---|---|";
    table("Steps in plans", head, manifest.mutations.iter().map(changed), &mut written);
    written
}

/// A section with a table, where there is anything to tell.
fn table(title: &str, head: &str, rows: impl Iterator<Item = String>, written: &mut String) {
    let mut rows = rows.peekable();
    if rows.peek().is_some() {
        written.push_str(&format!("\n## {title}\n\n{head}\n"));
        written.extend(rows);
    }
}

fn row(path: &PathSpec) -> String {
    let values = match &path.value_type {
        Type::Bool => "`true`, `false`".to_owned(),
        Type::Int { min, max } if (*min, *max) == (i64::MIN, i64::MAX) => "whole number".to_owned(),
        Type::Int { min, max: i64::MAX } => format!("whole number from {min}"),
        Type::Int { min, max } => format!("{min} to {max}"),
        Type::Float => "number".to_owned(),
        Type::Text => "string".to_owned(),
        Type::Enum(values) => {
            values.iter().map(|v| format!("`{v}`")).collect::<Vec<_>>().join(", ")
        }
        Type::Texts => "list of strings".to_owned(),
        Type::Share => "count or `%`".to_owned(),
    };
    let unit = path.unit.as_ref().map_or_default(|unit| format!(" {unit}"));
    format!("| `{}` | {} | {values}{unit} |\n", path.path, path.description())
}

fn changed(mutation: &MutationSpec) -> String {
    let one = |(path, change): (&String, &ChangeSpec)| {
        let from = match &change.from {
            From::Any => "anything".to_owned(),
            From::Unknown => "unknown".to_owned(),
            From::In(values) => {
                values.iter().map(ToString::to_string).collect::<Vec<_>>().join(" or ")
            }
        };
        let to = match &change.to {
            To::Cfg => "the desired value".to_owned(),
            To::Value(value) => value.to_string(),
        };
        format!("`{path}` from {from} to {to}")
    };
    let changes: Vec<String> = mutation.changes.iter().map(one).collect();
    let disruptive = if mutation.disruptive { "; disruptive" } else { "" };
    format!("| `{}` | {}{disruptive} |\n", mutation.name, changes.join(", "))
}
