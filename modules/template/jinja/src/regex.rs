//! Python's regular expressions, on bytes. What the library would read differently is translated or
//! refused.

pub use regex::bytes::Regex;
use regex::bytes::{Captures, RegexBuilder};

use crate::{
    error::{Error, Result, fail, unsupported},
    value::{TEXT_BYTES_MAX, check_size},
};

/// The largest compiled expression, in bytes.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// Compiles an expression. Its `$` does not match before a last line break, as Python's does.
pub fn compile(pattern: &str) -> Result<Regex> {
    compile_with(pattern, "$")
}

/// Compiles an expression for single lines with their line breaks, before which `$` matches too.
pub fn compile_for_lines(pattern: &str) -> Result<Regex> {
    compile_with(pattern, "(?m:$)")
}

/// `end` is what `$` becomes.
fn compile_with(pattern: &str, end: &str) -> Result<Regex> {
    build(&translate(pattern, end)?).or_else(|error| {
        let error = error.to_string();
        let cause = error.rsplit("error: ").next().unwrap_or_default();
        fail(format!("Kraken cannot use the regular expression {pattern:?}: {cause}"))
    })
}

/// Whether a text begins with the rest of a repetition such as `{2,3}`.
fn is_repetition(rest: &str) -> bool {
    rest.split_once('}').is_some_and(|(counts, _)| {
        !counts.is_empty()
            && counts.matches(',').count() <= 1
            && counts.chars().all(|c| c.is_ascii_digit() || c == ',')
    })
}

/// Refuses to repeat what can be empty, because Python rejects that or captures something else.
/// `groups` has the positions in `out` of the groups that are open.
fn check_repetition(c: char, rest: &str, out: &str, groups: &mut Vec<usize>) -> Result<()> {
    let is_repeated =
        rest.starts_with(['*', '+']) || rest.strip_prefix('{').is_some_and(is_repetition);
    let can_be_empty =
        |start: usize| build(&format!("{})", &out[start..])).is_ok_and(|it| it.is_match(b""));
    let is_refused = match c {
        '(' => {
            groups.push(out.len());
            false
        }
        ')' => groups.pop().is_some_and(|it| is_repeated && can_be_empty(it)),
        '^' | '$' => is_repeated || rest.starts_with('?'),
        _ => false,
    };
    if is_refused {
        unsupported("repeating a part of a regular expression that can be empty")
    } else {
        Ok(())
    }
}

fn build(translated: &str) -> std::result::Result<Regex, regex::Error> {
    RegexBuilder::new(translated).unicode(false).size_limit(COMPILED_BYTES_MAX).build()
}

fn translate(pattern: &str, end: &str) -> Result<String> {
    let (mut out, mut chars) = (String::new(), pattern.chars());
    // The length of `out` where the open class has its first member.
    let (mut class, mut is_repeated, mut is_counting) = (None, false, false);
    let mut groups = Vec::new();
    while let Some(c) = chars.next() {
        let (rest, was_repeated) = (chars.as_str(), std::mem::take(&mut is_repeated));
        if class.is_none() {
            check_repetition(c, rest, &out, &mut groups)?;
        }
        match (c, class) {
            ('\\', _) => match chars.next() {
                Some('A' | 'b' | 'B' | 'Z') if chars.as_str().starts_with(['*', '+', '?', '{']) => {
                    return fail("a position cannot be repeated");
                }
                Some('Z') => out.push_str("\\z"),
                Some(c) if !c.is_ascii_alphanumeric() => {
                    out.push_str(&regex::escape(&c.to_string()));
                }
                Some(c) if "AbBdDsSwWafnrtvx".contains(c) => out.extend(['\\', c]),
                _ => {
                    return unsupported(format!("an escape in the regular expression {pattern:?}"));
                }
            },
            ('$', None) => out.push_str(end),
            ('[', None) => {
                out.push(c);
                out.extend(rest.starts_with('^').then(|| chars.next()).flatten());
                class = Some(out.len());
            }
            (']', Some(first)) if first < out.len() => {
                out.push(c);
                class = None;
            }
            ('-', Some(_)) if rest.starts_with('-') => {
                return unsupported(format!("-- in the regular expression {pattern:?}"));
            }
            ('[' | ']' | '&' | '~', Some(_)) => out.extend(['\\', c]),
            ('{', None) if is_repetition(rest) => {
                if was_repeated {
                    return fail("a repetition cannot be repeated");
                }
                out.push_str(if rest.starts_with(',') { "{0" } else { "{" });
                is_counting = true;
            }
            ('{' | '}', None) if !is_counting => out.extend(['\\', c]),
            ('+' | '*', None) if was_repeated => {
                return unsupported("a repetition of a repetition");
            }
            _ => {
                (is_repeated, is_counting) =
                    (class.is_none() && "*+?}".contains(c), is_counting && c != '}');
                out.push(c);
            }
        }
    }
    Ok(out)
}

/// An expression together with the string that it searches.
pub(crate) struct Search<'a> {
    regex: Regex,
    pattern: &'a str,
    text: &'a str,
}

impl<'a> Search<'a> {
    pub(crate) fn new(
        pattern: &'a str,
        text: &'a str,
        [ignores_case, is_multiline]: [bool; 2],
    ) -> Result<Self> {
        if !pattern.is_ascii() || !text.is_ascii() {
            return unsupported("regular expressions on other characters than ASCII");
        }
        if text.is_empty() && pattern.contains("\\B") {
            return unsupported("\\B on an empty string");
        }
        let has_lines = is_multiline || pattern.starts_with("(?m)");
        // In a single line, `$` matches where it does in a string of many lines.
        let is_one_line = text.find('\n').is_some_and(|at| at + 1 == text.len());
        if text.ends_with('\n')
            && !has_lines
            && !is_one_line
            && pattern.replace("\\$", "").contains('$')
        {
            return unsupported("$ on several lines that end with a line break; add `| trim`");
        }
        let flags = [(ignores_case, "(?i)"), (is_multiline, "(?m)"), (true, pattern)];
        let whole: String = flags.into_iter().filter(|it| it.0).map(|it| it.1).collect();
        Ok(Self {
            regex: compile_with(&whole, if is_one_line { "(?m:$)" } else { "$" })?,
            pattern,
            text,
        })
    }

    pub(crate) fn first(&self) -> Option<Captures<'a>> {
        self.regex.captures(self.text.as_bytes())
    }

    /// All matches. Unlike the library, Python also finds an empty one right after another.
    pub(crate) fn all(&self) -> Result<Vec<Captures<'a>>> {
        let (mut all, mut from) = (Vec::new(), 0);
        while from <= self.text.len()
            && let Some(found) = self.regex.captures_at(self.text.as_bytes(), from)
        {
            let whole = found.get_match();
            let may_grow = whole.end() < self.text.len()
                && ["|", "*?", "??", "}?"].iter().any(|it| self.pattern.contains(it));
            if whole.is_empty() && may_grow {
                return unsupported("an empty match of an expression with alternatives");
            }
            from = whole.end() + usize::from(whole.is_empty());
            all.push(found);
        }
        Ok(all)
    }

    /// A group by its number or its name; `None` if it took no part in the match.
    pub(crate) fn group(&self, found: &Captures<'_>, name: &str) -> Result<Option<&'a str>> {
        let named = || self.regex.capture_names().position(|it| it == Some(name));
        let index = name.parse().ok().or_else(named).filter(|it| *it < found.len());
        let index = index.ok_or_else(|| Error::new(format!("there is no group {name}")))?;
        Ok(found.get(index).map(|it| &self.text[it.range()]))
    }

    pub(crate) fn replace(&self, replacement: &str, most: usize) -> Result<String> {
        let (mut out, mut done) = (String::new(), 0);
        for found in self.all()?.iter().take(most) {
            out.push_str(&self.text[done..found.get_match().start()]);
            self.expand(replacement, found, &mut out)?;
            check_size(out.len(), TEXT_BYTES_MAX)?;
            done = found.get_match().end();
        }
        Ok(out + &self.text[done..])
    }

    fn expand(&self, mut rest: &str, found: &Captures<'_>, out: &mut String) -> Result<()> {
        while let Some((before, after)) = rest.split_once('\\') {
            out.push_str(before);
            let digits = after.bytes().take_while(u8::is_ascii_digit).count();
            let group = match after.strip_prefix("g<") {
                Some(named) => named.split_once('>'),
                None => (matches!(digits, 1 | 2) && !after.starts_with('0'))
                    .then(|| after.split_at(digits)),
            };
            let mut chars = after.chars();
            match (group, chars.next()) {
                (Some((name, _)), _) => out.push_str(self.group(found, name)?.unwrap_or_default()),
                (_, Some('n')) => out.push('\n'),
                (_, Some('t')) => out.push('\t'),
                (_, Some('r')) => out.push('\r'),
                (_, Some('\\')) => out.push('\\'),
                (_, Some(c)) if !c.is_ascii_alphanumeric() => out.extend(['\\', c]),
                _ => return unsupported("this escape in a replacement"),
            }
            rest = group.map_or(chars.as_str(), |it| it.1);
        }
        out.push_str(rest);
        Ok(())
    }
}
