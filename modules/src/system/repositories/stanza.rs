//! The fields of one repository in a file of apt or dnf. Other lines stay as they are. Pure.

use std::ops::Range;

pub(super) struct Stanza {
    lines: Vec<String>,
    /// The header of its section, for dnf.
    header: Option<String>,
}

fn is_content(line: &str) -> bool {
    !line.trim().is_empty() && !line.starts_with(['#', ';'])
}

impl Stanza {
    /// `id` is that of a repository of dnf.
    pub(super) fn new(text: &str, id: Option<&str>) -> Self {
        let lines = text.lines().map(str::to_owned).collect();
        Self { lines, header: id.map(|it| format!("[{it}]")) }
    }

    /// The whole file; `None` if it has no repository.
    pub(super) fn text(&self) -> Option<String> {
        self.lines.iter().any(|it| is_content(it)).then(|| self.lines.join("\n") + "\n")
    }

    fn range(&self) -> Option<Range<usize>> {
        let is_start =
            |it: &String| self.header.as_ref().map_or(is_content(it), |h| h == it.trim());
        let is_end = |it: &str| {
            if self.header.is_some() { it.starts_with('[') } else { it.trim().is_empty() }
        };
        let start = self.lines.iter().position(is_start)?;
        let own = (start + 1..self.lines.len()).take_while(|it| !is_end(&self.lines[*it]));
        Some(start..own.filter(|it| is_content(&self.lines[*it])).last().unwrap_or(start) + 1)
    }

    pub(super) fn exists(&self) -> bool {
        self.range().is_some()
    }

    /// Whether a file of apt has more than one source, so that none can be told from the others.
    pub(super) fn is_ambiguous(&self) -> bool {
        let rest = &self.lines[self.range().unwrap_or_default().end..];
        self.header.is_none() && rest.iter().any(|it| is_content(it))
    }

    fn separator(&self) -> &'static str {
        if self.header.is_some() { "=" } else { ":" }
    }

    /// The lines of a field, with those that continue it.
    fn field(&self, name: &str) -> Option<Range<usize>> {
        let (range, separator) = (self.range()?, self.separator());
        let start = range.clone().find(|it| {
            let key = self.lines[*it].split_once(separator).map(|it| it.0.trim_end());
            key.is_some_and(|it| it.eq_ignore_ascii_case(name))
        })?;
        let end = (start + 1..range.end).find(|it| !self.lines[*it].starts_with([' ', '\t']));
        Some(start..end.unwrap_or(range.end))
    }

    /// The words of a field, with one space between them.
    pub(super) fn get(&self, name: &str) -> Option<String> {
        let text = self.lines[self.field(name)?].join(" ");
        Some(text.split_once(self.separator())?.1.split_whitespace().collect::<Vec<_>>().join(" "))
    }

    /// An empty value removes the field.
    pub(super) fn set(&mut self, name: &str, value: &str) {
        if self.get(name).unwrap_or_default() == value {
            return;
        }
        if !self.exists() {
            self.lines.extend(self.header.clone());
        }
        let end = self.range().map_or(self.lines.len(), |it| it.end);
        let separator = if self.header.is_some() { "=" } else { ": " };
        let line = (!value.is_empty()).then(|| [name, separator, value].concat());
        let range = self.field(name).unwrap_or(end..end);
        self.lines.splice(range, line);
    }

    pub(super) fn remove(&mut self) {
        let range = self.range().unwrap_or_default();
        self.lines.drain(range);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_field_of_one_repository_changes() {
        for (id, old, new) in [
            (None, "", "u: 1\n"),
            (None, "# c\nU: 0\n 2\nx: y\n\n", "# c\nu: 1\nx: y\n\n"),
            (None, "x: y\n\n# c\n", "x: y\nu: 1\n\n# c\n"),
            (Some("a"), "[b]\nu=0\n", "[b]\nu=0\n[a]\nu=1\n"),
            (Some("a"), "[a]\nu = 1\n", "[a]\nu = 1\n"),
            (Some("a"), "[a]\nx=y\n\n[b]\nu=0\n", "[a]\nx=y\nu=1\n\n[b]\nu=0\n"),
        ] {
            let mut stanza = Stanza::new(old, id);
            stanza.set("u", "1");
            assert_eq!(stanza.text().unwrap(), new);
            assert!(!stanza.is_ambiguous());
        }
        assert!(Stanza::new("u: 1\n\nu: 2\n", None).is_ambiguous());
    }
}
