//! Filters that order, join and combine lists.

use std::cmp::Ordering;

use super::{Table, selection::attribute};
use crate::{
    arguments::{Arguments, Given},
    error::{Result, fail, unsupported},
    evaluator::{Evaluator, methods, operators::binary},
    value::{ITEMS_MAX, Value, check_size},
};

pub(super) const FILTERS: Table = &[
    ("list", |_, it, _| it.items().map(Value::from_iter)),
    ("length count", |_, it, _| it.length().map(Value::from)),
    ("first", |_, it, _| Ok(or_missing(it.items()?.into_iter().next()))),
    ("last", |_, it, _| Ok(or_missing(it.items()?.pop()))),
    ("reverse", |_, it, _| match it {
        Value::Str(text) => Ok(text.chars().rev().collect::<String>().into()),
        _ => Ok(it.items()?.into_iter().rev().collect()),
    }),
    ("join", |evaluator, it, arguments| {
        let [separator, path] = arguments.bind(["d", "attribute"])?;
        let parts = keyed(evaluator, it.items()?, path, true)?;
        let parts = parts.iter().map(|it| it.0.text()).collect::<Result<Vec<_>>>()?;
        methods::join(&separator.0.map_or(Ok(String::new()), |it| it.text())?, &parts)
    }),
    ("sum", |evaluator, it, arguments| {
        let [path, start] = arguments.bind(["attribute", "start"])?;
        if matches!(start.0, Some(Value::Str(_))) {
            return fail("sum does not join strings; use join");
        }
        let all = keyed(evaluator, it.items()?, path, true)?;
        all.iter().try_fold(start.0.unwrap_or(Value::Int(0)), |sum, it| binary("+", &sum, &it.0))
    }),
    ("sort", sort),
    ("min", |evaluator, it, arguments| extreme(evaluator, &it, arguments, Ordering::Less)),
    ("max", |evaluator, it, arguments| extreme(evaluator, &it, arguments, Ordering::Greater)),
    ("unique", |evaluator, it, arguments| {
        let [has_case, path] = arguments.bind(["case_sensitive", "attribute"])?;
        let all = keyed(evaluator, it.items()?, path, has_case.flag(false)?)?;
        // Ansible compares lists and maps in another way, which heeds the case of all items.
        if all.iter().any(|it| matches!(it.0, Value::List(_) | Value::Map(_))) {
            return distinct(it.items()?.into_iter().map(|it| (it.clone(), it)))
                .map(Value::from_iter);
        }
        distinct(all).map(Value::from_iter)
    }),
    ("union", |_, it, arguments| as_set([it.items()?, arguments.one("b")?.items()?].concat())),
    ("intersect", |_, it, arguments| as_set(sifted(&it, &arguments.one("b")?, true)?)),
    ("difference", |_, it, arguments| as_set(sifted(&it, &arguments.one("b")?, false)?)),
    ("symmetric_difference", |_, it, arguments| {
        let other = arguments.one("b")?;
        as_set([sifted(&it, &other, false)?, sifted(&other, &it, false)?].concat())
    }),
    ("flatten", |_, it, arguments| {
        let [levels, skips] = arguments.bind(["levels", "skip_nulls"])?;
        let levels = levels.some().map(|it| it.as_int()).transpose()?;
        flatten(it.items()?, levels, skips.flag(true)?).map(Value::from_iter)
    }),
    ("zip", |_, it, arguments| {
        let lists = all_lists(it, arguments)?;
        let row = |index: usize| Value::Tuple(lists.iter().map(|it| it[index].clone()).collect());
        Ok((0..lists.iter().map(Vec::len).min().unwrap_or_default()).map(row).collect())
    }),
    ("product", |_, it, arguments| {
        let mut rows = vec![Vec::new()];
        for list in all_lists(it, arguments)? {
            check_size(rows.len().saturating_mul(list.len()), ITEMS_MAX)?;
            let longer = |row: &Vec<Value>| {
                list.iter().map(|it| [row, std::slice::from_ref(it)].concat()).collect::<Vec<_>>()
            };
            rows = rows.iter().flat_map(longer).collect();
        }
        Ok(rows.into_iter().map(|it| Value::Tuple(it.into())).collect())
    }),
    ("batch", |_, it, arguments| {
        let [size] = arguments.bind(["linecount"])?;
        match size.count(0)? {
            0 => fail("a batch needs a size"),
            size => Ok(it.items()?.chunks(size).map(|it| Value::from_iter(it.to_vec())).collect()),
        }
    }),
    ("groupby", group),
];

fn or_missing(item: Option<Value>) -> Value {
    item.unwrap_or_else(|| Value::undefined("an item of an empty list"))
}

fn all_lists(first: Value, arguments: Arguments) -> Result<Vec<Vec<Value>>> {
    [first].iter().chain(&arguments.rest()?).map(Value::items).collect()
}

pub(super) fn without_case(value: Value) -> Value {
    if let Value::Str(text) = &value { text.to_lowercase().into() } else { value }
}

/// Each item after its key, which is itself or one of its attributes.
fn keyed(
    evaluator: &mut Evaluator,
    items: Vec<Value>,
    path: Given,
    has_case: bool,
) -> Result<Vec<(Value, Value)>> {
    let path = path.some();
    let mut pair = |item: Value| {
        let key =
            path.as_ref().map_or_else(|| Ok(item.clone()), |it| attribute(evaluator, &item, it))?;
        key.valid()?;
        Ok((if has_case { key } else { without_case(key) }, item))
    };
    items.into_iter().map(&mut pair).collect()
}

/// A stable merge sort. That of the library may panic when a comparison fails.
pub(crate) fn sort_by_keys(all: Vec<(Value, Value)>, is_reversed: bool) -> Result<Vec<Value>> {
    fn sorted(mut low: Vec<(Value, Value)>, before: Ordering) -> Result<Vec<(Value, Value)>> {
        if low.len() < 2 {
            return Ok(low);
        }
        let high = sorted(low.split_off(low.len() / 2), before)?;
        let (mut high, mut merged) = (high.into_iter().peekable(), Vec::new());
        for next in sorted(low, before)? {
            while high.peek().map(|it| it.0.order(&next.0)).transpose()? == Some(before) {
                merged.extend(high.next());
            }
            merged.push(next);
        }
        Ok(merged.into_iter().chain(high).collect())
    }
    let before = if is_reversed { Ordering::Greater } else { Ordering::Less };
    Ok(sorted(all, before)?.into_iter().map(|it| it.1).collect())
}

fn sort(evaluator: &mut Evaluator, input: Value, arguments: Arguments) -> Result<Value> {
    let [is_reversed, has_case, paths] =
        arguments.bind(["reverse", "case_sensitive", "attribute"])?;
    let items = match &input {
        Value::Map(map) => map.borrow().unordered()?.iter().map(|it| it.0.clone()).collect(),
        other => other.items()?,
    };
    let paths: Vec<Value> = match paths.some() {
        Some(Value::Str(paths)) => paths.split(',').map(Value::from).collect(),
        other => Vec::from_iter(other),
    };
    let (has_case, mut all) = (has_case.flag(false)?, Vec::new());
    for item in items {
        let mut keys =
            paths.iter().map(|it| attribute(evaluator, &item, it)).collect::<Result<Vec<_>>>()?;
        keys.iter().try_for_each(|it| it.valid().map(drop))?;
        keys.extend(paths.is_empty().then(|| item.clone()));
        all.push((
            keys.into_iter().map(|it| if has_case { it } else { without_case(it) }).collect(),
            item,
        ));
    }
    sort_by_keys(all, is_reversed.int(0)? != 0).map(Value::from_iter)
}

fn extreme(
    evaluator: &mut Evaluator,
    input: &Value,
    arguments: Arguments,
    better: Ordering,
) -> Result<Value> {
    let [has_case, path] = arguments.bind(["case_sensitive", "attribute"])?;
    let mut best: Option<(Value, Value)> = None;
    for next in keyed(evaluator, input.items()?, path, has_case.flag(false)?)? {
        if best.as_ref().map_or(Ok(better), |it| next.0.order(&it.0))? == better {
            best = Some(next);
        }
    }
    Ok(or_missing(best.map(|it| it.1)))
}

fn group(evaluator: &mut Evaluator, input: Value, arguments: Arguments) -> Result<Value> {
    let [path] = arguments.bind(["attribute"])?;
    let all = keyed(evaluator, input.items()?, path.needed()?, true)?.into_iter();
    let all = all.map(|(key, item)| (without_case(key.clone()), Value::pair(key, item)));
    let mut groups: Vec<(Value, Vec<Value>)> = Vec::new();
    for pair in sort_by_keys(all.collect(), false)? {
        let [key, item] = &pair.items()?[..] else { continue };
        match groups.last_mut() {
            Some(last) if without_case(last.0.clone()).equals(&without_case(key.clone()))? => {
                last.1.push(item.clone());
            }
            _ => groups.push((key.clone(), vec![item.clone()])),
        }
    }
    Ok(groups
        .into_iter()
        .map(|(key, items)| Value::Group([key, Value::from_iter(items)].into()))
        .collect())
}

/// The first item of each key.
fn distinct(all: impl IntoIterator<Item = (Value, Value)>) -> Result<Vec<Value>> {
    let (mut texts, mut others, mut kept) =
        (std::collections::BTreeSet::new(), Vec::new(), Vec::new());
    for (key, item) in all {
        let is_new = match &key {
            Value::Str(text) => texts.insert(text.clone()),
            _ => key.valid()?.position_in(&others)?.is_none(),
        };
        if is_new {
            others.extend(key.as_str().is_err().then_some(key));
            kept.push(item);
        }
    }
    Ok(kept)
}

/// The items of one list that another has, or lacks.
fn sifted(one: &Value, other: &Value, is_in: bool) -> Result<Vec<Value>> {
    let (other, mut kept) = (other.items()?, Vec::new());
    for item in one.items()? {
        if item.position_in(&other)?.is_some() == is_in {
            kept.push(item);
        }
    }
    Ok(kept)
}

/// Ansible gives strings in a random order, so any is right. That of numbers follows from their
/// hashes.
fn as_set(items: Vec<Value>) -> Result<Value> {
    let all = distinct(items.into_iter().map(|it| (it.clone(), it)))?;
    if all.len() > 1 && all.iter().all(Value::is_number) {
        return unsupported(
            "sets of numbers, whose order is Python's; use select, reject or unique",
        );
    }
    Ok(Value::from_iter(all))
}

pub(crate) fn flatten(
    items: Vec<Value>,
    levels: Option<i64>,
    skips_nulls: bool,
) -> Result<Vec<Value>> {
    let mut flat = Vec::new();
    for item in items {
        match item.valid()? {
            Value::None if skips_nulls => {}
            Value::Str(word) if skips_nulls && matches!(&**word, "None" | "null") => {}
            _ if item.is_sequence() && levels.is_none_or(|it| it > 0) => {
                flat.extend(flatten(item.items()?, levels.map(|it| it - 1), skips_nulls)?);
            }
            _ => flat.push(item),
        }
        check_size(flat.len(), ITEMS_MAX)?;
    }
    Ok(flat)
}
