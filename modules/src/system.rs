//! The operating system modules. Each is a [`Resource`], as a user's resource type is.

mod accounts;
mod ansible;
mod config_file;
mod downloads;
mod early;
mod edits;
mod hooks;
mod kernel;
mod mounts;
mod packages;
mod pending_runs;
mod repositories;
mod target;
mod units;
mod validation;

use kraken_actors::module::{
    Factory, Kit, Resource,
    resource::{Actual, Instance, ResourceType, Result, Values},
};
use kraken_engine::model::{manifest::Manifest, resource::SITE_EXTENSION, value::Value};

pub use self::early::{after_disks, before_init};
pub(crate) use self::validation::check;
use self::{
    accounts::{Logins, UserGroups},
    ansible::Ansible,
    downloads::Downloads,
    edits::{Block, Edits, IniKey, Line},
    hooks::Hooks,
    kernel::{KernelModules, Sysctl},
    mounts::MountPoints,
    packages::Packages,
    repositories::Repositories,
    units::Units,
};
use crate::runtime::NoConfig;

pub(crate) fn factories() -> Vec<Factory> {
    vec![
        factory(Packages::declaration(), "Installs and removes packages with apt or dnf.", |kit| {
            Packages::new(kit.data.clone())
        }),
        factory(
            Units::declaration(),
            "Keeps systemd units running, stopped, enabled or masked.",
            |kit| Units::new(kit.data.clone()),
        ),
        factory(Logins::declaration(), "Manages local users and their SSH keys.", Logins::new),
        factory(UserGroups::declaration(), "Manages local groups of users.", |kit| {
            UserGroups(kit.data.clone())
        }),
        factory(
            MountPoints::declaration(),
            "Mounts file systems and keeps them in /etc/fstab.",
            |kit| MountPoints::new(kit.data.clone()),
        ),
        factory(Sysctl::declaration(), "Sets kernel parameters, now and at each boot.", |_| Sysctl),
        factory(
            KernelModules::declaration(),
            "Loads kernel modules, now and at each boot.",
            |_| KernelModules,
        ),
        factory(Edits::<Line>::declaration(), "Keeps lines in files.", Edits::<Line>::new),
        factory(
            Edits::<Block>::declaration(),
            "Keeps marked blocks of lines in files.",
            Edits::<Block>::new,
        ),
        factory(Edits::<IniKey>::declaration(), "Sets keys in INI files.", Edits::<IniKey>::new),
        factory(Downloads::declaration(), "Downloads files and archives.", Downloads::new),
        factory(Repositories::declaration(), "Adds sources for apt or dnf.", |kit| {
            Repositories(kit.data.clone())
        }),
        factory(Hooks::declaration(), "Runs commands after other changes.", Hooks::new),
        Factory::resource(
            manifest(Ansible::declaration(), "Runs Ansible's modules."),
            Ansible::new,
        ),
    ]
}

fn factory<R: Resource>(of: ResourceType, doc: &str, new: fn(&Kit) -> R) -> Factory {
    Factory::resource(manifest(of, doc), move |_: NoConfig, kit| new(kit))
}

/// The manifest of a built-in type. By the name of its extension, it gives way to a user's module
/// that has paths of the same name.
fn manifest(of: ResourceType, doc: &str) -> Manifest {
    let mut manifest = of.manifest().doc(doc);
    SITE_EXTENSION.clone_into(&mut manifest.extensions[0].name);
    manifest
}

/// What the system calls a resource.
fn name(instance: &Instance) -> &str {
    instance.text("name").unwrap_or(&instance.name)
}

fn validate(instance: &Instance) -> Result {
    Ok(instance
        .node
        .cfg
        .starting_with(instance.prefix())
        .try_for_each(|(path, value)| validation::check_syntax(path, value))?)
}

/// Observes one instance of a type that observes all in one pass.
async fn observe_alone(
    of: &impl Resource<Settings = Values>,
    instance: &Instance,
) -> Result<Actual> {
    Box::pin(of.observe_all(std::slice::from_ref(instance))).await?.swap_remove(0)
}

/// The settings that have a value.
fn values<'a>(all: impl IntoIterator<Item = (&'a str, Option<Value>)>) -> Values {
    all.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}
