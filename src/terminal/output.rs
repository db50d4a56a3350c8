//! The forms in which data is printed: a table for people, JSON and YAML for programs, names for
//! other commands.

use serde::Serialize;
use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

use super::printable::{printable, printable_json, printable_lines};
use crate::exit::Failure;

/// Columns of a name before its value.
const NAME_COLUMNS: usize = 10;

/// In which form.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    /// A table
    #[default]
    Table,
    /// More columns
    Wide,
    /// JSON
    Json,
    /// YAML
    Yaml,
    /// One name per line, as other commands take it
    Name,
}

/// The choice of a form.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub(crate) struct Output {
    /// The output format
    #[arg(short, long, value_name = "FORM", default_value = "table")]
    pub(crate) output: Format,
}

/// Data as JSON, with a line end.
pub(crate) fn json(data: &impl Serialize) -> Result<String, Failure> {
    written(serde_json::to_string_pretty(data))
}

/// Data as one line of JSON.
pub(crate) fn json_line(data: &impl Serialize) -> Result<String, Failure> {
    written(serde_json::to_string(data))
}

fn written(json: serde_json::Result<String>) -> Result<String, Failure> {
    match json {
        Ok(json) => Ok(printable_json(&json).into_owned() + "\n"),
        Err(error) => Err(Failure::failed(format!("cannot encode as JSON: {error}"))),
    }
}

/// Data as YAML, with a line end.
pub(crate) fn yaml(data: &impl Serialize) -> Result<String, Failure> {
    serde_saphyr::to_string(data)
        .map_err(|error| Failure::failed(format!("cannot encode as YAML: {error}")))
}

/// Texts as lines, each with its end, and each one line whatever is in it.
pub(crate) fn lines<T: AsRef<str>>(texts: impl IntoIterator<Item = T>) -> String {
    joined(texts.into_iter().map(|text| printable(text.as_ref()).into_owned()))
}

/// Lines that are printable, and perhaps coloured, each with its end.
pub(crate) fn joined<T: AsRef<str>>(texts: impl IntoIterator<Item = T>) -> String {
    let mut lines = String::new();
    for text in texts {
        lines.push_str(text.as_ref());
        lines.push('\n');
    }
    lines
}

/// Names and values as lines that line up; what has no value is passed over. A value of several
/// lines goes on below where it began.
pub(crate) fn named(values: Vec<(&str, String)>) -> String {
    let said = values.into_iter().filter(|(_, value)| !value.is_empty());
    joined(said.map(|(name, value)| {
        let gap = " ".repeat(NAME_COLUMNS + 1);
        let value = printable_lines(value.trim_end_matches(['\r', '\n']))
            .replace('\n', &format!("\n{gap}"));
        format!("{:<NAME_COLUMNS$} {value}", format!("{name}:"))
    }))
}

/// A text in one line of so many columns of a terminal, cut with an ellipsis.
pub(crate) fn short(text: &str, columns_max: usize) -> String {
    let line = printable(text);
    if line.width() <= columns_max {
        return line.into_owned();
    }
    let (mut cut, mut columns) = (String::new(), 1);
    for char in line.chars() {
        columns += char.width().unwrap_or_default();
        if columns > columns_max {
            break;
        }
        cut.push(char);
    }
    cut + "…"
}

/// A word as it is typed so that a shell leaves it as it is: `'n[1-4]'`.
pub(crate) fn quoted(word: impl ToString) -> String {
    let word = word.to_string();
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "/._-+@=,:".contains(char);
    if !word.is_empty() && word.chars().all(is_plain) {
        word
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_texts_are_cut_at_characters() {
        for (text, expected) in [
            ("", ""),
            ("äöüß", "äöüß"),
            ("äöüßx", "äöü…"),
            ("a\nb", "a\\nb"),
            ("ab\ncd", "ab\\…"),
            ("abcd", "abcd"),
            ("日本語", "日…"),
        ] {
            assert_eq!(short(text, 4), expected);
        }
    }

    #[test]
    fn what_a_shell_would_change_is_quoted() {
        for (word, expected) in [
            ("n1", "n1"),
            ("n[1-4],gw", "'n[1-4],gw'"),
            ("@rack=r1,role!=gw", "'@rack=r1,role!=gw'"),
            ("default/r1", "default/r1"),
            ("it's", r"'it'\''s'"),
            ("", "''"),
        ] {
            assert_eq!(quoted(word), expected);
        }
    }

    #[test]
    fn what_others_wrote_stays_in_its_place() {
        assert_eq!(lines(["a\nb", "\u{1b}[1mc"]), "a\\nb\n\\u001b[1mc\n");
        let said = named(vec![("error", "exit 1\nphase:     Converged\r\n".to_owned())]);
        assert_eq!(said, "error:     exit 1\n           phase:     Converged\n");
    }
}
