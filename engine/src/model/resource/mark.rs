//! The value of an undo mark ([`UNDONE`](super::UNDONE)).
//!
//! A mark stays in a node's Cfg until the whole node has converged, so it can outlast further
//! writes. It has a section for each undo, the latest first: `@REVISION`, and then its entries.
//! That lets a node skip the undos that it has already carried out.

use std::collections::BTreeSet;

use super::BACK_TO;
use crate::model::{id::Revision, value::Value};

/// In a mark: the node has written it itself, to return from a change that has cut it off. Its
/// revision is that of the change, which may have a mark too.
pub const RETURNED: &str = "kraken.returned";

/// The revision of the section that an entry begins.
fn heading(entry: &str) -> Option<Revision> {
    entry.strip_prefix('@')?.parse().ok().map(Revision::new)
}

/// The revision of the write that made a mark.
pub fn written_at(mark: &Value) -> Option<Revision> {
    heading(mark.texts().next()?)
}

/// The revision that identifies the latest undo in a mark. Sections that a node has written itself
/// have none.
pub fn latest_undo(mark: &Value) -> Option<Revision> {
    let is_own = mark.texts().any(|it| it == RETURNED);
    mark.texts().filter_map(heading).find(|it| *it != Revision::default()).filter(|_| !is_own)
}

/// The part of a mark that is newer than the undo `done`.
pub fn outstanding(mark: &Value, done: Option<Revision>) -> Vec<&str> {
    let done = done.filter(|_| latest_undo(mark).is_some());
    mark.texts().take_while(|it| done.is_none() || heading(it) != done).collect()
}

/// A mark without the undos up to `revision`; `None` if it has no others.
pub(crate) fn undos_after(mark: &Value, revision: Revision) -> Option<Value> {
    let later = mark.texts().take_while(|it| heading(it).is_none_or(|it| it > revision));
    Some(later.map(Value::from).collect()).filter(|it| written_at(it).is_some())
}

/// The mark of the write `revision`, followed by the sections of an `earlier` mark.
pub(super) fn stack<'a>(
    (revision, back_to): (Revision, Option<Revision>),
    entries: BTreeSet<&str>,
    earlier: impl IntoIterator<Item = &'a str>,
) -> Value {
    let target = back_to.map(|it| format!("{BACK_TO}{it}"));
    let (mut own, mut older): (BTreeSet<&str>, _) = (entries, Vec::new());
    own.extend(target.as_deref());
    let mut section = revision;
    for entry in earlier {
        section = heading(entry).unwrap_or(section);
        // A rollback to before another takes that one back.
        let is_void = entry.starts_with(BACK_TO) && back_to.is_some_and(|to| to < section);
        if section == revision {
            own.extend(heading(entry).is_none().then_some(entry));
        } else if !is_void && !own.contains(entry) {
            older.push(entry);
        }
    }
    let first = format!("@{revision}");
    [first.as_str()].into_iter().chain(own).chain(older).map(Value::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(text: &str) -> Value {
        text.split(' ').map(Value::from).collect()
    }

    #[test]
    fn each_undo_keeps_a_section_of_its_own() {
        let earlier = mark("@5 content kraken.to=2 mode");
        for (revision, back_to, expected) in [
            (9, Some(7), "@9 kraken.to=7 mode @5 content kraken.to=2"),
            (9, Some(3), "@9 kraken.to=3 mode @5 content"),
            (9, None, "@9 mode @5 content kraken.to=2"),
            (5, Some(2), "@5 content kraken.to=2 mode"),
        ] {
            let write = (Revision::new(revision), back_to.map(Revision::new));
            assert_eq!(stack(write, ["mode"].into(), earlier.texts()), mark(expected));
        }
    }

    #[test]
    fn a_retry_repeats_only_the_undos_that_were_reverted() {
        let after = |revision| undos_after(&mark("@9 a @5 b"), Revision::new(revision));
        assert_eq!([4, 5, 9].map(after), [Some(mark("@9 a @5 b")), Some(mark("@9 a")), None]);
    }

    #[test]
    fn only_the_undos_after_the_finished_one_are_outstanding() {
        for (text, done, expected, latest) in [
            ("@9 a @5 b", None, "@9 a @5 b", Some(9)),
            ("@9 a @5 b", Some(5), "@9 a", Some(9)),
            ("@9 a @5 b", Some(9), "", Some(9)),
            // After a restore from a backup, revisions are used again.
            ("@9 a @5 b", Some(12), "@9 a @5 b", Some(9)),
            ("@0 a @5 b", Some(5), "@0 a", Some(5)),
            ("@0 a", None, "@0 a", None),
            ("@5 a kraken.returned", Some(5), "@5 a kraken.returned", None),
        ] {
            let mark = mark(text);
            assert_eq!(outstanding(&mark, done.map(Revision::new)).join(" "), expected);
            assert_eq!(latest_undo(&mark), latest.map(Revision::new));
        }
    }
}
