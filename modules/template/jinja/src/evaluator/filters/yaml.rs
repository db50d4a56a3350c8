//! YAML as Ansible writes it, with its quotes and its folding of long lines. Strings with rare
//! characters are refused.

use std::{rc::Rc, sync::LazyLock};

use regex::bytes::Regex;

use super::{
    Table,
    json::{entries, scalar},
};
use crate::{
    arguments::Arguments,
    error::{Result, unsupported},
    value::{TEXT_BYTES_MAX, Value, check_size},
};

pub(super) const FILTERS: Table = &[
    ("to_yaml", |_, it, arguments| write(&it, arguments, false)),
    ("to_nice_yaml", |_, it, arguments| write(&it, arguments, true)),
];

/// The longest key that needs no `?` before it, in bytes.
const KEY_BYTES_MAX: usize = 120;

/// The scalars that YAML 1.1 does not read as strings.
static TYPED: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let forms = [
        "|~|null|Null|NULL|=|<<",
        "yes|Yes|YES|no|No|NO|true|True|TRUE|false|False|FALSE|on|On|ON|off|Off|OFF",
        "[-+]?(0b[01_]+|0[0-7_]*|[1-9][0-9_]*(:[0-5]?[0-9])*|0x[0-9a-fA-F_]+)",
        r"([-+]?[0-9][0-9_]*\.[0-9_]*|\.[0-9][0-9_]*)([eE][-+][0-9]+)?",
        r"[-+]?[0-9][0-9_]*(:[0-5]?[0-9])+\.[0-9_]*|[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)",
        r"\d{4}-\d\d-\d\d",
        r"\d{4}-\d\d?-\d\d?([Tt]| +)\d\d?:\d\d:\d\d(\.\d*)?( *(Z|[-+]\d\d?(:\d\d)?))?",
    ];
    crate::regex::compile(&format!("^({})$", forms.join("|"))).ok()
});

/// Where a value stands.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Root,
    Key,
    /// A key within braces.
    FlowKey,
    /// After the key of a block.
    Field,
    /// After the dash of a block.
    Item,
    /// Within brackets or braces.
    Flow,
}

struct Writer {
    out: String,
    /// Whether the current line has only indentation and dashes.
    is_line_blank: bool,
    step: usize,
    width: usize,
    is_sorted: bool,
    /// Whether collections of scalars are blocks too.
    has_only_blocks: bool,
    /// The addresses of the collections so far. Ansible would give a repeated one an anchor.
    seen: std::collections::BTreeSet<usize>,
}

fn write(value: &Value, mut arguments: Arguments, is_nice: bool) -> Result<Value> {
    let [width, sorts, flow] =
        ["width", "sort_keys", "default_flow_style"].map(|it| arguments.take(it));
    if !is_nice && !arguments.positional.is_empty() {
        return unsupported("these options for YAML");
    }
    let [step] = arguments.bind(["indent"])?;
    let step = Some(step.count(if is_nice { 4 } else { 2 })?).filter(|it| (2..10).contains(it));
    if flow.flag(false)? || width.int(80)? < 20 {
        return unsupported("these options for YAML");
    }
    let mut writer = Writer {
        out: String::new(),
        is_line_blank: true,
        step: step.unwrap_or(2),
        width: width.int(80)?.try_into().unwrap_or(usize::MAX),
        is_sorted: sorts.flag(true)?,
        has_only_blocks: is_nice || flow.some().is_some(),
        seen: <_>::default(),
    };
    value.check_depth(0)?;
    writer.value(value, Place::Root, None)?;
    Ok((writer.out + "\n").into())
}

fn is_collection(value: &Value) -> bool {
    value.is_sequence() || matches!(value, Value::Map(_))
}

/// Whether a string can stand without quotes.
fn is_plain(text: &str, is_in_flow: bool) -> bool {
    let starts_with_indicator = text.starts_with(|c| "#,[]{}&*!|>'\"%@`".contains(c))
        || ["- ", "? ", "---", "..."].iter().any(|it| text.starts_with(it))
        || matches!(text, "-" | "?");
    let has_separator = text.contains(": ") || text.ends_with(':') || text.contains(" #");
    !(starts_with_indicator
        || has_separator
        || text.trim_matches(' ') != text
        || text.contains('\n')
        || is_in_flow && text.contains(|c| ",?[]{}:".contains(c))
        || TYPED.as_ref().is_none_or(|it| it.is_match(text.as_bytes())))
}

impl Writer {
    fn column(&self) -> usize {
        self.out.rsplit('\n').next().unwrap_or_default().chars().count()
    }

    /// Moves to a column, on a new line unless this one is still blank.
    fn indent(&mut self, column: usize) {
        if !self.is_line_blank || self.column() > column {
            self.out.push('\n');
        }
        self.out.push_str(&" ".repeat(column - self.column()));
        self.is_line_blank = true;
    }

    /// Writes a token, after a space unless one or a bracket precedes it.
    fn token(&mut self, token: &str) {
        let is_separated = self.out.is_empty() || self.out.ends_with([' ', '\n', '[', '{']);
        self.out.extend([if is_separated { "" } else { " " }, token]);
        self.is_line_blank = false;
    }

    /// `outer` is the indentation of the collection around the value.
    fn value(&mut self, value: &Value, place: Place, outer: Option<usize>) -> Result<()> {
        check_size(self.out.len(), TEXT_BYTES_MAX)?;
        if matches!(place, Place::Key | Place::FlowKey) && is_collection(value) {
            return unsupported("YAML with a tuple as a key");
        }
        let inner = outer.unwrap_or_default() + self.step;
        let (all, address): (Vec<(Option<Value>, Value)>, _) = match value.valid()? {
            Value::Map(map) => {
                let all = entries(&map.borrow(), self.is_sorted)?.into_iter();
                (all.map(|it| (Some(it.0), it.1)).collect(), Rc::as_ptr(map).addr())
            }
            Value::List(items) => (
                value.items()?.into_iter().map(|it| (None, it)).collect(),
                Rc::as_ptr(items).addr(),
            ),
            Value::Tuple(items) => {
                (items.iter().map(|it| (None, it.clone())).collect(), Rc::as_ptr(items).addr())
            }
            Value::Str(text) => {
                return self.string(text, place, inner);
            }
            Value::Float(_) if value.repr()?.contains('e') => {
                return unsupported("this number in YAML");
            }
            other => return scalar(other).map(|it| self.token(&it)),
        };
        if !self.seen.insert(address) {
            return unsupported("YAML with the same list or map twice");
        }
        let is_map = matches!(value, Value::Map(_));
        if all.is_empty() || !self.has_only_blocks && !all.iter().any(|it| is_collection(&it.1)) {
            return self.flow(&all, if is_map { ["{", "}"] } else { ["[", "]"] }, inner);
        }
        // The dashes of a list stand below its key.
        let is_level = !is_map && place == Place::Field;
        let column = outer.map_or(0, |it| if is_level { it } else { inner });
        for (key, item) in &all {
            self.indent(column);
            if let Some(key) = key {
                self.value(key, Place::Key, Some(column))?;
                self.out.push(':');
            } else {
                self.out.push('-');
            }
            self.value(item, if is_map { Place::Field } else { Place::Item }, Some(column))?;
        }
        Ok(())
    }

    fn flow(
        &mut self,
        all: &[(Option<Value>, Value)],
        [open, close]: [&str; 2],
        column: usize,
    ) -> Result<()> {
        self.token(open);
        for (index, (key, item)) in all.iter().enumerate() {
            self.out.push_str(if index > 0 { "," } else { "" });
            if self.column() > self.width {
                self.indent(column);
            }
            if let Some(key) = key {
                self.value(key, Place::FlowKey, None)?;
                self.out.push(':');
            }
            self.value(item, Place::Flow, Some(column))?;
        }
        self.out.push_str(close);
        Ok(())
    }

    /// A string in double quotes. With a column to go on at, a long one is folded at spaces.
    fn escaped(&mut self, text: &str, column: Option<usize>) {
        self.token("\"");
        for (at, c) in text.char_indices() {
            let may_fold = c == ' ' && at > 0 && at + 1 < text.len() && !text[..at].ends_with(' ');
            match column.filter(|_| may_fold && self.column() > self.width) {
                Some(column) => {
                    let mark = if text[at + 1..].starts_with(' ') { "\\" } else { "" };
                    self.out.extend(["\n", &" ".repeat(column), mark]);
                }
                None if "\n\r\t\"\\".contains(c) => self.out.extend(c.escape_default()),
                None => self.out.push(c),
            }
        }
        self.out.push('"');
    }

    /// A long one is folded at single spaces, and goes on at `column`.
    fn string(&mut self, text: &str, place: Place, column: usize) -> Result<()> {
        let is_key = matches!(place, Place::Key | Place::FlowKey);
        let is_in_flow = matches!(place, Place::Flow | Place::FlowKey);
        let is_special = |c: char| {
            !"\n\r\t".contains(c)
                && (c.is_control() || c > '\u{d7ff}' || "\u{2028}\u{2029}".contains(c))
        };
        let is_complex = is_key
            && (text.is_empty() || text.len() > KEY_BYTES_MAX || text.contains(['\n', '\r']));
        if is_complex || text.contains(is_special) {
            return unsupported("YAML for such a key or such characters");
        }
        if ["\t", "\r", " \n", "\n "].iter().any(|it| text.contains(it)) {
            self.escaped(text, (!is_key).then_some(column));
            return Ok(());
        }
        let quote = if is_plain(text, is_in_flow) { "" } else { "'" };
        self.token(quote);
        let mut previous = None;
        for (at, c) in text.char_indices() {
            let is_single = previous.is_some_and(|it| it != ' ')
                && text[at + c.len_utf8()..].starts_with(|it| it != ' ');
            if previous == Some('\n') && c != '\n' {
                self.out.push_str(&" ".repeat(column));
            }
            match c {
                ' ' if is_single && !is_key && self.column() > self.width => {
                    self.out.extend(["\n", &" ".repeat(column)]);
                }
                '\n' if previous != Some('\n') => self.out.push_str("\n\n"),
                '\'' => self.out.extend([quote, "'"]),
                _ => self.out.push(c),
            }
            previous = Some(c);
        }
        if previous == Some('\n') {
            self.out.push_str(&" ".repeat(column));
        }
        self.out.push_str(quote);
        Ok(())
    }
}
