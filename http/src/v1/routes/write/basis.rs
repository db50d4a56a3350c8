//! What the body of a write assumes of the objects that it replaces: that they are still as they
//! were read, or that they have no desired state to lose.

use std::collections::BTreeMap;

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::{
        command::{Condition, Op, Precondition, Txn},
        object::{Object, ObjectRef},
    },
    store::Store,
};
use kraken_manifest::document::{Document, Version};
use kraken_types::problem::Fault;

use crate::{problem::Problem, request::call::Call};

/// The assumptions of one write.
#[derive(Debug, Clone, Default)]
pub(in crate::v1::routes) struct Basis(BTreeMap<ObjectRef, Assumption>);

/// What a write assumes of one object.
#[derive(Debug, Clone)]
pub(in crate::v1::routes) enum Assumption {
    /// It has this version.
    Version(Version),
    /// It has this version, or the write leaves it as it is: a file can be applied twice.
    VersionOrSame(Version),
    /// It has no desired state, which a body without `cfg` would remove.
    NoCfg,
}

impl Basis {
    /// That of manifests which are applied.
    pub(in crate::v1::routes) fn of_manifests(documents: &[Document]) -> Self {
        let mut basis = Self::default();
        for document in documents {
            let Some(version) = &document.version else { continue };
            for key in document.keys() {
                basis.assume(key, Assumption::VersionOrSame(version.clone()));
            }
        }
        basis
    }

    pub(in crate::v1::routes) fn assume(&mut self, object: ObjectRef, assumption: Assumption) {
        self.0.insert(object, assumption);
    }

    /// Refuses a transaction whose assumptions are wrong. Otherwise returns the preconditions that
    /// keep them true until it is applied.
    pub(in crate::v1::routes) async fn check(
        &self,
        call: &Call,
        txn: &Txn,
    ) -> Result<Vec<Precondition>, Problem> {
        if self.0.is_empty() {
            return Ok(Vec::new());
        }
        let store = Box::new(call.read(Consistency::Linearizable, Store::clone).await?);
        for op in &txn.ops {
            let (Op::Put { object: key, .. } | Op::Own { object: key, .. }) = op else { continue };
            let found = store.find(key).map(AsRef::as_ref);
            match self.0.get(key) {
                Some(Assumption::VersionOrSame(_))
                    if found.is_some_and(|found| is_same(&store, found, op)) => {}
                Some(Assumption::Version(version) | Assumption::VersionOrSame(version)) => {
                    check_version(key, version, found)?;
                }
                Some(Assumption::NoCfg)
                    if found.is_some_and(|found| found.own_values().next().is_some()) =>
                {
                    let why = format!(
                        "it is missing, and {key} would lose all its desired state; send the whole \
                         object, or `cfg: {{}}` to empty it"
                    );
                    return Err(Problem::BadBody(vec![Fault::at("cfg", why)]));
                }
                Some(Assumption::NoCfg) | None => {}
            }
        }
        let pin = |key: &ObjectRef| Precondition { object: key.clone(), is: present(&store, key) };
        Ok(self.0.keys().map(pin).collect())
    }
}

/// The condition that an object stays as it is.
pub(super) fn present(store: &Store, key: &ObjectRef) -> Condition {
    store.find(key).map_or(Condition::Absent, |found| Condition::Revision(found.revision))
}

/// Explains a refusal by an object that changed between [`Basis::check`] and the commit.
pub(super) async fn check_unchanged(call: &Call, pins: &[Precondition]) -> Result<(), Problem> {
    if pins.is_empty() {
        return Ok(());
    }
    let changed = |store: &Store| {
        let pin = pins.iter().find(|pin| present(store, &pin.object) != pin.is)?;
        Some(Problem::Conflict(format!("{} has just been changed", pin.object)))
    };
    call.read(Consistency::Linearizable, changed).await?.map_or(Ok(()), Err)
}

fn check_version(
    key: &ObjectRef,
    version: &Version,
    found: Option<&Object>,
) -> Result<(), Problem> {
    let why = match (found, &version.uid, version.revision) {
        (None, ..) => "does not exist, although the body has its revision or uid".to_owned(),
        (Some(found), Some(uid), _) if *uid != found.uid.to_string() => {
            "is another object than the one with the uid in the body".to_owned()
        }
        (Some(found), _, Some(revision)) if revision != found.revision => {
            format!("is at revision {}, and the body has revision {revision}", found.revision)
        }
        (Some(_), ..) => return Ok(()),
    };
    Err(Problem::Conflict(format!("{key} {why}")))
}

/// Whether an operation asks for what an object has already.
fn is_same(store: &Store, found: &Object, op: &Op) -> bool {
    let is_owner = |key: &ObjectRef| store.find(key).is_some_and(|it| Some(it.uid) == found.owner);
    match op {
        Op::Put { labels, owner, cfg, .. } => {
            labels.as_ref().is_none_or(|labels| *labels == found.labels)
                && owner.as_ref().is_none_or(is_owner)
                && found.own_values().eq(cfg.iter())
        }
        Op::Own { on_delete, .. } => *on_delete == found.on_delete,
        _ => false,
    }
}
