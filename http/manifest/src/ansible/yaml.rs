//! Data as Ansible reads it, with the order of its maps and the line of each value.

use kraken_engine::model::template::has_markup;
use kraken_template::jinja::Data;

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) enum Kind {
    #[default]
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(String),
    List(Vec<Yaml>),
    Map(Vec<(Yaml, Yaml)>),
}

#[derive(Debug, Clone, Default)]
pub(super) struct Yaml {
    pub(super) kind: Kind,
    /// 0 for a value that the import has made.
    pub(super) line: u64,
    /// Printed above its key.
    pub(super) comment: Option<String>,
}

impl PartialEq for Yaml {
    fn eq(&self, other: &Self) -> bool {
        self.kind == other.kind
    }
}

impl From<Kind> for Yaml {
    fn from(kind: Kind) -> Self {
        Self { kind, ..Self::default() }
    }
}

impl From<String> for Yaml {
    fn from(text: String) -> Self {
        Kind::Text(text).into()
    }
}

impl From<&str> for Yaml {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<bool> for Yaml {
    fn from(truth: bool) -> Self {
        Kind::Bool(truth).into()
    }
}

impl<T: Into<Self>> FromIterator<T> for Yaml {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Kind::List(items.into_iter().map(Into::into).collect()).into()
    }
}

impl Yaml {
    pub(super) fn map<K: Into<Self>>(entries: impl IntoIterator<Item = (K, Self)>) -> Self {
        Kind::Map(entries.into_iter().map(|(key, it)| (key.into(), it)).collect()).into()
    }

    /// The items of a list; none for anything else.
    pub(super) fn items(&self) -> &[Self] {
        if let Kind::List(items) = &self.kind { items } else { &[] }
    }

    /// The items of a list, or else the value itself unless it is null.
    pub(super) fn listed(&self) -> &[Self] {
        match &self.kind {
            Kind::List(_) | Kind::Null => self.items(),
            _ => std::slice::from_ref(self),
        }
    }

    /// The entries of a map whose keys are strings.
    pub(super) fn entries(&self) -> impl Iterator<Item = (&str, &Self)> {
        let all = if let Kind::Map(all) = &self.kind { &all[..] } else { &[] };
        all.iter().filter_map(|(key, it)| Some((key.as_str()?, it)))
    }

    pub(super) fn is_map(&self) -> bool {
        matches!(self.kind, Kind::Map(_))
    }

    /// The value of a key, unless it is null.
    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        self.entries().find(|it| it.0 == key && it.1.kind != Kind::Null).map(|it| it.1)
    }

    /// Sets a key, and makes the value a map if it is none.
    pub(super) fn set(&mut self, key: impl Into<Self>, value: Self) {
        let key = key.into();
        match &mut self.kind {
            Kind::Map(all) => match all.iter_mut().find(|it| it.0 == key) {
                Some(entry) => entry.1 = value,
                None => all.push((key, value)),
            },
            other => *other = Kind::Map(vec![(key, value)]),
        }
    }

    pub(super) fn take(&mut self, key: &str) -> Option<Self> {
        let Kind::Map(all) = &mut self.kind else { return None };
        let at = all.iter().position(|it| it.0.as_str() == Some(key))?;
        Some(all.remove(at).1).filter(|it| it.kind != Kind::Null)
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        if let Kind::Text(text) = &self.kind { Some(text) } else { None }
    }

    /// A string that is no template.
    pub(super) fn literal(&self) -> Option<&str> {
        self.as_str().filter(|it| !has_markup(it))
    }

    /// A string or a whole number, as a module reads it for a string.
    pub(super) fn text(&self) -> Option<String> {
        match &self.kind {
            Kind::Int(number) => Some(number.to_string()),
            _ => self.as_str().map(str::to_owned),
        }
    }

    /// Converts a number or a boolean to a string, as Python does.
    pub(super) fn into_text(self) -> Self {
        match self.kind {
            Kind::Bool(truth) => if truth { "True" } else { "False" }.into(),
            Kind::Float(number) => format!("{number:?}").into(),
            _ => self.text().map_or(self, Self::from),
        }
    }

    /// A boolean, as a module reads it.
    pub(super) fn flag(&self) -> Option<bool> {
        match (&self.kind, self.text().map(|it| it.to_lowercase()).as_deref()) {
            (Kind::Bool(truth), _) => Some(*truth),
            (_, Some("yes" | "on" | "true" | "1")) => Some(true),
            (_, Some("no" | "off" | "false" | "0")) => Some(false),
            _ => None,
        }
    }

    /// All strings in it that are no keys.
    pub(super) fn strings(&self) -> Vec<&str> {
        match &self.kind {
            Kind::List(items) => items.iter().flat_map(Self::strings).collect(),
            Kind::Map(all) => all.iter().flat_map(|it| it.1.strings()).collect(),
            _ => Vec::from_iter(self.as_str()),
        }
    }

    pub(super) fn is_template(&self) -> bool {
        self.strings().into_iter().any(has_markup)
    }

    /// The data, whose strings are templates if `evaluates` is true.
    pub(super) fn to_data(&self, evaluates: bool) -> Data {
        match &self.kind {
            Kind::Null => Data::Null,
            Kind::Bool(truth) => Data::Bool(*truth),
            Kind::Int(number) => Data::Int(*number),
            Kind::Float(number) => Data::Float(*number),
            Kind::Text(text) if evaluates => Data::Template(text.clone()),
            Kind::Text(text) => Data::Text(text.clone()),
            Kind::List(items) => Data::List(items.iter().map(|it| it.to_data(evaluates)).collect()),
            Kind::Map(all) => Data::Map(
                all.iter().map(|it| (it.0.to_data(false), it.1.to_data(evaluates))).collect(),
            ),
        }
    }

    /// The result of an expression.
    pub(super) fn of_data(data: &Data) -> Self {
        Self::from(match data {
            Data::Bool(truth) => Kind::Bool(*truth),
            Data::Int(number) => Kind::Int(*number),
            Data::Float(number) => Kind::Float(*number),
            Data::Text(text) => Kind::Text(text.clone()),
            Data::List(items) => Kind::List(items.iter().map(Self::of_data).collect()),
            Data::Map(all) => Kind::Map(
                all.iter().map(|it| (Self::of_data(&it.0), Self::of_data(&it.1))).collect(),
            ),
            _ => Kind::Null,
        })
    }
}
