//! Passes the reports of modules on to the state of the node.

use kraken_engine::model::event::{EventKind, Happening};
use tokio::sync::mpsc;

use crate::{
    module::{Report, reporter::REPORTS_MAX},
    orders::{self, Orders},
    reconciler::ReconcilerHandle,
    state::StateHandle,
};

/// Takes what modules report into the state: what has come meanwhile at once, in its order.
pub(super) async fn take_reports(
    mut reports: mpsc::Receiver<Report>,
    state: StateHandle,
    reconciler: ReconcilerHandle,
    orders: Orders,
) {
    let mut batch = Vec::new();
    while reports.recv_many(&mut batch, REPORTS_MAX).await > 0 {
        let mut seen = Vec::new();
        for report in batch.drain(..) {
            match report {
                Report::Seen(sighted) => seen.push((sighted.uid, sighted.stamp, sighted.values)),
                Report::Progress { attempt, text } => {
                    if let Some(uid) = reconciler.object_of(&attempt) {
                        let (kind, attempt) = (EventKind::AttemptProgressed, Some(attempt.clone()));
                        let (uid, text) = (Some(uid), text.clone());
                        state.record(Happening { kind, uid, revision: None, attempt, text }).await;
                    }
                    orders.tell(orders::Message::Progress(attempt, text)).await;
                }
                Report::Event { uid, text } => {
                    let (kind, uid) = (EventKind::Module, Some(uid));
                    let happening = Happening { kind, uid, revision: None, attempt: None, text };
                    tracing::info!("{}", happening.text);
                    state.record(happening).await;
                }
            }
        }
        if !seen.is_empty() {
            state.observe_all(seen).await;
        }
    }
}
