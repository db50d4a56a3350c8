//! Joins the member of `kraken_raft` to the port of `kraken_actors`: the two rooms do not know each
//! other, so words are translated here, one for one, and nothing is decided.

use std::{ops::ControlFlow, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kraken_actors::{
    quorum::{
        Commit, Consistency, Exclusion, Leadership, Member, Observer, Quorum, QuorumError,
        QuorumStatus, Records, Standings,
    },
    registrar::begin_anew,
};
use kraken_engine::{
    model::{
        command::{Outcome, PROPOSAL_BYTES_MAX, Proposal},
        id::{ClusterId, Epoch, MemberId, Name, Revision},
        security::Mode,
    },
    store::{Store, history::Record},
};
use kraken_raft::{Handle, HistoryError, MembershipError, ProposeError, ReadError, Reading};
use kraken_tls::Tls;
use tokio::{
    sync::{broadcast, mpsc, watch},
    time::timeout,
};

use super::identity;
use crate::config::Config;

/// A member of the quorum behind the port.
pub(crate) struct RaftQuorum {
    raft: Handle,
    tls: Tls,
    name: Name,
    /// Whether a cluster that is founded here has security enabled.
    is_secure: bool,
    /// Whether `cluster.init` is set.
    has_init: bool,
}

/// How long founding waits for the CA, so that the next command finds it.
const CA_WITHIN: Duration = Duration::from_secs(10);
/// How long the answer to `init` and `join` waits for the member's own node, for the same reason.
const NODE_WITHIN: Duration = Duration::from_secs(5);

impl RaftQuorum {
    /// Puts a member behind the port.
    pub(crate) fn new(raft: Handle, tls: Tls, name: Name, config: &Config) -> Arc<Self> {
        let (is_secure, has_init) =
            (identity::first_mode(config) != Mode::Open, config.cluster.init);
        Arc::new(Self { raft, tls, name, is_secure, has_init })
    }

    /// The error of a join or a restore. Names `cluster.init` where that is the likely cause.
    fn entry_error(&self, error: MembershipError) -> QuorumError {
        let is_founder = self.has_init && self.raft.status().members.len() <= 1;
        if !is_founder || !matches!(error, MembershipError::Member { .. }) {
            return membership_error(error);
        }
        QuorumError::Refused(format!(
            "{error}: {} creates a new cluster when its data directory is empty, because \
             cluster.init is true. Stop it, remove that setting, move the data directory aside, \
             start it and try again",
            self.name
        ))
    }

    /// Names the cause where the quorum is unavailable only to this member.
    fn explain(&self, error: QuorumError) -> QuorumError {
        match (error, self.raft.exclusion()) {
            (QuorumError::Unavailable(_), Some(it)) => {
                QuorumError::Unavailable(it.cause(self.name.as_str()))
            }
            (error, _) => error,
        }
    }

    /// Whether it belongs to a cluster.
    pub(crate) fn is_member(&self) -> bool {
        self.raft.is_member()
    }

    /// Forgets the anchors of a cluster whose log is gone.
    async fn begin(&self, founds: bool) -> Result<(), MembershipError> {
        if self.raft.status().member.is_some() {
            return Ok(());
        }
        begin_anew(&self.tls, founds)
            .await
            .map_err(|error| MembershipError::Refused { why: error.to_string() })
    }

    /// Founds a cluster.
    pub(crate) async fn found(&self) -> Result<MemberId, MembershipError> {
        self.begin(self.is_secure).await?;
        let (member, mut keyrings) = (self.raft.init().await?, self.tls.keyrings());
        drop(
            timeout(
                CA_WITHIN,
                keyrings.wait_for(|it| it.is_certified() || !self.tls.is_founding()),
            )
            .await,
        );
        Ok(member)
    }

    /// Joins a cluster.
    pub(crate) async fn enter(
        &self,
        via: Vec<String>,
        learner: bool,
    ) -> Result<MemberId, MembershipError> {
        self.begin(false).await?;
        self.raft.join(via, learner).await
    }

    /// Waits until this member has registered its node. It is a member also where that is late.
    async fn registered(&self) {
        let mut commits = self.raft.subscribe();
        let is_missing = |store: &Store| store.node(&self.name).is_none();
        let registering = async {
            while self.raft.read_with(kraken_raft::Consistency::Stale, is_missing).await == Ok(true)
            {
                if matches!(commits.recv().await, Err(broadcast::error::RecvError::Closed)) {
                    return;
                }
            }
        };
        drop(timeout(NODE_WITHIN, registering).await);
    }
}

fn propose_error(error: ProposeError) -> QuorumError {
    match error {
        ProposeError::Unavailable { why } => QuorumError::Unavailable(why),
        ProposeError::Overloaded => QuorumError::Overloaded,
        ProposeError::Timeout { .. } => QuorumError::Timeout,
        ProposeError::TooLarge { bytes } => {
            QuorumError::TooLarge { bytes, limit: PROPOSAL_BYTES_MAX }
        }
        ProposeError::Codec { .. } => QuorumError::Refused(error.to_string()),
    }
}

fn read_error(error: ReadError) -> QuorumError {
    match error {
        ReadError::Unavailable { why } => QuorumError::Unavailable(why),
        ReadError::Overloaded => QuorumError::Overloaded,
        ReadError::Behind | ReadError::Stopped => QuorumError::Unavailable(error.to_string()),
    }
}

fn history_error(error: HistoryError) -> QuorumError {
    match error {
        HistoryError::Gone { horizon } => QuorumError::Gone { horizon },
        HistoryError::Stopped | HistoryError::Read(_) => {
            QuorumError::Unavailable(format!("{:#}", anyhow::Error::new(error)))
        }
    }
}

/// Files of the history behind the port.
struct Written(Reading);

impl Records for Written {
    fn each(&self, see: &mut dyn FnMut(Record) -> ControlFlow<()>) -> Result<(), QuorumError> {
        self.0.each(see).map_err(history_error)
    }
}

fn membership_error(error: MembershipError) -> QuorumError {
    match error {
        MembershipError::Unavailable { why } => QuorumError::Unavailable(why),
        MembershipError::Timeout => QuorumError::Timeout,
        MembershipError::Refused { why } => QuorumError::Refused(why),
        MembershipError::Backup(_) => {
            QuorumError::BadBackup(format!("{:#}", anyhow::Error::new(error)))
        }
        MembershipError::Member { .. } | MembershipError::Folder(_) | MembershipError::Start(_) => {
            QuorumError::Refused(format!("{:#}", anyhow::Error::new(error)))
        }
    }
}

fn role(role: kraken_raft::Role) -> &'static str {
    match role {
        kraken_raft::Role::Leader => "LEADER",
        kraken_raft::Role::Follower => "FOLLOWER",
        kraken_raft::Role::Learner => "LEARNER",
        kraken_raft::Role::Candidate => "CANDIDATE",
        kraken_raft::Role::Uninitialised => "UNINITIALISED",
    }
}

/// A member as others see it; `None` where its name is none, which raft does not let in.
fn member(theirs: kraken_raft::Member) -> Option<Member> {
    Some(Member {
        id: theirs.id,
        name: Name::new(theirs.name).ok()?,
        raft: theirs.address,
        http: theirs.http,
        sync: theirs.sync,
        level: theirs.level,
        voter: theirs.voter,
        matched: theirs.matched,
    })
}

impl Quorum for RaftQuorum {
    fn observe_with(&self, observer: Observer) {
        self.raft.observe_with(observer);
    }

    fn propose(&self, proposal: Proposal) -> BoxFuture<'_, Result<Outcome, QuorumError>> {
        Box::pin(async move {
            self.raft.propose(proposal).await.map_err(|it| self.explain(propose_error(it)))
        })
    }

    fn with_store<'a>(
        &'a self,
        asked: Consistency,
        read: Box<dyn FnOnce(&Store) + Send + 'a>,
    ) -> BoxFuture<'a, Result<(), QuorumError>> {
        Box::pin(async move {
            self.raft.read_with(asked, read).await.map_err(|it| self.explain(read_error(it)))
        })
    }

    fn history(&self, after: Revision) -> BoxFuture<'_, Result<Box<dyn Records>, QuorumError>> {
        Box::pin(async move {
            let reading = self.raft.history(after).await.map_err(history_error)?;
            Ok(Box::new(Written(reading)) as Box<dyn Records>)
        })
    }

    fn commits(&self) -> broadcast::Receiver<Arc<Commit>> {
        self.raft.subscribe()
    }

    fn catch_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.raft.catch_up())
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.raft.watch_leadership()
    }

    fn followed(&self) -> Option<Duration> {
        self.raft.followed()
    }

    fn status(&self) -> QuorumStatus {
        let theirs = self.raft.status();
        QuorumStatus {
            cluster: Some(theirs.cluster).filter(|cluster| *cluster != ClusterId::default()),
            member: theirs.member,
            role: role(theirs.role).to_owned(),
            term: theirs.term,
            leader: theirs.leader,
            level: theirs.level,
            revision: theirs.revision,
            applied: theirs.applied,
            last_log: theirs.last_log.unwrap_or_default(),
            members: theirs.members.into_iter().filter_map(member).collect(),
        }
    }

    fn exclusion(&self) -> Option<Exclusion> {
        self.raft.exclusion()
    }

    fn standings(&self) -> BoxFuture<'_, Option<Standings>> {
        Box::pin(self.raft.standings())
    }

    fn epoch(&self) -> Epoch {
        self.raft.epoch()
    }

    fn backup(
        &self,
        asked: Consistency,
    ) -> BoxFuture<'_, Result<mpsc::Receiver<Bytes>, QuorumError>> {
        Box::pin(async move { self.raft.backup(asked).await.map_err(read_error) })
    }

    fn restore(
        &self,
        pieces: mpsc::Receiver<Bytes>,
    ) -> BoxFuture<'_, Result<MemberId, QuorumError>> {
        Box::pin(async move {
            self.begin(false).await.map_err(membership_error)?;
            self.raft.restore(pieces).await.map_err(|error| self.entry_error(error))
        })
    }

    fn init(&self) -> BoxFuture<'_, Result<MemberId, QuorumError>> {
        Box::pin(async move {
            let member = self.found().await.map_err(membership_error)?;
            self.registered().await;
            Ok(member)
        })
    }

    fn join(
        &self,
        via: Vec<String>,
        learner: bool,
    ) -> BoxFuture<'_, Result<MemberId, QuorumError>> {
        Box::pin(async move {
            let member = self.enter(via, learner).await.map_err(|error| self.entry_error(error))?;
            self.registered().await;
            Ok(member)
        })
    }

    fn remove(&self, member: MemberId) -> BoxFuture<'_, Result<(), QuorumError>> {
        Box::pin(async move { self.raft.remove(member).await.map_err(membership_error) })
    }

    fn promote(&self, member: MemberId) -> BoxFuture<'_, Result<(), QuorumError>> {
        Box::pin(async move { self.raft.promote(member).await.map_err(membership_error) })
    }

    fn transfer(&self, to: MemberId) -> BoxFuture<'_, Result<(), QuorumError>> {
        Box::pin(async move { self.raft.transfer(to).await.map_err(membership_error) })
    }
}
