//! Holds back what could end the batch jobs of a node: disruptive steps, the destruction of its
//! machine, and the removal of its resources when it leaves its scheduler.

use super::Machine;
use crate::{
    model::{
        batch::{self, Risk, slurm},
        dsc::Dsc,
        link::up_link,
        mutation::Instance,
        object::Object,
        path::Path,
        resource,
        time::Millis,
        workload::{CHECK, GROUP, MACHINE, STOPPED},
    },
    plan::{catalog::Catalog, planner::drain, view::Subject},
    store::{
        policy::{Hold, On},
        workload::parts_of,
    },
};

/// How long the answer of a node about its jobs lets a step go, in milliseconds.
const ANSWER_MS: u64 = 2_000;

/// Proof that a step ends no jobs. Only [`clear`] makes one, and no step is dispatched without it.
pub(super) struct Clearance(());

/// Lets a step go, or says why it must wait for a node's scheduler.
pub(super) fn clear(instance: &Instance, subject: Subject<'_>) -> Result<Clearance, Box<Hold>> {
    let why = if is_guarded(instance, subject) {
        let is_the_remedy = |it: &Risk| *it == Risk::NotDrained && drain::is(instance, "Drain");
        Risk::of(subject.dsc).filter(|it| !is_the_remedy(it)).map(|it| it.describe(subject.dsc))
    } else {
        destruction_hold(instance, subject)
    };
    why.map_or(Ok(Clearance(())), |why| Err(Box::new(Hold::new("", On::Jobs, why))))
}

impl Machine {
    /// The path that a connected node must have reported freshly before a step.
    pub(super) fn jobs_evidence(instance: &Instance, subject: Subject<'_>) -> Option<Path> {
        (is_guarded(instance, subject) && up_link(subject.dsc).is_some())
            .then(|| Path::constant(batch::BUSY))
    }

    /// That path, until the node has reported it for a step that could otherwise go now. A person
    /// may have resumed the node since any earlier report.
    pub(super) fn unconfirmed_jobs(
        &mut self,
        instance: &Instance,
        subject: Subject<'_>,
        now: Millis,
    ) -> Option<Path> {
        // A drain asks the controller itself.
        let path =
            Self::jobs_evidence(instance, subject).filter(|_| !drain::is(instance, "Drain"))?;
        let seen_at = subject.dsc.get(batch::BUSY).map_or(Millis::ZERO, |it| it.seen_at);
        let is_answered = seen_at >= self.jobs_asked_at;
        if self.jobs_asked_at == Millis::NEVER || is_answered && now.since_ms(seen_at) > ANSWER_MS {
            (self.jobs_asked_at, self.next_look) = (now, now);
        }
        (seen_at < self.jobs_asked_at).then_some(path)
    }
}

/// Why the destruction of a machine must wait for its group or its node, if it must.
fn destruction_hold(instance: &Instance, subject: Subject<'_>) -> Option<String> {
    let (machine, id) = (subject.object, &instance.mutation.id);
    if (machine.key.kind.as_str(), id.module.as_str(), id.name.as_str())
        != (MACHINE, "machines", "Destroy")
    {
        return None;
    }
    // The label may have come while the machine waited for its jobs.
    let group =
        subject.related.owner(machine).filter(|it| it.key.kind.as_str() == GROUP && !it.deleting);
    if !machine.deleting && [Some(machine), group].into_iter().flatten().any(Object::is_protected) {
        return Some("it or its group has the label protect=true".to_owned());
    }
    if group.is_some_and(Object::is_protected) {
        let remedy = "remove that label, or keep the machine: delete it with --force and adopt it";
        return Some(format!("its group has the label protect=true; {remedy}"));
    }
    let (node, dsc) = subject.related.node(&parts_of(machine)?.first()?.0.name)?;
    destruction_risk(subject.dsc, (&node, &dsc), subject.catalog)
}

/// Why a node keeps its machine, which has the actual state `machine`, from being destroyed now.
pub(in crate::decide) fn destruction_risk(
    machine: &Dsc,
    (node, dsc): (&Object, &Dsc),
    catalog: &Catalog,
) -> Option<String> {
    let is_stopped = machine.value(CHECK).is_some_and(|it| it.as_str() == Some(STOPPED));
    let why = match Risk::of(dsc) {
        _ if node.frozen.is_some() => "it is frozen".to_owned(),
        _ if node.is_protected() => "it has the label protect=true".to_owned(),
        _ if !batch::is_enabled(catalog.node_schema()?, &node.cfg) => return None,
        // Its provider agrees that it does not run.
        Some(Risk::Disconnected) if is_stopped => return None,
        Some(Risk::NotDrained) if batch::has_jobs(dsc) => {
            "the node has jobs, and is not drained yet".to_owned()
        }
        risk => risk?.describe(dsc),
    };
    Some(format!("node {}: {why}", node.key.name))
}

/// What the removal of a resource waits for, if it could end jobs. Kraken does not
/// drain the node itself, because a mistyped selector would then drain the whole cluster.
pub(super) fn cleanup_hold(prefix: &str, subject: Subject<'_>) -> Option<String> {
    let cfg = &subject.object.cfg;
    if slurm::breaks_controller(cfg, prefix) {
        return Some("a correction, because the unit slurmctld needs it".to_owned());
    }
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
