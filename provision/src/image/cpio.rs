//! An archive as the kernel unpacks it: cpio in the format "newc" (the kernel's buffer-format.rst).
//! Everything in it is root's.

use std::collections::BTreeSet;

/// Kinds of files, among the bits of a mode.
const FOLDER: u32 = 0o040_000;
const FILE: u32 = 0o100_000;
const LINK: u32 = 0o120_000;
/// What comes last.
const TRAILER: &str = "TRAILER!!!";

/// An archive in the making.
#[derive(Debug, Default)]
pub struct Archive {
    bytes: Vec<u8>,
    entries: u32,
    folders: BTreeSet<String>,
}

impl Archive {
    /// Adds a folder, and those above it, unless they are there.
    pub fn folder(&mut self, path: &str) {
        if path.is_empty() || self.folders.contains(path) {
            return;
        }
        self.above(path);
        self.folders.insert(path.to_owned());
        self.entry(path, FOLDER | 0o755, &[]);
    }

    /// Adds a file with these permissions.
    pub fn file(&mut self, path: &str, mode: u32, content: &[u8]) {
        self.above(path);
        self.entry(path, FILE | mode, content);
    }

    /// Adds a symbolic link.
    pub fn link(&mut self, path: &str, target: &str) {
        self.above(path);
        self.entry(path, LINK | 0o777, target.as_bytes());
    }

    fn above(&mut self, path: &str) {
        if let Some((above, _)) = path.rsplit_once('/') {
            self.folder(above);
        }
    }

    fn entry(&mut self, path: &str, mode: u32, content: &[u8]) {
        self.entries += 1;
        let size = |length: usize| u32::try_from(length).unwrap_or(u32::MAX);
        let fields = [
            self.entries,
            mode,
            0, // the user,
            0, // the group,
            1, // links to it,
            0, // when it was changed,
            size(content.len()),
            0, // the device it is on, and the one it is, in two parts each,
            0,
            0,
            0,
            size(path.len() + 1),
            0, // and a sum that this format does not have.
        ];
        self.bytes.extend(b"070701");
        self.bytes.extend(fields.iter().flat_map(|field| format!("{field:08x}").into_bytes()));
        self.bytes.extend(path.as_bytes());
        self.bytes.push(0);
        self.pad();
        self.bytes.extend(content);
        self.pad();
    }

    fn pad(&mut self) {
        self.bytes.resize(self.bytes.len().next_multiple_of(4), 0);
    }

    /// The whole archive.
    pub fn finish(mut self) -> Vec<u8> {
        self.entry(TRAILER, 0, &[]);
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_comes_after_its_folders_and_all_begins_at_fours() {
        let mut archive = Archive::default();
        archive.file("a/b/c", 0o644, b"hello");
        archive.link("a/b/d", "/x");
        let bytes = archive.finish();
        let text = String::from_utf8(bytes).unwrap();
        let heads: Vec<usize> = text.match_indices("070701").map(|(at, _)| at).collect();
        assert_eq!(heads.len(), 5);
        assert!(heads.iter().all(|at| at % 4 == 0));
        let names: Vec<&str> = heads.iter().map(|at| &text[at + 110..]).collect();
        let starts = ["a\0", "a/b\0", "a/b/c\0hello\0", "a/b/d\0/x\0", "TRAILER!!!\0"];
        for (name, start) in names.iter().zip(starts) {
            assert!(name.starts_with(start), "{start:?} is not at {:?}", &name[..12]);
        }
        assert!(text.starts_with("07070100000001000041ed00000000"));
    }
}
