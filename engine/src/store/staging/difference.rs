//! Finds what a write changes on each node, and groups that into distinct changes.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};

use super::{
    StagedChange,
    change::{Kind, Unit},
    hold::Moved,
    secrets,
};
use crate::{
    model::{id::Uid, inherit, object::Object, path::Path, resource, security::Pin, state::State},
    store::{Store, profiles::layers_of},
};

/// Most distinct changes of one write that are proven one by one. The largest are chosen.
pub(super) const CHANGES_OF_WRITE_MAX: usize = 64;

/// What a write does to one node.
pub(super) struct Difference {
    /// All that it changes there.
    pub(super) touched: BTreeSet<Unit>,
    /// Where the node now differs from what it enforces.
    pub(super) pending: BTreeSet<Unit>,
    /// The resources that it enforces and is to lose. Only known if a policy has `maxRemoved`.
    pub(super) removed: BTreeSet<String>,
}

pub(super) fn paths(units: &BTreeSet<Unit>) -> BTreeSet<&Path> {
    units.iter().map(|it| &it.0).collect()
}

/// The resource of a path, or the path itself.
pub(super) fn resource_of(path: &Path) -> &str {
    resource::split(path.as_str()).map_or(path.as_str(), |it| it.0)
}

/// The same as a reference, such as `files/motd`.
pub(super) fn reference_of(path: &Path) -> &str {
    resource_of(path).trim_matches('/')
}

/// Whether a path holds what the template of a resource reads.
pub(super) fn is_context(path: &Path) -> bool {
    resource::split(path.as_str()).is_some_and(|it| it.1 == "context")
}

pub(super) fn differing<'a>(old: &'a State, new: &'a State) -> impl Iterator<Item = &'a Path> {
    let (changed, gone): (Vec<_>, Vec<_>) = old.changes_to(new).partition(|it| it.1.is_some());
    changed.into_iter().chain(gone).map(|it| it.0).filter(|it| !inherit::is_recorded(it))
}

impl Store {
    /// Where two versions of a node differ. Marks of resources count only if nothing else does.
    pub(super) fn units(&self, old: &Arc<Object>, new: &Arc<Object>) -> BTreeSet<Unit> {
        let profiles = [old, new].map(|it| self.profiles.listed(it.cfg.get(inherit::PROFILES)));
        let source = |path: &Path, is_set: bool| {
            let last = |has: &dyn Fn(&State) -> bool| {
                profiles.iter().flatten().rfind(|it| has(&it.values)).map(|it| it.name.clone())
            };
            let is_own = if is_set { new } else { old }.cfg.get(path.as_str()).is_some();
            last(&|it| it.get(path.as_str()).is_some())
                .or_else(|| last(&|it| resource::exists(it, resource_of(path))))
                .filter(|_| !is_own)
        };
        let [old, new] = [old, new].map(|it| self.effective(it));
        let (derived, written): (Vec<_>, Vec<_>) = differing(&old.cfg, &new.cfg).partition(|it| {
            resource::split(it.as_str()).is_some_and(|it| resource::is_derived(it.1))
                && !is_context(it)
        });
        let paths = if written.is_empty() { derived } else { written };
        let unit = |path: &Path| {
            let is_set = new.cfg.get(path.as_str()).is_some();
            (path.clone(), source(path, is_set), is_set)
        };
        let secrets = Pin::changed(&old.cfg, &new.cfg).filter(|_| !paths.is_empty());
        let entries = self.list_units(&old, &new).into_iter().filter(|_| !paths.is_empty());
        secrets
            .filter_map(secrets::unit)
            .chain(entries)
            .chain(paths.iter().copied().map(unit))
            .collect()
    }

    /// Nodes that have no values of their own and the same profiles share the result.
    pub(super) fn differences(
        &self,
        moved: &[Moved],
        counts_removals: bool,
    ) -> Vec<Rc<Difference>> {
        let mut known = BTreeMap::new();
        let of_node = |Moved { previous, before, after, .. }: &Moved| {
            let find = || {
                let [touched, pending] = [before, previous].map(|it| self.units(it, after));
                let removed =
                    self.catalog.node_schema().filter(|_| counts_removals).map(|schema| {
                        resource::removed(
                            schema,
                            &self.effective(previous).cfg,
                            &self.effective(after).cfg,
                        )
                    });
                Rc::new(Difference { touched, pending, removed: removed.unwrap_or_default() })
            };
            let inherits = |path: &Path| {
                self.catalog
                    .node_schema()
                    .is_some_and(|it| it.resource_type(path.as_str()).is_some())
                    || self
                        .profiles
                        .listed(after.cfg.get(inherit::PROFILES))
                        .iter()
                        .any(|it| it.values.get(path.as_str()).is_some())
            };
            if [previous, before].iter().any(|it| !it.has_same_own_values(after))
                || after.own_values().any(|it| inherits(it.0))
            {
                return find();
            }
            let layers = [previous, before, after].map(|it| {
                (
                    layers_of(&it.cfg),
                    [inherit::SECRETS, inherit::NODES].map(|path| it.cfg.get(path).cloned()),
                )
            });
            known.entry(layers).or_insert_with(find).clone()
        };
        moved.iter().map(of_node).collect()
    }
}

/// Groups units by the nodes that get them. Each group of `alike` has the same units.
pub(super) fn distinct(alike: &BTreeMap<BTreeSet<Unit>, Vec<Uid>>) -> Vec<StagedChange> {
    let mut groups_of = BTreeMap::<&Unit, Vec<usize>>::new();
    for (index, units) in alike.keys().enumerate() {
        for unit in units {
            groups_of.entry(unit).or_default().push(index);
        }
    }
    let mut classes = BTreeMap::<&[usize], BTreeSet<Unit>>::new();
    for (unit, groups) in &groups_of {
        classes.entry(groups).or_default().insert((*unit).clone());
    }
    let nodes: Vec<&Vec<Uid>> = alike.values().collect();
    let mut classes = Vec::from_iter(classes);
    classes.sort_by_cached_key(|it| {
        usize::MAX - it.0.iter().map(|it| nodes[*it].len()).sum::<usize>()
    });
    let change = |kind, groups: &[usize], units| StagedChange {
        kind,
        units: Arc::new(units),
        waiting: groups.iter().flat_map(|it| nodes[*it].iter().copied()).collect(),
        ..StagedChange::default()
    };
    let is_split = classes.first().is_some_and(|it| it.0.len() < alike.len());
    let whole = is_split.then(|| {
        let units = groups_of.keys().map(|it| (*it).clone()).collect();
        change(Kind::Whole, &(0..alike.len()).collect::<Vec<_>>(), units)
    });
    let classes = classes.into_iter().take(CHANGES_OF_WRITE_MAX);
    classes.map(|(groups, units)| change(Kind::Candidate, groups, units)).chain(whole).collect()
}
