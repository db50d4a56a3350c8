//! Keeps a second `kraken upgrade` away, also between two trials.

use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use kraken_client::{Client, Error};
use kraken_engine::model::upgrade::LEASE_MS;
use kraken_types::view::{cluster::ClusterView, upgrade::UpgradeStep};
use tokio::time::{sleep, timeout};

use super::reason;
use crate::{exit::Failure, remote::fleet};

const RENEW_EVERY: Duration = Duration::from_millis(LEASE_MS / 5);

/// A lock on each member. One of them is enough to refuse another run, so a member may restart.
pub(super) struct Lease<'a> {
    client: &'a Client,
    members: Vec<String>,
    owner: String,
}

fn is_taken(error: &Error) -> bool {
    error.to_string().contains("another upgrade")
}

impl<'a> Lease<'a> {
    /// Locks the members in one order, so that one of two runs gets them all.
    pub(super) async fn acquire(
        client: &'a Client,
        cluster: &ClusterView,
    ) -> Result<Self, Failure> {
        let mut members: Vec<String> = cluster.members.iter().map(|it| it.name.clone()).collect();
        members.sort();
        let (author, since) = (fleet::author().unwrap_or_default(), SystemTime::now());
        let owner = format!("{author:.32} since {}", humantime::format_rfc3339_micros(since));
        let lease = Self { client, members, owner };
        for member in &lease.members {
            let Err(error) = lease.lock(member).await else { continue };
            lease.release().await;
            let failure = Failure::failed(format!("{member}: {}", reason(member, &error)));
            let hint = "wait until it has ended; if it was killed, try again in a minute";
            return Err(if is_taken(&error) { failure.hint(hint) } else { failure });
        }
        Ok(lease)
    }

    async fn lock(&self, member: &str) -> Result<(), Error> {
        let step = UpgradeStep::Lock { owner: self.owner.clone() };
        self.client.upgrade_step(member, &step).await.map(drop)
    }

    /// Renews the locks. Returns only if another run has taken one, as when this one was suspended.
    pub(super) async fn lost(&self) {
        loop {
            sleep(RENEW_EVERY).await;
            let renewed =
                join_all(self.members.iter().map(|it| timeout(RENEW_EVERY, self.lock(it))));
            if renewed.await.iter().flatten().any(|it| it.as_ref().is_err_and(is_taken)) {
                return;
            }
        }
    }

    /// A lock that is not released expires.
    pub(super) async fn release(&self) {
        let step = UpgradeStep::Unlock { owner: self.owner.clone() };
        let unlock = |member| timeout(RENEW_EVERY, self.client.upgrade_step(member, &step));
        join_all(self.members.iter().map(String::as_str).map(unlock)).await;
    }
}
