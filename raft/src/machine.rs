//! The state machine: the store behind the log, in memory, with its snapshots on disk.
//!
//! Readers look at the store under a read lock while entries are applied under the write lock, one
//! at a time; nothing is copied for either. A snapshot clones pointers and is encoded beside the
//! apply path. Whoever subscribes is told of each entry after the store shows it.

mod check;
mod growth;
mod snapshot;

use std::{
    io,
    sync::{Arc, OnceLock, RwLock, RwLockReadGuard, RwLockWriteGuard},
    time::{Duration, Instant},
};

use futures_util::{Stream, TryStreamExt};
use kraken_engine::{
    decide::admission::Observer,
    model::{
        id::{Revision, Term},
        time::Millis,
    },
    store::{ApplyError, Commit, LEVEL, Store},
};
use kraken_tls::Tls;
use openraft::{
    OptionalSend, RaftLogReader, RaftSnapshotBuilder, Snapshot,
    entry::RaftEntry,
    storage::{EntryResponder, RaftStateMachine},
};
use tokio::sync::{broadcast, watch};

pub use self::snapshot::StateError;
pub(crate) use self::{
    check::{Checks, Note, Notes, Verdict},
    growth::Growth,
    snapshot::{Image, Incoming, Snapshots},
};
use crate::{
    background,
    history::History,
    log::Log,
    options::CHECK_ENTRIES,
    runtime::{QUICK_BYTES_MAX, blocking_if, locked},
    types::{Answer, Data, Entry, LogId, Payload, SnapshotMeta, StoredMembership, Types},
};

/// Entries that a subscriber may be behind before it is told that it lagged.
pub const EVENTS_MAX: usize = 4096;
/// How long entries are applied before other tasks have their turn.
const TURN: Duration = Duration::from_millis(5);

/// What is held under the lock: the store and what it is the result of.
#[derive(Default)]
struct Held {
    store: Store,
    applied: Option<LogId>,
    membership: StoredMembership,
}

/// The store as readers and the applier share it.
pub(crate) struct Shared {
    held: RwLock<Held>,
    /// The index that will be applied next.
    next: watch::Sender<u64>,
    events: broadcast::Sender<Arc<Commit>>,
    history: OnceLock<History>,
    pub(crate) observer: OnceLock<Observer>,
    pub(crate) growth: Growth,
    pub(crate) checks: Checks,
    /// The feature level that this member knows.
    known: u32,
    /// Learns of keys and roles before anybody can read them.
    tls: Tls,
}

impl Default for Shared {
    fn default() -> Self {
        Self::new(LEVEL, CHECK_ENTRIES, Tls::default())
    }
}

impl Shared {
    /// Of a member that knows a feature level; what is held is noted every so many entries.
    pub(crate) fn new(known: u32, check_entries: u64, tls: Tls) -> Self {
        Self {
            tls,
            known,
            held: RwLock::default(),
            next: watch::Sender::new(0),
            events: broadcast::Sender::new(EVENTS_MAX),
            history: OnceLock::new(),
            observer: OnceLock::new(),
            growth: Growth::default(),
            checks: Checks::new(check_entries),
        }
    }

    /// Has this member alone hold something else from now on.
    #[cfg(test)]
    pub(crate) fn spoil(&self) {
        use kraken_engine::model::command::{Command, Proposal, Targets};

        let mut held = self.held.write().unwrap();
        let command = Command::Freeze { targets: Targets::All };
        let proposal = Proposal {
            request: None,
            by: None,
            author: "nobody".to_owned(),
            at: Millis::ZERO,
            command,
        };
        let revision = held.store.revision();
        held.store.admit(revision, Term::new(1), &proposal);
    }

    fn read(&self) -> Option<RwLockReadGuard<'_, Held>> {
        locked(self.held.try_read(), || self.held.read())
    }

    fn write(&self) -> io::Result<RwLockWriteGuard<'_, Held>> {
        locked(self.held.try_write(), || self.held.write()).ok_or_else(poisoned)
    }

    /// Looks at the store. The applier waits meanwhile. `None` after a panic while applying, when
    /// the store may be half-way.
    pub(crate) fn with<R>(&self, look: impl FnOnce(&Store) -> R) -> Option<R> {
        self.read().map(|held| look(&held.store))
    }

    /// The store as a whole.
    pub(crate) fn whole(&self) -> Option<Arc<Store>> {
        self.with(|store| Arc::new(store.clone()))
    }

    /// The store, the last entry that is part of it, and the membership; nothing where no entry was
    /// applied yet.
    pub(crate) fn held_last(&self) -> Option<(Store, LogId, StoredMembership)> {
        let held = self.read()?;
        Some((held.store.clone(), held.applied?, held.membership.clone()))
    }

    /// Applies everything that a log holds after a snapshot, committed or not.
    pub(crate) async fn replay(
        &self,
        newest: Option<(SnapshotMeta, Store)>,
        log: &Log,
    ) -> io::Result<()> {
        if let Some((meta, store)) = newest {
            self.replace(&meta, store)?;
        }
        let (mut log, mut next) = (log.clone(), next_index(self.applied()));
        loop {
            let entries = log.limited_get_log_entries(next, u64::MAX).await?;
            if entries.is_empty() {
                return Ok(());
            }
            for entry in entries {
                if entry.log_id().index != next {
                    return Err(io::Error::other(format!("entry {next} is missing in the log")));
                }
                next += 1;
                self.apply(entry)?;
            }
        }
    }

    /// What was applied last.
    pub(crate) fn applied(&self) -> Option<LogId> {
        self.read().and_then(|held| held.applied)
    }

    /// Follows the index that will be applied next.
    pub(crate) fn watch(&self) -> watch::Receiver<u64> {
        self.next.subscribe()
    }

    /// Waits until all that the store shows now was told to whoever follows, and to the history.
    pub(crate) async fn told(&self) -> Option<()> {
        let next = next_index(self.applied());
        let told = self.watch().wait_for(|told| *told >= next).await.map(drop);
        told.ok()
    }

    /// Follows what is applied.
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<Arc<Commit>> {
        self.events.subscribe()
    }

    /// Remembers from now on what is applied.
    pub(crate) fn keep(&self, history: History) {
        // Only the first is kept; a member is opened once.
        drop(self.history.set(history));
    }

    /// What was applied in the past.
    pub(crate) fn history(&self) -> Option<&History> {
        self.history.get()
    }

    fn apply(&self, entry: Entry) -> io::Result<Answer> {
        let id = entry.log_id();
        // Members also compare their data in each new term, and so at once after a migration.
        let is_checked = self.checks.is_due(id.index) || matches!(entry.payload, Payload::Blank);
        let answer = match entry.payload {
            Payload::Blank => {
                self.write_for(id)?.store.begin_term(Revision::new(id.index));
                Answer::Applied
            }
            Payload::Membership(membership) => {
                self.write_for(id)?.membership = StoredMembership::new(Some(id), membership);
                Answer::Applied
            }
            Payload::Normal(data) => self.apply_effect(id, &data)?,
        };
        if is_checked {
            let held = self.read().ok_or_else(poisoned)?;
            self.checks.note(id.index, &held.store);
        }
        Ok(answer)
    }

    /// Locks the store to apply an entry.
    fn write_for(&self, id: LogId) -> io::Result<RwLockWriteGuard<'_, Held>> {
        let mut held = self.write()?;
        held.applied = Some(id);
        Ok(held)
    }

    fn apply_effect(&self, id: LogId, data: &Data) -> io::Result<Answer> {
        let (since, is_large) = (Instant::now(), data.bytes().len() > QUICK_BYTES_MAX);
        let effect = blocking_if(is_large, || data.effect()).map_err(|it| unusable(id, it))?;
        let answer = blocking_if(is_large || !effect.is_quick(), || {
            let mut held = self.write_for(id)?;
            let commit = match held.store.apply(Term::new(*id.leader_id), &effect) {
                Ok(commit) => commit,
                Err(ApplyError::Outdated) => return Ok(Answer::Skipped),
                Err(error) => return Err(unusable(id, error)),
            };
            self.check_level(&held.store)?;
            self.tls.follow(held.store.security());
            drop(held);
            if let Some(commit) = commit {
                self.publish(Arc::new(commit));
            }
            Ok(Answer::Applied)
        });
        self.growth.add(data.bytes().len(), since.elapsed());
        answer
    }

    /// Whether this member can go on with what it holds.
    fn check_level(&self, store: &Store) -> io::Result<()> {
        let (held, known) = (store.level(), self.known);
        if held <= known {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "feature level {held} is in use and this release supports {known}; start a newer one"
        )))
    }

    fn publish(&self, commit: Arc<Commit>) {
        self.checks.changed(&commit.changes);
        if let Some(history) = self.history.get() {
            history.write(&commit);
        }
        // Without subscribers nobody has to know.
        drop(self.events.send(commit));
    }

    fn replace(&self, meta: &SnapshotMeta, store: Store) -> io::Result<()> {
        self.check_level(&store)?;
        let revision = store.revision();
        self.checks.begin(&store);
        self.tls.follow(store.security());
        let mut held = self.write()?;
        *held = Held { store, applied: meta.last_log_id, membership: meta.last_membership.clone() };
        drop(held);
        self.growth.reset();
        self.next.send_replace(next_index(meta.last_log_id));
        drop(self.events.send(Arc::new(Commit {
            revision,
            author: String::new(),
            by: None,
            at: Millis::ZERO,
            note: None,
            undone: None,
            changes: Vec::new(),
            declared: true,
            reset: true,
            enforced: Vec::new(),
        })));
        Ok(())
    }
}

fn next_index(applied: Option<LogId>) -> u64 {
    applied.map_or(0, |id| id.index + 1)
}

fn unusable(id: LogId, why: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!(
        "entry {} cannot be applied ({why}); run `kraken setup server --rejoin` on this member",
        id.index
    ))
}

fn poisoned() -> io::Error {
    io::Error::other("an entry could not be applied before")
}

/// What openraft drives.
pub(crate) struct Machine {
    shared: Arc<Shared>,
    snapshots: Arc<Snapshots>,
    /// Whether there was no room for a snapshot when one was due.
    is_tight: bool,
}

impl Machine {
    /// Takes over what the snapshots hold.
    pub(crate) fn new(
        shared: Arc<Shared>,
        snapshots: Arc<Snapshots>,
        newest: Option<(SnapshotMeta, Store)>,
    ) -> io::Result<Self> {
        if let Some((meta, store)) = newest {
            shared.replace(&meta, store)?;
        }
        Ok(Self { shared, snapshots, is_tight: false })
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Image;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let held = self.shared.read().ok_or_else(poisoned)?;
        Ok((held.applied, held.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let mut since = Instant::now();
        while let Some((entry, responder)) = entries.try_next().await? {
            let answer = self.shared.apply(entry)?;
            if let Some(responder) = responder {
                responder.send(answer);
            }
            if since.elapsed() > TURN {
                tokio::task::yield_now().await;
                since = Instant::now();
            }
        }
        self.shared.next.send_replace(next_index(self.shared.applied()));
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        let is_tight = !force && !self.snapshots.room();
        if is_tight && !self.is_tight {
            tracing::warn!("no disk space for a snapshot; the log grows until there is some");
        }
        self.is_tight = is_tight;
        if is_tight {
            return None;
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.shared.growth.reset();
        let view = self.shared.read().map(|held| {
            let meta = SnapshotMeta {
                last_log_id: held.applied,
                last_membership: held.membership.clone(),
            };
            (meta, held.store.clone())
        });
        let (snapshots, shared) = (Arc::clone(&self.snapshots), Arc::clone(&self.shared));
        Builder { view, snapshots, shared }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, image: Image) -> io::Result<()> {
        let (snapshots, wanted) = (Arc::clone(&self.snapshots), meta.clone());
        let shared = Arc::clone(&self.shared);
        let install = move || {
            let (_, store) = snapshots.decode(&image)?;
            // Before it is in place: what lies between here and there is known to nobody here.
            if let Some(history) = shared.history() {
                history.restart(store.revision());
            }
            snapshots.place(&wanted, image)?;
            io::Result::Ok(store)
        };
        let store = tokio::task::spawn_blocking(install).await.map_err(io::Error::other)??;
        blocking_if(true, || self.shared.replace(meta, store))
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<openraft::alias::SnapshotOf<Types, Image>>> {
        let current = self.snapshots.current();
        Ok(current.map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

/// Builds one snapshot from a store that nobody changes any more; there is none after a panic while
/// applying.
pub(crate) struct Builder {
    view: Option<(SnapshotMeta, Store)>,
    snapshots: Arc<Snapshots>,
    shared: Arc<Shared>,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = Image;

    async fn build_snapshot(&mut self) -> io::Result<openraft::alias::SnapshotOf<Types, Image>> {
        let (meta, store) = self.view.take().ok_or_else(poisoned)?;
        let (snapshots, shared) = (Arc::clone(&self.snapshots), Arc::clone(&self.shared));
        let build = move || {
            // The log that the history could be made of again may go once the snapshot stands.
            if let Some(Err(error)) = shared.history().map(|history| history.sync(store.revision()))
            {
                tracing::warn!(%error, "the history is not durable up to this snapshot");
            }
            let snapshot = snapshots.save(&meta, &store)?;
            shared.growth.note_build(background::processor_time());
            io::Result::Ok(Snapshot { meta, snapshot })
        };
        background::run("snapshot", build).await?
    }
}

pub(crate) type Raft = openraft::Raft<Types, crate::machine::Machine>;

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use openraft::vote::RaftLeaderId as _;

    use super::*;

    #[tokio::test]
    async fn what_the_store_shows_is_waited_for() {
        let shared = Shared::default();
        assert_eq!(shared.told().now_or_never(), Some(Some(())));
        let leader = <Types as openraft::RaftTypeConfig>::LeaderId::new(1, 1);
        shared.apply(Entry::new_blank(LogId::new(leader.to_committed(), 7))).unwrap();
        assert_eq!(shared.told().now_or_never(), None, "nobody was told of it yet");
        shared.next.send_replace(8);
        assert_eq!(shared.told().now_or_never(), Some(Some(())));
    }
}
