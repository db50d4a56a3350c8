//! Whether this member is in contact with its quorum. A stream that is silent claims that nothing
//! has changed, which only such a member can know.

use std::sync::Mutex;

use kraken_actors::quorum::{Consistency, read};
use kraken_engine::{
    model::{id::Revision, mutex::lock},
    store::Store,
};
use tokio::time::{Instant, timeout};

use super::Shared;
use crate::problem::Problem;

/// How often all streams together ask the quorum in the time between two heartbeats.
const CHECKS_PER_HEARTBEAT: u32 = 5;

/// When the quorum was last asked with success, and the revision that it confirmed.
#[derive(Default)]
pub(crate) struct Contact(Mutex<Option<(Instant, Revision)>>);

impl Shared {
    /// The present revision, as the quorum confirms it.
    pub(crate) async fn confirmed_revision(&self) -> Result<Revision, Problem> {
        let (quorum, asked) = (&*self.api.quorum, Instant::now());
        let status = quorum.status();
        // The leader also answers a member that it has removed, but sends it no writes.
        if !status.members.iter().any(|member| Some(member.id) == status.member) {
            return Err(Problem::Unavailable("this member is not in a cluster".to_owned()));
        }
        let reading = read(quorum, Consistency::Linearizable, Store::revision);
        let late = |_| Problem::Unavailable("the quorum did not answer in time".to_owned());
        let revision = timeout(self.limits.quorum_timeout, reading).await.map_err(late)??;
        *lock(&self.contact.0) = Some((asked, revision));
        Ok(revision)
    }

    /// The same as of a moment ago, so that thousands of streams cost the quorum no more than one.
    pub(crate) async fn recent_revision(&self) -> Result<Revision, Problem> {
        let last = *lock(&self.contact.0);
        let age_max = self.limits.heartbeat / CHECKS_PER_HEARTBEAT;
        match last.filter(|(asked, _)| asked.elapsed() < age_max) {
            Some((_, revision)) => Ok(revision),
            None => self.confirmed_revision().await,
        }
    }
}
