//! What a member owes, after it has started, to the leader that it may have followed before.
//!
//! A leader counts on its lease: whoever answered it holds on to it for a while. One that starts
//! anew remembers for whom it voted, and not when it answered last. So it holds on to that vote as
//! long as a lease may last: it gives it to nobody else and does not stand for election. Nobody
//! counts on a member that has never voted, or votes alone.
//!
//! openraft does this only for a former follower, not for a former leader or an undecided vote.

use std::time::Duration;

use kraken_engine::model::time::whole_ms;
use tokio::time::{Instant, sleep_until};

use super::{Core, StartError};
use crate::{entropy, machine::Raft, transport::Candidacy, types::Vote};

/// Until when a member that has started gives its vote to nobody.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Abstention(Option<Instant>);

impl Abstention {
    /// Of a member that starts now: with the vote on its disk, if there is one, and whether it is
    /// the only one that votes. `lease` is how long followers hold on to a leader.
    pub(super) fn begin(vote: Option<Vote>, is_alone: bool, lease: Duration) -> Self {
        Self((vote.is_some() && !is_alone).then(|| Instant::now() + lease))
    }

    /// When it is over, unless it is.
    pub(super) fn lasts_until(self) -> Option<Instant> {
        self.0.filter(|until| Instant::now() < *until)
    }

    /// Whether a vote that is asked for is not given now. To whom the leader itself gives the lead
    /// it is.
    pub(super) fn refuses(self, asked: &Candidacy) -> bool {
        !asked.leadership_transfer && self.lasts_until().is_some()
    }
}

impl Core {
    /// Keeps a member that has just started from voting, and from standing for election, as long as
    /// a leader may count on it.
    pub(super) async fn abstain(
        &self,
        raft: &Raft,
        vote: Option<Vote>,
        member: u64,
    ) -> Result<Abstention, StartError> {
        let votes_alone = raft.with_raft_state(move |state| {
            state.membership_state.effective().voter_ids().eq([member])
        });
        let votes_alone =
            votes_alone.await.map_err(|error| StartError::Consensus(error.to_string()))?;
        let timers = &self.options.timers;
        let abstention = Abstention::begin(vote, votes_alone, timers.election_max);
        if let Some(until) = abstention.lasts_until() {
            raft.runtime_config().elect(false);
            // Members that have started together do not stand for election together.
            let spread = whole_ms(timers.election_max.saturating_sub(timers.election_min)).max(1);
            let until = until + Duration::from_millis(entropy::number() % spread);
            let (raft, ended) = (raft.clone(), self.ended.clone());
            tokio::spawn(async move {
                if ended.run_until_cancelled(sleep_until(until)).await.is_some() {
                    raft.runtime_config().elect(true);
                }
            });
        }
        Ok(abstention)
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};

    use kraken_engine::model::id::Name;
    use tempfile::TempDir;
    use tokio::time::advance;

    use super::*;
    use crate::{
        Bootstrap, Handle, Options,
        transport::{Reply, Request},
        types::log_id,
    };

    const LEASE: Duration = Duration::from_millis(700);

    /// A request for a vote in a later term, by one that has all of the log.
    fn asked(by_leader: bool) -> Candidacy {
        let (vote, last_log_id) = (Vote::new(90, 1), Some(log_id(80, 1_000)));
        Candidacy { vote, last_log_id, leadership_transfer: by_leader }
    }

    #[tokio::test(start_paused = true)]
    async fn who_has_started_votes_for_nobody_as_long_as_a_lease_may_last() {
        // The vote on the disk, whether it votes alone, whether it abstains.
        for (held, is_alone, abstains) in [
            (Some(Vote::new(6, 1)), false, true),
            (Some(Vote::new(6, 1)), true, false),
            (None, false, false),
        ] {
            let abstention = Abstention::begin(held, is_alone, LEASE);
            assert_eq!(abstention.refuses(&asked(false)), abstains, "{held:?} {is_alone}");
            assert!(!abstention.refuses(&asked(true)), "the leader has given the lead away");
            advance(LEASE.saturating_sub(Duration::from_millis(1))).await;
            assert_eq!(abstention.refuses(&asked(false)), abstains, "{held:?} {is_alone}");
            advance(Duration::from_millis(1)).await;
            assert!(!abstention.refuses(&asked(false)), "no lease lasts any longer");
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_member_that_was_started_again_gives_its_vote_to_whom_the_leader_names() {
        let folder = TempDir::new().unwrap();
        let options = |number: usize, bootstrap| {
            let name = Name::new(format!("m{number}")).unwrap();
            let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
            let mut options = Options::new(folder.path().join(name.as_str()), listen, name);
            // Nothing is over within this test.
            options.timers.election_max = Duration::from_mins(10);
            options.bootstrap = bootstrap;
            options
        };
        let first = Handle::start(options(0, Bootstrap::Init)).await.unwrap();
        let via = vec![first.local_addr().to_string()];
        let second = Handle::start(options(1, Bootstrap::Join(via))).await.unwrap();
        first.shutdown().await;
        second.shutdown().await;
        let again = Handle::start(options(1, Bootstrap::Wait)).await.unwrap();
        let node = again.core().node().unwrap();
        for (by_leader, granted) in [(false, false), (true, true)] {
            let reply = node.consent(Request::Vote(asked(by_leader))).await;
            let Reply::Vote(vote) = reply else { panic!("{reply:?}") };
            assert_eq!(vote.vote_granted, granted, "by its leader: {by_leader}");
        }
        again.shutdown().await;
    }
}
