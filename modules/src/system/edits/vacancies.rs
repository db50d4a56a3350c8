//! Where the blocks were that have left a file, so that they return there when they are declared
//! again, as by an undo. At the end of the file, a block could belong to another section. Pure.

use std::{cmp::Reverse, ops::Range};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};

use super::{document::Document, original::Piece};

/// For how many blocks of one file the place is kept.
const VACANCIES_MAX: usize = 256;

/// The identity and the markers of each block, in the order in which they left. Its content is not
/// kept, as that may hold a secret.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Vacancies(Vec<(String, Piece)>);

impl Vacancies {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Notes a block that is about to leave.
    pub(super) fn add(&mut self, identity: &str, file: &Document, lines: Range<usize>) {
        self.0.retain(|it| it.0 != identity);
        self.0.push((identity.to_owned(), Piece::of_markers(file, lines)));
        self.0.drain(..self.0.len().saturating_sub(VACANCIES_MAX));
    }

    /// Puts the markers of a block back, if it has left.
    ///
    /// Its neighbours may be other blocks that have left. So all are put back, from the last on,
    /// and the others are noted and taken out again.
    pub(super) fn fill(&mut self, identity: &str, file: &mut Document) {
        if self.0.iter().all(|it| it.0 != identity) {
            return;
        }
        let mut starts: Vec<(usize, String)> = Vec::new();
        while let Some((name, piece)) = self.0.pop() {
            let mut at = piece.place(file, 0..file.len());
            at += usize::from(starts.iter().any(|it| it.0 + 1 == at));
            at = file.block_around(at).map_or(at, |it| it.end);
            file.splice(at..at, &STANDARD.decode(&piece.base64).unwrap_or_default());
            for (start, _) in starts.iter_mut().filter(|it| it.0 >= at) {
                *start += 2;
            }
            starts.push((at, name));
        }
        starts.sort_by_key(|it| Reverse(it.0));
        for (start, name) in starts.into_iter().filter(|it| it.1 != identity) {
            self.add(&name, file, start..start + 2);
            file.remove(&[start, start + 1]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_return_to_their_places_whatever_the_order() {
        let text = "top\n<a\na>\n<b\nb>\n<c\nc>\nMatch\n";
        let orders = ["abc", "acb", "bac", "bca", "cab", "cba"];
        for (out, back) in orders.into_iter().flat_map(|out| orders.map(|back| (out, back))) {
            let (mut file, mut all) = (Document::new(text.as_bytes()), Vacancies::default());
            for name in out.chars() {
                let start = file.find(|it| it == format!("<{name}").as_bytes())[0];
                all.add(&name.to_string(), &file, start..start + 2);
                file.remove(&[start, start + 1]);
            }
            file.splice(0..0, b"new\n");
            back.chars().for_each(|name| all.fill(&name.to_string(), &mut file));
            assert_eq!(file.bytes(), format!("new\n{text}").as_bytes(), "{out} {back}");
            assert!(all.is_empty());
        }
    }

    #[test]
    fn a_block_does_not_return_into_another() {
        let mut all = Vacancies::default();
        all.add("a", &Document::new(b"x\n<\n>\ny\n"), 1..3);
        let mut file = Document::new(b"# BEGIN b\nx\ny\n# END b\nz\n");
        all.fill("a", &mut file);
        assert_eq!(file.bytes(), b"# BEGIN b\nx\ny\n# END b\n<\n>\nz\n");
    }

    #[test]
    fn the_oldest_place_is_forgotten_at_the_limit() {
        let (file, mut all) = (Document::new(b"<\n>\n"), Vacancies::default());
        for number in 0..=VACANCIES_MAX {
            assert_eq!(all.0.len(), number);
            all.add(&number.to_string(), &file, 0..2);
        }
        assert_eq!((all.0.len(), all.0[0].0.as_str()), (VACANCIES_MAX, "1"));
    }
}
