//! The type `blocks`: the lines of a file between two markers. Pure.

use std::ops::Range;

use kraken_actors::module::resource::{ResourceType, Setting, Values};

use super::{
    document::Document,
    part::{Part, Position, one_line, text},
};

pub(in crate::system) struct Block {
    markers: [String; 2],
    position: Position,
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

    fn new(key: &str, settings: &Values) -> Result<Self, String> {
        let marker = text(settings, "marker").filter(|it| !it.is_empty()).unwrap_or(key);
        let marker = one_line("marker", marker)?;
        let markers = ["BEGIN", "END"].map(|mark| {
            if marker.contains("{mark}") {
                marker.replace("{mark}", mark)
            } else {
                format!("# {mark} KRAKEN {marker}")
            }
        });
        Ok(Self { markers, position: Position::new(settings)? })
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
        if !range.clone().map(|it| file.line(it)).eq(lines.iter().copied()) {
            file.replace(range, &lines);
        }
        Ok(())
    }

    fn remove(&self, file: &mut Document) -> Result<(), String> {
        file.splice(self.find(file)?.unwrap_or_default(), b"");
        Ok(())
    }

    fn pieces(&self, file: &Document) -> Result<Vec<Range<usize>>, String> {
        Ok(self.find(file)?.into_iter().collect())
    }
}
