//! What is done on the side as long as this is a member: who leads is told, snapshots are taken,
//! the log is purged behind them, and what a lost leader left half-done is finished.

use std::{
    collections::BTreeSet,
    sync::{Arc, PoisonError, atomic::Ordering},
    time::Duration,
};

use kraken_engine::{
    model::{
        command::{Command, Proposal},
        id::{MemberId, Term},
        quorum::Leadership,
        time::Millis,
    },
    store::{LEVEL_MIN, Store},
};
use openraft::{
    ChangeMembers, RaftMetrics, ServerState, async_runtime::watch::WatchReceiver, errors::Fatal,
};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use super::{Core, Node, lead::ANSWERED_MAX, propose::prepare};
use crate::{fatal::FatalError, options::Limits, types::Types};

/// Between looks at the lease and at the size of the log.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// A snapshot is due when the entries since the last one took so long to apply: a small entry can
/// mean work for every node, and a restart would repeat it.
const REPLAY_MAX: Duration = Duration::from_secs(3);
/// How long a shutdown waits for its snapshot. An upgrade's trial gives a process 20 s to exit.
const LAST_SNAPSHOT_WITHIN: Duration = Duration::from_secs(10);

/// How long nothing may be heard of a leader, or by it, that is told as one.
const SILENT_MAX: Duration = Duration::from_secs(3);

/// Who does not answer this leader.
#[derive(Default)]
struct Silence {
    of: BTreeSet<u64>,
}

/// The last entry that is applied here and, where this member leads, held by all others.
fn done_with(metrics: &RaftMetrics<Types>) -> Option<u64> {
    let matched = metrics.replication.iter().flat_map(|all| all.values());
    matched.chain([&metrics.last_applied]).map(|id| id.map(|id| id.index)).min()?
}

impl Core {
    /// Begins to tend a member, until it ends.
    pub(super) fn tend(self: &Arc<Self>, node: &Arc<Node>) {
        let (core, tended) = (Arc::clone(self), Arc::clone(node));
        let ended = self.ended.clone();
        tokio::spawn(async move { ended.run_until_cancelled(core.tend_leadership(&tended)).await });
        let (core, tended) = (Arc::clone(self), Arc::clone(node));
        let ended = self.ended.clone();
        tokio::spawn(async move { ended.run_until_cancelled(core.tend_log(&tended)).await });
        let (core, tended) = (Arc::clone(self), Arc::clone(node));
        let ended = self.ended.clone();
        tokio::spawn(async move { ended.run_until_cancelled(core.tend_notes(&tended)).await });
        let (core, tended) = (Arc::clone(self), Arc::clone(node));
        let ended = self.ended.clone();
        tokio::spawn(async move { ended.run_until_cancelled(core.tend_presence(&tended)).await });
    }

    async fn tend_leadership(&self, node: &Node) {
        // Changes with the leader and its messages; everything else is polled.
        let mut server = node.raft.server_metrics();
        let mut applied = self.shared.watch();
        let mut look = interval(LOOK_EVERY);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            server.borrow_and_update();
            applied.borrow_and_update();
            let now = node.metrics();
            if now.running_state.is_err() {
                return self.core_is_gone(&now);
            }
            let mut leadership = Leadership::default();
            self.leadership.send_if_modified(|told| {
                // Under the lock, as what gives the lead away takes back `is_ready` under it.
                leadership = self.leadership_of(node, &now);
                std::mem::replace(told, leadership) != leadership
            });
            tokio::select! {
                changed = server.changed() => if changed.is_err() {
                    return self.core_is_gone(&node.metrics());
                },
                _ = applied.changed(), if leadership.is_me && !leadership.is_ready => {}
                _ = look.tick() => {}
            }
        }
    }

    /// openraft's core has ended. Unless it was told to, the process must end too.
    fn core_is_gone(&self, last: &RaftMetrics<Types>) {
        self.leadership.send_replace(Leadership::default());
        if !self.ended.is_cancelled() {
            let why = last.running_state.as_ref().err().map(ToString::to_string);
            let why = why.unwrap_or_else(|| "it did not say why".to_owned());
            self.fatal.raise(FatalError::Consensus { why });
        }
    }

    fn leadership_of(&self, node: &Node, metrics: &RaftMetrics<Types>) -> Leadership {
        let is_me = metrics.state == ServerState::Leader;
        let in_term = || {
            let applied = self.shared.applied();
            applied.is_some_and(|id| *id.leader_id == metrics.current_term)
        };
        Leadership {
            leader: node.standing_leader(metrics).map(MemberId::new),
            is_me,
            term: Term::new(metrics.current_term),
            is_ready: is_me && node.may_lead(metrics) && in_term() && node.holds_lease(metrics),
        }
    }

    async fn tend_log(&self, node: &Node) {
        let mut look = interval(LOOK_EVERY);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut purged_behind, mut silence) = (None, Silence::default());
        loop {
            look.tick().await;
            let metrics = node.metrics();
            node.tell_silence(&mut silence, &metrics);
            if let Some(done) = done_with(&metrics) {
                node.log.release(done);
            }
            if self.is_snapshot_due(node)
                && let Err(error) = node.raft.trigger().snapshot().await
            {
                tracing::warn!(%error, "cannot request a snapshot");
            }
            let snapshot = metrics.snapshot.map(|id| id.index);
            if snapshot.is_some() && snapshot != purged_behind {
                purged_behind = snapshot;
                node.purge(&self.options.limits, snapshot).await;
            }
            let members: BTreeSet<u64> =
                metrics.membership_config.nodes().map(|(id, _)| *id).collect();
            node.links.retain(|member| members.contains(&member));
            node.links.moves.retain(|member| node.address(member));
            if metrics.state == ServerState::Leader {
                node.finish_change(&metrics).await;
                self.raise_level(&metrics).await;
            } else {
                node.admission.release();
            }
        }
    }

    /// Raises the feature level to what all members and learners support, unless it is held. A
    /// member below [`LEVEL_MIN`] cannot be in the quorum, whatever it has said last.
    async fn raise_level(&self, metrics: &RaftMetrics<Types>) {
        let known = metrics.membership_config.nodes().map(|(_, peer)| peer.level).min();
        let (Some(known), Some(held)) = (known, self.shared.with(Store::level)) else { return };
        let hold = self.options.level_hold.as_deref().filter(|_| known > held);
        let is_held = hold.is_some_and(|it| it.try_exists().unwrap_or(true));
        let level = LEVEL_MIN.max(if is_held { held } else { known });
        if level <= held {
            return;
        }
        let (author, command) = (self.peer.address.clone(), Command::Raise { level });
        let proposal = Proposal { request: None, by: None, author, at: Millis::ZERO, command };
        let Ok(data) = prepare(proposal) else { return };
        // Where it is not written it is looked at again.
        if let Ok(Ok(_)) = timeout(LOOK_EVERY * 10, self.propose(data)).await {
            tracing::info!(level, "every member supports a higher feature level: it is now in use");
        }
    }

    /// Hands over the lead, and takes a snapshot of all that is applied.
    pub(crate) async fn prepare_shutdown(&self) {
        let Some(node) = self.node() else { return };
        node.resign(self.options.timers.request / 10).await;
        let applied = self.shared.applied();
        let is_saved = |metrics: &RaftMetrics<Types>| metrics.snapshot >= applied;
        node.snapshots.hurry();
        let save = async {
            // A request is ignored while an earlier snapshot is being built.
            while !is_saved(&node.metrics())
                && node.snapshots.room()
                && node.raft.trigger().snapshot().await.is_ok()
            {
                node.until(Instant::now() + LOOK_EVERY, is_saved).await;
            }
        };
        drop(timeout(LAST_SNAPSHOT_WITHIN, save).await);
        if !is_saved(&node.metrics()) {
            tracing::warn!("no snapshot was taken at shutdown; the next start replays the log");
        }
    }

    fn is_snapshot_due(&self, node: &Node) -> bool {
        let limits = &self.options.limits;
        let (entries, bytes) = self.shared.growth.get();
        let last = || node.snapshots.current().map_or(0, |(_, image)| image.bytes);
        if bytes >= limits.snapshot_bytes && bytes >= last() || self.shared.growth.took(REPLAY_MAX)
        {
            return true;
        }
        let objects = || self.shared.with(|store| store.size() as u64).unwrap_or(0);
        entries >= limits.snapshot_entries && entries >= objects()
    }
}

impl Node {
    /// The leader, as long as there are signs of it: of another one its words, of this one a
    /// majority that follows it. openraft names the last one until there is another.
    pub(super) fn standing_leader(&self, metrics: &RaftMetrics<Types>) -> Option<u64> {
        let leader = metrics.current_leader?;
        let age = if metrics.state == ServerState::Leader {
            self.majority_age(metrics)
        } else {
            metrics.last_leader_contact.as_ref().map(|at| openraft::Instant::elapsed(&**at))
        };
        age.is_some_and(|age| age <= SILENT_MAX).then_some(leader)
    }

    /// How long ago what a majority has answered was sent; none yet: `None`. Who votes alone needs
    /// no answer.
    pub(super) fn majority_age(&self, metrics: &RaftMetrics<Types>) -> Option<Duration> {
        if metrics.membership_config.voter_ids().eq([self.member]) {
            return Some(Duration::ZERO);
        }
        let acked = metrics.last_quorum_acked.as_ref();
        acked.map(|acked| self.awake.whole(openraft::Instant::elapsed(&**acked)))
    }

    /// Whether the machine was suspended within the last lease: the others may follow another
    /// leader by now.
    pub(super) fn has_slept(&self) -> bool {
        self.awake.whole(self.lease) > self.lease
    }

    /// Since when this leader was seen to lead in its term.
    pub(super) fn leads_since(&self, metrics: &RaftMetrics<Types>) -> Instant {
        let mut leads = self.leads.lock().unwrap_or_else(PoisonError::into_inner);
        match *leads {
            Some((term, since)) if term == metrics.current_term => since,
            _ => leads.insert((metrics.current_term, Instant::now())).1,
        }
    }

    fn holds_lease(&self, metrics: &RaftMetrics<Types>) -> bool {
        self.majority_age(metrics).is_some_and(|age| age < self.lease)
    }

    /// A leader that gave the lead away, or is no longer a voter, leads for others' sake only.
    pub(super) fn may_lead(&self, metrics: &RaftMetrics<Types>) -> bool {
        let resigned = self.resigned.load(Ordering::SeqCst);
        let mut voters = metrics.membership_config.voter_ids();
        resigned != metrics.current_term && voters.any(|voter| voter == self.member)
    }

    /// Gives the lead away. From before the first word of it is sent, this member decides nothing:
    /// its lease does not hold against a successor that it named itself.
    pub(super) async fn give_lead(&self, to: u64, term: u64) -> Result<(), Fatal<Types>> {
        self.resigned.store(term, Ordering::SeqCst);
        self.leadership.send_modify(|leadership| leadership.is_ready = false);
        self.raft.trigger().transfer_leader(to).await
    }

    async fn purge(&self, limits: &Limits, snapshot: Option<u64>) {
        let upto = self.log.purge_target(snapshot, limits.keep_entries, limits.keep_bytes);
        if let Some(upto) = upto
            && let Err(error) = self.raft.trigger().purge_log(upto).await
        {
            tracing::warn!(%error, "the log could not be purged");
        }
    }

    /// Says, as the leader, who does not answer, and who does again.
    fn tell_silence(&self, silence: &mut Silence, metrics: &RaftMetrics<Types>) {
        if metrics.state != ServerState::Leader {
            *silence = Silence::default();
            return;
        }
        // Before that nobody can have been missed.
        if self.leads_since(metrics).elapsed() < ANSWERED_MAX {
            return;
        }
        let silent = &mut silence.of;
        let answering = self.answering(metrics);
        for (id, peer) in metrics.membership_config.nodes() {
            let name = &peer.name;
            if answering.contains(id) {
                if silent.remove(id) {
                    tracing::info!(member = id, "{name} answers again");
                }
            } else if silent.insert(*id) {
                tracing::warn!(member = id, address = peer.address, "{name} does not answer");
            }
        }
    }

    /// A joint membership has two quorums; one on which nobody here is at work is made simple
    /// again: the leader that began it is gone, or its second step failed.
    async fn finish_change(&self, metrics: &RaftMetrics<Types>) {
        let stored = &metrics.membership_config;
        let settled = metrics.committed_membership_config.log_id() == stored.log_id();
        if stored.get_joint_config().len() < 2 || !settled || self.changes.any() {
            return;
        }
        let nothing = ChangeMembers::AddVoterIds(BTreeSet::new());
        match self.commit_change(nothing, false, *stored.log_id()).await {
            Ok(_) => tracing::info!("finished an interrupted membership change"),
            Err(reply) => tracing::warn!(?reply, "cannot finish an interrupted membership change"),
        }
    }
}
