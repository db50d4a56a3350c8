//! Holds back the steps that observe mode forbids. An observed resource has no goal, but a plan for
//! another path may still lead through it.

use crate::{
    model::{
        mutation::{From, Instance},
        program::HOST_MODULE,
        resource,
    },
    plan::view::Subject,
};

/// What a step waits for, if it would change something that is only observed.
pub(super) fn hold(instance: &Instance, subject: Subject<'_>) -> Option<String> {
    let (cfg, is_node) = (&subject.object.cfg, subject.object.key.is_node());
    // Programs are installed in order to observe.
    let schema = (is_node && instance.mutation.id.module.as_str() != HOST_MODULE)
        .then(|| subject.catalog.node_schema())??;
    let mut changes = instance.changes().filter(|(_, change)| change.from != From::Unknown);
    let is_held = changes.any(|(path, _)| match resource::split(path.as_str()) {
        Some((prefix, _)) if schema.resource_type(prefix).is_some() => {
            resource::is_observed(cfg, prefix)
        }
        _ => schema.is_observing(cfg),
    });
    is_held.then(|| "the end of observe mode".to_owned())
}
