//! What a parent tells its children about the quorum: the sync addresses of the members, or that
//! it has no leader.

use std::time::Duration;

use kraken_engine::fleet::sync::frame::{Frame, Hello};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{AdmissionPolicy, DownlinkOptions};
use crate::task;

/// How often a parent reads the membership.
const POLL_EVERY: Duration = Duration::from_millis(500);
/// How long a parent is without a leader before its children hear of it. Elections are shorter.
const LEADERLESS_AFTER: Duration = Duration::from_secs(5);

/// The list as one session sees it.
#[derive(Clone)]
pub(super) struct MemberList {
    /// Absent without a leader: the member may have been removed, and its list be outdated.
    addresses: watch::Receiver<Option<Vec<String>>>,
    is_wanted: bool,
}

impl MemberList {
    pub(super) fn start(options: &DownlinkOptions) -> Self {
        let (sender, addresses) = watch::channel(Some(Vec::new()));
        let admission = options.admission.clone();
        let follow = async move {
            let mut led_at = Instant::now();
            loop {
                let now = current(&admission);
                if now.is_some() {
                    led_at = Instant::now();
                }
                let is_due = now.is_some() || led_at.elapsed() >= LEADERLESS_AFTER;
                if is_due && *sender.borrow() != now {
                    sender.send_replace(now);
                }
                sleep(POLL_EVERY).await;
            }
        };
        let stop = options.stop.clone();
        task::spawn_local(async move { stop.run_until_cancelled(follow).await.map(drop::<()>) });
        Self { addresses, is_wanted: false }
    }

    /// The child has been admitted.
    pub(super) fn admitted(&mut self, hello: &Hello) {
        self.is_wanted = hello.role.is_below();
    }

    /// Waits for a change that the child has not heard of. Cancel safe.
    pub(super) async fn changed(&mut self) -> Frame {
        if !self.is_wanted || self.addresses.changed().await.is_err() {
            return std::future::pending().await;
        }
        match self.addresses.borrow_and_update().clone() {
            Some(addresses) if !addresses.is_empty() => Frame::Members(addresses),
            other => Frame::HasLeader(other.is_some()),
        }
    }
}

/// The members, if this node has a leader now. A relay names none, so its children stay behind it.
pub(super) fn current(admission: &AdmissionPolicy) -> Option<Vec<String>> {
    match admission {
        AdmissionPolicy::Quorum(quorum) => {
            let status = quorum.status();
            status.leader.map(|_| status.members.into_iter().map(|it| it.sync).collect())
        }
        AdmissionPolicy::Above(above) => above.has_leader().then(Vec::new),
    }
}
