//! What is left to declare of what a member's release brings. A module that an earlier release
//! brought, that the member does not run and whose paths others declare by now, gives way: at once,
//! as stored objects hold values at these paths, to a manifest that declares nothing, and that is
//! withdrawn after. Members that do not lead may run modules that the leader does not: they declare
//! those that nobody has.

use std::{borrow::Cow, collections::BTreeMap};

use super::Store;
use crate::{
    model::{command::Command, manifest::Manifest, path::Pattern, workload::is_workload},
    plan::catalog::{
        overlap,
        yielding::{
            displaces, displaces_workloads, has_machines, without_displaced, without_machines,
        },
    },
};

impl Store {
    /// The next command that has the manifests of a member declared; `None`: they are.
    pub fn to_bring(&self, own: &[Manifest]) -> Option<Command> {
        let own = &*self.beside_added(own);
        let earlier: Vec<&Manifest> =
            self.manifests.values().filter(|held| self.is_of_earlier(held, own)).collect();
        let differs = own.iter().filter(|m| self.manifests.get(&m.module) != Some(*m));
        let outgrown = earlier.iter().filter(|held| own.iter().any(|m| share_a_path(held, m)));
        let outgrown = outgrown.map(|held| Manifest::new(&held.module));
        let manifests: Vec<Manifest> = differs.cloned().chain(outgrown).collect();
        if !manifests.is_empty() {
            return Some(Command::Declare { manifests });
        }
        let empty = earlier.iter().filter(|held| ***held == Manifest::new(&held.module));
        let modules: Vec<String> = empty.map(|held| held.module.clone()).collect();
        (!modules.is_empty()).then_some(Command::Withdraw { modules, force: true })
    }

    /// The same of a member that does not lead, once a leader has declared what it brings.
    pub fn to_add_beside(&self, own: &[Manifest]) -> Option<Command> {
        let own = self.beside_added(own);
        let absent = own.iter().filter(|m| !self.manifests.contains_key(&m.module));
        let manifests: Vec<Manifest> = absent.cloned().collect();
        let is_due = !manifests.is_empty() && !self.manifests.is_empty();
        is_due.then_some(Command::Declare { manifests })
    }

    /// What of a release fits beside the declarations that operators have added before it came.
    fn beside_added<'a>(&self, own: &'a [Manifest]) -> Cow<'a, [Manifest]> {
        // Once it is declared, what is added builds on it.
        let is_declared = self.manifests.values().any(has_machines);
        let mut added = self.added.iter().filter_map(|module| self.manifests.get(module));
        let mut own: Cow<'_, [Manifest]> =
            if !is_declared && added.any(|theirs| displaces(theirs, own)) {
                without_machines(own).into()
            } else {
                own.into()
            };
        let mut theirs = self.manifests.values();
        if theirs.any(|theirs| displaces_workloads(theirs, &own)) {
            own.to_mut().retain(|manifest| !is_workload(manifest));
        }
        let added: Vec<_> = self.added.iter().filter_map(|it| self.manifests.get(it)).collect();
        if added.is_empty() { own } else { without_displaced(&own, &added).into() }
    }

    /// Whether a release brought it, and the member does not.
    fn is_of_earlier(&self, held: &Manifest, own: &[Manifest]) -> bool {
        !self.added.contains(&held.module) && own.iter().all(|m| m.module != held.module)
    }
}

/// Whether both declare a path, which only one may.
fn share_a_path(one: &Manifest, other: &Manifest) -> bool {
    let (one, other) = (paths(one), paths(other));
    one.iter().any(|(kind, paths)| {
        let others = other.get(kind).into_iter().flatten();
        others.into_iter().any(|theirs| paths.iter().any(|path| overlap(path, theirs)))
    })
}

/// The paths that a manifest declares, by kind.
fn paths(manifest: &Manifest) -> BTreeMap<&str, Vec<Pattern>> {
    let mut paths: BTreeMap<&str, Vec<Pattern>> = BTreeMap::new();
    for extension in &manifest.extensions {
        let patterns = extension.paths.iter().filter_map(|spec| Pattern::new(&spec.path).ok());
        paths.entry(&extension.kind).or_default().extend(patterns);
    }
    paths
}
