//! Filters for maps.

use super::{
    Table,
    lists::{flatten, sort_by_keys, without_case},
};
use crate::{
    arguments::Arguments,
    error::{Error, Result, fail},
    value::{Gap, Map, Value},
};

pub(super) const FILTERS: Table = &[
    ("items", |_, it, _| Ok(it.to_map()?.entries()?.iter().map(as_pair).collect())),
    ("dictsort", |_, it, arguments| {
        let [has_case, by, is_reversed] = arguments.bind(["case_sensitive", "by", "reverse"])?;
        let (map, has_case) = (it.to_map()?, has_case.flag(false)?);
        let is_by_key = match &*by.string("key")? {
            "key" => true,
            "value" => false,
            _ => return fail("by must be key or value"),
        };
        let keyed = |it: &(Value, Value)| {
            let key = if is_by_key { it.0.clone() } else { it.1.clone() };
            (if has_case { key } else { without_case(key) }, as_pair(it))
        };
        let entries = if is_by_key { map.unordered()? } else { map.entries()? };
        sort_by_keys(entries.iter().map(keyed).collect(), is_reversed.int(0)? != 0)
            .map(Value::from_iter)
    }),
    ("dict2items", |_, it, arguments| {
        let [key, value] = arguments.bind(["key_name", "value_name"])?;
        entries_as_items(&it, [&key.string("key")?, &value.string("value")?]).map(Value::from_iter)
    }),
    ("items2dict", |_, it, arguments| {
        let [key, value] = arguments.bind(["key_name", "value_name"])?;
        let (key, value) = (key.string("key")?, value.string("value")?);
        if !it.is_sequence() {
            return it.is_no("a list");
        }
        let entry = |it: &Value| Ok((field(it, &key)?, field(it, &value)?));
        Map::of(it.items()?.iter().map(entry).collect::<Result<Vec<_>>>()?).map(Value::from)
    }),
    ("combine", |_, it, mut arguments| {
        let is_recursive = arguments.take("recursive").flag(false)?;
        let lists = arguments.take("list_merge").string("replace")?;
        let all = flatten([vec![it], arguments.rest()?].concat(), Some(1), true)?;
        // Ansible merges from the right, which matters for lists.
        let mut all = all.iter().rev().map(Value::to_map);
        let last = all.next().unwrap_or_else(|| Ok(Map::default()))?;
        all.try_fold(last, |high, low| merge(low?, &high, is_recursive, &lists)).map(Value::from)
    }),
    ("subelements", |_, it, arguments| subelements(&it, arguments)),
];

fn as_pair(entry: &(Value, Value)) -> Value {
    Value::pair(entry.0.clone(), entry.1.clone())
}

fn field(item: &Value, name: &str) -> Result<Value> {
    item.to_map()?.get(&name.into())?.ok_or_else(|| Error::new(format!("an item has no {name}")))
}

/// Each entry of a map as a map with these two keys.
pub(crate) fn entries_as_items(map: &Value, [key, value]: [&str; 2]) -> Result<Vec<Value>> {
    let item = |it: &(Value, Value)| {
        Map::of([(key.into(), it.0.clone()), (value.into(), it.1.clone())]).map(Value::from)
    };
    map.to_map()?.entries()?.iter().map(item).collect()
}

fn merge(mut low: Map, high: &Map, is_recursive: bool, lists: &str) -> Result<Map> {
    // Ansible takes a shortcut for equal maps, whatever becomes of lists otherwise.
    if Value::from(low.clone()).equals(&high.clone().into()) == Ok(true) {
        return Ok(high.clone());
    }
    for (key, new) in high.unordered()? {
        let merged = match (low.get(key)?, new) {
            (Some(Value::Map(old)), Value::Map(new)) if is_recursive => {
                merge(old.borrow().clone(), &new.borrow(), true, lists)?.into()
            }
            (Some(old @ Value::List(_)), Value::List(_)) => merge_lists(&old, new, lists)?,
            _ => new.clone(),
        };
        low.insert(key.clone(), merged)?;
    }
    if let Some(Gap::Order(why)) = &high.gap {
        low.gap.get_or_insert_with(|| Gap::Order(why.clone()));
    }
    Ok(low)
}

fn merge_lists(old: &Value, new: &Value, how: &str) -> Result<Value> {
    let mut kept = Vec::new();
    for item in old.items()? {
        kept.extend((!how.ends_with("_rp") || !new.contains(&item)?).then_some(item));
    }
    let parts = match how {
        "replace" => [Vec::new(), new.items()?],
        "keep" => [kept, Vec::new()],
        "append" | "append_rp" => [kept, new.items()?],
        "prepend" | "prepend_rp" => [new.items()?, kept],
        _ => return fail(format!("list_merge cannot be {how}")),
    };
    Ok(Value::from_iter(parts.concat()))
}

fn subelements(input: &Value, arguments: Arguments) -> Result<Value> {
    let [path, skips] = arguments.bind(["subelements", "skip_missing"])?;
    let (path, mut pairs) = (path.required()?, Vec::new());
    let items = match input {
        Value::Map(map) => map.borrow().entries()?.iter().map(|it| it.1.clone()).collect(),
        Value::List(items) => items.borrow().clone(),
        other => return other.is_no("a list or a map"),
    };
    for item in items {
        let mut found = Some(item.clone());
        for name in path.as_str()?.split('.') {
            found = found.map(|it| it.to_map()?.get(&name.into())).transpose()?.flatten();
        }
        match found {
            Some(Value::List(all)) => {
                pairs.extend(all.borrow().iter().map(|it| Value::pair(item.clone(), it.clone())));
            }
            Some(other) => return other.is_no("a list"),
            None if skips.flag(false)? => {}
            None => return fail(format!("an item has no {}", path.text()?)),
        }
    }
    Ok(Value::from_iter(pairs))
}
