//! Finds the prototypes that may have had other instances since a revision. Only nodes knew those,
//! so a rollback cannot restore them, and warns instead.

use std::collections::{BTreeMap, BTreeSet};

use super::{Enforced, Interim};
use crate::{
    model::{expression, inherit, object::ObjectRef, resource, schema::Schema, state::State},
    store::{Store, history::Past},
};

/// What decides the instances of a prototype: the values of its condition, its list and its
/// identity, and the keys of its other settings.
pub(super) type Shape = BTreeMap<String, String>;

pub(super) fn shape(schema: &Schema, cfg: &State, prefix: &str) -> Shape {
    let of = schema.resource_type(prefix);
    let decides = |key: &str| {
        [expression::WHEN, expression::FOR_EACH].contains(&key)
            || of.and_then(|it| it.setting_at(key)).is_some_and(|it| it.identity)
    };
    let settings = cfg.below(prefix);
    settings
        .map(|(key, it)| {
            (key.to_owned(), if decides(key) { it.to_string() } else { String::new() })
        })
        .collect()
}

/// What expressions can read of a version, and both `ends` have with another value: the names of
/// variables, and `labels`.
fn passing_inputs<'a>(version: &'a Enforced, ends: &'a [Enforced; 2]) -> BTreeSet<&'a str> {
    let names = ends.iter().chain([version]).flat_map(|it| it.vars.keys());
    let names =
        names.filter(|name| ends.iter().all(|it| it.vars.get(*name) != version.vars.get(*name)));
    let labels = ends.iter().all(|it| it.labels != version.labels).then_some("labels");
    names.map(String::as_str).chain(labels).collect()
}

/// The prototypes of a version that both `ends` have in another shape, or not at all.
fn passing_prototypes<'a>(version: &'a Enforced, ends: &[Enforced; 2]) -> Vec<&'a str> {
    let has_same = |end: &Enforced, prefix: &str| {
        end.selector == version.selector
            && end.prototypes.get(prefix) == version.prototypes.get(prefix)
    };
    let mut all: Vec<&str> = version.prototypes.keys().map(String::as_str).collect();
    all.retain(|prefix| !ends.iter().any(|it| has_same(it, prefix)));
    // The store leaves a key to the node while it is a prototype.
    let [then, now] = ends;
    let plain = resource::prefixes(&version.outlines).into_iter();
    all.extend(
        plain
            .filter(|it| then.prototypes.contains_key(*it) && !resource::exists(&now.outlines, it)),
    );
    all
}

impl Interim {
    /// The prototypes whose instances may have come and gone since `past`, as `TYPE/NAME`.
    pub fn gone_instances(&self, past: &Past, store: &Store) -> BTreeSet<String> {
        let ends =
            |key: &ObjectRef| Enforced::ends(past, store, key).map(Option::unwrap_or_default);
        let objects: Vec<_> = self.versions.keys().map(|it| (it, ends(it))).collect();
        let profiles: Vec<_> =
            store.of_kind(inherit::PROFILE_KIND).flat_map(|it| ends(&it.key)).collect();
        let (mut found, mut inputs) = (BTreeSet::new(), BTreeSet::new());
        for (key, ends) in &objects {
            for version in self.between(key) {
                found.extend(passing_prototypes(version, ends));
                inputs.extend(passing_inputs(version, ends));
                let passed = profiles.iter().filter(|profile| {
                    key.is_node()
                        && profile.selects(&version.labels)
                        && !ends.iter().any(|it| profile.selects(&it.labels))
                });
                found.extend(passed.flat_map(|it| it.prototypes.keys()).map(String::as_str));
            }
        }
        let reads = |inputs: &BTreeSet<&str>, text: &str| inputs.iter().any(|it| text.contains(it));
        // A variable may be defined by another.
        let vars = || profiles.iter().flat_map(|it| &it.vars);
        while let Some((name, _)) =
            vars().find(|it| !inputs.contains(&**it.0) && reads(&inputs, it.1))
        {
            inputs.insert(name);
        }
        let prototypes = profiles.iter().flat_map(|it| &it.prototypes);
        let readers = prototypes.filter(|it| it.1.values().any(|it| reads(&inputs, it)));
        found.extend(readers.map(|it| it.0.as_str()));
        found.into_iter().map(|it| it.trim_matches('/').to_owned()).collect()
    }
}
