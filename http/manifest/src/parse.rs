//! Parses YAML and JSON into trees in which each key has its position.

mod compact;
pub(crate) mod foreign;
pub(crate) mod syntax;
pub mod tree;
pub mod typed;
pub(crate) mod yaml;
pub(crate) mod yaml11;

use kraken_os::text;
use kraken_types::problem::Fault;
use serde::{Deserialize, de::IgnoredAny};

use self::{
    foreign::Words,
    tree::{Node, Tree},
    yaml::Dialect,
};
use crate::error::ReadError;

/// A place in a body, line and column from 1.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Place {
    /// The line; 0 where it is not known.
    pub line: u64,
    /// The column.
    pub column: u64,
}

impl Place {
    /// A fault at a key.
    pub(crate) fn fault(self, key: impl ToString, why: impl ToString) -> Fault {
        Fault { key: Fault::at(key, "").key, ..self.fault_here(why) }
    }

    /// A fault of all that stands here.
    pub fn fault_here(self, why: impl ToString) -> Fault {
        let known = self.line > 0;
        Fault {
            line: known.then_some(self.line),
            column: known.then_some(self.column),
            ..Fault::new(why)
        }
    }
}

/// A body as text.
pub fn text(body: &[u8]) -> Result<String, ReadError> {
    text::read(body).map_err(|error| {
        let place = Place { line: error.line as u64, column: error.column as u64 };
        ReadError::BadBody(vec![place.fault_here(error.why)])
    })
}

/// Reads a body, YAML or JSON, as the trees of its documents.
pub fn trees(body: &[u8]) -> Result<Vec<Tree>, ReadError> {
    if let Some(tree) = str::from_utf8(body).ok().and_then(compact::read) {
        return Ok(vec![tree]);
    }
    yaml::read(&text(body)?).map_err(ReadError::BadBody)
}

/// Reads a body that is one document, YAML or JSON.
pub fn one(body: &[u8]) -> Result<Tree, ReadError> {
    let mut trees = trees(body)?;
    match (trees.pop(), trees.is_empty()) {
        (Some(tree), true) => Ok(tree),
        (None, _) => Err(ReadError::body("the body is empty")),
        (Some(_), false) => Err(ReadError::body("the body is more than one document")),
    }
}

/// Reads at most one document, in which every scalar but null is the string that was typed.
pub fn strings(text: &str, expanded_bytes_max: usize) -> Option<serde_json::Value> {
    let text = text.trim_start_matches('\u{feff}');
    let trees = yaml::read_as(text, Dialect::Limited(expanded_bytes_max)).ok()?;
    let mut documents = trees.iter().filter(|it| !it.is_null());
    let first = documents.next().map_or_default(|it| it.to_json(Words::AllStrings));
    documents.next().is_none().then_some(first)
}

/// Reads a body that is JSON as data. As everywhere, no key of a mapping may stand there twice.
pub fn json<'de, T: Deserialize<'de>>(body: &[u8]) -> Result<T, ReadError> {
    let text = text(body)?;
    if let Err(error) = serde_json::from_str::<IgnoredAny>(&text) {
        let place = Place { line: error.line() as u64, column: error.column() as u64 };
        let why = if error.is_eof() { "the JSON ends too early" } else { "this is not JSON" };
        return Err(ReadError::BadBody(vec![place.fault_here(why)]));
    }
    typed::read(one(text.as_bytes())?).map_err(|fault| ReadError::BadBody(vec![fault]))
}

/// Lists, and what a list of objects answered, stand for what they hold.
pub(crate) fn manifests(trees: Vec<Tree>) -> Vec<Tree> {
    let mut all = Vec::new();
    for tree in trees {
        match tree.node {
            Node::Empty | Node::Null => {}
            Node::List(items) => all.extend(items),
            Node::Map(entries) if entries.iter().any(|(key, _)| key.text == "items") => {
                let items = entries.into_iter().find(|(key, _)| key.text == "items");
                all.extend(items.into_iter().flat_map(|(_, items)| match items.node {
                    Node::List(items) => items,
                    Node::Empty | Node::Null | Node::Scalar(_) | Node::Map(_) => vec![items],
                }));
            }
            Node::Scalar(_) | Node::Map(_) => all.push(tree),
        }
    }
    all
}
