//! What the types that edit a file have in common. Pure.

use std::ops::Range;

use kraken_actors::module::resource::{Instance, ResourceType, Setting, Values};

use super::{document::Document, original::Changes};

/// A compiled regular expression.
pub(super) type Pattern = Box<dyn Fn(&[u8]) -> bool + Send>;

/// The part of a file that one resource manages.
pub(in crate::system) trait Part: Sized + Send + 'static {
    /// The setting that has its content.
    const CONTENT: &'static str;

    /// The type with its own settings.
    fn declaration() -> ResourceType;

    /// Reads it from the settings of a resource. No error quotes the content.
    fn new(key: &str, settings: &Values) -> Result<Self, String>;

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

pub(super) fn pattern(key: &str, source: &str) -> Result<Pattern, String> {
    let regex = kraken_template::jinja::regex::compile(source);
    let regex = regex.map_err(|why| format!("{key}: {why}"))?;
    // In Python, the expression sees the line break, and `$` matches before it too.
    Ok(Box::new(move |line| regex.is_match(line) || regex.is_match(&[line, b"\n"].concat())))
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

    pub(super) fn new(settings: &Values) -> Result<Self, String> {
        Ok(match (text(settings, "insertAfter"), text(settings, "insertBefore")) {
            (Some(_), Some(_)) => return Err("set insertAfter or insertBefore, not both".into()),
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
            Self::After(pattern) => file.find(pattern).pop().map(|it| it + 1),
            Self::Before(pattern) => file.find(pattern).pop(),
        };
        let at = at.unwrap_or(file.len());
        at..at
    }
}
