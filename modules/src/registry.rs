//! The list of built-in modules, and which of them give way to a user's module of the same name.

use kraken_actors::module::{Factory, Module};
use kraken_engine::{
    model::{manifest::Manifest, workload::kinds},
    plan::catalog::yielding::{
        displaces, displaces_workloads, without_displaced, without_machines,
    },
};

use crate::{
    base::base,
    node::{exec, file, host, service, thermal},
    platforms::{kubernetes, metrics},
    power,
    providers::machines,
    runtime::tracker::Tracker,
    sim::{self, ladder},
};

/// All built-in modules. The same on every node: what each may do there follows from the objects
/// that the node looks at.
pub fn builtin() -> Vec<Factory> {
    vec![
        exec::Exec::factory(),
        host::Host::factory(),
        power::Power::factory(),
        service::Service::factory(),
        file::Files::factory(),
        thermal::Thermal::factory(),
    ]
}

/// The modules of groups and applications, and the manifest of those that has no actor. Nothing,
/// where another module has one of their names.
pub fn workloads(others: &[Factory]) -> (Vec<Factory>, Option<Manifest>) {
    let ours = vec![
        Tracker::<service::tasks::Tasks>::factory(),
        Tracker::<machines::Machines>::factory(),
        Tracker::<kubernetes::Kubernetes>::factory(),
        Tracker::<metrics::Metrics>::factory(),
    ];
    let mut declared: Vec<Manifest> =
        ours.iter().map(|it| it.manifest().clone()).chain([kinds::groups()]).collect();
    if let Some(theirs) =
        others.iter().map(Factory::manifest).find(|it| displaces_workloads(it, &declared))
    {
        tracing::warn!(
            "groups and applications are left out: module {} has one of their names",
            theirs.module
        );
        return (Vec::new(), None);
    }
    (ours, declared.pop())
}

/// Modules that run only where the configuration has a table for them.
pub fn on_request() -> Vec<Factory> {
    vec![sim::Sim::factory(), ladder::Ladder::factory()]
}

/// The base and the modules of a node that runs built-in modules and an author's. Support for
/// machines is left out where one of those has a name that it needs.
pub fn beside(ours: Vec<Factory>, theirs: Vec<Factory>) -> (Manifest, Vec<Factory>) {
    let manifests = ours.iter().map(|factory| factory.manifest().clone());
    let mut manifests: Vec<Manifest> = manifests.chain([base()]).collect();
    if let Some(their) =
        theirs.iter().map(Factory::manifest).find(|their| displaces(their, &manifests))
    {
        tracing::warn!(
            "power, boot and thermal are left out: module {} has one of their names",
            their.module
        );
        manifests = without_machines(&manifests);
    }
    let base = manifests.pop().unwrap_or_default();
    let ours = ours.into_iter().filter_map(|factory| {
        let manifest = manifests.iter().find(|kept| kept.module == factory.manifest().module)?;
        Some(factory.declaring(manifest.clone()))
    });
    (base, ours.chain(theirs).collect())
}

/// Adds the operating system modules, except those whose name or paths another module has.
pub fn with_system(mut factories: Vec<Factory>) -> Vec<Factory> {
    let others = factories.len();
    factories.extend(crate::system::factories());
    factories.push(crate::scheduler::Scheduler::factory());
    if factories.iter().any(|it| *it.manifest() == power::Power::manifest()) {
        factories.push(crate::boot::Boot::factory());
    }
    let mut manifests: Vec<Manifest> = factories.iter().map(|it| it.manifest().clone()).collect();
    if let Some(files) = manifests.iter_mut().find(|it| **it == file::Files::manifest()) {
        files.discovers.push("/units/*/spec".to_owned());
    }
    let kept = without_displaced(&manifests, &manifests[..others].iter().collect::<Vec<_>>());
    let mut kept = kept.into_iter().peekable();
    let declare = |factory: Factory| {
        let manifest = kept.next_if(|it| it.module == factory.manifest().module)?;
        Some(factory.declaring(manifest))
    };
    factories.into_iter().filter_map(declare).collect()
}
