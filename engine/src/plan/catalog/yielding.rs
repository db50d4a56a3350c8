//! What a release brings, and an earlier one did not, may have a name that people gave to something
//! of their own: a module `power`, a path `/image`. Theirs stays, and ours is left out.

use super::overlap;
use crate::model::{
    manifest::{Extension, Manifest, NODE_KIND},
    path::Pattern,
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
    ours.iter().filter(|manifest| !MODULES.contains(&manifest.module.as_str())).map(rest).collect()
}
