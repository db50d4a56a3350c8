//! The lines of one resource before a change, and how they return to a file that others have
//! edited since. Pure.

use std::{cmp::Reverse, collections::BTreeMap, ops::Range};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    document::{Document, bare},
    part::Part,
};
use crate::system::target::digest;

/// How many of the lines that it has written a resource recognises.
const REMEMBERED: usize = 256;

/// What the module has done to lines that a resource shares with others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::system) struct Changes {
    /// Digests, as a line may be a secret.
    written: Vec<String>,
    /// Whether it has removed its part, or taken away more lines than the last matching one.
    has_cleared: bool,
}

impl Changes {
    pub(super) fn has_written(&self, line: &[u8]) -> bool {
        !self.written.is_empty() && self.written.contains(&digest(bare(line)))
    }

    /// Notes an edit. `line` is `None` for a removal.
    pub(super) fn note(&mut self, line: Option<&str>, before: &Document, after: &Document) {
        let Some(line) = line.map(|it| it.trim_end_matches(['\r', '\n']).as_bytes()) else {
            self.has_cleared = true;
            return;
        };
        let count = |file: &Document| file.find(|it| it == line).len();
        self.has_cleared |= count(after) > count(before) + 1;
        if !self.has_written(line) {
            self.written.insert(0, digest(line));
            self.written.truncate(REMEMBERED);
        }
    }
}

/// A line or a block, and where it was.
#[derive(Serialize, Deserialize)]
pub(super) struct Piece {
    pub(super) base64: String,
    index: usize,
    /// Whether it is the one that a change replaces.
    is_content: bool,
    /// The checksums of the line before it, and of the next one that belongs to no piece.
    neighbours: [Option<u64>; 2],
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Original {
    pieces: Vec<Piece>,
    /// The checksum of the file's last line, if that had no ending.
    open_end: Option<u64>,
}

fn checksum(file: &Document, index: Option<usize>) -> Option<u64> {
    index.filter(|it| *it < file.len()).map(|it| xxh3_64(file.line(it)))
}

impl Piece {
    /// The first and the last of some lines, which are the markers of a block.
    pub(super) fn of_markers(file: &Document, lines: Range<usize>) -> Self {
        let ends = [lines.start, lines.end - 1].map(|it| file.slice(it..it + 1));
        let neighbours = [lines.start.checked_sub(1), Some(lines.end)].map(|it| checksum(file, it));
        let base64 = STANDARD.encode(ends.concat());
        Self { base64, index: lines.start, is_content: false, neighbours }
    }

    /// Whether some lines have one of its neighbours.
    fn is_at(&self, file: &Document, lines: &Range<usize>) -> bool {
        let has = [lines.start.checked_sub(1), Some(lines.end)].map(|it| checksum(file, it));
        has[0] == self.neighbours[0] || has[1] == self.neighbours[1]
    }

    /// The place with most of its neighbours, and of several the nearest to where it was.
    pub(super) fn place(&self, file: &Document, room: Range<usize>) -> usize {
        let score = |at: usize| {
            let has = [checksum(file, at.checked_sub(1)), checksum(file, Some(at))];
            let [before, after] = [0, 1].map(|it| has[it] == self.neighbours[it]);
            (before && after, before || after, Reverse(at.abs_diff(self.index)))
        };
        let near = self.index.clamp(room.start, room.end);
        if score(near).0 {
            return near;
        }
        (room.start..=room.end).max_by_key(|it| score(*it)).unwrap_or(near)
    }
}

impl Original {
    pub(super) fn of(part: &impl Part, file: &Document) -> Result<Self, String> {
        let (mut pieces, mut run, mut content) = (Vec::new(), 0..0, part.get(file)?);
        for range in part.pieces(file)?.into_iter().rev() {
            run = range.start..if range.end == run.start { run.end } else { range.end };
            let neighbours = [range.start.checked_sub(1), Some(run.end)];
            let (index, neighbours) = (range.start, neighbours.map(|it| checksum(file, it)));
            let is_content = content.take_if(|it| it == file.line(index)).is_some();
            let base64 = STANDARD.encode(file.slice(range));
            pieces.push(Piece { base64, index, is_content, neighbours });
        }
        pieces.reverse();
        let open_end = checksum(file, file.len().checked_sub(1)).filter(|_| file.is_open());
        Ok(Self { pieces, open_end })
    }

    /// Takes away the lines that have come since, and brings back those that have gone.
    pub(super) fn restore(
        &self,
        part: &impl Part,
        changes: &Changes,
        file: &mut Document,
    ) -> Result<(), String> {
        let now = part.pieces(file)?;
        let mut unclaimed = BTreeMap::<Vec<u8>, Vec<Range<usize>>>::new();
        for range in now.iter().rev() {
            let lines = bare(&file.slice(range.clone())).to_vec();
            unclaimed.entry(lines).or_default().push(range.clone());
        }
        // After a removal, Kraken adds a line or a block elsewhere.
        let has_moved = |piece: &Piece, file: &Document, lines: &Range<usize>| {
            changes.has_cleared && !piece.is_at(file, lines)
        };
        let (mut missing, mut moved) = (Vec::new(), Vec::new());
        for piece in &self.pieces {
            let bytes = STANDARD.decode(&piece.base64).map_err(|it| it.to_string())?;
            let is_own = !part.is_shared() || changes.has_cleared || piece.is_content;
            match unclaimed.get_mut(bare(&bytes)).and_then(Vec::pop) {
                None if is_own => missing.push((piece, bytes)),
                Some(range) if has_moved(piece, file, &range) => {
                    moved.push(range);
                    missing.push((piece, bytes));
                }
                // An edit in Ansible's dialect may have changed only the line ending.
                Some(range) if changes.has_written(&bytes) && bytes.ends_with(b"\r\n") => {
                    file.splice(range, &bytes);
                }
                _ => {}
            }
        }
        let mut extra: Vec<Range<usize>> = unclaimed.into_values().flatten().collect();
        extra.sort_by_key(|it| it.start);
        extra.retain(|it| {
            !part.is_shared()
                || changes.has_written(file.line(it.start))
                || !missing.is_empty() && now.last() == Some(it)
        });
        extra.append(&mut moved);
        extra.sort_by_key(|it| it.start);
        let mut pairs = missing.iter().zip(&extra);
        if extra.len() == missing.len() && !pairs.any(|it| has_moved(it.0.0, file, it.1)) {
            for (range, (_, bytes)) in extra.into_iter().zip(missing).rev() {
                file.splice(range, &bytes);
            }
        } else {
            file.remove(&extra.into_iter().flatten().collect::<Vec<_>>());
            for (piece, bytes) in missing {
                let room = part.make_room(file);
                let at = piece.place(file, room);
                file.splice(at..at, &bytes);
            }
        }
        Ok(())
    }

    /// Takes back the ending that the last line got when others were added after it.
    pub(super) fn restore_end(&self, file: &mut Document) {
        if self.open_end.is_some() && self.open_end == checksum(file, file.len().checked_sub(1)) {
            file.open();
        }
    }
}
