//! The type `lines`: the lines of a file that match a regular expression. Pure.

use std::ops::Range;

use kraken_actors::module::resource::{OnLeave, ResourceType, Setting, Values};

use super::{
    document::{Document, bare},
    original::Changes,
    part::{Dialect, Part, Pattern, Position, one_line, text},
};

pub(in crate::system) struct Line {
    pattern: Pattern,
    /// The declared line, which need not match.
    line: Option<Vec<u8>>,
    position: Position,
    changes: Changes,
    dialect: Dialect,
}

impl Line {
    fn is_declared(&self, line: &[u8]) -> bool {
        self.line.as_deref() == Some(line)
    }

    /// The lines that get this content. If there are none, it is added.
    fn targets(&self, file: &Document, line: &[u8]) -> Vec<usize> {
        let mut matches = self.pattern.find(file);
        if matches.is_empty() {
            return Vec::from_iter(file.find(|it| it == line).pop());
        }
        // After a line that does not match, the match before it would be the last one.
        if self.pattern.matches(line) { matches.split_off(matches.len() - 1) } else { matches }
    }
}

impl Part for Line {
    const CONTENT: &'static str = "line";

    fn declaration() -> ResourceType {
        let matches = Setting::text("A regular expression that finds the line, as in Python.");
        Position::declare(ResourceType::new("lines"))
            .on_leave(OnLeave::Keep)
            .setting("match", matches.identity().required())
            .setting("line", Setting::text("The line; a template.").template().required())
    }

    fn new(_: &str, settings: &Values, dialect: Dialect) -> Result<Self, String> {
        let source = text(settings, "match").filter(|it| !it.is_empty());
        let line = text(settings, "line").map(|it| it.trim_end_matches(['\r', '\n']).into());
        let source = source.ok_or("set match to a regular expression")?;
        let position = match text(settings, "insertBefore") {
            Some("") if dialect == Dialect::Ansible => Position::End,
            _ => Position::new(settings, dialect)?,
        };
        let pattern = Pattern::new("match", source, dialect)?;
        Ok(Self { pattern, line, position, changes: Changes::default(), dialect })
    }

    fn get(&self, file: &Document) -> Result<Option<Vec<u8>>, String> {
        Ok(self.pattern.find(file).pop().map(|it| file.line(it).to_vec()))
    }

    fn set(&self, file: &mut Document, content: &str) -> Result<(), String> {
        let line = one_line("line", content)?.as_bytes();
        let targets = self.targets(file, line);
        match self.dialect {
            Dialect::Kraken if targets.is_empty() => {
                file.replace(self.position.find(file), &[line]);
            }
            Dialect::Ansible if targets.is_empty() => {
                file.replace_with_lf(self.position.find(file), line);
            }
            _ => {}
        }
        for at in targets {
            match self.dialect {
                Dialect::Kraken if file.line(at) == line => {}
                Dialect::Kraken => file.replace_line(at, line),
                Dialect::Ansible => file.replace_with_lf(at..at + 1, line),
            }
        }
        Ok(())
    }

    fn remove(&self, file: &mut Document) -> Result<(), String> {
        file.remove(&self.pattern.find(file));
        Ok(())
    }

    fn deviation(&self, file: &Document, content: Option<&str>) -> Option<&'static str> {
        let line = one_line("line", content.filter(|_| self.dialect == Dialect::Ansible)?).ok()?;
        let Position::After(after) = &self.position else { return None };
        let follows_last = file.is_open() && after.find(file).last() == Some(&(file.len() - 1));
        (follows_last && self.targets(file, line.as_bytes()).is_empty())
            .then_some("join it to the last line, which has no line break")
    }

    fn pieces(&self, file: &Document) -> Result<Vec<Range<usize>>, String> {
        // A tombstone has no dialect, so this takes the matches of both.
        let is_piece = |whole: &[u8]| {
            let line = bare(whole);
            self.pattern.matches(line)
                || line.len() + 1 < whole.len() && self.pattern.matches_whole(whole)
                || self.is_declared(line)
                || self.changes.has_written(line)
        };
        Ok(file.find_whole(is_piece).into_iter().map(|it| it..it + 1).collect())
    }

    fn is_shared(&self) -> bool {
        true
    }

    fn remember(&mut self, changes: &Changes) {
        self.changes.clone_from(changes);
    }
}
