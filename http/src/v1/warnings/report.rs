//! Groups equal warnings into one line and limits their number and length.

use kraken_engine::model::{nodeset::fold, object::ObjectRef};

/// Most lines from one source; the rest is counted.
const LINES_MAX: usize = 20;
/// Most characters of a warning's text.
const TEXT_CHARS_MAX: usize = 1_000;
/// Longest node set in bytes; a longer one is replaced by the first names and a count.
const NAMES_BYTES_MAX: usize = 120;
/// Most items that a list names; the rest is counted.
const ITEMS_MAX: usize = 10;

/// The warnings of one source.
#[derive(Default)]
pub(super) struct Report {
    lines: Vec<(String, Vec<ObjectRef>)>,
    omitted: usize,
}

impl Report {
    /// Runs a source and returns its lines.
    pub(super) fn collect(source: impl FnOnce(&mut Self)) -> Vec<String> {
        let mut report = Self::default();
        source(&mut report);
        let rest =
            (report.omitted > 0).then(|| format!("{} similar warnings omitted", report.omitted));
        report.lines.into_iter().map(|(text, objects)| line(text, &objects)).chain(rest).collect()
    }

    /// Adds a warning about an object.
    pub(super) fn object(&mut self, object: &ObjectRef, text: String) {
        self.add(Some(object), text);
    }

    /// Adds a warning about the whole request.
    pub(super) fn general(&mut self, text: String) {
        self.add(None, text);
    }

    fn add(&mut self, object: Option<&ObjectRef>, text: String) {
        let kind = object.map(|it| &it.kind);
        let same = self
            .lines
            .iter_mut()
            .find(|(other, objects)| *other == text && objects.first().map(|it| &it.kind) == kind);
        if let Some((_, objects)) = same {
            objects.extend(object.cloned());
        } else if self.lines.len() < LINES_MAX {
            self.lines.push((text, object.cloned().into_iter().collect()));
        } else {
            self.omitted += 1;
        }
    }
}

fn line(mut text: String, objects: &[ObjectRef]) -> String {
    if let Some((end, _)) = text.char_indices().nth(TEXT_CHARS_MAX) {
        text.replace_range(end.., "..");
    }
    let Some(first) = objects.first() else { return text };
    let name = |key: &ObjectRef| match &key.namespace {
        Some(namespace) => format!("{namespace}/{}", key.name),
        None => key.name.to_string(),
    };
    let names: Vec<String> = objects.iter().map(name).collect();
    let folded = fold(names.iter().map(String::as_str));
    let names = if folded.len() <= NAMES_BYTES_MAX { folded } else { list(names) };
    format!("{} {names}: {text}", first.kind)
}

/// Formats `a, b, c and 7 more`.
pub(super) fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    let mut items = items.into_iter();
    let first: Vec<String> = items.by_ref().take(ITEMS_MAX).map(|it| it.to_string()).collect();
    match items.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use kraken_engine::model::id::Name;

    use super::*;

    fn lines(numbers: impl Iterator<Item = usize>, text: fn(usize) -> String) -> Vec<String> {
        Report::collect(|report| {
            for number in numbers {
                let name = Name::new(format!("n{number}")).unwrap();
                report.object(&ObjectRef::of_fleet("node", name), text(number));
            }
        })
    }

    #[test]
    fn equal_warnings_share_one_short_line() {
        assert_eq!(lines(1..=10_000, |_| "x".into()), ["node n[1-10000]: x"]);
        let scattered = lines((1..=10_000).step_by(2), |_| "x".into());
        assert!(scattered[0].ends_with("n19 and 4990 more: x"), "{scattered:?}");
    }

    #[test]
    fn lines_and_texts_are_limited() {
        assert_eq!(lines(0..LINES_MAX, |n| n.to_string()).len(), LINES_MAX);
        let beyond = lines(0..=LINES_MAX, |n| n.to_string());
        assert_eq!(beyond[LINES_MAX..], ["1 similar warnings omitted"]);
        let long = lines(TEXT_CHARS_MAX..=TEXT_CHARS_MAX + 1, |n| "é".repeat(n));
        assert!(long[0].ends_with('é') && long[1].ends_with("é.."));
    }
}
