//! Holds back what could end the batch jobs of a node: disruptive steps, the destruction of its
//! machine, and the removal of its resources when it leaves its scheduler.

use super::Machine;
use crate::{
    model::{
        batch::{self, Risk},
        link::up_link,
        mutation::Instance,
        path::Path,
        resource,
        workload::{CHECK, MACHINE, STOPPED},
    },
    plan::{planner::drain, view::Subject},
    store::{
        policy::{Hold, On},
        workload::parts_of,
    },
};

impl Machine {
    /// Why a step must wait for the node's scheduler, if it must.
    pub(super) fn jobs_hold(instance: &Instance, subject: Subject<'_>) -> Option<Hold> {
        if !is_guarded(instance, subject) {
            return destruction_hold(instance, subject);
        }
        let risk = Risk::of(subject.dsc)?;
        let is_the_remedy = risk == Risk::NotDrained && drain::is(instance, "Drain");
        (!is_the_remedy).then(|| Hold::new("", On::Jobs, risk.describe(subject.dsc)))
    }

    /// The path that a connected node must have reported freshly before a step.
    pub(super) fn jobs_evidence(instance: &Instance, subject: Subject<'_>) -> Option<Path> {
        (is_guarded(instance, subject) && up_link(subject.dsc).is_some())
            .then(|| Path::constant(batch::BUSY))
    }
}

/// Why the destruction of a machine must wait for the node that it has become, if it must.
fn destruction_hold(instance: &Instance, subject: Subject<'_>) -> Option<Hold> {
    let (machine, id) = (subject.object, &instance.mutation.id);
    if (machine.key.kind.as_str(), id.module.as_str(), id.name.as_str())
        != (MACHINE, "machines", "Destroy")
    {
        return None;
    }
    let (node, dsc) = subject.related.node(&parts_of(machine)?.first()?.0.name)?;
    let is_stopped = subject.dsc.value(CHECK).is_some_and(|it| it.as_str() == Some(STOPPED));
    let why = match Risk::of(&dsc) {
        _ if node.frozen.is_some() => "it is frozen".to_owned(),
        _ if !has_scheduler(Subject { object: &node, ..subject }) => return None,
        // Its provider agrees that it does not run.
        Some(Risk::Disconnected) if is_stopped => return None,
        risk => risk?.describe(&dsc),
    };
    Some(Hold::new("", On::Jobs, format!("node {}: {why}", node.key.name)))
}

/// What the removal of a resource waits for, if its node leaves its scheduler. Kraken does not
/// drain the node itself, because a mistyped selector would then drain the whole cluster.
pub(super) fn cleanup_hold(prefix: &str, subject: Subject<'_>) -> Option<String> {
    let cfg = &subject.object.cfg;
    let is_held = batch::is_leaving_in_service(subject.catalog.node_schema()?, cfg, subject.dsc)
        && resource::is_leaving(cfg, prefix);
    is_held.then(|| "a drain, because the node leaves its batch scheduler".to_owned())
}

/// Whether the built-in scheduler module manages an object.
pub(super) fn has_scheduler(subject: Subject<'_>) -> bool {
    let kind = subject.catalog.kind(&subject.object.key.kind);
    kind.is_some_and(|kind| batch::is_enabled(&kind.schema, &subject.object.cfg))
}

fn is_guarded(instance: &Instance, subject: Subject<'_>) -> bool {
    drain::interrupts_jobs(instance) && has_scheduler(subject)
}
