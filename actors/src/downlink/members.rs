//! The sync addresses of the members, which each session sends to its child when they change.

use std::time::Duration;

use kraken_engine::fleet::sync::frame::Hello;
use tokio::{sync::watch, time::sleep};

use super::{AdmissionPolicy, DownlinkOptions};
use crate::task;

/// How often a member reads the membership.
const POLL_EVERY: Duration = Duration::from_millis(500);

/// The list as one session sees it. On a relay it stays empty, so its children stay with it.
#[derive(Clone)]
pub(super) struct MemberList {
    addresses: watch::Receiver<Vec<String>>,
    is_wanted: bool,
}

impl MemberList {
    pub(super) fn start(options: &DownlinkOptions) -> Self {
        let (sender, addresses) = watch::channel(Vec::new());
        if let AdmissionPolicy::Quorum(quorum) = options.admission.clone() {
            let follow = async move {
                loop {
                    let now: Vec<String> =
                        quorum.status().members.into_iter().map(|it| it.sync).collect();
                    if !now.is_empty() && *sender.borrow() != now {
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

    /// Waits for a list that the child has not got yet. Cancel safe.
    pub(super) async fn changed(&mut self) -> Vec<String> {
        if !self.is_wanted || self.addresses.changed().await.is_err() {
            return std::future::pending().await;
        }
        self.addresses.borrow_and_update().clone()
    }
}
