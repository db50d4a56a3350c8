//! Reads the variables and settings that hold any YAML, and not only scalars and lists of those.

use kraken_engine::model::{
    data::{self, ORDER, Tag},
    expression::{self, ANSIBLE, DIALECT},
    path::Path,
    resource,
    value::Value,
};
use serde_json::Value as Json;

use super::implied::variable;
use crate::parse::{
    tree::{Node, Scalar, Tree},
    yaml11,
};

/// How the variables of a manifest are read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Reading {
    /// `null` and `{}` leave a variable unset, as they leave any path.
    #[default]
    Plain,
    /// They are values. The manifest has a dialect, or expressions.
    Whole,
    /// As Ansible reads them. Each variable is one value, so a higher layer replaces a map.
    Ansible,
}

impl Reading {
    /// That of the `cfg` of a node or a profile.
    pub(super) fn of(cfg: &Tree) -> Self {
        let node = cfg.get("node").unwrap_or(cfg);
        let types = node.entries().iter().filter(|it| it.0.text != "vars");
        let resources = types.flat_map(|it| it.1.entries()).map(|it| &it.1);
        let dialects = resources.chain([cfg]).filter_map(|it| it.get(DIALECT)?.text());
        let dialects: Vec<&str> = dialects.collect();
        let has_expressions = cfg.get(&expression::EXPRESSIONS[1..]).and_then(Tree::text);
        if dialects.contains(&ANSIBLE) {
            Self::Ansible
        } else if dialects.contains(&"kraken") || has_expressions == Some("true") {
            Self::Whole
        } else {
            Self::Plain
        }
    }

    /// The value of a node of the tree, if it is stored as tagged data. `path` is one of a node.
    pub(super) fn data(self, path: &str, node: &Node) -> Option<Result<Value, String>> {
        let is_tagged = match (path.starts_with("/vars/"), self, node) {
            (true, Self::Ansible, _) | (true, Self::Whole, Node::Empty | Node::Null) => true,
            (true, Self::Whole, Node::Map(entries)) if entries.is_empty() => true,
            (true, _, Node::Map(entries)) => {
                let fits = |key: &str| Path::new(format!("/node{path}/{}", data::escape(key)));
                !entries.iter().all(|it| fits(&it.0.text).is_ok())
            }
            (true, _, Node::List(_)) => !is_plain(node),
            (false, _, Node::List(_) | Node::Map(_)) => holds_data(path) && !is_plain(node),
            _ => false,
        };
        is_tagged.then(|| self.encode(path, node))
    }

    /// What a list or a map means as a setting, if its path turns out to be one of a resource.
    pub(super) fn implied(self, path: &str, node: &Node) -> Option<Value> {
        let is_when = resource::split(path)?.1 == expression::WHEN && !path.starts_with("/vars/");
        match node {
            Node::Scalar(scalar) if is_when => Some(condition(scalar).into()),
            Node::List(items) if is_when && !items.is_empty() => {
                let part = |it: &Tree| match &it.node {
                    Node::Scalar(scalar) => Some(format!("({})", condition(scalar))),
                    _ => None,
                };
                Some(items.iter().map(part).collect::<Option<Vec<_>>>()?.join(" and ").into())
            }
            Node::List(_) | Node::Map(_) if holds_data(path) => self.encode(path, node).ok(),
            _ => None,
        }
    }

    fn encode(self, path: &str, node: &Node) -> Result<Value, String> {
        // These also come in a document of their own, which has no dialect.
        let is_includes = path.starts_with("/files/") && path.ends_with(expression::INCLUDES);
        let reading = if is_includes { Self::Plain } else { self };
        let tag = if reading == Self::Ansible { Tag::Ansible } else { Tag::Plain };
        tag.encode(&reading.to_json(node)?)
    }

    fn to_json(self, node: &Node) -> Result<Json, String> {
        Ok(match node {
            Node::Empty | Node::Null => Json::Null,
            Node::Scalar(Scalar { typed: Some(typed), .. }) if self == Self::Ansible => {
                yaml11::read(typed)?
            }
            Node::Scalar(it) => data::to_json(&variable(it.value.clone(), it.as_typed())),
            Node::List(items) => {
                items.iter().map(|it| self.to_json(&it.node)).collect::<Result<_, _>>()?
            }
            Node::Map(entries) => {
                let (mut map, mut keys) = (serde_json::Map::new(), Vec::new());
                for (key, value) in entries {
                    let is_typed = key.is_typed && self == Self::Ansible;
                    let key =
                        if is_typed { yaml11::read(&key.text)? } else { Json::from(&*key.text) };
                    let text = key.as_str().map_or_else(|| key.to_string(), str::to_owned);
                    map.insert(text, self.to_json(&value.node)?);
                    keys.push(key);
                }
                let is_sorted = keys.iter().map(Json::as_str).eq(map.keys().map(|it| Some(&**it)));
                if self == Self::Ansible && !is_sorted && !map.contains_key(ORDER) {
                    map.insert(ORDER.to_owned(), keys.into());
                }
                map.into()
            }
        })
    }
}

fn condition(scalar: &Scalar) -> String {
    match scalar.typed.as_deref().map(yaml11::read) {
        Some(Ok(Json::Bool(truth))) => truth.to_string(),
        _ => scalar.as_typed().to_owned(),
    }
}

/// Whether a path of a resource takes a list or a map as one value.
fn holds_data(path: &str) -> bool {
    resource::split(path).is_some_and(|(prefix, key)| {
        matches!(
            (resource::type_name(prefix), key),
            ("ansible", "args") | ("files", expression::INCLUDES) | (_, expression::FOR_EACH)
        ) && !prefix.starts_with("/vars/")
    })
}

/// Whether paths and plain values can hold all of a node.
fn is_plain(node: &Node) -> bool {
    match node {
        Node::Scalar(_) => true,
        Node::Empty | Node::Null => false,
        Node::List(items) => {
            items.iter().all(|it| !matches!(it.node, Node::Map(_)) && is_plain(&it.node))
        }
        Node::Map(entries) => entries
            .iter()
            .all(|(key, it)| data::escape(&key.text) == key.text && is_plain(&it.node)),
    }
}
