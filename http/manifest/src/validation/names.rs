//! Kinds and paths that a write names without storing them. The store would find nothing there and
//! report success, so a typo has to be refused here.

use std::collections::BTreeSet;

use kraken_engine::{
    model::{
        command::{Condition, Op, Target, Txn},
        id::Name,
        inherit,
        nearest::nearest,
        object::ObjectRef,
        path::Path,
    },
    plan::catalog::Catalog,
};
use kraken_types::problem::{FAULTS_MAX, Fault};

use super::{Sense, check_key};
use crate::declaration;

/// What is said of a kind that nobody declares.
pub(crate) fn unknown_kind(catalog: &Catalog, kind: &Name) -> String {
    let kinds = catalog.kinds().map(|(kind, _)| kind.as_str());
    let near = nearest(kind.as_str(), kinds.chain(declaration::KINDS));
    let hint = near.map_or_else(String::new, |near| format!(" (did you mean {near}?)"));
    format!("no extension declares objects of kind {kind}{hint}")
}

impl Sense<'_> {
    /// The fault of a kind that is not declared.
    pub fn kind_fault(&self, kind: &Name) -> Option<Fault> {
        let is_unknown = self.catalog.kind(kind).is_none();
        is_unknown.then(|| Fault::at("kind", unknown_kind(self.catalog, kind)))
    }

    /// The undeclared kinds and paths that a transaction selects, unsets or has conditions on.
    pub fn undeclared(&self, txn: &Txn) -> Vec<Fault> {
        let (mut kinds, mut paths) = (BTreeSet::new(), BTreeSet::new());
        let holds = |key: &ObjectRef, path: &Path| {
            self.stored(key).is_some_and(|object| object.cfg.under(path).next().is_some())
        };
        for precondition in &txn.preconditions {
            let key = &precondition.object;
            kinds.insert(&key.kind);
            if let Condition::Value(path, None) = &precondition.is
                && !holds(key, path)
            {
                paths.insert((&key.kind, path));
            }
        }
        for op in &txn.ops {
            if let Op::Merge { target, .. } | Op::Label { target, .. } = op
                && let Target::Matching { kind, .. } = target
            {
                kinds.insert(kind);
            }
            let Op::Merge { target, unset, .. } = op else { continue };
            let (kind, key) = match target {
                Target::One(key) => (&key.kind, Some(key)),
                Target::Matching { kind, .. } => (kind, None),
            };
            let absent = unset.iter().filter(|path| !key.is_some_and(|key| holds(key, path)));
            paths.extend(absent.map(|path| (kind, path)));
        }
        let kinds = kinds.into_iter().filter_map(|kind| self.kind_fault(kind));
        let paths = paths.into_iter().filter_map(|(kind, path)| self.path_fault(kind, path));
        kinds.chain(paths).take(FAULTS_MAX).collect()
    }

    fn path_fault(&self, kind: &Name, path: &Path) -> Option<Fault> {
        let checked = match inherit::node_path(path).filter(|_| self.catalog.is_profile(kind)) {
            Some(inner) => check_key(self.catalog.node_schema()?, &inner),
            None => check_key(&self.catalog.kind(kind)?.schema, path),
        };
        Some(Fault::at(path, checked.err()?))
    }
}
