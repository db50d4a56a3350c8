//! Splits a template into tokens, and applies its white space rules.

use crate::{
    error::{Error, Result, fail, unsupported},
    syntax::{Origin, Syntax},
};

/// Longer ones come first.
const OPERATORS: [&str; 25] = [
    "**", "//", "==", "!=", "<=", ">=", "+", "-", "*", "/", "%", "~", "<", ">", "=", ".", ":", "|",
    ",", "(", ")", "[", "]", "{", "}",
];

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Token {
    Text(String),
    /// `{{`
    Print,
    /// `{%`
    Tag,
    /// The end of either.
    Close,
    Name(String),
    Str(String),
    Int(i64),
    Float(f64),
    Operator(&'static str),
    End,
}

/// Whether Python counts a character as white space.
pub(crate) fn is_space(c: char) -> bool {
    c.is_whitespace() || ('\x1c'..='\x1f').contains(&c)
}

struct Lexer<'a> {
    syntax: &'a Syntax,
    rest: &'a str,
    line: usize,
    is_at_line_start: bool,
    tokens: Vec<(Token, usize)>,
}

/// The tokens of a template, each with its line.
pub(crate) fn template(source: &str, syntax: &Syntax) -> Result<Vec<(Token, usize)>> {
    let source = source.replace("\r\n", "\n").replace('\r', "\n");
    let short = source.strip_suffix('\n').filter(|_| !syntax.keep_trailing_newline);
    Lexer::run(short.unwrap_or(&source), syntax, Lexer::template)
}

/// The tokens of an expression without braces.
pub(crate) fn expression(source: &str) -> Result<Vec<(Token, usize)>> {
    Lexer::run(source, &Syntax::new(Origin::File), |it| it.code(None, false))
}

impl<'a> Lexer<'a> {
    fn run(
        rest: &'a str,
        syntax: &'a Syntax,
        read: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<Vec<(Token, usize)>> {
        let line = syntax.first_line;
        let mut lexer = Self { syntax, rest, line, is_at_line_start: true, tokens: Vec::new() };
        read(&mut lexer).map_err(|it| it.at(lexer.line))?;
        lexer.push(Token::End);
        Ok(lexer.tokens)
    }

    fn push(&mut self, token: Token) {
        self.tokens.push((token, self.line));
    }

    fn advance(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.line += taken.matches('\n').count();
        if !taken.is_empty() {
            self.is_at_line_start = taken.ends_with('\n');
        }
        self.rest = rest;
        taken
    }

    fn skip_space(&mut self) {
        self.advance(self.rest.len() - self.rest.trim_start_matches(is_space).len());
    }

    fn template(&mut self) -> Result<()> {
        let Syntax { variable, block, comment, .. } = self.syntax;
        loop {
            let found = self.rest.char_indices().find_map(|(at, _)| {
                let kinds = [variable, block, comment].into_iter();
                let kinds = kinds.filter(|it| self.rest[at..].starts_with(&it[0]));
                Some((at, kinds.max_by_key(|it| it[0].len())?))
            });
            let Some((at, kind)) = found else {
                self.text(self.rest.len(), "", false);
                return Ok(());
            };
            self.text(at, &kind[0], kind != variable);
            if kind == comment {
                self.comment()?;
            } else if kind == variable {
                self.push(Token::Print);
                self.code(Some(&kind[1]), false)?;
            } else if !self.raw()? {
                self.push(Token::Tag);
                self.code(Some(&kind[1]), true)?;
            }
        }
    }

    /// Takes the text before a delimiter, the delimiter, and its sign.
    fn text(&mut self, bytes: usize, delimiter: &str, is_block: bool) {
        let (whole, after) = (&self.rest[..bytes], &self.rest[bytes + delimiter.len()..]);
        let sign = after.chars().next().filter(|it| matches!(it, '-' | '+'));
        let start = whole.rfind('\n').map_or(0, |it| it + 1);
        let is_indent =
            (start > 0 || self.is_at_line_start) && whole[start..].chars().all(is_space);
        let text = match sign {
            Some('-') => whole.trim_end_matches(is_space),
            None if is_block && self.syntax.lstrip_blocks && is_indent => &whole[..start],
            _ => whole,
        };
        if !text.is_empty() {
            self.push(Token::Text(text.replace('\n', &self.syntax.newline)));
        }
        self.advance(bytes + delimiter.len() + usize::from(sign.is_some()));
    }

    /// Takes the end of a tag if it comes next, with the white space that it removes.
    fn close(&mut self, end: &str, is_block: bool) -> bool {
        let has = |sign| self.rest.strip_prefix(sign).is_some_and(|it: &str| it.starts_with(end));
        if has("-") {
            self.advance(1 + end.len());
            self.skip_space();
        } else if has("+") && is_block {
            self.advance(1 + end.len());
        } else if has("") {
            let trims = is_block && self.syntax.trim_blocks;
            self.advance(
                end.len() + usize::from(trims && self.rest[end.len()..].starts_with('\n')),
            );
        } else {
            return false;
        }
        true
    }

    fn comment(&mut self) -> Result<()> {
        let end = &self.syntax.comment[1];
        let at = self.rest.find(end).ok_or_else(|| Error::new("the comment has no end"))?;
        self.advance(at - usize::from(self.rest[..at].ends_with(['-', '+'])));
        self.close(end, true);
        Ok(())
    }

    /// Takes a `raw` block, if the tag that has begun is one.
    fn raw(&mut self) -> Result<bool> {
        let [start, end] = &self.syntax.block;
        let after = |text: &'a str, word: &str| {
            let rest = text.trim_start_matches(is_space).strip_prefix(word)?;
            let rest = rest.trim_start_matches(is_space);
            rest.strip_prefix(['-', '+']).unwrap_or(rest).starts_with(end).then_some(rest)
        };
        let Some(rest) = after(self.rest, "raw") else { return Ok(false) };
        self.advance(self.rest.len() - rest.len());
        if !self.close(end, false) {
            return fail("raw cannot end with +");
        }
        let whole = self.rest;
        let last = whole.match_indices(start).find_map(|(at, _)| {
            let tag = &whole[at + start.len()..];
            Some((at, after(tag.strip_prefix(['-', '+']).unwrap_or(tag), "endraw")?))
        });
        let (at, rest) = last.ok_or_else(|| Error::new("raw has no endraw"))?;
        self.text(at, start, true);
        self.advance(self.rest.len() - rest.len());
        Ok(self.close(end, true))
    }

    fn code(&mut self, end: Option<&str>, is_block: bool) -> Result<()> {
        let has_escapes = is_block || self.syntax.origin == Origin::File;
        let mut depth = 0_usize;
        loop {
            self.skip_space();
            let line = self.line;
            if end.is_some_and(|it| depth == 0 && self.close(it, is_block)) {
                self.tokens.push((Token::Close, line));
                return Ok(());
            }
            let token = match self.rest.chars().next() {
                None => return end.map_or(Ok(()), |it| fail(format!("{it} is missing"))),
                Some(quote @ ('"' | '\'')) => self.string(quote, has_escapes)?,
                Some('0'..='9') => self.number()?,
                Some(c) if c.is_alphabetic() || c == '_' => {
                    let bytes = self.rest.find(|c: char| !c.is_alphanumeric() && c != '_');
                    Token::Name(self.advance(bytes.unwrap_or(self.rest.len())).to_owned())
                }
                Some(c) => {
                    let found = OPERATORS.into_iter().find(|it| self.rest.starts_with(it));
                    let operator = found.ok_or_else(|| Error::new(format!("unexpected {c:?}")))?;
                    depth += usize::from("([{".contains(c));
                    depth = depth.saturating_sub(usize::from(")]}".contains(c)));
                    self.advance(operator.len());
                    Token::Operator(operator)
                }
            };
            self.tokens.push((token, line));
        }
    }

    fn string(&mut self, quote: char, has_escapes: bool) -> Result<Token> {
        let mut is_escaped = false;
        let last = self.rest[1..].find(|c| {
            let ends = c == quote && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            ends
        });
        let last = last.ok_or_else(|| Error::new("the string has no end"))?;
        let typed = self.advance(last + 2)[1..=last].replace('\n', &self.syntax.newline);

        Ok(Token::Str(if has_escapes { unescape(&typed)? } else { typed }))
    }

    fn number(&mut self) -> Result<Token> {
        let rest = self.rest;
        let digits = |from: usize, radix| {
            let run = rest[from..].find(|c: char| !c.is_digit(radix) && c != '_');
            from + run.unwrap_or(rest.len() - from)
        };
        let is_digit = |at: usize| rest.as_bytes().get(at).is_some_and(u8::is_ascii_digit);
        let prefixes = [("0x", 16), ("0o", 8), ("0b", 2)].into_iter();
        let mut prefixes = prefixes.filter(|it| rest.starts_with(it.0));
        let (from, radix) = prefixes.next().map_or((0, 10), |it| (2, it.1));
        let whole = digits(from, radix);
        let mut end = whole;
        // In `items.0.1`, the numbers are indexes.
        if radix == 10 && self.tokens.last().is_none_or(|it| it.0 != Token::Operator(".")) {
            if rest[end..].starts_with('.') && is_digit(end + 1) {
                end = digits(end + 1, 10);
            }
            if rest[end..].starts_with(['e', 'E']) {
                let first = end + 1 + usize::from(rest[end + 1..].starts_with(['+', '-']));
                end = if is_digit(first) { digits(first, 10) } else { end };
            }
        }
        let typed = &self.advance(end)[from..];
        if typed.ends_with('_') || ["__", "_.", "_e", "_E"].iter().any(|it| typed.contains(it)) {
            return fail(format!("cannot read the number {typed}"));
        }
        let typed = typed.replace('_', "");
        let token = if end == whole {
            let is_octal = radix == 10 && typed.starts_with('0') && typed.contains(|c| c != '0');
            i64::from_str_radix(&typed, radix).ok().filter(|_| !is_octal).map(Token::Int)
        } else {
            typed.parse().ok().map(Token::Float)
        };
        token.ok_or_else(|| Error::new(format!("cannot read the number {typed}")))
    }
}

/// Reads the escapes of a Python string. An unknown one keeps its backslash.
fn unescape(typed: &str) -> Result<String> {
    let (mut text, mut rest) = (String::new(), typed);
    while let Some((before, after)) = rest.split_once('\\') {
        text.push_str(before);
        let letter = after.chars().next().unwrap_or('\\');
        rest = after.get(letter.len_utf8()..).unwrap_or_default();
        let (digits, radix) = match letter {
            '0'..='7' => {
                (after.bytes().take(3).take_while(|it| matches!(it, b'0'..=b'7')).count(), 8)
            }
            'x' => (2, 16),
            'u' => (4, 16),
            'U' => (8, 16),
            '\n' => continue,
            _ if letter == 'N' || !letter.is_ascii() => return unsupported(format!("\\{letter}")),
            _ => {
                let known = "\\'\"abfnrtv".chars().zip("\\'\"\x07\x08\x0c\n\r\t\x0b".chars());
                match known.into_iter().find(|it| it.0 == letter) {
                    Some((_, meant)) => text.push(meant),
                    None => text.extend(['\\', letter]),
                }
                continue;
            }
        };
        let from = if radix == 8 { after } else { rest };
        let code = from.get(..digits).and_then(|it| u32::from_str_radix(it, radix).ok());
        text.push(code.and_then(char::from_u32).ok_or_else(|| Error::new("invalid escape"))?);
        rest = &from[digits..];
    }
    Ok(text + rest)
}
