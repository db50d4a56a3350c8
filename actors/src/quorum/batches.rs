//! Commits in batches, for who need not be woken by each of thousands a second.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::broadcast::{
        Receiver,
        error::{RecvError, TryRecvError},
    },
    time::{Instant, sleep_until},
};

use super::Commit;

/// How long commits are collected while they come thick and fast.
const PAUSE: Duration = Duration::from_millis(5);
/// Commits in quick succession that are handed over at once all the same.
const BURST: usize = 16;
/// Changed objects after which a batch takes no further commit.
const CHANGES_MAX: usize = 1_024;

/// A subscription to commits.
pub struct Batches {
    commits: Receiver<Arc<Commit>>,
    /// When the last batch was taken.
    taken: Instant,
    /// Commits since the last lull.
    streak: usize,
    is_behind: bool,
}

impl Batches {
    /// Of the commits that a receiver has not seen.
    pub fn new(commits: Receiver<Arc<Commit>>) -> Self {
        Self { commits, taken: Instant::now(), streak: 0, is_behind: false }
    }

    /// The next commits, which it collects for a moment if they are many. Cancel safe.
    pub async fn paced(&mut self) -> Result<Vec<Arc<Commit>>, RecvError> {
        if self.streak > BURST && !self.is_behind {
            sleep_until(self.taken + PAUSE).await;
        }
        self.prompt().await
    }

    /// Adds to a batch all commits that are waiting.
    pub fn complete(&mut self, mut batch: Vec<Arc<Commit>>) -> Result<Vec<Arc<Commit>>, RecvError> {
        for _ in 0..self.commits.len() {
            match self.commits.try_recv() {
                Ok(commit) => batch.push(commit),
                Err(TryRecvError::Lagged(missed)) => return Err(RecvError::Lagged(missed)),
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            }
        }
        Ok(batch)
    }

    /// The next commits, as soon as there is one. Cancel safe.
    pub async fn prompt(&mut self) -> Result<Vec<Arc<Commit>>, RecvError> {
        let first = self.commits.recv().await?;
        let (mut changes, mut batch) = (first.changes.len(), vec![first]);
        while changes < CHANGES_MAX {
            match self.commits.try_recv() {
                Ok(commit) => {
                    changes += commit.changes.len().max(1);
                    batch.push(commit);
                }
                Err(TryRecvError::Lagged(missed)) => return Err(RecvError::Lagged(missed)),
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            }
        }
        let was_lull = batch.len() == 1 && self.taken.elapsed() >= PAUSE;
        self.streak = if was_lull { 0 } else { self.streak.saturating_add(batch.len()) };
        (self.taken, self.is_behind) = (Instant::now(), changes >= CHANGES_MAX);
        Ok(batch)
    }
}

#[cfg(test)]
mod tests {
    use kraken_engine::model::{
        command::{Command, Targets},
        id::Name,
    };

    use super::*;
    use crate::quorum::{
        Quorum as _,
        memory::{MemoryQuorum, proposal},
    };

    #[tokio::test(start_paused = true)]
    async fn only_a_stream_of_commits_is_collected() {
        let quorum = MemoryQuorum::new(Name::constant("m1"));
        quorum.found();
        let mut batches = Batches::new(quorum.commits());
        for (commits, waits) in [(1, false), (BURST, false), (2, true), (1, true), (1, false)] {
            for _ in 0..commits {
                quorum.apply(&proposal(Command::Freeze { targets: Targets::All }));
            }
            let since = Instant::now();
            assert_eq!(batches.paced().await.unwrap().len(), commits);
            assert_eq!(since.elapsed() >= PAUSE, waits, "{commits}");
        }
    }
}
