//! Writes YAML that means the same by the rules of YAML 1.1 and 1.2, with comments.

use std::fmt::Write as _;

use super::yaml::{Kind, Yaml};

/// The longest list that is written on one line, in bytes.
const INLINE_BYTES_MAX: usize = 80;

fn is_special(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

fn string(text: &str) -> String {
    let words = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphabetic() || "/_".contains(c))
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "/_.-".contains(c))
        && !words.contains(&&*text.to_lowercase());
    if is_plain {
        return text.to_owned();
    }
    if text.contains(['"', '\\']) && !text.contains(is_special) {
        return format!("'{}'", text.replace('\'', "''"));
    }
    serde_json::Value::from(text).to_string().chars().fold(String::new(), |mut all, c| {
        if is_special(c) {
            write!(all, "\\u{:04x}", u32::from(c)).unwrap_or_default();
        } else {
            all.push(c);
        }
        all
    })
}

/// A value on one line, if it is a scalar, empty, or a short list of scalars.
fn inline(value: &Yaml) -> Option<String> {
    Some(match &value.kind {
        Kind::Null => "null".to_owned(),
        Kind::Bool(truth) => truth.to_string(),
        Kind::Int(number) => number.to_string(),
        Kind::Float(number) if number.fract() == 0.0 => format!("{number}.0"),
        Kind::Float(number) => number.to_string(),
        Kind::Text(text) => string(text),
        Kind::Map(all) => all.is_empty().then(|| "{}".to_owned())?,
        Kind::List(items) => {
            let items = items.iter().map(inline).collect::<Option<Vec<_>>>()?;
            Some(format!("[{}]", items.join(", "))).filter(|it| it.len() <= INLINE_BYTES_MAX)?
        }
    })
}

/// Writes the entries of a list or a map. The first begins after `lead`, the others after spaces.
fn block(value: &Yaml, lead: &str, out: &mut String) {
    let margin = " ".repeat(lead.len());
    let entries: Vec<(Option<&Yaml>, &Yaml)> = match &value.kind {
        Kind::Map(all) => all.iter().map(|it| (Some(&it.0), &it.1)).collect(),
        _ => value.items().iter().map(|it| (None, it)).collect(),
    };
    for (index, (key, item)) in entries.into_iter().enumerate() {
        let lead = if index == 0 { lead } else { &margin };
        if let Some(comment) = &item.comment {
            out.extend([&margin, "# ", &comment.replace(is_special, " "), "\n"]);
        }
        let start = key.map_or("-".to_owned(), |it| inline(it).unwrap_or_default() + ":");
        match inline(item) {
            Some(text) => out.extend([lead, &start, " ", &text, "\n"]),
            None if key.is_none() => block(item, &format!("{lead}- "), out),
            None => {
                out.extend([lead, &start, "\n"]);
                block(item, &format!("{margin}  "), out);
            }
        }
    }
}

/// Maps as a stream of documents.
pub(super) fn documents(all: &[Yaml]) -> Vec<u8> {
    let mut out = String::new();
    for (index, document) in all.iter().enumerate() {
        out.push_str(if index > 0 { "---\n" } else { "" });
        block(document, "", &mut out);
    }
    out.into_bytes()
}
