//! Has orders carried out by this node's own modules, those that a last look allows.

use std::time::Duration;

use kraken_engine::{
    fleet::{
        Fleet,
        order::{Answer, Order, Ready, recheck_at},
    },
    model::{
        id::{AttemptId, Name},
        mutation::Lane,
        time::Millis,
    },
};

use super::{Input, driver::Driver};
use crate::{
    host::{HostHandle, Start},
    subject::ObjectSnapshot,
    task,
};

impl Driver {
    /// Starts orders, each until its moment; says what to answer of those that are not ready.
    pub(super) async fn start_ready(&self, orders: Vec<(Order, Millis)>) -> Vec<Answer> {
        if orders.is_empty() {
            return Vec::new();
        }
        // A leaf knows nobody but itself.
        let knows_others = self.options.quorum.is_some();
        let look = move |fleet: &Fleet| {
            let looked = |(order, start_by): (Order, Millis)| {
                let found = recheck_at(&order, fleet, knows_others);
                let found = found.map(|ready| as_start(&order, ready, start_by, fleet));
                found.map_err(|said| Answer { node: order.to, attempt: order.attempt, said })
            };
            orders.into_iter().map(looked).collect::<Vec<_>>()
        };
        let Ok(looked) = self.options.state.read(look).await else { return Vec::new() };
        let (mut starts, mut refused) = (Vec::new(), Vec::new());
        for found in looked {
            match found {
                Ok(start) => starts.push(start),
                Err(answer) => refused.push(answer),
            }
        }
        if !starts.is_empty() {
            self.begin(starts);
        }
        refused
    }

    /// Asks the host, which may take a while to answer.
    fn begin(&self, starts: Vec<Start>) {
        let (host, orders) = (self.options.host.clone(), self.orders.clone());
        let node = self.options.node.clone();
        task::spawn_local(async move {
            let asked = starts.iter().map(|start| start.attempt.clone()).collect();
            let input = match begin(&host, starts, node).await {
                Some(answers) => Input::Answers(answers),
                None => Input::Doubted(asked),
            };
            orders.tell(input).await;
        });
    }
}

/// An order as the module is asked for it.
fn as_start(order: &Order, ready: Ready, start_by: Millis, fleet: &Fleet) -> Start {
    let Ready { instance, object, dsc } = ready;
    let snapshot = ObjectSnapshot::of(fleet, object, dsc);
    Start {
        attempt: order.attempt.clone(),
        mutation: instance.mutation.id.clone(),
        cancellable: instance.mutation.cancellable,
        bindings: instance.bindings,
        object: snapshot.handed(instance.mutation.context, fleet, false),
        timeout: Duration::from_millis(order.timeout_ms),
        start_by,
        lane: Lane::Quorum,
        span: order.span,
    }
}

/// Has the host begin; says what to answer. `None` where the host does not answer: then the orders
/// come again, and it is asked again, or their time runs out.
async fn begin(host: &HostHandle, starts: Vec<Start>, node: Name) -> Option<Vec<Answer>> {
    let named = |start: &Start| (start.attempt.clone(), start.mutation.module.clone());
    let asked: Vec<(AttemptId, Name)> = starts.iter().map(named).collect();
    let admitted = host.mutate_all(starts).await?;
    let mut answers = Vec::new();
    for ((attempt, module), admission) in asked.into_iter().zip(admitted) {
        for said in admission.answers(&module, &node) {
            answers.push(Answer { node: node.clone(), attempt: attempt.clone(), said });
        }
    }
    Some(answers)
}
