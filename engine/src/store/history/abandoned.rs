//! Finds the resources that a rollback passes but does not restore, because they have left earlier.
//! Somebody else may have changed them since.

use std::collections::{BTreeMap, BTreeSet};

use super::{Past, Record};
use crate::{
    model::{
        id::Revision,
        inherit,
        object::{Labels, Object, ObjectRef},
        resource,
        selector::Selector,
    },
    store::Store,
};

/// What has been enforced since a revision.
#[derive(Debug, Default)]
pub struct Abandoned {
    /// The resources that each object has declared.
    declared: BTreeMap<ObjectRef, BTreeSet<String>>,
    /// The labels that each node has had, and no longer has.
    labels: BTreeMap<ObjectRef, BTreeSet<Labels>>,
}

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
        for object in versions
            .filter(|it| it.revision > since && !it.deleting && !is_observing(it) && wanted(it))
        {
            if object.key.is_node()
                && store.find(&object.key).is_some_and(|it| it.labels != object.labels)
            {
                self.labels.entry(object.key.clone()).or_default().insert(object.labels.clone());
            }
            self.declared.entry(object.key.clone()).or_default().extend(resources(store, object));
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
        let profiles = store.of_kind(inherit::PROFILE_KIND).filter(|it| !is_observing(it));
        let lost = profiles
            .filter(|it| self.has_lost_node(it, past, store))
            .flat_map(|it| resources(store, it));
        let mut names: BTreeSet<String> = lost.collect();
        names.extend(self.declared.into_iter().flat_map(of_object));
        names
    }

    /// Whether a profile has selected a node in between, but neither then nor now.
    fn has_lost_node(&self, profile: &Object, past: &Past, store: &Store) -> bool {
        let Some(Ok(selector)) = profile.cfg.text("/selector").map(str::parse::<Selector>) else {
            return false;
        };
        let is_new = past.object(&profile.key, store.find(&profile.key)).is_none();
        self.labels.iter().any(|(key, between)| {
            let now = store.find(key);
            let then = past.object(key, now).filter(|_| !is_new);
            between.iter().any(|it| selector.matches(it))
                && !now.into_iter().chain(&then).any(|it| selector.matches(&it.labels))
        })
    }
}
