//! JSON lines in numbered files, of which the oldest goes when a new one begins.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, FileExt as _},
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use kraken_os::private;

use super::Entry;

/// Files that are kept.
const FILES_MAX: usize = 8;
/// Bytes from which a file is full.
pub(super) const FILE_BYTES_MAX: u64 = 64 << 20;

/// The files of a folder whose names begin alike.
#[derive(Debug)]
pub(super) struct Ring {
    folder: PathBuf,
    prefix: &'static str,
    file_bytes_max: u64,
    file: Mutex<Option<File>>,
}

impl Ring {
    pub(super) fn new(folder: &Path, prefix: &'static str, file_bytes_max: u64) -> Self {
        Self { folder: folder.to_owned(), prefix, file_bytes_max, file: Mutex::default() }
    }

    fn path(&self, number: u64) -> PathBuf {
        self.folder.join(format!("{}{number:08}.jsonl", self.prefix))
    }

    /// The numbers of the files, the newest first.
    fn numbers(&self) -> Vec<u64> {
        let files = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let number = |file: fs::DirEntry| {
            file.file_name()
                .to_str()?
                .strip_prefix(self.prefix)?
                .strip_suffix(".jsonl")?
                .parse()
                .ok()
        };
        let mut numbers: Vec<u64> = files.filter_map(number).collect();
        numbers.sort_unstable_by(|one, other| other.cmp(one));
        numbers
    }

    pub(super) fn append(&self, entry: &Entry) -> io::Result<()> {
        let mut held = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        let has_room = |file: &File| file.metadata().is_ok_and(|it| it.len() < self.file_bytes_max);
        let mut file = held.take().filter(has_room).map_or_else(|| self.open(), Ok)?;
        file.write_all(format!("{}\n", serde_json::to_string(entry)?).as_bytes())?;
        *held = Some(file);
        Ok(())
    }

    fn open(&self) -> io::Result<File> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        let last = self.numbers().first().copied().unwrap_or(1);
        let is_full = fs::metadata(self.path(last)).is_ok_and(|it| it.len() >= self.file_bytes_max);
        let path = self.path(last + u64::from(is_full));
        let mut file = private::options().create(true).read(true).append(true).open(path)?;
        // A line that a crash or a full disk has torn must not spoil the next.
        let mut end = *b"\n";
        file.read_at(&mut end, file.metadata()?.len().saturating_sub(1))?;
        if end != *b"\n" {
            file.write_all(b"\n")?;
        }
        for old in self.numbers().into_iter().skip(FILES_MAX) {
            fs::remove_file(self.path(old))?;
        }
        Ok(file)
    }

    /// The newest entries that are wanted, the newest first. It blocks.
    pub(super) fn read(
        &self,
        limit: usize,
        wanted: impl Fn(&Entry) -> bool,
    ) -> io::Result<Vec<Entry>> {
        let mut found = Vec::new();
        for number in self.numbers() {
            if found.len() == limit {
                break;
            }
            let bytes = fs::read(self.path(number))?;
            let entries = bytes.rsplit(|byte| *byte == b'\n').flat_map(serde_json::from_slice);
            found.extend(entries.filter(&wanted).take(limit - found.len()));
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_file_goes_and_a_torn_line_spoils_no_other() {
        let folder = tempfile::tempdir().unwrap();
        let ring = Ring::new(folder.path(), "done-", 20);
        let append = |action| ring.append(&Entry { action, ..Entry::default() }).unwrap();
        let actions = || -> Vec<String> {
            ring.read(100, |_| true).unwrap().into_iter().map(|entry| entry.action).collect()
        };
        fs::write(ring.path(1), "{\"atMs\":").unwrap();
        append("first\nline".to_owned());
        assert_eq!(actions(), ["first\nline"]);
        let newest: Vec<String> = (1..=FILES_MAX).rev().map(|it| it.to_string()).collect();
        newest.iter().rev().cloned().for_each(append);
        assert_eq!(actions(), newest);
    }
}
