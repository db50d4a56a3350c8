//! What others have written, as a terminal may show it: no text may colour, move, hide or turn
//! round what stands beside it. Such characters are shown as JSON writes them: `\r`, `\u001b`,
//! `\u202e`.

use std::{borrow::Cow, fmt::Write as _};

/// Characters of a line of a message; one that is longer is cut in its middle.
const MESSAGE_CHARS_MAX: usize = 2_000;
/// Characters of a line that is cut which are kept at its end, where the remedy stands.
const MESSAGE_CHARS_LAST: usize = 500;

/// A text in one line, with nothing in it that a terminal would obey.
pub(crate) fn printable(text: &str) -> Cow<'_, str> {
    replaced(text, is_obeyed)
}

/// Text of several lines, each of them printable.
pub(crate) fn printable_lines(text: &str) -> Cow<'_, str> {
    replaced(text, |char| char != '\n' && is_obeyed(char))
}

/// A message for people: printable lines, none of them endless.
pub(crate) fn message(text: &str) -> String {
    let lines: Vec<Cow<'_, str>> = text.split('\n').map(cut).collect();
    printable_lines(&lines.join("\n")).into_owned()
}

/// The last word on whatever is printed: control characters other than ends of lines and tabs are
/// written out, also where somebody forgot to. Colours are let pass where there are any.
pub(crate) fn guarded(text: &str, has_colour: bool) -> Cow<'_, str> {
    let is_wrong = |char: char| char.is_control() && !matches!(char, '\n' | '\t');
    if !has_colour {
        return replaced(text, is_wrong);
    }
    let mut parts = text.split('\u{1b}');
    let mut whole = replaced(parts.next().unwrap_or_default(), is_wrong).into_owned();
    for part in parts {
        whole.push_str(if is_colour(part) { "\u{1b}" } else { "\\u001b" });
        whole.push_str(&replaced(part, is_wrong));
    }
    Cow::Owned(whole)
}

/// JSON whose texts hold the same and are printable, too.
pub(crate) fn printable_json(json: &str) -> Cow<'_, str> {
    // What is not ASCII stands within texts, and DEL does too.
    replaced(json, |char| char >= '\u{7f}' && is_obeyed(char))
}

/// Whether a terminal takes a character for an order, or shows nothing of it.
fn is_obeyed(char: char) -> bool {
    char.is_control()
        || matches!(char,
            // Soft hyphens, marks of direction and their like. What joins letters and signs stays.
            '\u{ad}' | '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}')
}

/// Whether what follows an escape character chooses a colour.
fn is_colour(after: &str) -> bool {
    let is_number = |char: char| char.is_ascii_digit() || char == ';';
    let chosen = after.strip_prefix('[').map(|chosen| chosen.trim_start_matches(is_number));
    chosen.is_some_and(|rest| rest.starts_with('m'))
}

/// A text with some of its characters as JSON writes them.
fn replaced(text: &str, is_wrong: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(&is_wrong) {
        return Cow::Borrowed(text);
    }
    let mut whole = String::with_capacity(text.len() + 8);
    for char in text.chars() {
        match char {
            char if !is_wrong(char) => whole.push(char),
            '\n' => whole.push_str("\\n"),
            '\r' => whole.push_str("\\r"),
            '\t' => whole.push_str("\\t"),
            // Writing to a text does not fail.
            char => drop(write!(whole, "\\u{:04x}", u32::from(char))),
        }
    }
    Cow::Owned(whole)
}

/// A line that is no longer than people read, with how much of it is left out.
fn cut(line: &str) -> Cow<'_, str> {
    let count = line.chars().count();
    if count <= MESSAGE_CHARS_MAX {
        return Cow::Borrowed(line);
    }
    let place = |nth: usize| line.char_indices().nth(nth).map_or(line.len(), |(at, _)| at);
    let first = MESSAGE_CHARS_MAX - MESSAGE_CHARS_LAST;
    let (head, tail) = (&line[..place(first)], &line[place(count - MESSAGE_CHARS_LAST)..]);
    Cow::Owned(format!("{head}… ({} characters left out) …{tail}", count - MESSAGE_CHARS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_terminal_would_obey_is_written_out() {
        for (text, expected) in [
            ("", ""),
            (
                "Köln 日本 \u{1f468}\u{200d}\u{1f680} می\u{200c}خواهم",
                "Köln 日本 \u{1f468}\u{200d}\u{1f680} می\u{200c}خواهم",
            ),
            ("\u{1b}[31mred", "\\u001b[31mred"),
            ("secret\rharmless", "secret\\rharmless"),
            ("a\nb\tc\u{8}\u{7}", "a\\nb\\tc\\u0008\\u0007"),
            ("\u{9b}31m\u{7f}\u{0}", "\\u009b31m\\u007f\\u0000"),
            ("abc\u{202e}cba\u{2066}\u{feff}", "abc\\u202ecba\\u2066\\ufeff"),
            ("C:\\new", "C:\\new"),
        ] {
            assert_eq!(printable(text), expected);
            assert_eq!(printable(&printable(text)), expected, "twice");
        }
        assert_eq!(printable_lines("a\r\nb\n"), "a\\r\nb\n");
    }

    #[test]
    fn only_colours_pass_the_last_word_and_only_where_there_are_any() {
        let text = "\u{1b}[1mn1\u{1b}[0m\t\u{1b}[38;5;9mx\u{1b}[39m\n";
        assert_eq!(guarded(text, true), text);
        assert!(!guarded(text, false).contains('\u{1b}'));
        for wrong in ["\u{1b}[2J", "\u{1b}]0;title\u{7}", "\u{1b}", "a\rb", "\u{9b}2J", "\u{1b}[31"]
        {
            let shown = guarded(wrong, true);
            assert!(!shown.contains(char::is_control), "{wrong:?}: {shown:?}");
        }
    }

    #[test]
    fn json_is_the_same_data() {
        let texts = ["\u{202e}\u{7f}\u{9b}\u{feff}", "ä\r\n\u{1b}\\u202e"];
        let json = serde_json::to_string(&texts).unwrap();
        let shown = printable_json(&json);
        assert_eq!(serde_json::from_str::<Vec<String>>(&shown).unwrap(), texts);
        assert_eq!(shown, printable(&shown));
    }

    #[test]
    fn an_endless_value_does_not_hide_what_is_said_of_it() {
        let told =
            message(&format!("name: \"{}\" is no name; write n1\nhint", "é".repeat(1 << 20)));
        assert!(told.starts_with("name: \"éé") && told.ends_with("\" is no name; write n1\nhint"));
        assert!(told.contains("é… (1046605 characters left out) …é"));
        assert!(told.chars().count() < MESSAGE_CHARS_MAX + 100);
        let whole = "x".repeat(MESSAGE_CHARS_MAX);
        assert_eq!(message(&whole), whole);
    }
}
