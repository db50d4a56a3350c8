//! Filters that fit text into a width.

use super::Table;
use crate::{
    arguments::Arguments,
    error::{Result, fail, unsupported},
    evaluator::methods::{join, lines},
    value::Value,
};

pub(super) const FILTERS: Table = &[
    ("truncate", |_, it, arguments| truncate(it.as_str()?, arguments)),
    ("wordwrap", |_, it, arguments| wordwrap(it.as_str()?, arguments)),
];

fn truncate(text: &str, arguments: Arguments) -> Result<Value> {
    let [length, cuts_words, end, leeway] =
        arguments.bind(["length", "killwords", "end", "leeway"])?;
    let end = end.string("...")?;
    let kept = length.count(255)?.checked_sub(end.chars().count());
    let (Some(kept), 0.., 0..) = (kept, length.int(255)?, leeway.int(5)?) else {
        return fail("the length or the leeway is too small");
    };
    if text.chars().count() <= length.count(255)? + leeway.count(5)? {
        return Ok(text.into());
    }
    let start: String = text.chars().take(kept).collect();
    let words = start.rsplit_once(' ').map_or(&*start, |it| it.0);
    Ok([if cuts_words.flag(false)? { &start } else { words }, &end].concat().into())
}

fn wordwrap(text: &str, arguments: Arguments) -> Result<Value> {
    let [width, cuts_words, separator, cuts_at_hyphens] =
        arguments.bind(["width", "break_long_words", "wrapstring", "break_on_hyphens"])?;
    let (width, mut all) = (width.count(79)?, Vec::new());
    for line in lines(text) {
        let has_hyphens = line.len() > width && line.contains('-') && cuts_at_hyphens.flag(true)?;
        if width == 0 || has_hyphens || !line.bytes().all(|it| it == b' ' || it.is_ascii_graphic())
        {
            return unsupported("wordwrap for hyphens, tabs or other characters than ASCII");
        }
        let wrapped = wrap(&line, width, cuts_words.flag(true)?);
        all.extend(if wrapped.is_empty() { vec![String::new()] } else { wrapped });
    }
    join(&separator.string("\n")?, &all)
}

/// Fills each line with runs of spaces and of other characters, and drops the spaces between lines.
fn wrap(text: &str, width: usize, cuts_words: bool) -> Vec<String> {
    let runs = text.as_bytes().chunk_by(|a, b| (*a == b' ') == (*b == b' '));
    let (mut rest, mut all) = (runs.rev().collect::<Vec<_>>(), Vec::new());
    let is_blank = |it: &mut &[u8]| it.first().is_none_or(|it| *it == b' ');
    while !rest.is_empty() {
        rest.pop_if(|it| !all.is_empty() && is_blank(it));
        let (mut line, mut free) = (Vec::new(), width);
        while let Some(run) = rest.pop_if(|it| it.len() <= free) {
            free -= run.len();
            line.push(run);
        }
        if let Some(long) = rest.pop_if(|it| it.len() > width && (cuts_words || line.is_empty())) {
            let (start, end) = long.split_at(if cuts_words { free } else { long.len() });
            line.push(start);
            rest.extend((!end.is_empty()).then_some(end));
        }
        line.pop_if(is_blank);
        all.extend(
            (!line.is_empty()).then(|| String::from_utf8_lossy(&line.concat()).into_owned()),
        );
    }
    all
}
