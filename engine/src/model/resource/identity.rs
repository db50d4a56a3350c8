//! Finds resources that control the same thing.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
};

use super::{FILE_CONTENTS, ResourceType, exists, is_enforced, is_leaving, is_restored, prefixes};
use crate::model::{
    expression::{is_prototype, prototypes},
    schema::Schema,
    state::State,
};

/// The prefixes of resources, by the name of their type and their identity.
pub(super) type Identities<'a> = BTreeMap<(&'a str, String), Vec<&'a str>>;

/// The resources that have a state, and are neither leaving nor prototypes.
pub(super) fn identities<'a>(schema: &'a Schema, cfg: &'a State) -> Identities<'a> {
    let mut all = Identities::new();
    for prefix in prefixes(cfg) {
        if let Some(of) = schema.resource_type(prefix)
            && cfg.get(&format!("{prefix}state")).is_some()
            && !is_leaving(cfg, prefix)
            && !is_prototype(cfg, prefix)
        {
            all.entry((&of.name, of.identity(cfg, prefix))).or_default().push(prefix);
        }
    }
    all
}

/// The prefixes of the enforced resources whose thing no resource manages any more, and of the
/// prototypes that are gone.
pub fn removed(schema: &Schema, before: &State, after: &State) -> BTreeSet<String> {
    let kept = identities(schema, after);
    let gone = identities(schema, before).into_iter().filter(|it| !kept.contains_key(&it.0));
    let is_there = |it: &&str| {
        is_enforced(before, it)
            && schema.resource_type(it).is_some_and(|of| !of.is_absent(before, it))
    };
    let gone = gone.flat_map(|it| it.1).filter(|it| is_there(it) && !is_prototype(after, it));
    gone.chain(prototypes(before).filter(|it| !exists(after, it))).map(str::to_owned).collect()
}

/// The prefixes of the enforced resources that are to be absent or can revoke access, and of which
/// nothing but a tombstone is left after a write. An undo restores them instead.
pub fn dropped_revocations<'a>(
    schema: &'a Schema,
    before: &'a State,
    after: &State,
) -> Vec<&'a str> {
    let kept = LazyCell::new(|| identities(schema, after));
    let mut all = prefixes(before);
    all.retain(|prefix| {
        schema.resource_type(prefix).is_some_and(|of| {
            !of.process
                && (!exists(after, prefix)
                    || is_leaving(after, prefix) && !is_restored(after, prefix))
                && is_enforced(before, prefix)
                && (of.recover || of.is_absent(before, prefix))
                && !kept.contains_key(&(of.name.as_str(), of.identity(before, prefix)))
        })
    });
    all
}

/// The first setting that two instances give different values.
pub fn disagreement(of: &ResourceType, cfg: &State, one: &str, other: &str) -> Option<String> {
    let theirs = |key: &str| cfg.get(&format!("{other}{key}"));
    let mut compared = cfg.below(one).filter(|(key, _)| {
        *key == "state" || of.setting_at(key).is_some_and(|it| !it.identity && !it.parameter)
    });
    let is_content = |key: &str| of.name == "files" && FILE_CONTENTS.contains(&key);
    let differing = compared.find(|(key, value)| match theirs(key) {
        Some(their) => their != *value,
        None => is_content(key) && FILE_CONTENTS.into_iter().any(|it| theirs(it).is_some()),
    });
    Some(differing?.0.to_owned())
}

/// Says that two resources set one thing differently.
pub fn describe_conflict(prefixes: [&str; 2], identity: &str, key: &str) -> String {
    let [one, other] = prefixes.map(|it| it.trim_matches('/'));
    format!("{one} and {other} both manage {identity}, and differ in {key}; keep one of them")
}

/// The resources that set one thing differently, each as a path and the cause.
pub(crate) fn conflicts(schema: &Schema, cfg: &State) -> BTreeSet<(String, String)> {
    let mut found = BTreeSet::new();
    for ((_, identity), all) in identities(schema, cfg) {
        let Some(of) = schema.resource_type(all[0]) else { continue };
        // The first holder of each key stands for the others, which keeps this linear.
        let mut holders = BTreeMap::<&str, &str>::new();
        for other in all.iter().filter(|_| all.len() > 1) {
            for one in holders.values() {
                found.extend(disagreement(of, cfg, one, other).map(|key| {
                    (format!("{one}{key}"), describe_conflict([one, other], &identity, &key))
                }));
            }
            for (key, _) in cfg.below(other) {
                holders.entry(key).or_insert(other);
            }
        }
    }
    found
}
