//! Finds the resources that a rollback passes but does not restore, because they have left earlier.
//! Somebody else may have changed them since.

use std::collections::{BTreeMap, BTreeSet};

use super::{Past, Record};
use crate::{
    model::{
        id::Revision,
        inherit,
        object::{Object, ObjectRef},
        resource,
    },
    store::Store,
};

/// For each object: the resources that it has enforced since a revision.
#[derive(Debug, Default)]
pub struct Abandoned(BTreeMap<ObjectRef, BTreeSet<String>>);

fn is_observing(object: &Object) -> bool {
    object.cfg.text(inherit::MODE) == Some(inherit::OBSERVE)
}

/// The resources of a node or a profile that stay on the machine when they leave.
fn resources(store: &Store, object: &Object) -> BTreeSet<String> {
    let top = match store.catalog().is_profile(&object.key.kind) {
        true => "/node",
        false if object.key.is_node() => "",
        false => return BTreeSet::new(),
    };
    let name = |path: &str| {
        let path = path.strip_prefix(top)?;
        let of = store.catalog().node_schema()?.resource_type(path)?;
        let prefix = resource::split(path)?.0;
        (!of.process && !of.irreversible).then(|| prefix.trim_matches('/').to_owned())
    };
    object.cfg.iter().filter_map(|it| name(it.0.as_str())).collect()
}

impl Abandoned {
    /// Takes the next record of the history.
    pub fn see(
        &mut self,
        record: &Record,
        since: Revision,
        store: &Store,
        wanted: impl Fn(&Object) -> bool,
    ) {
        let versions = record.changes.iter().filter_map(|it| it.before.as_deref());
        for object in versions.filter(|it| it.revision > since && !is_observing(it) && wanted(it)) {
            self.0.entry(object.key.clone()).or_default().extend(resources(store, object));
        }
    }

    /// Their names, such as `files/motd`.
    pub fn names(self, past: &Past, store: &Store) -> BTreeSet<String> {
        let of_object = |(key, enforced): (ObjectRef, BTreeSet<String>)| {
            let (now, mut rest) = (store.find(&key), enforced);
            let then = past.object(&key, now);
            let stays_observed =
                [now, then.as_ref()].iter().all(|it| it.is_some_and(|it| is_observing(it)));
            for object in now
                .into_iter()
                .chain(then.iter().filter(|it| !is_observing(it)))
                .filter(|_| !stays_observed)
            {
                rest = &rest - &resources(store, object);
            }
            rest
        };
        self.0.into_iter().flat_map(of_object).collect()
    }
}
