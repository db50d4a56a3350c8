//! Filters that give numbers and booleans.

use super::Table;
use crate::{
    arguments::Arguments,
    error::{Result, fail, unsupported},
    evaluator::operators::{binary, too_large},
    lexer::is_space,
    value::Value,
};

pub(super) const FILTERS: Table = &[
    ("int", |_, input, arguments| int(&input, arguments)),
    ("float", |_, input, arguments| {
        let [default] = arguments.bind(["default"])?;
        Ok(float(&input)?.map(Value::Float).or(default.0).unwrap_or(Value::Float(0.0)))
    }),
    ("bool", |_, input, arguments| {
        arguments.none()?;
        Ok(Value::Bool(match &input {
            Value::Str(word) => ["yes", "on", "1", "true"].contains(&&*word.to_lowercase()),
            other => other.equals(&Value::Int(1))?,
        }))
    }),
    ("abs", |_, input, _| match input {
        Value::Float(number) => Ok(Value::Float(number.abs())),
        other => other.as_int()?.checked_abs().map(Value::Int).ok_or_else(too_large),
    }),
    ("round", |_, input, arguments| round(&input, arguments)),
    ("pow", |_, input, arguments| {
        binary("**", &Value::Float(input.as_float()?), &arguments.one("y")?)
    }),
    ("type_debug", |_, input, _| input.repr().map(|_| input.type_name().into())),
];

/// A word that Ansible takes for a boolean in an argument.
pub(crate) fn boolean(word: &str) -> Option<bool> {
    match &*word.trim().to_lowercase() {
        "y" | "yes" | "on" | "1" | "true" | "t" => Some(true),
        "n" | "no" | "off" | "0" | "false" | "f" => Some(false),
        _ => None,
    }
}

pub(crate) fn truncate(number: f64) -> Result<Value> {
    format!("{:.0}", number.trunc()).parse().map(Value::Int).map_err(|_| too_large())
}

/// A number in a string, without the white space and the underscores that Python allows.
fn digits(text: &str) -> Result<String> {
    if text.contains(|c: char| c.is_numeric() && !c.is_ascii()) {
        return unsupported("other digits than those of ASCII");
    }
    let text = text.trim_matches(is_space);
    let is_digit = |c: char| c.is_ascii_digit();
    let separates = |(at, _): (usize, _)| {
        text[..at].ends_with(is_digit) && text[at + 1..].starts_with(is_digit)
    };
    Ok(if text.match_indices('_').all(separates) { text.replace('_', "") } else { text.to_owned() })
}

fn float(input: &Value) -> Result<Option<f64>> {
    match input {
        Value::Str(text) => Ok(digits(text)?.parse().ok()),
        other => Ok(other.as_float().ok()),
    }
}

fn int(input: &Value, arguments: Arguments) -> Result<Value> {
    let [default, base] = arguments.bind(["default", "base"])?;
    let (radix, prefix) = match base.int(10)? {
        2 => (2, "0b"),
        8 => (8, "0o"),
        10 => (10, ""),
        16 => (16, "0x"),
        other => return unsupported(format!("the base {other}")),
    };
    let exact = match input {
        Value::Str(text) => {
            let text = digits(text)?.to_lowercase();
            i64::from_str_radix(text.strip_prefix(prefix).unwrap_or(&text), radix).ok()
        }
        other => other.as_int().ok(),
    };
    match (exact, float(input)?) {
        (Some(number), _) => Ok(Value::Int(number)),
        (None, Some(number)) => truncate(number),
        (None, None) => Ok(default.0.unwrap_or(Value::Int(0))),
    }
}

fn round(input: &Value, arguments: Arguments) -> Result<Value> {
    let [precision, method] = arguments.bind(["precision", "method"])?;
    let Some(digits) = u8::try_from(precision.int(0)?).ok().filter(|it| *it <= 15) else {
        return unsupported("this precision");
    };
    let (number, scale) = (input.as_float()?, 10_f64.powi(digits.into()));
    Ok(match (&*method.string("common")?, input) {
        ("common", Value::Float(_)) => {
            Value::Float(format!("{number:.*}", usize::from(digits)).parse().unwrap_or(number))
        }
        ("common", _) => Value::Int(input.as_int()?),
        // Python has a whole number in between, which has no negative zero.
        ("ceil", _) => Value::Float((number * scale).ceil() / scale + 0.0),
        ("floor", _) => Value::Float((number * scale).floor() / scale + 0.0),
        _ => return fail("the method must be common, ceil or floor"),
    })
}
