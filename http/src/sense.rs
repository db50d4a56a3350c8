//! What can be meant, of all that the types of paths let through. The store takes more: it has to
//! decide alike in every release, and this may grow.

use kraken_engine::{
    model::{
        command::{Op, Target, Txn},
        id::Name,
        path::Path,
        value::Value,
        workload::APPLICATION,
    },
    plan::catalog::Catalog,
    store::policy::{self, POLICY_KIND},
};

use crate::{
    api::Meaning,
    problem::{FAULTS_MAX, Fault},
};

/// What is asked beside the types of paths.
#[derive(Clone, Copy)]
pub(crate) struct Sense<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) meaning: Meaning,
}

impl Sense<'_> {
    /// Checks a value that its type takes.
    pub(crate) fn check(&self, kind: &Name, path: &Path, value: &Value) -> Result<(), String> {
        if let (POLICY_KIND, "/kind", Some(named)) = (kind.as_str(), path.as_str(), value.as_str())
        {
            policy::check_kind(named, self.catalog)?;
        }
        let is_workload = self.catalog.kind(kind).is_some_and(|it| it.schema.is_workload());
        // A user's kind of that name means something else.
        if kind.as_str() == APPLICATION && !is_workload {
            return Ok(());
        }
        (self.meaning)(kind, path, value)
    }

    /// What cannot be meant of all that a transaction sets.
    pub(crate) fn faults(&self, txn: &Txn) -> Vec<Fault> {
        let set = txn.ops.iter().filter_map(|op| match op {
            Op::Put { object, cfg, .. } => Some((&object.kind, Some(object), cfg)),
            Op::Merge { target: Target::One(object), set, .. } => {
                Some((&object.kind, Some(object), set))
            }
            Op::Merge { target: Target::Matching { kind, .. }, set, .. } => Some((kind, None, set)),
            Op::Label { .. }
            | Op::Delete { .. }
            | Op::Remove { .. }
            | Op::Release { .. }
            | Op::Own { .. } => None,
        });
        let faults = set.flat_map(|(kind, object, set)| {
            set.iter().filter_map(move |(path, value)| {
                let why = self.check(kind, path, value).err()?;
                let object = object.map(ToString::to_string);
                Some(Fault { object, ..Fault::at(path, why) })
            })
        });
        faults.take(FAULTS_MAX).collect()
    }
}
