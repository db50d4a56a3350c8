//! JSON as Python writes and reads it.

use std::fmt::{self, Write as _};

use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

use super::{Table, lists::sort_by_keys};
use crate::{
    arguments::Arguments,
    error::{Result, fail, unsupported},
    value::{Map, TEXT_BYTES_MAX, Value, check_size},
};

pub(super) const FILTERS: Table = &[
    ("to_json", |_, it, arguments| {
        Writer::new(arguments, None, false)?.finish(&it).map(Value::from)
    }),
    ("to_nice_json", |_, it, mut arguments| {
        if let [indent] = &arguments.positional[..] {
            arguments.named.push(("indent".to_owned(), indent.clone()));
            arguments.positional.clear();
        }
        if arguments.take("separators").0.is_some() {
            return fail("to_nice_json takes no separators");
        }
        Writer::new(arguments, Some(4), true)?.finish(&it).map(Value::from)
    }),
    ("tojson", |_, it, arguments| {
        let [indent] = arguments.bind(["indent"])?;
        let named = Vec::from_iter(indent.0.map(|it| ("indent".to_owned(), it)));
        let json =
            Writer::new(Arguments { named, ..Arguments::default() }, None, true)?.finish(&it)?;
        let escape = |text: String, c: char| text.replace(c, &format!("\\u{:04x}", u32::from(c)));
        Ok(Value::Markup("<>&'".chars().fold(json, escape).into()))
    }),
    ("from_json", |_, it, arguments| {
        arguments.none()?;
        let read = serde_json::from_str::<Read>(it.as_str()?);
        read.map(|it| it.0).or_else(|why| fail(format!("it is not JSON: {why}")))
    }),
];

/// The entries of a map, in its order or in that of its keys.
pub(super) fn entries(map: &Map, is_sorted: bool) -> Result<Vec<(Value, Value)>> {
    if !is_sorted {
        return map.entries().map(<[_]>::to_vec);
    }
    let keys = map.unordered()?.iter().map(|it| (it.0.clone(), it.0.clone())).collect();
    let entry = |key: Value| Ok((key.clone(), map.get(&key)?.unwrap_or(Value::None)));
    sort_by_keys(keys, false)?.into_iter().map(entry).collect()
}

struct Writer {
    out: String,
    indent: Option<usize>,
    /// What follows an item, and what follows a key.
    separators: [String; 2],
    is_sorted: bool,
    is_ascii: bool,
}

impl Writer {
    fn new(mut arguments: Arguments, indent: Option<usize>, is_sorted: bool) -> Result<Self> {
        let [width, sorts, is_ascii, separators] =
            ["indent", "sort_keys", "ensure_ascii", "separators"].map(|it| arguments.take(it));
        arguments.none()?;
        let indent = match &width.0 {
            Some(Value::None) => None,
            Some(_) => Some(width.count(0)?),
            None => indent,
        };
        let (is_sorted, is_ascii) = (sorts.flag(is_sorted)?, is_ascii.flag(true)?);
        let separators = match separators.some().map(|it| it.items()).transpose()?.as_deref() {
            Some([item, key]) => [item.as_str()?, key.as_str()?].map(str::to_owned),
            Some(_) => return fail("expected two separators"),
            None => [if indent.is_some() { "," } else { ", " }, ": "].map(str::to_owned),
        };
        Ok(Self { out: String::new(), separators, indent, is_sorted, is_ascii })
    }

    fn finish(mut self, value: &Value) -> Result<String> {
        value.check_depth(0)?;
        self.value(value, 0).map(|()| self.out)
    }

    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        match value.valid()? {
            Value::Str(text) => self.string(text),
            Value::List(_) | Value::Tuple(_) | Value::Group(_) => {
                let items = value.items()?.into_iter().map(|it| (None, it));
                self.collection(items.collect(), ['[', ']'], depth)?;
            }
            Value::Map(map) => {
                let entries = entries(&map.borrow(), self.is_sorted)?.into_iter();
                self.collection(entries.map(|it| (Some(it.0), it.1)).collect(), ['{', '}'], depth)?;
            }
            other => self.out.push_str(&scalar(other)?),
        }
        check_size(self.out.len(), TEXT_BYTES_MAX)
    }

    fn line_break(&mut self, depth: usize) {
        if let Some(width) = self.indent {
            self.out.extend(["\n", &" ".repeat(width * depth)]);
        }
    }

    fn collection(
        &mut self,
        all: Vec<(Option<Value>, Value)>,
        [open, close]: [char; 2],
        depth: usize,
    ) -> Result<()> {
        self.out.push(open);
        for (index, (key, value)) in all.iter().enumerate() {
            if index > 0 {
                self.out.push_str(&self.separators[0]);
            }
            self.line_break(depth + 1);
            if let Some(key) = key {
                self.string(&key.as_str().map(str::to_owned).or_else(|_| scalar(key))?);
                self.out.push_str(&self.separators[1]);
            }
            self.value(value, depth + 1)?;
        }
        if !all.is_empty() {
            self.line_break(depth);
        }
        self.out.push(close);
        Ok(())
    }

    fn string(&mut self, text: &str) {
        for c in serde_json::Value::from(text).to_string().chars() {
            if c < '\x7f' || !self.is_ascii {
                self.out.push(c);
                continue;
            }
            for unit in c.encode_utf16(&mut [0; 2]) {
                write!(self.out, "\\u{unit:04x}").unwrap_or_default();
            }
        }
    }
}

/// A value other than a string, as JSON and YAML have it.
pub(super) fn scalar(value: &Value) -> Result<String> {
    match value.valid()? {
        Value::None => Ok("null".to_owned()),
        Value::Bool(truth) => Ok(truth.to_string()),
        Value::Int(_) => value.repr(),
        Value::Float(number) if number.is_finite() => value.repr(),
        other => unsupported(format!("this {} in JSON or YAML", other.type_name())),
    }
}

/// A value from JSON. Its maps keep their order.
struct Read(Value);

impl<'de> Deserialize<'de> for Read {
    fn deserialize<D: Deserializer<'de>>(from: D) -> std::result::Result<Self, D::Error> {
        from.deserialize_any(Self(Value::None)).map(Self)
    }
}

impl<'de> Visitor<'de> for Read {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> std::result::Result<Value, E> {
        Ok(Value::None)
    }

    fn visit_bool<E>(self, truth: bool) -> std::result::Result<Value, E> {
        Ok(truth.into())
    }

    fn visit_i64<E>(self, number: i64) -> std::result::Result<Value, E> {
        Ok(Value::Int(number))
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> std::result::Result<Value, E> {
        number.try_into().map(Value::Int).map_err(E::custom)
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> std::result::Result<Value, E> {
        // A larger one may have been a whole number.
        (number.abs() < 1e18).then_some(Value::Float(number)).ok_or_else(|| E::custom("too large"))
    }

    fn visit_str<E>(self, text: &str) -> std::result::Result<Value, E> {
        Ok(text.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> std::result::Result<Value, A::Error> {
        std::iter::from_fn(|| items.next_element::<Self>().transpose())
            .map(|it| it.map(|it| it.0))
            .collect()
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> std::result::Result<Value, A::Error> {
        let mut map = Map::default();
        while let Some((key, value)) = entries.next_entry::<String, Self>()? {
            map.insert(key.into(), value.0).map_err(de::Error::custom)?;
        }
        Ok(map.into())
    }
}
