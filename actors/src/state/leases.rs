//! What the state is told of the quorum, for what must never run twice.

use kraken_engine::model::{id::Revision, time::Millis};
use serde::Serialize;

use super::{State, StateHandle};

impl StateHandle {
    /// Word of the quorum came: of the moment `at`, good once Cfg up to `revision` is held.
    pub async fn note_contact(&self, at: Millis, revision: Revision) {
        self.tell(move |state| state.node.note_contact(at, revision, state.clock.steady())).await;
    }

    /// What it holds of Cfg, and how old the latest word of the quorum is; `None` once the node
    /// stops.
    pub async fn observe(&self) -> Option<StateSnapshot> {
        let snapshot = |state: &mut State| {
            let (now, good) = (state.clock.steady(), state.fleet().contacts().good());
            let ago = |(at, _)| now.since_ms(at);
            StateSnapshot { revision: state.fleet().revision(), assured_ago_ms: good.map(ago) }
        };
        self.ask(snapshot).await.ok()
    }
}

/// The state as it is.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StateSnapshot {
    /// All writes of Cfg up to this one are held, by a member.
    pub revision: Revision,
    /// How long ago the quorum was known to have that Cfg, in milliseconds; absent: it never was.
    pub assured_ago_ms: Option<u64>,
}
