//! What a member notes beside the history of objects: refusals, logins, changes of security, uses
//! of secrets. JSON lines in numbered files, of which the oldest goes when a new one begins.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, FileExt as _},
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
};

use serde::{Deserialize, Serialize};

use crate::clock::Clock;

/// Files that are kept.
pub const FILES_MAX: usize = 16;
/// Bytes from which a file is full.
pub const FILE_BYTES_MAX: u64 = 64 << 20;
/// Refusals that are written in one second; more are counted, so that nobody floods out the rest.
pub const REFUSALS_PER_S_MAX: u64 = 20;
/// Characters of each text of a line.
const CHARS_MAX: usize = 512;

/// One line.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Entry {
    /// When, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// Who.
    pub by: String,
    /// From which address.
    pub from: String,
    /// What they did or tried.
    pub action: String,
    /// Why it was refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
}

/// The audit files of a member.
#[derive(Debug, Clone)]
pub struct Audit {
    folder: PathBuf,
    clock: Clock,
    file_bytes_max: u64,
    file: Arc<Mutex<Option<File>>>,
    /// A second, and the refusals in it.
    refusals: Arc<Mutex<(u64, u64)>>,
}

impl Audit {
    /// In a folder that is made when the first line is written.
    pub fn at(folder: PathBuf, clock: Clock) -> Self {
        let (file, refusals) = (Arc::default(), Arc::default());
        Self { folder, clock, file_bytes_max: FILE_BYTES_MAX, file, refusals }
    }

    /// Writes a line. If the disk does not take it, it goes to the log.
    pub async fn note(&self, by: &str, from: impl ToString, action: &str, refused: Option<String>) {
        let cut = |text: &str| text.chars().take(CHARS_MAX).collect::<String>();
        let (at_ms, from) = (self.clock.wall().get(), from.to_string());
        let refused = refused.as_deref().map(cut);
        let entries = self.admit(Entry { at_ms, by: cut(by), from, action: cut(action), refused });
        for entry in entries {
            let audit = self.clone();
            let write = move || {
                if let Err(error) = audit.append(&entry) {
                    tracing::warn!(%error, ?entry, "the audit cannot be written");
                }
            };
            tokio::task::spawn_blocking(write).await.unwrap_or_default();
        }
    }

    /// What is written for an entry: perhaps nothing, perhaps first how many were left out.
    fn admit(&self, entry: Entry) -> Vec<Entry> {
        let mut refusals = self.refusals.lock().unwrap_or_else(PoisonError::into_inner);
        let (second, mut entries) = (entry.at_ms / 1_000, Vec::new());
        if refusals.0 != second {
            let (then, count) = std::mem::replace(&mut *refusals, (second, 0));
            if count > REFUSALS_PER_S_MAX {
                let action = format!("{} more refusals", count - REFUSALS_PER_S_MAX);
                entries.push(Entry { at_ms: then * 1_000 + 999, action, ..Entry::default() });
            }
        }
        refusals.1 += u64::from(entry.refused.is_some());
        if entry.refused.is_none() || refusals.1 <= REFUSALS_PER_S_MAX {
            entries.push(entry);
        }
        entries
    }

    fn path(&self, number: u64) -> PathBuf {
        self.folder.join(format!("{number:08}.jsonl"))
    }

    /// The numbers of the files, the newest first.
    fn numbers(&self) -> Vec<u64> {
        let files = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let number =
            |file: fs::DirEntry| file.file_name().to_str()?.strip_suffix(".jsonl")?.parse().ok();
        let mut numbers: Vec<u64> = files.filter_map(number).collect();
        numbers.sort_unstable_by(|one, other| other.cmp(one));
        numbers
    }

    fn append(&self, entry: &Entry) -> io::Result<()> {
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
        let mut file = File::options().create(true).read(true).append(true).open(path)?;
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
    pub fn read(&self, limit: usize, wanted: impl Fn(&Entry) -> bool) -> io::Result<Vec<Entry>> {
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

    #[tokio::test]
    async fn the_oldest_file_goes_and_a_torn_line_spoils_no_other() {
        let folder = tempfile::tempdir().unwrap();
        let audit = Audit { file_bytes_max: 20, ..Audit::at(folder.path().into(), Clock::new()) };
        let actions = |audit: &Audit| -> Vec<String> {
            audit.read(100, |_| true).unwrap().into_iter().map(|entry| entry.action).collect()
        };
        fs::write(audit.path(1), "{\"atMs\":").unwrap();
        audit.note("user/ann", "here", "first\nline", None).await;
        assert_eq!(actions(&audit), ["first\nline"]);
        for number in 1..=FILES_MAX {
            audit.note("user/ann", "here", &number.to_string(), None).await;
        }
        let newest: Vec<String> = (1..=FILES_MAX).rev().map(|it| it.to_string()).collect();
        assert_eq!(actions(&audit), newest);
    }

    #[tokio::test]
    async fn a_flood_of_refusals_is_counted_and_keeps_nothing_else_out() {
        let audit = Audit::at(PathBuf::new(), Clock::new());
        let refusal = Entry { refused: Some(String::new()), ..Entry::default() };
        let written = (0..REFUSALS_PER_S_MAX + 7).flat_map(|_| audit.admit(refusal.clone()));
        assert_eq!(written.count() as u64, REFUSALS_PER_S_MAX);
        assert_eq!(audit.admit(Entry::default()).len(), 1);
        assert_eq!(audit.admit(Entry { at_ms: 1_000, ..refusal })[0].action, "7 more refusals");
    }
}
