//! The files of other tools as JSON.

use kraken_types::json::to_json;
use serde_json::Value as Json;

use super::tree::{Node, Scalar, Tree};

/// How the words `yes`, `no`, `on` and `off` are read without quotes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Words {
    /// As in YAML 1.2.
    Strings,
    /// As in YAML 1.1, which kubectl reads.
    Booleans,
    /// As strings, like every other scalar.
    AllStrings,
}

/// The value of a word that is a boolean only in YAML 1.1.
pub(super) fn boolean(word: &str) -> Option<bool> {
    match word {
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" => Some(true),
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" => Some(false),
        _ => None,
    }
}

/// A number with a leading zero is octal, as it is for kubectl.
fn scalar(Scalar { value, typed }: &Scalar, words: Words) -> Json {
    let typed = typed.as_deref().unwrap_or_default();
    let octal = typed.strip_prefix('0').and_then(|it| u64::from_str_radix(it, 8).ok());
    let boolean = boolean(typed).filter(|_| words == Words::Booleans);
    octal.map(Json::from).or(boolean.map(Json::from)).unwrap_or_else(|| to_json(value))
}

impl Tree {
    pub(crate) fn to_json(&self, words: Words) -> Json {
        match &self.node {
            Node::Empty | Node::Null => Json::Null,
            Node::Scalar(it) if words == Words::AllStrings => it.as_typed().into(),
            Node::Scalar(it) => scalar(it, words),
            Node::List(items) => items.iter().map(|it| it.to_json(words)).collect(),
            Node::Map(entries) => {
                entries.iter().map(|(key, it)| (key.text.clone(), it.to_json(words))).collect()
            }
        }
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self.node, Node::Empty | Node::Null)
    }

    /// The entries of a mapping; none for anything else.
    pub(crate) fn entries(&self) -> &[(super::tree::Key, Self)] {
        if let Node::Map(entries) = &self.node { entries } else { &[] }
    }

    /// The items of a list; none for anything else.
    pub(crate) fn items(&self) -> &[Self] {
        if let Node::List(items) = &self.node { items } else { &[] }
    }

    /// An error message that begins with this value's line.
    pub(crate) fn error(&self, why: impl std::fmt::Display) -> String {
        format!("line {}: {why}", self.place.line)
    }

    /// The value of a key that must be there.
    pub(crate) fn require(&self, key: &str) -> Result<&Self, String> {
        self.get(key)
            .filter(|it| !it.is_null())
            .ok_or_else(|| self.error(format_args!("{key} is missing")))
    }

    /// The same for a scalar, as it was typed.
    pub(crate) fn require_text(&self, key: &str) -> Result<&str, String> {
        let value = self.require(key)?;
        value
            .text()
            .filter(|it| !it.is_empty())
            .ok_or_else(|| value.error(format_args!("{key} must be a string")))
    }

    /// Refuses any other key than these.
    pub(crate) fn allow_keys(&self, known: &[&str]) -> Result<(), String> {
        match self.entries().iter().find(|(key, _)| !known.contains(&key.text.as_str())) {
            Some((key, _)) => Err(format!(
                "line {}: unknown key {}; expected one of {}",
                key.place.line,
                key.text,
                known.join(", ")
            )),
            None => Ok(()),
        }
    }

    /// The items of a Kubernetes list such as `RoleList`, or else this object itself.
    pub(crate) fn unpacked(&self) -> Vec<&Self> {
        let is_list = self.get("kind").and_then(Self::text).is_some_and(|it| it.ends_with("List"));
        let is_named = self.get("metadata").is_some_and(|it| it.require_text("name").is_ok());
        match self
            .get("items")
            .filter(|it| is_list && !is_named && (it.is_null() || matches!(it.node, Node::List(_))))
        {
            Some(items) => items.items().iter().flat_map(Self::unpacked).collect(),
            None => vec![self],
        }
    }
}

/// The documents of a file that are not empty.
pub(crate) fn documents(bytes: &[u8]) -> Result<Vec<Tree>, String> {
    let trees = super::trees(bytes).map_err(|why| why.to_string())?;
    Ok(trees.into_iter().filter(|it| !it.is_null()).collect())
}

/// The only document of a file.
pub(crate) fn document(bytes: &[u8]) -> Result<Tree, String> {
    let mut all = documents(bytes)?.into_iter();
    match (all.next(), all.next()) {
        (_, Some(second)) => Err(second.error("a second document is not supported here")),
        (first, None) => first.ok_or_else(|| "it is empty".to_owned()),
    }
}
