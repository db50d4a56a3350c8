//! Reads the YAML of a kubeconfig. Every scalar but null stays the text that was typed: a
//! namespace may be called `2024`, and a cluster `no`.

use granit_parser::{Event, Parser};
use serde_json::{Map, Value as Json};

/// Deepest nesting, through aliases too.
const DEPTH_MAX: usize = 64;
/// Most that is read: a byte for each node, and its text, as often as aliases repeat it.
const BYTES_MAX: usize = 4 << 20;
/// Takes over the keys of other mappings.
const MERGE: &str = "<<";

/// Nothing unless the text is one document, within the limits and with no key twice.
pub(super) fn read(text: &str) -> Option<Json> {
    let mut reader = Reader::default();
    for next in Parser::new_from_str(text.trim_start_matches('\u{feff}')) {
        reader.take(next.ok()?.0)?;
    }
    reader.documents.retain(|document| !document.is_null());
    let first = reader.documents.pop().unwrap_or_default();
    reader.documents.is_empty().then_some(first)
}

#[derive(Default)]
struct Reader {
    documents: Vec<Json>,
    /// The lists and mappings that have begun, outermost first.
    open: Vec<Open>,
    /// What aliases stand for, by the number of their anchor.
    anchored: Vec<Option<Json>>,
    bytes: usize,
}

struct Open {
    anchor: usize,
    /// Of a mapping, keys and values in turn.
    items: Vec<Json>,
}

impl Reader {
    fn take(&mut self, event: Event<'_>) -> Option<()> {
        let (node, anchor) = match event {
            Event::Scalar { value: text, style, anchor_id: anchor, .. } => {
                let is_null =
                    style.is_plain() && ["", "~", "null", "Null", "NULL"].contains(&&*text);
                let node = if is_null { Json::Null } else { text.into() };
                self.count(&node, self.open.len())?;
                (node, anchor)
            }
            Event::Alias { anchor_id: anchor, .. } => {
                let node = self.anchored.get(anchor)?.clone()?;
                self.count(&node, self.open.len())?;
                (node, 0)
            }
            Event::SequenceStart { anchor_id: anchor, .. }
            | Event::MappingStart { anchor_id: anchor, .. } => {
                self.open.push(Open { anchor, items: Vec::new() });
                return self.count(&Json::Null, self.open.len());
            }
            Event::SequenceEnd { .. } => {
                self.open.pop().map(|list| (list.items.into(), list.anchor))?
            }
            Event::MappingEnd { .. } => {
                let Open { anchor, items } = self.open.pop()?;
                (mapping(items)?.into(), anchor)
            }
            _ => return Some(()),
        };
        if anchor != 0 {
            self.anchored.resize(self.anchored.len().max(anchor + 1), None);
            self.anchored[anchor] = Some(node.clone());
        }
        self.open.last_mut().map_or(&mut self.documents, |open| &mut open.items).push(node);
        Some(())
    }

    /// Holds a node, and all within it, against the limits.
    fn count(&mut self, node: &Json, depth: usize) -> Option<()> {
        self.bytes += 1 + node.as_str().map_or(0, str::len);
        match node {
            _ if self.bytes > BYTES_MAX || depth > DEPTH_MAX => None,
            Json::Array(items) => items.iter().try_for_each(|item| self.count(item, depth + 1)),
            Json::Object(entries) => entries.iter().try_for_each(|(key, value)| {
                self.bytes += key.len();
                self.count(value, depth + 1)
            }),
            _ => Some(()),
        }
    }
}

/// What stands in a mapping itself goes before what it merges.
fn mapping(items: Vec<Json>) -> Option<Map<String, Json>> {
    let (mut entries, mut items) = (Map::new(), items.into_iter());
    while let Some((key, value)) = items.next().zip(items.next()) {
        if entries.insert(key.as_str()?.to_owned(), value).is_some() {
            return None;
        }
    }
    let merged = match entries.remove(MERGE) {
        Some(Json::Array(sources)) => sources,
        source => Vec::from_iter(source),
    };
    for source in merged {
        let Json::Object(source) = source else { return None };
        for (key, value) in source {
            entries.entry(key).or_insert(value);
        }
    }
    Some(entries)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn texts_are_read_as_another_reader_of_yaml_reads_them() {
        for text in [
            "a: [b, {c: d}]\ne:\nf: ~\ng: 'null'\nh: {}\n",
            "---\r\n# c\r\na: |\r\n  b\r\n  c\r\nd: >-\r\n  e\r\n  f\r\n...\r\n",
            "{\"a\": \"b\\u00e9\", \"c\": [null]}",
            "a: &x {b: c, d: e}\nf: *x\ng: {d: own, <<: *x}\nh: {<<: [{b: first}, *x]}\n",
        ] {
            assert_eq!(read(text), Some(serde_saphyr::from_str(text).unwrap()), "{text}");
        }
    }

    #[test]
    fn what_looks_like_a_number_or_a_truth_stays_as_it_was_typed() {
        let typed = json!({"010": "2024", "a": "no", "b": "1.10"});
        assert_eq!(read("010: 2024\na: no\nb: 1.10\n---\n"), Some(typed));
    }

    #[test]
    fn what_is_ambiguous_or_too_much_is_refused() {
        let repeating = |times: usize, levels: usize| {
            let level = |n: usize| format!("- &a{} [{}]\n", n + 1, format!("*a{n},").repeat(times));
            (0..levels).map(level).fold("- &a0 a\n".to_owned(), |text, level| text + &level)
        };
        assert!(read(&repeating(9, 4)).is_some() && read(&repeating(1, 60)).is_some());
        let deep = "[".repeat(DEPTH_MAX + 1) + &"]".repeat(DEPTH_MAX + 1);
        let wrong =
            ["a: b\na: c", "a: b\n---\nc: d", "a: *x", "&x [*x]", "<<: a", "[a]: b", "a: ["];
        for text in wrong.into_iter().chain([&*deep, &repeating(9, 9), &repeating(1, 70)]) {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
