//! Proposals: to the leader, wherever it is, until it has answered or the time is up. A repeated
//! one carries the same request id and is applied once.

use std::{io, sync::Arc, time::Duration};

use kraken_engine::model::command::{Outcome, PROPOSAL_BYTES_MAX, Proposal};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep, timeout_at};

use super::{Core, Node, limit::Permit};
use crate::{
    codec::decode,
    entropy,
    transport::{Channel, LinkError, Reply, Request, encoded},
    types::Proposed,
};

/// Time for the leader to answer before it is asked, or looked for, again.
pub(super) const FORWARD_TIMEOUT: Duration = Duration::from_secs(2);
/// First pause before another attempt; it doubles up to the longest.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// What a client is told where no cluster was founded or joined while its request waited.
pub(super) const NO_CLUSTER: &str =
    "this member is not in a cluster yet (create one with cluster init, or join one)";

/// A proposal has no outcome.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// No leader took it; it was not applied.
    #[error("the quorum is not available: {why}")]
    Unavailable {
        /// What the last attempt met.
        why: String,
    },
    /// As many proposals as may be are under way, here or at the leader; it was not applied.
    #[error("too many proposals are in progress; try again in a moment")]
    Overloaded,
    /// The time was up before the answer; it may be applied. Repeat it with the same request id.
    #[error("no answer in time; the proposal may or may not have been applied: {why}")]
    Timeout {
        /// What the last attempt met.
        why: String,
    },
    /// Larger than a proposal may be.
    #[error("a proposal of {bytes} bytes is larger than {PROPOSAL_BYTES_MAX}; split it")]
    TooLarge {
        /// Its size.
        bytes: usize,
    },
    /// It cannot be encoded.
    #[error("the proposal cannot be encoded: {why}")]
    Codec {
        /// Why not.
        why: String,
    },
}

impl ProposeError {
    pub(crate) fn stopped() -> Self {
        Self::Timeout { why: "this member has stopped".to_owned() }
    }

    /// Whether the same proposal may succeed later.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Unavailable { .. } | Self::Overloaded | Self::Timeout { .. } => true,
            Self::TooLarge { .. } | Self::Codec { .. } => false,
        }
    }
}

/// An attempt without outcome.
#[derive(Clone)]
pub(super) struct Missed {
    /// Whether it may be applied all the same.
    pub(super) unknown: bool,
    /// Whether there is too much to do already.
    pub(super) full: bool,
    pub(super) why: String,
}

impl Missed {
    pub(super) fn clean(why: impl Into<String>) -> Self {
        Self { unknown: false, full: false, why: why.into() }
    }

    pub(super) fn unknown(why: impl Into<String>) -> Self {
        Self { unknown: true, ..Self::clean(why) }
    }

    pub(super) fn unanswered() -> Self {
        Self::unknown("the quorum did not answer")
    }

    pub(super) fn full(why: impl Into<String>) -> Self {
        Self { full: true, ..Self::clean(why) }
    }

    /// What a link met.
    pub(super) fn link(error: &LinkError) -> Self {
        let unknown = !error.is_unsent();
        let full = matches!(error, LinkError::Full { .. });
        Self { unknown, full, why: error.to_string() }
    }

    /// A reply that is no outcome.
    pub(super) fn reply(reply: &Reply) -> Self {
        match reply {
            Reply::Unknown(why) => Self::unknown(why.as_str()),
            Reply::Overloaded => Self::full(describe(reply)),
            other => Self::clean(describe(other)),
        }
    }
}

/// Pauses that grow.
pub(super) struct Pauses(Duration);

impl Pauses {
    pub(super) fn new() -> Self {
        Self(PAUSE_MIN)
    }

    /// Waits; false when the time is up.
    pub(super) async fn wait(&mut self, deadline: Instant) -> bool {
        let now = Instant::now();
        if now >= deadline {
            return false;
        }
        sleep(self.0.min(deadline - now)).await;
        self.0 = (self.0 * 2).min(PAUSE_MAX);
        true
    }
}

/// Encodes a proposal, with a request id of its own where it has none.
pub(crate) fn prepare(mut proposal: Proposal) -> Result<Proposed, ProposeError> {
    proposal.request.get_or_insert_with(entropy::request);
    let mut buffer = CappedBuffer { kept: Vec::with_capacity(1_024), bytes: 0 };
    proposal.encode(&mut buffer).map_err(|error| ProposeError::Codec { why: error.to_string() })?;
    match buffer.bytes {
        bytes if bytes > PROPOSAL_BYTES_MAX => Err(ProposeError::TooLarge { bytes }),
        _ => Ok(Proposed::new(buffer.kept.into(), proposal)),
    }
}

/// Keeps what is written up to the size limit of a proposal, and only counts the rest. Objects
/// share their strings in memory, so the encoding can be far larger than the proposal.
struct CappedBuffer {
    kept: Vec<u8>,
    bytes: usize,
}

impl io::Write for CappedBuffer {
    fn write(&mut self, piece: &[u8]) -> io::Result<usize> {
        self.bytes += piece.len();
        if self.bytes <= PROPOSAL_BYTES_MAX {
            self.kept.extend_from_slice(piece);
        }
        Ok(piece.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Core {
    /// Proposes until there is an outcome or the time is up.
    pub(crate) async fn propose(&self, data: Proposed) -> Result<Outcome, ProposeError> {
        let deadline = Instant::now() + self.options.timers.request;
        let permit = self.proposals.admit(&data).ok_or(ProposeError::Overloaded)?;
        let (mut pauses, mut unknown) = (Pauses::new(), false);
        loop {
            let missed = match self.propose_once(&data, &permit, deadline).await {
                Ok(outcome) => return Ok(outcome),
                Err(missed) => missed,
            };
            if self.ended.is_cancelled() {
                return Err(ProposeError::stopped());
            }
            unknown |= missed.unknown;
            if missed.full && !unknown {
                return Err(ProposeError::Overloaded);
            }
            // An attempt without time would make a certain failure an uncertain one.
            if !pauses.wait(deadline).await || Instant::now() + PAUSE_MAX >= deadline {
                let why = missed.why;
                return Err(if unknown {
                    ProposeError::Timeout { why }
                } else {
                    ProposeError::Unavailable { why }
                });
            }
        }
    }

    /// The member that takes a client's request.
    pub(super) fn serving(&self) -> Result<&Arc<Node>, Missed> {
        self.node().ok_or_else(|| Missed::clean(NO_CLUSTER))
    }

    async fn propose_once(
        &self,
        data: &Proposed,
        permit: &Permit,
        deadline: Instant,
    ) -> Result<Outcome, Missed> {
        let node = self.serving()?;
        let leader = node.leader().ok_or_else(|| Missed::clean("no leader is known"))?;
        let queue = if leader == node.member { &node.appends } else { &node.forwards };
        let answer = timeout_at(deadline, queue.submit(data.clone(), permit.clone())).await;
        answer.unwrap_or_else(|_| Err(Missed::unanswered()))
    }
}

impl Node {
    /// Waits until another leader is known.
    pub(super) async fn replaced(&self, leader: u64) {
        // These change with roles, the others with every write.
        let mut server = self.raft.server_metrics();
        while server.borrow_and_update().current_leader.is_none_or(|now| now == leader) {
            if server.changed().await.is_err() {
                return;
            }
        }
    }

    /// Asks the leader once. What was asked of one that leads no longer may never be answered, so
    /// that it counts as missed as soon as another one is known.
    pub(super) async fn ask_leader(
        &self,
        leader: u64,
        request: &Request,
        deadline: Instant,
    ) -> Result<Reply, Missed> {
        let limit = FORWARD_TIMEOUT.min(deadline.saturating_duration_since(Instant::now()));
        tokio::select! {
            reply = self.ask(leader, Channel::Forward, request, limit) => reply,
            () = self.replaced(leader) => Err(Missed::unknown("the leader changed")),
        }
    }

    /// Asks another member once.
    pub(super) async fn ask(
        &self,
        member: u64,
        channel: Channel,
        request: &Request,
        limit: Duration,
    ) -> Result<Reply, Missed> {
        let address = self.address(member).ok_or_else(|| Missed::clean("the leader is gone"))?;
        let link: Arc<_> = self.links.get(member, &address, channel);
        let body = encoded(request).map_err(|error| Missed::clean(error.to_string()))?;
        let reply = link.call(body, limit).await;
        let reply = reply.map_err(|error| Missed::link(&error))?;
        decode(&reply).map_err(|error| Missed::unknown(error.to_string()))
    }
}

/// Why a reply is not the one that was wanted.
pub(super) fn describe(reply: &Reply) -> String {
    match reply {
        Reply::NotLeader(_) => "the leader changed".to_owned(),
        Reply::Overloaded => "the leader is overloaded".to_owned(),
        Reply::Unavailable(why) | Reply::Unknown(why) | Reply::Refused(why) => why.clone(),
        Reply::Append(_)
        | Reply::Vote(_)
        | Reply::Transferred(_)
        | Reply::Received
        | Reply::Installed(_)
        | Reply::Outcome(_)
        | Reply::ReadIndex(_)
        | Reply::Standings(_)
        | Reply::Joined { .. }
        | Reply::Judged(_)
        | Reply::Done => "the peer sent an unexpected response".to_owned(),
    }
}
