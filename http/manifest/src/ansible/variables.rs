//! The variables that a play defines, as they are at one point of its run.
//!
//! In Ansible a variable changes over time, and a node has one value for it. So a definition with a
//! condition becomes an expression that chooses between helper variables, `NAME__1` and so on.
//! `NAME__0` is the value from the inventory or from a role's defaults.

use std::collections::BTreeMap;

use kraken_engine::model::template::has_markup;

use super::yaml::{Kind, Yaml};

/// Where a variable is defined, by rising precedence. The inventory is above the first two.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    /// A `set_fact` for a variable that is not defined.
    Fallback,
    Default,
    Play,
    Role,
    Task,
    Included,
    Fact,
    Parameter,
}

#[derive(Debug, Clone)]
pub(super) struct Definition {
    pub(super) level: Level,
    /// An expression without braces.
    pub(super) condition: Option<String>,
    /// The value, or why it is unknown.
    pub(super) value: Result<Yaml, String>,
    /// The block, task or role at whose end it is dropped.
    pub(super) scope: Option<usize>,
}

impl PartialEq for Definition {
    fn eq(&self, other: &Self) -> bool {
        (self.is_low(), &self.condition, &self.value)
            == (other.is_low(), &other.condition, &other.value)
    }
}

impl Definition {
    fn is_low(&self) -> bool {
        self.level <= Level::Default
    }

    /// Whether later plays see it.
    pub(super) fn is_lasting(&self) -> bool {
        matches!(self.level, Level::Fallback | Level::Included | Level::Fact)
    }
}

/// The definitions of one variable that can matter, by rising precedence.
pub(super) type Version = Vec<Definition>;

#[derive(Clone, Default)]
pub(super) struct Variables(pub(super) BTreeMap<String, Version>);

impl Variables {
    pub(super) fn define(&mut self, name: &str, definition: Definition) {
        let all = self.0.entry(name.to_owned()).or_default();
        // The first fallback wins, and otherwise the last definition.
        let at = all.partition_point(|it| {
            it.level <= definition.level && definition.level != Level::Fallback
        });
        // A later definition may read the earlier ones by their numbers, which would now shift.
        let is_counted = |it: &Definition| it.level == Level::Fact && it.condition.is_some();
        let helper = format!("{name}__");
        let reads_helper = |it: &Yaml| it.strings().iter().any(|it| it.contains(&helper));
        let is_read =
            all[at..].iter().filter(|it| is_counted(it)).flat_map(|it| &it.value).any(reads_helper);
        if is_read && !all[..at].contains(&definition) {
            let value = Err("is defined again after it was computed from itself".to_owned());
            all.push(Definition { level: Level::Fact, condition: None, value, scope: None });
        } else if !is_read {
            all.insert(at, definition);
        }
    }

    pub(super) fn end_scope(&mut self, scope: usize) {
        self.0.values_mut().for_each(|all| all.retain(|it| it.scope != Some(scope)));
    }

    pub(super) fn version(&self, name: &str) -> Version {
        let all = self.0.get(name).map_or(&[][..], |it| it);
        let first = all.iter().rposition(|it| it.condition.is_none()).unwrap_or_default();
        let is_last = |at: &usize| !all[at + 1..].contains(&all[*at]);
        (first..all.len()).filter(is_last).map(|at| all[at].clone()).collect()
    }
}

/// The variables that give a version its value on a node.
#[derive(Default)]
pub(super) struct Layers {
    /// Below the inventory.
    pub(super) low: Vec<(String, Yaml)>,
    pub(super) high: Vec<(String, Yaml)>,
    /// Whether they read the value from the inventory as `NAME__0`.
    pub(super) has_base: bool,
}

/// The variable that a helper variable belongs to.
pub(super) fn owner(helper: &str) -> Option<&str> {
    let (name, number) = helper.rsplit_once("__")?;
    (!name.is_empty() && number.parse::<usize>().is_ok()).then_some(name)
}

pub(super) fn layers(name: &str, version: &Version) -> Layers {
    let numbered: Vec<(usize, &Definition)> = (1..).zip(version).collect();
    let (low, high): (Vec<_>, Vec<_>) = numbered.into_iter().partition(|it| it.1.is_low());
    let has_base = high.first().is_some_and(|it| it.1.condition.is_some());
    let base = format!("{name}__0");
    Layers {
        low: choice((name, if has_base { &base } else { name }), &low, &format!("undef('{name}')")),
        high: choice((name, name), &high, &base),
        has_base,
    }
}

/// An expression for the value of a version, which holds once a later definition is added to it.
pub(super) fn earlier_value(name: &str, version: &Version) -> String {
    let high = (1..).zip(version).filter(|it| !it.1.is_low());
    grouped(&high.fold(format!("{name}__0"), |otherwise, it| branch(name, it, &otherwise)))
}

/// The helper of a numbered definition if its condition holds.
fn branch(name: &str, (number, it): (usize, &Definition), otherwise: &str) -> String {
    match &it.condition {
        Some(condition) => format!("{name}__{number} if {condition} else {otherwise}"),
        None => format!("{name}__{number}"),
    }
}

/// The variable `target` as a choice between definitions of `name`, and its helpers.
fn choice(
    (name, target): (&str, &str),
    all: &[(usize, &Definition)],
    otherwise: &str,
) -> Vec<(String, Yaml)> {
    let value = |it: &Definition| it.value.clone().unwrap_or_default();
    match all {
        [] => return Vec::new(),
        [(_, only)] if only.condition.is_none() => return vec![(target.to_owned(), value(only))],
        _ => {}
    }
    let (mut expression, mut helpers) = (otherwise.to_owned(), Vec::new());
    for (number, it) in all {
        expression = branch(name, (*number, it), &expression);
        helpers.push((format!("{name}__{number}"), value(it)));
    }
    helpers.insert(0, (target.to_owned(), braces(&expression).into()));
    helpers
}

pub(super) fn braces(expression: &str) -> String {
    format!("{{{{ {expression} }}}}")
}

/// A value as an expression, if one can be written without evaluating anything.
pub(super) fn expression(value: &Yaml) -> Option<String> {
    match &value.kind {
        Kind::Null => Some("none".to_owned()),
        Kind::Bool(truth) => Some(truth.to_string()),
        Kind::Int(number) => Some(number.to_string()),
        // A backslash means something else in a condition.
        Kind::Text(text) if text.contains(['\\', '\r']) => None,
        Kind::Text(text) if !has_markup(text) => {
            (!text.contains('\'')).then(|| format!("'{text}'"))
        }
        Kind::Text(text) => {
            let inner = text.strip_prefix("{{")?.strip_suffix("}}")?.trim();
            let is_whole = !has_markup(inner) && !inner.starts_with('-') && !inner.ends_with('-');
            is_whole.then(|| grouped(inner))
        }
        Kind::List(items) => Some(format!(
            "[{}]",
            items.iter().map(expression).collect::<Option<Vec<_>>>()?.join(", ")
        )),
        Kind::Float(_) | Kind::Map(_) => None,
    }
}

/// An expression in parentheses, unless it is a name.
pub(super) fn grouped(expression: &str) -> String {
    let is_name = expression.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '.'));
    if is_name { expression.to_owned() } else { format!("({expression})") }
}
