//! What the types that edit a file have in common. Pure.

use std::ops::Range;

use kraken_actors::module::resource::{Instance, ResourceType, Setting, Values};
use kraken_engine::model::expression;
use kraken_template::jinja::regex::{self, Regex};

use super::{document::Document, original::Changes};

/// A [`Part::deviation`] of a removal.
pub(super) const ENDS_LAST_LINE: &str = "also end the file with a line break";

/// Whose bytes an edit gives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::system) enum Dialect {
    /// It keeps the line endings of the file.
    Kraken,
    /// Those of Ansible's module, except where [`Part::deviation`] says otherwise.
    Ansible,
}

/// A compiled regular expression.
pub(super) struct Pattern {
    regex: Regex,
    dialect: Dialect,
}

impl Pattern {
    pub(super) fn new(key: &str, source: &str, dialect: Dialect) -> Result<Self, String> {
        let regex = regex::compile_for_lines(source);
        Ok(Self { regex: regex.map_err(|why| format!("{key}: {why}"))?, dialect })
    }

    /// Whether a line matches without its ending, or with LF.
    pub(super) fn matches(&self, line: &[u8]) -> bool {
        self.regex.is_match(line) || self.regex.is_match(&[line, b"\n"].concat())
    }

    /// Whether a line with its ending matches as in Python, for which CR is a part of the line.
    pub(super) fn matches_whole(&self, line: &[u8]) -> bool {
        self.regex.is_match(line)
    }

    /// The numbers of the lines that match.
    pub(super) fn find(&self, file: &Document) -> Vec<usize> {
        match self.dialect {
            Dialect::Kraken => file.find(|it| self.matches(it)),
            Dialect::Ansible => file.find_whole(|it| self.matches_whole(it)),
        }
    }
}

/// The part of a file that one resource manages.
pub(in crate::system) trait Part: Sized + Send + 'static {
    /// The setting that has its content.
    const CONTENT: &'static str;

    /// The type with its own settings.
    fn declaration() -> ResourceType;

    /// Reads it from the settings of a resource. No error quotes the content.
    fn new(key: &str, settings: &Values, dialect: Dialect) -> Result<Self, String>;

    /// Reads it from a resource.
    fn of(instance: &Instance) -> Result<Self, String> {
        let is_ansible = expression::is_ansible(&instance.node.cfg, instance.prefix());
        let dialect = if is_ansible { Dialect::Ansible } else { Dialect::Kraken };
        Self::new(&instance.name, &instance.settings, dialect)
    }

    /// Refuses a conflict with another resource that the identity does not show.
    fn check(_instance: &Instance) -> Result<(), String> {
        Ok(())
    }

    /// Its content in a file, if it is there.
    fn get(&self, file: &Document) -> Result<Option<Vec<u8>>, String>;

    /// Gives it this content.
    fn set(&self, file: &mut Document, content: &str) -> Result<(), String>;

    fn remove(&self, file: &mut Document) -> Result<(), String>;

    /// Gives it this content, or removes it.
    fn edit(&self, file: &mut Document, content: Option<&str>) -> Result<(), String> {
        match content {
            Some(content) => self.set(file, content),
            None => self.remove(file),
        }
    }

    /// What Ansible would do with a file and this edit does not, because it would damage the file
    /// or could not be undone. Always `None` in Kraken's dialect.
    fn deviation(&self, file: &Document, content: Option<&str>) -> Option<&'static str>;

    /// The lines that it may change, in their order.
    fn pieces(&self, file: &Document) -> Result<Vec<Range<usize>>, String>;

    /// Whether only some of those lines are its own. The module then notes what it writes.
    fn is_shared(&self) -> bool {
        false
    }

    /// Takes note of what the module has written earlier.
    fn remember(&mut self, _changes: &Changes) {}

    /// The section that it needs, and whether a file has that.
    fn section(&self, _file: &Document) -> Option<(&str, bool)> {
        None
    }

    /// Whether it adds a blank line to an empty file.
    fn pads_empty_file(&self) -> bool {
        false
    }

    /// Creates its section if necessary, and returns the lines among which it may be.
    fn make_room(&self, file: &mut Document) -> Range<usize> {
        0..file.len()
    }

    /// Removes its section if that is empty.
    fn remove_section(&self, _file: &mut Document) {}
}

pub(super) fn text<'a>(settings: &'a Values, key: &str) -> Option<&'a str> {
    settings.get(key)?.as_str()
}

/// A setting without the line break at its end. It may have no other.
pub(super) fn one_line<'a>(key: &str, text: &'a str) -> Result<&'a str, String> {
    let line = text.trim_end_matches(['\r', '\n']);
    if line.contains('\n') { Err(format!("{key} must be a single line")) } else { Ok(line) }
}

/// Where new lines go.
pub(super) enum Position {
    Start,
    End,
    After(Pattern),
    Before(Pattern),
}

impl Position {
    pub(super) fn declare(of: ResourceType) -> ResourceType {
        let after = "A regular expression; it is added after the last match. EOF by default.";
        let before = "A regular expression; it is added before the last match. BOF is the start.";
        of.setting("insertAfter", Setting::text(after).parameter())
            .setting("insertBefore", Setting::text(before).parameter())
    }

    pub(super) fn new(settings: &Values, dialect: Dialect) -> Result<Self, String> {
        let pattern = |key, source| Pattern::new(key, source, dialect);
        Ok(match (text(settings, "insertAfter"), text(settings, "insertBefore")) {
            (Some(_), Some(_)) => return Err("set insertAfter or insertBefore, not both".into()),
            (_, Some("EOF")) if dialect == Dialect::Ansible => {
                Self::Before(pattern("insertBefore", "EOF")?)
            }
            (Some("BOF"), _) | (_, Some("BOF")) => Self::Start,
            (Some("EOF"), _) | (_, Some("EOF")) | (None, None) => Self::End,
            (Some(after), _) => Self::After(pattern("insertAfter", after)?),
            (_, Some(before)) => Self::Before(pattern("insertBefore", before)?),
        })
    }

    /// An empty range at that place.
    pub(super) fn find(&self, file: &Document) -> Range<usize> {
        let at = match self {
            Self::Start => Some(0),
            Self::End => None,
            Self::After(pattern) => pattern.find(file).pop().map(|it| it + 1),
            Self::Before(pattern) => pattern.find(file).pop(),
        };
        let at = at.unwrap_or(file.len());
        at..at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_line_is_matched_as_in_python() {
        for (source, line, expected) in [
            ("^a$", "a\n", true),
            ("^a$", "a", true),
            ("^a$", "a\r\n", false),
            ("^a$\n", "a\n", true),
            ("^a$\n", "a", false),
            ("^a\\n$", "a\n", true),
            ("^a\\Z", "a\n", false),
            ("^a\\Z", "a", true),
            ("^$", "a\n", false),
            ("^$", "\n", true),
        ] {
            let pattern = Pattern::new("match", source, Dialect::Ansible).unwrap();
            assert_eq!(pattern.matches_whole(line.as_bytes()), expected, "{source:?} {line:?}");
        }
    }
}
