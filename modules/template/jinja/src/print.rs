//! Prints values as Python's `str` and `repr` do.

use std::fmt::Write as _;

use crate::{
    error::{Result, unsupported},
    value::{TEXT_BYTES_MAX, Value, check_size},
};

pub(crate) fn float(number: f64) -> String {
    if !number.is_finite() {
        return number.to_string().to_lowercase();
    }
    let scientific = format!("{number:e}");
    let (digits, exponent) = scientific.split_once('e').unwrap_or_default();
    match exponent.parse::<i32>().unwrap_or_default() {
        -4..16 if number.fract() == 0.0 => format!("{number}.0"),
        -4..16 => number.to_string(),
        exponent => format!("{digits}e{exponent:+03}"),
    }
}

fn quote(text: &str, out: &mut String) -> Result<()> {
    let quote = if text.contains('\'') && !text.contains('"') { '"' } else { '\'' };
    out.push(quote);
    for c in text.chars() {
        match c {
            '\n' | '\r' | '\t' | '\\' => out.extend(c.escape_default()),
            '"' | '\'' => out.extend((c == quote).then_some('\\').into_iter().chain([c])),
            _ if c.is_control() => write!(out, "\\x{:02x}", u32::from(c)).unwrap_or_default(),
            _ if c.escape_debug().len() == 1 => out.push(c),
            _ => return unsupported(format!("printing {c:?} within a list or a map")),
        }
    }
    out.push(quote);
    Ok(())
}

impl Value {
    /// Python's `str`.
    pub(crate) fn text(&self) -> Result<String> {
        match self {
            Self::Str(text) | Self::Markup(text) => Ok(text.to_string()),
            Self::Blank => Ok(String::new()),
            _ => self.repr(),
        }
    }

    pub(crate) fn repr(&self) -> Result<String> {
        let mut out = String::new();
        self.check_depth(0)?;
        self.write(&mut out).map(|()| out)
    }

    fn write(&self, out: &mut String) -> Result<()> {
        match self.valid()? {
            Self::None => out.push_str("None"),
            Self::Bool(truth) => out.push_str(if *truth { "True" } else { "False" }),
            Self::Int(number) => out.push_str(&number.to_string()),
            Self::Float(number) => out.push_str(&float(*number)),
            Self::Str(text) => quote(text, out)?,
            Self::List(items) => write_all(&items.borrow(), ["[", "]"], out, Self::write)?,
            Self::Tuple(items) => {
                let end = if items.len() == 1 { ",)" } else { ")" };
                write_all(items, ["(", end], out, Self::write)?;
            }
            Self::Map(map) => write_all(map.borrow().entries()?, ["{", "}"], out, |it, out| {
                it.0.write(out)?;
                out.push_str(": ");
                it.1.write(out)
            })?,
            other => return unsupported(format!("printing a {}", other.type_name())),
        }
        check_size(out.len(), TEXT_BYTES_MAX)
    }
}

fn write_all<T>(
    items: &[T],
    [start, end]: [&str; 2],
    out: &mut String,
    write: impl Fn(&T, &mut String) -> Result<()>,
) -> Result<()> {
    out.push_str(start);
    for (index, item) in items.iter().enumerate() {
        out.push_str(if index > 0 { ", " } else { "" });
        write(item, out)?;
    }
    out.push_str(end);
    Ok(())
}
