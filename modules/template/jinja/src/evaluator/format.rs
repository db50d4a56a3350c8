//! The common forms of Python's `%` and `str.format`. Other forms are refused.

use crate::{
    arguments::Arguments,
    error::{Error, Result, fail, unsupported},
    evaluator::filters::numbers::truncate,
    value::{TEXT_BYTES_MAX, Value, check_size},
};

/// The largest width or precision.
const WIDTH_MAX: usize = 10_000;

#[derive(Default)]
struct Spec {
    fill: Option<char>,
    /// `<`, `>` or `^`.
    align: Option<char>,
    has_plus: bool,
    has_zeros: bool,
    width: usize,
    precision: Option<usize>,
}

fn take(rest: &mut &str, c: char) -> bool {
    rest.strip_prefix(c).map(|after| *rest = after).is_some()
}

fn count(rest: &mut &str) -> Result<usize> {
    let after = rest.trim_start_matches(|c: char| c.is_ascii_digit());
    let digits = std::mem::replace(rest, after).strip_suffix(after).unwrap_or_default();
    let count = if digits.is_empty() { 0 } else { digits.parse().unwrap_or(usize::MAX) };
    check_size(count, WIDTH_MAX).map(|()| count)
}

/// Fills a string up to a width. `left` says how much of the filling comes first.
pub(crate) fn pad(text: &str, width: usize, fill: char, left: impl Fn(usize) -> usize) -> String {
    let missing = width.saturating_sub(text.chars().count());
    let filling = |count| std::iter::repeat_n(fill, count);
    filling(left(missing)).chain(text.chars()).chain(filling(missing - left(missing))).collect()
}

impl Spec {
    /// Reads the sign, the width and the precision.
    fn read(mut self, rest: &mut &str) -> Result<Self> {
        self.has_plus = take(rest, '+');
        self.has_zeros = take(rest, '0');
        self.width = count(rest)?;
        self.precision = take(rest, '.').then(|| count(rest)).transpose()?;
        Ok(self)
    }

    fn text(&self, text: &str, align: char) -> String {
        let text: String = text.chars().take(self.precision.unwrap_or(usize::MAX)).collect();
        self.pad(&text, align)
    }

    fn pad(&self, text: &str, align: char) -> String {
        pad(text, self.width, self.fill.unwrap_or(' '), |missing| {
            match self.align.unwrap_or(align) {
                '<' => 0,
                '^' => missing / 2,
                _ => missing,
            }
        })
    }

    fn number(&self, kind: char, value: &Value) -> Result<String> {
        let whole = || value.as_int().map(i64::unsigned_abs);
        let digits = match (kind, self.precision) {
            ('d' | 'i', None) => whole()?.to_string(),
            ('x', None) => format!("{:x}", whole()?),
            ('X', None) => format!("{:X}", whole()?),
            ('o', None) => format!("{:o}", whole()?),
            ('f', precision) if value.as_float()?.is_finite() => {
                format!("{:.*}", precision.unwrap_or(6), value.as_float()?.abs())
            }
            _ => return unsupported(format!("the format {kind:?} in this form")),
        };
        let plus = if self.has_plus { "+" } else { "" };
        let sign = if value.as_float()?.is_sign_negative() { "-" } else { plus };
        if self.has_zeros && self.align.is_none() {
            let width = self.width.saturating_sub(sign.len());
            return Ok([sign, &pad(&digits, width, '0', |all| all)].concat());
        }
        Ok(self.pad(&[sign, &digits].concat(), '>'))
    }
}

/// `pattern % values`.
pub(crate) fn percent(pattern: &str, values: &Value) -> Result<String> {
    let all = if let Value::Tuple(all) | Value::Group(all) = values {
        all.to_vec()
    } else {
        vec![values.clone()]
    };
    let (mut unused, mut out, mut rest) = (all.into_iter(), String::new(), pattern);
    while let Some((before, after)) = rest.split_once('%') {
        out.push_str(before);
        rest = after;
        if take(&mut rest, '%') {
            out.push('%');
            continue;
        }
        let value = match rest.strip_prefix('(').and_then(|it| it.split_once(')')) {
            Some((key, after)) => {
                (rest, _) = (after, unused.next());
                values.to_map()?.get(&key.into())?
            }
            None => unused.next(),
        };
        let value = value.ok_or_else(|| Error::new("the format has more fields than values"))?;
        let align = take(&mut rest, '-').then_some('<');
        let spec = Spec { align, ..Spec::default() }.read(&mut rest)?;
        let kind = rest.chars().next().ok_or_else(|| Error::new("the format ends with %"))?;
        rest = &rest[kind.len_utf8()..];
        out.push_str(&match (kind, &value) {
            ('s', _) => spec.text(&value.text()?, '>'),
            ('r', _) => spec.text(&value.repr()?, '>'),
            ('d' | 'i', Value::Float(number)) => spec.number(kind, &truncate(*number)?)?,
            _ => spec.number(kind, &value)?,
        });
        check_size(out.len(), TEXT_BYTES_MAX)?;
    }
    if unused.next().is_some() {
        return fail("the format has fewer fields than values");
    }
    Ok(out + rest)
}

/// `pattern.format(..)`.
pub(crate) fn braces(pattern: &str, arguments: &Arguments) -> Result<String> {
    let (mut unused, mut out, mut rest) = (arguments.positional.iter(), String::new(), pattern);
    let mut is_numbered = None;
    while let Some(at) = rest.find(['{', '}']) {
        let brace = &rest[at..=at];
        out.push_str(&rest[..at]);
        rest = &rest[at + 1..];
        if let Some(after) = rest.strip_prefix(brace) {
            out.push_str(brace);
            rest = after;
            continue;
        }
        let found = rest.split_once('}').filter(|_| brace == "{");
        let (field, after) = found.ok_or_else(|| Error::new("the format has a single brace"))?;
        let (name, spec) = field.split_once(':').unwrap_or((field, ""));
        if name.bytes().all(|it| it.is_ascii_digit())
            && *is_numbered.get_or_insert(!name.is_empty()) == name.is_empty()
        {
            return fail("the format has fields with and without numbers");
        }
        let value = match name.parse::<usize>() {
            _ if name.is_empty() => unused.next(),
            Ok(index) => arguments.positional.get(index),
            Err(_) => arguments.named.iter().find(|it| it.0 == name).map(|it| &it.1),
        };
        let Some(value) = value else { return fail(format!("no value is given for {{{name}}}")) };
        out.push_str(&if spec.is_empty() { value.text()? } else { field_of(spec, value)? });
        check_size(out.len(), TEXT_BYTES_MAX)?;
        rest = after;
    }
    Ok(out + rest)
}

fn field_of(typed: &str, value: &Value) -> Result<String> {
    let (mut rest, mut spec) = (typed, Spec::default());
    if let Some((at, align)) = typed.char_indices().take(2).filter(|it| "<>^".contains(it.1)).last()
    {
        (spec.fill, spec.align) = (typed[..at].chars().next(), Some(align));
        rest = &typed[at + 1..];
    }
    let spec = spec.read(&mut rest)?;
    match (rest.parse::<char>(), value) {
        _ if spec.has_zeros && spec.align.is_some() => {}
        (_, Value::Str(text)) if matches!(rest, "" | "s") && !spec.has_zeros && !spec.has_plus => {
            return Ok(spec.text(text, '<'));
        }
        (_, Value::Int(_)) if rest.is_empty() => return spec.number('d', value),
        (Ok(kind), Value::Int(_) | Value::Float(_)) if kind != 'i' => {
            return spec.number(kind, value);
        }
        _ => {}
    }
    unsupported(format!("the format {typed:?} for a {}", value.valid()?.type_name()))
}
