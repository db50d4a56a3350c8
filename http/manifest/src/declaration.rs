//! Declarations of modules as people write them: YAML or JSON, each key with its place, so that
//! what is found in them can be shown where it stands.
//!
//! A document is a whole manifest (`kind: module`, or a mapping with the key `module`), or paths
//! alone (`kind: extension`, with `name`, `paths`, and `extends` for another kind than `node`).
//! What is written short is taken at its full length:
//!
//! | written | means |
//! |---|---|
//! | `type: [A, B]` | `type: {enum: [A, B]}` |
//! | `type: int`, `type: count` | any whole number, any from 0 |
//! | `from: A`, `from: [A, B]` | `from: {in: [A]}`, `from: {in: [A, B]}` |
//! | `to: A` | `to: {value: A}` |
//! | `requires: /x = A` and other lists of one | `requires: [/x = A]` |
//! | `context: self`, `seenBy: self` | `context: itself`, `seenBy: itself` |
//!
//! `from: any`, `from: unknown` and `to: cfg` are themselves; values of these names are written at
//! full length.

pub mod convert;
mod program;
mod resource;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use kraken_engine::{
    model::{manifest::Manifest, value::Value},
    plan::check::{Finding, Source, Spot},
};
use kraken_types::problem::{FAULTS_MAX, Fault};

pub use self::program::archive_document;
pub use self::program::declarations;
use self::program::{ARCHIVE_OF, Written};
use crate::{
    error::ReadError,
    parse::{
        self, Place, manifests,
        tree::{Key, Node, Scalar, Tree},
        typed,
    },
};

/// The kind of a document that declares a module.
const MODULE: &str = "module";
/// The kind of a document that declares paths.
const EXTENSION: &str = "extension";
/// The kinds of documents that declare.
pub(crate) const KINDS: [&str; 2] = [MODULE, EXTENSION];

/// Reads the declarations of modules in a text; other documents are passed over. `file` is where
/// the text stands, to be said back.
pub fn read(text: &str, file: Option<&str>) -> Result<Vec<Source>, Vec<Fault>> {
    let trees = parse::trees(text.as_bytes()).map_err(faults_of)?;
    sources(manifests(trees).into_iter().filter(is_declaration).collect(), file)
}

/// Reads one document of another sort as data, and tells its faults in the same way.
pub fn read_data<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, Vec<Fault>> {
    typed::read(parse::one(text.as_bytes()).map_err(faults_of)?).map_err(|fault| vec![fault])
}

fn faults_of(problem: ReadError) -> Vec<Fault> {
    match problem {
        ReadError::BadBody(faults) => faults,
        other => vec![Fault::new(other)],
    }
}

/// Whether a document declares a module, or paths.
pub(crate) fn is_declaration(tree: &Tree) -> bool {
    match tree.get("kind").and_then(Tree::text) {
        Some(kind) => KINDS.contains(&kind),
        None => tree.get(MODULE).is_some() || tree.get(ARCHIVE_OF).is_some(),
    }
}

/// Reads documents that are declarations.
pub(crate) fn sources(trees: Vec<Tree>, file: Option<&str>) -> Result<Vec<Source>, Vec<Fault>> {
    let (mut sources, mut faults) = (Vec::new(), Vec::new());
    for tree in trees {
        let read = match tree.get(ARCHIVE_OF) {
            Some(_) => program::attach(tree, &mut sources),
            None => source(tree, file).map(|source| sources.push(source)),
        };
        faults.extend(read.err().map(|fault| *fault));
    }
    faults.truncate(FAULTS_MAX);
    if faults.is_empty() { Ok(sources) } else { Err(faults) }
}

/// What was found, as faults of the body in which it stands.
pub fn faults(found: &[Finding]) -> Vec<Fault> {
    let fault = |finding: &Finding| Fault {
        line: finding.line,
        column: finding.column,
        object: Some(format!("module {}", finding.module)),
        ..Fault::at(&finding.place, format!("{}: {}", finding.code.as_str(), finding.text))
    };
    found.iter().map(fault).take(FAULTS_MAX).collect()
}

fn source(mut tree: Tree, file: Option<&str>) -> Result<Source, Box<Fault>> {
    spell(&mut tree)?;
    let program = Written::take(&mut tree)?;
    let (resource, mut spots) = (resource::take(&mut tree)?, BTreeMap::new());
    gather(&tree, tree.place, &mut Vec::new(), &mut spots);
    let mut manifest: Manifest = typed::read(tree).map_err(Box::new)?;
    if let Some(of) = resource {
        resource::expand(of, program.as_ref().map_or(usize::MAX, Written::parallel), &mut manifest);
    }
    let program = program.map(|written| written.finish(&mut manifest)).transpose()?;
    Ok(Source { manifest, file: file.map(str::to_owned), spots, program })
}

/// Notes where each key and item stands.
fn gather(
    tree: &Tree,
    place: Place,
    at: &mut Vec<String>,
    spots: &mut BTreeMap<Vec<String>, Spot>,
) {
    let Place { line, column } = place;
    spots.insert(at.clone(), Spot { line, column });
    let mut below = |key: String, place: Place, tree: &Tree| {
        at.push(key);
        gather(tree, place, at, spots);
        at.pop();
    };
    match &tree.node {
        Node::Empty | Node::Null | Node::Scalar(_) => {}
        Node::List(items) => {
            for (index, item) in items.iter().enumerate() {
                below(index.to_string(), item.place, item);
            }
        }
        Node::Map(entries) => {
            for (key, value) in entries {
                below(key.text.clone(), key.place, value);
            }
        }
    }
}

/// Spells a declaration out.
fn spell(tree: &mut Tree) -> Result<(), Box<Fault>> {
    let place = tree.place;
    let kind = tree.take("kind");
    let is_extension = kind.is_some_and(|(_, kind)| kind.text() == Some(EXTENSION));
    if tree.get(MODULE).is_none() {
        let named = match tree.get("name") {
            Some(_) if is_extension => tree.get("name").map(|name| (place, name.clone())),
            Some(_) => tree.take("name").map(|(key, name)| (key.place, name)),
            None => None,
        };
        let named = named.filter(|(_, name)| name.text().is_some());
        let why = "it is missing; write for example `name: lamp`";
        let (at, name) = named.ok_or_else(|| Box::new(place.fault("name", why)))?;
        tree.put(MODULE, at, name);
    }
    if is_extension {
        spell_extension(tree);
    }
    for extension in tree.items_mut("extensions") {
        extension.items_mut("paths").for_each(spell_path);
    }
    tree.items_mut("mutations").for_each(spell_mutation);
    lists(tree, &["discovers"]);
    Ok(())
}

/// Makes a manifest of a document that declares paths alone.
fn spell_extension(document: &mut Tree) {
    let place = document.place;
    let mut extension = Tree { node: Node::Map(Vec::new()), place };
    if let Some((key, kind)) = document.take("extends") {
        // Goals are of the kind that is extended.
        for goal in document.items_mut("goals").filter(|goal| goal.get("kind").is_none()) {
            goal.put("kind", key.place, kind.clone());
        }
        extension.put("kind", key.place, kind);
    }
    let Node::Map(entries) = &mut document.node else { return };
    let is_of_manifest =
        |key: &Key| [MODULE, "doc", "discovers", "kinds", "goals"].contains(&key.text.as_str());
    let (kept, moved): (Vec<_>, Vec<_>) =
        std::mem::take(entries).into_iter().partition(|(key, _)| is_of_manifest(key));
    *entries = kept;
    if let Node::Map(inner) = &mut extension.node {
        inner.extend(moved);
    }
    document.put("extensions", place, Tree { node: Node::List(vec![extension]), place });
}

fn spell_path(path: &mut Tree) {
    if let Some(given) = path.get_mut("type") {
        spell_type(given);
    }
    lists(path, &["knownWhile", "digestOf"]);
    itself(path, "seenBy");
}

fn spell_type(given: &mut Tree) {
    let (min, max) = match given.text() {
        Some("int") => (i64::MIN, i64::MAX),
        Some("count") => (0, i64::MAX),
        None if matches!(given.node, Node::List(_)) => return given.wrap("enum"),
        Some(_) | None => return,
    };
    let place = given.place;
    let number = |number: i64| {
        let value = Value::Int(number);
        Tree { node: Node::Scalar(Scalar { value, typed: None }), place }
    };
    given.node = Node::Map(Vec::new());
    given.put("min", place, number(min));
    given.put("max", place, number(max));
    given.wrap("int");
}

fn spell_mutation(mutation: &mut Tree) {
    lists(mutation, &["requires", "excludes"]);
    itself(mutation, "context");
    for values in mutation.values("via") {
        if !matches!(values.node, Node::List(_)) {
            values.alone();
        }
    }
    for change in mutation.values("changes") {
        if let Some(from) = change.get_mut("from") {
            let is_word = matches!(from.text(), Some("any" | "unknown"));
            match &from.node {
                Node::List(_) => from.wrap("in"),
                Node::Map(_) => {}
                _ if is_word => {}
                _ => {
                    from.alone();
                    from.wrap("in");
                }
            }
        }
        if let Some(to) = change.get_mut("to")
            && to.text() != Some("cfg")
            && !matches!(to.node, Node::Map(_))
        {
            to.wrap("value");
        }
    }
}

/// Makes lists of one of what stands alone.
fn lists(tree: &mut Tree, keys: &[&str]) {
    for key in keys {
        if let Some(value) = tree.get_mut(key).filter(|value| value.text().is_some()) {
            value.alone();
        }
    }
}

/// `self` is the word that people use.
fn itself(tree: &mut Tree, key: &str) {
    if let Some(value) = tree.get_mut(key).filter(|value| value.text() == Some("self")) {
        *value = Tree::of_text("itself", value.place);
    }
}

impl Tree {
    fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        let Node::Map(entries) = &mut self.node else { return None };
        entries.iter_mut().find(|(held, _)| held.text == key).map(|(_, tree)| tree)
    }

    fn take(&mut self, key: &str) -> Option<(Key, Self)> {
        let Node::Map(entries) = &mut self.node else { return None };
        let place = entries.iter().position(|(held, _)| held.text == key)?;
        Some(entries.remove(place))
    }

    fn put(&mut self, key: &str, place: Place, value: Self) {
        if let Node::Map(entries) = &mut self.node {
            entries.push((Key::new(key.to_owned(), place), value));
        }
    }

    /// The items of a list at a key.
    fn items_mut(&mut self, key: &str) -> impl Iterator<Item = &mut Self> {
        let items = match self.get_mut(key).map(|tree| &mut tree.node) {
            Some(Node::List(items)) => items.as_mut_slice(),
            _ => &mut [],
        };
        items.iter_mut()
    }

    /// The values of a mapping at a key.
    fn values(&mut self, key: &str) -> impl Iterator<Item = &mut Self> {
        let entries = match self.get_mut(key).map(|tree| &mut tree.node) {
            Some(Node::Map(entries)) => entries.as_mut_slice(),
            _ => &mut [],
        };
        entries.iter_mut().map(|(_, value)| value)
    }

    /// Puts it into a list of one.
    fn alone(&mut self) {
        let node = std::mem::replace(&mut self.node, Node::Null);
        self.node = Node::List(vec![Self { node, place: self.place }]);
    }

    /// Puts it into a mapping with one key.
    fn wrap(&mut self, key: &str) {
        let (node, place) = (std::mem::replace(&mut self.node, Node::Null), self.place);
        let key = Key::new(key.to_owned(), place);
        self.node = Node::Map(vec![(key, Self { node, place })]);
    }
}
