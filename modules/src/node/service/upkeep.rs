//! The periodic work for running services: rotates their logs and tracks their processes.
//!
//! It has one thread that sleeps, because a timer of the actor would wake three each time.

use std::{
    io,
    sync::{
        Arc,
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::Instant,
};

use super::{POLL_INTERVAL, keeper::Keeper, log::ROTATE_INTERVAL};
use crate::runtime::processes::StartTimes;

/// Dropping it ends the thread.
pub(super) struct Upkeep {
    _stop: mpsc::SyncSender<()>,
}

impl Upkeep {
    pub(super) fn start(keeper: Arc<Keeper>) -> io::Result<Self> {
        let (stop, stopped) = mpsc::sync_channel(0);
        thread::Builder::new().name("service-upkeep".to_owned()).spawn(move || {
            let (mut period, mut scanned) = (ROTATE_INTERVAL, Instant::now());
            let mut starts = StartTimes::default();
            while stopped.recv_timeout(period) == Err(RecvTimeoutError::Timeout) {
                keeper.rotate();
                if scanned.elapsed() >= POLL_INTERVAL {
                    keeper.remember(&mut starts);
                    scanned = Instant::now();
                }
                period = if keeper.has_services() { ROTATE_INTERVAL } else { POLL_INTERVAL };
            }
        })?;
        Ok(Self { _stop: stop })
    }
}
