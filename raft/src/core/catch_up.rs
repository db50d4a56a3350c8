//! Whether a member has the present Cfg, or is still applying earlier writes.
//!
//! It has caught up when it has applied what a leader has reported as committed. After a silence,
//! such a report may be old itself, as it may have waited in a socket. Then the leader is asked.

use std::{
    fs,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use kraken_engine::model::mutex::lock;
use kraken_os::atomic_file;
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, sleep};

use super::{Core, Node};
use crate::{runtime::blocking_if, types::Types};

/// After a longer time without a message of a leader, a member no longer trusts the next ones.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// The pause before the leader is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(100);

/// What a member knows about how far behind it is.
pub(super) struct CatchUp {
    /// Exists while it is catching up, so that a restart does not take its Cfg for a present one.
    marker: PathBuf,
    state: Mutex<State>,
}

#[derive(Clone, Copy, Default)]
struct State {
    /// The index after the last entry that a leader has reported as committed.
    committed_next: u64,
    heard_at: Option<Instant>,
    /// The number of silences so far, and of those after which a leader has answered.
    silences: u64,
    answered: u64,
    is_marked: bool,
}

impl CatchUp {
    pub(super) fn open(marker: PathBuf) -> Self {
        let is_marked = marker.exists();
        let state = State { silences: is_marked.into(), is_marked, ..State::default() };
        Self { marker, state: Mutex::new(state) }
    }

    fn mark(&self, state: &mut State, is_marked: bool) {
        if std::mem::replace(&mut state.is_marked, is_marked) == is_marked {
            return;
        }
        let change = || {
            if is_marked {
                atomic_file::rewrite(&self.marker, b"").map(drop)
            } else {
                fs::remove_file(&self.marker)
            }
        };
        if let Err(error) = blocking_if(true, change) {
            tracing::warn!(path = ?self.marker, %error, "cannot record the catch-up");
        }
    }
}

impl Node {
    /// Takes note of a leader's message before its entries can be applied. openraft's metrics may
    /// come later than that.
    pub(super) fn note_append(&self, request: &AppendEntriesRequest<Types>) {
        let next = |id: Option<crate::types::LogId>| id.map_or(0, |it| it.index + 1);
        let (applied, held) = (*self.shared.watch().borrow(), next(self.log.last()));
        let mut state = lock(&self.catch_up.state);
        let silence =
            state.heard_at.replace(Instant::now()).map(|it| self.awake.whole(it.elapsed()));
        state.silences += u64::from(silence.is_none_or(|it| it > SILENCE_MAX));
        state.committed_next = state.committed_next.max(next(request.leader_commit));
        if applied >= state.committed_next {
            self.catch_up.mark(&mut state, false);
        } else if state.silences > state.answered
            && state.committed_next > held + request.entries.len() as u64
        {
            self.catch_up.mark(&mut state, true);
        }
    }
}

impl Core {
    /// Waits until this member has caught up.
    pub(crate) async fn catch_up(self: &Arc<Self>) {
        let Some(catch_up) = self.node().map(|it| &it.catch_up) else { return };
        let State { committed_next: mut next, silences, answered, .. } = *lock(&catch_up.state);
        if silences > answered {
            next = loop {
                match self.join_round(false).await {
                    Ok(next) => break next,
                    Err(_) => sleep(ASK_AGAIN).await,
                }
            };
        }
        // The sender lives as long as `self`.
        drop(self.shared.watch().wait_for(|applied| *applied >= next).await);
        if silences > answered {
            let mut state = lock(&catch_up.state);
            state.answered = silences;
            if state.silences == silences {
                catch_up.mark(&mut state, false);
            }
        }
    }

    /// Whether it has caught up without waiting.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.node().is_none_or(|node| {
            let state = *lock(&node.catch_up.state);
            state.silences == state.answered
                && *self.shared.watch().borrow() >= state.committed_next
        })
    }
}
