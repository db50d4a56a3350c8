//! Edits the content of an `authorized_keys` file. The declared keys stand in a marked block, and
//! take the place of all other lines with the same keys.

use std::{collections::BTreeSet, ops::Range};

use super::key_line::{is_comment, public_key};

const BEGIN: &[u8] = b"# BEGIN kraken\n";
const END: &[u8] = b"# END kraken\n";

/// The declared keys of a user.
#[derive(Clone, Default)]
pub(super) struct KeyList {
    pub(super) lines: Vec<String>,
    /// Whether all other keys are removed.
    pub(super) is_exclusive: bool,
    /// The lines that return to their place outside the block, because an undo takes back the
    /// declaration that replaced them.
    pub(super) given_back: Vec<String>,
}

fn lines(file: &[u8]) -> Vec<&[u8]> {
    file.split_inclusive(|byte| *byte == b'\n').collect()
}

/// `file` without the keys that none of the `new` files has.
pub(super) fn without_revoked(file: &[u8], new: &[&[u8]]) -> Vec<u8> {
    let valid: BTreeSet<_> = new.iter().flat_map(|it| lines(it)).filter_map(public_key).collect();
    let mut kept = lines(file);
    kept.retain(|line| public_key(line).is_none_or(|it| valid.contains(it)));
    kept.concat()
}

/// The block with its markers; an empty range at the end if there is none.
fn block(lines: &[&[u8]]) -> Range<usize> {
    let is = |line: &[u8], marker: &[u8]| line.trim_ascii() == marker.trim_ascii();
    let end = lines.iter().rposition(|it| is(it, END));
    let block =
        end.and_then(|end| Some(lines[..end].iter().rposition(|it| is(it, BEGIN))?..end + 1));
    block.unwrap_or(lines.len()..lines.len())
}

pub(super) fn has_block(file: &[u8]) -> bool {
    !block(&lines(file)).is_empty()
}

/// The lines with keys of a user's files: those in the block, and the others.
pub(super) fn key_lines<'a>(files: &[&'a [u8]]) -> (Vec<&'a [u8]>, Vec<&'a [u8]>) {
    let mut outside = files.first().map_or_default(|it| lines(it));
    let mut inside: Vec<_> = outside.drain(block(&outside)).collect();
    outside.extend(files.iter().skip(1).flat_map(|it| lines(it)));
    for all in [&mut inside, &mut outside] {
        all.retain(|it| public_key(it).is_some());
    }
    (inside, outside)
}

/// A file without its block and without some other lines, and with `more` lines at its end.
pub(super) fn without_block(
    file: &[u8],
    is_dropped: impl Fn(&[u8]) -> bool,
    more: &[String],
) -> Vec<u8> {
    let mut kept = lines(file);
    kept.drain(block(&kept));
    kept.retain(|it| !is_dropped(it));
    let mut new = kept.concat();
    append(&mut new, more);
    new
}

fn append(file: &mut Vec<u8>, lines: &[String]) {
    for line in lines {
        file.extend(file.last().filter(|it| **it != b'\n').map(|_| b'\n'));
        file.extend(line.bytes().chain(*b"\n"));
    }
}

/// The digests of the lines of a file.
pub(super) fn digests(file: &[u8]) -> impl Iterator<Item = u64> {
    lines(file).into_iter().map(digest)
}

fn digest(line: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(line.trim_ascii())
}

/// `original` with what others have added and removed since. `others` is `now` without Kraken's
/// keys, and `is_taken` says whether it was Kraken that removed a line.
pub(super) fn restored(
    original: &[u8],
    [now, others]: [&[u8]; 2],
    is_taken: impl Fn(u64) -> bool,
) -> Vec<u8> {
    let [had, has] = [original, now].map(|it| digests(it).collect::<BTreeSet<_>>());
    let (mut kept, mut added) = (lines(original), lines(others));
    kept.retain(|it| has.contains(&digest(it)) || is_taken(digest(it)));
    added.retain(|it| !had.contains(&digest(it)));
    let mut new = kept.concat();
    new.extend(new.last().filter(|it| **it != b'\n' && !added.is_empty()).map(|_| b'\n'));
    [new, added.concat()].concat()
}

impl KeyList {
    /// The new contents of a user's files, and the lines with keys that the new block replaces.
    pub(super) fn edit(&self, files: &[&[u8]]) -> (Vec<Vec<u8>>, Vec<String>) {
        let first = lines(files[0]);
        let (block, mut replaced) = (block(&first), Vec::new());
        let ours =
            first[block.clone()].iter().copied().chain(self.lines.iter().map(String::as_bytes));
        let ours: BTreeSet<&[u8]> = ours.filter_map(public_key).collect();
        let mut keep = |lines: &[&[u8]], drops_all: bool| {
            let is_ours = |line: &[u8]| public_key(line).is_some_and(|it| ours.contains(it));
            let (dropped, kept): (Vec<&[u8]>, Vec<_>) =
                lines.iter().partition(|it| is_ours(it) || drops_all && !is_comment(it));
            replaced.extend(
                dropped.iter().map(|it| String::from_utf8_lossy(it.trim_ascii()).into_owned()),
            );
            kept.concat()
        };
        let mut new = keep(&first[..block.start], self.is_exclusive);
        keep(&first[block.clone()], true);
        append(&mut new, &self.given_back);
        if !self.lines.is_empty() {
            new.extend(new.last().filter(|last| **last != b'\n').map(|_| b'\n'));
            new.extend([BEGIN, self.lines.join("\n").as_bytes(), b"\n", END].concat());
        }
        new.extend(keep(&first[block.end..], self.is_exclusive));
        let others = files[1..].iter().map(|it| keep(&lines(it), self.is_exclusive));
        ([new].into_iter().chain(others).collect(), replaced)
    }
}

#[cfg(test)]
mod properties {
    use proptest::prelude::*;

    use super::KeyList;

    fn with_keys(file: &[u8], keys: &[&str]) -> Vec<u8> {
        let lines = keys.iter().map(|it| (*it).to_owned()).collect();
        KeyList { lines, ..KeyList::default() }.edit(&[file]).0[0].clone()
    }

    proptest! {
        #[test]
        fn only_managed_keys_change(own in "(key\r?\n|\n|# BEGIN kraken\n|\\PC{0,5}\n){0,6}x?") {
            let second = with_keys(&with_keys(own.as_bytes(), &["old"]), &["new"]);
            prop_assert_eq!(&second, &with_keys(own.as_bytes(), &["new"]));
            prop_assert!(second.starts_with(own.as_bytes()));
            let others = super::without_block(&second, |_| false, &[]);
            let restored = super::restored(own.as_bytes(), [&second, &others], |_| false);
            prop_assert_eq!(restored, own.as_bytes());
            let emptied = with_keys(&second, &[]);
            prop_assert_eq!(emptied.trim_ascii_end(), own.as_bytes().trim_ascii_end());
        }

        #[test]
        fn a_declared_key_is_revoked_in_any_form(
            line in concat!(
                r#" ?(restrict |command="a \\" AAAAb c",pty\t)?"#,
                r#"ssh-rsa[ \t]{1,2}AAAAa( "x| AAAAb)?\r?\n"#,
            ),
        ) {
            let other = "# ssh-rsa AAAAa\nssh-rsa AAAAb AAAAa\n";
            let adopted = with_keys([&line, other].concat().as_bytes(), &["ssh-rsa AAAAa"]);
            let copied = [&adopted, line.as_bytes()].concat();
            prop_assert_eq!(with_keys(&copied, &[]), other.as_bytes());
        }
    }
}
