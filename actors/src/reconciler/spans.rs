//! The part of the driver that has spans made of what is decided, where the node makes any. Nothing
//! that is decided depends on it.

use std::sync::Arc;

use kraken_engine::{
    fleet::node::reconciler::Action,
    model::{
        id::{AttemptId, Name, Uid},
        mutation::Lane,
        span::{SpanContext, Tracer},
    },
};

use crate::{clock::Clock, quorum::Quorum, spans::Spans, subject::Snapshot};

/// Makes spans, and sends them away.
pub(super) struct Tracing {
    tracer: Option<Tracer>,
    spans: Spans,
    node: Name,
    quorum: Option<Arc<dyn Quorum>>,
    clock: Clock,
}

impl Tracing {
    pub(super) fn new(
        spans: Spans,
        node: Name,
        quorum: Option<Arc<dyn Quorum>>,
        clock: Clock,
    ) -> Self {
        let tracer = spans.share().map(Tracer::new);
        Self { tracer, spans, node, quorum, clock }
    }

    /// Objects are looked at, in those lanes that are decided here.
    pub(super) fn looked(&mut self, snapshot: &Snapshot, leads: bool) {
        let (cluster, now) = (self.spans.cluster(self.quorum.as_deref()), self.clock.micros());
        let (Some(tracer), Some(cluster)) = (&mut self.tracer, cluster) else { return };
        for (uid, known) in &snapshot.objects {
            let lanes = [
                (
                    Lane::Itself,
                    known.as_ref().filter(|known| known.object.is_hosted_by(&self.node)),
                ),
                (Lane::Quorum, known.as_ref().filter(|known| leads && known.concerns_quorum)),
            ];
            for (lane, known) in lanes {
                let spans = match known {
                    Some(known) => tracer.seen(cluster, lane, &known.object, now),
                    None => tracer.gone(lane, *uid, now),
                };
                self.spans.send(spans);
            }
        }
    }

    /// Something was decided.
    pub(super) fn decided(&mut self, action: &Action) {
        let Some(tracer) = &mut self.tracer else { return };
        let Some(cluster) = self.spans.cluster(self.quorum.as_deref()) else { return };
        let now = self.clock.micros();
        let spans = match action {
            Action::Dispatch(lane, dispatch, _) => {
                tracer.dispatched(cluster, *lane, dispatch, now);
                return;
            }
            Action::Publish(lane, uid, status) => tracer.published(*lane, *uid, status, now),
            Action::Happened(lane, happening) => tracer.happened(*lane, happening, now),
            Action::Cancel(_)
            | Action::Look(_)
            | Action::Route(_)
            | Action::Presume(..)
            | Action::Propose(_)
            | Action::OpenIntents(..)
            | Action::Report(..)
            | Action::Revisit(_) => return,
        };
        self.spans.send(spans);
    }

    /// An attempt of the quorum's lane goes to a node.
    pub(super) fn handed(&mut self, uid: Uid, to: &Name) {
        if let Some(tracer) = &mut self.tracer {
            tracer.handed(Lane::Quorum, uid, to);
        }
    }

    /// The span that an attempt in hand is, where it is recorded.
    pub(super) fn span_of(&self, lane: Lane, uid: Uid, attempt: &AttemptId) -> Option<SpanContext> {
        self.tracer.as_ref()?.span_of(lane, uid, attempt)
    }

    /// The quorum's lane is not decided here any more, or anew.
    pub(super) fn led(&mut self) {
        if let Some(tracer) = &mut self.tracer {
            tracer.left(Lane::Quorum);
        }
    }
}
