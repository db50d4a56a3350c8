//! What the reader of TOML says is wrong, in the words of this program: what was written, what it
//! is not, and what would be right.

use kraken_engine::model::nearest::nearest;
use toml::de::{DeTable, Error};

/// A mistake in a file, where values have types of their own.
pub(crate) fn in_file(text: &str, error: &Error) -> String {
    let message = error.message();
    if DeTable::parse(text).is_ok() {
        return meaning(message);
    }
    let at = error.span().map_or(0, |span| span.start);
    let before = text.get(..at).unwrap_or_default().matches('\n').count();
    syntax(message, text.lines().nth(before).unwrap_or_default())
}

/// A key that there is not, or a value that it cannot have.
pub(crate) fn meaning(message: &str) -> String {
    known(message).or_else(|| of_type(message)).unwrap_or_else(|| message.to_owned())
}

/// A mistake in a value that was typed as a text.
pub(super) fn in_text(message: &str, text: &str) -> String {
    let typed = || {
        let (_, wanted) = split(message)?;
        Some(match Wanted::of(wanted)? {
            Wanted::Truth => format!("{text:?} is neither true nor false"),
            Wanted::Whole => format!("{text:?} is not a whole number from 0"),
            Wanted::Number => format!("{text:?} is not a number"),
            Wanted::Text => format!("{text:?} is not a string"),
            Wanted::List => format!("{text:?} is not a list; write a,b"),
            Wanted::Table => {
                format!("{text:?} is not valid here; write name=value,name=value")
            }
        })
    };
    known(message).or_else(typed).unwrap_or_else(|| message.to_owned())
}

/// Whether a value has another type than its key.
pub(super) fn is_of_type(message: &str) -> bool {
    message.starts_with("invalid type: ")
}

/// Keys and words that there are not.
fn known(message: &str) -> Option<String> {
    if let Some(said) = message.strip_prefix("unknown field `") {
        let (key, others) = said.split_once('`')?;
        let others = quoted(others);
        let near = meant(key, &others);
        return Some(match others.as_slice() {
            [] => format!("there is no key {key}"),
            others => format!("there is no key {key}{near}; there are {}", others.join(", ")),
        });
    }
    if let Some(said) = message.strip_prefix("unknown variant `") {
        let (word, others) = said.split_once('`')?;
        let others = quoted(others);
        let near = meant(word, &others);
        return Some(format!("{word:?} is not one of {}{near}", others.join(", ")));
    }
    let missing = message.strip_prefix("missing field `")?.trim_end_matches('`');
    Some(format!("{missing} is missing"))
}

/// The words that stand between backticks.
fn quoted(text: &str) -> Vec<&str> {
    text.split('`').skip(1).step_by(2).collect()
}

fn meant(word: &str, others: &[&str]) -> String {
    let near = nearest(word, others.iter().copied());
    near.map_or_default(|near| format!(" (did you mean {near}?)"))
}

/// What a key wants.
enum Wanted {
    Truth,
    Whole,
    Number,
    Text,
    List,
    Table,
}

impl Wanted {
    fn of(expected: &str) -> Option<Self> {
        Some(match expected {
            "a boolean" => Self::Truth,
            "u8" | "u16" | "u32" | "u64" | "usize" => Self::Whole,
            "i64" | "f32" | "f64" => Self::Number,
            "a string" => Self::Text,
            "a sequence" => Self::List,
            "a map" => Self::Table,
            other if other.starts_with("struct ") => Self::Table,
            _ => return None,
        })
    }
}

/// What is there and what was expected, where a value is of a wrong type or out of bounds.
fn split(message: &str) -> Option<(&str, &str)> {
    let said = message.strip_prefix("invalid type: ");
    said.or_else(|| message.strip_prefix("invalid value: "))?.rsplit_once(", expected ")
}

fn of_type(message: &str) -> Option<String> {
    let (there, wanted) = split(message)?;
    let text = there.strip_prefix("string ");
    let there = match (text, there) {
        (Some(text), _) => text,
        (None, "sequence") => "a list",
        (None, "map") => "a table",
        (None, there) => there.split_once('`').map_or(there, |(_, of)| of.trim_end_matches('`')),
    };
    let text = text.map(|text| text.trim_matches('"'));
    let is_meant = |is: fn(&str) -> bool| text.is_some_and(is);
    let is_truth = |text: &str| text.parse::<bool>().is_ok();
    let is_number = |text: &str| text.parse::<f64>().is_ok();
    Some(match Wanted::of(wanted)? {
        Wanted::Truth if is_meant(is_truth) => format!("{there} is a string; leave the quotes out"),
        Wanted::Whole | Wanted::Number if is_meant(is_number) => {
            format!("{there} is a string; leave the quotes out")
        }
        Wanted::Truth => format!("{there} is neither true nor false"),
        Wanted::Whole => format!("{there} is not a whole number from 0"),
        Wanted::Number => format!("{there} is not a number"),
        Wanted::Text => format!("{there} is not a string; put it in quotes"),
        Wanted::List => format!("{there} is not a list; write it in brackets: [{there}]"),
        Wanted::Table => format!("{there} is not a table; write its keys below it: [name]"),
    })
}

/// What is no TOML, in the words of who knows a file of keys and values, and not its grammar.
fn syntax(message: &str, line: &str) -> String {
    // Inside a string or a comment it is allowed, and not the mistake.
    if line.split(['"', '\'', '#']).next().is_some_and(|bare| bare.contains('\u{a0}')) {
        return "this line has a no-break space (U+00A0); replace it with a plain space".to_owned();
    }
    let (key, value) = line.split_once('=').unwrap_or((line, ""));
    let value = value.split(" #").next().unwrap_or_default().trim();
    let what = message.split(", expected ").next().unwrap_or_default();
    let missing = |sign: &str| format!("a {sign} is missing");
    match what {
        "duplicate key" => format!("{} appears twice; remove one of them", key.trim()),
        "unclosed table" | "unclosed array table" | "unclosed array" => missing("]"),
        "unclosed inline table" => missing("}"),
        "missing comma between array elements" | "missing comma between key-value pairs" => {
            missing("comma")
        }
        "key with no value" | "missing value" | "missing value for key" => {
            "a value is missing; write key = value".to_owned()
        }
        "invalid basic string" | "invalid literal string" => {
            "a string is not terminated; close its quotes in the same line".to_owned()
        }
        "too few unicode value digits" | "missing escaped value" | "invalid value" => {
            "a \\ begins an escape; write it twice, or put the text in single quotes".to_owned()
        }
        _ if !value.is_empty() && !value.starts_with(['"', '\'', '[', '{']) => format!(
            "{value} is neither a number nor true or false; put a string in quotes: {value:?}"
        ),
        other => format!("this cannot be read as TOML: {other}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_another_type_are_told_as_they_were_written() {
        for (message, expected) in [
            ("invalid type: integer `3`, expected a boolean", "3 is neither true nor false"),
            (
                "invalid type: string \"true\", expected a boolean",
                "\"true\" is a string; leave the quotes out",
            ),
            (
                "invalid type: string \"yes\", expected a boolean",
                "\"yes\" is neither true nor false",
            ),
            (
                "invalid type: string \"10\", expected u64",
                "\"10\" is a string; leave the quotes out",
            ),
            ("invalid value: integer `-1`, expected u64", "-1 is not a whole number from 0"),
            (
                "invalid type: floating point `1.5`, expected u64",
                "1.5 is not a whole number from 0",
            ),
            ("invalid type: integer `7`, expected a string", "7 is not a string; put it in quotes"),
            (
                "invalid type: string \"m1:1\", expected a sequence",
                "\"m1:1\" is not a list; write it in brackets: [\"m1:1\"]",
            ),
            (
                "invalid type: boolean `true`, expected struct WrittenHttp",
                "true is not a table; write its keys below it: [name]",
            ),
            ("missing field `servers`", "servers is missing"),
            ("unknown field `x`, there are no fields", "there is no key x"),
            (
                "\"m2\" is not an address; write host:port",
                "\"m2\" is not an address; write host:port",
            ),
        ] {
            assert_eq!(meaning(message), expected, "{message}");
        }
    }

    #[test]
    fn what_is_no_toml_is_told_to_who_does_not_know_its_grammar() {
        let bare = "is neither a number nor true or false; put a string in quotes:";
        for (text, expected) in [
            ("name = n1\n", format!("n1 {bare} \"n1\"")),
            ("a = 1\nlisten = 127.0.0.1:1 # here\n", format!("127.0.0.1:1 {bare} \"127.0.0.1:1\"")),
            ("init = True\n", format!("True {bare} \"True\"")),
            ("size = 0500\n", format!("0500 {bare} \"0500\"")),
            ("name = \"a\"\nname = 'b'\n", "name appears twice; remove one of them".into()),
            ("[a]\n[b]\n[a]\n", "[a] appears twice; remove one of them".into()),
            ("[node\n", "a ] is missing".into()),
            ("list = [\"a\"\n", "a ] is missing".into()),
            ("list = [\"a\" \"b\"]\n", "a comma is missing".into()),
            ("name: \"a\"\n", "a value is missing; write key = value".into()),
            (
                "name = \"a\n",
                "a string is not terminated; close its quotes in the same line".into(),
            ),
            (
                "data = \"C:\\x\"\n",
                "a \\ begins an escape; write it twice, or put the text in single quotes".into(),
            ),
        ] {
            let error = toml::from_str::<toml::Table>(text).unwrap_err();
            assert_eq!(in_file(text, &error), expected, "{text}{}", error.message());
        }
    }
}
