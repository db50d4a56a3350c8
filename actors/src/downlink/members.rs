//! What a member tells its children about the quorum: the sync addresses of the members, or that
//! it has no leader.

use std::time::Duration;

use kraken_engine::fleet::sync::frame::{Frame, Hello};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{AdmissionPolicy, DownlinkOptions};
use crate::task;

/// How often a member reads the membership.
const POLL_EVERY: Duration = Duration::from_millis(500);
/// How long a member is without a leader before its children hear of it. Elections are shorter.
const LEADERLESS_AFTER: Duration = Duration::from_secs(5);

/// The list as one session sees it. A relay tells nothing, so its children stay with it.
#[derive(Clone)]
pub(super) struct MemberList {
    /// Absent without a leader: the member may have been removed, and its list be outdated.
    addresses: watch::Receiver<Option<Vec<String>>>,
    is_wanted: bool,
}

impl MemberList {
    pub(super) fn start(options: &DownlinkOptions) -> Self {
        let (sender, addresses) = watch::channel(Some(Vec::new()));
        if let AdmissionPolicy::Quorum(quorum) = options.admission.clone() {
            let follow = async move {
                let mut led_at = Instant::now();
                loop {
                    let status = quorum.status();
                    let members = status.members.into_iter().map(|it| it.sync);
                    let now: Option<Vec<String>> = status.leader.map(|_| members.collect());
                    if now.is_some() {
                        led_at = Instant::now();
                    }
                    let is_due = match &now {
                        Some(addresses) => !addresses.is_empty(),
                        None => led_at.elapsed() >= LEADERLESS_AFTER,
                    };
                    if is_due && *sender.borrow() != now {
                        sender.send_replace(now);
                    }
                    sleep(POLL_EVERY).await;
                }
            };
            let stop = options.stop.clone();
            task::spawn_local(
                async move { stop.run_until_cancelled(follow).await.map(drop::<()>) },
            );
        }
        Self { addresses, is_wanted: false }
    }

    /// The child has been admitted.
    pub(super) fn admitted(&mut self, hello: &Hello) {
        self.is_wanted = hello.takes_members;
    }

    /// Waits for a change that the child has not heard of. Cancel safe.
    pub(super) async fn changed(&mut self) -> Frame {
        if !self.is_wanted || self.addresses.changed().await.is_err() {
            return std::future::pending().await;
        }
        self.addresses.borrow_and_update().clone().map_or(Frame::HasLeader(false), Frame::Members)
    }
}

/// Whether this node is a member that has a leader now.
pub(super) fn has_leader(options: &DownlinkOptions) -> bool {
    match &options.admission {
        AdmissionPolicy::Quorum(quorum) => quorum.status().leader.is_some(),
        AdmissionPolicy::Above(_) => false,
    }
}
