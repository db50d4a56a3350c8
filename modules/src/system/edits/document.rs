//! A file as lines of bytes, each with its own line ending. Pure.

use std::ops::Range;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::system) struct Document(Vec<Vec<u8>>);

/// A line without its line ending.
pub(super) fn bare(line: &[u8]) -> &[u8] {
    line.strip_suffix(b"\n").map_or(line, |it| it.strip_suffix(b"\r").unwrap_or(it))
}

impl Document {
    pub(super) fn new(bytes: &[u8]) -> Self {
        Self(bytes.split_inclusive(|it| *it == b'\n').map(<[u8]>::to_vec).collect())
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn bytes(&self) -> Vec<u8> {
        self.0.concat()
    }

    /// Some lines with their endings.
    pub(super) fn slice(&self, range: Range<usize>) -> Vec<u8> {
        self.0[range].concat()
    }

    /// A line without its ending; empty after the last one.
    pub(super) fn line(&self, index: usize) -> &[u8] {
        self.0.get(index).map_or(&[], |it| bare(it))
    }

    /// The numbers of the lines that pass a test.
    pub(super) fn find(&self, test: impl Fn(&[u8]) -> bool) -> Vec<usize> {
        (0..self.len()).filter(|it| test(self.line(*it))).collect()
    }

    /// The numbers of the lines that pass a test with their endings.
    pub(super) fn find_whole(&self, test: impl Fn(&[u8]) -> bool) -> Vec<usize> {
        (0..self.len()).filter(|it| test(&self.0[*it])).collect()
    }

    /// Whether a line is the marker at the end of a block.
    pub(super) fn ends_block(&self, index: usize) -> bool {
        self.block_around(index).is_some_and(|it| it.end == index + 1)
    }

    /// The lines of the block that a line inserted here would be in. Markers are recognised by the
    /// words BEGIN and END.
    pub(super) fn block_around(&self, index: usize) -> Option<Range<usize>> {
        let before = &self.0[..index.min(self.len())];
        (index..self.len()).find_map(|end| {
            let marker =
                std::str::from_utf8(self.line(end)).ok().filter(|it| it.contains("END"))?;
            let begin = marker.replacen("END", "BEGIN", 1);
            let is_marker = |it: &Vec<u8>| [marker, &begin].map(str::as_bytes).contains(&bare(it));
            let start = before.iter().rposition(is_marker)?;
            (self.line(start) == begin.as_bytes()).then_some(start..end + 1)
        })
    }

    /// Whether the last line has no ending.
    pub(super) fn is_open(&self) -> bool {
        self.0.last().is_some_and(|it| !it.ends_with(b"\n"))
    }

    /// Removes the ending of the last line.
    pub(super) fn open(&mut self) {
        if let Some(last) = self.0.last_mut() {
            last.truncate(bare(last).len());
        }
    }

    /// Gives the last line an ending.
    pub(super) fn close(&mut self) {
        if self.is_open() {
            self.replace_line(self.len() - 1, self.line(self.len() - 1).to_vec().as_slice());
        }
    }

    /// The ending of a line, or else that of the first one.
    fn ending(&self, index: usize) -> &'static [u8] {
        let line = self.0.get(index).filter(|it| it.ends_with(b"\n")).or(self.0.first());
        if line.is_some_and(|it| it.ends_with(b"\r\n")) { b"\r\n" } else { b"\n" }
    }

    /// Replaces lines with others, which get their endings from the file.
    pub(super) fn replace(&mut self, range: Range<usize>, lines: &[&[u8]]) {
        let ending = self.ending(range.start);
        let mut bytes: Vec<u8> = lines.iter().flat_map(|it| [*it, ending].concat()).collect();
        if self.is_open() && !range.is_empty() && range.end == self.len() {
            bytes.truncate(bare(&bytes).len());
        }
        self.splice(range, &bytes);
    }

    /// Replaces one line with another, which has an ending even if it is the last.
    pub(super) fn replace_line(&mut self, index: usize, line: &[u8]) {
        self.splice(index..index + 1, &[line, self.ending(index)].concat());
    }

    /// Replaces lines with a text as Ansible does: the new line endings are always LF.
    pub(super) fn replace_with_lf(&mut self, range: Range<usize>, text: &[u8]) {
        let before = range.start.checked_sub(1).map(|it| &mut self.0[it]);
        before.into_iter().filter(|it| !it.ends_with(b"\n")).for_each(|it| it.push(b'\n'));
        self.splice(range, &[text.strip_suffix(b"\n").unwrap_or(text), b"\n"].concat());
    }

    /// Replaces lines with these bytes. No two lines are joined.
    pub(super) fn splice(&mut self, range: Range<usize>, bytes: &[u8]) {
        let (ending, new) = (self.ending(0), Self::new(bytes).0);
        let touched = range.start.saturating_sub(1)..range.start + new.len();
        self.0.splice(range, new);
        let last = self.len().saturating_sub(1);
        for line in &mut self.0[touched.start..touched.end.min(last)] {
            if !line.ends_with(b"\n") {
                line.extend(ending);
            }
        }
    }

    /// Removes the lines with these sorted numbers.
    pub(super) fn remove(&mut self, numbers: &[usize]) {
        let mut index = 0..;
        self.0.retain(|_| index.next().is_some_and(|it| numbers.binary_search(&it).is_err()));
    }
}
