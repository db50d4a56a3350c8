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
        newer_factory(Edits::<Line>::declaration(), "Keeps lines in files.", Edits::<Line>::new),
        newer_factory(
            Edits::<Block>::declaration(),
            "Keeps marked blocks of lines in files.",
            Edits::<Block>::new,
        ),
        newer_factory(
            Edits::<IniKey>::declaration(),
            "Sets keys in INI files.",
            Edits::<IniKey>::new,
        ),
        newer_factory(Downloads::declaration(), "Downloads files and archives.", Downloads::new),
        newer_factory(Repositories::declaration(), "Adds sources for apt or dnf.", |kit| {
            Repositories(kit.data.clone())
        }),
        newer_factory(Hooks::declaration(), "Runs commands after other changes.", Hooks::new),
        Factory::resource(
            newer_manifest(Ansible::declaration(), "Runs Ansible's modules."),
            Ansible::new,
        ),
    ]
}

fn factory<R: Resource>(of: ResourceType, doc: &str, new: fn(&Kit) -> R) -> Factory {
    let mut manifest = of.manifest().doc(doc);
    // By this name the module gives way to a user's, and agents of feature level 3 know it.
    SITE_EXTENSION.clone_into(&mut manifest.extensions[0].name);
    keep_released_order(&mut manifest);
    Factory::resource(manifest, move |_: NoConfig, kit| new(kit))
}

fn newer_factory<R: Resource>(of: ResourceType, doc: &str, new: fn(&Kit) -> R) -> Factory {
    Factory::resource(newer_manifest(of, doc), move |_: NoConfig, kit| new(kit))
}

/// The manifest of a type that needs feature level 4. One path stays at level 3, by which the type
/// gives way to a user's module that has paths of the same name.
fn newer_manifest(of: ResourceType, doc: &str) -> Manifest {
    let mut manifest = of.manifest().doc(doc);
    if let [own, shared] = &mut manifest.extensions[..] {
        SITE_EXTENSION.clone_into(&mut own.name);
        shared.paths.splice(..0, own.paths.drain(1..));
    }
    manifest
}

/// Lists the paths of feature level 3 as clients know them. Later ones need level 4.
fn keep_released_order(manifest: &mut Manifest) {
    const KEYS: &str = "after name path uid gid group groups comment home shell system \
        authorizedKeys removeHome value device type options version enabled masked dropIns \
        restartOn reloadOn released state spec drift error";
    let rank = |path: &str| KEYS.split(' ').position(|it| path.split('/').nth(3) == Some(it));
    let [own, shared] = &mut manifest.extensions[..] else { return };
    shared.paths.extend(own.paths.extract_if(.., |it| rank(&it.path).is_none()));
    own.paths.sort_by_key(|it| rank(&it.path));
    for spec in &mut own.paths {
        spec.digest_of.sort_by_key(|it| rank(it).unwrap_or(usize::MAX));
    }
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
