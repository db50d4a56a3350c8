//! Changes of the membership as the one who wants them sees it: joining, removing, handing over the
//! lead.
//!
//! A member asks whoever leads, which checks and does it (`lead.rs`). Each step can be repeated, so
//! that an answer that was lost costs a second try and no more.

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
    time::Duration,
};

use kraken_engine::model::{
    id::{ClusterId, MemberId},
    mutex::lock,
};
use kraken_tls::EnrolError;
use tokio::time::{Instant, timeout_at};

use super::{
    Core, StartError,
    propose::{Missed, Pauses, describe},
};
use crate::{
    backup::BackupError,
    codec::decode,
    folder::{FolderError, Identity, Phase},
    status::Which,
    transport::{Channel, LinkError, Reply, Request, encoded, stranger},
};

/// Time for one member to answer a change before another one is asked.
pub(super) const ASK_TIMEOUT: Duration = Duration::from_secs(30);
/// Elections that one handover of the lead may cause; writes wait during each.
const HANDOVERS_MAX: usize = 3;
/// Members of a cluster, learners included.
pub const MEMBERS_MAX: usize = 9;

/// The membership was not changed.
#[derive(Debug, thiserror::Error)]
pub enum MembershipError {
    /// This data folder is a member's already.
    #[error("this server is already member {member} of a cluster")]
    Member {
        /// Its id.
        member: MemberId,
    },
    /// The change makes no sense or would do harm.
    #[error("refused: {why}")]
    Refused {
        /// Why.
        why: String,
    },
    /// Nobody could do it in time; it was not done.
    #[error("the quorum is not available: {why}")]
    Unavailable {
        /// What the last attempt met.
        why: String,
    },
    /// The time was up; it may still be done. Look at the status, or repeat it.
    #[error("no answer in time; the change may or may not have been made")]
    Timeout,
    /// The data folder cannot be written.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// What the quorum was to begin with is none.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// This member cannot be started.
    #[error(transparent)]
    Start(Box<StartError>),
}

impl MembershipError {
    /// Whether the same change may succeed later.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Unavailable { .. } | Self::Timeout => true,
            Self::Member { .. }
            | Self::Refused { .. }
            | Self::Backup(_)
            | Self::Folder(_)
            | Self::Start(_) => false,
        }
    }

    fn given_up(unknown: bool, why: String) -> Self {
        if unknown { Self::Timeout } else { Self::Unavailable { why } }
    }

    pub(crate) fn stopped() -> Self {
        Self::Unavailable { why: "this member has stopped".to_owned() }
    }

    pub(super) fn start(error: StartError) -> Self {
        Self::Start(Box::new(error))
    }
}

/// What asking came to.
enum JoinOutcome {
    Reply(Reply),
    Again(Missed),
}

impl Core {
    /// Joins through the members at these addresses, perhaps as one that does not vote.
    pub(crate) async fn join(
        self: &Arc<Self>,
        via: Vec<String>,
        learner: bool,
    ) -> Result<MemberId, MembershipError> {
        // A join that is in progress tries these addresses too, and may so do the work of this one.
        let (offered, was_member) = (Arc::<[String]>::from(via.clone()), self.is_member());
        let joins_before = lock(&self.joins).iter().any(|it| it.strong_count() > 0);
        lock(&self.joins).push(Arc::downgrade(&offered));
        let _becoming = self.becoming.lock().await;
        if let Some(node) = self.node().filter(|_| joins_before && !was_member && self.is_member())
        {
            return Ok(MemberId::new(node.member));
        }
        if let Some(Identity {
            member,
            phase: Phase::Joining(_) | Phase::JoiningAsLearner(_),
            ..
        }) = self.identity()?
        {
            // It was given an id, and not admitted in time.
            self.be_admitted(via, learner).await?;
            return Ok(member);
        }
        self.expect_nobody()?;
        self.clear_folder()?;
        let request = Request::Join(self.peer.clone());
        let (cluster, member) = match self.ask_strangers(&via, (0, 0), &request).await? {
            Reply::Joined { cluster, member } => (ClusterId::new(cluster), MemberId::new(member)),
            other => return Err(MembershipError::Unavailable { why: describe(&other) }),
        };
        let phase = if learner { Phase::JoiningAsLearner } else { Phase::Joining };
        let identity = Identity::new(cluster, member, phase(via.clone()));
        self.set_identity(&identity)?;
        self.open_node(&identity).await.map_err(MembershipError::start)?;
        self.be_admitted(via, learner).await?;
        Ok(member)
    }

    /// Does what is left to do of joining.
    pub(super) async fn be_admitted(
        &self,
        mut via: Vec<String>,
        learner: bool,
    ) -> Result<(), MembershipError> {
        let node = self.node().ok_or_else(MembershipError::stopped)?;
        via.extend_from_slice(&self.options.peers);
        let (cluster, member) = (node.cluster, node.member);
        let request = Request::Admit { member, peer: self.peer.clone(), learner };
        match self.ask_strangers(&via, (cluster, member), &request).await? {
            Reply::Done => {}
            other => return Err(MembershipError::Unavailable { why: describe(&other) }),
        }
        let identity = Identity::new(ClusterId::new(cluster), MemberId::new(member), Phase::Member);
        self.set_identity(&identity)
    }

    /// These addresses, after those of the other joins that wait meanwhile.
    fn join_addresses(&self, via: &[String]) -> Vec<String> {
        let mut joins = lock(&self.joins);
        joins.retain(|it| it.strong_count() > 0);
        let waiting = joins.iter().rev().filter_map(Weak::upgrade).flat_map(|it| it.to_vec());
        let mut seen = BTreeSet::new();
        waiting.chain(via.iter().cloned()).filter(|it| seen.insert(it.clone())).collect()
    }

    /// Asks those at these addresses in turn, and the leader that they name, until one decides.
    async fn ask_strangers(
        &self,
        via: &[String],
        (cluster, from): (u64, u64),
        request: &Request,
    ) -> Result<Reply, MembershipError> {
        let deadline = Instant::now() + self.options.timers.membership;
        let (mut pauses, mut unknown) = (Pauses::new(), false);
        let mut why = "no address was given".to_owned();
        loop {
            let (addresses, mut foreign) = (self.join_addresses(via), 0);
            for address in &addresses {
                match self.options.tls.prepare(address).await {
                    Ok(()) => {}
                    Err(error @ (EnrolError::NoTls | EnrolError::Unavailable(_))) => {
                        why = format!("{address}: {error}");
                        continue;
                    }
                    // The address of a former member may belong to anybody by now.
                    Err(EnrolError::Distrust(error)) if foreign + 1 < addresses.len() => {
                        (foreign, why) = (foreign + 1, format!("{address}: {error}"));
                        continue;
                    }
                    Err(error) => return Err(MembershipError::Refused { why: error.to_string() }),
                }
                let link = stranger(address, cluster, from, self.options.tls.clone());
                match ask(&link, request, deadline).await {
                    JoinOutcome::Reply(Reply::Refused(why)) => {
                        return Err(MembershipError::Refused { why });
                    }
                    JoinOutcome::Reply(reply) => return Ok(reply),
                    JoinOutcome::Again(missed) => {
                        unknown |= missed.unknown;
                        why = missed.why;
                    }
                }
            }
            if !pauses.wait(deadline).await {
                return Err(MembershipError::given_up(unknown, why));
            }
        }
    }

    /// Removes a member.
    pub(crate) async fn remove(self: &Arc<Self>, which: Which) -> Result<(), MembershipError> {
        let member = self.find(&which)?;
        self.change(|| Request::Remove(member)).await
    }

    /// Lets a learner vote.
    pub(crate) async fn promote(self: &Arc<Self>, which: Which) -> Result<(), MembershipError> {
        let member = self.find(&which)?;
        self.change(|| Request::Promote(member)).await
    }

    /// Hands the lead over and waits until it is taken. It takes an election, which another member
    /// may win where the chosen one is slow: the winner is then asked to hand it on.
    pub(crate) async fn transfer(self: &Arc<Self>, to: MemberId) -> Result<(), MembershipError> {
        let ask = async || self.change(|| Request::Lead(to.get())).await;
        let mut term = self.node().map_or(0, |node| node.metrics().current_term);
        ask().await?;
        let node = self.node().ok_or_else(MembershipError::stopped)?;
        let deadline = Instant::now() + self.options.timers.request;
        let (mut pauses, mut left) = (Pauses::new(), HANDOVERS_MAX - 1);
        loop {
            let decided = node.until(deadline, |now| {
                now.current_leader
                    .is_some_and(|leader| leader == to.get() || left > 0 && now.current_term > term)
            });
            let decided = decided.await.ok_or(MembershipError::Timeout)?;
            if decided.current_leader == Some(to.get()) {
                return Ok(());
            }
            // The winner refuses until it has heard of the chosen one.
            if timeout_at(deadline, ask()).await.is_ok_and(|asked| asked.is_ok()) {
                (term, left) = (decided.current_term, left - 1);
            } else if !pauses.wait(deadline).await {
                return Err(MembershipError::Timeout);
            }
        }
    }

    fn find(&self, which: &Which) -> Result<u64, MembershipError> {
        let name = match which {
            Which::Id(id) => return Ok(id.get()),
            Which::Name(name) => name,
        };
        let members = self.status().members;
        let found = members.iter().find(|member| member.name == name.as_str());
        found.map(|member| member.id.get()).ok_or_else(|| MembershipError::Refused {
            why: format!("there is no member called {name}"),
        })
    }

    async fn change(
        self: &Arc<Self>,
        request: impl Fn() -> Request,
    ) -> Result<(), MembershipError> {
        let deadline = Instant::now() + self.options.timers.membership;
        let (mut pauses, mut unknown) = (Pauses::new(), false);
        loop {
            let why = match self.ask_leader(request(), deadline).await {
                Ok(Reply::Done) => return Ok(()),
                Ok(Reply::Refused(why)) => return Err(MembershipError::Refused { why }),
                Ok(other) => {
                    unknown |= matches!(other, Reply::Unknown(_));
                    describe(&other)
                }
                Err(missed) => {
                    unknown |= missed.unknown;
                    missed.why
                }
            };
            if !pauses.wait(deadline).await {
                return Err(MembershipError::given_up(unknown, why));
            }
        }
    }

    /// Asks the leader once, which may be this member.
    pub(super) async fn ask_leader(
        self: &Arc<Self>,
        request: Request,
        deadline: Instant,
    ) -> Result<Reply, Missed> {
        let node = self.serving()?;
        let leader = node.leader().ok_or_else(|| Missed::clean("no leader is known"))?;
        if leader == node.member {
            return Ok(node.lead_change(request, deadline).await);
        }
        let limit = ASK_TIMEOUT.min(deadline.saturating_duration_since(Instant::now()));
        node.ask(leader, Channel::Membership, &request, limit).await
    }
}

async fn ask(link: &crate::transport::Link, request: &Request, deadline: Instant) -> JoinOutcome {
    let clean = |why: String| JoinOutcome::Again(Missed::clean(why));
    let body = match encoded(request) {
        Ok(body) => body,
        Err(error) => return clean(error.to_string()),
    };
    let limit = ASK_TIMEOUT.min(deadline.saturating_duration_since(Instant::now()));
    match link.call(body, limit).await {
        Ok(reply) => match decode(&reply) {
            Ok(reply @ (Reply::NotLeader(_) | Reply::Unavailable(_))) => clean(describe(&reply)),
            Ok(Reply::Unknown(why)) => JoinOutcome::Again(Missed::unknown(why)),
            Ok(reply) => JoinOutcome::Reply(reply),
            Err(error) => clean(error.to_string()),
        },
        Err(LinkError::Refused { address, why }) => clean(format!("{address} refuses: {why}")),
        Err(error) => JoinOutcome::Again(Missed::link(&error)),
    }
}
