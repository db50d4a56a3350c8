//! Data that paths and plain values cannot hold, such as a list of maps or an expression.

use std::{borrow::Cow, sync::Arc};

use serde::{Serialize, Serializer};
use serde_json::Value as Json;

use crate::model::{
    intern::intern,
    path::{Path, is_plain},
    value::{STRING_BYTES_MAX, Value},
};

/// In a map whose order matters and is not that of its keys: the keys in order, each with its type.
pub const ORDER: &str = "kraken.order";
/// The start of a segment that stands for a key with other characters, which follows in hex.
const ESCAPED: &str = "kraken.key:";

/// How data is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Tag {
    /// Data as a manifest has it. Its maps have no order.
    Plain,
    /// Data that was read by the rules of Ansible. Its maps are ordered.
    Ansible,
    /// A setting whose strings a node evaluates. Only the store writes these.
    Expression,
}

/// Any JSON, with the way in which it is read. It is kept as text, which takes a fraction of the
/// memory of a tree, and which the scanners of templates read directly.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Data {
    tag: Tag,
    json: Arc<str>,
}

impl Data {
    pub(super) fn new(tag: Tag, json: &str) -> Self {
        Self { tag, json: intern(json) }
    }

    /// How it is read.
    pub fn tag(&self) -> Tag {
        self.tag
    }

    /// Its JSON.
    pub fn text(&self) -> &str {
        &self.json
    }

    /// Its form in digests, which is also how formats 1 to 4 stored it. Nodes and groups know by
    /// such digests what is up to date, so this form never changes.
    pub(super) fn hashed(&self) -> String {
        format!("\0{}:{}", self.tag.name(), self.json)
    }

    /// Undoes [`hashed`](Self::hashed).
    pub(super) fn from_hashed(text: &str) -> Option<Self> {
        let (name, json) = text.strip_prefix('\0')?.split_once(':')?;
        Some(Self::new(Tag::named(name)?, json))
    }
}

impl Tag {
    /// The key of the map with one entry as which data is encoded.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Plain => "kraken.json",
            Self::Ansible => "kraken.ansible",
            Self::Expression => "kraken.expression",
        }
    }

    pub(super) fn named(name: &str) -> Option<Self> {
        [Self::Plain, Self::Ansible, Self::Expression].into_iter().find(|it| it.name() == name)
    }

    /// The tag of a value.
    pub fn of(value: &Value) -> Option<Self> {
        if let Value::Data(data) = value { Some(data.tag) } else { None }
    }

    /// Data as a value.
    pub fn encode(self, json: &Json) -> Result<Value, String> {
        let text = json.to_string();
        if text.len() > STRING_BYTES_MAX {
            return Err(format!("it is limited to {STRING_BYTES_MAX} bytes as JSON; split it"));
        }
        Ok(Value::Data(Data::new(self, &text)))
    }
}

/// A value as it is encoded for a digest.
struct Hashed<'a>(&'a Value);

impl Serialize for Hashed<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Data(data) => serializer.serialize_str(&data.hashed()),
            Value::Str(text) => serializer.serialize_str(text),
            value => value.serialize(serializer),
        }
    }
}

/// Paths and values as they are encoded for a digest that is stored; see [`Data`].
pub(crate) fn hashed<'a>(
    entries: impl Iterator<Item = (&'a Path, &'a Value)>,
) -> impl Iterator<Item = (&'a Path, impl Serialize)> {
    entries.map(|(path, value)| (path, Hashed(value)))
}

/// A value as JSON.
pub fn to_json(value: &Value) -> Json {
    match value {
        Value::Bool(truth) => Json::Bool(*truth),
        Value::Int(number) => Json::from(*number),
        Value::Float(number) => Json::from(number.get()),
        Value::Str(text) => Json::from(&**text),
        Value::List(items) => items.iter().map(to_json).collect(),
        Value::Data(data) => data.json.parse().unwrap_or_else(|_| data.text().into()),
    }
}

/// All strings of a value, at any depth, without the keys of its maps.
pub fn strings(value: &Value) -> Vec<String> {
    let (mut open, mut found) = (vec![to_json(value)], Vec::new());
    while let Some(next) = open.pop() {
        match next {
            Json::String(text) => found.push(text),
            Json::Array(items) => open.extend(items),
            Json::Object(map) => open.extend(map.into_values()),
            Json::Null | Json::Bool(_) | Json::Number(_) => {}
        }
    }
    found
}

/// The segment of a path for the key of a variable.
pub fn escape(key: &str) -> Cow<'_, str> {
    if is_plain(key) {
        return key.into();
    }
    let digits = key.bytes().flat_map(|byte| [byte >> 4, byte & 15]);
    ESCAPED.chars().chain(digits.filter_map(|it| char::from_digit(it.into(), 16))).collect()
}

/// Undoes [`escape`].
pub fn unescape(segment: &str) -> Cow<'_, str> {
    let decoded = segment.strip_prefix(ESCAPED).and_then(|hex| {
        let byte = |at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok();
        String::from_utf8((0..hex.len()).step_by(2).map(byte).collect::<Option<_>>()?).ok()
    });
    decoded.filter(|key| !is_plain(key)).map_or(segment.into(), Cow::Owned)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn data_and_keys_come_back_as_they_were() {
        let data = json!([{"name": "a", "shell": null, "ports": [1, 2.5]}, "{{ x }}"]);
        let value = Tag::Ansible.encode(&data).unwrap();
        assert_eq!((Tag::of(&value), to_json(&value)), (Some(Tag::Ansible), data.clone()));
        assert_eq!(value.to_string(), data.to_string());
        assert_eq!(strings(&value), ["{{ x }}", "a"]);
        for key in ["plain", "/home", "a b", "", "é*", "kraken.key:61"] {
            assert!(is_plain(&escape(key)), "{key}");
            assert_eq!(unescape(&escape(key)), key);
        }
    }

    #[test]
    fn data_has_the_digest_that_it_had_as_a_string() {
        let (earlier, path) = ("\0kraken.json:[{\"a\":null}]", Path::constant("/vars/x"));
        let value: Value = rmp_serde::from_slice(&rmp_serde::to_vec(earlier).unwrap()).unwrap();
        assert_eq!(Ok(&value), Tag::Plain.encode(&json!([{"a": null}])).as_ref());
        let entries: Vec<_> = hashed([(&path, &value)].into_iter()).collect();
        let expected = rmp_serde::to_vec(&[(&path, earlier)][..]).unwrap();
        assert_eq!(rmp_serde::to_vec(&entries).unwrap(), expected);
    }

    #[test]
    fn a_string_never_becomes_data_and_data_never_a_string() {
        let forged = Value::from("\0kraken.expression:\"{{ 1 }}\"");
        for value in [forged, Tag::Expression.encode(&json!("{{ 1 }}")).unwrap()] {
            let bytes = rmp_serde::to_vec_named(&value).unwrap();
            assert_eq!(rmp_serde::from_slice::<Value>(&bytes).unwrap(), value);
            assert_eq!(serde_json::from_value::<Value>(json!(value)).unwrap(), value);
        }
        assert!(serde_json::from_value::<Value>(json!({"a": "b"})).is_err());
    }

    #[test]
    fn data_is_limited_like_a_string() {
        let fitting = STRING_BYTES_MAX - 2;
        assert!(Tag::Plain.encode(&"x".repeat(fitting).into()).is_ok());
        assert!(Tag::Plain.encode(&"x".repeat(fitting + 1).into()).is_err());
    }
}
