//! When the writer of a connection says by itself that the node lives.
//!
//! Sessions share a thread with the node's state, and wait for it. Without keepalives a node with
//! much to do would lose its sessions, and then have all of them to set up again.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use kraken_engine::fleet::sync::{HEARTBEAT_MS, frame::Frame};
use tokio::time::{Instant, Sleep, sleep};

/// How late a tick of the session may be.
const SLACK: Duration = Duration::from_millis(HEARTBEAT_MS / 2);
/// A session that has not ticked for so long hangs, and is to be lost.
const STALL_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
struct Tick {
    at: Instant,
    period: Duration,
    frame: fn() -> Frame,
}

/// The last tick of an attached session, and a timer that each tick puts off.
pub(super) struct Keepalive {
    tick: Option<Tick>,
    late: Pin<Box<Sleep>>,
}

impl Keepalive {
    pub(super) fn new() -> Self {
        Self { tick: None, late: Box::pin(sleep(SLACK)) }
    }

    /// The session has ticked. Tells whether it was stopped, and so has to be polled again.
    pub(super) fn ticked(&mut self, period: Duration, frame: fn() -> Frame) -> bool {
        let at = Instant::now();
        self.late.as_mut().reset(at + period + SLACK);
        self.tick.replace(Tick { at, period, frame }).is_none()
    }

    pub(super) fn stop(&mut self) {
        self.tick = None;
    }

    /// The next frame that is to be sent.
    pub(super) fn poll_due(&mut self, context: &mut Context<'_>) -> Poll<Frame> {
        self.tick.take_if(|tick| tick.at.elapsed() >= STALL_MAX);
        let Some(Tick { period, frame, .. }) = self.tick else { return Poll::Pending };
        ready!(self.late.as_mut().poll(context));
        self.late.as_mut().reset(Instant::now() + period + SLACK);
        Poll::Ready(frame())
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::time::{advance, timeout};

    use super::*;

    async fn next(keepalive: &mut Keepalive, within: Duration) -> Option<Frame> {
        timeout(within, poll_fn(|context| keepalive.poll_due(context))).await.ok()
    }

    #[tokio::test(start_paused = true)]
    async fn keepalives_are_for_a_session_that_is_late_and_does_not_hang() {
        let keepalive = &mut Keepalive::new();
        assert_eq!(next(keepalive, STALL_MAX).await, None, "not attached");
        for round in 0..4 {
            assert_eq!(keepalive.ticked(SLACK, || Frame::Ping), round == 0);
            assert_eq!(next(keepalive, SLACK).await, None, "on time");
        }
        assert_eq!(next(keepalive, 2 * SLACK).await, Some(Frame::Ping));
        assert_eq!(next(keepalive, SLACK).await, None);
        assert_eq!(next(keepalive, 2 * SLACK).await, Some(Frame::Ping));
        advance(STALL_MAX).await;
        assert_eq!(next(keepalive, STALL_MAX).await, None, "it hangs");
    }
}
