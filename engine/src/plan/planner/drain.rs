//! Adds the steps of a batch scheduler to a plan: a drain before the first disruptive step, and a
//! resume at the end. Guards cannot express this, because it applies to the steps of all modules.

use super::{Plan, Question, Step, StepChange};
use crate::model::{
    batch::{self, ACTIVE, DOWN, DRAINED},
    link::LINK_PATH,
    mutation::Instance,
    path::Path,
    program::HOST_MODULE,
    value::Value,
};

/// Whether an instance is this mutation of the scheduler module.
pub(crate) fn is(instance: &Instance, name: &str) -> bool {
    let mutation = &instance.mutation;
    mutation.id.module.as_str() == batch::MODULE && mutation.id.name.as_str() == name
}

/// Whether a step could kill jobs. Replacing the program of a module does not.
pub(crate) fn interrupts_jobs(instance: &Instance) -> bool {
    instance.mutation.disruptive && instance.mutation.id.module.as_str() != HOST_MODULE
}

pub(super) fn surround(plan: &Plan, question: &Question<'_>) -> Plan {
    let actual = |path| question.facts.value(&Path::constant(path)).and_then(Value::as_str);
    let step = |name: &str, from: Option<&str>, to: &str| {
        let mutation = question.kind.mutation_of(&format!("{}/{name}", batch::MODULE))?.clone();
        let change = StepChange {
            path: Path::constant(batch::STATE),
            from: from.map(Value::from),
            to: Some(to.into()),
        };
        Some(Step {
            cost_ms: mutation.cost_ms,
            instance: Instance { mutation, bindings: Vec::new() },
            changes: vec![change],
        })
    };
    let (mut plan, mut state) = (plan.clone(), actual(batch::STATE));
    let is_connected = actual(LINK_PATH) == Some("UP");
    let is_requested = question.cfg.text(batch::DRAIN_STATE) == Some(DRAINED);
    let place = if is_requested && actual(batch::DRAIN_STATE) != Some(DRAINED) {
        Some(0)
    } else if matches!(state, Some(ACTIVE | DOWN)) {
        plan.steps.iter().position(|step| interrupts_jobs(&step.instance))
    } else {
        None
    };
    if let Some((place, drain)) = place.filter(|_| is_connected).zip(step("Drain", state, DRAINED))
    {
        plan.steps.insert(place, drain);
        state = Some(DRAINED);
    }
    let stays_out = batch::is_parked(question.cfg) || batch::is_leaving(question.cfg);
    if matches!(state, Some(DRAINED | DOWN)) && !stays_out {
        plan.steps.extend(step("Resume", state, ACTIVE));
    }
    plan.cost_ms = plan.steps.iter().fold(0, |sum, step| sum.saturating_add(step.cost_ms));
    plan
}
