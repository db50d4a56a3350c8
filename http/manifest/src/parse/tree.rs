//! A body as a tree in which every node knows its place, and every scalar how it was typed.

use std::sync::Arc;

use kraken_engine::model::{
    footprint::Footprint,
    value::{Finite, LIST_ITEMS_MAX, Value},
};

use super::Place;

/// A node of a body.
#[derive(Debug, Clone)]
pub struct Tree {
    pub(crate) node: Node,
    pub(crate) place: Place,
}

#[derive(Debug, Clone)]
pub(crate) enum Node {
    /// Nothing stands where a value belongs.
    Empty,
    /// null, as somebody typed it.
    Null,
    Scalar(Scalar),
    List(Vec<Tree>),
    Map(Vec<(Key, Tree)>),
}

/// A text, a truth or a number.
#[derive(Debug, Clone)]
pub(crate) struct Scalar {
    pub(crate) value: Value,
    /// How a truth or a number was typed. A text is its own.
    pub(crate) typed: Option<Arc<str>>,
}

/// A key of a mapping.
#[derive(Debug, Clone)]
pub(crate) struct Key {
    pub(crate) text: String,
    pub(crate) place: Place,
    /// Whether it has no quotes, and may be a boolean or a number.
    pub(crate) is_typed: bool,
}

impl Key {
    pub(crate) fn new(text: String, place: Place) -> Self {
        Self { text, place, is_typed: false }
    }
}

impl Footprint for Node {
    fn footprint(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Empty | Self::Null => 0,
                Self::Scalar(scalar) => scalar.as_typed().len(),
                Self::List(items) => items.iter().map(|item| item.node.footprint()).sum(),
                Self::Map(entries) => {
                    entries.iter().map(|(key, it)| key.text.len() + it.node.footprint()).sum()
                }
            }
    }
}

impl Tree {
    /// A text that stands where something else was typed.
    pub(crate) fn of_text(text: &str, place: Place) -> Self {
        Self { node: Node::Scalar(Scalar::text(text)), place }
    }

    /// What was typed for a scalar, whatever it looks like.
    pub(crate) fn text(&self) -> Option<&str> {
        match &self.node {
            Node::Scalar(scalar) => Some(scalar.as_typed()),
            Node::Empty | Node::Null | Node::List(_) | Node::Map(_) => None,
        }
    }

    /// What stands at a key of a mapping.
    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        let Node::Map(entries) = &self.node else { return None };
        entries.iter().find(|(held, _)| held.text == key).map(|(_, tree)| tree)
    }

    /// Where nothing stands and a value belongs, if anywhere.
    pub fn gap(&self) -> Option<Place> {
        match &self.node {
            Node::Empty => Some(self.place),
            Node::Null | Node::Scalar(_) => None,
            Node::List(items) => items.iter().find_map(Self::gap),
            Node::Map(entries) => entries.iter().find_map(|(_, tree)| tree.gap()),
        }
    }
}

impl Scalar {
    /// A text.
    pub(crate) fn text(text: &str) -> Self {
        Self { value: text.into(), typed: None }
    }

    /// What a text without quotes is. No number is taken that would not come out as it was typed:
    /// what is too large for one stays a text.
    pub(crate) fn plain(text: &str) -> Self {
        let value = match text {
            "true" | "True" | "TRUE" => Some(Value::Bool(true)),
            "false" | "False" | "FALSE" => Some(Value::Bool(false)),
            _ if super::foreign::boolean(text).is_some() => Some(text.into()),
            _ => number(text).or_else(|| super::yaml11::may_be_typed(text).then(|| text.into())),
        };
        match value {
            Some(value) => Self { value, typed: Some(text.into()) },
            None => Self::text(text),
        }
    }

    /// As it was typed.
    pub(crate) fn as_typed(&self) -> &str {
        self.typed.as_deref().or(self.value.as_str()).unwrap_or_default()
    }
}

/// The number that a text is: as YAML 1.2 has it, and as people write whole numbers besides, `0b1`
/// and `1_000`. Nobody can say whether `010` is ten or eight: it is no whole number.
fn number(text: &str) -> Option<Value> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    if !digits.starts_with(|first: char| first.is_ascii_digit() || first == '.') {
        return None;
    }
    let prefix = digits.get(..2).unwrap_or_default().to_ascii_lowercase();
    let (radix, digits) = match prefix.as_str() {
        "0x" => (16, &digits[2..]),
        "0o" => (8, &digits[2..]),
        "0b" => (2, &digits[2..]),
        _ => (10, digits),
    };
    let is_padded = radix == 10 && digits.len() > 1 && digits.starts_with('0');
    let is_group = |group: &str| !group.is_empty() && group.chars().all(|c| c.is_digit(radix));
    if !is_padded && digits.split('_').all(is_group) {
        let sign = if text.starts_with('-') { "-" } else { "" };
        let whole = i64::from_str_radix(&format!("{sign}{}", digits.replace('_', "")), radix);
        if let Ok(whole) = whole {
            return Some(Value::Int(whole));
        }
    }
    let is_plain = |c: char| c.is_ascii_digit() || matches!(c, '+' | '-' | '.' | 'e' | 'E');
    let fraction = Some(text).filter(|text| text.chars().all(is_plain));
    fraction.and_then(|text| text.parse().ok()).and_then(Finite::new).map(Value::Float)
}

impl Node {
    /// The value that a scalar or a list of scalars is.
    pub(crate) fn value(self) -> Result<Value, String> {
        match self {
            Self::Scalar(scalar) => Ok(scalar.value),
            Self::List(items) if items.len() > LIST_ITEMS_MAX => {
                Err(format!("a list is limited to {LIST_ITEMS_MAX} items"))
            }
            Self::List(items) => items.into_iter().map(|item| item.node.value()).collect(),
            Self::Empty => Err("an item of the list is empty".to_owned()),
            Self::Null => Err("null is not a value".to_owned()),
            Self::Map(_) => Err(
                "a mapping within a list is not a value; put a string that contains `: ` in quotes"
                    .to_owned(),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_looks_like_a_number_is_one_and_stays_as_it_was_typed() {
        let int = |number: i64| Some(Value::Int(number));
        let float = |number| Finite::new(number).map(Value::Float);
        for (typed, expected) in [
            ("0", int(0)),
            ("-7", int(-7)),
            ("+1", int(1)),
            ("1_000", int(1_000)),
            ("0x1F", int(31)),
            ("0o17", int(15)),
            ("0b101", int(5)),
            ("9223372036854775807", int(i64::MAX)),
            ("-9223372036854775808", int(i64::MIN)),
            ("9223372036854775808", float(9_223_372_036_854_775_808.0)),
            ("010", float(10.0)),
            ("0644", float(644.0)),
            ("1.10", float(1.1)),
            (".5", float(0.5)),
            ("1e3", float(1_000.0)),
            ("1.", float(1.0)),
            ("true", Some(true.into())),
            ("FALSE", Some(false.into())),
        ] {
            let scalar = Scalar::plain(typed);
            assert_eq!(Some(scalar.value.clone()), expected, "{typed}");
            assert_eq!(scalar.as_typed(), typed);
        }
        for text in [
            "yes",
            "off",
            "12:30",
            "2024-01-01",
            "1.2.3",
            "1__0",
            "_1",
            "1_",
            "0x",
            "0xG",
            "0o8",
            "1e999",
            "12e456",
            ".nan",
            ".inf",
            "-.inf",
            "nan",
            "inf",
            "-",
            "+",
            ".",
            "1e",
            "1,000",
            "١",
            "1 000",
            "10.0.0.1",
            "é1",
            "+é",
        ] {
            assert_eq!(Scalar::plain(text).value, text.into(), "{text}");
        }
    }
}
