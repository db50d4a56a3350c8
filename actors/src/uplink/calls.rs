//! The calls of modules that one session has sent, and who waits for each.

use std::collections::BTreeMap;

use kraken_engine::{
    fleet::sync::{self, frame::Frame},
    model::reach::ReachError,
};
use tokio::sync::oneshot;

use crate::upstream::{Answer, CALLS_MAX, Calls};

/// The child's end.
#[derive(Default)]
pub(super) struct Caller {
    pub(super) queue: Option<Calls>,
    is_attached: bool,
    waiting: BTreeMap<u64, oneshot::Sender<Answer>>,
    count: u64,
}

impl Caller {
    /// A session has begun, or has ended.
    pub(super) fn reset(&mut self, is_attached: bool) {
        self.is_attached = is_attached;
        self.waiting.clear();
    }

    /// The next call to send.
    pub(super) async fn next(&mut self) -> Option<Frame> {
        if !self.is_attached || self.waiting.len() >= CALLS_MAX {
            return None;
        }
        loop {
            let (call, answer) = self.queue.as_mut()?.recv().await?;
            self.count += 1;
            let frame = Frame::Call(self.count, Box::new(call));
            if let Err(error) = sync::encode(&frame) {
                // It would end the session.
                drop(answer.send(Err(ReachError::Refused(error.to_string()))));
            } else if !answer.is_closed() {
                self.waiting.insert(self.count, answer);
                return Some(frame);
            }
        }
    }

    pub(super) fn answered(&mut self, number: u64, answer: Answer) {
        drop(self.waiting.remove(&number).map(|waits| waits.send(answer)));
    }
}
