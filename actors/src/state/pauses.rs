//! Notices that the process was stopped, as on a suspended machine. What it knows of the fleet is
//! then outdated until it has read its connections.

use std::{sync::Arc, time::Duration};

use kraken_engine::{
    decide::admission::Observer,
    fleet::{Fleet, node::Clock as _, sync::DEAD_AFTER_MS},
    model::{mutex::lock, time::Millis},
};
use tokio::time::sleep;

use super::{StateHandle, Stopped};

/// How long it takes to read what has arrived during a pause, in milliseconds.
const CATCH_UP_MS: u64 = 500;

#[derive(Default)]
pub(super) struct Pauses {
    /// When the process was last seen to run; `None` on a node that does not watch.
    awake_at: Option<Millis>,
    caught_up_at: Millis,
}

impl Pauses {
    /// Notes that the process runs, and returns how long it has yet to catch up.
    fn note(&mut self, now: Millis) -> Duration {
        if self.awake_at.replace(now).is_some_and(|it| now.since_ms(it) >= DEAD_AFTER_MS) {
            self.caught_up_at = now.after_ms(CATCH_UP_MS);
        }
        self.caught_up_at.since(now)
    }
}

impl StateHandle {
    /// Notes that the process runs. A node with children calls it every second.
    pub(crate) fn note_awake(&self) {
        lock(&self.pauses).note(self.stamps.now());
    }

    /// Reads the fleet for a user. Right after a pause it waits until the node has caught up.
    pub async fn read_current<R: Send + 'static>(
        &self,
        read: impl FnOnce(&Fleet) -> R + Send + 'static,
    ) -> Result<R, Stopped> {
        let wait = {
            let mut pauses = lock(&self.pauses);
            pauses.awake_at.is_some().then(|| pauses.note(self.stamps.now()))
        };
        if let Some(wait) = wait.filter(|it| !it.is_zero()) {
            sleep(wait).await;
        }
        self.read(read).await
    }

    /// Reads the actual state in the same way, for the guards of admission.
    pub fn observer(&self) -> Observer {
        let state = self.clone();
        Arc::new(move || {
            let state = state.clone();
            Box::pin(async move { state.read_current(Fleet::all_dsc).await.ok() })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_read_right_after_a_pause_waits() {
        let mut pauses = Pauses::default();
        let waits = [9_000, 10_000, 16_000, 16_200, 17_000]
            .map(|ms| pauses.note(Millis::new(ms)).as_millis());
        assert_eq!(waits, [0, 0, 500, 300, 0]);
    }
}
