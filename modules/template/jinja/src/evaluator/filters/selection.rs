//! Filters that apply an attribute, a filter or a test to each item.

use super::{Table, apply};
use crate::{
    arguments::Arguments,
    error::{Result, fail},
    evaluator::{Evaluator, predicates},
    value::Value,
};

pub(super) const FILTERS: Table = &[
    ("map", map),
    ("select", |evaluator, it, arguments| select(evaluator, &it, arguments, [false, true])),
    ("reject", |evaluator, it, arguments| select(evaluator, &it, arguments, [false, false])),
    ("selectattr", |evaluator, it, arguments| select(evaluator, &it, arguments, [true, true])),
    ("rejectattr", |evaluator, it, arguments| select(evaluator, &it, arguments, [true, false])),
    ("extract", |evaluator, key, arguments| {
        let [container, more] = arguments.bind(["container", "morekeys"])?;
        let more = match more.some() {
            Some(list @ Value::List(_)) => list.items()?,
            one => Vec::from_iter(one),
        };
        descend(evaluator, container.required()?, [key].into_iter().chain(more))
    }),
];

fn descend(
    evaluator: &mut Evaluator,
    from: Value,
    keys: impl IntoIterator<Item = Value>,
) -> Result<Value> {
    keys.into_iter().try_fold(from, |value, key| match evaluator.item(&value, &key)? {
        Some(found) => Ok(found),
        None => Ok(Value::undefined(&format!("{} of an item", key.text()?))),
    })
}

/// The attribute of an item at a path such as `ports.0`.
pub(super) fn attribute(evaluator: &mut Evaluator, item: &Value, path: &Value) -> Result<Value> {
    let Value::Str(path) = path else { return descend(evaluator, item.clone(), [path.clone()]) };
    let key = |it: &str| it.parse::<u32>().map_or(it.into(), |it| Value::Int(it.into()));
    descend(evaluator, item.clone(), path.split('.').map(key))
}

/// These filters take any false value for an empty list.
fn items(input: &Value) -> Result<Vec<Value>> {
    if input.is_true()? { input.items() } else { Ok(Vec::new()) }
}

fn shift(arguments: &mut Arguments) -> Option<Value> {
    (!arguments.positional.is_empty()).then(|| arguments.positional.remove(0))
}

fn map(evaluator: &mut Evaluator, input: Value, mut arguments: Arguments) -> Result<Value> {
    let items = items(&input)?.into_iter();
    if let Some(filter) = shift(&mut arguments) {
        let each = |item| match apply(evaluator, filter.as_str()?, item, arguments.clone()) {
            Err(error) if error.is_undefined => Ok(error.into()),
            result => result,
        };
        return items.map(each).collect();
    }
    let [path, default] = arguments.bind(["attribute", "default"])?;
    let (path, default) = (path.required()?, default.some());
    let each = |item| {
        let found = attribute(evaluator, &item, &path)?;
        Ok(default.clone().filter(|_| found.is_undefined()).unwrap_or(found))
    };
    items.map(each).collect()
}

fn select(
    evaluator: &mut Evaluator,
    input: &Value,
    mut arguments: Arguments,
    [has_path, wanted]: [bool; 2],
) -> Result<Value> {
    let path = has_path.then(|| shift(&mut arguments)).flatten();
    if has_path && path.is_none() {
        return fail("name an attribute");
    }
    let (test, mut kept) = (shift(&mut arguments), Vec::new());
    for item in items(input)? {
        let subject =
            path.as_ref().map_or_else(|| Ok(item.clone()), |it| attribute(evaluator, &item, it))?;
        let holds = match &test {
            Some(name) => predicates::test(name.as_str()?, &subject, arguments.clone())?,
            None => subject.is_true()?,
        };
        kept.extend((holds == wanted).then_some(item));
    }
    Ok(Value::from_iter(kept))
}
