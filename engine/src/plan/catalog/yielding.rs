//! The rule for name conflicts: a user's module that has a name or a path of a built-in feature
//! stays, that feature is left out as a whole, and the rest of the release is declared.
//!
//! A feature is the support for machines, the workloads, the `kraken.site` part of a module, or one
//! `kraken.resource` extension.

use super::overlap;
use crate::model::{
    manifest::{Extension, Manifest, NODE_KIND, PathSpec},
    path::Pattern,
    resource::{RESOURCE_EXTENSION, SITE_EXTENSION},
    workload::is_workload,
};

/// Support for real machines, which is there whole or not at all: its modules, and its extensions
/// in the manifest of every node.
const MODULES: [&str; 2] = ["power", "thermal"];
const BASE: &str = "node";
const EXTENSIONS: [&str; 4] = ["boot", "images", "bootrecords", "discoveries"];

fn yields(manifest: &Manifest, extension: &Extension) -> bool {
    MODULES.contains(&manifest.module.as_str())
        || manifest.module == BASE && EXTENSIONS.contains(&extension.name.as_str())
}

/// Whether this is the manifest of every node, with support for machines.
pub fn has_machines(manifest: &Manifest) -> bool {
    manifest.module == BASE && manifest.extensions.iter().any(|one| yields(manifest, one))
}

fn yielding(ours: &[Manifest]) -> Vec<&Extension> {
    let all = ours.iter().flat_map(|manifest| {
        manifest.extensions.iter().filter(move |extension| yields(manifest, extension))
    });
    // Where the base has yielded already, modules of these names are not ours.
    if ours.iter().any(has_machines) { all.collect() } else { Vec::new() }
}

fn collide(one: &Extension, other: &Extension) -> bool {
    let patterns = |extension: &Extension| -> Vec<Pattern> {
        extension.paths.iter().flat_map(|spec| Pattern::new(&spec.path)).collect()
    };
    let (ours, theirs) = (patterns(one), patterns(other));
    let share_a_path = ours.iter().any(|path| theirs.iter().any(|their| overlap(path, their)));
    one.kind == other.kind && (one.kind != NODE_KIND || one.name == other.name || share_a_path)
}

/// Whether a manifest of somebody else has a name that support for machines needs.
pub fn displaces(theirs: &Manifest, ours: &[Manifest]) -> bool {
    yielding(ours).into_iter().any(|one| {
        MODULES.contains(&theirs.module.as_str())
            || theirs.extensions.iter().any(|other| collide(one, other))
    })
}

/// Whether a manifest of somebody else has a name that groups and applications need.
pub fn displaces_workloads(theirs: &Manifest, ours: &[Manifest]) -> bool {
    let has_kind = |kind: &str| theirs.extensions.iter().any(|it| it.kind == kind);
    let is_hit = |one: &Manifest| {
        one.module == theirs.module || one.kinds.iter().any(|it| has_kind(&it.name))
    };
    !is_workload(theirs) && ours.iter().filter(|it| is_workload(it)).any(is_hit)
}

/// The manifests of a release without support for machines.
pub fn without_machines(ours: &[Manifest]) -> Vec<Manifest> {
    let gone = yielding(ours).into_iter().filter(|extension| extension.kind == NODE_KIND);
    let gone: Vec<&str> =
        gone.flat_map(|extension| &extension.paths).map(|spec| spec.path.as_str()).collect();
    let stays = |text: &String| text.split(' ').next().is_none_or(|path| !gone.contains(&path));
    let rest = |whole: &Manifest| {
        let mut manifest = whole.clone();
        manifest.extensions.retain(|extension| !yields(whole, extension));
        manifest.discovers.retain(stays);
        for mutation in &mut manifest.mutations {
            mutation.excludes.retain(stays);
        }
        manifest
    };
    let needs_machines = |it: &Manifest| {
        MODULES.contains(&it.module.as_str()) || it.module == "boot" && is_site_module(it)
    };
    ours.iter().filter(|manifest| !needs_machines(manifest)).map(rest).collect()
}

fn is_of_site(extension: &Extension) -> bool {
    extension.name == SITE_EXTENSION
}

/// Whether a module is left out as a whole if its `kraken.site` part is.
fn is_site_module(manifest: &Manifest) -> bool {
    let extensions = || manifest.extensions.iter();
    extensions().any(is_of_site) && extensions().all(|it| is_of_site(it) || is_of_resources(it))
}

fn is_of_resources(extension: &Extension) -> bool {
    extension.name == RESOURCE_EXTENSION
}

/// Removes the paths of `kraken.resource` extensions, and all that refers to them.
fn drop_resource_parts(manifest: &mut Manifest, is_dropped: impl Fn(&Extension) -> bool) {
    let dropped = manifest.extensions.iter_mut().filter(|it| is_of_resources(it) && is_dropped(it));
    let gone: Vec<String> = dropped.flat_map(|it| it.paths.drain(..)).map(|it| it.path).collect();
    manifest
        .extensions
        .retain(|it| !is_of_resources(it) || !it.paths.is_empty() || it.resource.is_some());
    let stays = |path: &String| !gone.contains(path);
    manifest.discovers.retain(stays);
    manifest.mutations.retain(|it| it.changes.keys().all(stays));
    for spec in manifest.extensions.iter_mut().flat_map(|it| &mut it.paths) {
        spec.digest_of.retain(stays);
    }
}

/// Manifests without the `kraken.site` and `kraken.resource` parts whose names users have taken.
pub fn without_displaced(ours: &[Manifest], theirs: &[&Manifest]) -> Vec<Manifest> {
    let theirs = || theirs.iter().filter(|it| !it.extensions.iter().any(is_of_site));
    let mut kept = drop_site_parts(ours, |manifest| {
        theirs().any(|their| displaces_site_part(their, manifest))
    });
    let is_taken = |one: &Extension| {
        let mut others = theirs().flat_map(|it| &it.extensions).filter(|it| !is_of_resources(it));
        one.kind == NODE_KIND && others.any(|other| collide(one, other))
    };
    for manifest in kept.iter_mut().filter(|it| it.extensions.iter().any(is_of_site)) {
        drop_resource_parts(manifest, is_taken);
    }
    kept
}

fn displaces_site_part(theirs: &Manifest, ours: &Manifest) -> bool {
    let is_whole = is_site_module(ours);
    let clash = |one: &PathSpec, other: &PathSpec| {
        let patterns = || Pattern::new(&one.path).ok().zip(Pattern::new(&other.path).ok());
        one.path.split('/').nth(1) == other.path.split('/').nth(1)
            && (is_whole || patterns().is_some_and(|(one, other)| overlap(&one, &other)))
    };
    let is_taken = |one: &Extension| {
        theirs.extensions.iter().filter(|other| other.kind == one.kind).any(|other| {
            is_whole && one.kind != NODE_KIND
                || one.paths.iter().any(|path| other.paths.iter().any(|it| clash(path, it)))
        })
    };
    is_whole && ours.module == theirs.module
        || ours.extensions.iter().filter(|it| is_of_site(it)).any(is_taken)
}

fn drop_site_parts(all: &[Manifest], is_dropped: impl Fn(&Manifest) -> bool) -> Vec<Manifest> {
    let (mut kept, mut gone) = (Vec::new(), Vec::new());
    for mut manifest in all.iter().cloned() {
        let is_ours = manifest.extensions.iter().any(is_of_site);
        if is_ours && is_dropped(&manifest) {
            drop_resource_parts(&mut manifest, |_| true);
            let dropped =
                manifest.extensions.extract_if(.., |it| is_of_site(it) || is_of_resources(it));
            gone.extend(dropped.flat_map(|it| it.paths).map(|spec| spec.path));
        }
        if !is_ours || !manifest.extensions.is_empty() {
            kept.push((manifest, is_ours));
        }
    }
    let finish = |(mut manifest, is_ours): (Manifest, bool)| {
        manifest.discovers.retain(|path| !is_ours || !gone.contains(path));
        manifest
    };
    kept.into_iter().map(finish).collect()
}
