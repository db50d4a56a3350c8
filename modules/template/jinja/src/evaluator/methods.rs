//! The common methods of Python's strings, lists and dictionaries.

use std::cell::RefCell;

use crate::{
    arguments::{Arguments, Given},
    error::{Error, Result, fail, unsupported},
    evaluator::{Evaluator, filters::lists::sort_by_keys, format},
    lexer::is_space,
    value::{ITEMS_MAX, Map, TEXT_BYTES_MAX, Value, check_size},
};

const OF_STRINGS: &str = "capitalize casefold center count encode endswith expandtabs find format \
    format_map index isalnum isalpha isascii isdecimal isdigit isidentifier islower isnumeric \
    isprintable isspace istitle isupper join ljust lower lstrip maketrans partition removeprefix \
    removesuffix replace rfind rindex rjust rpartition rsplit rstrip split splitlines startswith \
    strip swapcase title translate upper zfill";
const OF_LISTS: &str = "append clear copy count extend index insert pop remove reverse sort";
const OF_MAPS: &str = "clear copy fromkeys get items keys pop popitem setdefault update values";
const OF_NUMBERS: &str = "real imag numerator denominator conjugate bit_length hex is_integer";

/// Refuses `map.items` and the like without a call. Python would give the method, not the entry.
pub(crate) fn refuse_as_value(of: &Value, name: &str) -> Result<()> {
    let known = match of {
        Value::Str(_) => OF_STRINGS,
        Value::List(_) => OF_LISTS,
        Value::Tuple(_) | Value::Range(_) => "count index start stop step",
        Value::Map(_) => OF_MAPS,
        Value::Host(_) => "get items keys values",
        _ if of.is_number() => OF_NUMBERS,
        _ => "",
    };
    if name.starts_with("__") && name.ends_with("__")
        || known.split_whitespace().any(|it| it == name)
    {
        return fail(format!(
            "{name} is a method of a {}; for an entry, write ['{name}']",
            of.type_name()
        ));
    }
    Ok(())
}

pub(crate) fn call(
    evaluator: &mut Evaluator,
    of: &Value,
    name: &str,
    arguments: Arguments,
) -> Result<Value> {
    arguments.all().try_for_each(|it| it.valid().map(drop))?;
    let inserted: Vec<Value> = arguments.all().cloned().collect();
    check_call(of, name, &arguments)?;
    let result = match of.valid()? {
        Value::Host(_) | Value::Map(_) if name == "get" => {
            let [key, default] = arguments.bind(["key", "default"])?;
            let key = key.required()?;
            let found = if of.contains(&key)? { evaluator.item(of, &key)? } else { None };
            Some(found.or(default.0).unwrap_or(Value::None))
        }
        Value::Str(text) => of_string(text, name, arguments)?,
        Value::List(items) if !matches!(name, "count" | "index") => {
            items.changes.update(|it| it + usize::from(name != "copy"));
            of_list(items, name, arguments)?
        }
        Value::Map(map) => of_map(map, name, arguments)?,
        Value::Object(fields) if name == "cycle" && !inserted.is_empty() => {
            let index = fields.borrow().get("index0").map_or(Ok(0), Value::as_int)?;
            usize::try_from(index).ok().map(|it| inserted[it % inserted.len()].clone())
        }
        _ if of.is_sequence() => search(&of.items()?, name, arguments)?,
        _ => None,
    };
    if matches!(name, "append" | "extend" | "insert" | "update" | "setdefault") {
        inserted.iter().try_for_each(|it| it.check_depth(of.depth() + 1))?;
    }
    result.map_or_else(|| unsupported(format!("the method {name} of a {}", of.type_name())), Ok)
}

/// Fails for the calls that Python rejects, and for those that would read an invalid value.
fn check_call(of: &Value, name: &str, arguments: &Arguments) -> Result<()> {
    const WITHOUT_ARGUMENTS: &str = "capitalize copy isalnum isalpha isdecimal isdigit islower \
        isnumeric isupper items keys lower title upper values";
    of.valid()?.prepare_reading();
    if name == "extend" {
        arguments.all().for_each(Value::prepare_reading);
    }
    let takes_names = matches!(name, "format" | "rsplit" | "split" | "update");
    if !takes_names && !arguments.named.is_empty()
        || WITHOUT_ARGUMENTS.split(' ').any(|it| it == name) && !arguments.positional.is_empty()
    {
        return fail(format!("{name} does not take these arguments"));
    }
    match name {
        "items" | "values" => of.check_values(),
        "extend" => arguments.all().try_for_each(Value::check_items),
        _ => Ok(()),
    }
}

fn search(items: &[Value], name: &str, arguments: Arguments) -> Result<Option<Value>> {
    let wanted = arguments.one("value")?;
    Ok(match name {
        "index" => Some(position(&wanted, items)?.into()),
        "count" => {
            let equal = items.iter().map(|it| it.equals(&wanted).map(usize::from));
            Some(equal.sum::<Result<usize>>()?.into())
        }
        _ => None,
    })
}

fn position(wanted: &Value, items: &[Value]) -> Result<usize> {
    wanted.position_in(items)?.ok_or_else(|| Error::new("the list does not have this item"))
}

fn of_list(list: &RefCell<Vec<Value>>, name: &str, arguments: Arguments) -> Result<Option<Value>> {
    let length = list.borrow().len();
    let index = |given: &Given| -> Result<usize> {
        let index = given.int(-1)?;
        let distance = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
        Ok(if index < 0 { length.saturating_sub(distance) } else { distance.min(length) })
    };
    match name {
        "append" => list.borrow_mut().push(arguments.one("item")?),
        "extend" => {
            let more = arguments.one("items")?.items()?;
            check_size(length + more.len(), ITEMS_MAX)?;
            list.borrow_mut().extend(more);
        }
        "insert" => {
            let [at, item] = arguments.bind(["index", "item"])?;
            list.borrow_mut().insert(index(&at)?, item.required()?);
        }
        "remove" => {
            let at = position(&arguments.one("item")?, &list.borrow())?;
            list.borrow_mut().remove(at);
        }
        "pop" => {
            let [at] = arguments.bind(["index"])?;
            let is_within = at.int(-1)? >= -Value::from(length).as_int()?;
            let at = Some(index(&at)?).filter(|it| is_within && *it < length);
            let at = at.ok_or_else(|| Error::new("the list has no such index"))?;
            return Ok(Some(list.borrow_mut().remove(at)));
        }
        "reverse" => arguments.none().map(|()| list.borrow_mut().reverse())?,
        "sort" => {
            arguments.none()?;
            let keyed = list.borrow().iter().map(|it| (it.clone(), it.clone())).collect();
            list.replace(sort_by_keys(keyed, false)?);
        }
        "copy" => return Ok(Some(list.borrow().iter().cloned().collect())),
        _ => return Ok(None),
    }
    Ok(Some(Value::None))
}

/// The map that `dict(..)` makes of its arguments.
pub(crate) fn dictionary(Arguments { positional, named }: Arguments) -> Result<Map> {
    positional.iter().for_each(Value::prepare_reading);
    positional.iter().try_for_each(Value::check_values)?;
    named.iter().try_for_each(|it| it.1.valid().map(drop))?;
    let mut map = match &positional[..] {
        [] => Map::default(),
        [Value::Map(map)] => map.borrow().clone(),
        [pairs] => {
            let pair = |it: &Value| match &it.items()?[..] {
                [key, value] => Ok((key.clone(), value.clone())),
                _ => fail("expected pairs of a key and a value"),
            };
            Map::of(pairs.items()?.iter().map(pair).collect::<Result<Vec<_>>>()?)?
        }
        _ => return fail("expected one map"),
    };
    named.into_iter().try_for_each(|(key, value)| map.insert(key.into(), value))?;
    Ok(map)
}

fn of_map(map: &RefCell<Map>, name: &str, arguments: Arguments) -> Result<Option<Value>> {
    let listed = |part: fn(&(Value, Value)) -> Value| -> Result<Value> {
        Ok(map.borrow().entries()?.iter().map(part).collect())
    };
    Ok(Some(match name {
        "items" => listed(|it| Value::pair(it.0.clone(), it.1.clone()))?,
        "keys" => listed(|it| it.0.clone())?,
        "values" => listed(|it| it.1.clone())?,
        "copy" => map.borrow().clone().into(),
        "update" => {
            for (key, value) in dictionary(arguments)?.entries()? {
                map.borrow_mut().insert(key.clone(), value.clone())?;
            }
            Value::None
        }
        "setdefault" => {
            let [key, default] = arguments.bind(["key", "default"])?;
            let key = key.required()?;
            let value = map.borrow().get(&key)?.or(default.0).unwrap_or(Value::None);
            map.borrow_mut().insert(key, value.clone()).map(|()| value)?
        }
        "pop" => {
            let [key, default] = arguments.bind(["key", "default"])?;
            let found = map.borrow_mut().remove(&key.required()?)?.or(default.0);
            found.ok_or_else(|| Error::new("the map does not have this key"))?
        }
        _ => return Ok(None),
    }))
}

/// Python's `split`, or with `is_reversed` its `rsplit`.
pub(crate) fn split(text: &str, arguments: Arguments, is_reversed: bool) -> Result<Value> {
    let [separator, most] = arguments.bind(["sep", "maxsplit"])?;
    let parts = usize::try_from(most.int(-1)?).map_or(usize::MAX, |it| it.saturating_add(1));
    let separator = separator.some();
    let mut all: Vec<&str> = match separator.as_ref().map(Value::as_str).transpose()? {
        Some("") => return fail("the separator is empty"),
        Some(separator) if is_reversed => text.rsplitn(parts, separator).collect(),
        Some(separator) => text.splitn(parts, separator).collect(),
        None if is_reversed => return unsupported("rsplit without a separator"),
        None => {
            let (mut words, mut rest) = (Vec::new(), text.trim_start_matches(is_space));
            while !rest.is_empty() {
                let next = rest.split_once(is_space).filter(|_| words.len() + 1 < parts);
                let (word, after) = next.unwrap_or((rest, ""));
                words.push(word);
                rest = after.trim_start_matches(is_space);
            }
            words
        }
    };
    if is_reversed {
        all.reverse();
    }
    Ok(Value::from_iter(all))
}

/// Python's `splitlines`.
pub(crate) fn lines(text: &str) -> Vec<String> {
    let is_break =
        |c| matches!(c, '\n'..='\r' | '\x1c'..='\x1e' | '\u{85}' | '\u{2028}' | '\u{2029}');
    text.replace("\r\n", "\n").split_terminator(is_break).map(str::to_owned).collect()
}

pub(crate) fn strip(text: &str, name: &str, arguments: Arguments) -> Result<Value> {
    let [set] = arguments.bind(["chars"])?;
    let set = set.some();
    let set = set.as_ref().map(Value::as_str).transpose()?;
    let is_cut = |c| set.map_or_else(|| is_space(c), |it| it.contains(c));
    let text = if name == "rstrip" { text } else { text.trim_start_matches(is_cut) };
    Ok(if name == "lstrip" { text } else { text.trim_end_matches(is_cut) }.into())
}

pub(crate) fn replace(text: &str, old: &str, new: &str, most: Option<Value>) -> Result<Value> {
    let most = most.map_or(Ok(-1), |it| it.as_int())?.try_into().unwrap_or(usize::MAX);
    check_size(text.matches(old).take(most).count() * new.len(), TEXT_BYTES_MAX)?;
    Ok(text.replacen(old, new, most).into())
}

pub(crate) fn join(separator: &str, parts: &[String]) -> Result<Value> {
    check_size(parts.iter().map(|it| it.len() + separator.len()).sum(), TEXT_BYTES_MAX)?;
    Ok(parts.join(separator).into())
}

pub(crate) fn justify(text: &str, name: &str, width: usize, fill: char) -> Value {
    let left = |missing: usize| match name {
        "ljust" => 0,
        "center" => missing / 2 + (missing & width & 1),
        _ => missing,
    };
    format::pad(text, width, fill, left).into()
}

/// Puts the characters after a boundary into upper case, and the others into lower case.
pub(crate) fn recase(text: &str, is_boundary: impl Fn(char) -> bool) -> Result<Value> {
    if !text.is_ascii() {
        return unsupported("title case for other characters than ASCII");
    }
    let mut is_first = true;
    let recase = |c: char| {
        let is_upper = std::mem::replace(&mut is_first, is_boundary(c));
        if is_upper { c.to_ascii_uppercase() } else { c.to_ascii_lowercase() }
    };
    Ok(text.chars().map(recase).collect::<String>().into())
}

pub(crate) fn has_only_case(text: &str, is_upper: bool) -> bool {
    let [lower, upper] = [char::is_lowercase, char::is_uppercase].map(|it| text.contains(it));
    upper == is_upper && lower != is_upper
}

fn of_string(text: &str, name: &str, arguments: Arguments) -> Result<Option<Value>> {
    let consists_of =
        |is_in: fn(&u8) -> bool| (!text.is_empty() && text.as_bytes().iter().all(is_in)).into();
    Ok(Some(match name {
        "split" | "rsplit" => split(text, arguments, name == "rsplit")?,
        "splitlines" => arguments.none().map(|()| Value::from_iter(lines(text)))?,
        "strip" | "lstrip" | "rstrip" => strip(text, name, arguments)?,
        "lower" => text.to_lowercase().into(),
        "upper" => text.to_uppercase().into(),
        "capitalize" => recase(text, |_| false)?,
        "title" => recase(text, |c| !c.is_alphabetic())?,
        "format" => format::braces(text, &arguments)?.into(),
        "isdigit" | "isnumeric" | "isdecimal" if text.is_ascii() => consists_of(u8::is_ascii_digit),
        "isalpha" if text.is_ascii() => consists_of(u8::is_ascii_alphabetic),
        "isalnum" if text.is_ascii() => consists_of(u8::is_ascii_alphanumeric),
        "islower" | "isupper" => has_only_case(text, name == "isupper").into(),
        "replace" => {
            let [old, new, most] = arguments.bind(["old", "new", "count"])?;
            replace(text, old.required()?.as_str()?, new.required()?.as_str()?, most.0)?
        }
        "join" => {
            let parts = arguments.one("items")?.items()?;
            let parts = parts.iter().map(|it| it.as_str().map(str::to_owned));
            join(text, &parts.collect::<Result<Vec<_>>>()?)?
        }
        "startswith" | "endswith" => {
            let given = arguments.one("prefix")?;
            let all = if let Value::Tuple(all) = &given { all.to_vec() } else { vec![given] };
            let all = all.iter().map(Value::as_str).collect::<Result<Vec<_>>>()?;
            let has =
                |it| if name == "endswith" { text.ends_with(it) } else { text.starts_with(it) };
            all.into_iter().any(has).into()
        }
        "ljust" | "rjust" | "center" => {
            let [width, fill] = arguments.bind(["width", "fillchar"])?;
            let fill = fill.string(" ")?.parse().or_else(|_| fail("expected one character"))?;
            justify(text, name, width.needed()?.count(0)?, fill)
        }
        "zfill" if !text.starts_with(['+', '-']) => {
            let [width] = arguments.bind(["width"])?;
            justify(text, name, width.needed()?.count(0)?, '0')
        }
        "partition" if arguments.all().any(|it| it.as_str() == Ok("")) => {
            return fail("the separator is empty");
        }
        "find" | "rfind" | "count" | "removeprefix" | "removesuffix" | "partition" => {
            with_part(text, name, arguments.one("sub")?.as_str()?)
        }
        _ => return Ok(None),
    }))
}

/// The methods of a string that take a part of it.
fn with_part(text: &str, name: &str, part: &str) -> Value {
    let place =
        |at: Option<usize>| at.map_or(Value::Int(-1), |it| text[..it].chars().count().into());
    match name {
        "find" => place(text.find(part)),
        "rfind" => place(text.rfind(part)),
        "count" => text.matches(part).count().into(),
        "removeprefix" => text.strip_prefix(part).unwrap_or(text).into(),
        "removesuffix" => text.strip_suffix(part).unwrap_or(text).into(),
        _ => {
            let parts = text.split_once(part).map_or([text, "", ""], |it| [it.0, part, it.1]);
            Value::Tuple(parts.map(Value::from).into())
        }
    }
}
