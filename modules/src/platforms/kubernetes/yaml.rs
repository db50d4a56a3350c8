//! Reads the YAML of a kubeconfig. Every scalar but null stays the text that was typed: a
//! namespace may be called `2024`, and a cluster `no`.

use serde_json::Value as Json;

/// The most that anchors and aliases may copy, in bytes.
const BYTES_MAX: usize = 4 << 20;

/// Nothing unless the text is one document, within the limits and with no key twice.
pub(super) fn read(text: &str) -> Option<Json> {
    kraken_manifest::parse::strings(text, BYTES_MAX)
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
        let deep = "[".repeat(65) + &"]".repeat(65);
        let wrong =
            ["a: b\na: c", "a: b\n---\nc: d", "a: *x", "&x [*x]", "<<: a", "[a]: b", "a: ["];
        for text in wrong.into_iter().chain([&*deep, &repeating(9, 9), &repeating(1, 70)]) {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
