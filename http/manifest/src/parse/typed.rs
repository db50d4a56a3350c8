//! Trees as data of any type. What does not fit is said in plain words, with its place.

use std::fmt;

use kraken_engine::model::{nearest::nearest, value::Value};
use kraken_types::problem::Fault;
use serde::{
    Deserialize, Deserializer,
    de::{
        self, DeserializeSeed, Expected, IntoDeserializer, MapAccess, SeqAccess, Unexpected,
        Visitor,
        value::{MapAccessDeserializer, StringDeserializer},
    },
    forward_to_deserialize_any,
};

use super::{
    Place,
    tree::{Key, Node, Tree},
};

/// Most keys that a message lists.
const KEYS_SHOWN_MAX: usize = 12;

/// Reads a tree as data.
pub fn read<'de, T: Deserialize<'de>>(tree: Tree) -> Result<T, Fault> {
    T::deserialize(tree).map_err(|wrong| {
        let Wrong { why, mut keys, place } = wrong;
        keys.reverse();
        let place = place.unwrap_or_default();
        if keys.is_empty() { place.fault_here(why) } else { place.fault(keys.join("."), why) }
    })
}

/// What does not fit.
#[derive(Debug)]
pub struct Wrong {
    why: String,
    /// The keys on the way to it, innermost first.
    keys: Vec<String>,
    place: Option<Place>,
}

impl Wrong {
    /// The innermost place is the one that is told.
    fn at(mut self, place: Place) -> Self {
        self.place.get_or_insert(place);
        self
    }

    fn below(mut self, key: impl ToString) -> Self {
        self.keys.push(key.to_string());
        self
    }
}

impl std::error::Error for Wrong {}

impl fmt::Display for Wrong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

impl de::Error for Wrong {
    fn custom<T: fmt::Display>(why: T) -> Self {
        Self { why: why.to_string(), keys: Vec::new(), place: None }
    }

    fn invalid_type(found: Unexpected<'_>, wanted: &dyn Expected) -> Self {
        let wanted = wanted.to_string();
        let wanted = match wanted.as_str() {
            "a string" | "a borrowed string" | "string" => "a string",
            "a boolean" => "true or false",
            "a sequence" => "a list",
            "a map" => "a mapping",
            "u8" | "u16" | "u32" | "u64" | "usize" => "a whole number from 0",
            "i8" | "i16" | "i32" | "i64" | "isize" => "a whole number",
            "f32" | "f64" => "a number",
            "unit" => "nothing",
            other if other.starts_with("struct ") => "a mapping",
            other if other.starts_with("enum ") => "a word",
            other => other,
        };
        let found = match found {
            Unexpected::Bool(truth) => truth.to_string(),
            Unexpected::Unsigned(number) => number.to_string(),
            Unexpected::Signed(number) => number.to_string(),
            Unexpected::Float(number) => number.to_string(),
            Unexpected::Str(text) => format!("{text:?}"),
            Unexpected::Unit | Unexpected::Option => "nothing".to_owned(),
            Unexpected::Seq => "a list".to_owned(),
            Unexpected::Map => "a mapping".to_owned(),
            other => other.to_string(),
        };
        Self::custom(format!("found {found}, expected {wanted}"))
    }

    fn invalid_value(found: Unexpected<'_>, wanted: &dyn Expected) -> Self {
        Self::invalid_type(found, wanted)
    }

    fn invalid_length(length: usize, wanted: &dyn Expected) -> Self {
        Self::custom(format!("it has {length} items, expected {wanted}"))
    }

    fn unknown_variant(word: &str, known: &'static [&'static str]) -> Self {
        Self::custom(format!("{word:?} is not one of {}{}", list(known), hint(word, known)))
    }

    fn unknown_field(key: &str, known: &'static [&'static str]) -> Self {
        let why = match nearest(key, known.iter().copied()) {
            Some(near) => format!("this key is not known (did you mean {near}?)"),
            None => format!("this key is not known; the keys are {}", list(known)),
        };
        Self::custom(why).below(key)
    }

    fn missing_field(key: &'static str) -> Self {
        Self::custom("it is missing").below(key)
    }

    fn duplicate_field(key: &'static str) -> Self {
        Self::custom("this key appears twice").below(key)
    }
}

fn list(known: &[&str]) -> String {
    let shown = known.iter().take(KEYS_SHOWN_MAX).copied().collect::<Vec<_>>().join(", ");
    if known.len() > KEYS_SHOWN_MAX { format!("{shown} and others") } else { shown }
}

fn hint(word: &str, known: &[&str]) -> String {
    let near = nearest(word, known.iter().copied());
    near.map_or_else(String::new, |near| format!(" (did you mean {near}?)"))
}

impl Tree {
    fn visit<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Wrong> {
        match self.node {
            Node::Empty | Node::Null => visitor.visit_unit(),
            Node::Scalar(scalar) => match scalar.value {
                Value::Bool(truth) => visitor.visit_bool(truth),
                Value::Int(number) => visitor.visit_i64(number),
                Value::Float(number) => visitor.visit_f64(number.get()),
                Value::Str(text) => visitor.visit_str(&text),
                Value::List(_) | Value::Data(_) => visitor.visit_unit(),
            },
            Node::List(items) => visitor.visit_seq(Items { items: items.into_iter(), next: 0 }),
            Node::Map(entries) => {
                visitor.visit_map(Entries { entries: entries.into_iter(), value: None })
            }
        }
    }
}

impl<'de> Deserializer<'de> for Tree {
    type Error = Wrong;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Wrong> {
        let place = self.place;
        self.visit(visitor).map_err(|wrong| wrong.at(place))
    }

    /// Where a text is asked for, `1.10` is one.
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Wrong> {
        let place = self.place;
        let read = match self.text() {
            Some(text) => visitor.visit_str(text),
            None => self.visit(visitor),
        };
        read.map_err(|wrong| wrong.at(place))
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Wrong> {
        self.deserialize_string(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Wrong> {
        match self.node {
            Node::Empty | Node::Null => visitor.visit_none(),
            Node::Scalar(_) | Node::List(_) | Node::Map(_) => visitor.visit_some(self),
        }
    }

    /// Fields are named: a list of their values is none.
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Wrong> {
        match self.node {
            Node::List(_) => {
                let wrong: Wrong = de::Error::invalid_type(Unexpected::Seq, &"a mapping");
                Err(wrong.at(self.place))
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Wrong> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        words: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Wrong> {
        let place = self.place;
        let word = self.text().map(str::to_owned);
        let read = match (word, self.node) {
            (Some(word), _) => visitor.visit_enum(StringDeserializer::<Wrong>::new(word)),
            (None, Node::Map(entries)) if entries.len() == 1 => {
                let entries = Entries { entries: entries.into_iter(), value: None };
                visitor.visit_enum(MapAccessDeserializer::new(entries))
            }
            (None, _) => Err(de::Error::custom(format!("write one of {}", list(words)))),
        };
        read.map_err(|wrong| wrong.at(place))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char bytes byte_buf unit unit_struct
        seq tuple tuple_struct map identifier ignored_any
    }
}

struct Items {
    items: std::vec::IntoIter<Tree>,
    next: usize,
}

impl<'de> SeqAccess<'de> for Items {
    type Error = Wrong;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Wrong> {
        let Some(item) = self.items.next() else { return Ok(None) };
        let place = self.next;
        self.next += 1;
        seed.deserialize(item).map(Some).map_err(|wrong| wrong.below(place))
    }
}

struct Entries {
    entries: std::vec::IntoIter<(Key, Tree)>,
    /// The value of the key that was read last.
    value: Option<(String, Tree)>,
}

impl<'de> MapAccess<'de> for Entries {
    type Error = Wrong;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Wrong> {
        let Some((Key { text, place, .. }, value)) = self.entries.next() else { return Ok(None) };
        self.value = Some((text.clone(), value));
        let key: StringDeserializer<Wrong> = text.into_deserializer();
        seed.deserialize(key).map(Some).map_err(|wrong| wrong.at(place))
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Wrong> {
        let Some((key, value)) = self.value.take() else {
            return Err(de::Error::custom("a value is missing"));
        };
        seed.deserialize(value).map_err(|wrong| wrong.below(key))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::parse::yaml;

    #[derive(Debug, Deserialize)]
    #[serde(rename_all = "camelCase", deny_unknown_fields)]
    #[expect(dead_code, reason = "only read")]
    struct Lamp {
        name: String,
        #[serde(default)]
        watts: Option<u32>,
        #[serde(default)]
        state: Option<State>,
        #[serde(default)]
        of: BTreeMap<String, Vec<bool>>,
    }

    #[derive(Debug, Deserialize, PartialEq)]
    enum State {
        On,
        Dimmed(f64),
    }

    fn lamp(text: &str) -> Result<Lamp, String> {
        let tree = yaml::read(text).unwrap().remove(0);
        read(tree).map_err(|fault| fault.to_string())
    }

    #[test]
    fn a_tree_is_read_as_data_and_texts_stay_as_they_were_typed() {
        let lamp =
            lamp("name: 1.10\nwatts: 0x10\nstate: {Dimmed: 0.5}\nof: {a: [true]}\n").unwrap();
        assert_eq!((lamp.name.as_str(), lamp.watts), ("1.10", Some(16)));
        assert_eq!(lamp.state, Some(State::Dimmed(0.5)));
        assert_eq!(self::lamp("{name: x, state: On, watts: }").unwrap().state, Some(State::On));
    }

    #[test]
    fn what_does_not_fit_is_told_in_plain_words_with_its_place() {
        for (text, expected) in [
            ("watts: 1", "line 1, column 1, name: it is missing"),
            ("[x]", "line 1, column 1: found a list, expected a mapping"),
            (
                "name: x\nwats: 1",
                "line 2, column 1, wats: this key is not known (did you mean watts?)",
            ),
            (
                "name: x\ncolour: 1",
                "line 2, column 1, colour: this key is not known; the keys are name, watts, \
                 state, of",
            ),
            (
                "name: x\nwatts: much",
                "line 2, column 8, watts: found \"much\", expected a whole number from 0",
            ),
            (
                "name: x\nwatts: -1",
                "line 2, column 8, watts: found -1, expected a whole number from 0",
            ),
            (
                "name: x\nstate: on",
                "line 2, column 8, state: \"on\" is not one of On, Dimmed (did you mean On?)",
            ),
            (
                "name: x\nof: {a: [true, 1]}",
                "line 2, column 16, of.a.1: found 1, expected true or false",
            ),
            ("name: [x]", "line 1, column 7, name: found a list, expected a string"),
        ] {
            assert_eq!(lamp(text).unwrap_err(), expected);
        }
    }
}
