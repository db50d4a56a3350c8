//! Reads and changes one line of an fstab, and keeps the others byte for byte.

use std::path::Path;

use crate::runtime::mounts::table::unescaped;

/// What a line says about its mount point.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) device: String,
    pub(super) fs_type: String,
    pub(super) options: String,
}

fn lines(table: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    table.split_inclusive(|byte| *byte == b'\n')
}

/// The fields of a line, if it is for this mount point.
fn fields(line: &[u8], path: &str) -> Option<Vec<String>> {
    let words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    let fields: Vec<String> =
        words.map(|it| String::from_utf8_lossy(&unescaped(it)).into_owned()).collect();
    (fields.len() >= 3 && !fields[0].starts_with('#') && Path::new(&fields[1]) == Path::new(path))
        .then_some(fields)
}

pub(super) fn find(table: &[u8], path: &str) -> Option<Entry> {
    let fields = lines(table).rev().find_map(|line| fields(line, path))?;
    let options = fields.get(3).map_or("defaults", |it| it).to_owned();
    Some(Entry { device: fields[0].clone(), fs_type: fields[2].clone(), options })
}

/// The table with this entry for a mount point, or with none. A line keeps its place and its
/// fields for dump and fsck.
pub(super) fn with(table: &[u8], path: &str, mut entry: Option<&Entry>) -> Vec<u8> {
    let format = |entry: &Entry, rest: &[String]| {
        let escape =
            |it: &str| it.replace('\\', "\\134").replace(' ', "\\040").replace('\t', "\\011");
        let rest = if rest.is_empty() { "0 0".to_owned() } else { rest.join(" ") };
        format!(
            "{} {rest}\n",
            [&entry.device, path, &entry.fs_type, &entry.options].map(escape).join(" ")
        )
    };
    let (mut result, is_new) = (Vec::new(), find(table, path).is_none());
    for line in lines(table) {
        match fields(line, path) {
            None => {
                // `mount -a` goes by the order of lines, so a parent stands before its children.
                let point = line.split(u8::is_ascii_whitespace).filter(|it| !it.is_empty()).nth(1);
                let is_below =
                    |it| Path::new(&*String::from_utf8_lossy(&unescaped(it))).starts_with(path);
                if is_new && !line.trim_ascii().starts_with(b"#") && point.is_some_and(is_below) {
                    result.extend(entry.take().map_or_default(|it| format(it, &[])).bytes());
                }
                result.extend(line);
            }
            Some(old) => result.extend(
                entry
                    .take()
                    .map_or_default(|it| format(it, old.get(4..).unwrap_or_default()))
                    .bytes(),
            ),
        }
    }
    if let Some(entry) = entry {
        result.extend(result.last().filter(|last| **last != b'\n').map(|_| b'\n'));
        result.extend(format(entry, &[]).bytes());
    }
    result
}

/// The lines of a mount point as they are written, each with its index.
pub(super) fn lines_of(table: &[u8], path: &str) -> Vec<(usize, Vec<u8>)> {
    lines(table)
        .map(<[u8]>::to_vec)
        .enumerate()
        .filter(|it| fields(&it.1, path).is_some())
        .collect()
}

/// The table with lines from [`lines_of`] in place of the present ones.
pub(super) fn with_lines(table: &[u8], path: &str, saved: &[(usize, Vec<u8>)]) -> Vec<u8> {
    let now = lines_of(table, path).first().map(|it| it.0).filter(|_| saved.len() == 1);
    let mut all: Vec<&[u8]> = lines(table).filter(|it| fields(it, path).is_none()).collect();
    for (index, line) in saved {
        all.insert(now.unwrap_or(*index).min(all.len()), line);
    }
    let mut result = Vec::new();
    for line in all {
        result.extend(result.last().filter(|last| **last != b'\n').map(|_| b'\n'));
        result.extend(line);
    }
    result
}

#[cfg(test)]
mod properties {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn an_entry_is_read_back_and_other_bytes_stay(
            table in any::<Vec<u8>>(),
            name in "[a-z \t\\\\0-7é]{1,9}",
        ) {
            let path = format!("/mnt/{name}");
            let entry = Entry { device: name, fs_type: "nfs".into(), options: "ro".into() };
            let added = with(&table, &path, Some(&entry));
            prop_assert!(added.starts_with(&table));
            prop_assert_eq!(&with(&added, &path, Some(&entry)), &added);
            prop_assert_eq!(find(&added, &path), Some(entry));
            let removed = with(&added, &path, None);
            prop_assert_eq!(removed.trim_ascii_end(), table.trim_ascii_end());
        }
    }

    #[test]
    fn a_changed_line_keeps_its_place_and_its_fsck_order() {
        let entry = Entry { device: "b".into(), fs_type: "xfs".into(), options: "ro".into() };
        let table = b"#a /srv xfs\na\t/srv/\txfs\tdefaults 1 2\nc /z xfs";
        assert_eq!(with(table, "/srv", Some(&entry)), b"#a /srv xfs\nb /srv xfs ro 1 2\nc /z xfs");
    }
}
