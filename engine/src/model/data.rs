//! Data that a plain value cannot hold, such as a list of maps, as JSON in a tagged string.
//!
//! [`Value`] is part of the stored formats and of the interface of modules, so it gets no new
//! variants. The API shows the JSON in place of the string.

use std::borrow::Cow;

use serde_json::Value as Json;

use crate::model::{
    path::is_plain,
    value::{STRING_BYTES_MAX, Value},
};

/// In a map whose order matters and is not that of its keys: the keys in order, each with its type.
pub const ORDER: &str = "kraken.order";
/// The start of a segment that stands for a key with other characters, which follows in hex.
const ESCAPED: &str = "kraken.key:";

/// What a tagged string holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tag {
    /// Data as a manifest has it. Its maps have no order.
    Plain,
    /// Data that was read by the rules of Ansible. Its maps are ordered.
    Ansible,
    /// A setting whose strings a node evaluates. Only the store writes these.
    Expression,
}

impl Tag {
    fn prefix(self) -> &'static str {
        match self {
            Self::Plain => "\0kraken.json:",
            Self::Ansible => "\0kraken.ansible:",
            Self::Expression => "\0kraken.expression:",
        }
    }

    /// The tag of a string, and its JSON.
    pub fn split(text: &str) -> Option<(Self, &str)> {
        let all = [Self::Plain, Self::Ansible, Self::Expression];
        text.starts_with('\0').then_some(())?;
        all.into_iter().find_map(|tag| Some((tag, text.strip_prefix(tag.prefix())?)))
    }

    /// The tag of a value.
    pub fn of(value: &Value) -> Option<Self> {
        Some(Self::split(value.as_str()?)?.0)
    }

    /// Data as a value.
    pub fn encode(self, json: &Json) -> Result<Value, String> {
        let text = format!("{}{json}", self.prefix());
        if text.len() > STRING_BYTES_MAX {
            return Err(format!("it is limited to {STRING_BYTES_MAX} bytes as JSON; split it"));
        }
        Ok(text.into())
    }
}

/// The data of a tagged string.
pub fn decode(text: &str) -> Option<(Tag, Json)> {
    let (tag, json) = Tag::split(text)?;
    Some((tag, serde_json::from_str(json).ok()?))
}

/// A value as JSON, with the data of a tagged string.
pub fn to_json(value: &Value) -> Json {
    match value {
        Value::Bool(truth) => Json::Bool(*truth),
        Value::Int(number) => Json::from(*number),
        Value::Float(number) => Json::from(number.get()),
        Value::Str(text) => decode(text).map_or_else(|| Json::from(&**text), |it| it.1),
        Value::List(items) => items.iter().map(to_json).collect(),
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
    fn data_is_limited_like_a_string() {
        let fitting = STRING_BYTES_MAX - Tag::Plain.prefix().len() - 2;
        assert!(Tag::Plain.encode(&"x".repeat(fitting).into()).is_ok());
        assert!(Tag::Plain.encode(&"x".repeat(fitting + 1).into()).is_err());
    }
}
