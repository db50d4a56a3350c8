//! Reads JSON as programs write it, one object in one line of ASCII, without the parser of YAML,
//! which takes several times as long. All else is left to that, and so is every fault.

use std::{borrow::Cow, fmt};

use kraken_engine::model::value::STRING_BYTES_MAX;
use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::{
    Place, syntax,
    tree::{Key, Node, Scalar, Tree},
    yaml::NODES_MAX,
};

/// Each level passes over its text once more.
const DEPTH_MAX: usize = 8;

/// The tree that the parser of YAML would give.
pub(super) fn read(body: &str) -> Option<Tree> {
    let body = body.trim_end_matches('\n');
    let is_line = || body.bytes().fold(true, |all, byte| all & matches!(byte, b' '..=b'~'));
    (body.starts_with('{') && body.len() <= NODES_MAX && is_line()).then(|| tree(body, body, 0))?
}

fn place(body: &str, part: &str) -> Place {
    Place { line: 1, column: (part.as_ptr().addr() - body.as_ptr().addr() + 1) as u64 }
}

fn unquoted(quoted: &str) -> Option<Cow<'_, str>> {
    let inside = quoted.get(1..quoted.len() - 1).filter(|it| it.len() <= STRING_BYTES_MAX)?;
    if inside.contains('\\') { serde_json::from_str(quoted).ok() } else { Some(inside.into()) }
}

fn tree(body: &str, part: &str, depth: usize) -> Option<Tree> {
    let inner = |value: &RawValue| tree(body, value.get(), depth + 1);
    let node = match part.as_bytes().first().filter(|_| depth <= DEPTH_MAX)? {
        b'{' => {
            let mut parser = serde_json::Deserializer::from_str(part);
            let entries = parser.deserialize_map(Entries).ok()?;
            parser.end().ok()?;
            let entry = |(key, value): (&RawValue, _)| {
                let text = unquoted(key.get()).filter(|text| !text.is_empty())?.into_owned();
                Some((Key::new(text, place(body, key.get())), inner(value)?))
            };
            let entries: Vec<_> = entries.into_iter().map(entry).collect::<Option<_>>()?;
            let mut keys: Vec<&str> = entries.iter().map(|(key, _)| key.text.as_str()).collect();
            keys.sort_unstable();
            keys.is_sorted_by(|one, next| one < next).then_some(Node::Map(entries))?
        }
        b'[' => {
            let items: Vec<&RawValue> = serde_json::from_str(part).ok()?;
            Node::List(items.into_iter().map(inner).collect::<Option<_>>()?)
        }
        b'"' => Node::Scalar(Scalar::text(&unquoted(part)?)),
        _ if part.len() > STRING_BYTES_MAX => return None,
        _ => syntax::plain(part),
    };
    Some(Tree { node, place: place(body, part) })
}

/// Takes the entries of an object in their order, as they are written.
struct Entries;

impl<'a> Visitor<'a> for Entries {
    type Value = Vec<(&'a RawValue, &'a RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::parse::yaml;

    const TEXT: &str = r#""([a <#:&'1]|\\[n"/\\]|\\u00e9|\\u0061|\\ud83d\\ude00){0,3}""#;

    fn object(value: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
        let entry = (TEXT, " ?: ?", value).prop_map(|(key, colon, value)| key + &colon + &value);
        vec(entry, 0..4).prop_map(|entries| format!("{{{}}}", entries.join(", ")))
    }

    fn value() -> impl Strategy<Value = String> {
        prop_oneof![TEXT, r"null|true|-?[019](\.10)?(e[39]{1,3})?"].prop_recursive(
            4,
            20,
            4,
            |inner| {
                let list =
                    vec(inner.clone(), 0..4).prop_map(|items| format!("[{}]", items.join(",")));
                prop_oneof![list, object(inner)]
            },
        )
    }

    proptest! {
        #[test]
        fn what_it_reads_is_what_yaml_would(body in object(value())) {
            if let Some(tree) = read(&body) {
                assert_eq!(format!("{:?}", [tree]), format!("{:?}", yaml::read(&body).unwrap()));
            }
        }
    }

    #[test]
    fn faults_and_other_forms_are_left_to_yaml() {
        assert!(read(r#"{"cfg":{"a":[1,"b\n"]}}"#).is_some());
        for body in
            [r#"{"a":1,"\u0061":2}"#, "{}{}", "{a: 1}", "{\n}", r#"{"a":"é"}"#, "{1:1}", "{"]
        {
            assert!(read(body).is_none(), "{body}");
        }
    }
}
