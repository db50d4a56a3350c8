//! What the driver does about policies while this member leads: it hands them, with what is counted
//! under them, to the decider, after every commit and before every decision.

use kraken_engine::model::members::{Condition, Member};
use tokio::sync::broadcast::error::RecvError;

use super::driver::Driver;
use crate::{
    quorum::{Batches, Consistency, Quorum, read},
    state::Stopped,
};

impl Driver {
    /// Follows commits only while it leads: those that a subscriber has not read stay in memory.
    pub(super) fn subscribe(&self, commits: &mut Option<Batches>) {
        let quorum = self.quorum.as_ref().filter(|_| self.term.is_some());
        *commits = quorum.map(|it| commits.take().unwrap_or_else(|| Batches::new(it.commits())));
    }

    /// Gives the decider the members and the policies, if they have changed.
    pub(super) async fn govern(&mut self) -> Result<(), Stopped> {
        let (Some(quorum), Some(_)) = (self.quorum.clone(), self.term) else { return Ok(()) };
        // The quorum guard must know a new member before anything is decided for its node.
        if quorum.status().members != self.members {
            self.sweep().await?;
        }
        let rules = read(&*quorum, Consistency::Stale, |store| store.rules().clone()).await;
        let Some(rules) = rules.ok().filter(|rules| self.own.core().lacks(rules)) else {
            return Ok(());
        };
        self.step(|core, at| core.govern(rules, at)).await
    }
}

/// Waits until something is committed; for ever where there is no quorum. What was missed is as
/// good as seen: whoever wakes reads everything.
pub(super) async fn committed(commits: &mut Option<Batches>) {
    if let Some(batches) = commits
        && !matches!(batches.paced().await, Err(RecvError::Closed))
    {
        return;
    }
    std::future::pending::<()>().await;
}

/// The members of the quorum, each with its condition as the leader sees it.
pub(super) async fn members(quorum: &dyn Quorum) -> Vec<Member> {
    let standings = quorum.standings().await;
    let condition = |id| standings.as_ref()?.condition(id);
    let members = quorum.status().members.into_iter().map(|member| Member {
        name: member.name,
        votes: member.voter,
        condition: condition(member.id).unwrap_or(Condition::Unknown),
    });
    members.collect()
}
