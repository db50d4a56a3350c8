//! Passes on what the modules of a child, or of nodes below it, ask of the quorum.

use std::rc::Rc;

use kraken_engine::{
    fleet::{node::downlink::Action, sync::frame::Frame},
    model::reach::Call,
};

use super::Driver;
use crate::{
    task,
    upstream::{CALLS_MAX, unavailable},
    wire::FrameWriter,
};

impl Driver {
    /// The answer is sent beside the session, which waits for nothing.
    pub(super) fn call(&self, number: u64, call: Call, writer: &FrameWriter) -> Vec<Action> {
        let child = self.downlink().attached().map(|child| child.node.clone());
        let Some(child) = child.filter(|_| Rc::strong_count(&self.calls) <= CALLS_MAX) else {
            return vec![Action::Close("an unexpected call".to_owned())];
        };
        let is_its = child == call.node || self.keys.is_below(&call.node);
        let (upstream, writer, counted) =
            (self.options.upstream.clone(), writer.clone(), self.calls.clone());
        task::spawn_local(async move {
            let answer = if is_its {
                upstream.pass(call).await
            } else {
                Err(unavailable("that node is not attached here"))
            };
            drop(writer.send_in_turn(&Frame::Return(number, Box::new(answer))).await);
            drop(counted);
        });
        Vec::new()
    }
}
