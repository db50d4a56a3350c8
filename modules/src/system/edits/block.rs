//! The type `blocks`: the lines of a file between two markers. Pure.

use std::ops::Range;

use kraken_actors::module::resource::{ResourceType, Setting, Values};

use super::{
    document::Document,
    part::{Dialect, ENDS_LAST_LINE, Part, Pattern, Position, one_line, text},
};

pub(in crate::system) struct Block {
    markers: [String; 2],
    position: Position,
    dialect: Dialect,
}

impl Block {
    /// Its lines, with the markers.
    fn find(&self, file: &Document) -> Result<Option<Range<usize>>, String> {
        let [begin, end] =
            self.markers.each_ref().map(|it| file.find(|line| line == it.as_bytes()));
        match (&begin[..], &end[..]) {
            ([], []) => Ok(None),
            ([begin], [end]) if begin < end => Ok(Some(*begin..end + 1)),
            _ => Err(format!(
                "it must have {:?} once and then {:?} once; correct the markers by hand",
                self.markers[0], self.markers[1]
            )),
        }
    }
}

impl Part for Block {
    const CONTENT: &'static str = "block";

    fn declaration() -> ResourceType {
        let marker = "The line around the block, in which {mark} becomes BEGIN and END; or a name \
            for it, the key by default.";
        let block = Setting::text("The lines between the markers; a template.");
        Position::declare(ResourceType::new("blocks"))
            .setting("marker", Setting::text(marker).identity())
            .setting("block", block.template().required())
    }

    fn new(key: &str, settings: &Values, dialect: Dialect) -> Result<Self, String> {
        let marker = text(settings, "marker").filter(|it| !it.is_empty()).unwrap_or(key);
        let marker = one_line("marker", marker)?;
        let markers = ["BEGIN", "END"].map(|mark| {
            if marker.contains("{mark}") {
                marker.replace("{mark}", mark)
            } else {
                format!("# {mark} KRAKEN {marker}")
            }
        });
        let position = match text(settings, "insertAfter") {
            Some("BOF") if dialect == Dialect::Ansible => {
                Position::After(Pattern::new("insertAfter", "BOF", dialect)?)
            }
            _ => Position::new(settings, dialect)?,
        };
        Ok(Self { markers, position, dialect })
    }

    fn get(&self, file: &Document) -> Result<Option<Vec<u8>>, String> {
        Ok(self.find(file)?.map(|it| file.slice(it.start + 1..it.end - 1)))
    }

    fn set(&self, file: &mut Document, content: &str) -> Result<(), String> {
        if content.is_empty() {
            return self.remove(file);
        }
        if content.lines().any(|line| self.markers.iter().any(|it| it == line)) {
            return Err("block contains its own marker".to_owned());
        }
        let [begin, end] = self.markers.each_ref().map(String::as_str);
        let lines = [begin].into_iter().chain(content.lines()).chain([end]);
        let lines: Vec<&[u8]> = lines.map(str::as_bytes).collect();
        let range = self.find(file)?.unwrap_or_else(|| self.position.find(file));
        if self.dialect == Dialect::Ansible {
            let content = content.strip_suffix('\n').unwrap_or(content);
            file.replace_with_lf(range, format!("{begin}\n{content}\n{end}").as_bytes());
        } else if !range.clone().map(|it| file.line(it)).eq(lines.iter().copied()) {
            file.replace(range, &lines);
        }
        Ok(())
    }

    fn remove(&self, file: &mut Document) -> Result<(), String> {
        file.splice(self.find(file)?.unwrap_or_default(), b"");
        Ok(())
    }

    fn deviation(&self, file: &Document, content: Option<&str>) -> Option<&'static str> {
        let Some(lines) = self.find(file).ok().filter(|_| self.dialect == Dialect::Ansible)? else {
            return (content.is_none() && file.is_open()).then_some(ENDS_LAST_LINE);
        };
        let ends_in_lf = |at: usize| file.slice(at..at + 1) == [file.line(at), b"\n"].concat();
        (!ends_in_lf(lines.start) || !ends_in_lf(lines.end - 1))
            .then_some("not find the block, as its markers do not end in LF")
    }

    fn pieces(&self, file: &Document) -> Result<Vec<Range<usize>>, String> {
        Ok(self.find(file)?.into_iter().collect())
    }
}
