//! What goes on beside the connections: revoking, saving, renewing, and moving over to TLS.

use std::{sync::atomic::Ordering, time::Duration};

use kraken_engine::model::security::Mode;
use tokio::time::{sleep, timeout};

use crate::{Tls, lock, stream::connect};

/// Least time between two looks at all connections.
const SWEEP_PAUSE: Duration = Duration::from_millis(100);
/// First and longest pause while something is left to do.
const RETRY_MIN: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(8);
/// How often the age of the certificate is looked at.
const LOOK_EVERY: Duration = Duration::from_mins(10);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

impl Tls {
    /// Runs for as long as the process serves.
    pub async fn keep(self) {
        tokio::join!(self.keep_revoking(), self.keep_saved(), self.keep_current());
    }

    async fn keep_revoking(&self) {
        let (mut keyrings, mut registries) = (self.keyrings(), self.registries());
        let (mut seen, mut ca) = ((0, 0), self.anchors().ca.clone());
        loop {
            let anchors = self.anchors();
            let versions = (anchors.version, self.registry().revocation);
            if std::mem::replace(&mut seen, versions) != versions {
                self.cut_revoked(self.connections(), ca != anchors.ca);
                ca.clone_from(&anchors.ca);
                self.0.revocations.send_replace(());
            }
            sleep(SWEEP_PAUSE).await;
            tokio::select! {
                _ = keyrings.changed() => {}
                _ = registries.changed() => {}
            }
        }
    }

    async fn keep_saved(&self) {
        let mut keyrings = self.keyrings();
        loop {
            if let Err(error) = self.save().await {
                tracing::warn!(%error, "the identity cannot be saved; trying again");
                sleep(RETRY_MAX).await;
            } else if keyrings.changed().await.is_err() {
                return;
            }
        }
    }

    async fn keep_current(&self) {
        let (mut keyrings, mut pause) = (self.keyrings(), RETRY_MIN);
        loop {
            if self.renew().await && self.upgrade().await {
                pause = RETRY_MIN;
                tokio::select! {
                    _ = keyrings.changed() => {}
                    () = self.0.wake.notified() => {}
                    () = sleep(LOOK_EVERY) => {}
                }
            } else {
                sleep(pause).await;
                pause = (pause * 2).min(RETRY_MAX);
            }
        }
    }

    /// Whether nothing is left to do. Members renew their own certificates.
    async fn renew(&self) -> bool {
        let keyring = self.keyring();
        let is_wanted = keyring.is_certified() || self.0.is_invited.load(Ordering::Acquire);
        if self.is_member() || !is_wanted || !keyring.is_due() {
            return true;
        }
        let Some(parent) = lock(&self.0.parent).clone() else { return false };
        self.enrol(&parent).await.is_ok() && !self.keyring().is_due()
    }

    /// Ends plain connections once TLS is seen to work, so that they are made anew. Whether none is
    /// left.
    async fn upgrade(&self) -> bool {
        let is_wanted = self.mode() != Mode::Open || self.0.is_invited.load(Ordering::Acquire);
        let mut is_done = true;
        if !is_wanted || !self.keyring().is_certified() {
            return is_done;
        }
        for plain in self.connections().into_iter().filter(|it| !it.peer.is_tls) {
            let Some(address) = &plain.dialled else { continue };
            let probe =
                async { self.secure(connect(address, None).await?, address, plain.protocol).await };
            match timeout(PROBE_TIMEOUT, probe).await {
                Ok(Ok(_)) => plain.cut("switching to TLS"),
                _ => is_done = false,
            }
        }
        is_done
    }
}
