//! The tests of Jinja and Ansible, as in `x is defined`.

use crate::{
    arguments::Arguments,
    error::{Result, fail, unsupported},
    evaluator::{
        filters::{builtin_name, numbers::boolean},
        methods::has_only_case,
        operators::{binary, compare},
    },
    regex::Search,
    value::Value,
};

type Test = fn(&Value, Arguments) -> Result<bool>;

/// The names of the comparisons, each after its operator.
const COMPARISONS: [&str; 7] =
    ["== eq equalto =", "!= ne <>", "< lt lessthan", "<= le", "> gt greaterthan", ">= ge", "in"];

const WITHOUT_ARGUMENTS: &str = "abs all any boolean even false float integer is_abs iterable \
    lower mapping none number odd sequence string true upper";

const TESTS: &[(&str, Test)] = &[
    ("none", |it, _| Ok(matches!(it, Value::None))),
    ("boolean", |it, _| Ok(matches!(it, Value::Bool(_)))),
    ("true", |it, _| Ok(matches!(it, Value::Bool(true)))),
    ("false", |it, _| Ok(matches!(it, Value::Bool(false)))),
    ("integer", |it, _| Ok(matches!(it, Value::Int(_)))),
    ("float", |it, _| Ok(matches!(it, Value::Float(_)))),
    ("number", |it, _| Ok(it.is_number())),
    ("string", |it, _| Ok(matches!(it, Value::Str(_)))),
    ("mapping", |it, _| Ok(matches!(it, Value::Map(_) | Value::Host(_)))),
    ("iterable sequence", |it, _| {
        Ok(it.is_sequence() || matches!(it, Value::Str(_) | Value::Map(_) | Value::Host(_)))
    }),
    ("lower", |it, _| Ok(has_only_case(&it.text()?, false))),
    ("upper", |it, _| Ok(has_only_case(&it.text()?, true))),
    ("even", |it, _| Ok(it.as_int()? % 2 == 0)),
    ("odd", |it, _| Ok(it.as_int()? % 2 != 0)),
    ("divisibleby", |it, arguments| {
        binary("%", it, &arguments.one("num")?)?.equals(&Value::Int(0))
    }),
    ("sameas", |it, arguments| match arguments.one("other")? {
        other @ (Value::None | Value::Bool(_) | Value::Omit) => {
            Ok(it.type_name() == other.type_name() && it.equals(&other)?)
        }
        _ => unsupported("sameas for other values than true, false and none"),
    }),
    ("contains", |it, arguments| {
        it.check_items().and_then(|()| it.contains(&arguments.one("value")?))
    }),
    ("subset issubset", |it, arguments| has_all(&arguments.one("b")?, it)),
    ("superset issuperset", |it, arguments| has_all(it, &arguments.one("b")?)),
    ("any", |it, _| Ok(truths(it)?.contains(&true))),
    ("all", |it, _| Ok(!truths(it)?.contains(&false))),
    ("truthy", truthy),
    ("falsy", |it, arguments| truthy(it, arguments).map(|it| !it)),
    ("abs is_abs", |it, _| Ok(it.as_str()?.starts_with('/'))),
    ("match", |it, arguments| Ok(first_match(it, arguments)? == Some(0))),
    ("search regex", |it, arguments| Ok(first_match(it, arguments)?.is_some())),
    ("version version_compare", version),
];

fn operator(name: &str) -> Option<&'static str> {
    COMPARISONS.iter().find(|it| it.split(' ').any(|it| it == name))?.split(' ').next()
}

fn find(name: &str) -> Option<Test> {
    TESTS.iter().find(|it| it.0.split(' ').any(|it| it == name)).map(|it| it.1)
}

pub(crate) fn exists(name: &str) -> bool {
    let name = builtin_name(name);
    matches!(name, "defined" | "undefined") || find(name).is_some() || operator(name).is_some()
}

pub(crate) fn test(name: &str, subject: &Value, arguments: Arguments) -> Result<bool> {
    let (name, subject) = (builtin_name(name), &subject.clone().known()?);
    if matches!(name, "defined" | "undefined") {
        arguments.none()?;
        return Ok(
            (subject.is_undefined() || matches!(subject, Value::Blank)) == (name == "undefined")
        );
    }
    if !exists(name) || matches!(subject, Value::Blank | Value::Markup(_)) {
        return unsupported(format!("the test {name} here"));
    }
    arguments.all().chain([subject]).try_for_each(|it| it.valid().map(drop))?;
    if WITHOUT_ARGUMENTS.split(' ').any(|it| it == name) {
        arguments.clone().none()?;
    }
    match find(name) {
        Some(test) => test(subject, arguments),
        None => compare(operator(name).unwrap_or_default(), subject, &arguments.one("other")?),
    }
}

fn has_all(whole: &Value, part: &Value) -> Result<bool> {
    whole.check_items().and_then(|()| part.check_items())?;
    let whole = whole.items()?;
    part.items()?.iter().try_fold(true, |all, it| Ok(all && it.position_in(&whole)?.is_some()))
}

fn truths(list: &Value) -> Result<Vec<bool>> {
    list.items()?.iter().map(Value::is_true).collect()
}

fn truthy(value: &Value, arguments: Arguments) -> Result<bool> {
    let [converts] = arguments.bind(["convert_bool"])?;
    let word = value.as_str().ok().filter(|_| converts.flag(false) == Ok(true));
    word.and_then(boolean).map_or_else(|| value.is_true(), Ok)
}

/// Where the first match begins.
fn first_match(subject: &Value, arguments: Arguments) -> Result<Option<usize>> {
    let [pattern, ignores_case, is_multiline] =
        arguments.bind(["pattern", "ignorecase", "multiline"])?;
    let (pattern, text) = (pattern.required()?, subject.text()?);
    let flags = [ignores_case.flag(false)?, is_multiline.flag(false)?];
    Ok(Search::new(pattern.as_str()?, &text, flags)?.first().map(|it| it.get_match().start()))
}

/// A version as its numbers and words.
fn version_parts(version: &Value) -> Result<Value> {
    if !version.is_true()? {
        return fail("the version is empty");
    }
    let class = |c: &u8| (c.is_ascii_digit(), c.is_ascii_lowercase(), *c == b'.');
    let text = version.text()?;
    let runs = text.as_bytes().chunk_by(|a, b| class(a) == class(b)).filter(|it| it[0] != b'.');
    let part = |run| {
        let run = String::from_utf8_lossy(run).into_owned();
        run.parse().map_or(run.into(), Value::Int)
    };
    Ok(runs.map(part).collect())
}

fn version(subject: &Value, arguments: Arguments) -> Result<bool> {
    let [other, name, is_strict, kind] =
        arguments.bind(["version", "operator", "strict", "version_type"])?;
    let other = other.required()?;
    // All kinds agree on versions of three plain numbers.
    let is_plain = |it: &Value| {
        let is_number = |it: &str| it.parse::<u32>().is_ok_and(|number| number.to_string() == it);
        it.as_str().is_ok_and(|it| it.split('.').count() == 3 && it.split('.').all(is_number))
    };
    let is_supported =
        match (is_strict.some(), kind.some().map(|it| it.text()).transpose()?.as_deref()) {
            (None | Some(Value::Bool(false)), None) | (None, Some("loose")) => true,
            (Some(_), None) | (None, Some("strict" | "semver" | "semantic" | "pep440")) => {
                is_plain(subject) && is_plain(&other)
            }
            _ => false,
        };
    if !is_supported {
        return unsupported("this kind of version");
    }
    let Some(operator) = operator(&name.string("eq")?).filter(|it| *it != "in") else {
        return fail("the operator of the version test is unknown");
    };
    let [one, other] = [version_parts(subject)?, version_parts(&other)?];
    // Python fails on a number and a word, whatever the operator.
    one.order(&other)?;
    compare(operator, &one, &other)
}
