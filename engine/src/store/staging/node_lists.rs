//! Stages the results of `nodes()`. A write that changes them also changes the nodes that read
//! them, and those that wait for it are given the list from before.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

use imbl::OrdMap;

use super::{Ending, Record, StagedChange, Write, advance::rewritten, change::Unit};
use crate::{
    model::{
        id::{Name, Revision, Uid},
        inherit,
        manifest::NODE_KIND,
        object::Object,
        path::Path,
        security::Proof,
        state::State,
        template::{self, EntryChange, NodeEntry},
        value::Value,
    },
    store::{Change, Store},
};

/// Some entries of the node list as they were; `None` for a node that it did not have.
pub type Entries = BTreeMap<Name, Option<NodeEntry>>;
/// For each write that a node has yet to get: the entries that it replaced.
pub(super) type NodeLists = OrdMap<Revision, Arc<Entries>>;

/// The start of the units that stand for entries. No Cfg has such a path.
pub(super) const UNIT_PREFIX: &str = "/nodes/";
/// Most entries of one write that get a unit each.
const UNITS_MAX: usize = 16;
/// Most writes that a node remembers. It needs the first, and the latest ones.
const PINS_MAX: usize = 32;

/// The writes that have changed a node's results, oldest first. The last is its list's version.
fn pins(node: &Object) -> impl Iterator<Item = Revision> {
    node.cfg.texts(inherit::NODES).filter_map(|it| it.parse().ok()).map(Revision::new)
}

/// The writes that an earlier version of a node lacks.
fn missed<'a>(earlier: &Object, node: &'a Object) -> impl Iterator<Item = Revision> + use<'a> {
    let latest = pins(earlier).last();
    pins(node).filter(move |it| Some(*it) > latest)
}

/// The revision of the list that an earlier version of a node is given, unless that is the latest.
fn list_of(earlier: &Object, node: &Object) -> Option<Revision> {
    missed(earlier, node).next().map(|it| Revision::new(it.get() - 1))
}

/// Whether a write changes the entry of a node that it neither creates nor deletes.
pub(super) fn edits_entry(lists: &NodeLists, write: Revision, change: &Change) -> bool {
    let (node, replaced) = (change.object(), lists.get(&write));
    matches!(change, Change::Put { before: Some(_), .. })
        && node.key.is_node()
        && !node.deleting
        && replaced.is_some_and(|it| it.contains_key(&node.key.name))
}

fn entry_unit(name: &Name) -> Option<Unit> {
    Some((Path::new(format!("{UNIT_PREFIX}{name}")).ok()?, None, true))
}

/// Whether a unit stands for an entry that an earlier write has changed, and this one has not.
pub(super) fn is_earlier_entry(lists: &NodeLists, write: Revision, unit: &Unit) -> bool {
    let name = unit.0.as_str().strip_prefix(UNIT_PREFIX).map(Name::constant);
    name.is_some_and(|name| lists.get(&write).is_none_or(|it| !it.contains_key(&name)))
}

impl StagedChange {
    /// Notes the list from before the write that makes this change.
    pub(super) fn note_list(&mut self, write: Revision) {
        self.proven_list = self.has_list().then(|| Revision::new(write.get().saturating_sub(1)));
    }

    /// Whether it changes the results of `nodes()`.
    pub(super) fn has_list(&self) -> bool {
        let start = (Path::constant(UNIT_PREFIX.trim_end_matches('/')), None, false);
        self.units.range(start..).next().is_some_and(|it| it.0.as_str().starts_with(UNIT_PREFIX))
    }
}

impl Store {
    /// The entry of a node, with the addresses that it is declared to have.
    fn entry(&self, node: &Arc<Object>) -> Option<NodeEntry> {
        let profiles = self.profiles.listed(node.cfg.get(inherit::PROFILES));
        let inherits = profiles.iter().any(|it| it.values.below("/ipv4/").next().is_some());
        let node = if inherits { self.effective(node) } else { node.clone() };
        (!node.deleting).then(|| NodeEntry::of(&node, None))
    }

    fn changed_entries(&self, changes: &[Change]) -> Vec<EntryChange> {
        let of_node = |change: &Change| match change {
            Change::Put { object, before } => {
                (before.as_ref().and_then(|it| self.entry(it)), self.entry(object))
            }
            Change::Removed(object) => (self.entry(object), None),
        };
        let nodes = changes.iter().filter(|it| it.object().key.is_node());
        nodes.map(of_node).filter(|it| it.0 != it.1).collect()
    }

    /// The nodes with `stageInputs` that have or await templates which read changed entries.
    fn staged_readers(&self, changed: &[EntryChange], changes: &[Change]) -> Vec<&Arc<Object>> {
        let reads =
            |cfg: &State| template::of_layer(cfg).any(|it| template::reads_changes(it, changed));
        let written: BTreeMap<Uid, _> =
            changes.iter().map(|it| (it.object().uid, it.before())).collect();
        let mut profiles = BTreeMap::new();
        let is_reader = |node: &&Arc<Object>| {
            let before = written.get(&node.uid).copied().unwrap_or(Some(node));
            let mut inherits = |id: &str| {
                if !profiles.contains_key(id) {
                    profiles.insert(
                        id.to_owned(),
                        self.profiles.version(id).is_some_and(|it| reads(&it.values)),
                    );
                }
                profiles[id]
            };
            let mut versions = before.into_iter().chain(self.staging.held.get(&node.uid));
            versions.any(|it| reads(&it.cfg) || it.cfg.texts(inherit::PROFILES).any(&mut inherits))
                && self.stages_inputs(node)
        };
        self.of_kind(NODE_KIND).filter(|it| !it.deleting).filter(is_reader).collect()
    }

    /// The entries that a write changes, if any policy stages them.
    fn staged_entries(&self, changes: &[Change], write: &Write<'_>) -> Vec<EntryChange> {
        let is_own = write.proposal.by.as_ref().is_some_and(|it| it.proof == Proof::Engine);
        let schema = self.catalog.node_schema().filter(|_| !is_own && self.stages_any_inputs());
        let rule = schema.and_then(|it| it.rule_at(&Path::constant(inherit::NODES)));
        rule.map_or_default(|_| self.changed_entries(changes))
    }

    /// Adds a write with `--now` to the history of the policies whose nodes it only gives a list.
    pub(super) fn record_urgent_lists(&mut self, changes: &[Change], write: &Write<'_>) {
        let (changed, index) = (self.staged_entries(changes, write), self.revision);
        if changed.is_empty() {
            return;
        }
        let entries = changed.iter().filter_map(|it| it.0.as_ref().or(it.1.as_ref()));
        let units: Vec<Unit> = entries.filter_map(|it| entry_unit(&it.name)).collect();
        let readers: Vec<_> = self.staged_readers(&changed, changes).into_iter().cloned().collect();
        for policy in self.governors() {
            let count = readers.iter().filter(|it| policy.covers(it)).count();
            if count > 0 && self.rollout_history(policy.uid).all(|it| it.revision != index) {
                let record = Record::new((index, index), write.proposal, units.iter(), count);
                let rollout = self.staging.rollouts.entry(policy.uid).or_default();
                rollout.history.add(Record { ending: Ending::Done, ..record });
            }
        }
    }

    /// Adds the readers of `nodes()` to a write that changes their results. A node that registers
    /// itself is listed at once, or each one would rewrite the whole fleet.
    pub(super) fn pin_node_lists(&mut self, changes: &mut Vec<Change>, write: &Write<'_>) {
        let (changed, index) = (self.staged_entries(changes, write), self.revision);
        let name = |it: &EntryChange| it.0.as_ref().or(it.1.as_ref()).map(|it| it.name.clone());
        let replaced: Entries =
            changed.iter().filter_map(|it| Some((name(it)?, it.0.clone()))).collect();
        if replaced.is_empty() {
            return;
        }
        self.retain_used_lists();
        if write.is_urgent {
            return self.overtake_lists(&replaced);
        }
        let readers: Vec<Arc<Object>> =
            self.staged_readers(&changed, changes).into_iter().cloned().collect();
        if !readers.is_empty() {
            self.staging.node_lists.insert(index, Arc::new(replaced));
        }
        let mut is_current = BTreeMap::new();
        let repin = |node: &Arc<Object>| {
            // After an undo, a node that never got the other list has nothing to do.
            let kept = self.staging.held.get(&node.uid).filter(|held| {
                list_of(held, node).is_some_and(|at| {
                    *is_current.entry(at).or_insert_with(|| self.is_list_current(at))
                })
            });
            // A node that has joined since also waits for the changes under way.
            let proven = self.proven_list(node);
            let open = self
                .staging
                .node_lists
                .keys()
                .filter(|it| **it == index || proven.is_some_and(|at| at < **it));
            let mut all: Vec<Revision> = pins(node).chain(open.copied()).collect();
            all.retain(|it| self.staging.node_lists.contains_key(it));
            if all.len() > PINS_MAX {
                all.remove(1);
            }
            let new = || Some(all.iter().map(|it| Value::from(it.to_string())).collect());
            let mut cfg = node.cfg.clone();
            cfg.put(
                inherit::NODES,
                kept.map_or_else(new, |it| it.cfg.get(inherit::NODES).cloned()),
            );
            rewritten(node, index, cfg)
        };
        let readers = readers.iter().map(repin).collect();
        self.amend(changes, readers);
    }

    /// Gives the entries of a write with `--now` also to the nodes that wait.
    fn overtake_lists(&mut self, replaced: &Entries) {
        let without = |(write, entries): (&Revision, &Arc<Entries>)| {
            let rest = entries.iter().filter(|it| !replaced.contains_key(it.0));
            (
                *write,
                Arc::new(rest.map(|(name, it)| (name.clone(), it.clone())).collect::<Entries>()),
            )
        };
        if !self.staging.node_lists.is_empty() {
            self.staging.node_lists = self.staging.node_lists.iter().map(without).collect();
        }
    }

    fn is_list_current(&self, since: Revision) -> bool {
        self.entries_at(since)
            .iter()
            .all(|(name, entry)| self.node(name).and_then(|it| self.entry(it)) == *entry)
    }

    /// The revision of the list that a node is to be given, unless that is the present one. A node
    /// that has only just begun to read the list gets the proven one.
    pub fn list_revision(&self, node: &Name) -> Option<Revision> {
        let node = self.node(node).filter(|_| !self.staging.node_lists.is_empty())?;
        let own = self.staging.held.get(&node.uid).and_then(|it| list_of(it, node));
        own.or_else(|| self.proven_list(node))
    }

    /// The lists from before the changes of `nodes()` that have stages left.
    pub(super) fn proven_lists(&self) -> impl Iterator<Item = Revision> {
        let open = self.staging.changes().filter(|it| it.is_staged() && it.has_list());
        open.filter_map(|it| it.proven_list)
    }

    /// Gives the changes of the latest write the list that was proven before it. Any later one may
    /// yet be corrected.
    pub(super) fn keep_proven_list(&mut self, oldest: Revision) {
        let own = Revision::new(self.revision.get().saturating_sub(1));
        for change in self.staging.rollouts.values_mut().flat_map(|it| &mut it.changes) {
            change.proven_list = change.proven_list.map(|it| if it == own { oldest } else { it });
        }
    }

    /// The oldest of them that a node has yet to leave.
    fn proven_list(&self, node: &Object) -> Option<Revision> {
        let is_behind = |at: &Revision| pins(node).all(|it| it <= *at);
        self.proven_lists().filter(is_behind).min().filter(|_| self.stages_inputs(node))
    }

    /// The entries that staged writes have replaced since a revision.
    pub fn entries_at(&self, revision: Revision) -> Entries {
        let later = self.staging.node_lists.range((Bound::Excluded(revision), Bound::Unbounded));
        let mut all = Entries::new();
        for (name, entry) in later.flat_map(|it| it.1.iter()) {
            all.entry(name.clone()).or_insert_with(|| entry.clone());
        }
        all
    }

    /// The units of the entries in which the lists of two versions of a node differ.
    pub(super) fn list_units(&self, old: &Object, new: &Object) -> BTreeSet<Unit> {
        let between = missed(old, new).chain(missed(new, old));
        let names = between
            .filter_map(|it| self.staging.node_lists.get(&it))
            .flat_map(|it| it.keys().take(UNITS_MAX));
        names.filter_map(entry_unit).collect()
    }

    /// Drops the entries that no node is given, nor may be given again by a revert.
    pub(in crate::store) fn retain_used_lists(&mut self) {
        if self.staging.node_lists.is_empty() {
            return;
        }
        let list = |it: &Arc<Object>| list_of(it, self.objects.get(&it.uid)?);
        let oldest = self.staging.earlier_nodes().filter_map(list).chain(self.proven_lists()).min();
        let used =
            self.staging.node_lists.iter().filter(|it| oldest.is_some_and(|oldest| oldest < *it.0));
        let used: NodeLists = used.map(|(write, it)| (*write, it.clone())).collect();
        if used.len() < self.staging.node_lists.len() {
            self.staging.node_lists = used;
        }
    }
}
