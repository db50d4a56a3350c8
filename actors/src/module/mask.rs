//! Replaces secrets in text that other people can read.

mod opened;

use std::ops::Range;

pub(super) use self::opened::Opened;

/// What stands in place of a secret.
const MARK: &str = "(secret)";
/// A shorter line of a secret is masked only as a whole word, and a shorter fragment not at all.
const FRAGMENT_BYTES_MIN: usize = 4;
const ENTITIES: [(char, &str); 6] = [
    ('&', "&amp;"),
    ('<', "&lt;"),
    ('>', "&gt;"),
    ('"', "&quot;"),
    ('\'', "&#x27;"),
    ('/', "&#x2f;"),
];

/// The strings by which a secret shows in text: each of its lines, also as the filters of
/// templates escape it.
pub fn patterns(secret: &str) -> Vec<String> {
    let has_lines = secret.trim().contains('\n');
    // The braces and bare keys of a configuration file are in many harmless messages too.
    let is_syntax = |line: &str| line.ends_with(':') || !line.contains(char::is_alphanumeric);
    let lines = secret.lines().map(str::trim).filter(|line| !line.is_empty());
    let mut all: Vec<_> = lines.filter(|it| !has_lines || !is_syntax(it)).flat_map(forms).collect();
    all.sort();
    all.dedup();
    all
}

fn forms(line: &str) -> [String; 7] {
    let quoted = serde_json::Value::from(line).to_string();
    let json = quoted[1..quoted.len() - 1].to_owned();
    let escape = |text: String, c: char| text.replace(c, &format!("\\u{:04x}", u32::from(c)));
    let html_safe = "<>&'".chars().fold(json.clone(), escape);
    let word = shlex::try_quote(line).unwrap_or(line.into()).into_owned();
    let html = ENTITIES.iter().fold(line.to_owned(), |text, (c, entity)| text.replace(*c, entity));
    let python = line.replace('\\', "\\\\").replace('\t', "\\t");
    [line.to_owned(), json, html_safe, word, html, python.replace('\'', "\\'"), python]
}

/// Masks the [`patterns`] of secrets. If `is_excerpt`, the text may begin or end within one.
pub fn mask<'a>(text: &mut String, patterns: impl Iterator<Item = &'a String>, is_excerpt: bool) {
    let mut ranges = Vec::new();
    for pattern in patterns {
        ranges.extend(occurrences(text, pattern));
        if is_excerpt {
            ranges.extend(cut_ends(text, pattern));
        }
    }
    if ranges.is_empty() {
        return;
    }
    // Masking twice changes nothing, even if a secret is part of the mark.
    ranges.extend(occurrences(text, MARK));
    ranges.sort_by_key(|range| range.start);
    let (mut masked, mut end) = (String::new(), 0);
    for range in ranges {
        if range.start >= end {
            masked.extend([&text[end..range.start], MARK]);
        }
        end = end.max(range.end);
    }
    text.replace_range(..end, &masked);
}

fn occurrences(text: &str, pattern: &str) -> impl Iterator<Item = Range<usize>> {
    let is_word = |range: &Range<usize>| {
        !text[..range.start].ends_with(char::is_alphanumeric)
            && !text[range.end..].starts_with(char::is_alphanumeric)
    };
    let all = text.match_indices(pattern).map(|(at, found)| at..at + found.len());
    all.filter(move |range| range.len() >= FRAGMENT_BYTES_MIN || is_word(range))
}

/// Where the text begins with the end of a pattern, ends with its start, or is all within it.
fn cut_ends(text: &str, pattern: &str) -> impl Iterator<Item = Range<usize>> {
    let cuts = || pattern.char_indices().map(|(at, _)| pattern.split_at(at));
    let head = cuts().find(|(_, end)| text.starts_with(end)).map(|(_, end)| 0..end.len());
    let tail = cuts().rfind(|(start, _)| text.ends_with(start));
    let tail = tail.map(|(start, _)| text.len() - start.len()..text.len());
    let whole = pattern.contains(text).then_some(0..text.len());
    [head, tail, whole].into_iter().flatten().filter(|range| range.len() >= FRAGMENT_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_masked_in_each_form_and_other_words_stay() {
        let secrets = ["x", "secret", "p\"a&ss\n", "abcdef", "defghi", "{\nuser:\n  key: 1234\n}"];
        let all: Vec<String> = secrets.into_iter().flat_map(patterns).collect();
        for (text, expected) in [
            ("exit x", "exit (secret)"),
            ("a secret, (secret)", "a (secret), (secret)"),
            (r#"p"a&ss p\"a&ss p\"a\u0026ss"#, "(secret) (secret) (secret)"),
            ("p&quot;a&amp;ss", "(secret)"),
            ("<abcdefghi>", "<(secret)>"),
            ("no such user: {key: 1234}", "no such user: {(secret)}"),
        ] {
            let mut masked = text.to_owned();
            mask(&mut masked, all.iter(), false);
            assert_eq!(masked, expected);
        }
    }
}
