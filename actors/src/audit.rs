//! What a member notes beside the history of objects: refusals, logins, changes of security, uses
//! of secrets. Refusals have files of their own, as strangers can cause them.

mod ring;

use std::{
    cmp::Reverse,
    io,
    path::Path,
    sync::{Arc, Mutex, PoisonError},
};

use serde::{Deserialize, Serialize};

use self::ring::{FILE_BYTES_MAX, Ring};
use crate::{clock::Clock, task};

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
    clock: Clock,
    done: Arc<Ring>,
    refused: Arc<Ring>,
    /// A second, and the refusals in it.
    refusals: Arc<Mutex<(u64, u64)>>,
}

impl Audit {
    /// In a folder that is made when the first line is written.
    pub fn at(folder: &Path, clock: Clock) -> Self {
        Self::with_files_of(folder, clock, FILE_BYTES_MAX)
    }

    fn with_files_of(folder: &Path, clock: Clock, bytes: u64) -> Self {
        let [done, refused] =
            ["done-", "refused-"].map(|it| Arc::new(Ring::new(folder, it, bytes)));
        Self { clock, done, refused, refusals: Arc::default() }
    }

    /// Writes a line. If the disk does not take it, it goes to the log.
    pub async fn note(&self, by: &str, from: impl ToString, action: &str, refused: Option<String>) {
        let cut = |text: &str| text.chars().take(CHARS_MAX).collect::<String>();
        let (at_ms, from) = (self.clock.wall().get(), from.to_string());
        let refused = refused.as_deref().map(cut);
        let entries = self.admit(Entry { at_ms, by: cut(by), from, action: cut(action), refused });
        for entry in entries {
            let ring = if entry.refused.is_some() { &self.refused } else { &self.done }.clone();
            let write = move || {
                if let Err(error) = ring.append(&entry) {
                    tracing::warn!(%error, ?entry, "cannot write the audit log");
                }
            };
            task::spawn_blocking(write).await.unwrap_or_default();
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
                let (at_ms, refused) = (then * 1_000 + 999, Some("too many to record".to_owned()));
                entries.push(Entry { at_ms, action, refused, ..Entry::default() });
            }
        }
        refusals.1 += u64::from(entry.refused.is_some());
        if entry.refused.is_none() || refusals.1 <= REFUSALS_PER_S_MAX {
            entries.push(entry);
        }
        entries
    }

    /// The newest entries that are wanted, the newest first. It blocks.
    pub fn read(&self, limit: usize, wanted: impl Fn(&Entry) -> bool) -> io::Result<Vec<Entry>> {
        let mut found = self.done.read(limit, &wanted)?;
        found.extend(self.refused.read(limit, &wanted)?);
        found.sort_by_key(|entry| Reverse(entry.at_ms));
        found.truncate(limit);
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn refusals_push_nothing_else_out_of_the_files() {
        let folder = tempfile::tempdir().unwrap();
        let audit = Audit::with_files_of(folder.path(), Clock::new(), 20);
        audit.note("user/ann", "here", "set a role", None).await;
        for _ in 0..REFUSALS_PER_S_MAX {
            audit.note("anonymous", "there", "log in", Some("no".to_owned())).await;
        }
        assert!(audit.read(100, |it| it.refused.is_some()).unwrap().len() < 20);
        assert_eq!(audit.read(1, |it| it.refused.is_none()).unwrap()[0].action, "set a role");
    }

    #[tokio::test]
    async fn a_flood_of_refusals_is_counted_and_keeps_nothing_else_out() {
        let audit = Audit::at(Path::new(""), Clock::new());
        let refusal = Entry { refused: Some(String::new()), ..Entry::default() };
        let written = (0..REFUSALS_PER_S_MAX + 7).flat_map(|_| audit.admit(refusal.clone()));
        assert_eq!(written.count() as u64, REFUSALS_PER_S_MAX);
        assert_eq!(audit.admit(Entry::default()).len(), 1);
        assert_eq!(audit.admit(Entry { at_ms: 1_000, ..refusal })[0].action, "7 more refusals");
    }
}
