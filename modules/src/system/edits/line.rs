//! The type `lines`: the lines of a file that match a regular expression. Pure.

use std::ops::Range;

use kraken_actors::module::resource::{OnLeave, ResourceType, Setting, Values};

use super::{
    document::Document,
    original::Changes,
    part::{Part, Pattern, Position, one_line, pattern, text},
};

pub(in crate::system) struct Line {
    pattern: Pattern,
    /// The declared line, which need not match.
    line: Option<Vec<u8>>,
    position: Position,
    changes: Changes,
}

impl Line {
    fn is_declared(&self, line: &[u8]) -> bool {
        self.line.as_deref() == Some(line)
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

    fn new(_: &str, settings: &Values) -> Result<Self, String> {
        let source = text(settings, "match").filter(|it| !it.is_empty());
        let line = text(settings, "line").map(|it| it.trim_end_matches(['\r', '\n']).into());
        Ok(Self {
            pattern: pattern("match", source.ok_or("set match to a regular expression")?)?,
            line,
            position: Position::new(settings)?,
            changes: Changes::default(),
        })
    }

    fn get(&self, file: &Document) -> Result<Option<Vec<u8>>, String> {
        Ok(file.find(&self.pattern).pop().map(|it| file.line(it).to_vec()))
    }

    fn set(&self, file: &mut Document, content: &str) -> Result<(), String> {
        let line = one_line("line", content)?.as_bytes();
        let matches = file.find(&self.pattern);
        if matches.is_empty() && file.find(|it| it == line).is_empty() {
            file.replace(self.position.find(file), &[line]);
        }
        // After a line that does not match, the match before it would be the last one.
        let count = if (self.pattern)(line) { 1 } else { matches.len() };
        for at in matches.into_iter().rev().take(count) {
            if file.line(at) != line {
                file.replace_line(at, line);
            }
        }
        Ok(())
    }

    fn remove(&self, file: &mut Document) -> Result<(), String> {
        file.remove(&file.find(&self.pattern));
        Ok(())
    }

    fn pieces(&self, file: &Document) -> Result<Vec<Range<usize>>, String> {
        let is_piece =
            |it: &[u8]| (self.pattern)(it) || self.is_declared(it) || self.changes.has_written(it);
        Ok(file.find(is_piece).into_iter().map(|it| it..it + 1).collect())
    }

    fn is_shared(&self) -> bool {
        true
    }

    fn remember(&mut self, changes: &Changes) {
        self.changes.clone_from(changes);
    }
}
