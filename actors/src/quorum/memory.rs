//! A quorum of one in memory, for tests: commits at once, keeps nothing, may be told to fail.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use kraken_engine::{
    decide::admission::{self, Observations},
    model::{
        command::{Command, Outcome, PROPOSAL_BYTES_MAX, Proposal},
        id::{ClusterId, Epoch, MemberId, Name, Revision, Term},
        mutex::lock,
    },
    store::{Store, history::Record},
};
use kraken_tls::Tls;
use tokio::sync::{broadcast, mpsc, watch};

use super::{Commit, Consistency, Leadership, Member, Quorum, QuorumError, QuorumStatus, Records};
use crate::clock::Clock;

/// What stands for a backup.
pub const BACKUP: [&[u8]; 2] = [b"all of ", b"it"];
/// Commits that a watcher of the port may be behind.
const COMMITS_MAX: usize = 1_024;

/// A quorum of one member in memory.
pub struct MemoryQuorum {
    observer: std::sync::OnceLock<super::Observer>,
    store: Mutex<Store>,
    index: AtomicU64,
    tls: Mutex<Tls>,
    commits: broadcast::Sender<Arc<Commit>>,
    leadership: watch::Sender<Leadership>,
    founded: Mutex<Option<Member>>,
    /// What every call answers instead of doing anything.
    fault: Mutex<Option<QuorumError>>,
    /// How many reads had to ask the quorum.
    asked: AtomicU64,
    /// The writes after a revision.
    history: Mutex<(Revision, Vec<Record>)>,
    name: Name,
}

impl MemoryQuorum {
    /// A quorum that is not founded yet.
    pub fn new(name: Name) -> Self {
        Self {
            observer: <_>::default(),
            store: Mutex::new(Store::new()),
            index: AtomicU64::new(0),
            tls: Mutex::default(),
            commits: broadcast::channel(COMMITS_MAX).0,
            leadership: watch::channel(Leadership::default()).0,
            founded: Mutex::new(None),
            fault: Mutex::new(None),
            asked: AtomicU64::new(0),
            history: Mutex::default(),
            name,
        }
    }

    /// Has every call fail from now on, or no longer.
    pub fn set_fault(&self, fault: Option<QuorumError>) {
        *lock(&self.fault) = fault;
    }

    /// Has it tell an identity of the keys and roles that it applies.
    pub fn tell(&self, tls: Tls) {
        *lock(&self.tls) = tls;
    }

    /// How many reads so far took a round of the quorum, which costs as much as a write.
    pub fn asked(&self) -> u64 {
        self.asked.load(Ordering::Relaxed)
    }

    /// Forgets what was written up to a revision.
    pub fn forget(&self, upto: Revision) {
        let mut history = lock(&self.history);
        history.0 = upto;
        history.1.retain(|record| record.revision > upto);
    }

    /// Says who leads.
    pub fn set_leadership(&self, leadership: Leadership) {
        self.leadership.send_replace(leadership);
    }

    /// Founds the cluster.
    pub fn found(&self) -> MemberId {
        let member = Member {
            id: MemberId::new(1),
            name: self.name.clone(),
            raft: "127.0.0.1:1".to_owned(),
            http: "127.0.0.1:2".to_owned(),
            sync: "127.0.0.1:3".to_owned(),
            level: self.look(Store::level),
            voter: true,
            matched: None,
        };
        let id = member.id;
        *lock(&self.founded) = Some(member);
        self.apply(&proposal(Command::Found { cluster: ClusterId::new(7) }));
        let term = Term::new(1);
        self.set_leadership(Leadership { leader: Some(id), is_me: true, term, is_ready: true });
        id
    }

    /// Applies a proposal and tells the watchers.
    pub fn apply(&self, proposal: &Proposal) -> Outcome {
        self.admit(proposal, &Observations::default())
    }

    fn admit(&self, proposal: &Proposal, observed: &Observations) -> Outcome {
        let mut store = lock(&self.store);
        let index = Revision::new(self.index.fetch_add(1, Ordering::Relaxed) + 1);
        let (before, term) = (store.revision(), Term::new(1));
        let admit = |copy: &mut Store| admission::admit(copy, observed, (index, term), proposal);
        let prepared = store.clone().prepare_with(index, term, proposal, admit);
        let commit = store.apply(term, &prepared.effect);
        assert_eq!(commit.as_ref().err(), None, "{proposal:?}");
        lock(&self.tls).follow(store.security());
        if let Ok(Some(commit)) = commit
            && commit.revision > before
        {
            if !commit.changes.is_empty() {
                lock(&self.history).1.push(Record::of(&commit));
            }
            // Without watchers nobody has to know.
            drop(self.commits.send(Arc::new(commit)));
        }
        prepared.applied.outcome
    }

    /// Looks at the store.
    pub fn look<R>(&self, look: impl FnOnce(&Store) -> R) -> R {
        look(&lock(&self.store))
    }

    /// Tells the watchers that everything may have changed.
    pub fn reset(&self) {
        let revision = self.look(Store::revision);
        drop(self.commits.send(Arc::new(Commit {
            revision,
            author: String::new(),
            by: None,
            at: <_>::default(),
            note: None,
            undone: None,
            changes: Vec::new(),
            declared: false,
            reset: true,
            enforced: Vec::new(),
        })));
    }

    fn check(&self) -> Result<(), QuorumError> {
        if let Some(fault) = lock(&self.fault).clone() {
            return Err(fault);
        }
        if lock(&self.founded).is_none() {
            let why = "this member is not in a cluster";
            return Err(QuorumError::Unavailable(why.to_owned()));
        }
        Ok(())
    }
}

/// A command as a test proposes it.
pub fn proposal(command: Command) -> Proposal {
    Proposal {
        request: None,
        by: None,
        author: "test".to_owned(),
        at: Clock::new().wall(),
        command,
    }
}

impl Quorum for MemoryQuorum {
    fn observe_with(&self, observer: super::Observer) {
        self.observer.get_or_init(|| observer);
    }

    fn propose(&self, proposal: Proposal) -> BoxFuture<'_, Result<Outcome, QuorumError>> {
        async move {
            self.check()?;
            let bytes = serde_json::to_vec(&proposal).map_or(0, |bytes| bytes.len());
            if bytes > PROPOSAL_BYTES_MAX {
                return Err(QuorumError::TooLarge { bytes, limit: PROPOSAL_BYTES_MAX });
            }
            let is_guarded = self.look(|store| admission::is_guarded(store, &proposal));
            let seen = match self.observer.get().filter(|_| is_guarded) {
                Some(observe) => observe().await.unwrap_or_default(),
                None => <_>::default(),
            };
            Ok(self.admit(&proposal, &Observations { seen, members: [self.name.clone()].into() }))
        }
        .boxed()
    }

    fn with_store<'a>(
        &'a self,
        consistency: Consistency,
        read: Box<dyn FnOnce(&Store) + Send + 'a>,
    ) -> BoxFuture<'a, Result<(), QuorumError>> {
        async move {
            if consistency != Consistency::Stale {
                self.asked.fetch_add(1, Ordering::Relaxed);
                self.check()?;
            }
            self.look(read);
            Ok(())
        }
        .boxed()
    }

    fn history(&self, after: Revision) -> BoxFuture<'_, Result<Box<dyn Records>, QuorumError>> {
        async move {
            self.check()?;
            let (horizon, records) = lock(&self.history).clone();
            if after < horizon {
                return Err(QuorumError::Gone { horizon });
            }
            let later = records.into_iter().filter(|record| record.revision > after);
            Ok(Box::new(later.collect::<Vec<Record>>()) as Box<dyn Records>)
        }
        .boxed()
    }

    fn commits(&self) -> broadcast::Receiver<Arc<Commit>> {
        self.commits.subscribe()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    fn followed(&self) -> Option<Duration> {
        let leads = self.leadership.borrow().is_me && self.check().is_ok();
        leads.then_some(Duration::ZERO)
    }

    fn status(&self) -> QuorumStatus {
        let leadership = *self.leadership.borrow();
        let index = self.index.load(Ordering::Relaxed);
        let founded = lock(&self.founded).clone();
        QuorumStatus {
            cluster: founded.as_ref().map(|_| ClusterId::new(7)),
            member: founded.as_ref().map(|member| member.id),
            role: match founded {
                None => "UNINITIALISED",
                Some(_) if leadership.is_me => "LEADER",
                Some(_) => "FOLLOWER",
            }
            .to_owned(),
            term: leadership.term,
            leader: leadership.leader,
            level: self.look(Store::level),
            revision: self.look(Store::revision),
            applied: index,
            last_log: index,
            members: founded.into_iter().collect(),
        }
    }

    fn epoch(&self) -> Epoch {
        self.look(Store::epoch)
    }

    fn backup(
        &self,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<mpsc::Receiver<Bytes>, QuorumError>> {
        async move {
            if consistency != Consistency::Stale {
                self.check()?;
            }
            let (pieces, taken) = mpsc::channel(BACKUP.len());
            for piece in BACKUP {
                // There is room for all of them.
                drop(pieces.try_send(Bytes::from_static(piece)));
            }
            Ok(taken)
        }
        .boxed()
    }

    fn restore(
        &self,
        mut pieces: mpsc::Receiver<Bytes>,
    ) -> BoxFuture<'_, Result<MemberId, QuorumError>> {
        async move {
            let mut bytes = Vec::new();
            while let Some(piece) = pieces.recv().await {
                bytes.extend_from_slice(&piece);
            }
            if bytes != BACKUP.concat() {
                return Err(QuorumError::BadBackup("the backup is damaged at byte 0".to_owned()));
            }
            self.init().await
        }
        .boxed()
    }

    fn init(&self) -> BoxFuture<'_, Result<MemberId, QuorumError>> {
        async move {
            if lock(&self.founded).is_some() {
                let why = "this member already belongs to a cluster";
                return Err(QuorumError::Refused(why.to_owned()));
            }
            Ok(self.found())
        }
        .boxed()
    }

    fn join(&self, via: Vec<String>, _: bool) -> BoxFuture<'_, Result<MemberId, QuorumError>> {
        async move { Err(QuorumError::Unavailable(format!("no member at {}", via.join(", ")))) }
            .boxed()
    }

    fn remove(&self, _: MemberId) -> BoxFuture<'_, Result<(), QuorumError>> {
        async move { Err(QuorumError::Refused("the last member cannot be removed".to_owned())) }
            .boxed()
    }

    fn promote(&self, _: MemberId) -> BoxFuture<'_, Result<(), QuorumError>> {
        async move { Ok(()) }.boxed()
    }

    fn transfer(&self, to: MemberId) -> BoxFuture<'_, Result<(), QuorumError>> {
        let known = lock(&self.founded).as_ref().is_some_and(|member| member.id == to);
        let refused = QuorumError::Refused(format!("{to} is not a voter"));
        let answer = if known { Ok(()) } else { Err(refused) };
        async move { answer }.boxed()
    }
}
