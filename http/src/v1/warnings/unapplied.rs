//! Warns of removals and revocations that a write seems to make, and a node does not.

use std::{cell::LazyCell, collections::BTreeMap, sync::Arc};

use kraken_engine::{
    model::{
        dsc::Dsc,
        id::Uid,
        inherit,
        manifest::NODE_KIND,
        object::Object,
        resource,
        schema::{Goal, Schema},
        state::State,
    },
    store::Store,
};

use super::{Report, report::list};

/// The access that users keep although a write takes it from their declaration: groups that are no
/// longer managed, and keys that never were.
fn kept_access(old: &State, new: &State) -> Vec<String> {
    let kept = old.starting_with("/users/").filter_map(|(path, had)| {
        let (prefix, key) = resource::split(path.as_str())?;
        let (user, has) = (prefix.trim_matches('/'), new.get(path.as_str()));
        let stays = resource::is_enforced(new, prefix)
            && new.text(&format!("{prefix}state")) == Some("PRESENT")
            && resource::undo_mark(new, prefix).is_none();
        let mut lost = had.texts().filter(|it| new.texts(path.as_str()).all(|kept| kept != *it));
        match key {
            "groups" if stays && has.is_none() && lost.next().is_some() => Some(format!(
                "{user} stays in {}, as its groups are no longer managed; to revoke that, declare \
                 groups: []",
                list(had.texts())
            )),
            "authorizedKeys"
                if stays
                    && resource::is_observed(old, prefix)
                    && !new.is_true(&format!("{prefix}exclusiveKeys"))
                    && lost.next().is_some() =>
            {
                Some(format!(
                    "{user} was only observed, so a key that this drops from authorizedKeys stays \
                     if it was added by hand; to revoke it, set exclusiveKeys: true"
                ))
            }
            _ => None,
        }
    });
    kept.collect()
}

/// The revocations that a write takes from a node's Cfg, each with its goal.
fn dropped(schema: &Schema, [old, new]: [&Object; 2]) -> Vec<(String, Goal)> {
    let prefixes = resource::dropped_revocations(schema, &old.cfg, &new.cfg).into_iter();
    let goal = |it: &str| schema.goal(&old.cfg.section(it), false);
    prefixes.map(|it| (it.trim_matches('/').to_owned(), goal(it))).collect()
}

/// `seen` is called only if the write drops a revocation.
pub(crate) fn revocations(
    (before, after): (&Store, &Store),
    seen: impl FnOnce() -> BTreeMap<Uid, Arc<Dsc>>,
) -> Vec<String> {
    let Some(schema) = after.catalog().node_schema() else { return Vec::new() };
    let (seen, mut known) = (LazyCell::new(seen), BTreeMap::new());
    Report::collect(|report| {
        for new in after.of_kind(NODE_KIND).filter(|it| !it.deleting) {
            let Some(old) = before.object(new.uid).filter(|it| it.revision != new.revision) else {
                continue;
            };
            // Nodes with the same profiles and resources lose the same.
            let key = [old, new].map(|it| {
                let own = it.cfg.iter().filter(|it| schema.resource_type(it.0.as_str()).is_some());
                (it.cfg.get(inherit::PROFILES), own.collect::<Vec<_>>())
            });
            let (dropped, kept) = known.entry(key).or_insert_with(|| {
                let (old, new) = (before.effective(old), after.effective(new));
                (dropped(schema, [&old, &new]), kept_access(&old.cfg, &new.cfg))
            });
            for text in kept {
                report.object(&new.key, text.clone());
            }
            let pending = dropped.iter().filter(|(_, goal)| {
                // A node whose agent has never reported has nothing to revoke.
                let dsc = seen.get(&new.uid).filter(|it| it.section("/host/").next().is_some());
                dsc.is_some_and(|dsc| goal.iter().any(|it| dsc.value(it.0.as_str()) != Some(it.1)))
            });
            let names = list(pending.map(|it| it.0.as_str()));
            if !names.is_empty() {
                let text = format!(
                    "{names} is not yet as declared there, and will no longer be managed, so a \
                     removal or a revocation is lost; keep it declared until the node has converged"
                );
                report.object(&new.key, text);
            }
        }
    })
}
