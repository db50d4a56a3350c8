//! Changes of the membership at the leader: whether each is safe, and making it.

use std::{collections::BTreeSet, time::Duration};

use kraken_engine::store::{Effect, Store};
use openraft::{
    ChangeMembers, Precondition, RaftMetrics,
    errors::{ClientWriteError, RaftError},
};
use tokio::time::{Instant, timeout, timeout_at};

use super::{
    Node,
    change::{ASK_TIMEOUT, MEMBERS_MAX},
};
use crate::{
    transport::{Reply, Request},
    types::{Data, LogId, Peer, Types},
};

/// Whether a step has begun that powers off the node of this name. It goes on even if the node is
/// meanwhile set to be on.
fn is_powering_off(store: &Store, name: &str) -> bool {
    store.intents().values().any(|intent| {
        let node = store.object(intent.uid).filter(|it| it.key.is_node());
        node.filter(|it| it.key.name.as_str() == name).is_some_and(|node| {
            intent.mutation.starts_with("power/")
                || store.enforced(node).cfg.text("/physState") == Some("POWER_OFF")
        })
    })
}

impl Node {
    /// Makes a change as the leader.
    pub(super) async fn lead_change(&self, request: Request, deadline: Instant) -> Reply {
        let change = async {
            match request {
                Request::Join(peer) => self.lead_join(peer).await,
                Request::Admit { member, peer, learner } => {
                    self.lead_admit(member, peer, learner).await
                }
                Request::Describe { member, peer } => {
                    self.lead_describe(&self.lead_metrics()?, member, peer).await
                }
                Request::Promote(member) => self.lead_promote(member).await,
                Request::Remove(member) => self.lead_remove(member).await,
                Request::Lead(to) => self.lead_transfer(to).await,
                Request::Append(_)
                | Request::Vote(_)
                | Request::PreVote(_)
                | Request::Transfer(_)
                | Request::SnapshotBegin { .. }
                | Request::SnapshotPart(_)
                | Request::SnapshotEnd
                | Request::Propose(_)
                | Request::Note(_)
                | Request::ReadIndex { .. } => Err(refused("this is not a membership change")),
            }
        };
        match timeout_at(deadline, change).await {
            Ok(Ok(reply) | Err(reply)) => reply,
            Err(_) => Reply::Unknown("the quorum did not answer".to_owned()),
        }
    }

    fn lead_metrics(&self) -> Result<RaftMetrics<Types>, Reply> {
        let metrics = self.metrics();
        match metrics.current_leader {
            Some(leader) if leader == self.member => Ok(metrics),
            leader => Err(Reply::NotLeader(leader)),
        }
    }

    /// Gives out an id: the index of an entry of its own, so that no other member ever had it.
    async fn lead_join(&self, peer: Peer) -> Result<Reply, Reply> {
        check_peer(&self.lead_metrics()?, None, &peer)?;
        self.check_level(&peer)?;
        match self.raft.client_write(Data::of(Effect::default())).await {
            Ok(response) => {
                Ok(Reply::Joined { cluster: self.cluster, member: response.log_id.index })
            }
            Err(error) => Err(missed(&error)),
        }
    }

    /// Who does not know what is in use cannot follow.
    fn check_level(&self, peer: &Peer) -> Result<(), Reply> {
        let held = self.shared.with(Store::level).unwrap_or_default();
        if peer.level >= held {
            return Ok(());
        }
        let known = peer.level;
        Err(refused(format!(
            "feature level {held} is in use and its release supports {known}; start a newer one \
             there"
        )))
    }

    async fn lead_admit(&self, member: u64, peer: Peer, learner: bool) -> Result<Reply, Reply> {
        let metrics = self.lead_metrics()?;
        let stored = &metrics.membership_config;
        let (is_known, is_voter) =
            (stored.get_node(&member).is_some(), stored.voter_ids().any(|voter| voter == member));
        if is_voter || (is_known && learner) {
            return self.lead_describe(&metrics, member, peer).await;
        }
        check_peer(&metrics, Some(member), &peer)?;
        self.check_level(&peer)?;
        given_out(&metrics, member)?;
        if !is_known {
            let added = self.raft.add_learner(member, peer, true).await;
            added.map_err(|error| missed(&error))?;
        }
        if learner {
            return Ok(Reply::Done);
        }
        self.let_vote(member).await
    }

    async fn lead_promote(&self, member: u64) -> Result<Reply, Reply> {
        let metrics = self.lead_metrics()?;
        let stored = &metrics.membership_config;
        if stored.voter_ids().any(|voter| voter == member) {
            return Ok(Reply::Done);
        }
        if stored.get_node(&member).is_none() {
            return Err(refused(format!("there is no member {member}; it has to join first")));
        }
        self.let_vote(member).await
    }

    /// Lets a member vote, once it has what it would be asked about.
    async fn let_vote(&self, member: u64) -> Result<Reply, Reply> {
        self.reached(member).await?;
        let metrics = self.lead_metrics()?;
        if let Some(Peer { name, .. }) = metrics.membership_config.get_node(&member)
            && self.shared.with(|store| is_powering_off(store, name)).unwrap_or_default()
        {
            return Err(refused(format!(
                "{name} is being powered off, so it stays a learner; promote it when it is on again"
            )));
        }
        let last = *metrics.membership_config.log_id();
        let promote = ChangeMembers::AddVoterIds(BTreeSet::from([member]));
        self.commit_change(promote, true, last).await
    }

    /// Records the addresses of a member. A message cannot reach another one by mistake, as each
    /// connection names the id that it is for.
    async fn lead_describe(
        &self,
        metrics: &RaftMetrics<Types>,
        member: u64,
        peer: Peer,
    ) -> Result<Reply, Reply> {
        let stored = &metrics.membership_config;
        let Some(told) = stored.get_node(&member) else {
            given_out(metrics, member)?;
            return Err(refused(was_removed(member)));
        };
        if told.name != peer.name {
            let name = &told.name;
            return Err(refused(format!("member {member} is {name}, and cannot be renamed")));
        }
        if *told == peer {
            return Ok(Reply::Done);
        }
        let change = ChangeMembers::SetNodes([(member, peer)].into());
        self.commit_change(change, true, *stored.log_id()).await
    }

    /// Hands the lead over, so that nobody has to notice that this leader is gone.
    /// Finding a successor and the handover may each take up to `limit`.
    pub(super) async fn resign(&self, limit: Duration) {
        let knows = |now: &_| self.successor(now).is_some() || !self.expects_answers(now);
        let Some(metrics) = self.until(Instant::now() + limit, knows).await else {
            return;
        };
        let Some(next) = self.successor(&metrics) else { return };
        if self.give_lead(next, metrics.current_term).await.is_ok() {
            let deadline = Instant::now() + limit;
            self.until(deadline, |metrics| metrics.current_leader == Some(next)).await;
        }
    }

    /// Of the other voters that answer, the one with most of the log.
    fn successor(&self, metrics: &RaftMetrics<Types>) -> Option<u64> {
        let answering = self.answering(metrics);
        let replication = metrics.replication.iter().flatten();
        let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
        replication
            .filter(|(id, _)| **id != self.member && voters.contains(id) && answering.contains(id))
            .max_by_key(|(_, matched)| **matched)
            .map(|(id, _)| *id)
    }

    /// A member votes only once it has nearly everything and has just answered; else the quorum
    /// would wait for it.
    async fn reached(&self, member: u64) -> Result<(), Reply> {
        let asked = Instant::now();
        let fits = |metrics: &RaftMetrics<Types>| {
            let replication = metrics.replication.as_ref();
            let matched = replication.and_then(|all| all.get(&member).copied().flatten());
            let wanted = metrics.last_log_index.unwrap_or(0).saturating_sub(LAG_MAX);
            let heard = metrics.heartbeat.as_ref().and_then(|all| all.get(&member)?.as_ref());
            matched.is_some_and(|matched| matched.index >= wanted)
                && heard.is_some_and(|at| openraft::Instant::elapsed(&**at) <= asked.elapsed())
        };
        let caught_up = self.until(Instant::now() + CATCH_UP_TIMEOUT, fits).await;
        caught_up.map(|_| ()).ok_or_else(|| {
            Reply::Unavailable("the new member cannot be reached, or lags behind".to_owned())
        })
    }

    async fn lead_remove(&self, member: u64) -> Result<Reply, Reply> {
        let metrics = self.lead_metrics()?;
        let stored = &metrics.membership_config;
        if stored.get_node(&member).is_none() {
            if metrics.committed_membership_config.get_node(&member).is_some() {
                // The next leader may still discard the entry.
                return Err(Reply::Unknown("the removal is not committed yet".to_owned()));
            }
            // Who asks again after a lost answer finds it gone, as was asked for.
            return given_out(&metrics, member).map(|()| Reply::Done);
        }
        if stored.get_joint_config().len() > 1 {
            return Err(Reply::Unavailable("another change is in progress".to_owned()));
        }
        let voters: BTreeSet<u64> = stored.voter_ids().collect();
        let gone = BTreeSet::from([member]);
        if !voters.contains(&member) {
            let change = ChangeMembers::RemoveNodes(gone);
            return self.commit_change(change, false, *stored.log_id()).await;
        }
        let remaining: BTreeSet<u64> = voters.difference(&gone).copied().collect();
        if let Some(why) = quorum_lost(&voters, &remaining, &self.answering(&metrics)) {
            return Err(self.refuse_for_silence(&metrics, why));
        }
        self.commit_change(ChangeMembers::RemoveVoters(gone), false, *stored.log_id()).await
    }

    /// The members that answered this leader a moment ago, itself included.
    pub(super) fn answering(&self, metrics: &RaftMetrics<Types>) -> BTreeSet<u64> {
        let heard = metrics.heartbeat.iter().flatten();
        let recent = heard.filter(|(_, at)| {
            at.as_ref().is_some_and(|at| openraft::Instant::elapsed(&**at) < ANSWERED_MAX)
        });
        recent.map(|(id, _)| *id).chain([self.member]).collect()
    }

    /// Whether this leader is too new to tell a silent voter from a dead one.
    fn expects_answers(&self, metrics: &RaftMetrics<Types>) -> bool {
        let answering = self.answering(metrics);
        metrics.current_leader == Some(self.member)
            && self.leads_since(metrics).elapsed() < ANSWERED_MAX
            && metrics.membership_config.voter_ids().any(|voter| !answering.contains(&voter))
    }

    /// A refusal is final, so a new leader has the caller ask again instead.
    fn refuse_for_silence(&self, metrics: &RaftMetrics<Types>, why: String) -> Reply {
        if self.expects_answers(metrics) { Reply::Unavailable(why) } else { refused(why) }
    }

    async fn lead_transfer(&self, to: u64) -> Result<Reply, Reply> {
        let metrics = self.metrics();
        if metrics.current_leader == Some(to) {
            return Ok(Reply::Done);
        }
        let metrics = self.lead_metrics().map(|_| metrics)?;
        if !metrics.membership_config.voter_ids().any(|voter| voter == to) {
            return Err(refused(format!("{to} is not a voting member")));
        }
        if !self.answering(&metrics).contains(&to) {
            return Err(self.refuse_for_silence(&metrics, format!("member {to} does not answer")));
        }
        let asked = self.give_lead(to, metrics.current_term).await;
        asked.map(|()| Reply::Done).map_err(|error| Reply::Unavailable(error.to_string()))
    }

    /// Commits a change, unless the membership has changed since `last`. It goes on
    /// when whoever asked does not wait any more.
    pub(super) async fn commit_change(
        &self,
        change: ChangeMembers<u64, Peer>,
        retain: bool,
        last: Option<LogId>,
    ) -> Result<Reply, Reply> {
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: last };
        let (raft, under_way) = (self.raft.clone(), self.changes.begin());
        let changed = tokio::spawn(async move {
            let changed = raft.change_membership_if(change, retain, [unchanged]).await;
            drop(under_way);
            changed
        });
        match timeout(ASK_TIMEOUT, changed).await {
            Ok(Ok(Ok(made))) => {
                // The answer comes by another way than what is told of the members.
                let shows = |now: &RaftMetrics<Types>| {
                    now.membership_config.log_id().is_some_and(|at| at.index >= made.log_id.index)
                };
                self.until(Instant::now() + SHOWN_TIMEOUT, shows).await;
                Ok(Reply::Done)
            }
            Ok(Ok(Err(error))) => Err(missed(&error)),
            Ok(Err(_)) => Err(Reply::Unknown("this member is stopping".to_owned())),
            Err(_) => Err(Reply::Unknown("the quorum did not answer".to_owned())),
        }
    }
}

/// Entries that a new member may lack when it begins to vote.
const LAG_MAX: u64 = 1024;
/// Time for a new member to come as near as that.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(20);
/// Time for a change that was made to be told of here.
const SHOWN_TIMEOUT: Duration = Duration::from_secs(1);
/// Who answered longer ago counts as away.
pub(super) const ANSWERED_MAX: Duration = Duration::from_secs(2);

/// The refusal by which a member learns of its removal.
pub(super) fn was_removed(member: u64) -> String {
    format!("there is no member {member} any more: it was removed")
}

fn refused(why: impl Into<String>) -> Reply {
    Reply::Refused(why.into())
}

fn missed(error: &RaftError<Types, ClientWriteError<Types>>) -> Reply {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            Reply::NotLeader(forward.leader_id)
        }
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) | RaftError::Fatal(_) => {
            Reply::Unknown(error.to_string())
        }
        RaftError::APIError(
            ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_),
        ) => Reply::Unavailable(error.to_string()),
    }
}

/// Whether an id was given out: it is the index of an entry, which whoever leads has.
fn given_out(metrics: &RaftMetrics<Types>, member: u64) -> Result<(), Reply> {
    if metrics.last_log_index.is_none_or(|last| last < member) {
        return Err(refused(format!("id {member} was never assigned")));
    }
    if metrics.last_applied.is_none_or(|applied| applied.index < member) {
        return Err(Reply::Unavailable("the leader was elected a moment ago".to_owned()));
    }
    Ok(())
}

/// Names and addresses are unique, and a cluster stays small.
fn check_peer(metrics: &RaftMetrics<Types>, member: Option<u64>, peer: &Peer) -> Result<(), Reply> {
    let others = || metrics.membership_config.nodes().filter(|(id, _)| Some(**id) != member);
    if let Some((id, _)) = others().find(|(_, other)| other.name == peer.name) {
        let name = &peer.name;
        return Err(refused(format!(
            "member {id} is called {name}; remove that one first, or choose another name"
        )));
    }
    if let Some((id, _)) = others().find(|(_, other)| other.address == peer.address) {
        let address = &peer.address;
        return Err(refused(format!("member {id} is at {address}; remove that one first")));
    }
    if others().count() >= MEMBERS_MAX {
        return Err(refused(format!("a cluster has at most {MEMBERS_MAX} members")));
    }
    Ok(())
}

/// Why the quorum would be lost, if it would.
fn quorum_lost(
    voters: &BTreeSet<u64>,
    remaining: &BTreeSet<u64>,
    answering: &BTreeSet<u64>,
) -> Option<String> {
    if remaining.is_empty() {
        return Some("the last voting member cannot be removed".to_owned());
    }
    let (answer, needed) = (remaining.intersection(answering).count(), remaining.len() / 2 + 1);
    if answer < needed {
        let silent: Vec<String> =
            remaining.difference(answering).map(ToString::to_string).collect();
        return Some(format!(
            "the quorum would be lost: {needed} of the {} that remain are needed and {answer} \
             answer; bring back or remove member {} first",
            remaining.len(),
            silent.join(", "),
        ));
    }
    let (answer, needed) = (voters.intersection(answering).count(), voters.len() / 2 + 1);
    (answer < needed).then(|| {
        format!("{needed} of {} members are needed for a change and {answer} answer", voters.len())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_that_loses_the_quorum_is_refused() {
        let set = |ids: &[u64]| ids.iter().copied().collect::<BTreeSet<u64>>();
        // Voters, who is removed, who answers, whether it is allowed.
        let table: [(&[u64], u64, &[u64], bool); 7] = [
            (&[1], 1, &[1], false),
            (&[1, 2], 2, &[1, 2], true),
            (&[1, 2], 2, &[1], false),
            (&[1, 2, 3], 3, &[1, 2, 3], true),
            (&[1, 2, 3], 3, &[1, 2], true),
            (&[1, 2, 3], 2, &[1, 2], false),
            (&[1, 2, 3, 4, 5], 5, &[1, 2, 3], true),
        ];
        for (voters, gone, answering, allowed) in table {
            let voters = set(voters);
            let remaining = voters.iter().copied().filter(|id| *id != gone).collect();
            let why = quorum_lost(&voters, &remaining, &set(answering));
            assert_eq!(why.is_none(), allowed, "{voters:?} - {gone}, {answering:?}: {why:?}");
        }
    }
}
