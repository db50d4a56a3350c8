//! A tombstone needs the module of its type. So a program stays until its tombstones are done, and
//! a tombstone does not wait for a module that the node does not have.

use crate::{
    model::{
        mutation::Instance,
        program::{NO_RELEASE, module_at},
        resource::{self, ResourceType},
        state::State,
    },
    plan::view::Subject,
};

/// The tombstone that a step waits for, if it removes the program that has to clean up after it.
pub(super) fn hold(instance: &Instance, subject: Subject<'_>) -> Option<String> {
    let cfg = &subject.object.cfg;
    let (path, _) = instance.changes().find(|(path, _)| {
        module_at(path, "program").is_some() && cfg.text(path.as_str()) == Some(NO_RELEASE)
    })?;
    let (module, schema) = (module_at(&path, "program")?, subject.catalog.node_schema()?);
    let is_open = |prefix: &&str| {
        let goal = || schema.goal(&cfg.section(prefix), false);
        schema.resource_type(prefix).is_some_and(|it| it.module() == module)
            && resource::is_leaving(cfg, prefix)
            && goal().iter().any(|(path, it)| subject.dsc.value(path.as_str()) != Some(it))
    };
    Some(resource::prefixes(cfg).into_iter().find(is_open)?.trim_matches('/').to_owned())
}

/// Whether a resource is a tombstone whose module the node neither has nor is about to get.
pub(super) fn is_orphan(
    of: &ResourceType,
    cfg: &State,
    prefix: &str,
    subject: Subject<'_>,
) -> bool {
    if !resource::is_leaving(cfg, prefix) {
        return false;
    }
    let (dsc, program) = (subject.dsc, format!("/modules/{}/program", of.module()));
    if let Some(release) = subject.object.cfg.text(&program) {
        return release == NO_RELEASE && dsc.value(&program) == Some(&NO_RELEASE.into());
    }
    // A node reports the states of all its modules together.
    let reported = dsc.section("/modules/").filter(|it| it.1.value.is_some());
    let modules: Vec<&str> = reported.filter_map(|it| module_at(it.0, "state")).collect();
    !modules.is_empty() && !modules.contains(&of.module())
}
