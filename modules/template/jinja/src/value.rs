//! The values of a template, which behave as Python's do.

pub(crate) mod sharing;

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

pub(crate) use self::sharing::Shared;
use crate::{
    Data, Scope,
    error::{Error, Result, fail, mistyped, unsupported},
};

/// The longest string, in bytes.
pub(crate) const TEXT_BYTES_MAX: usize = 4 << 20;
/// Most items of a list that an operator or a filter makes.
pub(crate) const ITEMS_MAX: usize = 1 << 20;

#[derive(Clone)]
pub(crate) enum Value {
    /// An undefined value, or one that has failed or is refused. Using it gives this error.
    Invalid(Rc<Error>),
    /// The result of `a if false` without an `else`, which prints as nothing.
    Blank,
    Omit,
    None,
    Bool(bool),
    Int(i64),
    Float(f64),
    Str(Rc<str>),
    /// A string that is safe for HTML. Python escapes what is added to it, so that is refused.
    Markup(Rc<str>),
    List(Rc<Shared<Vec<Value>>>),
    Tuple(Rc<[Value]>),
    /// The result of `range`, which does not print as a list.
    Range(Rc<[Value]>),
    /// A key and its items, from `groupby`. How Ansible prints it depends on what is around it.
    Group(Rc<[Value]>),
    Map(Rc<Shared<Map>>),
    /// A namespace, `loop`, or an imported template.
    Object(Rc<RefCell<BTreeMap<String, Value>>>),
    Host(Rc<dyn Scope>),
    /// A position in the macros of the evaluator.
    Macro(usize),
}

/// What is not known of a map, with the error for a template that needs it.
#[derive(Clone)]
pub(crate) enum Gap {
    Order(Rc<str>),
    Entries(Rc<str>),
}

/// A dictionary in the order of insertion.
#[derive(Clone, Default)]
pub(crate) struct Map {
    entries: Vec<(Value, Value)>,
    /// The positions of the keys that are strings.
    index: BTreeMap<Rc<str>, usize>,
    pub(crate) gap: Option<Gap>,
}

impl Map {
    pub(crate) fn of(entries: impl IntoIterator<Item = (Value, Value)>) -> Result<Self> {
        let mut map = Self::default();
        entries.into_iter().try_for_each(|(key, value)| map.insert(key, value))?;
        Ok(map)
    }

    fn position(&self, key: &Value) -> Result<Option<usize>> {
        match key.valid()? {
            Value::Str(text) => Ok(self.index.get(text).copied()),
            Value::List(_) | Value::Map(_) | Value::Markup(_) => {
                fail(format!("a {} is no key", key.type_name()))
            }
            _ => Ok(self.entries.iter().position(|it| it.0.equals(key) == Ok(true))),
        }
    }

    pub(crate) fn get(&self, key: &Value) -> Result<Option<Value>> {
        match (self.position(key)?, &self.gap) {
            (None, Some(Gap::Entries(why))) => fail(format!("{}: {why}", key.text()?)),
            (found, _) => Ok(found.map(|it| self.entries[it].1.clone())),
        }
    }

    pub(crate) fn insert(&mut self, key: Value, value: Value) -> Result<()> {
        if let Some(at) = self.position(&key)? {
            self.entries[at].1 = value;
            return Ok(());
        }
        if let Value::Str(text) = &key {
            self.index.insert(text.clone(), self.entries.len());
        }
        self.entries.push((key, value));
        Ok(())
    }

    pub(crate) fn remove(&mut self, key: &Value) -> Result<Option<Value>> {
        let (value, Some(at)) = (self.get(key)?, self.position(key)?) else { return Ok(None) };
        self.entries.remove(at);
        self.index.retain(|_, it| *it != at);
        self.index.values_mut().for_each(|it| *it -= usize::from(*it > at));
        Ok(value)
    }

    /// The entries, for a use that does not depend on their order.
    pub(crate) fn unordered(&self) -> Result<&[(Value, Value)]> {
        match &self.gap {
            Some(Gap::Entries(why)) => fail(&**why),
            _ => Ok(&self.entries),
        }
    }

    pub(crate) fn entries(&self) -> Result<&[(Value, Value)]> {
        match &self.gap {
            Some(Gap::Order(why)) if self.entries.len() > 1 => fail(&**why),
            _ => self.unordered(),
        }
    }
}

impl From<bool> for Value {
    fn from(truth: bool) -> Self {
        Self::Bool(truth)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Str(text.into())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Str(text.into())
    }
}

impl From<usize> for Value {
    fn from(count: usize) -> Self {
        Self::Int(count.try_into().unwrap_or(i64::MAX))
    }
}

impl From<Map> for Value {
    fn from(map: Map) -> Self {
        Self::Map(Shared::new(map))
    }
}

impl From<Error> for Value {
    fn from(error: Error) -> Self {
        Self::Invalid(error.into())
    }
}

impl<T: Into<Self>> FromIterator<T> for Value {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self::List(Shared::new(items.into_iter().map(Into::into).collect()))
    }
}

/// Refuses a string or a list before it is built, if it would be too long.
pub(crate) fn check_size(size: usize, limit: usize) -> Result<()> {
    if size > limit { fail(format!("a value is limited to a length of {limit}")) } else { Ok(()) }
}

impl Value {
    pub(crate) fn undefined(what: &str) -> Self {
        Error::undefined(what).into()
    }

    pub(crate) fn pair(one: Self, other: Self) -> Self {
        Self::Tuple([one, other].into())
    }

    pub(crate) fn is_undefined(&self) -> bool {
        matches!(self, Self::Invalid(error) if error.is_undefined)
    }

    /// Itself, unless it is undefined or has failed.
    pub(crate) fn valid(&self) -> Result<&Self> {
        if let Self::Invalid(error) = self { Err((**error).clone()) } else { Ok(self) }
    }

    /// Itself, which may be undefined, unless it has failed.
    pub(crate) fn known(self) -> Result<Self> {
        if self.is_undefined() { Ok(self) } else { self.valid().cloned() }
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Self::Invalid(_) | Self::Blank | Self::Omit => "missing value",
            Self::None => "NoneType",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Float(_) => "float",
            Self::Str(_) => "str",
            Self::Markup(_) => "Markup",
            Self::List(_) => "list",
            Self::Tuple(_) => "tuple",
            Self::Range(_) => "range",
            Self::Group(_) => "group",
            Self::Map(_) => "dict",
            Self::Object(_) | Self::Macro(..) => "template object",
            Self::Host(_) => "host's variables",
        }
    }

    /// The error for a value of the wrong type.
    pub(crate) fn is_no<T>(&self, expected: &str) -> Result<T> {
        mistyped(format!("expected {expected}, found a {}", self.valid()?.type_name()))
    }

    pub(crate) fn is_true(&self) -> Result<bool> {
        Ok(match self.valid()? {
            Self::None | Self::Blank => false,
            Self::Bool(truth) => *truth,
            Self::Int(number) => *number != 0,
            Self::Float(number) => *number != 0.0,
            Self::Str(text) | Self::Markup(text) => !text.is_empty(),
            Self::Map(map) if !map.borrow().entries.is_empty() => true,
            Self::List(_) | Self::Tuple(_) | Self::Range(_) | Self::Map(_) => self.length()? > 0,
            _ => true,
        })
    }

    pub(crate) fn as_str(&self) -> Result<&str> {
        if let Self::Str(text) = self { Ok(text) } else { self.is_no("a string") }
    }

    pub(crate) fn as_int(&self) -> Result<i64> {
        match self {
            Self::Int(number) => Ok(*number),
            Self::Bool(truth) => Ok((*truth).into()),
            _ => self.is_no("a whole number"),
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "Python converts a number in the same way")]
    pub(crate) fn as_float(&self) -> Result<f64> {
        match self {
            Self::Float(number) => Ok(*number),
            Self::Int(_) | Self::Bool(_) => Ok(self.as_int()? as f64),
            _ => self.is_no("a number"),
        }
    }

    pub(crate) fn is_number(&self) -> bool {
        matches!(self, Self::Bool(_) | Self::Int(_) | Self::Float(_))
    }

    /// Whether it is a sequence other than a string.
    pub(crate) fn is_sequence(&self) -> bool {
        matches!(self, Self::List(_) | Self::Tuple(_) | Self::Range(_) | Self::Group(_))
    }

    /// A copy of a map.
    pub(crate) fn to_map(&self) -> Result<Map> {
        if let Self::Map(map) = self { Ok(map.borrow().clone()) } else { self.is_no("a map") }
    }

    pub(crate) fn length(&self) -> Result<usize> {
        match self {
            Self::Str(text) => Ok(text.chars().count()),
            Self::List(items) => Ok(items.borrow().len()),
            Self::Tuple(items) | Self::Range(items) | Self::Group(items) => Ok(items.len()),
            Self::Map(map) => Ok(map.borrow().unordered()?.len()),
            _ => self.is_no("a list, a map or a string"),
        }
    }

    /// What a loop over it gets.
    pub(crate) fn items(&self) -> Result<Vec<Self>> {
        match self {
            Self::Str(text) => Ok(text.chars().map(|it| it.to_string().into()).collect()),
            Self::List(items) => Ok(items.borrow().clone()),
            Self::Tuple(items) | Self::Range(items) | Self::Group(items) => Ok(items.to_vec()),
            Self::Map(map) => Ok(map.borrow().entries()?.iter().map(|it| it.0.clone()).collect()),
            _ => self.is_no("a list"),
        }
    }

    /// Fails if an item of a list is undefined or has failed.
    pub(crate) fn check_items(&self) -> Result<()> {
        match self.valid()? {
            Self::List(items) => items.borrow().iter().try_for_each(|it| it.valid().map(drop)),
            _ => Ok(()),
        }
    }

    /// The same for the values of a map too.
    pub(crate) fn check_values(&self) -> Result<()> {
        match self {
            Self::Map(map) => map.borrow().entries.iter().try_for_each(|it| it.1.valid().map(drop)),
            _ => self.check_items(),
        }
    }

    /// A copy that a template can change without changing this one.
    pub(crate) fn detached(&self) -> Self {
        match self {
            Self::List(items) => items.borrow().iter().map(Self::detached).collect(),
            Self::Map(map) => {
                let mut copy = map.borrow().clone();
                copy.entries.iter_mut().for_each(|it| it.1 = it.1.detached());
                copy.into()
            }
            other => other.clone(),
        }
    }

    /// The value as a result: all of it is defined, tuples are lists, and `omit` is left out.
    pub(crate) fn finished(&self) -> Result<Self> {
        let all = |items: Vec<Self>| {
            let finished = items.iter().map(Self::finished);
            finished.filter(|it| !matches!(it, Ok(Self::Omit))).collect::<Result<Self>>()
        };
        match self.valid()? {
            Self::List(_) | Self::Tuple(_) => all(self.items()?),
            Self::Map(map) => {
                let mut copy = Map { gap: map.borrow().gap.clone(), ..Map::default() };
                for (key, value) in &map.borrow().entries {
                    if matches!(key, Self::Tuple(_)) {
                        return fail("a key of a result cannot be a tuple");
                    }
                    match value.finished()? {
                        Self::Omit => {}
                        value => copy.insert(key.clone(), value)?,
                    }
                }
                Ok(copy.into())
            }
            other => Ok(other.clone()),
        }
    }

    pub(crate) fn to_data(&self) -> Result<Data> {
        Ok(match self.valid()? {
            Self::None => Data::Null,
            Self::Bool(truth) => Data::Bool(*truth),
            Self::Int(number) => Data::Int(*number),
            Self::Float(number) if number.is_finite() => Data::Float(*number),
            Self::Str(text) | Self::Markup(text) => Data::Text(text.to_string()),
            Self::List(_) => {
                Data::List(self.items()?.iter().map(Self::to_data).collect::<Result<_>>()?)
            }
            Self::Map(map) => {
                let entry = |it: &(Self, Self)| Ok((it.0.to_data()?, it.1.to_data()?));
                Data::Map(map.borrow().entries()?.iter().map(entry).collect::<Result<_>>()?)
            }
            Self::Group(_) => Self::from_iter(self.items()?).finished()?.to_data()?,
            Self::Range(_) => return fail("the result is a range; add `| list`"),
            other => return unsupported(format!("a {} as a result", other.type_name())),
        })
    }
}
